"""Every port refuses invalid TLS clients, and accepts valid ones."""

from __future__ import annotations

import datetime
import time
from typing import Any

import pytest

from strongbox.operator_io.secret_source import SecretSource
from strongbox.pki import ca_passphrase, certificate_profiles, cluster_cas
from strongbox.pki.cluster_cas import CaKeyring
from strongbox.pki.private_keys import private_key_to_pem
from tests.support.clients.refused_connections import PROTOCOLS, attempt, probe
from tests.support.cluster.lab_cluster import Cluster
from tests.support.cluster.topologies import KRAFT, ZOOKEEPER, on
from tests.support.execution.speed import until

ISSUED_BY = {2182: "zookeeper", 2888: "zookeeper", 3888: "zookeeper", 9093: "cluster",
             9094: "clients", 9096: "cluster", 9100: "cluster"}  # fmt: skip
Ports = list[tuple[str, int]]


@pytest.fixture(scope="module")
def identities(cluster: Cluster, tmp_path_factory: pytest.TempPathFactory) -> dict[str, str]:
    """A PEM file with a key and certificate from the lab's CAs, for each kind of peer."""
    folder = tmp_path_factory.mktemp("identities")
    authorities = cluster_cas.load_cluster_cas(cluster.lab.ca_dir, "lab")
    source = SecretSource(file=str(cluster.lab.passphrase))
    keyring = CaKeyring(lambda: ca_passphrase.read_ca_passphrase(source))
    now = datetime.datetime.now(datetime.UTC)
    peer = ("peer.lab.test", ["10.77.0.101"])
    specs = {
        "zookeeper": certificate_profiles.zookeeper_server("lab", *peer),
        "zookeeper-client": certificate_profiles.zookeeper_client_cert_spec("lab"),
        "cluster": certificate_profiles.broker_internal("lab", *peer),
        "operator": certificate_profiles.operator("lab", "admin"),
        "clients": certificate_profiles.client("lab", "demo"),
        # An application with the brokers' name must not get their privileges.
        "impostor": certificate_profiles.client("lab", "broker"),
    }
    made = {}
    for name, spec in specs.items():
        if spec.ca_name not in authorities.generations:
            continue
        issuer = authorities.get_host_cert_issuer(spec.ca_name, now)
        for suffix, when, days in (("", now, 1.0), ("-expired", now, 1 / 86400 / 1000)):
            if suffix:
                # Signed with the CA's real key, and valid for one second.
                item = certificate_profiles.issue_leaf_certificate(
                    spec, issuer.certificate, keyring.get_private_key(issuer),
                    datetime.timedelta(seconds=1), when,
                )  # fmt: skip
            else:
                item = keyring.issue_certificate(spec, issuer, datetime.timedelta(days=days), when)
            path = folder / f"{name}{suffix}.pem"
            path.touch(mode=0o600)
            path.write_bytes(private_key_to_pem(item.key) + _pem(item.certificate))
            made[f"{name}{suffix}"] = str(path)
    for name in authorities.generations:
        ca = folder / f"{name}-ca.pem"
        ca.write_bytes(_pem(authorities.get_host_cert_issuer(name, now).certificate))
        made[f"ca-{name}"] = str(ca)
    until(lambda: time.time() > now.timestamp() + 2, "the expiry of the short-lived certificates")
    return made


def _pem(certificate: Any) -> bytes:
    from cryptography.hazmat.primitives.serialization import Encoding

    data: bytes = certificate.public_bytes(Encoding.PEM)
    return data


@pytest.fixture(scope="module")
def ports(cluster: Cluster) -> Ports:
    """Every port but SSH's (only the ZooKeeper leader has its quorum port open)."""
    found = []
    for host, listening in cluster.everywhere("ss -Hltun | awk '{print $1 $5}'").items():
        assert "udp" not in listening
        numbers = {int(line.rpartition(":")[2]) for line in listening.split()}
        found += [(host, number) for number in sorted(numbers - {22})]
    return found


@on(KRAFT, ZOOKEEPER)
def test_only_the_expected_ports_listen(cluster: Cluster, ports: Ports) -> None:
    expected = {"kafka": {9093, 9094}, "zookeeper": {2182, 3888}, "kafka-controller": {9096}}
    for host in cluster.hosts:
        found = {port for name, port in ports if name == host}
        assert found - {2888} == {9100, *expected[cluster.service(host)]}, host
    assert len([host for host, port in ports if port == 2888]) == bool(cluster.zookeepers)


@on(KRAFT, ZOOKEEPER)
def test_every_port_accepts_a_certificate_from_its_own_ca(
    cluster: Cluster, identities: dict[str, str], ports: Ports
) -> None:
    """Shows that the refused attempts fail only because of their certificates.

    A quorum port sends nothing, so it counts as accepting if it stays open for a few seconds.
    """
    unused = {9096} if cluster.zookeepers else {2182, 2888, 3888}
    assert {port for _, port in ports} == ISSUED_BY.keys() - unused
    attempts = [
        attempt(
            cluster, host, port,
            certificate=identities[ISSUED_BY[port]],
            ca=identities[f"ca-{ISSUED_BY[port]}"],
            **({"patience_s": 3} if PROTOCOLS[port] == "quorum" else {}),
        )
        for host, port in ports
    ]  # fmt: skip
    answers = probe(cluster, attempts, "kafka1")
    for (host, port), answer in zip(ports, answers, strict=True):
        assert answer in ("answered", "open"), f"{host}:{port} {answer}"


REFUSALS = ["plaintext", "TLSv1", "TLSv1_1", "no certificate", "cluster", "operator", "clients",
            "expired"]  # fmt: skip


@on(KRAFT, ZOOKEEPER)
@pytest.mark.parametrize("case", REFUSALS)
def test_every_port_refuses_an_invalid_tls_client(
    cluster: Cluster, identities: dict[str, str], ports: Ports, case: str
) -> None:
    assert_refused(cluster, identities, ports, case)


@on(ZOOKEEPER)
def test_ports_of_other_cas_refuse_a_certificate_from_zookeepers_ca(
    cluster: Cluster, identities: dict[str, str], ports: Ports
) -> None:
    assert_refused(cluster, identities, ports, "zookeeper")


def assert_refused(cluster: Cluster, identities: dict[str, str], ports: Ports, case: str) -> None:
    targets, attempts = [], []
    for host, port in ports:
        right = ISSUED_BY[port]
        how: dict[str, Any] = {"certificate": identities[right]}
        if case == "plaintext":
            how = {"plaintext": True}
        elif case.startswith("TLSv1"):
            how["legacy"] = case
        elif case == "no certificate":
            how = {}
        elif case == "expired":
            how = {"certificate": identities[f"{right}-expired"]}
        elif {"operator": "cluster"}.get(case, case) == right:
            continue
        else:
            how = {"certificate": identities[case]}
        targets.append((host, port))
        attempts.append(attempt(cluster, host, port, **how))
    answers = probe(cluster, attempts, cluster.quorum[0])
    assert attempts
    for (host, port), answer in zip(targets, answers, strict=True):
        assert answer.startswith("refused"), f"{host}:{port} with {case}: {answer}"


@on(KRAFT, ZOOKEEPER)
def test_hostname_verification_fails_for_a_wrong_name_on_every_port(
    cluster: Cluster, identities: dict[str, str], ports: Ports
) -> None:
    attempts = [
        attempt(cluster, host, port, certificate=identities[ISSUED_BY[port]],
                ca=identities[f"ca-{ISSUED_BY[port]}"]) | {"name": "other.lab.test"}
        for host, port in ports
    ]  # fmt: skip
    for (host, port), answer in zip(ports, probe(cluster, attempts, "kafka1"), strict=True):
        assert "CERTIFICATE_VERIFY_FAILED" in answer, f"{host}:{port} {answer}"


@on(ZOOKEEPER)
def test_brokers_zookeeper_client_certificate_cannot_join_the_quorum(
    cluster: Cluster, identities: dict[str, str], ports: Ports
) -> None:
    """It has no SAN, so it fails host name verification everywhere but on the client port."""
    targets = [(host, port) for host, port in ports if ISSUED_BY[port] == "zookeeper"]
    attempts = [
        attempt(cluster, host, port, certificate=identities["zookeeper-client"])
        for host, port in targets
    ]
    for (host, port), answer in zip(targets, probe(cluster, attempts, "kafka1"), strict=True):
        expected = "answered" if port == 2182 else "refused"
        assert answer.startswith(expected), f"{host}:{port} {answer}"


@on(ZOOKEEPER)
def test_member_certificate_from_another_address_cannot_join_the_quorum(
    cluster: Cluster, identities: dict[str, str], ports: Ports
) -> None:
    """The certificate is accepted only from the address in its SAN."""
    targets = [(host, port) for host, port in ports if PROTOCOLS[port] == "quorum"]
    attempts = [
        attempt(cluster, host, port, certificate=identities["zookeeper"]) for host, port in targets
    ]
    for target, answer in zip(targets, probe(cluster, attempts, "zk2"), strict=True):
        assert answer.startswith("refused"), f"{target} {answer}"


@on(KRAFT, ZOOKEEPER)
def test_a_client_named_like_a_broker_is_no_super_user(
    cluster: Cluster, identities: dict[str, str]
) -> None:
    from tests.support.clients.lab_clients import list_topics

    for name in ("impostor", "clients"):
        topics = list_topics(cluster, identities[name], identities["ca-clients"])
        assert "__consumer_offsets" not in topics, name
