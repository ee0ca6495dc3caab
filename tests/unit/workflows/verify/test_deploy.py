"""Verification with hosts that give malformed or no responses."""

import datetime
import os
from dataclasses import replace
from unittest.mock import Mock

import pytest
from paramiko import SSHException
from pyinfra.connectors.util import CommandOutput, OutputLine

from strongbox.compliance.check_types import Check, CheckOutcome, RoleCheck
from strongbox.compliance.crypto_assets import AssetListing
from strongbox.engine.call_format import NEW_HOST
from strongbox.engine.host.probe_dispatcher import END
from strongbox.workflows.verify import canary_crash_proof, deploy, evaluate
from strongbox.workflows.verify.canary_crash_proof import CrashTestBroker
from strongbox.workflows.verify.model import HostInspection
from strongbox.workflows.verify.report import VerificationReport
from tests.support.hosts.call_replies import call_locally
from tests.support.hosts.simulated_calls import local_host
from tests.support.verification.checks import NOW, declared, seen, state_reply
from tests.support.verification.wire import answer

HOSTS = {"kafka1": declared(), "kafka2": declared("kafka2")}
ASKED, STATE = [answer()], state_reply(seen())


def report(monkeypatch, look, ask):
    """Return the report when kafka2 gives these replies, and kafka1 correct ones."""
    replies = {
        "kafka1": {"inspect_host": STATE, "scan_peer_ports": ASKED},
        "kafka2": {"inspect_host": look, "scan_peer_ports": ask},
    }

    def get_host(name):
        return local_host(lambda call: replies[name].get(call.function.__name__))

    monkeypatch.setattr(deploy, "inventory", Mock(get_host=get_host))
    looked = {name: deploy._inspect_host(name, HOSTS) for name in HOSTS}
    now = datetime.datetime.now(datetime.UTC)
    return VerificationReport.from_results(
        "x", HOSTS, looked, evaluate.evaluate_all_checks(HOSTS, looked, NOW), now
    )


def test_checks_are_unknown_on_a_host_without_python(monkeypatch):
    """Its role probes return planning placeholders, which must not count as evidence."""
    claim = Check("host.swap", "x", ())
    hosts = {"kafka1": replace(declared(), role_checks=[RoleCheck(claim, list, "no swap")])}
    output = CommandOutput([OutputLine("stdout", NEW_HOST)])
    of = Mock(run_shell_command=Mock(return_value=(True, output)))
    monkeypatch.setattr(deploy, "inventory", Mock(get_host=Mock(return_value=of)))
    for looked in (deploy._inspect_host("kafka1", hosts), HostInspection(problem="it is down")):
        found = evaluate.evaluate_all_checks(hosts, {"kafka1": looked}, NOW)
        (answer,) = [item for item in found if item.check == claim]
        assert (answer.outcome, answer.evidence) == (CheckOutcome.UNKNOWN, (looked.problem,))


def unknown(of, host):
    """Return the unknown checks of the host itself, not those of its ports."""
    return {
        item.check.id
        for item in of.answers
        if (item.host, item.outcome) == (host, CheckOutcome.UNKNOWN)
        and "wire." not in item.check.id
    }


def test_well_formed_responses_leave_no_check_unknown(monkeypatch):
    found = report(monkeypatch, STATE, ASKED)
    assert not unknown(found, "kafka1") | unknown(found, "kafka2")


@pytest.mark.parametrize(
    ("look", "ask"),
    [
        (STATE, []),
        (STATE, [answer(), answer()]),
        (STATE, [7]),
        (STATE, [{}]),
        (STATE, {}),
        (STATE, [answer() | {"met": {"let_in": "maybe", "why": ""}}]),
        (STATE, [answer() | {"other": {"let_in": True, "why": "", "ca_name": "undeclared"}}]),
        ({}, ASKED),
        ({"paths": 1, "process": "?"}, ASKED),
        (STATE | {"versions": ["x"]}, ASKED),
        (STATE | {"installed": {"/other": {"recorded": True, "changed": []}}}, ASKED),
        (STATE | {"below": STATE["below"] | {"/other": {"count": 1, "anomalies": {}}}}, ASKED),
        (STATE | {"paths": STATE["paths"] | {"/other": {"kind": "file"}}}, ASKED),
    ],
)
def test_malformed_response_makes_only_that_hosts_checks_unknown(monkeypatch, look, ask):
    found = report(monkeypatch, look, ask)
    assert len(unknown(found, "kafka2")) > 20
    assert not unknown(found, "kafka1")


@pytest.mark.parametrize("scan", [{"met": {"let_in": False, "why": ""}}, {"met": {}}])
def test_malformed_scan_result_is_unknown_not_a_finding_for_the_scanned_host(monkeypatch, scan):
    found = report(monkeypatch, STATE, [scan])
    assert not unknown(found, "kafka1")
    (item,) = [it for it in found.answers if (it.host, it.check.id) == ("kafka1", "wire.expiry")]
    assert item.outcome is CheckOutcome.UNKNOWN


@pytest.mark.parametrize(
    ("succeeded", "lines", "reason"),
    [
        (True, ['{"answer": {"paths"'], "incomplete"),
        (True, [], "incomplete"),
        (True, [END], "incomplete"),
        (True, ['{"problem": "KeyError: x"}', END], "KeyError: x"),
        (False, [], "the probe failed on the host"),
    ],
)
def test_failed_probe_is_reported_as_a_single_host_problem(monkeypatch, succeeded, lines, reason):
    output = CommandOutput([OutputLine("stdout", line) for line in lines])
    of = Mock(run_shell_command=Mock(return_value=(succeeded, output)))
    monkeypatch.setattr(deploy, "inventory", Mock(get_host=Mock(return_value=of)))
    looked = deploy._inspect_host("kafka1", HOSTS)
    assert looked.host is None and reason in looked.problem


def test_lost_ssh_connection_aborts_neither_proof_nor_verification(monkeypatch):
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


def test_verification_metrics_are_written_on_the_host(monkeypatch, tmp_path):
    if os.geteuid():
        pytest.skip("the file is written as root")
    monkeypatch.setattr(deploy, "inventory", Mock(get_host=lambda _: local_host(call_locally)))
    host = declared(metrics=str(tmp_path), user="root")
    deploy._write_verification_metrics(host, [], AssetListing(), NOW)
    assert "strongbox_verification_findings 0\n" in (tmp_path / "verified.prom").read_text()


def test_a_host_whose_probe_failed_does_not_keep_the_metrics_of_its_last_pass(
    monkeypatch, tmp_path
):
    hosts = {name: declared(name, metrics="/x") for name in ("kafka1", "kafka2")}
    replies = {}
    monkeypatch.setattr(
        deploy, "_inspect_host_cached", lambda *_: HostInspection(problem="the probe failed")
    )
    monkeypatch.setattr(deploy, "get_run_options", lambda: Mock(dry=False, json=True))
    monkeypatch.setattr(deploy, "state", Mock())
    monkeypatch.setattr(
        deploy,
        "_write_verification_metrics",
        lambda host, answers, *_: replies.update({host.name: answers}),
    )
    deploy._evaluate_and_report("payments", hosts, {"kafka2": "down"}, str(tmp_path))
    assert [*replies] == ["kafka1"]
    enabled = [item for item in replies["kafka1"] if item.check.id != "service.libraries"]
    assert {item.outcome for item in enabled} == {CheckOutcome.UNKNOWN}
