"""How long a starting service is waited for, on a simulated clock."""

import os
from types import SimpleNamespace

import pytest

from strongbox.engine.host.probe_helpers import CallError
from strongbox.roles.kafka.host import broker_readiness
from strongbox.services.host import readiness
from strongbox.services.host.readiness import NotReadyError, StartWait, wait_until_ready
from strongbox.services.systemd_commands import start_unit_commands
from tests.support.hosts.call_replies import call_locally

WAIT = StartWait("kafka", 60, "look at the log")


class Service:
    """A fake service: each sleep takes 5 seconds, in which it uses ``ticks`` of CPU time."""

    def __init__(self, folder):
        self.folder, self.now, self.pid, self.used = folder, 0, 7, 0
        self.ticks, self.state, self.step = 200, "S", lambda: None
        self.reads = self.writes = 0  # bytes per second
        self.write_pid()

    def sleep(self, _):
        self.now += 5
        assert self.now < 2000, "it does not end"
        self.used += self.ticks
        before = self.pid
        self.step()
        if self.pid != before:
            self.write_pid()

    def write_pid(self):
        (self.folder / "pid").write_text(f"{self.pid}\n")

    def locate(self, path):
        """Update the process's files in the fake /proc, and return the one with this path."""
        stat = self.folder / f"proc/{self.pid}/stat"
        stat.parent.mkdir(parents=True, exist_ok=True)
        counts = f"read_bytes: {self.reads * self.now}\nwrite_bytes: {self.writes * self.now}\n"
        stat.with_name("io").write_text(counts)
        stat.write_text(
            f"{self.pid} (java (x) y) {self.state} 1 1 1 0 -1 0 0 0 0 0 {self.used} 0 0"
        )
        return self.folder / path.lstrip("/")

    def error(self, is_ready=lambda: False):
        with pytest.raises(CallError) as raised:
            wait_until_ready(WAIT, is_ready)
        return str(raised.value)


@pytest.fixture
def service(tmp_path, monkeypatch):
    """A service whose state is read by running a fake systemctl."""
    made = Service(tmp_path)
    (tmp_path / "systemctl").write_text(
        f"#!/bin/sh\ncd {tmp_path}; if [ $1 = show ]; then cat pid; else test -e failed; fi\n"
    )
    (tmp_path / "systemctl").chmod(0o755)
    monkeypatch.setenv("PATH", f"{tmp_path}:{os.environ['PATH']}")
    clock = SimpleNamespace(monotonic=lambda: made.now, sleep=made.sleep)
    monkeypatch.setattr(readiness, "time", clock)
    monkeypatch.setattr(readiness, "Path", made.locate)
    return made


@pytest.fixture
def without_systemctl(service, monkeypatch):
    """For long waits: calls give the answers, in place of hundreds of processes."""
    monkeypatch.setattr(readiness, "_has_unit_failed", lambda _: False)
    monkeypatch.setattr(readiness, "command_stdout", lambda *_: f"{service.pid}\n")


def test_wait_for_an_unready_service_without_cpu_activity_ends_at_the_timeout(service):
    service.ticks = 50
    seen = "(last seen: its process runs, and is nearly idle)"
    assert service.error().endswith(
        f": kafka did not come back within 60 s {seen}: look at the log"
    )
    assert 60 <= service.now < 70


def test_a_frozen_process_is_reported_with_the_fix(service):
    service.ticks, service.state = 0, "T"
    why = "as it is frozen (systemctl kill --signal CONT kafka)"
    assert f"kafka did not come back within 60 s, {why}: look at the log" in service.error()


@pytest.mark.usefixtures("without_systemctl")
def test_a_busy_process_is_waited_for_after_the_timeout(service):
    wait_until_ready(WAIT, lambda: service.now >= 300)
    assert service.now == 300


@pytest.mark.parametrize(
    ("change", "least", "most"),
    [
        (lambda _: {}, 360, 370),
        (lambda it: {"pid": it.pid + 1, "used": 300 * it.now}, 60, 70),
        (lambda it: {"ticks": 200 * (it.now < 200)}, 200, 250),
    ],
    ids=["always busy", "crash loop", "becomes idle"],
)
@pytest.mark.usefixtures("without_systemctl")
def test_wait_for_a_busy_or_restarting_process_has_an_upper_limit(service, change, least, most):
    service.step = lambda: vars(service).update(change(service))
    assert "did not come back" in service.error()
    assert least <= service.now <= most < WAIT.longest_s


@pytest.mark.parametrize(("until", "least", "most"), [(150, 210, 220), (900, 960, 970)])
@pytest.mark.usefixtures("without_systemctl")
def test_wait_continues_while_work_decreases_and_says_what_is_left(service, until, least, most):
    def check():
        remaining = 1000 - min(service.now, until)
        raise NotReadyError(f"{remaining} are left", remaining)

    service.ticks = 0
    assert f"(last seen: {1000 - until} are left; " in service.error(check)
    assert least <= service.now <= most


@pytest.mark.usefixtures("without_systemctl")
def test_a_process_that_reads_its_disk_is_waited_for_without_a_limit(service):
    service.ticks, service.reads = 50, 1 << 20
    wait_until_ready(WAIT, lambda: service.now >= 600)
    assert service.now == 600


@pytest.mark.parametrize("fault", ["slow crash loop", "only logs", "only serves other partitions"])
@pytest.mark.usefixtures("without_systemctl")
def test_disk_activity_that_leads_nowhere_has_an_upper_limit(service, fault):
    def check():
        raise NotReadyError("", 1 if "serves" in fault else None)

    service.reads, service.writes = 0 if "logs" in fault else 1 << 20, 1 << 20
    if "crash" in fault:
        service.step = lambda: setattr(service, "pid", 7 + service.now // 100)
    assert "did not come back" in service.error(check)
    assert service.now <= 460


@pytest.mark.parametrize("serving", [["INTERNAL"], ["INTERNAL", "CLIENT"]], ids=" and ".join)
@pytest.mark.usefixtures("without_systemctl")
def test_a_brokers_reads_are_progress_only_until_it_serves(service, monkeypatch, serving):
    """Its CLIENT listener fails, or it is not reported as live, while its peers cause reads."""

    def are_serving(listeners):
        return service.now >= 600 and {*listeners} <= {*serving}

    monkeypatch.setattr(broker_readiness, "are_listeners_serving", are_serving)
    monkeypatch.setattr(broker_readiness, "count_isrs_to_join", lambda _: None)
    service.reads = 1 << 20
    with pytest.raises(CallError, match="did not come back within 960 s"):
        broker_readiness.wait_until_broker_ready(WAIT, ["INTERNAL", "CLIENT"], None)


@pytest.mark.usefixtures("without_systemctl")
def test_wait_continues_while_one_large_partition_is_copied(service):
    def check():
        raise NotReadyError("1 is left", 1, lambda: min(service.now, 600))

    service.ticks = 0
    with pytest.raises(CallError) as raised:
        wait_until_ready(StartWait("kafka", 60, "", "kafka_start_timeout_s"), check)
    raised.match("within 660 s .*; no progress for 60 s, and kafka_start_timeout_s is 60:")


def test_timeout_names_a_crash_loop(service):
    service.step = lambda: setattr(service, "pid", service.pid + 1)
    assert "(last seen: systemd has restarted it meanwhile)" in service.error()


def test_a_failed_unit_is_not_waited_for(service):
    (service.folder / "failed").touch()
    assert service.error().endswith(": kafka has failed: look at the log")
    assert service.now == 0


@pytest.mark.usefixtures("without_systemctl")
def test_a_check_that_raises_counts_as_not_ready(service):
    assert "did not come back" in service.error(lambda: {}["answer"])


def test_a_unit_without_a_process_fails_at_the_timeout(service):
    (service.folder / "systemctl").write_text('#!/bin/sh\necho 0; [ "$1" = show ]\n')
    assert "did not come back" in service.error()
    assert 60 <= service.now < 70


def test_a_shell_command_is_repeated_until_it_succeeds(service):
    tries = service.folder / "tries"
    ready = f"echo x >>{tries}; [ $(wc -l <{tries}) = 3 ]"
    _, wait = start_unit_commands("kafka", "start", ready, 60, "")
    call_locally(*wait.calls)
    assert tries.read_text() == "x\n" * 3


def test_a_check_that_hangs_is_ended(service, monkeypatch):
    monkeypatch.setattr(readiness, "_READY_TRY_S", 1)
    (service.folder / "failed").touch()
    with pytest.raises(CallError, match="has failed"):
        readiness.wait_until_command_succeeds(WAIT, "exec sleep 600")
