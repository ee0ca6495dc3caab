"""The offset of a host's clock does not include the time that a call takes."""

import datetime
from types import SimpleNamespace

import pytest
from pyinfra.connectors.util import CommandOutput, OutputLine

from strongbox.engine import probes
from strongbox.engine.call_format import NEW_HOST, HostCallError
from strongbox.engine.host_calls import host_call
from strongbox.roles.tls import clock_offset
from strongbox.roles.tls.host.clock_probe import read_clock
from tests.support.hosts.call_replies import answer, call_locally

PROBE = clock_offset.LEAST_OFFSET.arguments["asked"]


def measure(monkeypatch, ahead, start_s=0, reply_s=0, has_python=True):
    """Return the measured offset and the number of commands, on a simulated clock."""
    now, commands = [1_800_000_000.0], []

    def read():
        commands.append(1)
        now[0] += start_s
        seconds = now[0] + ahead
        now[0] += reply_s
        return seconds

    def batch(*_):
        line = answer({"seconds": read()})[0]
        return PROBE.parse_result(line if has_python else NEW_HOST)

    def run(*_, **__):
        assert has_python
        return True, CommandOutput([OutputLine("stdout", it) for it in answer({"seconds": read()})])

    def date(_):
        return datetime.datetime.fromtimestamp(read(), datetime.UTC)

    host = SimpleNamespace(name="a", run_shell_command=run, get_fact=date)
    monkeypatch.setattr(probes, "state", SimpleNamespace(is_executing=False))
    monkeypatch.setattr(clock_offset, "time", SimpleNamespace(time=lambda: now[0]))
    monkeypatch.setattr(clock_offset, "get_cached_or_query", batch)
    monkeypatch.setattr(clock_offset, "inventory", SimpleNamespace(get_host=lambda _: host))
    return clock_offset.get_clock_offset("a", 5), len(commands)


@pytest.mark.parametrize(
    ("ahead", "start_s", "reply_s", "expected"),
    [
        (0, 0, 2, (0, 1)),
        (-6, 0, 0, (-6, 2)),
        (0, 600, 0, (0, 1)),
        (0, 600, 600, (0, 2)),
        (3600, 600, 0, (3600, 1)),
        (-3600, 0, 600, (-3600, 2)),
    ],
)
def test_call_latency_is_not_counted_as_clock_offset(
    monkeypatch, ahead, start_s, reply_s, expected
):
    assert measure(monkeypatch, ahead, start_s, reply_s) == expected


@pytest.mark.parametrize("ahead", [-3600, 0, 3600])
def test_the_clock_of_a_host_without_python_is_read_too(monkeypatch, ahead):
    assert measure(monkeypatch, ahead, has_python=False)[0] == ahead


def test_local_clock_measured_through_a_host_call_has_no_offset():
    asked = clock_offset.time.time()
    clock = call_locally(host_call(read_clock)).seconds
    assert clock_offset.offset_beyond_round_trip(clock, asked) == 0


def test_out_of_range_timestamp_from_a_host_is_an_error():
    assert isinstance(PROBE.parse_result(answer({"seconds": 1e300})[0]), HostCallError)
