"""Verification checks of a host's audit log."""

import json
import os
import time
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace

import pytest

from strongbox.compliance.check_types import (
    InspectionError,
)
from strongbox.engine.call_format import HostCallError
from strongbox.roles.audit import checks, evidence
from strongbox.roles.audit.checkpoints import Checkpoint
from strongbox.roles.audit.host import journal_recorder, log_status
from strongbox.roles.audit.host.event_fields import EventLoss
from strongbox.roles.audit.host.hash_chain_writer import HashChainWriter
from strongbox.roles.audit.host.journal_to_events import compile_redaction_rule, redact_journal_text
from strongbox.roles.audit.host.log_status import (
    AuditLogStatus,
    probe_audit_logs,
    probe_test_event_delivery,
)
from strongbox.roles.audit.host.search import EventFilter, search_audit_logs
from strongbox.roles.audit.remote_chain import verify_remote_chain
from strongbox.roles.audit.settings import AuditSettings
from strongbox.roles.redaction.rules import load_redaction_rules
from strongbox.workflows.verify.evaluate import evaluate_check
from tests.support.hosts.simulated_calls import local_host
from tests.support.roles.audit.evidence import EVENT, RIGHT, results
from tests.support.roles.audit.evidence import host as host

SIEM = {"siem": "relp://siem.test:2514"}


def judged(monkeypatch, *arguments, **options):
    """Return the findings of each failed check."""
    found = results(monkeypatch, *arguments, **options)
    return {name: [*item.findings] for name, item in found.items() if item.findings}


@pytest.mark.parametrize("settings", [{}, SIEM])
def test_correctly_configured_host_has_no_findings(monkeypatch, settings):
    assert judged(monkeypatch, **settings) == {}


@pytest.mark.parametrize(
    ("changed", "claim", "message"),
    [
        ({"runs": False}, "audit.written", "host-audit.service is not running as declared"),
        (
            {"seen": AuditLogStatus(True, 0, "", None)},
            "audit.written",
            "kafka has written no audit event",
        ),
        (
            {"seen": AuditLogStatus(False, 600, "refused", None)},
            "audit.sent",
            "an audit event from 10 minutes ago has not been delivered: refused",
        ),
        ({"seen": replace(RIGHT, unlogged="no event")}, "audit.written", "no event"),
        (
            {"seen": replace(RIGHT, losses=[EventLoss("a kafka", 47, 1000, 2000, "full")])},
            "audit.written",
            "a kafka: 47 events were lost between 1970-01-01 00:00:01 and",
        ),
        ({"arrived": "it waits"}, "audit.arrives", "it waits"),
        (
            {"seen": AuditLogStatus(False, 0, "", 86_400 * 90)},
            "audit.kept",
            "the audit log had space for 90 days, not 365",
        ),
    ],
)
def test_each_deviation_is_reported_by_its_audit_check(monkeypatch, changed, claim, message):
    ((name, (line,)),) = judged(monkeypatch, **changed, **SIEM).items()
    assert name == claim and line.startswith(message)


def test_audit_log_checks_do_not_pass_on_a_log_without_events(monkeypatch):
    found = results(monkeypatch, AuditLogStatus(False, 0, "", None), chains={}, **SIEM)
    assert [name for name, item in found.items() if item.evidence] == ["audit.arrives"]
    assert all(item.evidence for item in results(monkeypatch, **SIEM).values())
    assert results(monkeypatch, replace(RIGHT, is_stopped=True))["audit.written"].unknown
    assert results(monkeypatch)["audit.sent"].exemptions == ("audit_siem is not set",)


def test_log_trimmed_within_a_day_of_the_retention_period_passes(monkeypatch):
    assert judged(monkeypatch, AuditLogStatus(False, 0, "", 86_400 * 364.5)) == {}


def test_siem_delivery_is_checked_with_the_audit_found_command(monkeypatch):
    monkeypatch.setattr(evidence, "_SEARCH_TIMEOUT_S", 0.1)
    monkeypatch.setattr(evidence, "_SEARCH_PAUSE_S", 0.1)
    assert judged(monkeypatch, **SIEM, found=("echo", "found {id}")) == {}
    (line,) = judged(monkeypatch, **SIEM, found=("test", "{id}"))["audit.arrives"]
    assert line.startswith("the test event verify-") and "audit_found does not find it" in line
    with pytest.raises(InspectionError, match="failed with exit code 1"):
        judged(monkeypatch, **SIEM, found=("false", "{id}"))


def test_delivery_over_plain_syslog_cannot_be_checked_without_audit_found(monkeypatch):
    with pytest.raises(InspectionError, match="set audit_found"):
        judged(monkeypatch, siem="syslog://siem.test:6514")


def test_delivery_probe_reports_whether_the_test_event_arrived(host):
    assert probe_test_event_delivery(host.config, "verify-1", 30) == ""
    host.arrives = False
    assert probe_test_event_delivery(host.config, "verify-2", 1).endswith(
        "was not delivered within 1 s: refused"
    )


def test_log_probe_reports_the_forwarding_backlog_and_its_reason(host):
    assert probe_audit_logs(host.config, 0) == RIGHT
    config = Path(host.config)
    content = json.loads(config.read_text()) | {"receiver": {"host": "siem.test"}}
    config.write_text(json.dumps(content))
    assert probe_audit_logs(host.config, 0).waits_s == 0
    host.arrives = False
    log_status.syslog.syslog(0, "three")
    assert (
        probe_audit_logs(host.config, 0).waits_s > 1e9
        and probe_audit_logs(host.config, 0).reason == "refused"
    )


def test_host_whose_test_syslog_message_produces_no_audit_event_is_reported(host, monkeypatch):
    monkeypatch.setattr(log_status.syslog, "syslog", lambda *_: None)
    monkeypatch.setattr(log_status, "_LOGS_S", 0)
    assert "produced no audit event" in probe_audit_logs(host.config, 0).unlogged


def report_checkpoints(host, monkeypatch):
    """Return the evidence of audit.chain in a first report, which logs a third event."""
    status = probe_audit_logs(host.config, 0)
    return [str(results(monkeypatch, status, chains=host.own)["audit.chain"].evidence)]


def edit(path, change):
    path.write_bytes(b"".join(change(path.read_bytes().splitlines(keepends=True))))


@pytest.mark.parametrize(
    ("change", "message"),
    [
        (lambda lines: lines, ""),
        (lambda lines: [lines[0].replace(b"one", b"two"), *lines[1:]], "before event 2 at"),
        (lambda lines: lines[:-1], "the chain ends with event 2, before the checkpoint at event 3"),
        (lambda lines: [*lines[:2], lines[2].replace(b"verify", b"other")], "event 3 differs"),
        (lambda lines: [*lines, b"nonsense\n"], "of its log"),
    ],
)
def test_hash_chain_is_compared_with_the_checkpoint_of_the_previous_report(
    host, monkeypatch, change, message
):
    before = report_checkpoints(host, monkeypatch)
    assert "were not compared with a checkpoint" in before[0]
    (file,) = host.own.glob("audit-*")
    edit(file, change)
    found = results(monkeypatch, chains=host.own, before=before)
    chain = found["audit.chain"]
    assert [message in line for line in chain.findings] == ([True] if message else [])
    assert message or "3 events contain the checkpoint" in str(chain.evidence)


@pytest.fixture
def service(host, tmp_path, monkeypatch):
    """The log of a broker that has run for 50 days."""
    folder, config = tmp_path / "kafka", Path(host.config)
    folder.mkdir()
    content = json.loads(config.read_text())
    content["folders"]["kafka"] = str(folder)
    config.write_text(json.dumps(content))
    monkeypatch.setattr(log_status, "_unit_uptime_s", lambda _: 50 * 86_400)
    return folder


def log(folder, age_s, **fields):
    at = time.time() - age_s
    chain = HashChainWriter(str(folder), "kafka1", 1)
    chain.append([{**EVENT, "time": int(at * 1000), **fields}], "")
    os.utime(chain.file, (at, at))


@pytest.mark.parametrize(("age_s", "silent"), [(1000, False), (40 * 86_400, True)])
def test_service_without_recent_audit_events_is_reported_as_silent(host, service, age_s, silent):
    log(service, age_s)
    assert probe_audit_logs(host.config, 0).silent is silent


def test_lost_events_are_counted_for_the_last_day_or_since_the_previous_report(host, service):
    def lost(checked_ms=0):
        return sum(loss.count for loss in probe_audit_logs(host.config, checked_ms).losses)

    log(service, 3 * 86_400, class_uid=6002, count=5)
    log(service, 20, class_uid=6002, count=9, unmapped={"loss": "budget", "budget": "denied"})
    assert (lost(), lost(int(time.time() - 4 * 86_400) * 1000)) == (0, 5)
    now = int(time.time() * 1000)
    pending = json.dumps({"count": 47, "start_time": now, "end_time": now})
    (service / "lost").write_text(pending.ljust(128))
    assert lost() == 47


@pytest.mark.parametrize("fails", [True, False], ids=["failed probe", "slow chain check"])
def test_loss_is_reported_although_the_checkpoints_have_passed_it(
    host, service, monkeypatch, fails
):
    declared = SimpleNamespace(
        settings=AuditSettings(), other_services=(), service="kafka", replaces=""
    )
    now, baselines = time.time(), {"audit.written": ()}

    def verify(days_later, checkpoint_day, fails=False):
        def query(probe, _):
            if fails:
                raise HostCallError("no reply")
            return not probe or probe_audit_logs(host.config, probe.arguments["asked"].arguments[1])

        monkeypatch.setattr(time, "time", lambda: now + days_later * 86_400)
        monkeypatch.setattr(evidence, "make_forwarder_probe", lambda _: None)
        monkeypatch.setattr(evidence, "get_cached_or_query", query)
        at = int(now + checkpoint_day * 86_400) * 1000
        baselines["audit.chain"] = [Checkpoint("a host", 1, at, "ab" * 32).as_line()]
        it, check = checks.CheckInput("a", declared, baselines.get), checks.check_written
        (answer,) = evaluate_check(check.check, "a", lambda: check.judge(it))
        baselines["audit.written"] = answer.baseline or ()
        return " ".join(answer.evidence)

    verify(0, -1, fails)
    log(service, 3600 if fails else -60, class_uid=6002, count=500)
    assert "500 events were lost" in verify(2, 0.01)


def test_deleting_a_recent_audit_log_file_breaks_the_hash_chain(host, service):
    for age_days in (20, 3, 0):
        log(service, age_days * 86_400)
    sorted(service.iterdir())[1].unlink()
    since = log_status.compute_period_start(evidence.CHAIN_DAYS, 0)
    assert verify_remote_chain(local_host(), str(service), {}, since).servers[0].broken


def rewrite(folder, hostname="kafka1", skipped=1000, previous="ab" * 32):
    """Replace a log with a valid chain that has nothing in common with it."""
    for path in folder.glob("audit-*"):
        path.unlink()
    chain = HashChainWriter(str(folder), hostname, 1)
    chain.sequence, chain.previous = skipped, previous
    chain.append([{**EVENT, "time": int(time.time() * 1000)}], "")


def rewrite_after_last_event(folder, skipped=3):
    rewrite(folder, "kafka1", skipped, HashChainWriter(str(folder), "kafka1", 1).previous)


def test_forged_log_that_cites_the_checkpoint_hash_fails_the_chain_check(host, monkeypatch):
    before = report_checkpoints(host, monkeypatch)
    rewrite_after_last_event(host.own, skipped=0)
    (line,) = judged(monkeypatch, chains=host.own, before=before)["audit.chain"]
    assert "before the checkpoint at event 3" in line


def test_log_cut_down_to_the_checkpoint_event_fails_the_retention_check(host, monkeypatch):
    host.time = int(time.time()) * 1000
    before = report_checkpoints(host, monkeypatch)
    edit(*host.own.glob("audit-*"), lambda lines: lines[-1:])
    log(host.own, 400 * 86_400)  # a backdated event does not make the log look old
    assert [*judged(monkeypatch, RIGHT, chains=host.own, before=before)] == ["audit.kept"]


def test_chain_is_unknown_if_the_log_name_cannot_be_stored_in_a_checkpoint(host, monkeypatch):
    rewrite(host.own, "two words", 0)
    assert results(monkeypatch, chains=host.own)["audit.chain"].unknown


@pytest.mark.parametrize(
    "change",
    [rewrite, lambda folder: rewrite(folder, "another", 0), rewrite_after_last_event],
    ids=["higher numbers", "another name", "only a link to it"],
)
@pytest.mark.parametrize(("age_days", "is_wrong"), [(1, True), (365, False)])
def test_rewritten_log_without_the_checkpoint_event_is_a_finding_until_retention_has_passed(
    host, monkeypatch, change, age_days, is_wrong
):
    host.time = int(time.time() - age_days * 86_400) * 1000
    before = report_checkpoints(host, monkeypatch)
    change(host.own)
    found = results(monkeypatch, chains=host.own, before=before)
    message = "kafka1 host: the log no longer contains event 3"
    assert [message in line for line in found["audit.chain"].findings] == [True] * is_wrong
    assert ("is not provable" in str(found["audit.chain"].evidence)) is not is_wrong
    assert "contain the checkpoint" not in str(found["audit.chain"].evidence)


def test_chain_on_a_locked_volume_is_unknown_not_failed(host, monkeypatch):
    host.time = int(time.time()) * 1000
    before = report_checkpoints(host, monkeypatch)
    chain = results(monkeypatch, chains=host.own / "closed", before=before)["audit.chain"]
    assert chain.unknown and not chain.findings


@pytest.mark.parametrize("content", [b"", b"\n"])
def test_empty_old_log_file_does_not_satisfy_the_retention_check(host, monkeypatch, content):
    rewrite(host.own)
    (host.own / "audit-20200101T000000Z.jsonl").write_bytes(content)
    monkeypatch.setattr(log_status, "_log_test_line", lambda *_: ("", 1))
    assert "audit.kept" in judged(monkeypatch, probe_audit_logs(host.config, 0))


def test_redaction_never_takes_a_test_line_for_a_card_number():
    rules = [compile_redaction_rule(rule.pattern) for rule in load_redaction_rules()]
    marks = {log_status.random_test_line_marker() for _ in range(20_000)}
    assert len(marks) == 20_000 and all(redact_journal_text(mark, rules) == mark for mark in marks)


class Ended(BaseException):
    """Stops the recorder, which survives any `Exception`."""


@pytest.mark.parametrize(
    ("writer", "replaces", "is_exempt"),
    [("old", "old", True), ("old", "", False), ("new", "old", False)],
    ids=["a replaced host", "without volumes_host", "this host's own journal"],
)
def test_journal_gap_is_exempt_only_at_the_end_of_a_replaced_hosts_log(
    tmp_path, monkeypatch, writer, replaces, is_exempt
):
    now = int(time.time() * 1000)
    HashChainWriter(str(tmp_path), writer, 1).append([EVENT | {"time": now}], "s=gone")

    def follow_journal(_unit, _cursor):
        yield {"__CURSOR": "s=first", "__REALTIME_TIMESTAMP": str(now * 1000), "_PID": "1"}
        raise Ended

    monkeypatch.setattr(journal_recorder, "follow_journal", follow_journal)
    monkeypatch.setattr(journal_recorder, "apply_log_retention", lambda *_: None)
    config = {"folders": {"host": str(tmp_path)}, "keep": {"gib": 10}, "rules": []}
    with pytest.raises(Ended):
        journal_recorder.copy_journal_to_audit_log(config | {"host": "new", "unit": "kafka"})
    losses = search_audit_logs([str(tmp_path)], vars(EventFilter()), 0).losses
    monkeypatch.setattr(evidence, "make_forwarder_probe", lambda _: None)
    monkeypatch.setattr(evidence, "get_cached_or_query", lambda *_: True)
    status = replace(RIGHT, losses=losses)
    host = SimpleNamespace(other_services=(), service="kafka", replaces=replaces)
    result = evidence.check_log_written(status, "a", host)
    assert (len(result.exemptions), len(result.findings)) == (is_exempt, not is_exempt)

    # A reset accepts this gap, in later reports too, but no other loss.
    reset = evidence.check_log_written(status, "a", host, is_reset=True)
    later = evidence.check_log_written(status, "a", host, reset.baseline or ())
    assert (reset.findings, later.findings, len(later.exemptions)) == ([], [], 1)
    for is_reset, other in ((False, {"end": now + 5000}), (True, {"reason": "the disk was full"})):
        status = replace(RIGHT, losses=[replace(losses[0], **other)])
        if not is_exempt:
            assert evidence.check_log_written(status, "a", host, reset.baseline, is_reset).findings
