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

from strongbox.cli.command_group import (
    EXIT_FINDINGS,
    EXIT_OK,
    EXIT_UNKNOWN,
)
from strongbox.cli.common import InventoryFirstCommand, inventory_argument, json_option
from strongbox.operator_io.suggested_commands import (
    rewrite_commands,
)
from strongbox.operator_io.text import abbreviate, count_with_noun, escape_unprintable
from strongbox.roles.kafka.restart_safety import NO_REDUNDANCY
from strongbox.workflows.status.findings import (
    ClusterStatus,
    Finding,
    HostStatus,
    QuorumStatus,
    list_findings,
)

_MAX_CLIENTS_SHOWN = 10


@click.command(cls=InventoryFirstCommand)
@inventory_argument
@json_option
@click.option(
    "--timeout",
    default=5,
    show_default=True,
    type=click.IntRange(1),
    metavar="SECONDS",
    help="How long a host may take to accept a connection.",
)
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
      strongbox status
    """
    from strongbox.workflows.status.observation import collect_status

    observed = collect_status(inventory, datetime.datetime.now(datetime.UTC), timeout)
    observed = replace(observed, notes=[*map(rewrite_commands, observed.notes)])
    findings = [
        replace(
            item,
            problem=rewrite_commands(item.problem),
            fix=rewrite_commands(item.fix),
        )
        for item in list_findings(observed)
    ]
    if as_json:
        click.echo(json.dumps(build_status_json(observed, findings), indent=2))
    else:
        click.echo("\n".join(map(escape_unprintable, format_status(observed, findings))))
    sys.exit(_choose_exit_code(observed, findings, fail_on_notes=fail_on_notes))


def _choose_exit_code(
    observed: ClusterStatus, findings: Sequence[Finding], *, fail_on_notes: bool
) -> int:
    severities = {item.severity for item in findings}
    if observed.notes:
        severities.add("note")
    if not fail_on_notes:
        severities.discard("note")
    if severities - {"unknown"}:
        return EXIT_FINDINGS
    return EXIT_UNKNOWN if severities else EXIT_OK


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
        "findings": [*map(_finding_to_json, findings)],
        "notes": [*observed.notes],
        "has_one_broker": observed.has_one_broker,
        "hosts": [*map(asdict, observed.hosts)],
        "quorums": [*map(asdict, observed.quorums)],
        "partitions": None
        if observed.partitions is None
        else {"total": len(observed.partitions), **counts},
        "next_expiry": expiry and {"at": expiry[0].isoformat(), "certificate": expiry[1]},
    }


def _finding_to_json(finding: Finding) -> dict[str, Any]:
    document = asdict(finding)
    del document["client_state"]
    return document


def format_status(observed: ClusterStatus, findings: Sequence[Finding]) -> Iterator[str]:
    """Yield the lines of the findings, of a table of hosts, and of the cluster's totals."""
    if all(finding.severity == "note" for finding in findings):
        yield _format_healthy_headline(observed, findings)
    for finding in _summarize_clients(findings):
        yield from _format_finding(finding)
    if observed.has_one_broker and any(finding.id == "service.outdated" for finding in findings):
        yield f"note: {NO_REDUNDANCY}"
    yield from (f"note: {line}" for line in observed.notes)
    yield ""
    yield from _format_host_table(observed.hosts)
    yield ""
    yield from map(_format_quorum, observed.quorums)
    yield _format_partitions(observed)
    yield from _format_next_expiry(observed)


def _format_healthy_headline(observed: ClusterStatus, findings: Sequence[Finding]) -> str:
    is_outdated = any(item.id in ("service.outdated", "certificate.outdated") for item in findings)
    if is_outdated or observed.has_outdated_files:
        return f"{observed.name}: healthy, but not as declared"
    return f"{observed.name}: healthy"


def _summarize_clients(findings: Sequence[Finding]) -> Iterator[Finding]:
    """Yield the findings, but of those that hundreds of clients may share only the first."""
    totals = Counter((finding.id, finding.client_state) for finding in findings)
    counts = Counter[tuple[str, str]]()
    for finding in findings:
        group = finding.id, finding.client_state
        counts[group] += 1
        if not finding.client_state or counts[group] <= _MAX_CLIENTS_SHOWN:
            yield finding
        elif counts[group] == totals[group]:
            hidden = totals[group] - _MAX_CLIENTS_SHOWN
            count = count_with_noun(hidden, f"more {finding.client_state} client certificate")
            yield replace(finding, problem=f"and {count}, which --json lists", fix="")


def _format_finding(finding: Finding) -> Iterator[str]:
    hosts = f"{abbreviate(finding.hosts)}: " if finding.hosts else ""
    yield f"{finding.severity}: {hosts}{finding.problem}"
    if not finding.fix:
        return
    # Any other line break may come from a host, and is escaped.
    first, *rest = finding.fix.split("\n") if finding.id == "host.identity" else [finding.fix]
    yield f"    fix: {first}"
    yield from (f"         {line}" for line in rest)


def _format_host_table(hosts: Sequence[HostStatus]) -> Iterator[str]:
    rows = [("host", "service", "state", "fullest disk"), *map(_format_host, hosts)]
    widths = [max(map(len, column)) for column in zip(*rows, strict=True)]
    for row in rows:
        yield "  ".join(map(str.ljust, row, widths, strict=True)).rstrip()


def _format_host(host: HostStatus) -> tuple[str, str, str, str]:
    state = ", ".join(filter(None, (host.service or "unknown", host.role)))
    if host.unreachable or host.locked_volumes:
        state = "unreachable" if host.unreachable else "volume locked"
    fullest = max(((used, mount) for mount, used in host.disk_percent.items()), default=None)
    return host.name, host.unit, state, f"{fullest[0]}% {fullest[1]}" if fullest else ""


def _format_quorum(quorum: QuorumStatus) -> str:
    if quorum.leader:
        return f"{quorum.kind}: {len(quorum.in_sync)} of {len(quorum.members)} in sync"
    return f"{quorum.kind}: {'no quorum' if quorum.is_known else 'unknown'}"


def _format_partitions(observed: ClusterStatus) -> str:
    if observed.partitions is None:
        return "Partitions: unknown"
    counts = (f"{len(items)} {state}" for state, items in observed.list_partitions().items())
    return f"Partitions: {len(observed.partitions)}; {', '.join(counts)}"


def _format_next_expiry(observed: ClusterStatus) -> Iterator[str]:
    expiry = _find_next_expiry(observed)
    if not expiry:
        return
    expires_at, certificate = expiry
    days = (expires_at - observed.at).days
    when = f"in {count_with_noun(days, 'day')}" if days >= 0 else "expired"
    is_partial = any(
        host.unreachable or host.unknown or host.locked_volumes for host in observed.hosts
    )
    scope = " among the certificates that could be read" if is_partial else ""
    yield f"Next expiry{scope}: {expires_at:%Y-%m-%d} ({when}), {certificate}"
