"""Checks that the threads and timers that strongbox adds to a host still do their work."""

from __future__ import annotations

from strongbox.compliance.check_types import CheckResult, PassEvidence
from strongbox.engine.fact_cache import HostQuery, make_probe_query
from strongbox.roles.common.host._background_tasks import (
    HostTasks,
    TaskState,
    probe_background_tasks,
)

# Threads repeat their work every 15 seconds at most, and timers every five minutes.
_THREAD_LIMIT_S, _TIMER_LIMIT_S = 600, 1800
_PURPOSES = {
    "flush": "the periodic flush",
    "stores": "the reload of keystores and revocations",
    "uses": "the record of used ACLs",
    "host-audit-keep": "the retention of audit logs",
    "host-metrics-look": "the export of certificate expiry",
}


def make_tasks_probe() -> HostQuery[HostTasks]:
    return make_probe_query(probe_background_tasks, blank=HostTasks())


def evaluate_tasks(found: HostTasks) -> CheckResult:
    findings = [line for task in found.tasks if (line := _describe_problem(task))]
    unclear = [
        f"{unit} reports no background task, as it is still starting or an earlier release "
        "started it: run deploys/site.py"
        for unit in found.without_report
    ]
    names = ", ".join(f"{task.unit} {task.thread}".strip() for task in found.tasks)
    evidence = f"the last success of {names}" if names else "no service runs"
    return CheckResult(findings, PassEvidence(len(found.tasks), evidence), unclear)


def _describe_problem(task: TaskState) -> str:
    if task.thread:
        limit_s = _THREAD_LIMIT_S
        fix = f"read the service's server.log, remove the cause, and restart {task.unit}"
    else:
        limit_s = _TIMER_LIMIT_S
        fix = f"see journalctl -u {task.unit}, remove the cause, and run deploys/site.py"
    if not task.has_failed and task.age_s <= limit_s:
        return ""
    purpose = _PURPOSES.get(task.thread or task.unit.partition("@")[0], "a background task")
    state = "has failed" if task.has_failed else f"has not succeeded for {task.age_s // 60} minutes"
    cause = f" ({task.error})" if task.error else ""
    return f"{task.unit}: {purpose} {state}{cause}: {fix}"
