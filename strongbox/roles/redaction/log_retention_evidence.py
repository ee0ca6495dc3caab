"""Checks that a host's service logs cover the required retention period."""

from __future__ import annotations

import datetime
import math
import re
from collections.abc import Sequence
from dataclasses import replace

from pyinfra import logger

from strongbox.compliance.check_types import CheckResult, PassEvidence
from strongbox.compliance.cryptoperiods import today_utc
from strongbox.compliance.log_growth import HEADROOM, estimate_daily_bytes
from strongbox.engine.current_host import require_fact
from strongbox.engine.fact_cache import get_cached_or_query, make_probe_query
from strongbox.operator_io.text import escape_unprintable
from strongbox.roles.redaction.host.log_retention_probe import LogHistory, probe_log_retention
from strongbox.roles.redaction.settings import RedactionSettings

# A line of the baseline: a log's path, with the timestamp of its oldest line or the day of a loss.
_BASELINE = re.compile(r"(/.*) (begins at|lost lines up to) (\d{4}-\d\d-\d\d[ \d:]*)")
_MAX_FILES, _MAX_FILE_MIB = 1000, 10_000


def _get_log_ages_and_rotations(name: str, folder: str) -> dict[str, LogHistory]:
    probe = make_probe_query(probe_log_retention, folder, on_new_host=dict[str, LogHistory]())
    return require_fact(get_cached_or_query(probe, name), f"the age of the logs on {name}")


def _get_oldest_line_date(log: LogHistory) -> datetime.date:
    return datetime.datetime.fromtimestamp(log.since, datetime.UTC).date()


def check_retention_against_baseline(
    name: str, folder: str, settings: RedactionSettings, before: Sequence[str]
) -> CheckResult:
    """Check that rotation has removed no line within ``redaction_log_days``.

    Lines count as removed if a log has its maximum number of rotated files, or begins later than in
    an earlier report. The baseline keeps that day, as raising the limit brings no line back.
    """
    first_timestamps, loss_days = _parse_baseline(before, folder)
    histories = _get_log_ages_and_rotations(name, folder)
    for log, history in histories.items():
        has_moved = history.closed and history.first > first_timestamps.get(log, history.first)
        if history.closed >= settings.log_files or has_moved:
            # After the limit was lowered, the files beyond it stay, and lines are lost before them.
            since = max([history.since, *history.starts[settings.log_files - 1 :][:1]])
            day = str(_get_oldest_line_date(replace(history, since=since)))
            loss_days[log] = max(day, loss_days.get(log, day))
        first_timestamps[log] = history.first
    required_start = str(today_utc() - datetime.timedelta(settings.log_days))
    findings = []
    for log, day in sorted(loss_days.items()):
        if day > required_start:
            is_full = log in histories and histories[log].closed >= settings.log_files
            fix = "so raise redaction_log_files or redaction_log_file_mib"
            findings.append(
                f"{log} begins on {day}, and older lines were removed: it must cover "
                f"{settings.log_days} days, {fix if is_full else 'and fails until it does'}"
            )
    baseline = [
        f"{folder}/{log} begins at {first}" for log, first in sorted(first_timestamps.items())
    ]
    baseline += [f"{folder}/{log} lost lines up to {day}" for log, day in sorted(loss_days.items())]
    evidence = describe_log_start_dates(name, folder)
    for log, history in sorted(histories.items()):
        if forecast := _forecast_early_rotation(history, settings):
            logger.warning(escape_unprintable(f"{name}: {folder}/{log} {forecast}"))
            evidence = replace(evidence, text=f"{evidence}; {log} {forecast}")
    return CheckResult(findings, evidence, baseline=baseline)


def _forecast_early_rotation(history: LogHistory, settings: RedactionSettings) -> str:
    """Say what to change if a log grows too fast for ``redaction_log_days``."""
    daily_mib = estimate_daily_bytes(history.days) / (1 << 20)
    limit_mib = settings.log_files * settings.log_file_mib
    if daily_mib * settings.log_days <= limit_mib:
        return ""
    needed_mib = HEADROOM * daily_mib * settings.log_days
    file_mib = max(settings.log_file_mib, math.ceil(needed_mib / _MAX_FILES))
    fix = f"set redaction_log_files = {math.ceil(needed_mib / file_mib)}"
    fix += f" and redaction_log_file_mib = {file_mib}" if file_mib > settings.log_file_mib else ""
    fix += f", for up to {math.ceil(needed_mib / 1024)} GiB"
    if file_mib > _MAX_FILE_MIB:
        fix = "log less, or lower redaction_log_days"
    return (
        f"grows by {daily_mib:,.1f} MiB a day, so it will hold {int(limit_mib / daily_mib)} days, "
        f"not {settings.log_days}: {fix}"
    )


def _parse_baseline(lines: Sequence[str], folder: str) -> tuple[dict[str, str], dict[str, str]]:
    """Return, by log in *folder*, its oldest timestamp and the day of its latest loss."""
    first_timestamps: dict[str, str] = {}
    loss_days: dict[str, str] = {}
    # Reports that did not see each other have several lines for a log, of which the latest counts.
    for match in filter(None, map(_BASELINE.fullmatch, sorted(lines))):
        parent, _, log = match[1].rpartition("/")
        if parent == folder:
            (first_timestamps if match[2] == "begins at" else loss_days)[log] = match[3]
    return first_timestamps, loss_days


def describe_log_start_dates(name: str, folder: str) -> PassEvidence:
    """Describe the date on which each of the host's logs begins."""
    histories = sorted(_get_log_ages_and_rotations(name, folder).items())
    summary = ", ".join(
        f"{log} begins on {_get_oldest_line_date(history)}" for log, history in histories
    )
    return PassEvidence(len(histories), summary or "all logs are empty")
