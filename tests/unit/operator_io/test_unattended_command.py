"""What is shown of a failed command's output."""

import pytest

from strongbox.operator_io.unattended_command import find_last_error_line
from strongbox.pki.external_csr_signer import SignerError, make_external_signer
from strongbox.pki.settings import ExternalSigner
from strongbox.workflows.verify.library_scan import LibraryScanner


@pytest.mark.parametrize(
    "line",
    [
        "secret store is sealed",
        "token expired: log in again",
        "the token is not valid for vault.example.test",
        'Error from server (Forbidden): secrets "billing-kafka" is forbidden: User "ci" cannot '
        'create resource "secrets" in API group "" in the namespace "shop"',
        'error: failed to create secret secrets "billing" already exists',
        "Error writing data to secret/data/kafka/billing: Error making API request.",
        "failed to get token: dial tcp 10.0.0.1:443: connect: connection refused",
        "An error occurred (ExpiredTokenException) when calling the PutSecretValue operation: The "
        "security token included in the request is expired",
        "not authorized to perform: secretsmanager:PutSecretValue because no policy allows it",
        'Unable to locate credentials. You can configure credentials by running "aws configure".',
        "ci@app1: Permission denied (publickey,password).",
        "Error: kafka/billing is not in the password store.",
        "keytool error: java.io.IOException: keystore password was incorrect",
        "cannot read the password: permission denied",
        "VAULT_TOKEN_FILE: no such file",
        "the token was refused with status: 403",
        "deliver-secret.sh: 3: vault: not found",
    ],
)
def test_reason_after_the_name_of_a_secret_is_shown(line):
    assert find_last_error_line(f"{line}\n".encode()) == line


@pytest.mark.parametrize(
    "text",
    [
        "password=canary",
        "login failed with password=the canary sings",
        "password: the canary sings",
        "login failed, password: quiet canary",
        "wrong password canary for billing",
        "the password is canary",
        "the password for billing is canary7",
        "bad passphrase 'a canary'",
        "invalid token canary",
        "invalid token: s.canary",
        "token for billing was refused: Zm9vcanary0123456789",
        "error: DB_PASSWORD_PROD: canary",
        "error: password2: canary",
        "error: client_secret_post: canary",
        "invalid client secret for billing: canary7",
        "the password was rejected: canary7",
        "error in:\npassword: |\n  canary\n  another canary",
        'error: {"password":\n"canary"}',
        "bad secret canary",
        "secret canary7 was refused",
        "secret key canary was refused",
        "error in: login --client-secret canary --user billing",
        "error in: openssl -passin pass:canary",
        "VAULT_TOKEN=a canary",
        'error: {"client_secret": "a canary", "id": 1}',
        r'error: "{\"password\":\"a canary\"}"',
        "error: <password>canary</password>",
        'error: PlainLoginModule required user_billing="canary";',
        "error: Authorization: Basic canary",
        "error: X-Vault-Token: canary",
        "cannot reach https://billing:canary@vault.test/v1?key=canary",
        "error: hvs.canary0123456789",
        "error: password=a\\\r\ncanary",
        "error in -----BEGIN PRIVATE KEY-----\ncanary\n-----END PRIVATE KEY-----",
        "+ vault login canary --no-print\nfailed",
    ],
)
def test_secret_is_masked(text):
    assert "canary" not in find_last_error_line(text.encode())


def test_reason_after_a_masked_secret_is_shown():
    reason = find_last_error_line(b"login with token=s.1234 failed: permission denied")
    assert reason == "login with token=******** failed: permission denied"


@pytest.mark.parametrize(
    ("errors", "cause"),
    [
        (
            "ssh: connect to host app1 port 22: Connection refused\r\nscp: Connection closed\r\n",
            "port 22: Connection refused; scp: Connection closed",
        ),
        (
            "Host key verification failed.\r\nrsync: connection unexpectedly closed\n"
            "rsync error: unexplained error (code 255)\n",
            "Host key verification failed",
        ),
        (
            "\r  0  0\r  5  0\ncurl: (60) SSL certificate problem: self-signed certificate\n"
            "More details here\n\ncurl failed to verify it, and could not\nestablish a connection."
            "\nSee the web page.\n",
            "curl: (60) SSL certificate problem",
        ),
        ("Error making API request.\n\nCode: 503. Errors:\n\n* Vault is sealed\n", "503"),
        ("Error: unknown flag: --to\nUsage:\n" + "  --flag  text\n" * 40, "unknown flag: --to"),
        ("java.net.ConnectException: down\n" + "\tat a.B.fail(B.java:1)\n" * 40, "Exception: down"),
        ("\x1b[31mquota used up\x1b[0m\ncleaning up\n", "quota used up; cleaning up"),
    ],
    ids=["scp", "rsync", "curl", "vault", "usage", "java", "colours"],
)
def test_cause_before_the_last_line_is_shown(errors, cause):
    reason = find_last_error_line(errors.encode())
    assert cause in reason and reason.isprintable() and len(reason) < 300


def fail_to_sign(*command):
    with pytest.raises(SignerError) as failed:
        make_external_signer(ExternalSigner(command=command))(b"", {})
    return str(failed.value)


def test_error_on_standard_output_is_shown_without_other_output():
    message = fail_to_sign("sh", "-c", "echo canary; echo 'keytool error: no alias'; exit 1")
    assert "keytool error: no alias" in message and "canary" not in message


def test_windows_line_ends_are_named_only_if_the_script_has_them(tmp_path):
    script = tmp_path / "sign"
    script.write_bytes(b"#!/bin/sh\r\nset -eu\r\nexit 1\r\n")
    script.chmod(0o700)
    assert "Windows line ends" in fail_to_sign("sh", str(script))
    assert "Windows line ends" in fail_to_sign(str(script))
    script.write_text("printf 'Connection refused\\r\\n' >&2; exit 1\n")
    assert "Windows" not in fail_to_sign("sh", str(script))


def test_scanners_error_has_its_cause_and_no_secret():
    script = "echo 'failed to fetch https://ci:canary@db.test' >&2; echo done >&2; exit 2"
    error = LibraryScanner(("sh", "-c", script)).scan([]).error
    assert "failed to fetch" in error and "canary" not in error
