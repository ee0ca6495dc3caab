"""External signers, against a real OpenBao. The output of signer commands is tested in
tests/fake/roles/tls/test_external_ca.py.
"""

import os
import re
import signal
from dataclasses import replace
from functools import partial
from pathlib import Path

import pytest
from cryptography import x509

from strongbox.engine.settings import SettingsError
from strongbox.pki import certificate_profiles, external_csr_signer, keystores, private_keys
from strongbox.pki.external_ca import ExternalCaExchange
from strongbox.pki.external_csr_signer import SignerError
from strongbox.pki.settings import TlsSettings
from tests.support.key_services.vault import (
    as_printed,
    certificate,
    company_pki,
    running,
    server_side,
    serving,
)
from tests.support.pki import signing_ca
from tests.support.pki.signing_ca import DAY, pem
from tests.support.pki.tls import NOW
from tests.support.roles.tls.external_signer import SPEC, request

EXAMPLES = Path(__file__).parents[3] / "docs" / "examples"


@pytest.fixture(scope="module")
def bao(tmp_path_factory):
    with running(tmp_path_factory.mktemp("bao")) as server:
        company_pki(server, "bank.test", "1h")
        yield server


def by_vault(bao, days=None, **settings):
    given = {"vault": "pki/sign/kafka", "address": bao.address, "ca_file": str(bao.ca), **settings}
    return external_csr_signer.make_external_signer(
        TlsSettings.load({"tls_external_signer": given}).external_signer, days
    )


def secret_file(folder, text):
    path = folder / "secret"
    path.write_text(text)
    path.chmod(0o600)
    return str(path)


def test_vault_pki_signs_a_csr_and_returns_the_chain(bao, tmp_path):
    outside = ExternalCaExchange(Path("external"), "kafka1.bank.test", (), at_once=True)
    spec = replace(SPEC, addresses=("10.0.0.1",))
    # The role refuses IP SANs, so addresses that applications do not use are omitted.
    asked = request(outside.make_csr_spec(spec))
    with pytest.raises(SignerError, match="IP"):
        by_vault(bao, token_file=secret_file(tmp_path, bao.token("-policy=kafka")))(
            request(spec), {}
        )
    bao.call("auth/approle/role/strongbox", token_policies=["kafka"])
    role = bao.call("auth/approle/role/strongbox/role-id", "GET")["data"]["role_id"]
    secret = bao.call("auth/approle/role/strongbox/secret-id")["data"]["secret_id"]
    login = {"role_id": role, "secret_id_file": secret_file(tmp_path, secret)}
    answer = keystores.parse_certificates_any_format(by_vault(bao, **login)(asked, {}))
    assert private_keys.spki_sha256(answer[0]) == private_keys.spki_sha256(
        x509.load_pem_x509_csr(asked)
    )
    assert [certificate_profiles.get_common_name(item.subject) for item in answer[1:]] == [
        "Bank servers",
        "Bank root",
    ]


def test_vault_errors_are_explained_without_the_token(bao, tmp_path):
    token = bao.token("-policy=default")
    ask = by_vault(bao, token_file=secret_file(tmp_path, token))
    with pytest.raises(SignerError, match="needs a policy with `update` on that path") as refused:
        ask(request(SPEC), {})
    assert token not in str(refused.value)
    with pytest.raises(SignerError, match=r"is not trusted.*tls_external_signer\.ca_file"):
        by_vault(bao, ca_file="", token_file=secret_file(tmp_path, token))(request(SPEC), {})
    with pytest.raises(SignerError, match=r"tls_external_signer\.ca_file /absent"):
        by_vault(bao, ca_file="/absent")


def role(bao, tmp_path, name, mount="pki", **settings):
    """The signer's settings for a new role."""
    names = {"allowed_domains": ["bank.test"], "allow_subdomains": True, "allow_ip_sans": True}
    bao.call(f"{mount}/roles/{name}", **names, **settings)
    policy = f'path "{mount}/sign/{name}" {{ capabilities = ["update"] }}'
    bao.call(f"sys/policies/acl/{name}", policy=policy)
    token = secret_file(tmp_path, bao.token(f"-policy={name}"))
    return {"vault": f"{mount}/sign/{name}", "token_file": token}


def test_vault_role_from_the_manual_signs_only_allowed_names(bao, tmp_path):
    page = (EXAMPLES.parent / "external-ca.md").read_text()
    (commands,) = re.findall(r"(?s)```sh\n(vault write.*?)```", page)
    commands = f"export VAULT_ADDR={bao.address}\n{commands}"
    as_printed(bao, re.sub(r"kafka\b", "manual", commands), tmp_path)
    token = secret_file(tmp_path, bao.token("-policy=manual"))
    asked = request(certificate_profiles.broker_client_listener("payments", "kafka1.example.com"))
    answer = by_vault(bao, vault="pki/sign/manual", token_file=token)(asked, {})
    made = keystores.parse_certificates_any_format(answer)[0]
    assert (made.not_valid_after_utc - made.not_valid_before_utc).days == 90
    other = request(certificate_profiles.broker_client_listener("payments", "login.example.com"))
    with pytest.raises(SignerError, match="not allowed by this role"):
        by_vault(bao, vault="pki/sign/manual", token_file=token)(other, {})


def test_rsa_only_vault_role_is_reported_with_the_fix(bao, tmp_path):
    with pytest.raises(SignerError, match="keys of type rsa: set key_type=any on the PKI role"):
        by_vault(bao, **role(bao, tmp_path, "rsa"))(request(SPEC), {})


@pytest.mark.parametrize("mount", ["pki", "empty"])
def test_missing_vault_issuer_is_reported_as_a_permanent_error(bao, tmp_path, monkeypatch, mount):
    monkeypatch.setattr("strongbox.custody.vault.client.WAIT_S", 0)
    if mount == "empty":
        bao.call("sys/mounts/empty", type="pki")
    reference = {"issuer_ref": "gone"} if mount == "pki" else {}
    settings = role(bao, tmp_path, f"no-issuer-{mount}", mount, key_type="any", **reference)
    with pytest.raises(SignerError, match=r"HTTP 500.*issuer.*: give the PKI mount") as refused:
        by_vault(bao, **settings)(request(SPEC), {})
    assert "later" not in str(refused.value) and "\\n" not in str(refused.value)


@pytest.mark.parametrize(
    ("days", "limit", "signed"),
    [(None, "2400h", 3), (90, "2400h", 90), (365, "2400h", 100), (3000, "87600h", 3)],
    ids=["the role's default", "as requested", "the role's limit", "beyond the CA's expiry"],
)
def test_requested_lifetime_is_passed_to_vault_and_capped_by_the_role(
    bao, tmp_path, days, limit, signed
):
    settings = role(bao, tmp_path, "days", key_type="any", ttl="72h", max_ttl=limit)
    made = keystores.parse_certificates_any_format(
        by_vault(bao, days, **settings)(request(SPEC), {})
    )[0]
    assert (made.not_valid_after_utc - made.not_valid_before_utc).days == signed


def test_a_lifetime_is_requested_only_if_it_is_set():
    assert TlsSettings.load({}).external_cert_lifetime_days is None
    assert TlsSettings.load({"tls_leaf_days": 365}).external_cert_lifetime_days == 365


def test_missing_signer_command_is_reported_without_its_arguments():
    settings = TlsSettings.load({"tls_external_signer": {"command": "/absent its-token"}})
    with pytest.raises(SignerError) as refused:
        external_csr_signer.make_external_signer(settings.external_signer)(b"", {})
    assert str(refused.value) == (
        "'/absent': No such file or directory: set tls_external_signer.command to an executable "
        "on this machine"
    )


def test_signer_timeout_is_reported_even_if_the_command_cannot_be_killed(monkeypatch):
    """Such as one that sudo runs."""
    end, left = os.killpg, []

    def refuse(group, _):
        left.append(group)
        raise PermissionError

    monkeypatch.setattr(os, "killpg", refuse)
    settings = TlsSettings.load({"tls_external_signer": {"command": "sleep 60", "timeout_s": 1}})
    with pytest.raises(SignerError, match="'sleep' timed out after 1 s"):
        external_csr_signer.make_external_signer(settings.external_signer)(b"", {})
    end(*left, signal.SIGKILL)  # it still runs


def test_full_temporary_folder_is_reported(monkeypatch):
    monkeypatch.setattr(external_csr_signer, "TemporaryFile", partial(open, "/dev/full", "r+b", 0))
    settings = TlsSettings.load({"tls_external_signer": {"command": "true"}})
    with pytest.raises(SignerError, match="'true': No space left on device"):
        external_csr_signer.make_external_signer(settings.external_signer)(b"request", {})


def test_example_script_signs_through_an_http_service(tmp_path):
    """docs/examples/sign-by-https, with another address and file."""
    own = signing_ca.root("Bank root", NOW - DAY)

    def answer(path, headers, asked):
        if headers.get("Authorization") != "Bearer word" or "host=kafka1" not in path:
            return 403, b"<html>Who are you?</html>"
        return 200, pem(own.sign(asked, NOW - DAY))

    server = certificate(tmp_path, "127.0.0.1")
    known_by = f'cacert = "{server}"\nheader = "Authorization: Bearer '
    config = secret_file(tmp_path, f'{known_by}word"')
    example = (EXAMPLES / "sign-by-https").read_text()
    assert "/etc/kafka-strongbox/secrets/signer" in example
    with serving(answer, server_side(server), read=bytes) as address:
        script = tmp_path / "sign"
        script.write_text(
            example.replace("https://ca.example.com", address).replace(
                "/etc/kafka-strongbox/secrets/signer", config
            )
        )
        script.chmod(0o755)
        settings = TlsSettings.load({"tls_external_signer": {"command": str(script)}})
        sign = external_csr_signer.make_external_signer(settings.external_signer)
        asked = request(SPEC)
        signed = keystores.parse_certificates_any_format(
            sign(asked, {"STRONGBOX_HOST": "kafka1.bank.test"})
        )
        assert private_keys.spki_sha256(signed[0]) == private_keys.spki_sha256(
            x509.load_pem_x509_csr(asked)
        )
        secret_file(tmp_path, f'{known_by}other"')
        with pytest.raises(SignerError, match=r"exit code 22: curl: .*403"):
            sign(asked, {"STRONGBOX_HOST": "kafka1.bank.test"})


@pytest.mark.parametrize(
    ("given", "reason"),
    [
        ({}, "either 'command' or 'vault'"),
        ({"command": "sign", "vault": "pki/sign/kafka"}, "either 'command' or 'vault'"),
        ({"vault": "pki/kafka", "address": "https://vault.test"}, "MOUNT/sign/ROLE"),
        ({"vault": "pki/sign/kafka", "address": "http://vault.test"}, "https://HOST:PORT"),
        ({"command": "sign", "role_id": "kafka"}, "'role_id' and 'secret_id_file': set both"),
        ({"command": "sign 'it"}, "unbalanced quotes"),
    ],
)
def test_invalid_external_signer_settings_are_refused(given, reason):
    with pytest.raises(SettingsError, match=reason):
        TlsSettings.load({"tls_external_signer": given})
