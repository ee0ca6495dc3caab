"""`strongbox audit --last-activity` lists every principal, and says what it could not see."""

import json
import sys
from types import SimpleNamespace

import pytest
from click.testing import CliRunner

from strongbox.cli.audit import audit
from strongbox.engine.host_calls import host_call
from strongbox.roles.audit.host.last_activity import search_last_activity
from tests.support.hosts.call_replies import call_locally
from tests.support.roles.audit.events import FILE, LINES

START, READ = json.loads(LINES[0]), json.loads(LINES[2])
MARCH, DAY = 1_772_323_200_000, 86_400_000  # 2026-03-01


def read(name, day, **more):
    return READ | {"actor": {"user": {"name": name}}, "time": MARCH + int(day * DAY), **more}


@pytest.fixture
def run(tmp_path, monkeypatch):
    """Run the command on hosts, each given by its events or its error."""

    def search(name, events, wanted):
        if isinstance(events, Exception):
            return events
        (tmp_path / name).mkdir(exist_ok=True)
        with (tmp_path / name / "audit-20260301T000000Z.jsonl").open("w") as file:
            for number, event in enumerate(events, 1):
                server = {"dst_endpoint": {"hostname": name, "svc_name": "kafka"}}
                metadata = {"metadata": {"sequence": number} | event.get("log", {})}
                print(json.dumps(event | server | metadata), file=file)
        lines, found = call_locally(host_call(search_last_activity, [str(tmp_path / name)], wanted))
        found.lines = lines.decode().splitlines()
        return found

    def run(*words, **hosts):
        query = SimpleNamespace(
            fetch_last_activity=lambda _, wanted: {
                name: search(name, events, wanted) for name, events in hosts.items()
            }
        )
        monkeypatch.setitem(sys.modules, "strongbox.workflows.audit.host_queries", query)
        monkeypatch.setattr("strongbox.workflows.audit.host_queries", query, raising=False)
        (tmp_path / "inventory.py").touch()
        options = ["--last-activity", *words, "-i", str(tmp_path / "inventory.py")]
        return CliRunner().invoke(audit, options)

    return run


def rows(result):
    return [" ".join(line.split()[:3]) for line in result.stdout.splitlines()[1:]]


def test_quiet_application_is_listed_however_busy_the_others_are(run):
    busy = [read("busy", 2 + number / 5000) for number in range(5001)]
    result = run(a=[read("monthly", 0), *busy], b=[read("busy", 1), read("other", 1.5)])
    assert result.exit_code == 0
    assert rows(result) == [
        "2026-03-01 00:00:00 monthly", "2026-03-02 12:00:00 other", "2026-03-04 00:00:00 busy",
    ]  # fmt: skip
    assert "since 2026-03-02 00:00:00 UTC, when the log of b kafka begins" in result.stderr


def test_period_is_the_requested_one_if_all_logs_cover_it(run):
    result = run("--since", "2026-03-02", a=[read("gone", 0), read("here", 2)])
    assert rows(result) == ["2026-03-03 00:00:00 here"]
    assert "since 2026-03-02 00:00:00 UTC. " in result.stderr


def test_denial_hides_no_allowed_request_and_counted_requests_have_their_own_time(run):
    counted = read("shop", 1, count=9, start_time=MARCH, end_time=MARCH + DAY // 2)
    result = run(a=[counted, read("shop", 2, status_id=2)])
    assert rows(result) == ["2026-03-01 12:00:00 shop", "2026-03-03 00:00:00 shop"]


def test_requests_beyond_a_budget_count_as_activity(run):
    over = json.loads(LINES[7]) | {"actor": {"user": {"name": "shop"}}, "time": MARCH + DAY}
    over["unmapped"] |= {"loss": "budget", "budget": "data"}
    result = run(a=[read("shop", 0), over])
    assert rows(result) == ["2026-03-02 00:00:00 shop"]
    assert "counted, not listed" in result.stderr


def test_logins_to_the_host_are_left_out(run):
    result = run(a=[START, read("deploy", 1, log={"log_name": "host"})])
    assert result.exit_code == 0 and rows(result) == []


@pytest.mark.parametrize(
    "other", [OSError("no route to host"), [], [read("deploy", 1, log={"log_name": "host"})]]
)
def test_server_whose_log_was_not_read_makes_the_result_incomplete(run, other):
    result = run(a=[read("shop", 0)], b=other)
    assert result.exit_code == 1 and rows(result) == ["2026-03-01 00:00:00 shop"]
    assert "INCOMPLETE" in result.stderr and "covering" not in result.stderr


def test_limit_on_events_is_refused(run):
    result = run("--most", "5", a=[])
    assert result.exit_code and "leave out --most" in result.stderr


def test_export_is_searched_and_printed_as_logged():
    result = CliRunner().invoke(audit, ["--last-activity", "--json", "--file", str(FILE)])
    assert result.exit_code == 0
    assert result.stdout_bytes.splitlines(keepends=True) == [LINES[it] for it in (3, 4, 5, 6)]
