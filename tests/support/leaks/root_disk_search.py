"""Searches hosts' root disks and sudo recordings for secrets, through any nesting of encodings."""

from __future__ import annotations

import base64
import io
import json
import os
import re
import subprocess
import tarfile
import zlib
from contextlib import suppress

from cryptography.hazmat.primitives.serialization import load_pem_private_key

from lab.__main__ import ssh_command
from lab.corporate import RECORDINGS
from lab.state import USER
from strongbox.custody.key_backups import KeyBackupStore
from strongbox.custody.protocol import KeyContext
from strongbox.custody.settings import CustodySettings
from strongbox.roles.volumes.token import parse_luks_token
from tests.support.execution.speed import HANGS_S
from tests.support.leaks.disk_image_search import extents

_DEPTH = 5
_CHUNK, _OVERLAP = 8 << 20, 64 << 10
_PEM = re.compile(rb"-----BEGIN PRIVATE KEY-----.*?-----END PRIVATE KEY-----", re.S)
_LINE_END = re.compile(rb"\\+[rn]|[\r\n]")
_ESCAPE = re.compile(rb'\\+(?:u00([0-9a-fA-F]{2})|x([0-9a-fA-F]{2})|([/"]))')
_BASE64 = re.compile(rb"[A-Za-z0-9+/]{22,}")
_HEX = re.compile(rb"[0-9a-fA-F]{32,}")
_COMPRESSED = re.compile(rb"\x1f\x8b\x08|\x78[\x9c\xda]")
_URL_SAFE = bytes.maketrans(b"-_", b"+/")


def _decode_once(data):
    """Yield what the gzip, zlib, JSON, base64 and hex parts of the data decode to."""
    inflated = []
    for match in _COMPRESSED.finditer(data):
        with suppress(zlib.error):  # a stream without its end is no error
            stream = memoryview(data)[match.start() : match.start() + _CHUNK]
            inflated.append(zlib.decompressobj(32 + zlib.MAX_WBITS).decompress(stream, 8 * _CHUNK))
    yield b"\0".join(inflated)
    text = _ESCAPE.sub(lambda it: it[3] or bytes([int(it[1] or it[2], 16)]), data)
    yield text if text != data else b""
    text = _LINE_END.sub(b"", text)
    yield b"\0".join(
        base64.b64decode(run[skip:] + b"A" * (-(len(run) - skip) % 4))
        for run in _BASE64.findall(text.translate(_URL_SAFE))
        for skip in range(4)
    )
    yield b"\0".join(
        bytes.fromhex(run[skip : len(run) - (len(run) - skip) % 2].decode())
        for run in _HEX.findall(text)
        for skip in range(2)
    )


def search(data, secrets, depth=_DEPTH):
    """Return the names of the secrets that the data holds.

    :param secrets: the name of each secret by its bytes, which are at least 16.
    """
    found = {name for secret, name in secrets.items() if secret in data}
    if depth:
        for decoded in filter(None, _decode_once(data)):
            found |= search(decoded, secrets, depth - 1)
    return found


def _read(cluster, host, command):
    return subprocess.run(
        cluster.connected(host, f"sudo {command}"), stdin=subprocess.DEVNULL,
        capture_output=True, check=True, timeout=HANGS_S,
    ).stdout  # fmt: skip


def read_recordings(cluster, host):
    """Return the decompressed content of every file of the host's sudo recordings, by path."""
    # tar exits with 1 if a file grows meanwhile.
    packed = _read(cluster, host, f"tar -C {RECORDINGS} -c . || [ $? = 1 ]")
    with tarfile.open(fileobj=io.BytesIO(packed)) as archive:
        files = {it.name: archive.extractfile(it).read() for it in archive if it.isfile()}
    return {
        name: zlib.decompressobj(31).decompress(data) if data.startswith(b"\x1f\x8b") else data
        for name, data in files.items()
    }


def in_recordings(cluster, host, secrets):
    """Return the names of the secrets in the host's sudo recordings."""
    if "sudo-rs" in cluster.ssh(host, "sudo --version 2>&1"):  # it logs only the commands
        logged = _read(cluster, host, "journalctl --all --output export _COMM=sudo")
        assert b"COMMAND=" in logged, "nothing logged"
        return search(logged, secrets)
    files = read_recordings(cluster, host)
    assert any(data for name, data in files.items() if name.endswith("/stdin")), "nothing recorded"
    return set().union(*(search(data, secrets) for data in {*files.values()}))


def plant_in_recordings(cluster, host):
    """Send a new secret through the recording sudo, in base64 within JSON, and return it."""
    secret = os.urandom(32)
    sent = json.dumps({"key": base64.encodebytes(os.urandom(40) + secret).decode()})
    command = ssh_command(cluster.lab, host, "sudo sh -c 'cat >/dev/null'", user=USER)
    subprocess.run(command, input=sent.encode(), capture_output=True, check=True, timeout=HANGS_S)
    return secret


def on_root_disk(cluster, host, secrets):
    """Return the names of the secrets in all blocks that a guest has written to its root disk,
    including those of deleted files, and in its recordings and journal, which are compressed.
    """
    found = in_recordings(cluster, host, secrets)
    found |= search(_read(cluster, host, "journalctl --all --output export"), secrets)
    cluster.ssh(host, "sync")
    with (cluster.lab.host_folder(host) / "root.cow").open("rb") as disk:
        for begin, end in extents(disk.fileno(), os.fstat(disk.fileno()).st_size):
            for at in range(begin, end, _CHUNK):
                chunk = os.pread(disk.fileno(), min(_CHUNK + _OVERLAP, end - at), at)
                found |= search(chunk, secrets, depth=3)
    return found


def tls_secrets(cluster):
    """Return the CA passphrase and the hosts' current private keys and keystore passwords."""
    secrets = {cluster.lab.passphrase.read_bytes().strip(): "CA passphrase"}
    script = (
        "for file in $(find /srv/strongbox -name '*.pem' -o -name '*.password'); "
        'do echo "$file $(base64 -w0 <$file)"; done'
    )
    for host, listing in cluster.everywhere(script).items():
        for path, _, encoded in (line.partition(" ") for line in listing.splitlines()):
            content = base64.b64decode(encoded)
            if path.endswith(".password"):
                secrets[content.strip()] = f"{host}:{path}"
            for pem in _PEM.findall(content):
                numbers = load_pem_private_key(pem, None).private_numbers()
                number = getattr(numbers, "private_value", None) or numbers.d
                secrets[number.to_bytes((number.bit_length() + 7) // 8)] = f"{host}:{path}"
    return secrets


def volume_secrets(cluster):
    """Return the operator's age identity and the current keys of each host's volume `main`."""
    lab = cluster.lab
    settings = CustodySettings(recipients=(lab.recipient,), identity_file=str(lab.identity))
    custody = settings.create_key_wrapper()
    secrets = {lab.identity.read_bytes().split()[-1]: "age identity"}
    for host in lab.hosts():
        device = lab.disk(host, "main").link
        header = cluster.ssh(host.name, f"cryptsetup luksDump --dump-json-metadata {device}")
        tokens = map(parse_luks_token, json.loads(header)["tokens"].values())
        wrapped = next(it.wrapped for it in tokens if it and it.wrapped)
        key = custody.unwrap(wrapped, KeyContext("lab", host.fqdn, "main", "volume"))
        secrets[key] = f"{host.name}: machine key"
        dump = cluster.ssh(
            host.name, f"base64 -d | cryptsetup luksDump -q --dump-volume-key -d - {device}",
            stdin=base64.b64encode(key).decode(),
        )  # fmt: skip
        secrets[bytes.fromhex(dump.partition("MK dump:")[2])] = f"{host.name}: volume key"
        context = KeyContext("lab", host.fqdn, "main", "recovery")
        for backup in KeyBackupStore(lab.records, custody).list_recovery_keys(context):
            secrets[custody.unwrap(backup.wrapped, context)] = f"{host.name}: recovery key"
    return secrets
