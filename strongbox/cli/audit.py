"""``strongbox audit``: searches the audit log and verifies its hash chains."""

from __future__ import annotations

import datetime
import json
import re
import sys
from collections.abc import Callable, Mapping, Sequence
from dataclasses import asdict
from pathlib import Path
from typing import Any

import click
from click.core import ParameterSource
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
from strongbox.operator_io.text import escape_unprintable
from strongbox.roles.audit import event_format
from strongbox.roles.audit.exported_event_parser import read_exported_events
from strongbox.roles.audit.host.hash_chain import (
    ChainSummary,
    verify_export_chains,
)
from strongbox.roles.audit.host.last_activity import find_last_activity
from strongbox.roles.audit.host.search import (
    AuditSearchResult,
    EventFilter,
    filter_events,
)
from strongbox.workflows.audit.chain_check import (
    collect_chains,
    describe_foreign_lines,
    describe_unchecked_logs,
    describe_unconfirmed_rollbacks,
    describe_unsavable_checkpoints,
    is_broken,
    read_checkpoints,
    save_checkpoints,
)
from strongbox.workflows.audit.search_results import (
    collect_events,
    describe_covered_period,
    describe_unsearched_events,
    has_unread_log,
)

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
    events = collect_events(results, last_activity=last_activity)

    if as_json:
        _print_events_as_logged(events)
    elif events:
        _print_event_table(events, last_activity=last_activity)
    if not events:
        _warn_of_no_match(is_last_day=is_last_day)
    for name, result in results.items():
        for line in describe_unsearched_events(name, result):
            _print_warning(line)

    is_partial = not all_answered or has_unread_log(results, last_activity=last_activity)
    if last_activity:
        _print_warning(describe_covered_period(results, start, is_partial=is_partial))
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
    checkpoints = read_checkpoints(against) if against else {}
    results, all_answered = _query_files_or_hosts(
        files,
        inventory or context.parent.params["inventory"],
        read=lambda: verify_export_chains(read_exported_events(files), checkpoints),
        ask=lambda query, inventory: query.check_host_chains(inventory, checkpoints),
    )
    servers = collect_chains(results)

    unknown = describe_unchecked_logs(results, checkpoints)
    rollbacks = describe_unconfirmed_rollbacks(servers, restored)
    if save:
        unknown += describe_unsavable_checkpoints(servers)
    findings = [*describe_foreign_lines(results), *rollbacks]
    _print_chains(servers, [*findings, *unknown])

    if findings or any(map(is_broken, servers)):
        sys.exit(EXIT_FINDINGS)
    if unknown or not all_answered:
        sys.exit(EXIT_UNKNOWN)
    if save:
        save_checkpoints(save, servers)
        _print_warning(
            f"checkpoints saved in {save}: compare the log with them later, with --against"
        )
    elif not against:
        _print_warning(
            "the newest events could be changed or removed unnoticed: see --save and --against"
        )
    sys.exit(EXIT_OK)


def _has_content(path: Path) -> bool:
    return path.is_file() and path.stat().st_size > 0


def _print_chains(servers: Sequence[ChainSummary], problems: Sequence[str]) -> None:
    summaries = [line for server in servers for line in event_format.format_chain_summary(server)]
    for line in (*summaries, *problems):
        click.echo(escape_unprintable(line))


def _query_files_or_hosts[T](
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
    from strongbox.workflows.audit import host_queries

    results, errors = {}, []
    for name, result in ask(host_queries, inventory).items():
        if isinstance(result, Exception):
            errors.append(f"{name}: audit log could not be read: {result}")
        else:
            results[name] = result
    if errors and not results:
        raise CliError("\n".join(errors))
    for line in errors:
        echo_advice(line, err=True)
    return results, not errors
