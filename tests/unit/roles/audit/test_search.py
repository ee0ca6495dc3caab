"""A search or check on the hosts reports which part of a log it could not read."""

import json
import os
import sys
from dataclasses import asdict
from types import SimpleNamespace

import pytest
from click.testing import CliRunner

from strongbox.cli.audit import audit
from strongbox.engine.host_calls import host_call
from strongbox.roles.audit.host import search
from strongbox.roles.audit.host.event_fields import EventLoss
from strongbox.roles.audit.host.hash_chain_writer import HashChainWriter
from tests.support.hosts.call_replies import call_locally
from tests.support.roles.audit.events import LINES
from tests.support.verification.audit_chains import verify_folder_hash_chains

TIMES = [json.loads(line)["time"] for line in LINES]


@pytest.fixture
def files(tmp_path):
    """A broker's log with one event in each file."""
    (tmp_path / "kafka").mkdir()
    paths = [tmp_path / f"kafka/audit-20261222T10150{at}Z.jsonl" for at in range(7)]
    for path, line, time in zip(paths, LINES, TIMES, strict=False):
        path.write_bytes(line)
        os.utime(path, (time / 1000 + 1,) * 2)
    return paths


@pytest.fixture
def run(tmp_path, monkeypatch, files):
    def run(*words, logs=("kafka",)):
        folders = [str(tmp_path / name) for name in logs]
        # The module itself would patch the standard library under the tests' own processes.
        asked = SimpleNamespace(
            search_host_logs=lambda _, wanted, most: {
                "a": search.search_audit_logs(folders, asdict(wanted), most)
            },
            check_host_chains=lambda _, checkpoints: {
                "a": verify_folder_hash_chains(folders, checkpoints)
            },
        )
        monkeypatch.setitem(sys.modules, "strongbox.workflows.audit.host_queries", asked)
        monkeypatch.setattr("strongbox.workflows.audit.host_queries", asked, raising=False)
        (tmp_path / "inventory.py").touch()
        done = CliRunner().invoke(audit, [*words, "-i", str(tmp_path / "inventory.py")])
        return done.exit_code, done.output

    return run


@pytest.mark.parametrize("words", [["--what", "salaries", "--since", "2026-01-01"], ["check"]])
@pytest.mark.parametrize("exists", [False, True])
def test_a_log_on_a_closed_volume_is_not_taken_for_an_empty_one(run, tmp_path, words, exists):
    assert run(*words)[0] == 0
    if exists:
        (tmp_path / "closed").mkdir()
    code, output = run(*words, logs=("kafka", "closed"))
    assert code == 1 and f"a: {tmp_path}/closed has no audit events" in output


@pytest.mark.parametrize(
    ("deleted", "since", "message"),
    [
        ([], "2026-01-01", ""),
        ([0, 1, 2], "2026-01-01", "3 events were lost before 2026-12-22 10:15:"),
        ([0, 1, 2], "2026-12-22T10:20", ""),
        ([2, 3], "2026-01-01", "2 events were lost between 2026-12-22 10:15:"),
    ],
)
def test_search_warns_if_log_files_of_the_searched_period_were_deleted(
    run, files, deleted, since, message
):
    for at in deleted:
        files[at].unlink()
    _, output = run("--what", "salaries", "--since", since)
    assert message in output and ("may be incomplete" in output) == bool(message)


def test_check_refuses_two_logs_with_the_same_name(run):
    code, output = run("check", logs=("kafka", "kafka"))
    assert code == 1 and "2 logs have this name" in output


def test_oversized_search_result_is_cut_to_the_newest_events_that_fit_in_a_reply(tmp_path):
    writer = HashChainWriter(str(tmp_path), "kafka1", 1)
    event = {"class_uid": 0, "activity_id": 99, "status_id": 1, "message": "\x9b" * 3500}
    writer.append([event | {"time": time} for time in range(5000)], "")
    call = host_call(search.search_exact_events, [str(tmp_path)], search.EventFilter(), 100_000)
    lines, found = call_locally(call)
    assert found.is_too_large and lines.count(b"\n") + found.left_out == 5000
    assert lines and writer.file.read_bytes().endswith(lines)


def test_truncated_search_result_says_how_to_get_the_remaining_events(run, monkeypatch):
    assert "raise --most" in run("--since", "2026-01-01", "--most", "1")[1]
    monkeypatch.setattr(search, "RESULT_BYTES", 2000)
    _, output = run("--since", "2026-01-01")
    assert "search for them with --until" in output and "--most" not in output


def test_result_limit_keeps_the_newest_events_across_all_logs_of_a_host(tmp_path, files):
    (tmp_path / "host").mkdir()
    (tmp_path / "host" / files[0].name).write_bytes(LINES[0])
    found = search.search_audit_logs([str(tmp_path / it) for it in ("kafka", "host")], {}, 1)
    assert json.loads(*found.lines)["time"] == TIMES[6]


def test_an_old_modification_time_hides_no_file(run, files):
    for path in files[:-1]:
        os.utime(path, (0, 0))
    assert "started" in run("--since", "2026-01-01")[1]


def test_search_by_operator_matches_losses_of_the_broker_principal():
    loss = EventLoss("a kafka", 1, 1, 2, "", "broker@cluster", is_gap=False)
    assert search.EventFilter(who="alice").could_match_lost_events(loss)
