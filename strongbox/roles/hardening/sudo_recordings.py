"""Searches sudo's I/O recordings for secrets that an earlier release sent."""

from __future__ import annotations

import time

from strongbox.compliance.check_types import CheckResult
from strongbox.engine.current_host import require_fact
from strongbox.engine.fact_cache import HostQuery, get_cached_or_query, make_probe_query
from strongbox.operator_io.text import count_with_noun, escape_unprintable
from strongbox.roles.hardening.host.sudo_recordings_probe import Recordings, probe_sudo_recordings

_LIMIT_S = 60
_HELP = "see `strongbox help upgrade-strongbox`"
_SETTING = "hardening_sudo_recordings_reviewed"
_LATEST_TIME = 2**35


def make_recordings_probe() -> HostQuery[Recordings]:
    return make_probe_query(
        probe_sudo_recordings,
        _LIMIT_S,
        on_new_host=Recordings(is_complete=False),
        limit_s=3 * _LIMIT_S,
    )


def search_recordings(name: str) -> Recordings:
    """Search the named host's recordings."""
    return require_fact(get_cached_or_query(make_recordings_probe(), name), "sudo's recordings")


def evaluate_recordings(found: Recordings, is_reviewed: bool) -> CheckResult:
    """Return the result of the check ``host.recordings``.

    :param is_reviewed: the operator has examined the recordings that the search cannot reach.
    """
    findings = []
    if found.exposed:
        findings.append(
            f"sudo recorded the input or output of {count_with_noun(found.exposed, 'command')} of "
            f"an earlier release from {_format_day(found.first)} to {_format_day(found.last)}, "
            f"such as in {_join(found.examples)}, which may hold keys and passwords: rotate them "
            f"and remove the recordings, {_HELP}"
        )
    gaps = []
    if found.unreadable:
        gaps.append(f"not everything could be read ({_join(found.unreadable)})")
    if found.is_remote:
        gaps.append("sudo sends recordings to a log server (log_servers), which was not searched")
    if not found.is_complete:
        gaps.append(f"the search stopped after {_LIMIT_S} s and {found.sessions} sessions")
    searched = (
        f"{count_with_noun(found.sessions, 'session')} in {_join(found.folders)}"
        if found.folders
        else "sudo's configuration; no folder of recordings exists"
    )
    if is_reviewed:
        return CheckResult(
            findings, searched, exemptions=[f"{_SETTING} is set: {gap}" for gap in gaps]
        )
    fix = f"examine the rest yourself and set {_SETTING}, {_HELP}"
    return CheckResult(findings, searched, unknown=[f"{gap}: {fix}" for gap in gaps])


def _format_day(seconds: int) -> str:
    return time.strftime("%Y-%m-%d", time.gmtime(min(max(seconds, 0), _LATEST_TIME)))


def _join(items: list[str]) -> str:
    return ", ".join(escape_unprintable(item[:200]) for item in items[:5])
