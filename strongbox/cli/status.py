"""The command ``strongbox status``."""

from __future__ import annotations

import datetime
import json
import sys
from collections import Counter
from collections.abc import Iterator, Sequence
from dataclasses import asdict, replace
from typing import Any

import click

from strongbox.cli.common import (
    EXIT_FINDINGS,
    EXIT_OK,
    EXIT_UNKNOWN,
    InventoryFirstCommand,
    inventory_argument,
    json_option,
    replace_inventory_placeholder,
)
from strongbox.cli.status_findings import (
    FILES_DIFFER,
    ClusterStatus,
    Finding,
    HostStatus,
    list_findings,
)
from strongbox.operator_io.text import abbreviate, count_with_noun, escape_unprintable
from strongbox.roles.kafka.restart_safety import NO_REDUNDANCY

_MAX_CLIENTS_SHOWN = 10


@click.command(cls=InventoryFirstCommand)
@inventory_argument
@json_option
@click.option("--timeout", default=5, show_default=True, type=click.IntRange(1), metavar="SECONDS",
              help="How long a host may take to accept a connection.")  # fmt: skip
@click.option("--fail-on-notes", is_flag=True, help="Exit with 2 also if there is a note.")
def status(inventory: str, as_json: bool, timeout: int, fail_on_notes: bool = False) -> None:
    """Show the cluster's health, with a fix for each problem.

    Causes come before their effects, and unfinished work last. Changes nothing, takes no lock and
    needs only SSH and sudo.
    INVENTORY can also be given with -i.

    \b
    Exit codes:
      0  nothing needs attention; notes show work that can wait
      1  unknown: something could not be read, or the inventory was refused
      2  something needs attention, such as a host that is down; takes precedence over 1

    \b
    Example:
      strongbox status inventories/prod.py
    """
    from strongbox.cli.status_query import collect_status

    observed = collect_status(inventory, datetime.datetime.now(datetime.UTC), timeout)
    observed = replace(observed, notes=[*map(replace_inventory_placeholder, observed.notes)])
    findings = [
        replace(
            item,
            problem=replace_inventory_placeholder(item.problem),
            fix=replace_inventory_placeholder(item.fix),
        )
        for item in list_findings(observed)
    ]
    if as_json:
        click.echo(json.dumps(build_status_json(observed, findings), indent=2))
    else:
        click.echo("\n".join(map(escape_unprintable, format_status(observed, findings))))
    severities = {item.severity for item in findings}
    if observed.notes:
        severities.add("note")
    if not fail_on_notes:
        severities.discard("note")
    sys.exit(EXIT_FINDINGS if severities - {"unknown"} else EXIT_UNKNOWN if severities else EXIT_OK)


def _find_next_expiry(observed: ClusterStatus) -> tuple[datetime.datetime, str] | None:
    return min(
        (
            (item.certificate.not_valid_after_utc, f"{item.host} {item.name}".strip())
            for item in observed.certificates
            if item.certificate
        ),
        default=None,
    )


def build_status_json(observed: ClusterStatus, findings: Sequence[Finding]) -> dict[str, Any]:
    counts = {state: len(items) for state, items in observed.list_partitions().items()}
    expiry = _find_next_expiry(observed)
    return {
        "cluster": observed.name,
        "at": observed.at.isoformat(timespec="seconds"),
        "findings": [*map(asdict, findings)],
        "notes": [*observed.notes],
        "has_one_broker": observed.has_one_broker,
        "hosts": [*map(asdict, observed.hosts)],
        "quorums": [*map(asdict, observed.quorums)],
        "partitions": None
        if observed.partitions is None
        else {"total": len(observed.partitions), **counts},
        "next_expiry": expiry and {"at": expiry[0].isoformat(), "certificate": expiry[1]},
    }


def format_status(observed: ClusterStatus, findings: Sequence[Finding]) -> Iterator[str]:
    """Yield the lines of the findings, of a table of hosts, and of the cluster's totals."""
    if all(item.severity == "note" for item in findings):
        has_drift = any(FILES_DIFFER in line for line in observed.notes) or any(
            item.id in ("service.outdated", "certificate.outdated") for item in findings
        )
        yield f"{observed.name}: healthy{', but not as declared' if has_drift else ''}"
    for item in _summarize_clients(findings):
        hosts = f"{abbreviate(item.hosts)}: " if item.hosts else ""
        yield f"{item.severity}: {hosts}{item.problem}"
        if item.fix:
            # Any other line break may come from a host, and is escaped.
            first, *rest = item.fix.split("\n") if item.id == "host.identity" else [item.fix]
            yield f"    fix: {first}"
            yield from (f"         {line}" for line in rest)
    if observed.has_one_broker and any(it.id == "service.outdated" for it in findings):
        yield f"note: {NO_REDUNDANCY}"
    yield from (f"note: {line}" for line in observed.notes)
    yield ""
    rows = [("host", "service", "state", "fullest disk"), *map(_format_host, observed.hosts)]
    widths = [max(map(len, column)) for column in zip(*rows, strict=True)]
    for row in rows:
        yield "  ".join(map(str.ljust, row, widths)).rstrip()
    yield ""
    for quorum in observed.quorums:
        in_sync = f"{len(quorum.in_sync)} of {len(quorum.members)} in sync"
        without = "no quorum" if quorum.is_known else "unknown"
        yield f"{quorum.kind}: {in_sync if quorum.leader else without}"
    if observed.partitions is None:
        yield "Partitions: unknown"
    else:
        counts = (f"{len(items)} {state}" for state, items in observed.list_partitions().items())
        yield f"Partitions: {len(observed.partitions)}; {', '.join(counts)}"
    if expiry := _find_next_expiry(observed):
        days = (expiry[0] - observed.at).days
        when = f"in {count_with_noun(days, 'day')}" if days >= 0 else "expired"
        is_partial = any(it.unreachable or it.unknown or it.locked_volumes for it in observed.hosts)
        scope = " among the certificates that could be read" if is_partial else ""
        yield f"Next expiry{scope}: {expiry[0]:%Y-%m-%d} ({when}), {expiry[1]}"


def _summarize_clients(findings: Sequence[Finding]) -> Iterator[Finding]:
    """Yield the findings, but of those that hundreds of clients may share only the first."""

    def get_kind(item: Finding) -> tuple[str, bool] | None:
        is_of_client = item.id == "certificate.in_use" or "strongbox clients renew" in item.fix
        return (item.id, "expired" in item.problem) if is_of_client else None

    totals, seen = Counter(map(get_kind, findings)), Counter[object]()
    for item in findings:
        seen[kind := get_kind(item)] += 1
        if not kind or seen[kind] <= _MAX_CLIENTS_SHOWN:
            yield item
        elif seen[kind] == totals[kind]:
            more = totals[kind] - _MAX_CLIENTS_SHOWN
            state = "expired" if kind[1] else "outdated"
            count = count_with_noun(more, f"more {state} client certificate")
            yield replace(item, problem=f"and {count}, which --json lists", fix="")


def _format_host(host: HostStatus) -> tuple[str, str, str, str]:
    state = ", ".join(filter(None, (host.service or "unknown", host.role)))
    if host.unreachable or host.locked_volumes:
        state = "unreachable" if host.unreachable else "volume locked"
    fullest = max(((used, mount) for mount, used in host.disk_percent.items()), default=None)
    return host.name, host.unit, state, f"{fullest[0]}% {fullest[1]}" if fullest else ""
