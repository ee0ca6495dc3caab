"""``strongbox audit``: searches the audit log and verifies its hash chains."""

from __future__ import annotations

import datetime
import json
import re
import sys
from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from dataclasses import asdict
from pathlib import Path
from typing import Any, TypeVar

import click
from click.core import ParameterSource
from pydantic_core import from_json
from rich.console import Console

from strongbox.cli.command_group import (
    EXIT_FINDINGS,
    EXIT_OK,
    EXIT_UNKNOWN,
    CliError,
    CliGroup,
    echo_advice,
)
from strongbox.cli.common import build_table, choose_inventory, optional_inventory
from strongbox.operator_io.limited_read import REPORT_LIMIT, read_file
from strongbox.operator_io.text import count_with_noun, decode_text, escape_unprintable
from strongbox.roles.audit import event_format
from strongbox.roles.audit.checkpoints import (
    can_be_checkpointed,
    checkpoints_by_log,
    format_checkpoint,
    parse_checkpoints,
)
from strongbox.roles.audit.exported_event_parser import ORIGINAL_FIELDS, read_exported_events
from strongbox.roles.audit.host.event_fields import parse_event
from strongbox.roles.audit.host.hash_chain import (
    BEGINS_AFTER,
    ChainReport,
    ChainSummary,
    Checkpoints,
    verify_export_chains,
)
from strongbox.roles.audit.host.last_activity import find_last_activity, select_last_events
from strongbox.roles.audit.host.search import (
    RESULT_BYTES,
    AuditSearchResult,
    EventFilter,
    filter_events,
)

T = TypeVar("T")

_FILE = click.Path(exists=True, dir_okay=False, path_type=Path)
_UNITS = {"m": "minutes", "h": "hours", "d": "days", "w": "weeks"}
_COLUMNS = ("time (UTC)", "who", "what", "client", "server")


class _TimestampParam(click.ParamType[int]):
    """A click parameter type that converts a date, a time or an age (``12h``) to epoch
    milliseconds.
    """

    name = "time"

    def convert(self, value: object, param: object, context: object) -> int:
        if isinstance(value, int):
            return value
        if ago := re.fullmatch(r"(\d{1,4})([mhdw])", str(value)):
            length = datetime.timedelta(**{_UNITS[ago[2]]: int(ago[1])})
            at = datetime.datetime.now(datetime.UTC) - length
        else:
            try:
                at = datetime.datetime.fromisoformat(str(value))
            except ValueError:
                raise click.BadParameter(
                    f"{value!r} is not a valid time: use 2026-03-01, 2026-03-01T14:30 (UTC), or an "
                    "age such as 30m, 12h, 7d or 4w"
                ) from None
            at = at if at.tzinfo else at.replace(tzinfo=datetime.UTC)
        return int(at.timestamp() * 1000)


@click.group(cls=CliGroup, invoke_without_command=True)
@optional_inventory
@click.option("--who", default="", help="Only this application, user or operator; * is a wildcard.")
@click.option(
    "--what",
    default="",
    help="Only this topic, consumer group or request, such as orders, 'pay*' or DeleteTopics.",
)
@click.option(
    "--since",
    type=_TimestampParam(),
    help="Start of the period: a UTC time such as 2026-03-01 or 2026-03-01T14:30, or an "
    "age such as 12h or 4w. Default: 1d on hosts; a file is searched whole.",
)
@click.option(
    "--until", type=_TimestampParam(), help="End of the period, in the same form. Default: now."
)
@click.option(
    "--changes", is_flag=True, help="Only changes, such as those of topics, ACLs and configuration."
)
@click.option("--refused", is_flag=True, help="Only requests and logins that were denied.")
@click.option(
    "--last-activity",
    is_flag=True,
    help="Only each Kafka principal's last allowed and last denied event. Searches the "
    "whole log by default, and says which period that covers.",
)
@click.option(
    "--file",
    "files",
    multiple=True,
    type=_FILE,
    help="Search this file instead of the hosts, such as a SIEM export in JSON or "
    "CSV. Can be repeated.",
)
@click.option(
    "-n",
    "--max-count",
    "--most",
    "most",
    metavar="NUMBER",
    default=1000,
    show_default=True,
    type=click.IntRange(1, 100_000),
    help="Maximum number of events for each host; the newest are shown.",
)
@click.option(
    "--json", "as_json", is_flag=True, help="Print the events as they were logged, in JSON."
)
@click.pass_context
def audit(
    context: click.Context,
    inventory: str | None,
    who: str,
    what: str,
    since: int | None,
    until: int | None,
    changes: bool,
    refused: bool,
    files: Sequence[Path],
    most: int,
    as_json: bool,
    last_activity: bool = False,
) -> None:
    """Search the audit log for reads, writes, changes and denials.

    Reads the audit events on the hosts, or those in files. Warns if events were lost in the
    searched period. See `strongbox help audit`.

    \b
    Examples:
      strongbox audit --what orders --since 2026-03-01 --until 2026-04-01
      strongbox audit --what orders --changes --since 52w
      strongbox audit --who alice --since 4w
      strongbox audit --refused
      strongbox audit --last-activity
    """
    if context.invoked_subcommand:
        return
    if last_activity and context.get_parameter_source("most") is ParameterSource.COMMANDLINE:
        raise click.UsageError("--last-activity lists every principal: leave out --most")
    is_last_day = since is None and not files and not last_activity
    start = _resolve_start(since, until, is_last_day=is_last_day)
    event_filter = EventFilter(
        who=who,
        what=what,
        since=start,
        until=until or EventFilter.until,
        refused=refused,
        changes=changes,
    )

    if last_activity:
        results, all_answered = _search_last_activity(files, inventory, event_filter)
    else:
        results, all_answered = _search_events(files, inventory, event_filter, most)
    events = _collect_events(results, last_activity=last_activity)

    if as_json:
        _print_events_as_logged(events)
    elif events:
        _print_event_table(events, last_activity=last_activity)
    if not events:
        _warn_of_no_match(is_last_day=is_last_day)
    for name, result in results.items():
        _warn_of_unsearched_events(name, result)

    is_partial = not all_answered or _has_unread_log(results, last_activity=last_activity)
    if last_activity:
        _print_warning(_describe_covered_period(results, start, is_partial=is_partial))
    has_foreign_lines = any(result.strange for result in results.values())
    if is_partial or (has_foreign_lines and not events):
        sys.exit(EXIT_UNKNOWN)


def _resolve_start(since: int | None, until: int | None, *, is_last_day: bool) -> int:
    """Return the start of the period in epoch milliseconds. Refuse one that is after its end."""
    if is_last_day:
        since = _TimestampParam().convert("1d", None, None)
    start = since or 0
    if until is not None and until < start:
        raise click.UsageError(
            "--until is before --since, which is 1d by default on hosts: give an earlier --since, "
            "or a later --until"
        )
    return start


def _search_events(
    files: Sequence[Path], inventory: str | None, event_filter: EventFilter, most: int
) -> tuple[dict[str, AuditSearchResult], bool]:
    return _query_files_or_hosts(
        files,
        inventory,
        read=lambda: filter_events(read_exported_events(files), asdict(event_filter), most),
        ask=lambda query, inventory: query.search_host_logs(inventory, event_filter, most),
    )


def _search_last_activity(
    files: Sequence[Path], inventory: str | None, event_filter: EventFilter
) -> tuple[dict[str, AuditSearchResult], bool]:
    return _query_files_or_hosts(
        files,
        inventory,
        read=lambda: find_last_activity(read_exported_events(files), event_filter),
        ask=lambda query, inventory: query.fetch_last_activity(inventory, event_filter),
    )


def _collect_events(results: Mapping[str, AuditSearchResult], *, last_activity: bool) -> list[str]:
    """Return the events of all hosts; with `last_activity`, only each principal's last ones."""
    lines = [line for result in results.values() for line in result.lines]
    if not last_activity:
        return lines
    events = filter(None, (parse_event(line.encode()) for line in lines))
    return [event.text.decode() for event in select_last_events(events)]


def _print_events_as_logged(events: Sequence[str]) -> None:
    # Pipes and files get the exact text, which the hashes cover.
    printable = map(_escape_unprintable, events) if sys.stdout.isatty() else events
    click.echo("".join(f"{line}\n" for line in printable), nl=False, color=True)


def _print_event_table(events: list[str], *, last_activity: bool) -> None:
    # Without a terminal, use a width that fits every row.
    width = None if sys.stdout.isatty() else 200
    # Clients choose topic names and client IDs.
    console = Console(highlight=False, markup=False, emoji=False, width=width)
    rows = event_format.format_event_rows(events, last_activity)
    console.print(build_table(_COLUMNS, ([*map(escape_unprintable, row)] for row in rows)))


def _warn_of_no_match(*, is_last_day: bool) -> None:
    period = " in the last day: use --since to search further back" if is_last_day else ""
    _print_warning(f"no matching audit events{period}")


def _warn_of_unsearched_events(name: str, result: AuditSearchResult) -> None:
    """Print each reason why the result from the host or files `name` may lack events."""
    if result.is_too_large:
        _print_warning(
            f"{name}: {result.left_out:,} older events omitted, as a host sends at most "
            f"{RESULT_BYTES >> 20} MiB of events: search for them with --until, or narrow "
            "the search"
        )
    elif result.left_out:
        _print_warning(f"{name}: {result.left_out:,} older events omitted: raise --most")
    if result.strange:
        _print_warning(
            f"{name}: {result.strange:,} lines are not audit events, and were not searched"
        )
    for folder in result.empty:
        _print_warning(_format_no_events_warning(name, folder))
    for loss in (*result.losses, *result.deleted):
        _print_warning(f"the result may be incomplete: {event_format.describe_event_loss(loss)}")


def _has_unread_log(results: Mapping[str, AuditSearchResult], *, last_activity: bool) -> bool:
    """Return whether a log is empty or, for `last_activity`, was not searched in full."""
    if any(result.empty for result in results.values()):
        return True
    if last_activity:
        return any(result.left_out or not result.begins for result in results.values())
    return False


def _describe_covered_period(
    results: Mapping[str, AuditSearchResult], since: int, *, is_partial: bool
) -> str:
    """Return from when on a principal that is not listed was not active."""
    begins = {log: time for result in results.values() for log, time in result.begins.items()}
    if is_partial:
        return (
            "INCOMPLETE: not every server's log was read, so a principal may be missing, or have "
            "been active later"
        )
    newest = max(begins, key=begins.__getitem__)
    reason = f", when the log of {newest} begins" if begins[newest] > since else ""
    return (
        f"{count_with_noun(len(begins), 'log')} searched, covering the time since "
        f"{event_format.format_utc_ms(max(begins[newest], since))} UTC{reason}. A client's latest "
        "requests are logged up to audit_period_s later"
    )


def _format_no_events_warning(host: str, folder: str) -> str:
    return (
        f"{host}: {folder} has no audit events: check that the host's volumes are open, and that "
        "`strongbox run site` has run"
    )


def _escape_unprintable(line: str) -> str:
    """Return a line of JSON with its unprintable characters escaped. The JSON value stays
    the same.
    """
    return "".join(char if char.isprintable() else json.dumps(char)[1:-1] for char in line)


def _print_warning(line: str) -> None:
    echo_advice(escape_unprintable(line), err=True)


@audit.command(name="check")
@click.argument("files", nargs=-1, type=_FILE)
@optional_inventory
@click.option(
    "--against",
    type=click.Path(dir_okay=False, path_type=Path),
    help="Compare the end of each chain with the checkpoints in this file: one that --save wrote, "
    "or a report.json of `strongbox run verify`.",
)
@click.option(
    "--save",
    type=click.Path(dir_okay=False, path_type=Path),
    help="If the check passes, append the newest hash of each chain to this file, for a "
    "later --against. Without --against, the file's own checkpoints are "
    "compared first.",
)
@click.option(
    "--restored",
    multiple=True,
    type=click.DateTime(["%Y-%m-%d"]),
    metavar="DAY",
    help="Accept the rollbacks that FILES show for this day (UTC), on which you restored "
    "hosts or they lost power. Can be repeated.",
)
@click.pass_context
def check_(
    context: click.Context,
    files: Sequence[Path],
    inventory: str | None,
    against: Path | None,
    save: Path | None,
    restored: Sequence[datetime.datetime] = (),
) -> None:
    """Check the audit log's hash chains, on the hosts or in FILES.

    Each event contains the SHA-256 of the one before it, which reveals events that were changed,
    removed or inserted, and a chain that was started again. Only a checkpoint that was kept
    elsewhere shows that a chain was cut short or rewritten: see --save and --against. FILES are
    log files or SIEM exports.

    \b
    Exit codes:
      0  no break in a chain was found
      1  unknown: not every host, file or checkpoint could be checked
      2  an event was changed or is missing, or a rollback is not confirmed with --restored

    \b
    Examples:
      strongbox audit check --save checkpoints.txt
      strongbox audit check siem-export.jsonl --against checkpoints.txt
    """
    assert context.parent is not None
    # A saved checkpoint supersedes the previous one, so verify against that one first.
    if not against and save and _has_content(save):
        against = save
    checkpoints = _read_checkpoints(against) if against else {}
    results, all_answered = _query_files_or_hosts(
        files,
        inventory or context.parent.params["inventory"],
        read=lambda: verify_export_chains(read_exported_events(files), checkpoints),
        ask=lambda query, inventory: query.check_host_chains(inventory, checkpoints),
    )
    servers = _collect_chains(results)

    unknown = _describe_unchecked_logs(results, checkpoints)
    rollbacks = _describe_unconfirmed_rollbacks(servers, restored)
    if save:
        unknown += _describe_unsavable_checkpoints(servers)
    findings = [*_describe_foreign_lines(results), *rollbacks]
    _print_chains(servers, [*findings, *unknown])

    if findings or any(map(_is_broken, servers)):
        sys.exit(EXIT_FINDINGS)
    if unknown or not all_answered:
        sys.exit(EXIT_UNKNOWN)
    if save:
        _save_checkpoints(save, servers)
    elif not against:
        _print_warning(
            "the newest events could be changed or removed unnoticed: see --save and --against"
        )
    sys.exit(EXIT_OK)


def _has_content(path: Path) -> bool:
    return path.is_file() and path.stat().st_size > 0


def _collect_chains(results: Mapping[str, ChainReport]) -> list[ChainSummary]:
    """Return the chain of each server, or raise an error if there is none."""
    servers = [server for result in results.values() for server in result.servers]
    if not servers:
        raise CliError(
            "no audit events found: check that the files are exports of the audit log, or that the "
            "hosts write one (see `strongbox help audit`)"
        )
    return servers


def _is_broken(chain: ChainSummary) -> bool:
    """Return whether a chain has a break. One that a receiver has reformatted is only unknown."""
    return not (chain.is_intact or chain.is_reformatted)


def _describe_unsavable_checkpoints(servers: Sequence[ChainSummary]) -> list[str]:
    return [
        f"{server.name}: no checkpoint can be saved, as the newest event has an invalid log name "
        "or number: find out who wrote it"
        for server in servers
        if not can_be_checkpointed(server)
    ]


def _describe_foreign_lines(results: Mapping[str, ChainReport]) -> list[str]:
    return [
        f"{name}: {result.strange:,} lines are not audit events, and were not checked"
        for name, result in results.items()
        if result.strange
    ]


def _print_chains(servers: Sequence[ChainSummary], problems: Sequence[str]) -> None:
    summaries = [line for server in servers for line in event_format.format_chain_summary(server)]
    for line in (*summaries, *problems):
        click.echo(escape_unprintable(line))


def _save_checkpoints(path: Path, servers: Sequence[ChainSummary]) -> None:
    try:
        with path.open("a") as file:
            file.writelines(f"{format_checkpoint(server)}\n" for server in servers)
    except OSError as error:
        raise CliError(
            f"--save: {path}: {error.strerror}; the checkpoints were not saved: choose a "
            "writable file"
        ) from None
    _print_warning(f"checkpoints saved in {path}: compare the log with them later, with --against")


def _describe_unconfirmed_rollbacks(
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
    except (ValueError, KeyError, TypeError, AttributeError):
        return text


def _read_checkpoints(path: Path) -> Checkpoints:
    try:
        text = _select_checkpoint_text(decode_text(read_file(path, REPORT_LIMIT)))
        checkpoints = checkpoints_by_log(parse_checkpoints(text))
    except (OSError, ValueError) as error:
        reason = getattr(error, "strerror", None) or "it is damaged, or not a checkpoint file"
        raise CliError(
            f"the checkpoints in {path} cannot be read: {reason}; give --against a file that "
            "`strongbox audit check --save` wrote"
        ) from None
    if not checkpoints:
        raise CliError(f"--against: {path} has no checkpoints: create it with --save")
    return checkpoints


def _describe_unchecked_logs(
    results: Mapping[str, ChainReport], checkpoints: Checkpoints
) -> list[str]:
    """Return a line for each host, chain or checkpoint that could not be checked."""
    lines, missing = list[str](), set(checkpoints)
    for name, result in results.items():
        lines += (_format_no_events_warning(name, folder) for folder in result.empty)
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


def _query_files_or_hosts(
    files: Sequence[Path],
    inventory: str | None,
    read: Callable[[], T],
    ask: Callable[[Any, str], Mapping[str, T | Exception]],
) -> tuple[dict[str, T], bool]:
    """Run an audit query on `files`, or on the inventory's hosts if no files are given.

    :param read: runs the query on the files.
    :param ask: runs the query on the hosts, given the query module and the inventory's path.
    :return: the results by host name or file names, and whether all hosts answered.
    """
    if files:
        return {", ".join(map(str, files)): read()}, True
    try:
        inventory = choose_inventory(click.get_current_context(), inventory)
    except click.UsageError as error:
        raise click.UsageError(
            f"{error.message}; or give a file of audit events (--file FILE for a search, FILE "
            "for `audit check`)"
        ) from None
    from strongbox.workflows import audit_search

    results, errors = {}, []
    for name, result in ask(audit_search, inventory).items():
        if isinstance(result, Exception):
            errors.append(f"{name}: audit log could not be read: {result}")
        else:
            results[name] = result
    if errors and not results:
        raise CliError("\n".join(errors))
    for line in errors:
        echo_advice(line, err=True)
    return results, not errors
