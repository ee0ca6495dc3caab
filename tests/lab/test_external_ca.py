"""The CLIENT listener gets certificates from an external CA, and then from the lab's again."""

from __future__ import annotations

import datetime
import shutil
from collections.abc import Iterator
from pathlib import Path

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.serialization import Encoding

from strongbox.pki import certificate_profiles, issued_client_certs, keystores, private_keys
from strongbox.pki.private_keys import KeyType
from tests.support.clients.refused_connections import attempt, probe
from tests.support.cluster.lab_cluster import INVENTORY, Cluster
from tests.support.cluster.run_results import changed, failure_output, nothing_lost
from tests.support.cluster.topologies import ONE_BROKER, on
from tests.support.execution.thorough import takes_long
from tests.support.pki import signing_ca
from tests.support.pki.signing_ca import DAY, pem

EXTERNAL = ["--data", "tls_client_issuer=external"]
NOW = datetime.datetime.now(datetime.UTC)
ROOT = signing_ca.root("Bank root", NOW - 9 * DAY)
ISSUING = ROOT.subordinate("Bank issuing", NOW - 9 * DAY)


def renew_applications(cluster: Cluster, elsewhere: Path) -> None:
    """Renew every application's bundle: the lab's own in place, the others in *elsewhere*."""
    for item in issued_client_certs.load_issued_cert_records(cluster.lab.ca_dir / "lab"):
        if not item.operator:
            out = cluster.lab.clients if item.name == "demo" else elsewhere
            renewed = cluster.python("-m", "strongbox", "clients", "renew", "-i", INVENTORY,
                                     item.name, "--out", str(out))  # fmt: skip
            assert renewed.returncode == 0, renewed.stderr


@pytest.fixture
def outside(cluster: Cluster, tmp_path: Path) -> Iterator[Path]:
    """The folder for CSRs and external certificates. Afterwards the lab's own CA signs again."""
    folder = cluster.lab.ca_dir / "lab" / "external"
    folder.mkdir()
    (folder / "trusted.pem").write_bytes(pem(ROOT.root))
    signed = cluster.python("-m", "strongbox", "ca", "sign", "--yes", "-i", INVENTORY)
    assert signed.returncode == 0, signed.stderr
    try:
        yield folder
    finally:
        cluster.site()
        shutil.rmtree(folder)
        renew_applications(cluster, tmp_path)
    cluster.assert_in_step()


def shown(cluster: Cluster, broker: str) -> tuple[x509.Certificate, ...]:
    """Return the chain that the CLIENT listener presents."""
    answer = cluster.within("openssl", "s_client", "-connect", f"{cluster.address(broker)}:9094",
                            "-servername", f"{broker}.lab.test", "-showcerts")  # fmt: skip
    return keystores.parse_pem_certificates(answer.stdout.encode())


@takes_long
@on(ONE_BROKER)
def test_client_listener_switches_to_an_external_intermediate_ca_and_back(
    cluster: Cluster, outside: Path, tmp_path: Path
) -> None:
    before = {broker: shown(cluster, broker) for broker in cluster.brokers}
    pids = cluster.pids()

    # The hosts write CSRs, and keep using their certificates.
    cluster.site(*EXTERNAL)
    requests = sorted(outside.glob("*.csr"))
    assert [path.stem for path in requests] == [f"{name}.lab.test" for name in cluster.brokers]
    assert changed(cluster.site(*EXTERNAL)) == {}

    # A chain without its intermediate CA fails the whole run.
    signed = {path: ISSUING.sign(path.read_bytes(), NOW - DAY) for path in requests}
    for path, certificate in signed.items():
        path.with_suffix(".crt").write_bytes(pem(certificate))
    refused = failure_output(cluster.pyinfra("-y", *EXTERNAL))
    assert "the certificate of CN=Bank issuing,O=Bank AG,C=DE is neither in" in refused

    # The certificates are not installed until the applications trust the new root.
    for path, certificate in signed.items():
        path.with_suffix(".crt").write_bytes(pem(certificate, ISSUING.certificate))
    held = cluster.pyinfra("-y", *EXTERNAL)
    assert held.returncode == 0, held.stderr[-3000:]
    assert f"strongbox clients renew -i {INVENTORY} demo" in held.stdout + held.stderr
    assert {broker: shown(cluster, broker) for broker in cluster.brokers} == before
    renew_applications(cluster, tmp_path)

    with cluster.under_load("outside", tmp_path / "done", 500) as report:
        cluster.site(*EXTERNAL)
        for broker, certificate in zip(cluster.brokers, signed.values(), strict=True):
            assert shown(cluster, broker) == (certificate, ISSUING.certificate)
    nothing_lost(report)
    assert cluster.pids() == pids, "something was restarted"
    assert changed(cluster.site(*EXTERNAL)) == {}
    for broker in cluster.brokers:
        left = cluster.ssh(broker, "ls /srv/strongbox/kafka/tls")
        assert "new.key" not in left

    refuses_who_is_signed_outside(cluster, tmp_path)


def refuses_who_is_signed_outside(cluster: Cluster, folder: Path) -> None:
    """The listener presents the external CA's certificate, but accepts no client certificate from
    it, whatever the subject. The same attempt succeeds with the lab's own."""
    key = private_keys.generate_private_key(KeyType.EC_P256)
    subject = certificate_profiles.client("lab", "demo").subject
    names = x509.SubjectAlternativeName([x509.DNSName("demo")])
    asked = x509.CertificateSigningRequestBuilder().subject_name(subject)
    request = asked.add_extension(names, False).sign(key, hashes.SHA256())
    made = ISSUING.sign(request.public_bytes(Encoding.PEM), NOW - DAY, subject=subject)
    identity, root = folder / "demo.pem", folder / "root.pem"
    identity.write_bytes(private_keys.private_key_to_pem(key) + pem(made, ISSUING.certificate))
    root.write_bytes(pem(ROOT.root))
    own = str(cluster.lab.clients / "demo" / "keystore.pem")
    answers = probe(
        cluster,
        [attempt(cluster, "kafka1", 9094, certificate=item, ca=str(root))
         for item in (own, str(identity))],
        "controller1",
    )  # fmt: skip
    assert answers[0] == "answered"
    assert answers[1].startswith("refused"), answers
