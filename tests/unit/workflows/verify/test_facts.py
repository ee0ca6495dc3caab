"""`service.unit` covers every unit that strongbox writes, and controllers get Kafka's checks."""

import json
from dataclasses import replace

import pytest

from strongbox.compliance.check_types import CheckOutcome
from strongbox.engine.file_plan import ManagedFile
from strongbox.protocol.kafka_api import DYNAMIC, OF_BROKER, ConfigEntry
from strongbox.workflows.verify import broker_checks, evaluate, process_checks, verification_inputs
from strongbox.workflows.verify.facts import make_host_state_query
from strongbox.workflows.verify.host import collect_state
from strongbox.workflows.verify.model import HostInspection
from strongbox.workflows.verify.report import VerificationReport
from tests.support.verification.checks import NOW, declared, host_state, seen
from tests.support.verification.outcomes import STRICT, hosts

UNITS = "/etc/systemd/system"
NAME, OWN = "host-audit.service", f"{UNITS}/host-audit.service.d/own.conf"


def test_units_of_the_exporter_and_the_forwarder_are_inspected(tmp_path):
    query = make_host_state_query(hosts(tmp_path)["brokers1"])
    assert {NAME, "host-audit-keep.timer", "host-metrics.service"} <= {*query.other_units}
    assert "kafka.service" not in query.other_units


def test_template_is_inspected_through_the_instances_that_are_started():
    texts = {
        "a.service": "Wants=b@x.service\nWants=b@y.service",
        "b@.service": "",
        "c@.service": "",
    }
    files = [ManagedFile(f"{UNITS}/{it}", texts[it].encode(), "root", "root") for it in texts]
    assert verification_inputs._list_other_units(declared(managed=files), ["a"]) == {
        "b@x.service": f"{UNITS}/b@.service",
        "b@y.service": f"{UNITS}/b@.service",
        "c@any.service": f"{UNITS}/c@.service",
    }


@pytest.mark.parametrize(
    ("shown", "finding"),
    [
        (f"DropInPaths={OWN}", ""),
        (f"DropInPaths={OWN} /run/x.conf", "the unit is overridden by /run/x.conf"),
        ("FragmentPath=/run/systemd/transient/x", "the unit is /run/systemd/transient/x, not"),
        ("NeedDaemonReload=yes", "the unit file was changed"),
    ],
)
def test_override_of_another_unit_is_a_finding(monkeypatch, shown, finding):
    output = f"FragmentPath={UNITS}/{NAME}\n{shown}\n"
    monkeypatch.setattr(collect_state, "command_stdout", lambda *_: output)
    expected = declared(
        other_units={NAME: f"{UNITS}/{NAME}"}, managed=[ManagedFile(OWN, b"", "root", "root")]
    )
    state = host_state(seen())
    assert process_checks.check_systemd_unit.judge(expected, state).unknown
    state = replace(state, other_units={NAME: collect_state._inspect_other_unit(NAME)})
    result = process_checks.check_systemd_unit.judge(expected, state)
    assert [it.startswith(f"{NAME}: {finding}") for it in result.findings] == [True] * bool(finding)


def test_controller_is_asked_for_its_settings_and_loggers(tmp_path):
    controller = hosts(tmp_path, ("controllers", "brokers"))["controllers1"]
    query = make_host_state_query(controller).kafka
    assert (query.name, query.port, len(query.frames)) == ("controllers1", 9096, 2)
    assert controller.controller.levels["kafka.authorizer.logger"] == "INFO"
    ids = {it.check.id for it in evaluate.CHECKS if it.where(controller)}
    assert {it for it in ids if "kafka." in it} == {
        "kafka.audit",
        "kafka.loggers",
        "kafka.settings",
    }


def test_controller_reports_only_the_settings_for_its_own_id(tmp_path, monkeypatch):
    (of_all,) = {*DYNAMIC} - {OF_BROKER}
    entries = [
        ConfigEntry("listener.name.controller.ssl.client.auth", "none", OF_BROKER),
        ConfigEntry("num.io.threads", "5", OF_BROKER),
        ConfigEntry("min.insync.replicas", "9", of_all),
    ]
    monkeypatch.setattr(broker_checks, "_parse_broker_response", lambda *_: entries)
    expected = hosts(tmp_path, ("controllers", "brokers"))
    result = broker_checks.check_no_security_overrides.judge(expected["controllers1"], None)
    assert [it.split()[-1] for it in result.findings] == [it.name for it in entries[:2]]


@pytest.mark.parametrize("is_takeover", [False, True])
def test_checks_that_need_a_setting_are_listed_as_switched_off(tmp_path, monkeypatch, is_takeover):
    ports = {"OLD": 9092} if is_takeover else {}
    monkeypatch.setattr(verification_inputs, "_takeover_plaintext_ports", lambda _: ports)
    monkeypatch.setattr(verification_inputs, "_fetch_takeover_join_date", lambda *_: None)
    monkeypatch.delitem(STRICT, "access_complete")
    expected = hosts(tmp_path)
    looked = dict.fromkeys(expected, HostInspection(problem="it is down"))
    answers = evaluate.evaluate_all_checks(expected, looked, NOW)
    off = {line for it in answers if it.outcome is CheckOutcome.OFF for line in it.evidence}
    assert "evidence_scanner is not set" in off
    report = VerificationReport.from_results("payments", expected, looked, answers, NOW)
    ids = [item["id"] for item in json.loads(report.as_json())["switched_off"]]
    assert ids.count("service.libraries") == 1
