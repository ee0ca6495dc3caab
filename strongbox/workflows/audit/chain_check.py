"""Judges the audit log's hash chains, and reads and saves their checkpoints."""

from __future__ import annotations

import datetime
from collections import Counter
from collections.abc import Mapping, Sequence
from pathlib import Path

from pydantic_core import from_json

from strongbox.operator_io.errors import OperatorError
from strongbox.operator_io.limited_read import REPORT_LIMIT, read_file
from strongbox.operator_io.text import decode_text
from strongbox.roles.audit import event_format
from strongbox.roles.audit.checkpoints import (
    can_be_checkpointed,
    checkpoints_by_log,
    format_checkpoint,
    parse_checkpoints,
)
from strongbox.roles.audit.exported_event_parser import ORIGINAL_FIELDS
from strongbox.roles.audit.host.hash_chain import (
    BEGINS_AFTER,
    ChainReport,
    ChainSummary,
    Checkpoints,
)
from strongbox.workflows.audit.search_results import (
    format_no_events_warning,
)


def collect_chains(results: Mapping[str, ChainReport]) -> list[ChainSummary]:
    """Return the chain of each server, or raise an error if there is none."""
    servers = [server for result in results.values() for server in result.servers]
    if not servers:
        raise OperatorError(
            "no audit events found: check that the files are exports of the audit log, or that the "
            "hosts write one (see `strongbox help audit`)"
        )
    return servers


def is_broken(chain: ChainSummary) -> bool:
    """Return whether a chain has a break. One that a receiver has reformatted is only unknown."""
    return not (chain.is_intact or chain.is_reformatted)


def describe_unsavable_checkpoints(servers: Sequence[ChainSummary]) -> list[str]:
    return [
        f"{server.name}: no checkpoint can be saved, as the newest event has an invalid log name "
        "or number: find out who wrote it"
        for server in servers
        if not can_be_checkpointed(server)
    ]


def describe_foreign_lines(results: Mapping[str, ChainReport]) -> list[str]:
    return [
        f"{name}: {result.strange:,} lines are not audit events, and were not checked"
        for name, result in results.items()
        if result.strange
    ]


def save_checkpoints(path: Path, servers: Sequence[ChainSummary]) -> None:
    try:
        with path.open("a") as file:
            file.writelines(f"{format_checkpoint(server)}\n" for server in servers)
    except OSError as error:
        raise OperatorError(
            f"--save: {path}: {error.strerror}; the checkpoints were not saved: choose a "
            "writable file"
        ) from None


def describe_unconfirmed_rollbacks(
    servers: Sequence[ChainSummary], restored: Sequence[datetime.datetime]
) -> list[str]:
    """Return a line for each day with rollbacks that ``--restored`` does not name."""
    logs_by_day: dict[str, set[str]] = {}
    for server in servers:
        for rollback in server.rollbacks:
            day = event_format.format_utc_ms(rollback.time).partition(" ")[0]
            logs_by_day.setdefault(day, set()).add(server.name)
    confirmed = {day.date().isoformat() for day in restored}
    return [
        f"{', '.join(sorted(logs))}: rolled back on {day}. After a restore or a power cut, confirm "
        f"that with --restored {day}; otherwise find out who cut the log on the host"
        for day, logs in sorted(logs_by_day.items())
        if day not in confirmed
    ]


def _select_checkpoint_text(text: str) -> str:
    """Return the baselines of the hosts that a report covers, or all of any other text.

    A report also carries the checkpoints of removed hosts, and quotes what hosts have sent.
    """
    try:
        report = from_json(text)
        by_host = report["carried"]["baselines"].get("audit.chain", {})
        return "\n".join(line for host in report["hosts"] for line in by_host.get(host, ()))
    except ValueError, KeyError, TypeError, AttributeError:
        return text


def read_checkpoints(path: Path) -> Checkpoints:
    try:
        text = _select_checkpoint_text(decode_text(read_file(path, REPORT_LIMIT)))
        checkpoints = checkpoints_by_log(parse_checkpoints(text))
    except (OSError, ValueError) as error:
        reason = getattr(error, "strerror", None) or "it is damaged, or not a checkpoint file"
        raise OperatorError(
            f"the checkpoints in {path} cannot be read: {reason}; give --against a file that "
            "`strongbox audit check --save` wrote"
        ) from None
    if not checkpoints:
        raise OperatorError(f"--against: {path} has no checkpoints: create it with --save")
    return checkpoints


def describe_unchecked_logs(
    results: Mapping[str, ChainReport], checkpoints: Checkpoints
) -> list[str]:
    """Return a line for each host, chain or checkpoint that could not be checked."""
    lines, missing = list[str](), set(checkpoints)
    for name, result in results.items():
        lines += (format_no_events_warning(name, folder) for folder in result.empty)
        lines += (f"{name}: a log was not read to the end: {reason}" for reason in result.unread)
        if not result.servers and not result.empty:
            lines.append(f"{name}: no audit events found: see `strongbox help audit`")
        if any(server.is_reformatted and not server.is_intact for server in result.servers):
            lines.append(
                f"{name}: the receiver has reformatted the events, so their hashes cannot be "
                f"checked: export their original text ({ORIGINAL_FIELDS})"
            )
        missing -= {server.name for server in result.servers}
        lines += (
            f"{server.name}: the events begin after the checkpoint at event {server.checkpoint}: "
            "without that event nothing is proven: use a newer checkpoint or an export that "
            "includes it, or delete the log's lines from the file to start again"
            for server in result.servers
            if server.compared == BEGINS_AFTER
        )
    names = Counter(server.name for result in results.values() for server in result.servers)
    return [
        *lines,
        *(
            f"{log}: {count} logs have this name, and a checkpoint can stand for only one: find "
            "out which host has a copy"
            for log, count in names.items()
            if count > 1
        ),
        *(
            f"{log}: has a checkpoint, but no events: include its events in the check, or find out "
            "who removed them"
            for log in sorted(missing)
        ),
    ]
