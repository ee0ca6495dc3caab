"""Client certificates from an external CA, on real brokers."""

from __future__ import annotations

import base64
import datetime
import re
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from confluent_kafka import Producer
from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.serialization import Encoding
from cryptography.x509.oid import NameOID
from hypothesis import given
from hypothesis import strategies as st
from pydantic import ValidationError

from lab.load import read_properties
from strongbox.pki import certificate_profiles, private_keys
from strongbox.pki.keystores import encode_pem_certificates
from strongbox.pki.private_keys import KeyType
from strongbox.protocol import kafka_api
from strongbox.protocol.connection import make_tls_client_context, open_transport
from strongbox.roles.clients import client_bundle
from strongbox.roles.kafka import principal_mapping
from tests.support.execution.speed import HANGS_S, JAVA
from tests.support.execution.thorough import examples, takes_long
from tests.support.local.access import NAME, Ours, stored
from tests.support.local.brokers.cluster import (
    BILLING,
    COMPANY,
    LIST,
    OTHER,
    START,
    Running,
    listed,
)
from tests.support.local.brokers.probes import access, declared_access, let_in, signed
from tests.support.pki import signing_ca
from tests.support.pki.signing_ca import DAY, Signer
from tests.support.pki.tls import CLUSTER, YEAR, with_anchor


def test_listed_principal_produces_with_a_certificate_from_an_external_ca(
    broker: Running, libs: Path, tmp_path: Path
) -> None:
    authorities, keyring = broker.authorities
    now = datetime.datetime.now(datetime.UTC)
    issuer = client_bundle.ClientCertIssuer(
        with_anchor(authorities, tmp_path / "ca/cluster"), keyring, YEAR, now
    )
    client = client_bundle.BundleClient("billing", listener="COMPANY", outside=True)
    topic = {"company": {"replicas": 2, "min.insync.replicas": 1}}
    rights = {"billing": {"produces": "company"}}
    assert not access(broker, "change", declared_access(topics=topic, acls=rights))["changes"]
    made = client_bundle.create_bundle(tmp_path, client, issuer, bootstrap=[broker.at("COMPANY")])
    folder = made.folder
    assert not list(folder.glob("keystore*"))
    own = signed(tmp_path, x509.Name.from_rfc4514_string(BILLING))
    (folder / client_bundle.OWN).write_bytes(own.read_bytes())
    producer = Producer(read_properties(folder / "librdkafka.properties"))
    reports: list[Any] = []
    producer.produce("company", b"one", on_delivery=lambda error, _: reports.append(error))
    producer.flush(HANGS_S)
    assert reports == [None]
    # For Java, create a PKCS#12 keystore with the openssl command in the properties file.
    text = (folder / "client-pkcs12.properties").read_text()
    (command,) = [line.partition(": ")[2] for line in text.splitlines() if "openssl" in line]
    subprocess.run(command.split(), cwd=folder, check=True)
    java = subprocess.run(
        [*JAVA, "-cp", f"{libs}/*", "org.apache.kafka.tools.TopicCommand", "--list",
         "--bootstrap-server", broker.at("COMPANY"),
         "--command-config", folder / "client-pkcs12.properties"],
        capture_output=True, text=True, check=False,
    )  # fmt: skip
    assert java.stdout.split() == ["company"], java.stderr
    gone = declared_access(keeps_acls=False, delete_topics="company")
    assert not access(broker, "change", gone)["changes"]


def test_external_ca_certificate_is_accepted_only_if_listed_and_only_on_its_listener(
    broker: Running, tmp_path: Path
) -> None:
    settings = broker.node.settings
    ports = {item.name: item.port for item in settings.client_listeners if item.certificate}
    ports["INTERNAL"] = settings.internal_port
    company = ports["COMPANY"]
    name = x509.Name.from_rfc4514_string
    other = signing_ca.root("Company root", START)
    assert let_in(broker, company, signed(tmp_path, name(BILLING)))
    refused = {
        "unlisted": signed(tmp_path, name("CN=reports,OU=apps,O=Example Bank")),
        "expired": signed(tmp_path, name(BILLING), start=START - 3 * DAY),
        "of another authority": signed(tmp_path, name(BILLING), by=other),
        "an operator": signed(tmp_path, certificate_profiles.operator(CLUSTER, "admin").subject),
        "an operator's name": signed(tmp_path, name("CN=admin@operators")),
        "a broker": signed(tmp_path, certificate_profiles.broker_internal(CLUSTER, NAME).subject),
        "a broker's name": signed(tmp_path, name("CN=broker@cluster")),
        "an application of ours": signed(
            tmp_path, certificate_profiles.client(CLUSTER, "orders").subject
        ),
        "in other letters": signed(tmp_path, name(BILLING.replace("billing", "Billing"))),
        "in one value": signed(tmp_path, name(BILLING.replace(",", "\\,"))),
    }
    admitted = {
        (what, listener): let_in(broker, port, identity)
        for what, identity in refused.items()
        for listener, port in ports.items()
    }
    assert not any(admitted.values()), admitted
    # That listener does not accept certificates from the cluster's own CA either.
    own = stored(
        str(tmp_path / "own"), certificate_profiles.client(CLUSTER, "billing"), broker.authorities
    )
    assert let_in(broker, ports["CLIENT"], Path(own.keystore))
    assert not let_in(broker, company, Path(own.keystore))


def test_subject_removed_from_the_list_is_refused_on_its_open_connection(
    broker: Running, tmp_path: Path
) -> None:
    port, path = broker.node.settings.listeners["COMPANY"].port, broker.log.parent / LIST
    before, new = path.read_bytes(), tmp_path / "new"
    identity = signed(tmp_path, x509.Name.from_rfc4514_string(BILLING))
    with open_transport(NAME, port, make_tls_client_context(str(identity)), HANGS_S) as send:
        send(kafka_api.describe_acls_request())
        new.write_bytes(re.sub(rb"COMPANY billing .*\n", b"", before))
        new.rename(path)
        with pytest.raises(OSError):
            send(kafka_api.describe_acls_request())
    assert not let_in(broker, port, identity)
    new.write_bytes(before)
    new.rename(path)
    assert let_in(broker, port, identity)


@takes_long
def test_external_client_ca_is_replaced_without_restart(broker: Running, tmp_path: Path) -> None:
    successor = signing_ca.root("Company root 2", START)
    port = broker.node.settings.listeners["COMPANY"].port
    truststore = Path(broker.node.stores.added["COMPANY"].truststore)
    subject = x509.Name.from_rfc4514_string(BILLING)
    old, new = signed(tmp_path, subject), signed(tmp_path, subject, by=successor)
    (broker.log.parent / LIST).write_bytes(listed(broker.node, COMPANY, successor))
    for trusted, answers in (
        ([COMPANY, successor], [True, True]),
        ([successor], [False, True]),
        ([COMPANY], [True, False]),
    ):
        truststore.write_bytes(encode_pem_certificates([item.certificate for item in trusted]))
        assert not broker.uses_stores()
        assert [let_in(broker, port, identity) for identity in (old, new)] == answers


def test_open_connection_is_closed_when_its_ca_is_removed_from_the_truststore(
    broker: Running, tmp_path: Path
) -> None:
    port = broker.node.settings.listeners["COMPANY"].port
    truststore = Path(broker.node.stores.added["COMPANY"].truststore)
    subject = x509.Name.from_rfc4514_string(BILLING)
    (broker.log.parent / LIST).write_bytes(listed(broker.node, COMPANY, OTHER))
    stays, goes = (
        make_tls_client_context(str(signed(tmp_path, subject, by=by))) for by in (COMPANY, OTHER)
    )
    truststore.write_bytes(encode_pem_certificates([COMPANY.certificate, OTHER.certificate]))
    assert not broker.uses_stores()
    with (
        open_transport(NAME, port, stays, HANGS_S) as one,
        open_transport(NAME, port, goes, HANGS_S) as other,
    ):
        one(kafka_api.describe_acls_request()), other(kafka_api.describe_acls_request())
        truststore.write_bytes(encode_pem_certificates([COMPANY.certificate]))
        assert not broker.uses_stores()
        one(kafka_api.describe_acls_request())
        with pytest.raises(OSError):
            other(kafka_api.describe_acls_request())


_TEXT = st.text(st.sampled_from('aA ,=+<>#;"\\é\n'), min_size=1, max_size=4)
# These attribute types do not allow the characters of `_TEXT`.
_NARROW = {NameOID.JURISDICTION_COUNTRY_NAME, NameOID.SERIAL_NUMBER, NameOID.DN_QUALIFIER}
_KINDS = st.sampled_from([
    *(kind for kind in principal_mapping.ATTRIBUTES if kind not in _NARROW), NameOID.COMMON_NAME,
    x509.ObjectIdentifier("2.5.4.99"),
])  # fmt: skip
# These are IA5String, so non-ASCII text would make the certificate malformed.
_ASCII = {NameOID.EMAIL_ADDRESS, NameOID.DOMAIN_COMPONENT}
_ATTRIBUTE = st.tuples(_KINDS, _TEXT).filter(lambda it: it[0] not in _ASCII or it[1].isascii())
_PART = st.lists(_ATTRIBUTE, min_size=1, max_size=2, unique_by=lambda item: item[0])
_PARTS = st.lists(_PART, min_size=1, max_size=3)


def named(parts: list[list[tuple[x509.ObjectIdentifier, str]]]) -> x509.Name:
    return x509.Name(
        x509.RelativeDistinguishedName(x509.NameAttribute(*item) for item in part) for part in parts
    )


@pytest.fixture(scope="module")
def who_is(ours: Ours, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Any]:
    """A function that returns the principal to which the broker's Java class maps a subject."""
    path = tmp_path_factory.mktemp("list") / "applications"
    key = private_keys.generate_private_key(KeyType.EC_P256)
    with subprocess.Popen(
        [*JAVA, "-cp", ours.classpath, "tests/data/MapPrincipals.java", path],
        stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True,
    ) as java:  # fmt: skip

        def tell(lines: bytes, subject: x509.Name, by: Signer = COMPANY) -> str:
            path.write_bytes(lines)
            made = certificate_profiles.make_certificate_builder(
                subject, key, START, START + 2 * DAY, ()
            )
            made = made.issuer_name(by.certificate.subject)
            shown = made.sign(by.key, hashes.SHA256()).public_bytes(Encoding.DER)
            assert java.stdin and java.stdout
            java.stdin.write(f"{base64.b64encode(shown).decode()}\n")
            java.stdin.flush()
            return java.stdout.readline().strip()

        yield tell


@takes_long
@examples(100, most=1000)  # for each of two releases
@given(_PARTS, _PARTS)
def test_principal_mapping_matches_only_the_listed_subject_and_issuer(
    who_is: Any, parts: Any, others: Any
) -> None:
    subject = named(parts)
    text = subject.rfc4514_string(principal_mapping.ATTRIBUTES)
    try:
        item = principal_mapping.ExternalApplication(subject=[text])
    except ValidationError:
        return
    lines = principal_mapping.render_principal_mapping(
        {"COMPANY": {"billing": item}, "OTHER": {"orders": item}},
        {"COMPANY": [COMPANY.certificate], "OTHER": [OTHER.certificate]},
    )
    assert who_is(lines, subject) == "billing"
    assert who_is(lines, subject, by=OTHER).startswith("refused: ")
    for other in (
        others,
        parts[::-1],
        [[(kind, value.swapcase()) for kind, value in part] for part in parts],
        [[(NameOID.TITLE, text)]],  # a CN is limited to 64 characters
        [*parts, *others],
    ):
        name = named(other)
        assert (who_is(lines, name) == "billing") is (name == subject)
