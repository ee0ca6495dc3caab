"""How each check evaluates a host's state: as declared, and with each deviation."""

import copy
import re
from dataclasses import replace
from unittest.mock import MagicMock

import pytest

from strongbox.compliance import controls
from strongbox.compliance.check_types import Check, CheckOutcome, InspectionError
from strongbox.compliance.controls import REQUIREMENTS
from strongbox.engine.file_plan import ManagedDirectory, PathKind, PathState
from strongbox.protocol import kafka_api
from strongbox.services import cve_advisories
from strongbox.workflows.verify import broker_checks, evaluate, verification_inputs
from strongbox.workflows.verify.facts import make_host_state_query
from strongbox.workflows.verify.host.host_state import TreeRule
from strongbox.workflows.verify.model import CheckAnswer, ExpectedBroker, HostInspection
from strongbox.workflows.verify.process_checks import check_known_cves
from tests.support.verification.checks import (
    FILE,
    FOLDER,
    IDENTITY,
    NOW,
    declared,
    host_state,
    seen,
)


def answers(state):
    found = evaluate.evaluate_all_checks(
        {"kafka1": declared()}, {"kafka1": HostInspection(host=host_state(state))}, NOW
    )
    return [item for item in found if not item.check.id.startswith("wire.")]


def outcomes(state, outcome):
    return {item.check.id for item in answers(state) if item.outcome is outcome}


def test_all_checks_pass_on_a_correctly_configured_host():
    others = {it.check.id: it for it in answers(seen()) if it.outcome is not CheckOutcome.HOLDS}
    assert [*others] == ["service.libraries"]
    assert others["service.libraries"].outcome is CheckOutcome.OFF
    assert others["service.libraries"].evidence == ("evidence_scanner is not set",)
    assert len(answers(seen())) > 20


def odd(kind, tree="/srv/x/kafka"):
    found = {kind: {"count": 1, "paths": [f"{tree}/a"]}}
    return lambda state: state["below"][tree].update(anomalies=found)


def argument(text):
    return lambda state: state["process"]["arguments"].insert(-1, text)


def at(*keys, to):
    def change(state):
        *path, last = keys
        for key in path:
            state = state[key]
        state[last] = to

    return change


def lies(path, **changed):
    def change(state):
        state["paths"][path] = replace(state["paths"][path], **changed)

    return change


def socket(address, port, user):
    item = {"protocol": "tcp", "address": address, "port": port, "user": user}
    return lambda state: state["sockets"].append(item)


OPTIONS = {"service.options"}


@pytest.mark.parametrize(
    ("change", "found"),
    [
        (lies(FILE.path, sha256="0" * 64), {"files.content"}),
        (at("paths", FILE.path, to=PathState(PathKind.ABSENT)), {"files.content"}),
        (lies(FILE.path, kind=PathKind.LINK), {"files.content"}),
        (lies(FOLDER.path, owner="kafka"), {"files.owner"}),
        (lies(FILE.path, mode="644"), {"files.mode"}),
        (lies(FILE.path, acl=True), {"files.acl"}),
        (odd("acl"), {"files.acl"}),
        (odd("open"), {"files.private"}),
        (odd("dump"), {"files.dumps"}),
        (odd("link", "/etc/strongbox"), {"files.links"}),
        (odd("setid", "/etc/strongbox"), {"files.setid"}),
        (odd("acl", "/etc/strongbox"), {"files.acl"}),
        (odd("open", "/opt/strongbox"), {"files.software"}),
        (odd("foreign", "/opt/strongbox"), {"files.software"}),
        (odd("acl", "/opt/strongbox"), {"files.software"}),
        (at("installed", "/opt/strongbox/dist/0a", "changed", to=["x.jar"]), {"files.software"}),
        (at("versions", "zookeeper", to="3.8.5"), {"service.faults", "files.zookeeper"}),
        (at("versions", "zookeeper", to="3.9.4"), {"service.faults", "files.zookeeper"}),
        (at("versions", "zookeeper", to="3.6.4"), {"service.faults", "files.zookeeper"}),
        (at("versions", "kafka", to="3.9.0"), {"service.faults"}),
        (odd("foreign"), {"files.foreign"}),
        (odd("link"), {"files.links"}),
        (odd("special"), {"files.special"}),
        (odd("setid"), {"files.setid"}),
        (at("guard", to={"status": 1, "message": "strongbox guard: a plain folder"}),
         {"volumes.encrypted"}),
        (at("guard", to={"status": 1, "message": ""}), {"volumes.encrypted"}),
        (at("unit", "UnitFileState", to="disabled"), {"service.runs"}),
        (at("unit", "DropInPaths", to="/etc/x.conf"), {"service.unit"}),
        (at("unit", "NeedDaemonReload", to="yes"), {"service.unit"}),
        (at("unit", "FragmentPath", to="/run/systemd/transient/kafka.service"), {"service.unit"}),
        (at("started_with", "config", to=""), {"service.current"}),
        (at("unused_stores", to=["/x.pem: damaged"]), {"service.stores"}),
        (at("started_with", "redaction", to=""), {"logs.redacted"}),
        (at("process", "user", to="root"), {"service.account"}),
        (at("process", "groups", to=["docker"]), {"service.account"}),
        (at("account", "members", to=["alice"]), {"service.group"}),
        (at("account", "groups", to=["docker"]), {"service.group"}),
        (at("process", "status", "CapBnd", to="000001ffffffffff"), {"service.account"}),
        (at("process", "status", "NoNewPrivs", to="0"), {"service.account"}),
        (at("process", "status", "Umask", to="0022"), {"service.sandbox"}),
        (at("process", "root_read_only", to=False), {"service.sandbox"}),
        (at("process", "private_tmp", to=False), {"service.sandbox"}),
        (at("process", "written", to=["/var/log/x"]), {"service.writes"}),
        (at("process", "core", to=["0", "unlimited"]), {"service.dumps"}),
        (argument("-XX:+HeapDumpOnOutOfMemoryError"), {"service.dumps"} | OPTIONS),
        (argument("-XX:+CreateCoredumpOnCrash"), {"service.dumps"} | OPTIONS),
        (argument("-XX:ErrorFile"), {"service.dumps"} | OPTIONS),
        (argument("-XX:-DisableAttachMechanism"), {"service.attach"} | OPTIONS),
        (argument("-Dcom.sun.management.jmxremote.port"), {"service.attach"} | OPTIONS),
        (argument("-agentlib:"), {"service.attach"} | OPTIONS),
        (argument("-javaagent:"), {"service.attach"} | OPTIONS),
        (argument("-XX:StartFlightRecording"), {"service.attach"} | OPTIONS),
        (argument(""), OPTIONS),
        (at("process", "arguments", 1, to="-Dx=y"), {"service.dumps"} | OPTIONS),
        *(
            (at("process", "environment", to=[name]), {"service.environment"})
            for name in ("JAVA_TOOL_OPTIONS", "LD_AUDIT", "TRUST_PASSWORD", "KEYSTORE_PASSPHRASE",
                         "SSL_KEY_PASS", "DB_PWD", "api_token", "AWS_ACCESS_KEY")
        ),
        (socket("0.0.0.0", 9999, "root"), {"host.ports"}),
        (socket("127.0.0.1", 9999, "kafka"), {"host.ports"}),
    ],
)  # fmt: skip
def test_each_deviation_fails_exactly_its_checks(change, found):
    state = copy.deepcopy(seen())
    change(state)
    assert outcomes(state, CheckOutcome.FINDING) == found
    assert outcomes(state, CheckOutcome.UNKNOWN) == set()


@pytest.mark.parametrize("part", sorted(seen()))
def test_unreadable_host_state_makes_its_checks_unknown(part):
    """Checks that do not need this part are unaffected."""
    state = seen()
    state[part] = {"error": "PermissionError: no"}
    unknown = outcomes(state, CheckOutcome.UNKNOWN)
    assert unknown
    assert outcomes(state, CheckOutcome.FINDING) == set()
    assert len(unknown) < len(answers(state))


def test_data_folders_must_be_private_and_key_folders_closed_to_others():
    data = ManagedDirectory("/srv/x/kafka/data", "kafka", "kafka", "700")
    trees = make_host_state_query(declared(managed=[FOLDER, data])).trees
    own = TreeRule(["kafka"], ["kafka"], 0o077)
    assert trees["/srv/x/kafka/data"] == own
    assert trees["/run/strongbox-kafka"] == replace(own, pipes=True)
    assert trees["/srv/x/kafka"].closed == 0o007


@pytest.mark.parametrize(
    ("nodes", "outcome"),
    [
        ({"/kafka": [(31, "x509", "CN=b"), (1, "world", "anyone")]}, CheckOutcome.HOLDS),
        ({"/kafka": [(31, "x509", "CN=b")], "/kafka/kafka-acl/Cluster/kafka-cluster":
          [(31, "world", "anyone")]}, CheckOutcome.FINDING),
        ({}, CheckOutcome.UNKNOWN),
    ],
)  # fmt: skip
def test_zookeeper_acl_check_passes_only_if_just_the_brokers_may_write(nodes, outcome):
    broker = ExpectedBroker(1, "kafka1.test", 9093, ("zk1.test", 2182), "/kafka", "CN=b", {}, {})
    host = declared(broker=broker, identities=dict.fromkeys(("cluster", "zookeeper"), IDENTITY))
    asked = make_host_state_query(host).zookeeper
    assert "/kafka/kafka-acl" in asked.trees
    state = seen() | {"zookeeper": {"acls": nodes, "more": False}, "kafka": []}
    found = evaluate.evaluate_all_checks(
        {"kafka1": host}, {"kafka1": HostInspection(host=host_state(state))}, NOW
    )
    assert [item.outcome for item in found if item.check.id == "zookeeper.acls"] == [outcome]


@pytest.mark.parametrize(
    ("name", "value", "is_wrong"),
    [
        # A broker applies this at run time, and would load any class.
        ("metric.reporters", "strongbox.Metrics,other.Reporter", True),
        ("metric.reporters", "strongbox.Metrics", False),
        # Brokers do not report the values of passwords.
        ("listener.name.client.plain.sasl.jaas.config", None, True),
        ("ssl.key.password", None, False),
        # The file has one too, but this one can name any login module.
        ("listener.name.users.scram-sha-512.sasl.jaas.config", None, True),
    ],
)
def test_dynamic_broker_config_that_differs_from_the_declared_one_is_a_finding(
    monkeypatch, name, value, is_wrong
):
    entries = [kafka_api.ConfigEntry(name, value, min(kafka_api.DYNAMIC))]
    monkeypatch.setattr(broker_checks, "_parse_broker_response", lambda *_: entries)
    properties = {"metric.reporters": "strongbox.Metrics", "ssl.key.password": "x"}
    properties["listener.name.users.scram-sha-512.sasl.jaas.config"] = "x"
    declared = MagicMock(broker=MagicMock(id=3, properties=properties))
    judged = broker_checks.check_no_security_overrides.judge(declared, {})
    expected = (
        f"{name} was changed at run time for broker 3, but strongbox manages it; on a broker, run "
        "sudo kafka-cli configs --alter --entity-type brokers --entity-name 3 "
        f"--delete-config {name}"
    )
    assert judged.findings == [expected] * is_wrong


def test_connect_workers_are_checked_against_their_own_cve_list():
    """Brokers mitigate their CVEs through their start class, which workers do not use."""
    state = seen()
    state["process"]["arguments"].remove("strongbox.Start")
    state["process"]["arguments"].append(cve_advisories.NO_OAUTH_URLS)
    del state["versions"]["zookeeper"]
    broker, worker = (
        check_known_cves.judge(declared(unit=unit, identities={}), host_state(state))
        for unit in ("kafka", "kafka-connect")
    )
    assert broker.findings
    assert (worker.findings, str(worker.evidence)) == (
        [],
        f"connect 3.9.2; list of {cve_advisories.DATE}",
    )


@pytest.mark.parametrize(
    ("version", "arguments", "cves"),
    [
        (
            "3.9.0",
            [cve_advisories.NO_OAUTH_URLS],
            {"CVE-2025-27817", "CVE-2025-27818", "CVE-2026-35554"},
        ),
        ("3.9.1", [cve_advisories.NO_OAUTH_URLS], {"CVE-2026-35554"}),
        # The override policy alone does not bind the clients that a connector creates.
        ("3.9.2", [], {"CVE-2025-27817"}),
        ("3.9.2", [cve_advisories.NO_OAUTH_URLS], set()),
        ("4.4.0", [], set()),
    ],
)
def test_worker_cves_depend_on_version_and_jvm_arguments(version, arguments, cves):
    lines = cve_advisories.list_unmitigated_cves("connect", version, arguments)
    assert {re.search(r"CVE-[\d-]+", line)[0] for line in lines} == cves


def test_a_kafka_of_unknown_version_does_not_pass_as_free_of_cves():
    state = seen()
    del state["versions"]["kafka"]
    assert outcomes(state, CheckOutcome.OFF) == {"service.faults", "service.libraries"}


def test_file_checks_are_unknown_for_a_data_directory_that_was_not_found():
    host = declared(roots=["/srv/x/kafka", "/srv/x-data/kafka"])
    found = evaluate.evaluate_all_checks(
        {"kafka1": host}, {"kafka1": HostInspection(host=host_state(seen()))}, NOW
    )
    unknown = {it.check.id for it in found if it.evidence == ("/srv/x-data/kafka: not found",)}
    assert unknown >= {"files.private", "files.acl", "files.dumps"}


def test_software_check_uses_the_recorded_checksums_and_is_unknown_without_them():
    folders = "/opt/strongbox/dist/0a-x-3.8.6", "/opt/strongbox/plugins/2c/a"
    assert make_host_state_query(declared(installed=folders)).installed == {
        folders[0]: "/etc/strongbox/dist-0a-x-3.8.6.sha256",
        folders[1]: "/etc/strongbox/plugins-2c-a.sha256",
    }
    state = seen()
    state["installed"]["/opt/strongbox/dist/0a"]["recorded"] = False
    assert outcomes(state, CheckOutcome.UNKNOWN) == {"files.software"}


def test_private_files_check_is_unknown_if_folders_were_not_scanned():
    state = seen()
    state["below"] = {"/run/strongbox-kafka": {"count": 1, "anomalies": {}}}
    assert "files.private" in outcomes(state, CheckOutcome.UNKNOWN)


def test_undeclared_jvm_argument_is_a_finding_that_hides_its_value():
    state = seen()
    state["process"]["arguments"].append("-Dpassword=CANARY")
    (found,) = [item for item in answers(state) if item.outcome is CheckOutcome.FINDING]
    assert "-Dpassword" in found.evidence[0]
    assert "CANARY" not in found.evidence[0]


def test_all_checks_are_unknown_for_an_unreachable_host():
    hosts = {"kafka1": declared(), "kafka2": declared("kafka2")}
    looked = {
        "kafka1": HostInspection(host=host_state(seen())),
        "kafka2": HostInspection(problem="it cannot be reached"),
    }
    found = [
        item for item in evaluate.evaluate_all_checks(hosts, looked, NOW) if item.host == "kafka2"
    ]
    others = {it.check.id: it.outcome for it in found if it.outcome is not CheckOutcome.UNKNOWN}
    assert others == {"service.libraries": CheckOutcome.OFF}
    assert ("it cannot be reached",) in {item.evidence for item in found}


CHECK = Check("x", "x", ())


@pytest.mark.parametrize(
    ("found", "code"),
    [
        ([], 1),
        ([CheckOutcome.HOLDS], 0),
        ([CheckOutcome.HOLDS, CheckOutcome.FINDING], 2),
        ([CheckOutcome.HOLDS, CheckOutcome.UNKNOWN], 1),
        ([CheckOutcome.FINDING, CheckOutcome.UNKNOWN], 1),
    ],
)
def test_exit_code_is_0_for_pass_1_for_unknown_and_2_for_findings(found, code):
    assert (
        evaluate.compute_exit_code([CheckAnswer(CHECK, "a", outcome, ()) for outcome in found])
        == code
    )


def test_check_that_raises_is_unknown():
    def stumbles():
        raise KeyError("x")

    def cannot():
        raise InspectionError("no such file")

    assert [item.outcome for item in evaluate.evaluate_check(CHECK, "a", stumbles)] == [
        CheckOutcome.UNKNOWN
    ]
    assert [item.evidence for item in evaluate.evaluate_check(CHECK, "a", cannot)] == [
        ("no such file",)
    ]


def test_check_ids_are_unique_and_cite_known_requirements():
    claims = verification_inputs.list_all_checks()
    assert len({item.id for item in claims}) == len(claims)
    for item in claims:
        assert item.serves, item.id
        assert set(item.serves) <= set(REQUIREMENTS), item.id
    shown = controls.map_checks_to_requirements(controls.FRAMEWORKS, claims)
    assert set(REQUIREMENTS) == {item.code for items in shown.values() for item in items}
    ids = {item.id for item in claims}
    assert {like for item in REQUIREMENTS.values() for like in item.like} <= ids | set(REQUIREMENTS)


def test_undeclared_dynamic_config_is_a_finding(monkeypatch):
    entries = [kafka_api.ConfigEntry("log.retention.ms", "7200000", max(kafka_api.DYNAMIC))]
    monkeypatch.setattr(broker_checks, "_parse_broker_response", lambda *_: entries)
    declared = MagicMock(broker=MagicMock(id=3, properties={}))
    judged = broker_checks.check_no_security_overrides.judge(declared, {})
    assert ["and is not declared" in line for line in judged.findings] == [True]
