"""The check service.tasks, from the files and unit properties of a simulated host."""

from pathlib import Path
from types import SimpleNamespace

import pytest

from strongbox.roles.common.background_tasks import evaluate_tasks
from strongbox.roles.common.host import background_tasks
from strongbox.services.host.disk_failures import DiskFailure

_NOW = 100_000
_ADDITIONAL_UNIT = "host-audit-keep@kafka-controller"


@pytest.fixture
def host(monkeypatch, tmp_path):
    """A broker whose services were started a day ago, and whose tasks have just succeeded."""
    files = {("kafka", f"task-{name}"): f"{_NOW} running \n" for name in ("flush", "stores")}
    files |= {
        (unit, "succeeded"): f"{_NOW}.00 7.00\n"
        for unit in ("host-audit-keep", _ADDITIONAL_UNIT, "host-metrics-look")
    }
    started = dict.fromkeys(("kafka", "host-audit", "host-metrics"), _NOW - 86_400)
    outdated, failures = set(), []

    def read_properties(unit, *_):
        return {
            "ActiveState": "active" if unit in started else "inactive",
            "ActiveEnterTimestampMonotonic": str(started.get(unit, 0) * 10**6),
            "Wants": f"{_ADDITIONAL_UNIT}.service",
            "ExecStart": "{ path=/usr/bin/python3 }",
            **({} if unit in outdated else {"ExecStartPost": "{ path=/bin/sh }"}),
        }

    (tmp_path / "uptime").write_text(f"{_NOW}.50 7.00\n")
    for name, value in {
        "read_unit_properties": read_properties,
        "read_runtime_file": lambda *key: files.get(key, ""),
        "read_disk_failures": lambda: tuple(failures),
        "time": SimpleNamespace(monotonic=lambda: _NOW),
        "Path": lambda path: tmp_path / Path(path).name,
    }.items():
        monkeypatch.setattr(background_tasks, name, value)
    return SimpleNamespace(files=files, started=started, outdated=outdated, failures=failures)


def check():
    return evaluate_tasks(background_tasks.probe_background_tasks())


def test_tasks_that_succeed_pass(host):
    result = check()
    assert (result.findings, result.unknown, result.evidence.count) == ([], [], 5)


@pytest.mark.parametrize(
    ("file", "text", "finding"),
    [
        (("kafka", "task-flush"), f"{_NOW} failed its thread has stopped",
         "kafka: the periodic flush has failed (its thread has stopped)"),
        (("kafka", "task-flush"), f"{_NOW - 660} running ",
         "kafka: the periodic flush has not succeeded for 11 minutes"),
        (("kafka", "task-commit"), f"{_NOW - 660} running ",
         "kafka: the flush before acknowledgements has not succeeded for 11 minutes"),
        (("kafka", "task-uses"), f"{_NOW - 660} running disk full",
         "kafka: the record of used ACLs has not succeeded for 11 minutes (disk full)"),
        *(
            (("kafka", f"task-{name}"), f"{_NOW} running damaged", f"kafka: {what} fails (damaged)")
            for name, what in {
                "stores": "the reload of keystores and revocations",
                "lists": "the reading of the list of applications or operators",
                "keys": "the download of the identity provider's keys",
            }.items()
        ),
        ((_ADDITIONAL_UNIT, "succeeded"), f"{_NOW - 1860}.00 7.00",
         f"{_ADDITIONAL_UNIT}: the retention of audit logs has not succeeded for 31 minutes"),
        (("host-metrics-look", "succeeded"), "",
         "host-metrics-look: the export of certificate expiry has not succeeded for 1440 minutes"),
    ],
)  # fmt: skip
def test_a_failed_or_stalled_task_is_a_finding(host, file, text, finding):
    host.files[file] = text
    (line,) = check().findings
    assert line.startswith(f"{finding}: ")


def test_a_slow_thread_or_a_timer_that_has_just_begun_is_no_finding(host):
    host.files["kafka", "task-stores"] = f"{_NOW - 300} running "
    del host.files["host-metrics-look", "succeeded"]
    host.started["host-metrics"] = _NOW - 900
    assert check().findings == []


def test_a_failed_disk_is_a_finding_also_while_its_service_is_down(host):
    host.failures.append(DiskFailure("kafka", "a.prom", "/a", "/dev/b", "Input/output error", 60))
    host.started.clear()
    (line,) = check().findings
    assert line.startswith("kafka had an I/O error on the disk of /a (/dev/b) at 1970-01-01 00:01")
    assert "Input/output error: replace the disk" in line
    assert line.endswith("sudo rm /var/lib/strongbox-kafka/a.prom")


def test_a_hung_disk_is_a_finding_that_needs_no_acknowledgement(host):
    host.failures.append(DiskFailure("kafka", "hung.prom", "/a", "/dev/b", is_hung=True))
    (line,) = check().findings
    assert line.startswith("kafka serves no clients, as a flush hangs on the disk of /a (/dev/b)")
    assert "returns by itself" in line and "sudo rm" not in line


def test_a_service_that_reports_no_task_is_unknown(host):
    host.started["kafka-connect"] = 0
    (line,) = check().unknown
    assert line.startswith("kafka-connect reports no background task")


def test_a_timer_of_an_earlier_release_is_unknown(host):
    del host.files["host-metrics-look", "succeeded"]
    host.outdated.add("host-metrics-look")
    result = check()
    (line,) = result.unknown
    assert not result.findings and line.startswith("host-metrics reports no background task")


def test_a_host_without_running_services_does_not_pass(host):
    host.started.clear()
    assert not check().evidence
