"""The steps of `strongbox prove`, on simulated hosts and on this machine."""

import os
import socket
import subprocess
from unittest.mock import Mock

import pytest

from strongbox.compliance.check_types import CheckOutcome
from strongbox.engine.call_format import HostCallError
from strongbox.engine.host_calls import CallCommand, host_call
from strongbox.workflows.verify import canary_crash_proof
from strongbox.workflows.verify.canary_crash_proof import CrashTestBroker
from strongbox.workflows.verify.host import canary_search, crash_steps
from tests.support.execution.speed import HANGS_S
from tests.support.hosts.call_replies import call_locally
from tests.support.hosts.simulated_calls import local_host
from tests.support.verification.checks import declared

HOSTS = {name: declared(name) for name in ("kafka1", "kafka2")}
REPLIES = {
    "capture_packets": canary_search.Capture(9, 0, True),
    "run_checked_script": [],
    "count_consumed_canaries": 200,
    "send_end_marker": None,
    "can_attach_to_broker": False,
    "run_broker_out_of_memory": 3,
    "search_files": canary_search.FileSearch([], [], 5, True),
    "search_disks": canary_search.DiskSearch({"/dev/vda": 0}, {}, 200),
}
needs_root = pytest.mark.skipif(os.geteuid() != 0, reason="needs root")


def is_ready() -> bool:
    raise NotImplementedError


def prove(monkeypatch, readiness, timeout_s=HANGS_S, ready=host_call(is_ready)):  # noqa: B008
    """Return the answers and all calls, when the brokers answer the polls with *readiness*."""
    calls, polls = [], iter(readiness)

    def reply(call):
        calls.append(call)
        name = call.function.__name__
        return REPLIES[name] if name in REPLIES else next(polls)

    monkeypatch.setattr(canary_crash_proof, "inventory", Mock(get_host=lambda _: local_host(reply)))
    monkeypatch.setattr(canary_crash_proof, "get_run_options", lambda: Mock(dry=False))
    monkeypatch.setattr(canary_crash_proof, "_POLL_S", 0)
    brokers = dict.fromkeys(HOSTS, CrashTestBroker(lambda: None, ready, timeout_s, ()))
    return canary_crash_proof.run_crash_tests(HOSTS, brokers), calls


def test_end_marker_reaches_a_name_whose_only_usable_address_is_ipv6(monkeypatch):
    with socket.socket(socket.AF_INET6, socket.SOCK_DGRAM) as receiver:
        receiver.bind(("::1", 0))
        receiver.settimeout(HANGS_S)
        unusable = (socket.AF_INET, socket.SOCK_DGRAM, 0, "", ("127.0.0.1", 0))
        found = [unusable, (socket.AF_INET6, socket.SOCK_DGRAM, 0, "", receiver.getsockname())]
        monkeypatch.setattr(socket, "getaddrinfo", lambda *_, **__: found)
        canary_search.send_end_marker(b"end", "localhost")
        assert receiver.recv(9) == b"end"
    del found[1]
    with pytest.raises(OSError, match="Invalid argument"):
        canary_search.send_end_marker(b"end", "localhost")


def test_canary_never_appears_in_a_command_line_that_sudo_logs(monkeypatch):
    answers, calls = prove(monkeypatch, [False, True] * 4)
    assert {item.outcome for item in answers} == {CheckOutcome.HOLDS}
    assert {call.function.__name__ for call in calls} == {*REPLIES, "is_ready"}
    *_, canary = next(it for it in calls if it.function is canary_search.search_disks).arguments
    assert not any(canary.decode() in CallCommand(call).get_raw_value() for call in calls)


@pytest.mark.parametrize(
    ("ready", "reply"),
    [(host_call(is_ready), False), ("false", {"status": 1, "stdout": "", "stderr": ""})],
    ids=["a call", "a shell command"],
)
def test_crash_test_stops_if_a_broker_does_not_get_back_in_sync(monkeypatch, ready, reply):
    answers, calls = prove(monkeypatch, [reply], 0, ready)
    assert sum(call.function is crash_steps.run_broker_out_of_memory for call in calls) == 1
    assert any("could not get the broker back in sync" in it.evidence[0] for it in answers)


def test_file_search_finds_the_canary_and_heap_dumps(tmp_path):
    (tmp_path / "log").write_text("a canary-1")
    (tmp_path / "journalctl").write_text("#!/bin/sh\n")
    (tmp_path / "journalctl").chmod(0o755)
    (tmp_path / "java_pid7.hprof").touch()
    call = host_call(canary_search.search_files, [str(tmp_path)], 3600, b"canary-1")
    found = call_locally(call, env={"PATH": f"{tmp_path}:{os.environ['PATH']}"})
    assert found == canary_search.FileSearch(
        [f"{tmp_path}/log"], [f"{tmp_path}/java_pid7.hprof"], 3, True
    )


def test_failing_script_reports_its_last_error_line():
    assert call_locally(host_call(crash_steps.run_checked_script, "cat", "a\nb")) == ["a", "b"]
    with pytest.raises(HostCallError, match=r"local: refused$"):
        call_locally(host_call(crash_steps.run_checked_script, "echo refused >&2; exit 1"))


@needs_root
def test_ptrace_attach_test_runs_as_the_given_user():
    with subprocess.Popen(["sleep", str(HANGS_S)]) as child:
        try:
            assert not call_locally(host_call(canary_search.can_user_attach, "nobody", child.pid))
            with pytest.raises(HostCallError, match="no-such-user"):
                call_locally(host_call(canary_search.can_user_attach, "no-such-user", child.pid))
        finally:
            child.kill()
