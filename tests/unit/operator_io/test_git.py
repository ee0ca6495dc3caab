"""Which files real Git may track in a folder of secrets."""

import subprocess
from pathlib import Path

import pytest
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import Encoding, PrivateFormat, PublicFormat

from strongbox.inventory.secret_files import list_secret_paths
from strongbox.operator_io.errors import OperatorError
from strongbox.operator_io.git import refuse_tracked_secrets
from strongbox.workflows.new import folder_template

TEMPLATE = Path(folder_template.__file__).parent
KEY = ec.generate_private_key(ec.SECP256R1())
FORMATS = (PrivateFormat.PKCS8, PrivateFormat.TraditionalOpenSSL, PrivateFormat.OpenSSH)
CLEAR = [KEY.private_bytes(Encoding.PEM, it, serialization.NoEncryption()) for it in FORMATS]
ENCRYPTED = [
    KEY.private_bytes(Encoding.PEM, it, serialization.BestAvailableEncryption(b"passphrase"))
    for it in FORMATS
]
PASSWORD = b"a password that is long enough\n"
SOPS = (
    b"kind: Secret\ntoken: ENC[AES256_GCM,data:AA==]\nsops:\n    mac: ENC[AES256_GCM,data:AA==]\n"
)


@pytest.fixture
def track(tmp_path):
    subprocess.run(["git", "init", "-q", tmp_path], check=True)
    (tmp_path / "secrets").mkdir()
    (tmp_path / "secrets/billing").write_bytes(PASSWORD)

    def add(name, content):
        (tmp_path / "secrets" / name).write_bytes(content)
        subprocess.run(["git", "add", "-f", f"secrets/{name}"], cwd=tmp_path, check=True)

    return add


@pytest.mark.parametrize(
    ("name", "content"),
    [
        ("key.pub", CLEAR[2]),
        ("key.example", CLEAR[0]),
        ("README.md", b"The key:\n" + CLEAR[1]),
        ("orders.pub", PASSWORD),
        ("orders.gpg", PASSWORD),
        ("billing.example", PASSWORD),
        ("billing.sample", b"# Such as\n" + PASSWORD),
        *(("keys.pem", ENCRYPTED[0] + it) for it in CLEAR),
        *(("key.pem", it + PASSWORD) for it in ENCRYPTED),
        ("values.yaml", b"password: clear\n" + SOPS),
    ],
    ids=lambda value: value if isinstance(value, str) else "",
)
def test_disguised_or_partly_encrypted_secret_is_refused(track, tmp_path, name, content):
    track(name, content)
    with pytest.raises(OperatorError, match=f"Git tracks .*{name}"):
        refuse_tracked_secrets(tmp_path, [tmp_path / "secrets"])


def test_example_is_refused_once_a_setting_names_it(track, tmp_path):
    track("orders.example", b"change me")
    refuse_tracked_secrets(tmp_path, [tmp_path / "secrets"])
    with pytest.raises(OperatorError, match="Git tracks"):
        refuse_tracked_secrets(
            tmp_path, [tmp_path / "secrets", tmp_path / "secrets/orders.example"]
        )


def test_public_and_encrypted_files_and_examples_are_accepted(track, tmp_path):
    public = KEY.public_key()
    track("ssh.pub", public.public_bytes(Encoding.OpenSSH, PublicFormat.OpenSSH))
    track("public.pem", public.public_bytes(Encoding.PEM, PublicFormat.SubjectPublicKeyInfo))
    for number, content in enumerate(ENCRYPTED):
        track(f"key{number}", content)
    track("exported.pem", b"Bag Attributes\n    localKeyID: 01\n" + ENCRYPTED[0])
    track("values.yaml", SOPS)
    track("billing.gpg", b"\x85\x01\x0c\x03")
    track("billing.example", b"change me")
    track("key.example", b"-----BEGIN PRIVATE KEY-----\n...\n-----END PRIVATE KEY-----\n")
    track("README.md", b"One file for each user.")
    refuse_tracked_secrets(tmp_path, [tmp_path / "secrets"])


@pytest.mark.parametrize("trouble", ["no Git", "damaged"])
def test_failure_of_git_is_refused_like_a_tracked_secret(
    track, tmp_path, monkeypatch, capsys, trouble
):
    if trouble == "damaged":
        (tmp_path / ".git/config").write_text("[")
    else:
        monkeypatch.setenv("PATH", "")
    with pytest.raises(OperatorError, match=r"could not check .* make `git status` work"):
        refuse_tracked_secrets(tmp_path, [tmp_path / "secrets"])
    refuse_tracked_secrets(tmp_path, [tmp_path / "secrets"], only_warn=True)
    assert "warning: could not check" in capsys.readouterr().err


@pytest.mark.parametrize("folder", ["~", "~/app", "~billing/app/tls", "$HOME/app"])
def test_key_that_was_delivered_into_a_literal_home_folder_is_a_secret(tmp_path, folder):
    subprocess.run(["git", "init", "-q", tmp_path], check=True)
    (tmp_path / ".gitignore").write_text((TEMPLATE / "gitignore").read_text())
    (tmp_path / folder).mkdir(parents=True)
    (tmp_path / folder / "keystore.pem").write_bytes(CLEAR[0])
    subprocess.run(["git", "add", "-A"], cwd=tmp_path, check=True)
    refuse_tracked_secrets(tmp_path, list_secret_paths(tmp_path))

    subprocess.run(["git", "add", "-Af"], cwd=tmp_path, check=True)
    with pytest.raises(OperatorError, match=r"Git tracks .*keystore\.pem"):
        refuse_tracked_secrets(tmp_path, list_secret_paths(tmp_path))
