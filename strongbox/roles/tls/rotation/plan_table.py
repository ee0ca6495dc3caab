"""Prints a rotation's planned changes as a table, before any is made."""

from __future__ import annotations

import shlex
import sys
from collections.abc import Collection, Iterator, Mapping

import click
from cryptography import x509
from rich.console import Console
from rich.table import Table

from strongbox.roles.tls.pki.authority import Authorities
from strongbox.roles.tls.pki.profiles import AuthorityName, common_name
from strongbox.roles.tls.plan import Decision
from strongbox.roles.tls.rotation.plan import SIEM, Forecast, Place, Step

_COLUMNS = ("step", "host", "store", "current certificate", "then", "why")


def rows(
    decisions: Mapping[Place, Decision], forecasts: Mapping[AuthorityName, Forecast]
) -> Iterator[tuple[str, ...]]:
    """Yield a table row for each planned change to a store, in the order of the steps."""
    for step in Step:
        changes = [(place, name) for name, item in forecasts.items() for place in item.steps[step]]
        for place, name in sorted(changes):
            forecast, decision = forecasts[name], decisions[place]
            yield (
                str(step),
                place[0],
                place[1].rpartition("/")[2],
                _now(decision.old),
                _then(step, name, forecast, decision),
                _why(decision) if step is Step.ISSUE else "",
            )


def _now(leaf: x509.Certificate | None) -> str:
    if leaf is None:
        return "none"
    return f"{leaf.serial_number:x}"[:8] + f", until {leaf.not_valid_after_utc:%Y-%m-%d}"


def _then(step: Step, name: AuthorityName, forecast: Forecast, decision: Decision) -> str:
    if step is Step.ISSUE:
        return "external CA" if decision.wanted.external else f"{name} g{forecast.issuer}"
    if decision.wanted.trusts_outside:
        return f"trusts {', '.join(common_name(item.subject) for item in decision.wanted.trusted)}"
    trusted = ", ".join(f"g{number}" for number in sorted(forecast.trusted.get(step, ())))
    return f"trusts {name} {trusted}"


def _why(decision: Decision) -> str:
    reasons = [item.reason.value for item in decision.findings] if decision.issue else []
    return ", ".join(reasons) or "its CA is replaced"


def waits(forecasts: Mapping[AuthorityName, Forecast]) -> list[str]:
    """Return the commands that renew the clients for which a CA rotation waits."""
    context = click.get_current_context(silent=True)
    inventory = shlex.quote((context.params.get("inventory") if context else "") or "INVENTORY")
    return [
        command.replace("INVENTORY", inventory)
        for forecast in forecasts.values()
        for command in forecast.waits_for
        if command != SIEM
    ]


def show(
    decisions: Mapping[Place, Decision],
    authorities: Authorities,
    announces: Collection[AuthorityName],
    forecasts: Mapping[AuthorityName, Forecast],
    left_alone: str,
) -> None:
    """Print the rotation's planned changes to standard error, as standard output is for programs.

    :param left_alone: a note on the recent certificates that are skipped; may be empty.
    """
    # Without a terminal, use a width at which no row wraps.
    console = Console(stderr=True, highlight=False, width=None if sys.stderr.isatty() else 160)
    console.print()
    for name in sorted(announces):
        number = authorities.generations[name][-1].generation + 1
        console.print(f"CA {name} g{number} is created to replace the current one")
    table = Table(*_COLUMNS, box=None, pad_edge=False)
    for row in rows(decisions, forecasts):
        table.add_row(*row)
    if table.row_count:
        console.print(table)
        console.print("new connections use the new stores immediately: no server restarts")
    else:
        console.print(f"every certificate and truststore is up to date{left_alone}")
    for (host, base), decision in decisions.items():
        if decision.waits:
            console.print(f"{host}: {base}: {decision.waits}", soft_wrap=True)
    if renew_commands := waits(forecasts):
        console.print("the run then stops until these clients are renewed and use their bundles:")
        for line in renew_commands:
            console.print(f"  {line}", markup=False, soft_wrap=True)
    if any(SIEM in forecast.waits_for for forecast in forecasts.values()):
        console.print(
            "the run then stops until the SIEM (audit_siem) trusts the new cluster CA, and "
            "rotate_siem_trusts confirms it"
        )
