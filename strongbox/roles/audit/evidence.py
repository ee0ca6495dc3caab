"""The checks of the audit log: whether it is written, intact, delivered and retained."""

from __future__ import annotations

import math
import re
import shlex
import time
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field, replace

from pyinfra import inventory, logger

from strongbox.compliance.check_types import (
    AUDIT_RESET_PREFIX,
    CheckResult,
    InspectionError,
    PassEvidence,
)
from strongbox.compliance.log_growth import HEADROOM, estimate_daily_bytes
from strongbox.engine import fact_cache
from strongbox.engine.current_host import require_fact
from strongbox.engine.fact_cache import get_cached_or_query
from strongbox.operator_io.secret_source import (
    SecretError,
    find_command_problem,
    run_secret_command,
)
from strongbox.protocol.operator_attribution import current_operator_deploy_tag
from strongbox.protocol.polling import poll
from strongbox.roles.audit import event_format
from strongbox.roles.audit.chain_comparison import ChainComparison, compare_chains
from strongbox.roles.audit.checkpoints import ChainBaseline, Checkpoint, checkpoints_by_log
from strongbox.roles.audit.files import CONFIG, AuditHost
from strongbox.roles.audit.host.event_fields import JOURNAL_GAP
from strongbox.roles.audit.host.hash_chain import ChainReport
from strongbox.roles.audit.host.hash_chain_writer import HOST_PART
from strongbox.roles.audit.host.log_files import PRUNED_ABOVE
from strongbox.roles.audit.host.log_status import (
    LOSS_DAYS,
    AuditLogStatus,
    LogGrowth,
    compute_period_start,
    probe_audit_logs,
    probe_test_event_delivery,
    random_test_line_marker,
)
from strongbox.roles.audit.host.retention import SERVICE_PART
from strongbox.roles.audit.operations import make_forwarder_probe
from strongbox.roles.audit.remote_chain import verify_readable_part

LATE_S = 300
_DELIVERY_TIMEOUT_S = 30
_SEARCH_TIMEOUT_S = 60
_SEARCH_PAUSE_S = 2
_DAY_S = 86_400
#: How far back chains are checked, unless the last report is older.
CHAIN_DAYS = 7
_READ_LIMIT_S = 3600
# For all logs of a host. One that sends events forever must not hold up the report on the others.
_CHAIN_LIMIT_S = 2 * 3600
# A line in the baseline of `audit.written`: a reported loss, with the time of its end.
_OPEN_LOSS = re.compile(r"open loss (\d{1,15}): (.*)", re.DOTALL)
_MOST_OPEN_LOSSES = 20
# Another: the host's time when its logs were last searched for losses.
_SEARCHED = re.compile(r"losses searched up to (\d{1,15})")
_MOST_KEEP_GIB = 1000

#: The result of verifying each of a host's logs, by its service's name or ``host``.
Chains = Mapping[str, ChainReport]


def inspect_logs(
    name: str, checkpoints: Sequence[Checkpoint], written: Sequence[str] = ()
) -> AuditLogStatus:
    """Probe a host's audit logs. The result is cached for all checks.

    :param written: the baseline of `audit.written`.
    """
    probe = make_logs_probe(checkpoints, written)
    return require_fact(get_cached_or_query(probe, name), "the audit log")


def make_logs_probe(
    checkpoints: Sequence[Checkpoint], written: Sequence[str] = ()
) -> fact_cache.HostQuery[AuditLogStatus]:
    on_new_host = AuditLogStatus(silent=False, waits_s=0, reason="", kept_s=None)
    searched_ms = _find_last_search(checkpoints, written)
    return fact_cache.make_probe_query(
        probe_audit_logs, CONFIG, searched_ms, on_new_host=on_new_host, limit_s=_READ_LIMIT_S
    )


def _find_last_search(checkpoints: Sequence[Checkpoint], written: Sequence[str]) -> int:
    """Return the time up to which losses have been reported; 0 without an earlier report."""
    marks = (int(match[1]) for match in map(_SEARCHED.fullmatch, written) if match)
    return min(filter(None, (*marks, _oldest_time(checkpoints))), default=0)


def postpone_loss_search(checkpoints: Sequence[Checkpoint], written: Sequence[str]) -> list[str]:
    """Return the baseline of `audit.written` after a failed probe, as the checkpoints move on."""
    since = _find_last_search(checkpoints, written) or compute_period_start(LOSS_DAYS, 0)
    return [
        *(line for line in written if not _SEARCHED.fullmatch(line)),
        _format_search_time(since),
    ]


def _format_search_time(time_ms: int) -> str:
    return f"losses searched up to {time_ms}"


def verify_recent_chains(
    name: str, host: AuditHost, checkpoints: Sequence[Checkpoint], failing_since: int | None = None
) -> Chains:
    """Fetch the recent events of a host's logs, back to their checkpoints, and verify them here.

    :param failing_since: see `ChainBaseline`.
    """
    since, began = _compute_read_start(checkpoints, failing_since), time.monotonic()

    def verify(folders: Mapping[str, str]) -> dict[str, ChainReport]:
        target, known = inventory.get_host(name), checkpoints_by_log(checkpoints)
        return {
            unit: verify_readable_part(target, folder, known, since, _CHAIN_LIMIT_S, began)
            for unit, folder in folders.items()
            if folder
        }

    running = {service.service: service.records for service in host.services if not service.is_idle}
    chains = verify({"host": host.host_log_folder, **running})
    compared = {server.compared_as for log in chains.values() for server in log.servers}
    is_partial = any(log.unread for log in chains.values())
    if is_partial or all(item.log in compared for item in checkpoints):
        return chains
    # The previous report may have a checkpoint of a service that no longer runs here.
    idle = {service.service: service.records for service in host.services if service.is_idle}
    left = verify({**idle, **host.former_records})
    return chains | {
        unit: log for unit, log in left.items() if log.servers or log.strange or log.unread
    }


def has_older_events(chains: Chains) -> bool:
    """Return whether a log began before the events that were read."""
    starts = (chain.oldest for log in chains.values() for chain in log.servers)
    return any(sequence > 1 for _, sequence in starts)


def _compute_read_start(checkpoints: Sequence[Checkpoint], failing_since: int | None) -> int:
    start = max(0, compute_period_start(CHAIN_DAYS, _oldest_time(checkpoints)))
    return start if failing_since is None else min(start, failing_since)


def _oldest_time(checkpoints: Sequence[Checkpoint]) -> int:
    return min((item.time for item in checkpoints), default=0)


def check_log_written(
    seen: AuditLogStatus,
    name: str,
    host: AuditHost,
    accepted: Sequence[str] = (),
    is_reset: bool = False,
) -> CheckResult:
    """Check that the forwarder runs, and that the host and its services log events without
    losses.

    A loss stays a finding until a reset accepts it, or it is older than ``audit_keep_days``.

    :param accepted: the baseline: the open losses, and those that a reset has accepted. A new host
        with old volumes has a gap, as the journal stayed on the old root disk.
    :param is_reset: this verification has reset the host's checkpoints, and recorded why.
    """
    status = seen
    findings = _find_forwarder_problems(status, name, host)
    findings += [
        f"{unit} has written no audit event since it started, or for two periods "
        f"(audit_period_s): see journalctl -u {unit}, and check that the volume has space"
        for unit in _select_services(host, is_main=status.silent, others=status.further_silent)
    ]
    unknowns = [
        f"{unit} is not running, so it writes no audit events"
        for unit in _select_services(host, is_main=status.is_stopped, others=status.further_stopped)
    ]
    losses = _assess_losses(status, name, host, accepted, is_reset=is_reset)
    findings += losses.findings
    text = f"a test event was logged, and no log reports {'another' if losses.exempt else 'a'} loss"
    result = CheckResult(findings, PassEvidence(status.logs, text), unknowns, losses.exempt)
    baseline = losses.format_baseline(status.searched_ms)
    return replace(result, baseline=baseline) if baseline or accepted else result


def _find_forwarder_problems(status: AuditLogStatus, name: str, host: AuditHost) -> list[str]:
    """Return a finding if the forwarder is stopped or outdated, or did not log the test event."""
    probe = make_forwarder_probe(host)
    is_current = require_fact(get_cached_or_query(probe, name), "the audit forwarder's state")
    if not is_current:
        return ["host-audit.service is not running as declared: run `strongbox run site`"]
    return [status.unlogged] if status.unlogged else []


def _select_services(host: AuditHost, *, is_main: bool, others: Collection[str]) -> list[str]:
    """Return the declared services that a host's reply names, except idle ones.

    :param is_main: whether the reply names the host's main service.
    :param others: the additional services that it names.
    """
    units = [host.service] if is_main else []
    for additional in host.other_services:
        if not additional.is_idle and additional.service in others:
            units.append(additional.service)
    return units


@dataclass
class _LossAssessment:
    """The losses of audit events on one host, sorted into open and exempt ones.

    :param accepted: the identifiers of the losses that a reset has accepted.
    :param open_losses: the time at which each open loss ended, by its line.
    """

    findings: list[str] = field(default_factory=list)
    exempt: list[str] = field(default_factory=list)
    accepted: list[str] = field(default_factory=list)
    open_losses: dict[str, int] = field(default_factory=dict)

    def format_baseline(self, searched_ms: int) -> list[str]:
        """Return the lines that the next verification inherits."""
        oldest_first = sorted((end, line) for line, end in self.open_losses.items())
        baseline = [*self.accepted]
        baseline += [f"open loss {end}: {line}" for end, line in oldest_first[-_MOST_OPEN_LOSSES:]]
        if searched_ms:
            baseline.append(_format_search_time(searched_ms))
        return baseline


def _assess_losses(
    status: AuditLogStatus, name: str, host: AuditHost, baseline: Sequence[str], *, is_reset: bool
) -> _LossAssessment:
    """Assess the losses that the logs report now, then those that only the baseline still has."""
    assessment = _LossAssessment()
    earlier = _parse_open_losses(baseline, host)
    recent_ms = (time.time() - LOSS_DAYS * _DAY_S) * 1000
    for loss in status.losses:
        line = event_format.describe_event_loss(loss)
        earlier.pop(line, None)
        is_resettable = JOURNAL_GAP in loss.reason or loss.end < recent_ms
        if host.replaces and loss.is_on_old_host:
            assessment.exempt.append(f"volumes_host = {host.replaces!r}: {line}")
        elif event_format.is_loss_accepted(loss, baseline) or (is_reset and is_resettable):
            assessment.exempt.append(f"audit_reset has accepted: {line}")
            assessment.accepted.append(event_format.identify_event_loss(loss))
        else:
            assessment.findings.append(f"{line}: see `strongbox help audit`")
            assessment.open_losses[line] = loss.end
    for line, end in earlier.items():
        if is_reset:
            assessment.exempt.append(f"audit_reset has accepted: {line}")
        else:
            assessment.findings.append(
                f"{line}, as reported earlier: once you know the cause, accept it with `strongbox "
                f"run verify --audit-reset {shlex.quote(name)} --audit-reset-reason REASON`"
            )
            assessment.open_losses[line] = end
    return assessment


def _parse_open_losses(baseline: Sequence[str], host: AuditHost) -> dict[str, int]:
    """Return the end of each reported loss that the retention period still covers, by its line."""
    return {
        match[2]: int(match[1])
        for match in filter(None, map(_OPEN_LOSS.fullmatch, baseline))
        if int(match[1]) / 1000 > time.time() - host.settings.keep_days * _DAY_S
    }


def _compare(chains: Chains, baseline: ChainBaseline, host: AuditHost) -> ChainComparison:
    return compare_chains(chains, baseline, (time.time() - host.settings.keep_days * _DAY_S) * 1000)


def check_against_baseline(
    name: str, host: AuditHost, chains: Chains, baseline: ChainBaseline
) -> CheckResult:
    """Check the hash chains against their baseline. The result has the next one."""
    comparison, unmatched = _compare(chains, baseline, host), []
    # One reading compares one checkpoint of each log.
    newest = {item.log: item for item in baseline.checkpoints}
    for item in (item for item in baseline.checkpoints if item != newest[item.log]):
        again = verify_recent_chains(name, host, [item], baseline.failing_since)
        other = _compare(again, replace(baseline, checkpoints=[item]), host)
        comparison.findings += [line for line in other.findings if line not in comparison.findings]
        comparison.unknowns += [line for line in other.unknowns if line not in comparison.unknowns]
        unmatched += [item] if comparison.findings or comparison.unknowns else []
    following = replace(baseline, checkpoints=[*unmatched, *comparison.checkpoints.values()])
    if comparison.findings:
        start = _compute_read_start(baseline.checkpoints, baseline.failing_since)
        kept = [*following.checkpoints]
        if baseline.failing_since is None:
            # Rewriting the events after a checkpoint must not pass for repairing a break in them.
            kept += (checkpoint for checkpoint in comparison.ends if checkpoint not in kept)
        following = replace(following, checkpoints=kept, failing_since=start)
    elif not comparison.unknowns:
        following = replace(following, failing_since=None, accepted=comparison.defects)
    return replace(comparison.as_result(), baseline=following.as_lines())


def reset_baseline(name: str, host: AuditHost, before: CheckResult) -> CheckResult:
    """Accept a host's logs as they are now, and record who did so, why, and what that dismissed.

    :param before: the result without the reset, which stands if not all logs can be accepted.
    """
    chains = verify_recent_chains(name, host, ())
    accepted = _compare(chains, ChainBaseline(), host).defects
    result = check_against_baseline(name, host, chains, ChainBaseline(accepted=accepted))
    if result.unknown:
        fix = "the checkpoints were not reset: repeat that once the host's services log events"
        return replace(before, unknown=[f"{line}, so {fix}" for line in result.unknown])
    if result.findings:
        problem = (
            "a log has too many breaks to list, so the checkpoints were not reset: repeat that "
            f"once the breaks are more than {CHAIN_DAYS} days old"
        )
        return replace(before, unknown=[*before.unknown, problem])
    operator = current_operator_deploy_tag().partition(":")[0] or "unknown"
    record = f"{AUDIT_RESET_PREFIX}{operator}: {host.settings.reset_reason.strip()}"
    dismissed = "; ".join([*before.findings, *before.unknown]) or "no finding"
    evidence = f"{result.evidence}. The reset dismissed: {dismissed}"
    return replace(result, evidence=evidence, exemptions=[record, *result.exemptions])


def check_delivery_lag(seen: AuditLogStatus, host: AuditHost) -> CheckResult:
    """Check that no event has waited longer than `LATE_S` for delivery to the SIEM."""
    late = (
        f"an audit event from {seen.waits_s / 60:.0f} minutes ago has not been delivered: "
        f"{seen.reason or 'see journalctl -u host-audit'}"
    )
    text = f"no event has waited more than {LATE_S // 60} minutes for {host.settings.siem}"
    return CheckResult([late] if seen.waits_s > LATE_S else [], PassEvidence(seen.logs, text))


def check_test_event_arrives(name: str, host: AuditHost) -> CheckResult:
    """Log a test event on the host, and check that it reaches the SIEM."""
    mark, siem = random_test_line_marker(), host.settings.siem
    probe = fact_cache.make_probe_query(
        probe_test_event_delivery,
        CONFIG,
        mark,
        _DELIVERY_TIMEOUT_S,
        on_new_host="no test event was logged",
    )
    if problem := require_fact(
        get_cached_or_query(probe, name), "the delivery status of the test event"
    ):
        return CheckResult([problem], "")
    if host.settings.found:
        found = PassEvidence(1, f"audit_found finds the test event that was sent to {siem}")
        return CheckResult(_search_siem_for_test_event(host.settings.found, mark), found)
    if siem.startswith("syslog:"):
        raise InspectionError(
            "syslog does not acknowledge delivery: set audit_found to a command that searches the "
            "SIEM for an event"
        )
    return CheckResult([], PassEvidence(1, f"{siem} acknowledged the test event"))


def _search_siem_for_test_event(command: Sequence[str], mark: str) -> list[str]:
    """Poll the ``audit_found`` command until it finds the test event; return a finding on timeout.

    A SIEM may take a while to index an event, and the command may fail until then.
    """
    if problem := find_command_problem(command):
        raise InspectionError(f"audit_found {problem}")
    argv = tuple(word.replace("{id}", mark) for word in command)
    last_error = ""
    for _ in poll(_SEARCH_TIMEOUT_S, _SEARCH_PAUSE_S):
        try:
            if mark.encode() in run_secret_command(argv, "audit_found"):
                return []
            last_error = ""
        except SecretError as error:
            last_error = str(error)
    if last_error:
        raise InspectionError(last_error)
    return [f"the test event {mark} was sent, but audit_found does not find it in the SIEM"]


def check_retention(
    seen: AuditLogStatus, host: AuditHost, chains: Chains | None = None
) -> CheckResult:
    """Check that the audit log has had space for the declared retention period.

    :param chains: one that begins within `CHAIN_DAYS` shows a deletion, whatever the host reports.
    """
    starts = [server.oldest for log in (chains or {}).values() for server in log.servers]
    ages_s = [time.time() - time_ms / 1000 for time_ms, sequence in starts if sequence > 1]
    reported = [] if seen.kept_s is None else [seen.kept_s]
    kept_s = min([*reported, *(age for age in ages_s if age < CHAIN_DAYS * _DAY_S)], default=None)
    days, forecasts = host.settings.keep_days, _forecast_early_deletion(seen, host)
    if kept_s is not None and kept_s <= (days - 1) * _DAY_S:
        short = (
            f"the audit log had space for {kept_s / _DAY_S:.0f} days, not {days}: raise "
            "audit_keep_gib, or enlarge the volume (the log uses at most a tenth of it)"
        )
        return CheckResult(["; ".join([short, *forecasts])], "")
    reach = "their first event" if kept_s is None else f"{kept_s / _DAY_S:.0f} days ago"
    text = f"the logs go back to {reach}; {days} days are declared"
    for line in forecasts:
        logger.warning(f"{host.hostname}: {line}")
    unread = {reason for log in (chains or {}).values() if not log.servers for reason in log.unread}
    return CheckResult([], PassEvidence(seen.files, "; ".join([text, *forecasts])), sorted(unread))


def _forecast_early_deletion(status: AuditLogStatus, host: AuditHost) -> list[str]:
    """Return a line for each log that grows too fast for the retention period, with the fix."""
    if not status.growth:
        return []
    logs = ["host", *(service.service for service in host.services)]
    units = [unit for unit in logs if unit in status.growth]
    return [*filter(None, (_forecast_log(unit, status.growth[unit], host) for unit in units))]


def _forecast_log(unit: str, growth: LogGrowth, host: AuditHost) -> str:
    daily, days = estimate_daily_bytes(growth.days), host.settings.keep_days
    part = HOST_PART if unit == "host" else SERVICE_PART
    bytes_per_gib = (1 << 30) * SERVICE_PART / part
    limit = min(host.settings.keep_gib * bytes_per_gib, growth.volume_bytes / part)
    # Files are compressed before any is deleted, so only their compressed size counts.
    if daily <= 0 or daily * days <= PRUNED_ABOVE * limit:
        return ""
    gib = math.ceil(HEADROOM * daily * days / PRUNED_ABOVE / bytes_per_gib)
    fixes = [f"set audit_keep_gib = {gib}"] if gib > host.settings.keep_gib else []
    if (gib * SERVICE_PART) << 30 > growth.volume_bytes:
        fixes.append(f"enlarge the volume main to {gib * SERVICE_PART} GiB")
    if gib > _MOST_KEEP_GIB:
        fixes = ["raise audit_period_s, or keep the events in a SIEM and lower audit_keep_days"]
    return (
        f"the {unit} audit log grows by {daily / (1 << 20):,.1f} MiB a day, so it will hold "
        f"{int(PRUNED_ABOVE * limit / daily)} days, not {days}: {' and '.join(fixes)}"
    )
