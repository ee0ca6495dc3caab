"""Certifying a key that was generated elsewhere, and joining it with its certificate."""

import os
import subprocess

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, rsa
from cryptography.hazmat.primitives.serialization import Encoding

from strongbox.engine.host_calls import host_call
from strongbox.pki import certificate_profiles, keystores, private_keys
from strongbox.pki.csr_validation import UndeclaredCsrError, read_csr_public_key
from strongbox.pki.private_keys import KeyType
from strongbox.roles.tls.host.openssl_calls import create_keys
from tests.support.hosts.call_replies import call_locally
from tests.support.pki.tls import CLUSTER, NOW, YEAR, make_cluster

CAS, KEYRING = make_cluster()
SPEC = certificate_profiles.client(CLUSTER, "orders")
ISSUER = CAS.get_host_cert_issuer(SPEC.ca_name, NOW)
KEY = private_keys.generate_private_key(KeyType.EC_P256)


def make_csr(key, algorithm=hashes.SHA256()):  # noqa: B008
    return x509.CertificateSigningRequestBuilder().subject_name(SPEC.subject).sign(key, algorithm)


def with_another_subject(request):
    changed = request.public_bytes(Encoding.DER).replace(b"orders", b"admins")
    return x509.load_der_x509_csr(changed)


@pytest.mark.parametrize(
    ("key", "enciphers"),
    [
        (ec.generate_private_key(ec.SECP384R1()), False),
        (rsa.generate_private_key(65537, 2048), True),
    ],
)
def test_certificate_for_a_given_key_has_the_key_usage_of_its_algorithm(key, enciphers):
    leaf = KEYRING.issue_certificate_for_key(SPEC, key.public_key(), ISSUER, YEAR, NOW)
    leaf.verify_directly_issued_by(ISSUER.certificate)
    assert (leaf.subject, leaf.public_key()) == (SPEC.subject, key.public_key())
    usage = leaf.extensions.get_extension_for_class(x509.KeyUsage).value
    assert usage.digital_signature and not usage.key_cert_sign
    assert usage.key_encipherment is enciphers


@pytest.mark.parametrize(
    ("requests", "problem"),
    [
        ([], "not a valid PKCS#10 request"),
        ([make_csr(KEY)] * 2, "more than one PEM block"),
        ([with_another_subject(make_csr(KEY))], "not signed by its own key"),
        ([make_csr(ed25519.Ed25519PrivateKey.generate(), None)], "neither an EC nor an RSA key"),
    ],
)
def test_unusable_csr_gives_no_public_key(requests, problem):
    with pytest.raises(UndeclaredCsrError, match=problem):
        read_csr_public_key(b"".join(it.public_bytes(Encoding.PEM) for it in requests))


def test_new_key_is_private_under_any_umask_and_follows_no_link(tmp_path):
    path, other = tmp_path / "store-next.key", tmp_path / "other"
    other.write_text("kept")
    path.symlink_to(other)
    (tmp_path / "store-next.key.strongbox-new").symlink_to(other)
    requests = call_locally(host_call(create_keys, {str(path): "ec-p256"}), umask=0)
    key = private_keys.private_key_from_pem(path.read_bytes())
    assert read_csr_public_key(requests[str(path)]) == key.public_key()
    assert os.lstat(path).st_mode == 0o100600 and other.read_text() == "kept"
    assert sorted(tmp_path.iterdir()) == [other, path]


@pytest.mark.parametrize("password", ["", "password"], ids=["pem", "pkcs12"])
@pytest.mark.parametrize(
    ("key", "chain", "is_built"),
    [
        ("own", ["own", "other"], True),
        ("own", ["other"], False),
        ("own", ["other", "own"], False),
        ("own", [], False),
        ("", [], False),
    ],
)
def test_keystore_is_built_only_if_the_first_certificate_is_for_the_key(
    tmp_path, password, key, chain, is_built
):
    leaves = {it: KEYRING.issue_certificate(SPEC, ISSUER, YEAR, NOW) for it in ("own", "other")}
    (tmp_path / "key").write_bytes(private_keys.private_key_to_pem(leaves[key].key) if key else b"")
    (tmp_path / "chain").write_bytes(
        keystores.encode_pem_certificates(leaves[name].certificate for name in chain)
    )
    (tmp_path / "password").write_text("a store's password")
    command = keystores.assemble_keystore_command(password, "key", "chain", "store")
    done = subprocess.run(command, cwd=tmp_path, capture_output=True, check=False)
    assert (done.returncode == 0, (tmp_path / "store").exists()) == (is_built, is_built)
