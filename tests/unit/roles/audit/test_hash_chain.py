"""Searching audit events and verifying their hash chain with `strongbox audit`."""

import gzip
import json
import random
import sys
from types import SimpleNamespace

import pytest
from click.testing import CliRunner

from strongbox.cli.audit import audit
from strongbox.roles.audit.host import search
from strongbox.roles.audit.host.event_fields import parse_event
from strongbox.roles.audit.host.hash_chain import ChainReport, verify_export_chains
from tests.support.roles.audit.events import FILE, LINES
from tests.support.verification.audit_chains import verify_folder_hash_chains


def show(*words, file=FILE):
    done = CliRunner().invoke(audit, ["--since", "2026-12-01", "--file", str(file), *words])
    return done.output


def check(path, lines):
    path.write_bytes(b"".join(lines))
    done = CliRunner().invoke(audit, ["check", str(path)])
    return done.exit_code, done.output


@pytest.mark.parametrize(
    ("words", "found"),
    [
        (
            ["--who", "billing"],
            ["logged in", "read topic orders ", "payments (1,204 times)"],
        ),
        (["--who", "alice"], ["alice as broker@cluster  DeleteTopics topic old"]),
        (["--who", "*@cluster", "--what", "old"], ["DeleteTopics topic old"]),
        (["--what", "pay*"], ["read topic orders, payments (1,204 times)"]),
        (["--what", "DeleteTopics"], ["topic old"]),
        (["--changes"], ["DeleteTopics topic old"]),
        (["--refused"], ["Invalid username", "refused: Fetch topic orders", "17 records are miss"]),
        (["--since", "2026-12-22T10:20", "--who", "billing"], ["(1,204 times)"]),
        (["--until", "2026-12-22T10:15:01"], ["started: counts every 900 s"]),
        (["--who", "nobody"], []),
    ],
)
def test_search_filters_select_the_matching_events(words, found):
    shown = [line for line in show(*words).splitlines() if line.startswith("2026")]
    assert len(shown) == len(found)
    assert all(text in line for text, line in zip(found, shown, strict=True))


def test_event_on_a_resource_prefix_matches_searches_for_topics_with_that_prefix():
    record = {"time": 1, "resources": [{"name": "ord*"}]}
    assert search.EventFilter(what="orders").matches(record)
    assert not search.EventFilter(what="payments").matches(record)


def test_client_id_cannot_attribute_an_applications_event_to_an_operator(tmp_path):
    line = next(line for line in LINES if b"cli-alice" in line)
    (tmp_path / "export").write_bytes(line.replace(b"broker@cluster", b"billing"))
    assert "billing  DeleteTopics" in show(file=tmp_path / "export")
    assert "DeleteTopics" not in show("--who", "alice", file=tmp_path / "export")


def test_result_limit_keeps_the_newest_events_and_counts_the_omitted():
    output = show("--most", "2")
    assert "17 records are missing" in output and "started" not in output
    assert "6 older events omitted" in output


def test_invalid_since_time_is_refused():
    assert "'yesterday' is not a valid time: use" in show("--since", "yesterday")


def test_intact_chain_verifies_when_shuffled_and_with_duplicates(tmp_path):
    mixed = [*LINES, *LINES[2:4]]
    random.Random(1).shuffle(mixed)
    code, output = check(tmp_path / "export", mixed)
    assert (code, "8 events" in output, "hash chain intact" in output) == (0, True, True)
    assert "17 lost" in output


def test_chain_verifies_without_its_oldest_events(tmp_path):
    assert check(tmp_path / "export", LINES[3:])[0] == 0


@pytest.mark.parametrize("number", range(1, len(LINES) - 1))
def test_missing_or_modified_event_breaks_the_chain(tmp_path, number):
    without = LINES[:number] + LINES[number + 1 :]
    changed = [*LINES]
    changed[number] = LINES[number].replace(b'"time":179793', b'"time":179792')
    for lines in (without, changed):
        code, output = check(tmp_path / "export", lines)
        assert code == 2
        assert f"before event {number + 2} at 2026-12-22" in output


@pytest.mark.parametrize(
    "wrapped",
    [
        lambda text: f"<110>1 2026-12-22T10:15:00Z kafka-1 kafka - - - {text}",
        lambda text: json.dumps({"preview": False, "result": {"_raw": text}}),
        lambda text: json.dumps({"_index": "audit", "_source": json.loads(text)}),
        lambda text: json.dumps({"_source": {"event": {"original": text}}}),
    ],
    ids=["syslog", "Splunk", "Elasticsearch", "Elastic"],
)
def test_events_wrapped_in_syslog_or_siem_envelopes_are_read(tmp_path, wrapped):
    lines = [f"{wrapped(line.decode().strip())}\n".encode() for line in LINES]
    assert check(tmp_path / "export", lines)[0] == 0
    assert "DeleteTopics topic old" in show("--who", "alice", file=tmp_path / "export")


@pytest.mark.parametrize("other", [OSError("no route to it"), ChainReport([], 0)])
def test_check_fails_for_an_unreachable_host_or_one_without_events(monkeypatch, tmp_path, other):
    hosts = {"one": verify_export_chains(map(parse_event, LINES), {}), "two": other}
    # The module itself would patch the standard library under the tests' own processes.
    asked = SimpleNamespace(check_host_chains=lambda inventory, checkpoints: hosts)
    monkeypatch.setitem(sys.modules, "strongbox.workflows.audit.host_queries", asked)
    monkeypatch.setattr("strongbox.workflows.audit.host_queries", asked, raising=False)
    (tmp_path / "inventory.py").touch()
    done = CliRunner().invoke(audit, ["check", "-i", str(tmp_path / "inventory.py")])
    assert done.exit_code == 1 and "hash chain intact" in done.output
    assert (
        "two: audit log could not be read: no route" in done.output
        or "two: no audit events" in done.output
    )


def test_check_reports_non_event_lines_and_empty_files(tmp_path):
    code, output = check(tmp_path / "export", [*LINES, b"hello\n", b'{"unmapped":{}}\n'])
    assert (code, "2 lines are not audit events" in output) == (2, True)
    code, output = check(tmp_path / "empty", [])
    assert (code, "no audit events found" in output) == (1, True)


def test_host_search_and_check_read_both_plain_and_compressed_files(tmp_path):
    (tmp_path / FILE.name).write_bytes(b"".join(LINES[4:]))
    with gzip.open(tmp_path / "audit-20261222T091500Z.jsonl.gz", "wb") as file:
        file.write(b"".join(LINES[:4]))
    (tmp_path / "audit-20261222T091500Z.jsonl.gz.new").write_bytes(b"half")
    found = search.search_audit_logs([str(tmp_path)], vars(search.EventFilter()), 3)
    assert found.lines == [line.decode().strip() for line in LINES[-3:]]
    assert found.left_out == 5
    (server,) = verify_folder_hash_chains([str(tmp_path)]).servers
    assert (server.count, server.broken) == (8, [])


def test_chain_stays_intact_while_an_event_is_being_written_or_a_file_compressed(tmp_path):
    (tmp_path / "audit-20261222T091500Z.jsonl").write_bytes(b"".join(LINES[:4]))
    with gzip.open(tmp_path / "audit-20261222T091500Z.jsonl.gz", "wb") as file:
        file.writelines(LINES[:4])
    (tmp_path / FILE.name).write_bytes(b"".join(LINES[4:]) + LINES[0][:50])
    found = verify_folder_hash_chains([str(tmp_path)])
    assert (found.strange, found.servers[0].count, found.servers[0].broken) == (0, 8, [])
    (tmp_path / FILE.name).write_bytes(b"".join(LINES[5:]))
    assert len(verify_folder_hash_chains([str(tmp_path)]).servers[0].broken) == 1


def test_file_compressed_after_listing_is_still_read(tmp_path):
    with gzip.open(tmp_path / f"{FILE.name}.gz", "wb") as file:
        file.writelines(LINES)
    assert [*search.read_log_lines([tmp_path / FILE.name])] == LINES
