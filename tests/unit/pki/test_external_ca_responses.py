"""What a corporate CA may hand out beside a plain server certificate, made with OpenSSL."""

import datetime
import json
import subprocess
from base64 import b64encode, encodebytes
from dataclasses import replace

import pytest
from cryptography import x509
from cryptography.hazmat.primitives.serialization import Encoding

from strongbox.custody import backend_base
from strongbox.pki import keystores
from strongbox.pki.external_ca import ExternalCaError, ExternalCaExchange
from strongbox.roles.clients.standalone.check_connection import (
    ClientSetupError,
    load_configured_pem,
)
from strongbox.roles.tls.keystore_diff import StoreChangeReason
from strongbox.roles.tls.plan import decide_keystore_action
from tests.support.pki.signing_ca import DAY, pem
from tests.support.pki.tls import NOW
from tests.support.roles.tls.external_ca import (
    ASKED,
    FOLDER,
    GOOD,
    IN_USE,
    INTERMEDIATE,
    NEW_KEY,
    store,
    wanted,
)

P256 = "-algorithm EC -pkeyopt ec_paramgen_curve:P-256"


def signed(folder, key=P256, extensions="basicConstraints=CA:FALSE", digest=""):
    """A root with that key, its certificate for the host's CSR, and a time when both are valid."""
    (folder / "csr").write_bytes(ASKED)
    names = "subjectAltName=DNS:kafka1,DNS:lb.bank.test\n"
    usages = "" if "extendedKeyUsage" in extensions else "extendedKeyUsage=serverAuth\n"
    (folder / "extensions").write_text(f"{names}{usages}{extensions}\n")
    for command in (
        f"genpkey {key} -out ca.key",
        "req -x509 -key ca.key -days 900 -subj /CN=Root -out ca.pem",
        f"x509 -req -in csr -CA ca.pem -CAkey ca.key -extfile extensions -out host.pem {digest}",
    ):
        subprocess.run(["openssl", *command.split()], cwd=folder, check=True, capture_output=True)
    root, host = (
        keystores.parse_pem_certificates((folder / name).read_bytes())[0]
        for name in ("ca.pem", "host.pem")
    )
    return root, host, datetime.datetime.now(datetime.UTC) + DAY


def decided(root, host, now):
    return decide_keystore_action(IN_USE, wanted(pem(host, root), ASKED, roots=(root,)), now)


@pytest.mark.parametrize(
    ("extensions", "power"),
    [
        ("basicConstraints=CA:TRUE", "CA:TRUE"),
        ("keyUsage=digitalSignature,keyCertSign", "keyCertSign"),
        ("keyUsage=digitalSignature,cRLSign", "cRLSign"),
        ("extendedKeyUsage=serverAuth,OCSPSigning", "OCSPSigning"),
    ],
)
def test_leaf_with_ca_privileges_is_refused_and_replaced(tmp_path, extensions, power):
    root, host, now = signed(tmp_path, extensions=extensions)
    decision = decided(root, host, now)
    assert decision.refused and decision.shows_fault and not decision.issue
    assert f"it is a CA certificate ({power}; have the CA revoke it" in decision.waits
    with pytest.raises(ExternalCaError, match="TLS server profile"):
        ExternalCaExchange(FOLDER, "kafka1", (root,)).verify_chain((host,), now)
    installed = decide_keystore_action(
        store(NEW_KEY, pem(host)), wanted(roots=(root,), at_once=True), now
    )
    assert (
        installed.change_reasons == {StoreChangeReason.IS_CA}
        and installed.needs_external_signer
        and installed.is_current_store_usable
    )


def test_server_certificate_made_by_openssl_is_accepted(tmp_path):
    assert decided(*signed(tmp_path)).signed


@pytest.mark.parametrize(
    ("how", "reason"),
    [
        ({"key": "-algorithm ED25519"}, "the CA CN=Root has an Ed25519 key"),
        ({"key": f"{P256} -pkeyopt ec_param_enc:explicit"}, "has explicit curve parameters"),
        ({"key": P256.replace("P-256", "brainpoolP256r1")}, "on the curve brainpoolP256r1"),
        ({"key": P256.replace("P-256", "secp160r1")}, "a key on an unknown curve"),
        ({"key": "-algorithm RSA-PSS"}, "a key that is restricted to RSA-PSS"),
        ({"digest": "-sha1"}, "is signed with SHA1; have it signed with SHA-256"),
    ],
)
def test_an_unsupported_algorithm_is_named(tmp_path, how, reason):
    decision = decided(*signed(tmp_path, **how))
    assert decision.refused and reason in decision.waits
    assert "AlgorithmIdentifier" not in decision.waits


def trustout(*more):
    command = ["openssl", "x509", "-trustout", *more]
    return subprocess.run(command, input=pem(GOOD), capture_output=True, check=True).stdout


CHAIN = pem(GOOD, INTERMEDIATE)
FORMS = {
    "trustout": lambda: trustout() + pem(INTERMEDIATE),
    "Kubernetes' JSON": lambda: json.dumps({
        "spec": {"request": b64encode(ASKED).decode()},
        "status": {"certificate": b64encode(CHAIN).decode()},
    }).encode(),
    "Kubernetes' YAML": lambda: b"data:\n  tls.crt: %b\n  ca.crt: %b\nkind: Secret\n"
    % (b64encode(pem(GOOD)), b64encode(pem(INTERMEDIATE))),
    "base64 in lines": lambda: encodebytes(CHAIN),
}  # fmt: skip


@pytest.mark.parametrize("form", FORMS)
def test_certificate_chain_is_parsed_from_each_supported_encoding(form):
    assert keystores.parse_certificates_any_format(FORMS[form]()) == (GOOD, INTERMEDIATE)


def test_certificate_with_trust_settings_is_refused_with_the_fix():
    with pytest.raises(keystores.StoreError, match=r"trust settings \(`openssl x509` writes"):
        keystores.parse_certificates_any_format(trustout("-addtrust", "serverAuth"))


@pytest.mark.parametrize("blanks", range(3))
def test_base64_encoded_pem_is_read_with_any_padding(blanks):
    text = b"crt: %b\nkind: Secret\n" % b64encode(pem(GOOD).strip() + b" " * blanks)
    assert keystores.parse_certificates_any_format(text) == (GOOD,)


@pytest.mark.parametrize("content", [lambda: GOOD.public_bytes(Encoding.DER), trustout])
def test_the_ca_file_of_vault_or_kmip_is_read_in_each_form(tmp_path, content):
    (tmp_path / "ca").write_bytes(content())
    found = backend_base.read_pem_certificates_file(str(tmp_path / "ca"), "custody_vault_ca_file")
    assert x509.load_pem_x509_certificates(found.encode()) == [GOOD]


def test_bundle_check_script_suggests_the_openssl_command_for_a_der_ca_file(tmp_path):
    (tmp_path / "ca").write_bytes(GOOD.public_bytes(Encoding.DER))
    with pytest.raises(ClientSetupError, match="openssl x509 -inform DER"):
        load_configured_pem({"ssl.ca.location": str(tmp_path / "ca")}, "ca")


def test_forced_renewal_includes_a_certificate_issued_within_the_last_minute():
    """OpenBao backdates by 30 seconds, the cluster's own CAs by five minutes."""
    seen, now = store(NEW_KEY, CHAIN), NOW + datetime.timedelta(seconds=31)
    assert decide_keystore_action(
        seen, replace(wanted(), renew_before=now), now
    ).change_reasons == {StoreChangeReason.FORCED}
    an_hour_ago = now - datetime.timedelta(hours=1)
    assert decide_keystore_action(
        seen, replace(wanted(), renew_before=an_hour_ago), now
    ).is_up_to_date
