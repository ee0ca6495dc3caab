import datetime
import ipaddress
from dataclasses import replace

import pytest
from cryptography import x509
from hypothesis import given
from hypothesis import strategies as st

from strongbox.pki import certificate_profiles, private_keys
from strongbox.pki.certificate_profiles import (
    CLIENT_AUTH,
    SERVER_AUTH,
    CaName,
    CertificateIssueError,
)
from strongbox.pki.private_keys import KeyType
from tests.support.execution.thorough import examples
from tests.support.pki.tls import CLUSTER, NOW, YEAR, make_authority

ISSUERS = {name: make_authority(name) for name in CaName}
MINUTE = datetime.timedelta(minutes=1)


def issue(spec, now=NOW, lifetime=YEAR):
    item, key = ISSUERS[spec.ca_name]
    return certificate_profiles.issue_leaf_certificate(spec, item.certificate, key, lifetime, now)


# The contract with ZooKeeper, Kafka and their principals: issuer, subject, usages, SANs.
SPECS = [
    (
        certificate_profiles.zookeeper_server(CLUSTER, "zk1", ["10.0.0.1", "fd00::1"]),
        ("zookeeper", "CN=zk1,OU=zookeepers,O=payments"),
        {SERVER_AUTH, CLIENT_AUTH},
        (["zk1"], ["10.0.0.1", "fd00::1"]),
    ),
    (
        certificate_profiles.broker_internal(CLUSTER, "kafka1", ["10.0.0.2"]),
        ("cluster", "CN=kafka1,OU=brokers,O=payments"),
        {SERVER_AUTH, CLIENT_AUTH},
        (["kafka1"], ["10.0.0.2"]),
    ),
    (
        certificate_profiles.broker_client_listener(
            CLUSTER, "kafka1", ["10.0.0.2"], ["lb.example", "kafka1"]
        ),
        ("clients", "CN=kafka1,OU=brokers,O=payments"),
        {SERVER_AUTH},
        (["kafka1", "lb.example"], ["10.0.0.2"]),
    ),
    (
        certificate_profiles.zookeeper_client_cert_spec(CLUSTER),
        ("zookeeper", "CN=brokers,OU=brokers,O=payments"),
        {CLIENT_AUTH},
        ([], []),
    ),
    (
        certificate_profiles.operator(CLUSTER, "admin"),
        ("cluster", "CN=admin,OU=operators,O=payments"),
        {CLIENT_AUTH},
        ([], []),
    ),
    (
        certificate_profiles.client(CLUSTER, "orders"),
        ("clients", "CN=orders,OU=clients,O=payments"),
        {CLIENT_AUTH},
        ([], []),
    ),
]


@pytest.mark.parametrize(("spec", "identity", "usages", "names"), SPECS)
def test_each_profile_has_the_expected_ca_subject_usages_and_sans(spec, identity, usages, names):
    authority, subject = identity
    certificate = issue(spec).certificate
    assert spec.ca_name == authority
    certificate.verify_directly_issued_by(ISSUERS[spec.ca_name][0].certificate)
    assert certificate.subject.rfc4514_string() == subject
    extensions = certificate.extensions
    assert set(extensions.get_extension_for_class(x509.ExtendedKeyUsage).value) == usages
    dns, addresses = names
    if dns:
        found = extensions.get_extension_for_class(x509.SubjectAlternativeName).value
        assert found.get_values_for_type(x509.DNSName) == dns
        assert [str(item) for item in found.get_values_for_type(x509.IPAddress)] == addresses
    else:
        with pytest.raises(x509.ExtensionNotFound):
            extensions.get_extension_for_class(x509.SubjectAlternativeName)


@pytest.mark.parametrize("key_type", KeyType)
def test_leaf_has_the_expected_key_type_and_extensions(key_type):
    made = issue(
        replace(certificate_profiles.broker_internal(CLUSTER, "kafka1"), key_type=key_type)
    )
    certificate = made.certificate
    assert private_keys.detect_key_type(certificate.public_key()) is key_type
    assert private_keys.spki_sha256(made.key) == private_keys.spki_sha256(certificate)
    extensions = certificate.extensions
    basic = extensions.get_extension_for_class(x509.BasicConstraints)
    assert basic.critical and not basic.value.ca
    usage = extensions.get_extension_for_class(x509.KeyUsage)
    assert usage.critical and usage.value.digital_signature
    assert usage.value.key_encipherment is (key_type is KeyType.RSA_3072)
    assert not usage.value.key_cert_sign
    issuer = ISSUERS[CaName.CLUSTER][0].certificate
    identifier = issuer.extensions.get_extension_for_class(x509.SubjectKeyIdentifier).value
    authority = extensions.get_extension_for_class(x509.AuthorityKeyIdentifier).value
    assert authority.key_identifier == identifier.digest
    assert extensions.get_extension_for_class(x509.SubjectKeyIdentifier).value == (
        x509.SubjectKeyIdentifier.from_public_key(made.key.public_key())
    )


def test_key_pem_is_plain_pkcs8():
    made = issue(certificate_profiles.client(CLUSTER, "orders"))
    key = private_keys.private_key_to_pem(made.key)
    assert key.startswith(b"-----BEGIN PRIVATE KEY-----\n")
    assert private_keys.spki_sha256(
        private_keys.private_key_from_pem(key)
    ) == private_keys.spki_sha256(made.certificate)


def test_two_certificates_share_neither_key_nor_serial():
    spec = certificate_profiles.client(CLUSTER, "orders")
    first, second = issue(spec).certificate, issue(spec).certificate
    assert first.serial_number != second.serial_number
    assert private_keys.spki_sha256(first) != private_keys.spki_sha256(second)


@examples(60)
@given(
    age=st.integers(min_value=-5, max_value=3649 * 24 * 60 - 60 * 24),
    days=st.integers(min_value=1, max_value=825),
)
def test_leaf_validity_lies_within_that_of_its_ca(age, days):
    now = NOW + age * MINUTE
    issuer = ISSUERS[CaName.CLIENTS][0].certificate
    lifetime = datetime.timedelta(days=days)
    made = issue(certificate_profiles.client(CLUSTER, "orders"), now, lifetime).certificate
    assert issuer.not_valid_before_utc <= made.not_valid_before_utc <= now
    assert now - made.not_valid_before_utc <= 60 * MINUTE
    assert made.not_valid_after_utc == min(now + lifetime, issuer.not_valid_after_utc)
    assert 0 < made.serial_number.bit_length() <= 159


def test_ca_within_a_day_of_expiry_does_not_issue():
    end = ISSUERS[CaName.CLIENTS][0].certificate.not_valid_after_utc
    spec = certificate_profiles.client(CLUSTER, "orders")
    issue(spec, end - datetime.timedelta(hours=25))
    with pytest.raises(
        CertificateIssueError, match=r"CN=payments clients CA g1.*rotate the CA first"
    ):
        issue(spec, end - datetime.timedelta(hours=23))


def test_common_name_longer_than_64_characters_is_refused():
    issue(certificate_profiles.broker_internal(CLUSTER, "a" * 64))
    with pytest.raises(CertificateIssueError, match="longer than 64"):
        issue(certificate_profiles.broker_internal(CLUSTER, "a" * 65))


def test_sans_keep_their_order_and_drop_duplicates():
    spec = certificate_profiles.broker_client_listener(
        CLUSTER, "k1", ["10.0.0.1", "10.0.0.1"], ["b", "a", "b"]
    )
    address = x509.IPAddress(ipaddress.ip_address("10.0.0.1"))
    assert spec.subject_alt_names == [*map(x509.DNSName, ("k1", "b", "a")), address]


def test_repr_shows_no_key():
    made = issue(certificate_profiles.client(CLUSTER, "orders"))
    assert "key" not in repr(made).lower().replace("keytype", "")
