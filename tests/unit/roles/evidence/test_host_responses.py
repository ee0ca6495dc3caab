"""What a verification makes of a host that answers something else than it was asked."""

import datetime
from dataclasses import replace
from unittest.mock import Mock

import pytest
from paramiko import SSHException

from strongbox.compliance.crypto_assets import AssetListing
from strongbox.roles.evidence import canary_crash_proof, deploy, evaluate
from strongbox.roles.evidence.canary_crash_proof import CrashTestBroker
from strongbox.roles.evidence.model import Check, CheckOutcome, HostInspection, RoleCheck
from strongbox.roles.evidence.report import VerificationReport
from tests.unit.roles.evidence.test_checks import NOW, declared, seen
from tests.unit.roles.evidence.test_wire import answer

HOSTS = {"kafka1": declared(), "kafka2": declared("kafka2")}
ASKED = {"answers": [answer()]}


def report(monkeypatch, look, ask):
    """After kafka2 answered so, and kafka1 as it should."""
    said = {
        "kafka1": {"collect_state": seen(), "peer_tls_port_scan": ASKED},
        "kafka2": {"collect_state": look, "peer_tls_port_scan": ask},
    }
    monkeypatch.setattr(
        deploy, "_run_probe_program_on_host", lambda name, program, _: said[name].get(program, {})
    )
    monkeypatch.setattr(deploy, "get_path_states", lambda paths, name: seen()["paths"])
    looked = {name: deploy._inspect_host(name, HOSTS) for name in HOSTS}
    now = datetime.datetime.now(datetime.UTC)
    return VerificationReport.from_results(
        "x", HOSTS, looked, evaluate.evaluate_all_checks(HOSTS, looked, NOW), now
    )


def test_a_host_without_python_is_no_evidence(monkeypatch):
    """Its roles are answered by what a plan goes by, and one that is down answers nothing."""
    claim = Check("host.swap", "x", ())
    hosts = {"kafka1": replace(declared(), questions=[RoleCheck(claim, list, "no swap")])}
    said = {"error": "sh: 1: python3: not found"}
    of = Mock(get_fact=Mock(return_value=said))
    monkeypatch.setattr(deploy, "inventory", Mock(get_host=Mock(return_value=of)))
    for looked in (deploy._inspect_host("kafka1", hosts), HostInspection(problem="it is down")):
        found = evaluate.evaluate_all_checks(hosts, {"kafka1": looked}, NOW)
        (answer,) = [item for item in found if item.check == claim]
        assert (answer.outcome, answer.evidence) == (CheckOutcome.UNKNOWN, (looked.problem,))


def unknown(of, host):
    """Claims about the host itself, not its ports, that could not be told."""
    return {
        item.check.id
        for item in of.answers
        if (item.host, item.outcome) == (host, CheckOutcome.UNKNOWN)
        and "wire." not in item.check.id
    }


def test_hosts_that_answer_what_they_were_asked(monkeypatch):
    found = report(monkeypatch, seen(), ASKED)
    assert not unknown(found, "kafka1") | unknown(found, "kafka2")


@pytest.mark.parametrize(
    ("look", "ask"),
    [
        (seen(), ASKED | {"answers": []}),
        (seen(), ASKED | {"answers": [answer(), answer()]}),
        (seen(), ASKED | {"answers": [7]}),
        (seen(), {}),
        ({}, ASKED),
        (seen() | {"versions": ["x"]}, ASKED),
    ],
)
def test_a_host_that_answers_something_else_spoils_only_its_own_claims(monkeypatch, look, ask):
    found = report(monkeypatch, look, ask)
    assert len(unknown(found, "kafka2")) > 20
    assert not unknown(found, "kafka1")


@pytest.mark.parametrize("said", [{}, answer() | {"met": {"let_in": "no", "why": ""}}])
def test_what_makes_no_sense_is_no_finding_of_the_port_that_it_is_about(monkeypatch, said):
    found = report(monkeypatch, seen(), {"answers": [said]})
    assert not unknown(found, "kafka1") | unknown(found, "kafka2")
    (item,) = [it for it in found.answers if (it.host, it.check.id) == ("kafka1", "wire.expiry")]
    assert item.outcome is CheckOutcome.UNKNOWN


def test_a_host_that_is_lost_ends_neither_a_proof_nor_a_verification(monkeypatch):
    lost = Mock()
    lost.get_host().run_shell_command.side_effect = SSHException("SSH session not active")
    for module in (canary_crash_proof, deploy):
        monkeypatch.setattr(module, "inventory", lost)
    broker = CrashTestBroker(gate=lambda: None, ready="true", timeout_s=1, forbidden=())
    assert canary_crash_proof._crash_and_recover_broker("kafka1", broker) == (
        "could not run the broker's out-of-memory test on kafka1: the host is no longer reachable: "
        "SSH session not active; see `journalctl -u kafka` there, then run again"
    )
    deploy._write_verification_metrics(declared(metrics="/x"), [], AssetListing(), NOW)


def test_a_host_whose_probe_failed_does_not_keep_the_metrics_of_its_last_pass(
    monkeypatch, tmp_path
):
    hosts = {name: declared(name, metrics="/x") for name in ("kafka1", "kafka2")}
    told = {}
    monkeypatch.setattr(
        deploy, "_inspect_host_cached", lambda *_: HostInspection(problem="the probe failed")
    )
    monkeypatch.setattr(deploy, "get_run_options", lambda: Mock(dry=False, json=True))
    monkeypatch.setattr(deploy, "state", Mock())
    monkeypatch.setattr(
        deploy,
        "_write_verification_metrics",
        lambda host, answers, *_: told.update({host.name: answers}),
    )
    deploy._evaluate_and_report("payments", hosts, {"kafka2": "down"}, str(tmp_path))
    assert [*told] == ["kafka1"]
    assert {item.outcome for item in told["kafka1"]} == {CheckOutcome.UNKNOWN}
