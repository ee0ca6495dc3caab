"""Checks that the threads and timers that strongbox adds to a host still do their work."""

from __future__ import annotations

from strongbox.compliance.check_types import CheckResult, PassEvidence
from strongbox.engine.fact_cache import HostQuery, make_probe_query
from strongbox.roles.common.host.background_tasks import (
    HostTasks,
    TaskState,
    probe_background_tasks,
)
from strongbox.services.disk_failure_report import advise_on_disk_failure, describe_disk_failure

# Threads repeat their work every 15 seconds at most, and timers every five minutes.
_THREAD_LIMIT_S, _TIMER_LIMIT_S = 600, 1800
_PURPOSES = {
    "commit": "the flush before acknowledgements",
    "flush": "the periodic flush",
    "stores": "the reload of keystores and revocations",
    "uses": "the record of used ACLs",
    "lists": "the reading of the list of applications or operators",
    "keys": "the download of the identity provider's keys",
    "host-audit-keep": "the retention of audit logs",
    "host-metrics-look": "the export of certificate expiry",
}


def make_tasks_probe() -> HostQuery[HostTasks]:
    return make_probe_query(probe_background_tasks, on_new_host=HostTasks())


def evaluate_tasks(found: HostTasks) -> CheckResult:
    findings = [
        f"{describe_disk_failure(failure)}: {advise_on_disk_failure(failure)}"
        for failure in found.disk_failures
    ]
    findings += [line for task in found.tasks if (line := _describe_problem(task))]
    unknown = [
        f"{unit} reports no background task, as it is still starting or an earlier release "
        "started it: run `strongbox run site`"
        for unit in found.without_report
    ]
    names = ", ".join(f"{task.unit} {task.thread}".strip() for task in found.tasks)
    evidence = f"the last success of {names}" if names else "no service runs"
    return CheckResult(findings, PassEvidence(len(found.tasks), evidence), unknown)


def _describe_problem(task: TaskState) -> str:
    if task.thread:
        limit_s = _THREAD_LIMIT_S
        fix = "read the service's server.log, and remove the cause"
        if task.has_failed or not task.error:  # otherwise it tries again, and a start may fail
            fix += f"; then restart {task.unit}"
    else:
        limit_s = _TIMER_LIMIT_S
        fix = f"see journalctl -u {task.unit}, remove the cause, and run `strongbox run site`"
    if task.has_failed:
        state = "has failed"
    elif task.age_s > limit_s:
        state = f"has not succeeded for {task.age_s // 60} minutes"
    elif task.error:
        state = "fails"
    else:
        return ""
    purpose = _PURPOSES.get(task.thread or task.unit.partition("@")[0], "a background task")
    cause = f" ({task.error})" if task.error else ""
    return f"{task.unit}: {purpose} {state}{cause}: {fix}"
