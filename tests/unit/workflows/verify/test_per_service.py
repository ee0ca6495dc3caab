"""Checks on a host with a broker and a controller, and on a cluster's only host."""

from dataclasses import replace

import pytest

from strongbox.compliance.check_types import CheckOutcome, CheckResult, PassEvidence
from strongbox.workflows.verify import evaluate
from strongbox.workflows.verify.model import HostInspection
from strongbox.workflows.verify.per_service import evaluate_for_each_service
from tests.support.verification import wire as wire_support
from tests.support.verification.checks import NOW, declared, host_state, seen

UNIT = "kafka-controller"


def evaluate_shared(change=lambda _: None, broker=None):
    """Return the outcome and evidence of each check, after a change to the controller's state."""
    controller = seen()
    controller["process"]["user"] = UNIT
    controller["unit"]["FragmentPath"] = f"/etc/systemd/system/{UNIT}.service"
    change(controller)
    expected = declared(other_services=[declared(unit=UNIT, user=UNIT)])
    observed = HostInspection(
        host_state(broker or seen()), other_service_states={UNIT: host_state(controller)}
    )
    answers = evaluate.evaluate_all_checks({"kafka1": expected}, {"kafka1": observed}, NOW)
    answers = [item for item in answers if not item.check.id.startswith("wire.")]
    assert len({item.check for item in answers}) == len(answers)
    return {item.check.id: (item.outcome, item.evidence) for item in answers}


def test_check_on_a_shared_host_gives_one_result_that_names_both_services():
    results = evaluate_shared()
    assert results.pop("service.libraries")[0] is CheckOutcome.OFF
    assert {outcome for outcome, _ in results.values()} == {CheckOutcome.HOLDS}
    assert results["service.runs"][1] == (f"kafka: process 7; {UNIT}: process 7",)


def test_deviation_of_the_controller_is_a_finding_although_the_broker_passes():
    results = evaluate_shared(lambda state: state["process"].update(user="kafka"))
    finding = f"{UNIT}: the process runs as kafka, not {UNIT}"
    assert results["service.account"] == (CheckOutcome.FINDING, (finding,))


def test_checks_of_a_stopped_controller_are_unknown():
    outcome, (reason,) = evaluate_shared(lambda state: state.update(process=None))["service.dumps"]
    assert outcome is CheckOutcome.UNKNOWN and reason.startswith(f"{UNIT}: the service is not")


def test_undeclared_loopback_port_of_the_controller_is_a_finding():
    broker = seen()
    broker["sockets"].append({"protocol": "tcp", "address": "::1", "port": 9, "user": UNIT})
    assert evaluate_shared(broker=broker)["host.ports"][0] is CheckOutcome.FINDING


def test_check_is_unknown_if_one_service_has_no_evidence_although_the_other_passes():
    result = evaluate_for_each_service({
        "kafka": lambda: CheckResult((), "a file"),
        UNIT: lambda: CheckResult((), PassEvidence(0, "no file")),
    })  # fmt: skip
    assert result.unknown == [f"{UNIT}: nothing to check was found: no file"]


@pytest.mark.parametrize("is_only_host", [False, True])
def test_host_scans_its_own_ports_only_in_a_single_host_cluster_and_the_report_says_so(
    is_only_host,
):
    hosts = {"kafka1": replace(wire_support.hosts()["kafka1"], is_only_host=is_only_host)}
    targets = evaluate.list_ports_to_scan(hosts, "kafka1")
    scans = wire_support.scans(*(wire_support.answer() for _ in targets))
    answers = evaluate.evaluate_all_checks(hosts, {"kafka1": HostInspection(wire=scans)}, NOW)
    wire = {item.check.id: item for item in answers if item.check.id.startswith("wire.")}
    if is_only_host:
        assert "scanned its own ports" in wire.pop("wire.open").evidence[0]
        assert "from the host itself" in wire["wire.plaintext"].evidence[0]
    expected = CheckOutcome.HOLDS if is_only_host else CheckOutcome.UNKNOWN
    assert {item.outcome for item in wire.values()} == {expected}


def test_baseline_has_the_lines_of_all_services_or_stays_as_it_was():
    def combine(second):
        first = CheckResult((), "a", baseline=["one"])
        return evaluate_for_each_service({"kafka": lambda: first, UNIT: lambda: second}).baseline

    assert combine(CheckResult((), "b", baseline=["two"])) == ["one", "two"]
    assert combine(CheckResult((), "", ["unreadable"])) is None
