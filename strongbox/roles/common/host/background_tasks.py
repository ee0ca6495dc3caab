"""Reads when each background task of this host last succeeded. Runs on the host."""

from __future__ import annotations

import re
import time
from dataclasses import dataclass
from pathlib import Path

from strongbox.services.host.disk_failures import DiskFailure, read_disk_failures
from strongbox.services.host.service_state import read_runtime_file, read_unit_properties

_JAVA_UNITS = ("kafka", "kafka-controller", "kafka-connect")
_THREADS = ("commit", "flush", "stores", "uses", "lists", "keys")
# The units that timers start, by the service that starts the timer.
_PERIODIC_UNITS = {"host-audit": "host-audit-keep", "host-metrics": "host-metrics-look"}


@dataclass(frozen=True)
class TaskState:
    """:param thread: its name in BackgroundTask.java; empty for a unit that a timer starts.
    :param age_s: since its last success or, without any, since it was due to begin.
    :param has_failed: it cannot succeed again before its service is restarted.
    :param error: that of its last attempt.
    """

    unit: str
    thread: str
    age_s: int
    has_failed: bool = False
    error: str = ""


@dataclass(frozen=True)
class HostTasks:
    """:param without_report: the running services that report no task.
    :param disk_failures: also those of services that do not run.
    """

    tasks: tuple[TaskState, ...] = ()
    without_report: tuple[str, ...] = ()
    disk_failures: tuple[DiskFailure, ...] = ()


def probe_background_tasks() -> HostTasks:
    """Return the tasks of the services that run, and the recorded failures of disks."""
    tasks, without_report = [], []
    for unit in _JAVA_UNITS:
        if read_unit_properties(unit, "ActiveState")["ActiveState"] == "active":
            threads = [state for name in _THREADS if (state := _read_thread(unit, name))]
            tasks += threads
            if not threads:
                without_report.append(unit)
    for service, unit in _PERIODIC_UNITS.items():
        states = _read_periodic_units(service, unit)
        if states and _is_of_earlier_release(unit):
            without_report.append(service)
        else:
            tasks += states
    return HostTasks(tuple(tasks), tuple(without_report), read_disk_failures())


def _read_thread(unit: str, name: str) -> TaskState | None:
    text = read_runtime_file(unit, f"task-{name}")
    found = re.match(r"(\d{1,12}) (running|failed) (.{0,300})", text)
    if not found:
        return None
    age_s = int(time.monotonic()) - int(found[1])
    return TaskState(unit, name, age_s, found[2] == "failed", found[3])


def _read_periodic_units(service: str, unit: str) -> list[TaskState]:
    """Return the state of a timer's unit, and of its instances for a shared host's services."""
    started = read_unit_properties(service, "ActiveState", "ActiveEnterTimestampMonotonic")
    if started["ActiveState"] != "active":
        return []
    running_s = time.monotonic() - int(started["ActiveEnterTimestampMonotonic"]) / 1e6
    dependencies = read_unit_properties(unit, "Wants")["Wants"]
    instances = re.findall(rf"({unit}@[\w-]+)\.service", dependencies)
    return [
        TaskState(name, "", int(min(running_s, _read_success_age(name))))
        for name in (unit, *instances)
    ]


def _is_of_earlier_release(unit: str) -> bool:
    """Return whether a timer's unit is installed, but lacks the command that records a success."""
    found = read_unit_properties(unit, "ExecStart", "ExecStartPost")
    return bool(found.get("ExecStart")) and not found.get("ExecStartPost")


def _read_success_age(unit: str) -> float:
    """Return the seconds since the unit copied /proc/uptime, as it does after each success."""
    found = re.match(r"\d{1,12}", read_runtime_file(unit, "succeeded"))
    uptime = float(Path("/proc/uptime").read_text().split()[0])
    return uptime - int(found[0]) if found else float("inf")
