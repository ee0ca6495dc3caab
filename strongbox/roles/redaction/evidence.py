"""Checks that a host's service logs cover the required retention period."""

from __future__ import annotations

import datetime

from strongbox.compliance.checks import Observed
from strongbox.engine.fact_cache import question, recall
from strongbox.engine.operations import known
from strongbox.roles.redaction.host.logs import Log, logs
from strongbox.roles.redaction.settings import RedactionSettings


def _seen(name: str, folder: str) -> dict[str, Log]:
    probe = question(logs, folder, blank=dict[str, Log]())
    return known(recall(probe, name), f"the age of the logs on {name}")


def _day(log: Log) -> datetime.date:
    return datetime.datetime.fromtimestamp(log.since, datetime.UTC).date()


def too_short(name: str, folder: str, settings: RedactionSettings) -> list[str]:
    """Return one line for each log from which rotation has removed lines within
    ``redaction_log_days``.

    Lines can have been removed only if the log has its maximum number of rotated files.
    """
    required_start = datetime.datetime.now(datetime.UTC).date() - datetime.timedelta(
        settings.log_days
    )
    return [
        f"{log} begins on {_day(history)}, and older lines were removed: it must cover "
        f"{settings.log_days} days, so raise redaction_log_files or redaction_log_file_mib"
        for log, history in sorted(_seen(name, folder).items())
        if history.closed >= settings.log_files and _day(history) > required_start
    ]


def reach(name: str, folder: str) -> Observed:
    """Describe the date on which each of the host's logs begins."""
    histories = sorted(_seen(name, folder).items())
    summary = ", ".join(f"{log} begins on {_day(history)}" for log, history in histories)
    return Observed(len(histories), summary or "all logs are empty")
