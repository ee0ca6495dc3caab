"""How each wire.* check evaluates the results of port scans from other hosts."""

import copy
from dataclasses import replace

import pytest

from strongbox.compliance.check_types import CheckOutcome
from strongbox.engine.tls_port_spec import LOGIN, Listener
from strongbox.pki import certificate_profiles
from strongbox.workflows.verify import evaluate
from strongbox.workflows.verify.model import HostInspection, KeyStore
from tests.support.pki.company_ca import ROOT
from tests.support.pki.tls import CLUSTER, NOW, YEAR
from tests.support.verification.checks import declared
from tests.support.verification.wire import (
    ANSWERED,
    LISTENER,
    answer,
    certificate,
    hosts,
    outcomes,
    scans,
)

SILENT = {"let_in": None, "why": "no answer"}
SLOW = {"let_in": None, "why": "_ssl.c:989: The handshake operation timed out"}


def met(**more):
    return lambda scan: scan["met"].update(more)


def set_fields(**more):
    return lambda scan: scan.update(more)


def test_certificate_must_contain_the_advertised_host_name():
    listener = replace(LISTENER, reached="kafka.bank.test:443")
    assert outcomes(answer(), listener=listener) == {"wire.name": {CheckOutcome.FINDING}}
    scan = answer()
    spec = certificate_profiles.broker_client_listener(
        CLUSTER, "kafka1.test", (), ("kafka.bank.test",)
    )
    scan["met"]["certificate"] = certificate(spec)
    assert outcomes(scan, scan, replace(listener, ca_name="clients")) == {}


def test_certificate_must_contain_the_listeners_server_name_if_set():
    listener = replace(LISTENER, server_name=certificate_profiles.EXPORTER_NAME)
    scan = answer()
    scan["met"]["certificate"] = certificate(
        certificate_profiles.node_exporter_cert_spec(CLUSTER, "kafka1.test")
    )
    assert outcomes(scan, scan, listener) == {}
    assert [*outcomes(scan, scan)] == [*outcomes(answer(), listener=listener)] == ["wire.name"]


@pytest.mark.parametrize(
    ("roots", "untrusted", "outcome"),
    [
        ("PEM", "", CheckOutcome.HOLDS),
        ("PEM", "unable to get local issuer certificate", CheckOutcome.FINDING),
        ("PEM", None, CheckOutcome.UNKNOWN),
        ("", "", CheckOutcome.UNKNOWN),
    ],
)
def test_issuer_check_with_an_external_ca_follows_chain_validation(roots, untrusted, outcome):
    cluster = hosts(replace(LISTENER, ca_name="clients"))
    cluster["kafka1"] = replace(cluster["kafka1"], external_roots={"clients": roots})
    assert [target.roots for target in evaluate.list_ports_to_scan(cluster, "zk1")] == [roots]
    looked = {"zk1": HostInspection(wire=scans(answer() | {"untrusted": untrusted}))}
    found = [
        it
        for it in evaluate.evaluate_all_checks(cluster, looked, NOW)
        if it.check.id == "wire.issuer"
    ]
    assert [it.outcome for it in found if it.host == "kafka1"] == [outcome]


@pytest.mark.parametrize(
    ("untrusted", "is_own", "outcome"),
    [
        ("", True, CheckOutcome.HOLDS),
        ("certificate has expired", True, CheckOutcome.FINDING),
        (None, True, CheckOutcome.UNKNOWN),
        ("", False, CheckOutcome.FINDING),
    ],
)
def test_issuer_check_with_a_company_root_needs_the_chain_and_our_ca(untrusted, is_own, outcome):
    cluster, name = hosts(), LISTENER.ca_name
    issuers = cluster["kafka1"].issuers if is_own else {name: ROOT.chain}
    cluster["kafka1"] = replace(cluster["kafka1"], company_roots={name: "PEM"}, issuers=issuers)
    assert [target.roots for target in evaluate.list_ports_to_scan(cluster, "zk1")] == ["PEM"]
    looked = {"zk1": HostInspection(wire=scans(answer() | {"untrusted": untrusted}))}
    found = evaluate.evaluate_all_checks(cluster, looked, NOW)
    assert {(it.check.id, it.host): it.outcome for it in found}["wire.issuer", "kafka1"] is outcome


def test_hybrid_key_exchange_group_is_reported_as_offered_in_the_cipher_evidence():
    looked = {"zk1": HostInspection(wire=scans(answer() | {"group": "X25519MLKEM768"}))}
    found = next(
        it
        for it in evaluate.evaluate_all_checks(hosts(), looked, NOW)
        if it.check.id == "wire.cipher"
    )
    assert found.evidence == (
        "port 9093 from 1 host: TLS_AES_256_GCM_SHA384 (key exchange: offers hybrid, "
        "X25519MLKEM768)",
    )


def test_all_checks_pass_for_a_correctly_configured_port():
    assert outcomes(answer()) == {}
    # Go chooses this cipher on a processor without AES instructions.
    scan = answer()
    scan["met"]["cipher"] = "TLS_CHACHA20_POLY1305_SHA256"
    assert outcomes(scan) == {}


@pytest.mark.parametrize(
    ("change", "check"),
    [
        (set_fields(plain=ANSWERED), "wire.plaintext"),
        (set_fields(old="TLSv1.2"), "wire.version"),
        (met(version="TLSv1.2"), "wire.version"),
        (set_fields(weak="TLSv1.2"), "wire.cipher"),
        (met(cipher="AES256-SHA"), "wire.cipher"),
        (met(**ANSWERED), "wire.certificate"),
        (set_fields(other={"ca_name": "zookeeper"} | ANSWERED), "wire.authority"),
        (
            met(
                certificate=certificate(
                    certificate_profiles.broker_internal(CLUSTER, "kafka2.test")
                )
            ),
            "wire.name",
        ),
        (
            met(
                certificate=certificate(
                    certificate_profiles.broker_client_listener(CLUSTER, "kafka1.test")
                )
            ),
            "wire.issuer",
        ),
        (
            met(
                certificate=certificate(
                    certificate_profiles.broker_internal(CLUSTER, "kafka1.test"), NOW - YEAR * 2
                )
            ),
            "wire.expiry",
        ),
        (
            met(
                certificate=certificate(
                    certificate_profiles.broker_internal(CLUSTER, "kafka1.test"), NOW - YEAR * 0.9
                )
            ),
            "wire.expiry",
        ),
    ],
)
def test_violation_seen_by_one_scanning_host_is_a_finding(change, check):
    scan = copy.deepcopy(answer())
    change(scan)
    assert outcomes(scan) == {check: {CheckOutcome.FINDING}}
    # A host that got no reply neither hides the finding nor is hidden by it.
    quiet = {"met": SILENT, "plain": SILENT, "old": None, "weak": None, "sent_hellos": True,
             "other": {"ca_name": "zookeeper"} | SILENT}  # fmt: skip
    assert outcomes(scan, quiet)[check] == {CheckOutcome.FINDING, CheckOutcome.UNKNOWN}


def test_sasl_port_that_accepts_unauthenticated_clients_is_a_finding():
    listener = Listener(9093, LOGIN, "cluster", certificate=False)
    assert outcomes(answer(), listener=listener) == {}
    open_to_all = answer()
    open_to_all["met"].update(ANSWERED)
    assert outcomes(open_to_all, listener=listener) == {"wire.password": {CheckOutcome.FINDING}}


def test_unreachable_port_is_a_finding_only_if_no_host_can_reach_it():
    found = outcomes({"absent": "Connection refused"}, {"absent": "timed out"})
    assert found.pop("wire.open") == {CheckOutcome.FINDING}
    assert all(item == {CheckOutcome.UNKNOWN} for item in found.values())
    assert outcomes({"absent": "Connection refused"}) == {}, "a firewall may keep hosts apart"


@pytest.mark.parametrize(
    ("change", "check"),
    [
        (met(**SILENT), "wire.certificate"),
        (set_fields(other={"ca_name": "zookeeper"} | SLOW), "wire.authority"),
        (set_fields(plain=SILENT), "wire.plaintext"),
        (set_fields(old=None), "wire.version"),
        (set_fields(weak=None), "wire.cipher"),
    ],
)
def test_silent_port_makes_the_check_unknown(change, check):
    scan = copy.deepcopy(answer())
    change(scan)
    assert outcomes(scan) == {check: {CheckOutcome.UNKNOWN}}


def test_certificate_and_cipher_checks_are_unknown_without_a_handshake():
    """As on a port without TLS."""
    scan = answer() | {"plain": ANSWERED}
    scan["met"] = {"version": "", "let_in": None, "why": "WRONG_VERSION_NUMBER"}
    assert outcomes(scan, scan) == {
        "wire.plaintext": {CheckOutcome.FINDING},
        "wire.version": {CheckOutcome.FINDING},
    } | {
        f"wire.{name}": {CheckOutcome.UNKNOWN}
        for name in ("certificate", "cipher", "expiry", "issuer", "name")
    }


def test_checks_are_unknown_for_probes_that_were_not_tried():
    scan = answer()
    for name in ("plain", "other", "sent_hellos", "old", "weak"):
        scan.pop(name)
    assert outcomes(scan, scan) == {
        f"wire.{name}": {CheckOutcome.UNKNOWN}
        for name in ("plaintext", "authority", "version", "cipher")
    }


def test_port_declared_without_client_auth_may_accept_a_foreign_certificate():
    scan = answer() | {"other": {"ca_name": "zookeeper"} | ANSWERED}
    scan["met"] |= ANSWERED
    open_to_all = Listener(9093, "kafka", "cluster", certificate=False)
    assert outcomes(scan, scan, open_to_all) == {}


def test_issuer_check_is_unknown_without_the_ca_certificates():
    declared_hosts = hosts()
    declared_hosts["kafka1"] = declared(listeners=[LISTENER])
    looked = {"zk1": HostInspection(wire=scans(answer()))}
    (found,) = [
        item
        for item in evaluate.evaluate_all_checks(declared_hosts, looked, NOW)
        if item.check.id == "wire.issuer" and item.host == "kafka1"
    ]
    assert found.outcome is CheckOutcome.UNKNOWN


def test_each_host_starts_its_scan_at_a_different_peer():
    names = {name: declared(name) for name in ("a", "b", "c")}
    assert [item.host for item in evaluate.list_ports_to_scan(names, "b")] == ["c", "a"]
    assert [item.host for item in evaluate.list_ports_to_scan(names, "c")] == ["a", "b"]


def test_number_of_hosts_that_test_a_port_with_invalid_clients_is_limited():
    names = {f"h{number:02}": declared(f"h{number:02}") for number in range(24)}
    trying = [
        asking for asking in names for item in evaluate.list_ports_to_scan(names, asking)
        if item.host == "h07" and item.refusals
    ]  # fmt: skip
    assert len(trying) == evaluate.REJECTION_TESTERS


def test_a_broker_runs_rejection_tests_against_every_zookeeper_server():
    """ZooKeeper hosts have certificates of only one CA: the one that their ports accept."""
    identity = KeyStore("/keystore", "")
    listener = Listener(2182, "zookeeper", "zookeeper")
    members = {
        f"zk{number}": declared(
            f"zk{number}",
            unit="zookeeper",
            listeners=[listener],
            identities={"zookeeper": identity},
        )
        for number in range(1, 8)
    }
    broker = declared("kafka1", identities={"cluster": identity, "zookeeper": identity})
    names = {"kafka1": broker, **members}
    tried = {item.host for item in evaluate.list_ports_to_scan(names, "kafka1") if item.refusals}
    assert tried == members.keys()


def test_each_port_is_tested_with_invalid_clients_from_hosts_of_every_service():
    """A firewall may let only some services reach a port."""
    units = {f"{unit}{number}": unit for unit in ("kafka", "zookeeper") for number in (1, 2, 3)}
    names = {name: declared(name, unit=unit) for name, unit in units.items()}
    trying = {
        (asking, item.host)
        for asking in names
        for item in evaluate.list_ports_to_scan(names, asking)
        if item.refusals
    }
    for name in names:
        found = [units[asking] for asking, host in trying if host == name]
        assert (
            sorted(found)
            == ["kafka"] * evaluate.REJECTION_TESTERS + ["zookeeper"] * evaluate.REJECTION_TESTERS
        )
