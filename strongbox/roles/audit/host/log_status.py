"""Probes whether a host's audit logs are written, delivered and retained."""

from __future__ import annotations

import json
import os
import secrets
import string
import subprocess
import syslog
import time
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path

from strongbox.protocol.polling import poll
from strongbox.roles.audit.host.event_fields import EventLoss
from strongbox.roles.audit.host.log_files import (
    Position,
    event_time_s,
    last_log_line,
    read_delivery_offsets,
    read_lines_after,
    uncompressed_log_names,
)
from strongbox.roles.audit.host.search import (
    EventFilter,
    first_event,
    list_log_files,
    search_audit_logs,
)

_POLL_LOG_S = 0.2
_MOST = 1000
_STARTS_S, _LOGS_S, _SLACK_S = 600, 30, 60
_NOT_LOGGED = "a test line in the journal produced no audit event: see journalctl -u host-audit"
#: How far back losses are reported, unless the last report is older.
LOSS_DAYS = 1
_DAY_MS = 86_400_000
# Files may stay uncompressed for a day, so this is the last week whose final size is known.
_GROWTH_AGES = range(2, 9)


@dataclass(frozen=True)
class LogGrowth:
    """:param days: the compressed bytes of recent days, without the log's first."""

    days: list[int]
    volume_bytes: int


@dataclass(frozen=True)
class AuditLogStatus:
    """The state of a host's audit logs: whether events are written, delivered and retained.

    :param silent: the service runs, but has logged nothing since it started or for two heartbeat
        intervals.
    :param waits_s: the age of the oldest event that has not been delivered to the SIEM.
    :param reason: why delivery fails, according to the forwarder.
    :param kept_s: the age of the oldest event; None if none has been deleted yet.
    :param is_stopped: the host's service has a log, but does not run.
    :param unlogged: why a test line in the journal did not reach the host's audit log; empty if it
        did.
    :param logs: how many of the logs have events.
    :param files: how many files the logs have.
    :param further_silent: the other services of a shared host that are silent; ``further_stopped``
        likewise.
    :param growth: of each log that is old enough, by its service's name or ``host``.
    :param searched_ms: the host's time when the search for losses began.
    """

    silent: bool
    waits_s: float
    reason: str
    kept_s: float | None
    is_stopped: bool = False
    unlogged: str = ""
    losses: list[EventLoss] = field(default_factory=list)
    logs: int = 0
    files: int = 0
    further_silent: list[str] = field(default_factory=list)
    further_stopped: list[str] = field(default_factory=list)
    growth: dict[str, LogGrowth] = field(default_factory=dict)
    searched_ms: int = field(default=0, compare=False)


def compute_period_start(days: int, checked_ms: int) -> int:
    """Return the time *days* ago, or just before *checked_ms* if that is earlier and not 0."""
    start = int(time.time() * 1000) - days * _DAY_MS
    return min(start, checked_ms - _SLACK_S * 1000) if checked_ms else start


def probe_audit_logs(config_file: str, checked_ms: int = 0) -> AuditLogStatus:
    """Write a test line to the journal, then report the state of the host's audit logs.

    :param checked_ms: the time up to which losses have been reported, so that the logs are read
        back at least that far; 0 if there is none.
    """
    config = json.loads(Path(config_file).read_bytes())
    folders = config["folders"]
    is_logged = _log_test_line(folders["host"], random_test_line_marker(), _LOGS_S)
    offsets, now = read_delivery_offsets(Path(config["places"])), time.time()
    waits, retained_s, logs = [0.0], [], 0
    for folder in folders.values():
        if config["receiver"]:
            waits += [
                now - event_time_s(line)
                for _, line in read_lines_after(folder, offsets.get(folder), 1)
            ]
        oldest = first_event(list_log_files(folder))
        logs += bool(oldest)
        if oldest and oldest.fields["metadata"]["sequence"] > 1:
            retained_s.append(now - oldest.fields["time"] / 1000)
    uptimes_s = {unit: _unit_uptime_s(unit) for unit in folders if unit != "host"}
    stopped = {unit for unit, uptime_s in uptimes_s.items() if uptime_s is None}
    silent = {
        unit
        for unit, uptime_s in uptimes_s.items()
        if uptime_s is not None
        and _has_service_stopped_logging(folders[unit], uptime_s, config["period_s"])
    }
    # Every search reports losses, and a narrow one parses few other events.
    recent = EventFilter(since=compute_period_start(LOSS_DAYS, checked_ms), refused=True)
    losses = search_audit_logs([*folders.values()], vars(recent), 0).losses
    return AuditLogStatus(
        silent=config["unit"] in silent,
        waits_s=max(waits),
        reason=read_delivery_error(config["places"]),
        kept_s=min(retained_s, default=None),
        is_stopped=config["unit"] in stopped,
        unlogged="" if is_logged else _NOT_LOGGED,
        losses=[loss for loss in losses if loss.is_gap],
        logs=logs,
        files=sum(len(list_log_files(folder)) for folder in folders.values()),
        further_silent=sorted(silent - {config["unit"]}),
        further_stopped=sorted(stopped - {config["unit"]}),
        growth={unit: it for unit in folders if (it := _measure_growth(folders[unit], now))},
        searched_ms=int(now * 1000),
    )


def _measure_growth(folder: str, now: float) -> LogGrowth | None:
    sizes: dict[int, int] = {}
    uncompressed = set()
    for path in list_log_files(folder):
        with suppress(FileNotFoundError):  # it was compressed or deleted meanwhile
            stat = path.stat()
            age = int((now - stat.st_mtime) * 1000 // _DAY_MS)
            sizes[age] = sizes.get(age, 0) + stat.st_size
            if path.suffix != ".gz":
                uncompressed.add(age)
    ages = [it for it in _GROWTH_AGES if it < max(sizes, default=0) and it not in uncompressed]
    if not ages:
        return None
    volume = os.statvfs(folder)
    return LogGrowth([sizes.get(age, 0) for age in ages], volume.f_blocks * volume.f_frsize)


def random_test_line_marker() -> str:
    """Return a random text for a test line. It has no digits, which redaction could take for a card
    number.
    """
    return "verify-" + "".join(secrets.choice(string.ascii_lowercase) for _ in range(16))


def _unit_uptime_s(unit: str) -> float | None:
    """Return for how long a unit has run; None if it is not running."""
    # `read_unit_properties` is not imported: a probe's modules share one namespace, in which names
    # must not collide.
    command = ["systemctl", "show", "-p", "ActiveState,ActiveEnterTimestampMonotonic", unit]
    output = subprocess.run(command, capture_output=True, text=True, check=True).stdout
    state = dict(line.partition("=")[::2] for line in output.splitlines())
    if state["ActiveState"] != "active":
        return None
    return time.monotonic() - int(state["ActiveEnterTimestampMonotonic"]) / 1e6


def _has_service_stopped_logging(folder: str, uptime_s: float, period_s: int) -> bool:
    """Return whether a running service's audit log lacks its start event, or has been silent for
    two heartbeat intervals.
    """
    quiet_s = time.time() - event_time_s(last_log_line(folder))
    # Starting takes a while, so the start event may be older than the unit's active state.
    return quiet_s > uptime_s + _STARTS_S or min(quiet_s, uptime_s) > 2 * period_s + _SLACK_S


def read_delivery_error(places: str) -> str:
    """Return why delivery fails, according to the forwarder; empty if it works."""
    try:
        return str(json.loads(Path(places).read_bytes())["reason"])
    except (OSError, ValueError, KeyError):
        return ""


def _log_test_line(folder: str, mark: str, wait_s: float) -> Position | None:
    """Write the text *mark* to the journal, and wait for it to appear in the audit log.

    Return the log offset after its event, or None on timeout.
    """
    newest = (uncompressed_log_names(folder) or [""])[-1]
    after = (newest, Path(folder, newest).stat().st_size if newest else 0)
    deadline = time.monotonic() + wait_s
    syslog.openlog("strongbox-verify", facility=syslog.LOG_AUTHPRIV)
    syslog.syslog(syslog.LOG_NOTICE, mark)
    while True:
        for (_, name, offset), line in (new := read_lines_after(folder, after, _MOST)):
            after = (name, offset)
            if mark.encode() in line:
                return after
        if time.monotonic() >= deadline:
            return None
        if not new:
            time.sleep(_POLL_LOG_S)


def probe_test_event_delivery(config_file: str, mark: str, wait_s: int) -> str:
    """Log a test line with the text *mark*, and wait until the forwarder has delivered it to the
    SIEM.

    Return why that failed, or "" on success.
    """
    config = json.loads(Path(config_file).read_bytes())
    folder, offsets_file = config["folders"]["host"], Path(config["places"])
    deadline = time.monotonic() + wait_s
    offset = _log_test_line(folder, mark, wait_s)
    if not offset:
        return _NOT_LOGGED
    for _ in poll(deadline - time.monotonic(), _POLL_LOG_S):
        if read_delivery_offsets(offsets_file).get(folder, ("", 0)) >= offset:
            return ""
    cause = read_delivery_error(config["places"]) or "it is still queued"
    return f"the test event was not delivered within {wait_s} s: {cause}"
