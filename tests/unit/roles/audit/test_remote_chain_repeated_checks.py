"""`audit.chain` over several verifications, on real log files."""

import json
import os
import time
from types import SimpleNamespace

import pytest

from strongbox.roles.audit import evidence, remote_chain
from strongbox.roles.audit.host import log_pages
from strongbox.roles.audit.host.hash_chain_writer import HashChainWriter
from strongbox.roles.audit.host.log_files import apply_log_retention
from tests.support.hosts.simulated_calls import local_host
from tests.support.roles.audit import evidence as evidence_support
from tests.support.roles.audit.evidence import EVENT, results

RESET = {"reset": "a", "reset_reason": "CHG-1"}


class Log:
    """A host's log with one event in each file, its clock, and the last report's baseline."""

    def __init__(self, folder, monkeypatch):
        self.folder, self.monkeypatch, self.baseline, self.now = folder, monkeypatch, (), 1.8e9
        monkeypatch.setattr(time, "time", lambda: self.now)

    @property
    def files(self):
        return sorted(self.folder.glob("audit-*"))

    def write(self, days=1, name="kafka1"):
        for _ in range(days):
            self.now += 86_400
            writer = HashChainWriter(str(self.folder), name, 1)
            writer.append([{**EVENT, "time": int(self.now * 1000), "message": "true"}], "")
            os.utime(writer.file, (self.now, self.now))

    def delete(self, start=None, end=None):
        for path in self.files[start:end]:
            path.unlink()

    def edit(self, index, change=lambda data: data.replace(b"true", b"fake")):
        path = self.files[index]
        modified = path.stat().st_mtime
        path.write_bytes(change(path.read_bytes()))
        os.utime(path, (modified, modified))

    def check(self, **settings):
        found = results(self.monkeypatch, chains=self.folder, before=self.baseline, **settings)
        self.baseline = found["audit.chain"].baseline
        return found["audit.chain"]

    def passes(self, **settings):
        result = self.check(**settings)
        return result.evidence and not (result.findings or result.unknown or result.exemptions)


@pytest.fixture
def log(tmp_path, monkeypatch):
    made = Log(tmp_path, monkeypatch)
    made.write(5)
    assert made.passes()
    return made


CHANGES = {
    "edited": lambda log: log.edit(1),
    "stray line": lambda log: log.edit(1, lambda data: data + b"stray\n"),
    "truncated": lambda log: log.delete(-1),
    "zeroed as by a power cut": lambda log: log.edit(-1, lambda data: bytes(len(data))),
    "torn as by a power cut": lambda log: log.edit(-1, lambda data: data[:-9]),
    "replaced": lambda log: (log.delete(), log.write()),
    "replaced under another name": lambda log: (log.delete(), log.write(name="other")),
    "deleted early": lambda log: (log.write(2), log.delete(0, -1)),
}


@pytest.mark.parametrize("change", CHANGES)
def test_finding_outlasts_repetition_time_and_retention_until_a_reset(log, change):
    CHANGES[change](log)
    assert log.check().findings and log.check().findings
    for _ in range(2):
        log.write(10)
        assert log.check().findings
    log.delete(0, -2)
    assert log.check(keep_days=1).findings and log.check(keep_days=1).findings
    assert not log.check(**RESET).findings
    assert log.passes()


@pytest.mark.parametrize("change", ["edited", "stray line"])
def test_reset_accepts_a_defect_but_no_further_one(log, change):
    CHANGES[change](log)
    assert not log.check(**RESET).findings
    log.write()
    result = log.check()
    assert not result.findings and "audit_reset has accepted" in result.exemptions[0]
    original = log.files[3].read_bytes()
    for forged in (original + b"stray\n", b""):
        log.edit(3, lambda _, forged=forged: forged)
        assert log.check().findings
    log.edit(3, lambda _: original)
    assert not log.check().findings
    log.write(10)
    log.check()
    assert log.passes()


def test_deleting_the_files_with_a_break_does_not_end_its_finding(log):
    log.edit(1)
    assert log.check().findings
    log.delete(0, 2)
    assert "cannot be checked again" in log.check().findings[0]


def test_rewriting_the_events_after_the_checkpoint_does_not_end_their_finding(log):
    log.write(3)
    log.edit(-2)
    assert log.check().findings
    log.delete(-2)
    for _ in range(3):
        log.write()
        assert log.check().findings and len(log.baseline) == 3


def test_restored_log_passes_with_several_checkpoints(log):
    log.write(10)
    assert log.passes()
    first = log.baseline
    log.write()
    assert log.passes()
    log.baseline = [*first, *log.baseline]
    log.edit(12)
    assert log.check().findings
    log.write(10)
    log.edit(12, lambda data: data.replace(b"fake", b"true"))
    assert log.passes() and len(log.baseline) == 1


def test_reset_that_cannot_accept_all_breaks_keeps_the_checkpoint_and_its_finding(log):
    (checkpoint,) = log.baseline
    log.edit(-1, lambda data: data.replace(b"true", b"fake") * 101)
    result = log.check(**RESET)
    assert checkpoint in log.baseline and "differs from the checkpoint" in result.findings[-1]
    assert "were not reset" in result.unknown[0] and not result.exemptions
    log.write(10)
    assert not log.check(**RESET).findings


def test_log_without_events_keeps_its_checkpoint_and_is_not_reset(log):
    log.delete()
    assert log.check().unknown
    result = log.check(**RESET)
    assert "were not reset" in result.unknown[0] and not result.exemptions
    log.write()
    assert log.check().findings


def test_checkpoints_of_reports_that_did_not_see_each_other_are_all_compared(log):
    first, log.baseline = log.baseline, ()
    log.delete()
    log.write(6)
    assert log.passes()
    log.baseline = [*first, *log.baseline]
    assert log.check().findings and log.check().findings


def tidy(log, days):
    apply_log_retention({"receiver": {}, "keep": {"days": days}}, str(log.folder), 1, 1)


@pytest.mark.parametrize("pause_days", [1, 10])
def test_retention_and_a_new_host_name_are_no_finding(log, pause_days):
    for name in ("kafka1", "kafka1", "renamed", "renamed", "renamed", "renamed"):
        log.write(pause_days, name)
        tidy(log, 2)
        assert log.passes(keep_days=2) and len(log.baseline) == 1


@pytest.mark.parametrize("zeros", [0, 32_700, 100_000])
@pytest.mark.parametrize("is_in_new_file", [False, True])
def test_chain_continues_after_a_power_cut(log, zeros, is_in_new_file):
    log.write()
    log.edit(-1, lambda data: (b"" if is_in_new_file else data) + data[:20] + bytes(zeros))
    log.now += 2 * 86_400
    tidy(log, 365)
    assert log.passes()
    log.write()
    assert log.passes()
    assert json.loads(log.files[-1].read_bytes())["metadata"]["sequence"] == 7 - is_in_new_file


def test_file_is_on_disk_before_the_next_one_begins(log, monkeypatch):
    before, synced = log.files, []
    monkeypatch.setattr(os, "fsync", lambda it: synced.append((os.fstat(it).st_ino, log.files)))
    log.write()
    assert synced == [(before[-1].stat().st_ino, before)]


def check_until_disconnected(log, events, **settings):
    calls = []

    def reply(call):
        calls.append(call)
        if len(calls) > events:
            raise OSError("connection lost")
        return call.function(*call.arguments)

    with pytest.MonkeyPatch.context() as patch:
        for module in (log_pages, remote_chain):
            patch.setattr(module, "PAGE_BYTES", 1)
        patch.setattr(evidence_support, "local_host", lambda: local_host(reply))
        result = log.check(**settings)
    assert "connection lost" in result.unknown[0] and not result.exemptions
    return result, len(calls)


@pytest.mark.parametrize(("events", "checkpoint"), [(0, 5), (3, 5), (6, 6)])
def test_interrupted_check_is_unknown_keeps_its_progress_and_reads_once(log, events, checkpoint):
    log.write(2)
    result, calls = check_until_disconnected(log, events)
    (line,) = log.baseline
    assert not result.findings and f"event {checkpoint} at" in line and calls == events + 1
    assert log.passes()


@pytest.mark.parametrize("settings", [{}, RESET])
def test_interrupted_check_ends_no_finding(log, settings):
    log.write(2)
    log.edit(-2)
    assert log.check().findings
    check_until_disconnected(log, 6, **settings)
    log.delete(-1)
    log.write()
    assert log.check().findings


def test_interrupted_check_makes_no_checkpoint_for_a_former_name(log):
    log.write(name="renamed")
    assert log.passes()
    check_until_disconnected(log, 2)
    assert log.passes()


def test_host_that_sends_events_forever_delays_the_report_by_two_hours(log, monkeypatch):
    page, minutes = log_pages.read_log_page(str(log.folder), 0, None), []

    def reply(_):
        minutes.append(10)
        return log_pages.LogPage(page.packed, ("audit", 0), 0)

    monkeypatch.setattr(remote_chain, "PAGE_BYTES", 1)
    clock = SimpleNamespace(monotonic=lambda: 60 * sum(minutes), time=time.time)
    for module in (evidence, remote_chain):
        monkeypatch.setattr(module, "time", clock)
    monkeypatch.setattr(evidence_support, "local_host", lambda: local_host(reply))
    assert "could not be read within" in log.check().unknown[0]
    assert sum(minutes) == 130
    # Each further log adds only its first page.
    minutes.clear()
    services = [SimpleNamespace(service=it, records=it, is_idle=False) for it in ("b", "c")]
    shared = SimpleNamespace(host_log_folder="a", services=services)
    chains = evidence.verify_recent_chains("a", shared, ())
    assert all("within 120 minutes" in it.unread[0] for it in chains.values())
    assert (len(chains), sum(minutes)) == (3, 150)


def test_old_log_without_its_reports_is_unknown_once(log):
    log.write(10)
    log.baseline = ()
    (line,) = log.check().unknown
    assert "no earlier report" in line and "restore" in line
    assert log.passes()


def test_reset_needs_no_earlier_report(log):
    log.write(10)
    log.baseline = ()
    assert not log.check(**RESET).unknown
    assert log.passes()
