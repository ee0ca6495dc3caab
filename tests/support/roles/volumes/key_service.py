"""A host that unlocks its volumes through a key service, for several test files."""

from __future__ import annotations

import base64
import io
import json
import os
import py_compile
import shutil
import socket
import subprocess
import sys
import tempfile
import zipfile
from collections.abc import Iterator
from dataclasses import dataclass
from functools import cache
from pathlib import Path
from typing import Any

import boto3
import pytest

from strongbox.custody.backend_base import BootUnwrapConfig
from strongbox.custody.protocol import KEY_BYTES, KeyContext, WrappedKey
from strongbox.custody.settings import CustodySettings
from strongbox.custody.vault import policy
from strongbox.engine.call_format import HostCallError
from strongbox.engine.file_plan import ManagedFile, PathKind, PathState
from strongbox.roles.volumes import names
from strongbox.roles.volumes.boot import files, operations, unlock_key_server
from strongbox.roles.volumes.boot.files import BootUnlockConfig
from strongbox.roles.volumes.header_digest_check import pin_of
from strongbox.roles.volumes.token import Token
from tests.support.aws.fake_kms import KEY, FakeAws
from tests.support.execution.speed import HANGS_S
from tests.support.hosts.call_replies import call_locally
from tests.support.key_services.kmip import Platform
from tests.support.key_services.vault import ROOT, OpenBao

PROGRAM = Path(unlock_key_server.__file__)
CLUSTER, HOST, VOLUME = "payments", "kafka1.example.test", "main"
UUID = names.luks_uuid(CLUSTER, HOST, VOLUME)
CONTEXT = KeyContext(CLUSTER, HOST, VOLUME, "volume")
CANARY = os.urandom(KEY_BYTES)


def cryptsetup(*arguments: str, stdin: bytes = b"") -> bytes:
    path = f"{os.environ.get('PATH', os.defpath)}:/usr/sbin:/sbin"
    return subprocess.run(
        ["cryptsetup", *arguments],
        input=stdin,
        env=os.environ | {"PATH": path},
        capture_output=True,
        check=True,
    ).stdout


@pytest.fixture(scope="module")
def formatted(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A LUKS2 header that CANARY opens, without a token."""
    disk = tmp_path_factory.mktemp("disk") / "disk"
    with disk.open("wb") as file:
        file.truncate(1024 * 1024)
    cryptsetup(
        "luksFormat", "--batch-mode", "--type", "luks2", "--uuid", UUID, "--pbkdf", "pbkdf2",
        "--pbkdf-force-iterations", "1000", "--luks2-metadata-size", "16k",
        "--luks2-keyslots-size", "512k", "--key-file", "-", str(disk), stdin=CANARY,
    )  # fmt: skip
    return disk


@pytest.fixture
def aws() -> Iterator[FakeAws]:
    with FakeAws() as made:
        yield made


def wrap(
    aws: FakeAws,
    key: bytes = CANARY,
    context: KeyContext = CONTEXT,
    arn: str = KEY,
    ca: str | None = None,
) -> WrappedKey:
    kms = boto3.client("kms", endpoint_url=aws.kms_url, verify=ca, **aws.operator())
    blob = kms.encrypt(KeyId=arn, Plaintext=key, EncryptionContext=context.as_dict())
    return WrappedKey("aws-kms", arn, base64.b64encode(blob["CiphertextBlob"]).decode())


@cache
def _with_bytecode(modules: bytes) -> bytes:
    """Add bytecode to a zip file of modules. Another version of Python uses the sources."""
    buffer = io.BytesIO(modules)
    with tempfile.TemporaryDirectory() as folder, zipfile.ZipFile(buffer, "a") as archive:
        for name in archive.namelist():
            compiled = py_compile.compile(
                archive.extract(name, folder),
                f"{folder}/compiled",
                invalidation_mode=py_compile.PycInvalidationMode.CHECKED_HASH,
            )
            archive.write(compiled, f"{name}c")
    return buffer.getvalue()


@dataclass
class Host:
    """A folder that simulates a host: the disk, and the service's configuration.

    :param python: options to run without site-packages, which also takes a third of the time.
    """

    folder: Path
    config: Path
    secrets: list[str]
    python: str = "-IS"
    interpreter: str = sys.executable

    @property
    def disk(self) -> Path:
        return self.folder / "disk"

    def token(self, wrapped: WrappedKey, epoch: int = 1, keyslot: int | None = 0) -> None:
        self.secrets.append(wrapped.ciphertext)
        text = Token(keyslot, epoch, wrapped).to_json()
        cryptsetup("token", "import", "--token-id", str(epoch), str(self.disk), stdin=text.encode())

    def unwraps(self, custody: BootUnwrapConfig) -> None:
        """Configure custody; the service gets only its own modules, as on a host."""
        service = BootUnlockConfig(CLUSTER, HOST, {VOLUME: str(self.disk)}, custody)
        content = {
            item.path: item.content
            for item in files.render_boot_unlock_files(service)
            if isinstance(item, ManagedFile)
        }
        modules = self.folder / "modules.zip"
        modules.write_bytes(_with_bytecode(content[files.MODULES]))
        here = {"modules": str(modules), "refused": str(self.folder / "refused")}
        self.configure(custody=json.loads(content[files.CONFIG])["custody"] | here)

    def asks(self, aws: FakeAws, **more: Any) -> None:
        settings = {
            "custody_kind": "aws-kms", "custody_kms_key": KEY, "custody_kms_endpoint": aws.kms_url
        }  # fmt: skip
        custody = CustodySettings.load(settings | more).boot_unwrap_config(
            CLUSTER, HOST, aws.imds_url
        )
        assert custody is not None
        self.unwraps(custody)

    def configure(self, **changed: Any) -> None:
        data = json.loads(self.config.read_text()) if self.config.exists() else {}
        self.config.write_text(json.dumps(data | changed))
        self.config.chmod(0o600)

    def ask(self, peer: str | None = None) -> Asked:
        return Asked(
            self, f"\0{os.urandom(6).hex()}/cryptsetup/strongbox-main" if peer is None else peer
        )


class Asked:
    """The service, started for one connection, as `strongbox-key@.service` starts it."""

    def __init__(self, host: Host, peer: str) -> None:
        self.host = host
        with tempfile.TemporaryDirectory() as folder, socket.socket(socket.AF_UNIX) as listener:
            listener.bind(f"{folder}/key.sock")
            listener.listen()
            self.client = socket.socket(socket.AF_UNIX)
            if peer:
                self.client.bind(peer)
            self.client.connect(f"{folder}/key.sock")
            # As systemd does when it reads a key from a socket.
            self.client.shutdown(socket.SHUT_WR)
            connection, _ = listener.accept()
        with connection:
            self.process = subprocess.Popen(
                [host.interpreter, host.python, str(PROGRAM), "--config", str(host.config)],
                stdin=connection,
                stdout=subprocess.PIPE,
                stderr=subprocess.PIPE,
                text=True,
            )

    def key(self) -> bytes:
        """Return everything received until the service closed the connection."""
        self.client.settimeout(HANGS_S)
        received = b""
        while part := self.client.recv(4096):
            received += part
        return received

    def ended(self, code: int) -> str:
        """Return the service's log, after checking that it has no secret."""
        output, log = self.process.communicate(timeout=HANGS_S)
        self.client.close()
        assert output == ""
        assert "Traceback" not in log
        for secret in (CANARY.hex(), base64.b64encode(CANARY).decode(), repr(CANARY)[2:-1]):
            assert secret not in log
        for ciphertext in self.host.secrets:
            assert ciphertext not in log
        assert self.process.returncode == code, log
        return log


@pytest.fixture
def host(tmp_path: Path, formatted: Path, aws: FakeAws, monkeypatch: pytest.MonkeyPatch) -> Host:
    # The service loads the system's trust store for each attempt.
    monkeypatch.setenv("SSL_CERT_FILE", os.devnull)
    made = Host(tmp_path, tmp_path / "key-service.json", [])
    shutil.copy(formatted, made.disk)
    made.configure(
        cluster=CLUSTER,
        host=HOST,
        volumes={"strongbox-main": {"name": VOLUME, "device": str(made.disk)}},
        retry_first_s=0.001,
        retry_max_s=0.004,
        pins=str(tmp_path),
        declared=str(tmp_path / "volumes"),
    )
    made.asks(aws)
    return made


def pinned(host: Host) -> Path:
    dumped = cryptsetup("luksDump", "--dump-json-metadata", str(host.disk))
    (host.folder / "volumes").write_text(
        "luks /srv/strongbox strongbox-main\npinned strongbox-main\n"
    )
    path = host.folder / f"{UUID}.json"
    path.write_text(pin_of(json.loads(dumped)).to_json())
    return path


Settings = dict[str, Any]


def of_vault(server: OpenBao, **more: Any) -> Settings:
    return {
        "custody_kind": "vault",
        "custody_vault_address": server.address,
        "custody_vault_key": "transit/kafka",
        "custody_vault_ca_file": str(server.ca),
        "custody_vault_token_command": f"echo {ROOT}",
    } | more


def role(server: OpenBao) -> str:
    """Return a new secret ID for this host's AppRole, which has the documented policy."""
    settings = CustodySettings.load(of_vault(server))
    name = policy.vault_role_name(CLUSTER, HOST)
    printed = settings.render_key_service_setup(CLUSTER, [HOST]).partition(
        f"vault policy write {name} "
    )[2]
    server.call(f"sys/policies/acl/{name}", policy=printed.split("END")[1].strip("\n'"))
    path = f"auth/approle/role/{name}"
    server.call(path, token_policies=name, token_type="batch")
    server.call(f"{path}/role-id", role_id=name)
    return str(server.call(f"{path}/secret-id", "POST")["data"]["secret_id"])


def service_of(host: Host, settings: Settings, identity: str) -> BootUnlockConfig:
    custody = CustodySettings.load(settings).boot_unwrap_config(CLUSTER, HOST)
    assert custody is not None
    return BootUnlockConfig(CLUSTER, HOST, {VOLUME: str(host.disk)}, custody, identity)


def installed(host: Host, monkeypatch: pytest.MonkeyPatch, settings: Settings) -> Path:
    """Return the path of the host credential's file."""
    host.unwraps(service_of(host, settings, "").custody)
    host.token(CustodySettings.load(settings).create_key_wrapper().wrap(CANARY, CONTEXT))
    monkeypatch.setenv("CREDENTIALS_DIRECTORY", str(host.folder))
    return host.folder / "identity"


def of_kmip(platform: Platform) -> Settings:
    certificate, private_key = platform.certificate("kafka")
    return {
        "custody_kind": "kmip",
        "custody_kmip_servers": [platform.server],
        "custody_kmip_key": platform.create("kafka"),
        "custody_kmip_ca_file": platform.ca_file,
        "custody_kmip_certificate": certificate,
        "custody_kmip_private_key": private_key,
    }


def known_by(settings: Settings) -> str:
    names = ("custody_kmip_certificate", "custody_kmip_private_key")
    return "".join(Path(settings[name]).read_text() for name in names)


def seen(monkeypatch: pytest.MonkeyPatch, there: dict[str, PathState]) -> None:
    """What deploys/site.py finds on the host."""
    found = dict.fromkeys(files.STATE_PATHS, PathState(PathKind.ABSENT)) | there
    monkeypatch.setattr(operations, "get_path_states", lambda _: found)
    monkeypatch.setattr(operations, "report_change", lambda _: None)
    monkeypatch.setattr(operations, "host_error", RuntimeError)


def handed_over(
    host: Host, monkeypatch: pytest.MonkeyPatch, settings: Settings, content: bytes
) -> str:
    """Return the error of deploys/site.py for a host credential; empty if it is sealed."""
    file = host.folder / "given"
    file.touch(0o600)
    file.write_bytes(content)
    seen(monkeypatch, {})
    service = service_of(host, settings, identity=str(file))
    try:
        trial, *_, seal, _digest = operations.install_key_service_credential._inner(service)
    except RuntimeError as error:
        return str(error)
    assert "systemd-creds encrypt" in seal.get_raw_value()
    path = f"{Path(host.interpreter).parent}:{os.defpath}"
    try:
        call_locally(*trial.calls, env={"PATH": path})
    except HostCallError as error:
        return error.reason
    return ""
