"""The key service as systemd runs it: a process, a connection from systemd-cryptsetup's address, a
LUKS2 header on a plain file, and an AWS that verifies what it is sent."""

from __future__ import annotations

import base64
import datetime
import importlib
import json
import os
import re
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

import boto3
import pytest
from botocore.auth import SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials as BotoCredentials
from hypothesis import given
from hypothesis import strategies as st

from strongbox.engine.file_plan import ManagedFile, PathKind, PathState
from strongbox.engine.host_calls import HostCallError
from strongbox.roles.custody import https, kms_unwrap_on_host
from strongbox.roles.custody.backend_base import BootUnwrapConfig
from strongbox.roles.custody.protocol import KEY_BYTES, CustodyAway, KeyContext, WrappedKey
from strongbox.roles.custody.settings import CustodySettings
from strongbox.roles.custody.vault import policy
from strongbox.roles.volumes import names
from strongbox.roles.volumes.boot import files, operations, unlock_key_server
from strongbox.roles.volumes.boot.files import BootUnlockConfig
from strongbox.roles.volumes.header_digest_check import pin_of
from strongbox.roles.volumes.token import Token
from tests.answers import call_locally
from tests.aws import KEY, OTHER_KEY, REGION, FakeAws
from tests.examples import examples
from tests.kmip import Platform
from tests.luks import edit_header, null_cipher
from tests.speed import HANGS_S, nobody
from tests.unit.custody_support import bao
from tests.vault import ROOT, OpenBao, running

__all__ = ["bao"]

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


@dataclass
class Host:
    """A folder in the place of a host: the disk, and the service's configuration.

    :param python: without site-packages, which also takes a third of the time.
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
        """The service has its modules alone, as on a host."""
        service = BootUnlockConfig(CLUSTER, HOST, {VOLUME: str(self.disk)}, custody)
        content = {
            item.path: item.content
            for item in files.render_boot_unlock_files(service)
            if isinstance(item, ManagedFile)
        }
        modules = self.folder / "modules.zip"
        modules.write_bytes(content[files.MODULES])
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
        """All that came, until the service closed the connection."""
        self.client.settimeout(HANGS_S)
        received = b""
        while part := self.client.recv(4096):
            received += part
        return received

    def ended(self, code: int) -> str:
        """Its log, in which no secret may be."""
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
def host(tmp_path: Path, formatted: Path, aws: FakeAws) -> Host:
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


def test_the_key_arrives_and_opens_the_volume(host: Host, aws: FakeAws) -> None:
    host.token(wrap(aws))
    asked = host.ask()
    key = asked.key()
    assert "strongbox-main: key delivered" in asked.ended(0)
    assert key == CANARY
    cryptsetup("open", "--test-passphrase", "--key-file", "-", str(host.disk), stdin=key)
    (call,) = [call for call in aws.calls if call.operation == "Decrypt"]
    assert call.context == CONTEXT.as_dict()
    assert (call.who, call.key_id) == ("strongbox-host", KEY)


def pinned(host: Host) -> Path:
    dumped = cryptsetup("luksDump", "--dump-json-metadata", str(host.disk))
    (host.folder / "volumes").write_text(
        "luks /srv/strongbox strongbox-main\npinned strongbox-main\n"
    )
    path = host.folder / f"{UUID}.json"
    path.write_text(pin_of(json.loads(dumped)).to_json())
    return path


@pytest.mark.parametrize(
    ("change", "said"),
    [
        ("token", "token 2 has a machine key (epoch 2) that is retired or"),
        ("cipher", "its data cipher is 'cipher_null-ecb'"),
        ("cipher before the first pin", "its data cipher is 'cipher_null-ecb'"),
        ("pin removed", ".json was removed"),
        ("pin damaged", "its pin is damaged"),
    ],
)
def test_no_key_is_unwrapped_for_a_header_that_is_not_authentic(
    host: Host, aws: FakeAws, change: str, said: str
) -> None:
    host.token(wrap(aws))
    if change != "cipher before the first pin":
        pin = pinned(host)
        assert host.ask().key() == CANARY
    if change == "token":
        host.token(wrap(aws), epoch=2)
    elif change.startswith("cipher"):
        edit_header(host.disk, null_cipher)
    elif change == "pin removed":
        pin.unlink()
    else:
        pin.write_text("{")
    calls = len(aws.calls)
    asked = host.ask()
    assert asked.key() == b""
    assert said in asked.ended(1)
    assert len(aws.calls) == calls


def test_it_waits_out_what_may_pass(host: Host, aws: FakeAws) -> None:
    passes = {
        "reset": "KMS does not answer (Connection reset by peer)",
        "5xx": "KMS is temporarily unavailable (KMSInternalException)",
        "throttle": "KMS is temporarily unavailable (ThrottlingException)",
        "denied": "may not use kms:Decrypt on the key",
        "disabled": "the key is disabled: aws kms enable-key",
        "pending deletion": "the key is unavailable",
        "expired": "the AWS session has expired",
        "InvalidSignatureException": "check this machine's clock",
    }
    host.token(wrap(aws))
    aws.next(*(state for state in passes for _ in range(2)))
    asked = host.ask()
    assert asked.key() == CANARY
    log = asked.ended(0)
    assert [log.count(said) for said in passes.values()] == [1] * 8, "one line for one reason"
    assert "unwrapped after 16 failed attempts" in log


def test_each_change_of_the_reason_is_one_line(host: Host, aws: FakeAws) -> None:
    host.token(wrap(aws))
    aws.next("reset", "reset", "denied", "denied", "disabled", "denied")
    asked = host.ask()
    assert asked.key() == CANARY
    lines = [line for line in asked.ended(0).splitlines() if "trying again" in line]
    assert [line.startswith("<4>strongbox-main: ") for line in lines] == [True] * 4
    assert [("reset" in x, "may not" in x, "disabled" in x) for x in lines] == [
        (True, False, False),
        (False, True, False),
        (False, False, True),
        (False, True, False),
    ]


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
    """A new secret id of this host's, with the rights that the operator is told to give."""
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
    """The file for its identity."""
    host.unwraps(service_of(host, settings, "").custody)
    host.token(CustodySettings.load(settings).create_key_wrapper().wrap(CANARY, CONTEXT))
    monkeypatch.setenv("CREDENTIALS_DIRECTORY", str(host.folder))
    return host.folder / "identity"


def said(asked: Asked) -> str:
    assert asked.process.stderr is not None
    return asked.process.stderr.readline()


def gives_nothing(asked: Asked) -> str:
    """Why; it goes on trying."""
    reason = said(asked)
    asked.process.terminate()
    assert asked.key() == b""
    asked.ended(-signal.SIGTERM)
    return reason


def test_vault_unwraps_for_the_role_of_the_host(
    host: Host, bao: OpenBao, monkeypatch: pytest.MonkeyPatch
) -> None:
    identity, secret = installed(host, monkeypatch, of_vault(bao)), role(bao)
    rights = f"sys/policies/acl/{policy.vault_role_name(CLUSTER, HOST)}"
    given = bao.call(rights, "GET")["data"]["policy"]
    bao.call(rights, policy='path "none" { capabilities = ["deny"] }')
    identity.write_text(secret)
    asked = host.ask()
    assert "the token's policies do not allow this" in said(asked)
    bao.call(rights, policy=given)
    assert asked.key() == CANARY
    asked.ended(0)


def test_a_wrong_identity_does_not_lock_the_role(
    host: Host, bao: OpenBao, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Vault does so after five failed logins; each volume has a service of its own."""
    identity, secret = installed(host, monkeypatch, of_vault(bao)), role(bao)
    identity.write_text("wrong")
    volumes = [host.ask() for _ in range(5)]
    for asked in volumes:
        assert "its secret ID is wrong, expired or used up" in said(asked)
    identity.write_text(f"\ufeff{secret}\r\n")
    for asked in volumes:
        assert asked.key() == CANARY
        asked.ended(0)


def test_vault_that_is_sealed_or_away(
    host: Host, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    with running(tmp_path) as server:
        server.call("transit/keys/kafka", type="aes256-gcm96")
        installed(host, monkeypatch, of_vault(server)).write_text(role(server))
        server.call("sys/seal", "POST")
        asked = host.ask()
        assert "Vault is sealed" in said(asked)
    assert "Vault does not answer" in said(asked)
    asked.client.close()
    assert "no longer waits for the key" in asked.ended(0)


def test_a_kmip_platform_unwraps_for_the_certificate_of_the_host(
    host: Host, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    with Platform(tmp_path) as platform:
        settings = of_kmip(platform)
        installed(host, monkeypatch, settings).write_text(known_by(settings))
        host.python = "-I"  # for python3-cryptography, which hosts get
        asked = host.ask()
        assert asked.key() == CANARY
        asked.ended(0)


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
    """What deploys/site.py says to an identity: nothing when it is sealed."""
    file = host.folder / "given"
    file.touch(0o600)
    file.write_bytes(content)
    seen(monkeypatch, {})
    service = service_of(host, settings, identity=str(file))
    try:
        trial, seal, *_ = operations.install_key_service_credential._inner(service)
    except RuntimeError as error:
        return str(error)
    assert "systemd-creds encrypt" in seal.get_raw_value()
    path = f"{Path(host.interpreter).parent}:{os.defpath}"
    try:
        call_locally(*trial.calls, env={"PATH": path})
    except HostCallError as error:
        return error.reason
    return ""


def test_an_identity_is_tried_before_it_is_sealed(
    host: Host, bao: OpenBao, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    secret = role(bao)
    with Platform(tmp_path) as platform:
        kmip = of_kmip(platform)
        pem = known_by(kmip)
        stranger = "".join(Path(file).read_text() for file in platform.certificate("stranger"))
        vault = of_vault(bao)
        for settings, text, reason in (
            (vault, secret, ""),
            (vault, "", "given is empty"),
            (vault, "\ufeff \n", "given contains no AppRole secret ID: expected one line"),
            (vault, "Key  Value\n---  -----\nsecret_id  x", "given contains no AppRole secret ID"),
            (vault, "wrong", f"not installed, .* reboot: {bao.address} refuses the AppRole login"),
            (
                vault | {"custody_vault_key": "transit/none"},
                secret,
                "not installed, .* is no such key",
            ),
            (kmip, pem, ""),
            (kmip, secret, "given: no PEM certificate found"),
            (kmip, pem.partition("-----BEGIN PR")[0], "given: the private key is missing"),
            (
                kmip,
                stranger,
                "not installed, .* the user of custody_kmip_certificate lacks permission",
            ),
        ):
            encodings = {secret: ("utf-8", "utf-8-sig", "utf-16"), pem: ("utf-16",)}
            for encoding in ("utf-8",) if reason else encodings[text]:
                found = handed_over(
                    host, monkeypatch, settings, text.encode(encoding) if text else b""
                )
                assert re.search(reason, found) if reason else not found


def test_an_empty_identity_of_an_earlier_release(
    host: Host, monkeypatch: pytest.MonkeyPatch
) -> None:
    settings = {
        "custody_kind": "vault",
        "custody_vault_address": "https://127.0.0.1:1",
        "custody_vault_key": "transit/kafka",
    }
    service = service_of(host, settings, identity=str(host.folder / "deleted"))
    digest = files.render_credential_digest_file(service, b"").sha256
    sealed = PathState(PathKind.FILE)
    seen(
        monkeypatch,
        {
            service.sealed_credential_path: sealed,
            files.IDENTITY_DIGEST: replace(sealed, sha256=digest),
        },
    )
    with pytest.raises(RuntimeError, match=r"No such file.*; the host has an empty credential"):
        list(operations.install_key_service_credential._inner(service))


def test_it_waits_while_nothing_listens(host: Host, aws: FakeAws) -> None:
    host.token(wrap(aws))
    aws.set(kms="refused", imds="refused")
    asked = host.ask()
    assert asked.process.stderr is not None
    line = asked.process.stderr.readline()
    assert "the instance metadata service does not answer (Connection refused)" in line
    aws.set(imds="5xx")
    assert "the instance metadata service is busy (HTTP 503)" in asked.process.stderr.readline()
    aws.set(imds="no role")
    assert "this instance has no IAM role" in asked.process.stderr.readline()
    aws.set(imds="ok")
    assert "KMS does not answer (Connection refused)" in asked.process.stderr.readline()
    aws.set(kms="ok")
    assert asked.key() == CANARY
    asked.ended(0)


def test_an_endpoint_that_cannot_be_reached_is_passed_over(host: Host, aws: FakeAws) -> None:
    with nobody() as (name, port):
        config = json.loads(host.config.read_text())
        endpoints = {KEY: [f"http://{name}:{port}", aws.kms_url]}
        config["custody"]["settings"]["kms_endpoints"] = endpoints
        host.configure(**config)
        host.token(wrap(aws))
        asked = host.ask()
        assert asked.key() == CANARY
        assert "trying again" not in asked.ended(0)


@pytest.mark.parametrize(
    "context",
    [
        replace(CONTEXT, host="kafka2.example.test"),
        replace(CONTEXT, volume="data1"),
        replace(CONTEXT, cluster="other"),
        replace(CONTEXT, purpose="recovery"),
    ],
    ids=["host", "volume", "cluster", "purpose"],
)
def test_a_key_of_another_context_is_not_unwrapped(
    host: Host, aws: FakeAws, context: KeyContext
) -> None:
    host.token(wrap(aws, context=context))
    asked = host.ask()
    assert f"the ciphertext does not belong to the {CONTEXT}" in gives_nothing(asked)


def test_a_key_under_another_kms_key_is_not_asked_for(host: Host, aws: FakeAws) -> None:
    host.token(wrap(aws, arn=OTHER_KEY))
    assert f"which is not custody_kms_key ({KEY})" in gives_nothing(host.ask())
    assert not [call for call in aws.calls if call.operation == "Decrypt"]


def test_a_former_kms_key_unwraps_until_it_is_taken_out(host: Host, aws: FakeAws) -> None:
    host.asks(aws, custody_kms_old_keys=[OTHER_KEY])
    host.token(wrap(aws, arn=OTHER_KEY))
    asked = host.ask()
    assert asked.key() == CANARY
    asked.ended(0)
    assert aws.calls[-1].key_id == OTHER_KEY


def test_a_token_that_claims_the_right_kms_key_does_not_help(host: Host, aws: FakeAws) -> None:
    """KMS is told which key to use: that of the ciphertext might belong to an attacker."""
    host.token(replace(wrap(aws, arn=OTHER_KEY), key_id=KEY))
    assert "it was wrapped under another KMS key" in gives_nothing(host.ask())


def test_what_is_no_volume_key_is_not_handed_over(host: Host, aws: FakeAws) -> None:
    host.token(wrap(aws, key=b"short"))
    assert "has 5 bytes; a key must have 16 to 512" in gives_nothing(host.ask())


def test_the_latest_of_two_keys_is_used(host: Host, aws: FakeAws) -> None:
    host.token(wrap(aws, key=os.urandom(KEY_BYTES)), epoch=1)
    host.token(wrap(aws), epoch=2)
    asked = host.ask()
    assert asked.key() == CANARY
    asked.ended(0)


def test_a_token_without_keyslot_is_passed_over(host: Host, aws: FakeAws) -> None:
    host.token(wrap(aws), epoch=1)
    host.token(wrap(aws, key=os.urandom(KEY_BYTES)), epoch=2, keyslot=None)
    asked = host.ask()
    assert asked.key() == CANARY
    asked.ended(0)


def test_a_volume_without_token_is_refused(host: Host) -> None:
    asked = host.ask()
    assert asked.key() == b""
    assert "has no wrapped key in its LUKS2 tokens: use deploys/unlock.py" in asked.ended(1)


def test_it_waits_for_the_disk(host: Host, aws: FakeAws) -> None:
    host.token(wrap(aws))
    away = host.disk.rename(host.folder / "away")
    asked = host.ask()
    assert asked.process.stderr is not None
    assert f"{host.disk} does not exist" in asked.process.stderr.readline()
    away.rename(host.disk)
    assert asked.key() == CANARY
    asked.ended(0)


@pytest.mark.parametrize(
    ("peer", "said"),
    [
        ("", "names no volume"),
        ("\0abc/cryptsetup/strongbox-data1", "has no volume of that name"),
        ("\0abc/cryptsetup/../strongbox-main", "names no volume"),
        ("\0abc/cryptenroll/strongbox-main", "names no volume"),
        ("\0cryptsetup/strongbox-main", "names no volume"),
        ("\0abc/cryptsetup/strongbox-main\n", "names no volume"),
    ],
)
def test_another_peer_gets_nothing(host: Host, aws: FakeAws, peer: str, said: str) -> None:
    host.token(wrap(aws))
    before = len(aws.calls)
    # Abstract addresses are the machine's: two test runs may be at work on it.
    asked = host.ask(peer.replace("abc", os.urandom(8).hex()))
    assert asked.key() == b""
    assert said in asked.ended(1)
    assert len(aws.calls) == before


def test_without_a_connection_it_says_who_starts_it(host: Host) -> None:
    result = subprocess.run(
        [sys.executable, "-IS", str(PROGRAM), "--config", str(host.config)],
        stdin=subprocess.DEVNULL,
        capture_output=True,
        text=True,
        check=False,
    )
    assert result.returncode == 1
    assert "only systemd can start this program" in result.stderr


@pytest.mark.parametrize(
    ("changed", "said"),
    [
        ({"volumes": None}, "is damaged: run deploys/site.py"),
        ({"volumes": {"strongbox-main": UUID}}, "is damaged: run deploys/site.py"),
        ({"retry_max_s": "soon"}, "is damaged: run deploys/site.py"),
    ],
)
def test_a_wrong_configuration_is_refused(host: Host, changed: dict[str, Any], said: str) -> None:
    host.configure(**changed)
    asked = host.ask()
    assert asked.key() == b""
    assert said in asked.ended(1)


def test_a_configuration_that_others_could_read_is_refused(host: Host) -> None:
    host.config.chmod(0o640)
    asked = host.ask()
    assert asked.key() == b""
    assert "has the wrong owner or is accessible to others" in asked.ended(1)


def test_a_missing_configuration_is_refused(host: Host) -> None:
    host.config.unlink()
    asked = host.ask()
    assert asked.key() == b""
    assert "No such file or directory: run deploys/site.py" in asked.ended(1)


def test_it_ends_when_nobody_waits_any_more(host: Host, aws: FakeAws) -> None:
    host.token(wrap(aws))
    host.configure(retry_first_s=3600, retry_max_s=3600)
    aws.kms = "denied"
    asked = host.ask()
    aws.wait_for(lambda calls: any(call.operation == "Decrypt" for call in calls))
    asked.client.close()
    assert "no longer waits for the key" in asked.ended(0)


def test_systemd_can_stop_it_while_it_waits(host: Host, aws: FakeAws) -> None:
    host.token(wrap(aws))
    host.configure(retry_first_s=3600, retry_max_s=3600)
    aws.kms = "denied"
    asked = host.ask()
    aws.wait_for(lambda calls: any(call.operation == "Decrypt" for call in calls))
    asked.process.terminate()
    assert asked.key() == b""
    asked.ended(-signal.SIGTERM)


def test_kms_without_an_answer_is_given_up_after_a_while(
    aws: FakeAws, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(https, "_STEP_S", 0.2)
    wrapped = wrap(aws)
    aws.next("silent")
    custody = kms_unwrap_on_host.HostKmsCustody([KEY], {KEY: [aws.kms_url]}, aws.imds_url)
    with pytest.raises(CustodyAway, match="KMS does not answer"):
        custody.unwrap(wrapped, CONTEXT)


@pytest.mark.parametrize("trusted", [True, False])
def test_kms_must_show_a_certificate_that_is_trusted(
    host: Host, trusted: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    with FakeAws(tls=True) as aws:
        ca = host.folder / "ca.pem"
        ca.write_bytes(aws.ca_pem)
        host.asks(aws)
        host.token(wrap(aws, ca=str(ca)))
        if trusted:
            monkeypatch.setenv("SSL_CERT_FILE", str(ca))
            asked = host.ask()
            assert asked.key() == CANARY
            asked.ended(0)
        else:
            line = gives_nothing(host.ask())
            assert "the certificate of KMS at " in line and "is not trusted" in line


@pytest.mark.parametrize("endpoint", ["", "https://kms.example.test"])
def test_configurations_of_earlier_releases(host: Host, endpoint: str) -> None:
    config = json.loads(host.config.read_text())
    del config["custody"]
    host.config.write_text(json.dumps(config | {"kms_keys": [KEY], "kms_endpoint": endpoint}))
    custody = unlock_key_server.load_config(str(host.config)).custody
    asked = importlib.import_module(custody["module"]).at_boot(custody["settings"], "")
    assert asked._endpoints == {KEY: [endpoint or f"https://kms.{REGION}.amazonaws.com"]}


def test_an_endpoint_of_an_earlier_release_is_that_of_the_first_region() -> None:
    others = ["arn:aws-cn:kms:cn-north-1:1:key/a", "arn:aws:kms:eu-west-3:1:key/b"]
    settings = {"kms_keys": [KEY, *others], "kms_endpoint": "https://kms.example.test"}
    assert [*kms_unwrap_on_host.at_boot(settings, "")._endpoints.values()] == [
        ["https://kms.example.test"],
        ["https://kms.cn-north-1.amazonaws.com.cn"],
        ["https://kms.eu-west-3.amazonaws.com"],
    ]


def test_a_configuration_that_was_edited(host: Host, aws: FakeAws) -> None:
    host.token(wrap(aws))
    custody = json.loads(host.config.read_text())["custody"]
    for settings, said_then in (
        (
            {"kms_keys": [KEY], "kms_endpoint": "http://kms.example.test"},
            "would be sent unencrypted",
        ),
        ({}, "is damaged: run deploys/site.py"),
    ):
        host.configure(custody=custody | {"settings": settings})
        asked = host.ask()
        assert said_then in said(asked)
        asked.process.terminate()
        asked.process.wait()


def test_an_ipv6_address_without_a_port(monkeypatch: pytest.MonkeyPatch) -> None:
    asked = []

    def connect(address: tuple[str, int], *_: object) -> None:
        asked.append(address)
        raise ConnectionRefusedError

    monkeypatch.setattr(socket, "create_connection", connect)
    with pytest.raises(CustodyAway):
        https.send_http_request("it", "", "GET", "http://[fd00:ec2::254]/latest", {})
    assert asked == [("fd00:ec2::254", 80)]


# Signatures


_SAFE = st.text("".join(map(chr, range(33, 127))), min_size=1, max_size=60)


@examples(40)
@given(
    access=st.text("ABCDEFGHIJKLMNOPQRSTUVWXYZ234567", min_size=16, max_size=20),
    secret=_SAFE,
    token=st.one_of(st.just(""), _SAFE),
    body=st.binary(max_size=300),
    more=st.dictionaries(
        st.text("abyz-", min_size=1, max_size=16).map("x-amz-m{}m".format),
        st.text(" abcXYZ0/.=", max_size=20),
        max_size=3,
    ),
    now=st.datetimes(datetime.datetime(2015, 1, 1), datetime.datetime(2100, 1, 1)),
    url=st.sampled_from(["https://kms.eu-central-1.amazonaws.com", "http://127.0.0.1:8200", "https://[::1]:8443/"]),
)  # fmt: skip
def test_signatures_are_those_of_botocore(
    access: str, secret: str, token: str, body: bytes, more: dict[str, str], now: Any, url: str
) -> None:
    headers = {"content-type": "application/x-amz-json-1.1", "x-amz-target": "TrentService.Decrypt"}
    headers |= more
    ours = kms_unwrap_on_host.sign_kms_request(
        kms_unwrap_on_host.AwsCredentials(access, secret, token),
        REGION, url, headers, body, now.replace(tzinfo=datetime.UTC),
    )  # fmt: skip
    request = AWSRequest("POST", url, dict(headers), body)
    signer = SigV4Auth(BotoCredentials(access, secret, token or None), "kms", REGION)
    request.context["timestamp"] = now.strftime("%Y%m%dT%H%M%SZ")
    signer._modify_request_before_signing(request)
    canonical = signer.canonical_request(request)
    signature = signer.signature(signer.string_to_sign(request, canonical), request)
    signer._inject_signature_to_request(request, signature)
    assert ours["authorization"] == request.headers["Authorization"]
