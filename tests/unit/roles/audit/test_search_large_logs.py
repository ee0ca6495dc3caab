"""Checks and searches parse few events of a large log, and find what parsing all would find."""

import gzip
import hashlib
import json
import os
import time
import zlib
from dataclasses import replace
from pathlib import Path
from tempfile import TemporaryDirectory
from types import SimpleNamespace

import pytest
from hypothesis import given
from hypothesis import strategies as st

from strongbox.engine.call_format import HostCallError
from strongbox.roles.audit import evidence
from strongbox.roles.audit.host import event_fields, log_files, log_status
from strongbox.roles.audit.host.hash_chain import verify_log_chain
from strongbox.roles.audit.host.last_activity import find_last_activity, search_last_activity
from strongbox.roles.audit.host.log_pages import LogPage
from strongbox.roles.audit.host.search import (
    EventFilter,
    _read_events,
    filter_events,
    list_log_files,
    list_log_files_since,
    search_audit_logs,
)
from strongbox.roles.audit.remote_chain import verify_remote_chain
from strongbox.roles.audit.settings import AuditSettings
from tests.support.hosts.simulated_calls import local_host
from tests.support.monitoring.generated_audit_log import (
    HOUR_MS,
    LOG,
    PERIOD_MS,
    compress_log,
    write_log,
)
from tests.support.roles.audit.events import FILE, LINES
from tests.support.roles.audit.evidence import host as host

START = 1_700_000_000_000
TIMES = range(START, START + 10 * HOUR_MS, PERIOD_MS)
SAMPLES = st.lists(st.sampled_from(LINES), min_size=3, max_size=30)


@pytest.fixture
def parsed(monkeypatch):
    found, is_event = [], event_fields.is_event
    monkeypatch.setattr(event_fields, "is_event", lambda it: found.append(it) or is_event(it))
    return found


def digest(line):
    return hashlib.sha256(line.strip()).hexdigest()


def chain(samples):
    lines = []
    for sequence, event in enumerate(map(json.loads, samples), 1):
        event["metadata"]["sequence"] = sequence
        event["unmapped"]["previous"] = digest(lines[-1]) if lines else ""
        lines.append(json.dumps(event, separators=(",", ":")).encode() + b"\n")
    return lines


def test_chain_is_verified_without_parsing_most_events(tmp_path, parsed):
    checkpoints = write_log(tmp_path, TIMES, 100)
    (found,) = verify_remote_chain(local_host(), str(tmp_path), checkpoints).servers
    assert (found.count, found.is_intact, found.compared) == (4000, True, "matches")
    assert len(parsed) < 100


CHANGES = [
    lambda line: b"",
    lambda line: line * 2,
    lambda line: line + b"\n",
    lambda line: b" " + line,
    lambda line: b"\0" + line,
    lambda line: line[:50] + b"\n",
    lambda line: line.replace(b"1.1.0", b"1.1.1"),
    lambda line: line.replace(b'"1.1.0"', b""),
    lambda line: line.replace(b'"sequence":', b'"sequence":1'),
]


@given(SAMPLES, st.lists(st.tuples(st.integers(), st.sampled_from(CHANGES)), max_size=3), st.data())
def test_chain_has_the_breaks_that_parsing_every_event_finds(samples, changes, data):
    lines = chain(samples)
    sequence = data.draw(st.integers(1, len(lines)))
    checkpoints = {LOG: (sequence, digest(lines[sequence - 1]))}
    for index, change in changes:
        lines[index % len(lines)] = change(lines[index % len(lines)])
    with TemporaryDirectory() as folder:
        Path(folder, FILE.name).write_bytes(b"".join(lines))
        reports = (
            verify_remote_chain(local_host(), folder, checkpoints),
            verify_log_chain(_read_events(list_log_files_since(folder, 0)), checkpoints),
        )
    # The samples' times are in no order, and the printed period is that of the parsed events.
    found, expected = (
        (report.strange, [replace(it, first=0, last=0) for it in report.servers])
        for report in reports
    )
    assert found == expected


def verify_page(lines, checkpoints):
    page = LogPage(zlib.compress(b"".join(lines)), None, 0, omits_links=True)
    return verify_remote_chain(local_host(lambda _: page), "/log", checkpoints).servers[0]


@pytest.mark.parametrize("changed", range(6))
def test_host_cannot_hide_a_change_by_omitting_the_broken_link(changed):
    lines = chain([LINES[2]] * 9)
    sent = [lines[0], *(line.partition(b',"unmapped"')[0] + b"\0}\n" for line in lines[1:])]
    checkpoints = {LOG: (6, digest(lines[5]))}
    assert verify_page(sent, checkpoints).compared == "matches"
    sent[changed] = sent[changed].replace(b"orders", b"others")
    assert verify_page(sent, checkpoints).compared == "differs"


def test_omitted_link_in_the_middle_of_a_line_proves_nothing():
    lines = chain([LINES[2]] * 4)
    sent = [lines[0], *(line.partition(b',"unmapped"')[0] + b"\0}\n" for line in lines[1:])]
    sent[2] = sent[2].replace(b"\0", b'\0,"unmapped":{"previous":"abcd"}')
    assert verify_page(sent, {}).broken


def test_omitted_links_count_towards_the_size_of_a_page():
    with pytest.raises(HostCallError, match="wrong size"):
        verify_page([b"\0}\n" * 1_000_000], {})


MOMENTS = st.sampled_from([json.loads(line)["time"] for line in LINES])
FILTERS = st.fixed_dictionaries({}, optional={
    "who": st.sampled_from(["billing", "alice", "*ill?ng", "[bs]*", "[!billing]hop"]),
    "what": st.sampled_from(["orders", "pay*", "DeleteTopics", "older"]),
    "since": MOMENTS, "until": MOMENTS, "refused": st.booleans(), "changes": st.booleans(),
})  # fmt: skip


@given(SAMPLES, FILTERS)
def test_search_finds_what_parsing_every_event_finds(samples, wanted):
    with TemporaryDirectory() as folder:
        Path(folder, FILE.name).write_bytes(b"".join(chain(samples)).replace(b'"old"', b'"old*"'))
        events = [*_read_events(list_log_files_since(folder, 0))]
        assert search_audit_logs([folder], wanted, 9) == filter_events(events, wanted, 9)
        lines, _ = search_last_activity([folder], EventFilter(**wanted))
    assert {*lines.decode().splitlines()} == {
        *find_last_activity(events, EventFilter(**wanted)).lines
    }


@pytest.mark.parametrize(
    "wanted", [{"who": "a*-3"}, {"what": "orders.topic-3"}, {"refused": True}, {"changes": True}]
)
def test_search_does_not_parse_events_that_cannot_match(tmp_path, parsed, wanted):
    write_log(tmp_path, TIMES[:8], 200)
    assert not search_audit_logs([str(tmp_path)], wanted, 10).deleted and len(parsed) < 600


def test_last_activity_parses_one_event_of_a_principal_in_each_file(tmp_path, parsed):
    write_log(tmp_path, TIMES, 100)
    assert search_last_activity([str(tmp_path)], EventFilter())[0].count(b"\n") == 5
    assert len(parsed) < 200


@pytest.mark.parametrize("is_of_earlier_release", [False, True])
def test_until_skips_later_files_but_no_event_of_a_clock_that_was_set_back(
    tmp_path, parsed, monkeypatch, is_of_earlier_release
):
    write_log(tmp_path, [*TIMES[:29], START, *TIMES[30:]], 20)
    compress_log(tmp_path)
    for path in tmp_path.glob("*.gz") if is_of_earlier_release else ():
        path.write_bytes(gzip.compress(gzip.decompress(path.read_bytes()), mtime=0))
    opened, open_ = set(), gzip.open
    monkeypatch.setattr(gzip, "open", lambda path: opened.add(path) or open_(path))
    found = search_audit_logs([str(tmp_path)], {"until": START - 1}, 1000)
    assert (len(found.lines), found.deleted) == (40, [])
    assert len(parsed) < 200 and len(opened) == (9 if is_of_earlier_release else 4)


def test_until_reports_a_deleted_file_and_a_loss_that_was_logged_later(tmp_path):
    write_log(tmp_path, TIMES, 1)
    files = list_log_files(str(tmp_path))
    files[1].unlink()
    with files[7].open("a") as file:
        print(json.dumps(json.loads(LINES[7]) | {"start_time": START}), file=file)
    os.utime(files[7], (START / 1000,) * 2)
    compress_log(tmp_path)
    found = search_audit_logs([str(tmp_path)], {"until": START + HOUR_MS}, 0)
    assert [it.count for it in (*found.deleted, *found.losses)] == [4, 17]


def test_idle_forwarder_lists_a_folder_once_and_still_sees_a_new_file(tmp_path, monkeypatch):
    listed, iterdir = [], Path.iterdir
    monkeypatch.setattr(Path, "iterdir", lambda path: listed.append(path) or iterdir(path))
    os.utime(tmp_path, (0, 0))
    for _ in range(3):
        assert not log_files.read_lines_after(str(tmp_path), None, 1)
    assert len(listed) == 1
    (tmp_path / FILE.name).write_bytes(LINES[0])
    assert log_files.read_lines_after(str(tmp_path), None, 1)


@pytest.fixture
def forecast(host, tmp_path, monkeypatch):
    """Return the warnings of `audit.kept` for a broker's daily MiB, the oldest first."""
    folder, config = tmp_path / "kafka", json.loads(Path(host.config).read_text())
    folder.mkdir()
    config["folders"]["kafka"] = str(folder)
    Path(host.config).write_text(json.dumps(config))
    monkeypatch.setattr(log_status, "_unit_uptime_s", lambda _: 1)
    monkeypatch.setattr(log_status, "search_audit_logs", lambda *_: filter_events((), {}, 0))

    def run(days, volume_gib=1000, **settings):
        for age, mib in enumerate(reversed(days)):
            path = folder / f"{log_files.log_file_name(1000 - age)}.gz"
            path.write_bytes(gzip.compress(LINES[0]))
            os.truncate(path, mib << 20)
            os.utime(path, (time.time() - (age + 0.5) * 86_400,) * 2)
        volume, warnings = SimpleNamespace(f_blocks=volume_gib, f_frsize=1 << 30), []
        monkeypatch.setattr(os, "statvfs", lambda _: volume)
        monkeypatch.setattr("pyinfra.logger.warning", warnings.append)
        declared = SimpleNamespace(
            hostname="a", settings=AuditSettings(**settings),
            services=[SimpleNamespace(service="kafka")],
        )  # fmt: skip
        result = evidence.check_retention(log_status.probe_audit_logs(host.config), declared)
        assert not result.findings and all(it[3:] in str(result.evidence) for it in warnings)
        return "".join(warnings)

    return run


def test_forecast_names_the_values_with_which_the_retention_period_fits(forecast):
    assert forecast([67] * 6).endswith("hold 137 days, not 365: set audit_keep_gib = 32")
    assert forecast([67] * 6, 100, keep_gib=32).endswith("365: enlarge the volume main to 320 GiB")
    assert not forecast([67] * 6, 320, keep_gib=32)


@pytest.mark.parametrize("quiet_days", range(9))
def test_installation_burst_causes_no_forecast(forecast, quiet_days):
    assert not forecast([900, 900, *[1] * quiet_days])
