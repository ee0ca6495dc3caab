"""Prints a rotation's planned changes as a table, before any is made."""

from __future__ import annotations

import sys
from collections.abc import Collection, Iterator, Mapping

from cryptography import x509
from rich.console import Console
from rich.table import Table

from strongbox.operator_io.suggested_commands import (
    rewrite_commands,
)
from strongbox.pki.certificate_profiles import CaName, get_common_name
from strongbox.pki.cluster_cas import ClusterCas
from strongbox.roles.tls.plan import StoreDecision
from strongbox.roles.tls.rotation.ca_plan import (
    COMPANY_ROOT,
    SIEM,
    CaRotationForecast,
    RotationStep,
    StoreRef,
)

_COLUMNS = ("step", "host", "store", "current certificate", "then", "why")


def build_rotation_table_rows(
    decisions: Mapping[StoreRef, StoreDecision], forecasts: Mapping[CaName, CaRotationForecast]
) -> Iterator[tuple[str, ...]]:
    """Yield a table row for each planned change to a store, in the order of the steps."""
    for step in RotationStep:
        changes = [(place, name) for name, item in forecasts.items() for place in item.steps[step]]
        for place, name in sorted(changes):
            forecast, decision = forecasts[name], decisions[place]
            yield (
                str(step),
                place[0],
                place[1].rpartition("/")[2],
                _format_current_certificate(decision.current_certificate),
                _format_planned_issuer_or_trust(step, name, forecast, decision),
                _format_reissue_reasons(decision) if step is RotationStep.ISSUE else "",
            )


def _format_current_certificate(leaf: x509.Certificate | None) -> str:
    if leaf is None:
        return "none"
    return f"{leaf.serial_number:x}"[:8] + f", until {leaf.not_valid_after_utc:%Y-%m-%d}"


def _format_planned_issuer_or_trust(
    step: RotationStep, name: CaName, forecast: CaRotationForecast, decision: StoreDecision
) -> str:
    if step is RotationStep.ISSUE:
        return "external CA" if decision.desired.external else f"{name} g{forecast.issuer}"
    if decision.desired.trusts_external_cas:
        names = (get_common_name(ca.subject) for ca in decision.desired.trusted)
        return f"trusts {', '.join(names)}"
    trusted = ", ".join(f"g{number}" for number in sorted(forecast.trusted.get(step, ())))
    return f"trusts {name} {trusted}"


def _format_reissue_reasons(decision: StoreDecision) -> str:
    reasons = [item.reason.value for item in decision.findings] if decision.issue else []
    return ", ".join(reasons) or "its CA is replaced"


def list_client_renew_commands(forecasts: Mapping[CaName, CaRotationForecast]) -> list[str]:
    """Return the commands that renew the clients for which a CA rotation waits."""
    return [
        rewrite_commands(command)
        for forecast in forecasts.values()
        for command in forecast.waits_for
        if command not in (SIEM, COMPANY_ROOT)
    ]


def print_rotation_plan(
    decisions: Mapping[StoreRef, StoreDecision],
    cas: ClusterCas,
    announces: Collection[CaName],
    forecasts: Mapping[CaName, CaRotationForecast],
    left_alone: str,
) -> None:
    """Print the rotation's planned changes to standard error, as standard output is for programs.

    :param left_alone: a note on the recent certificates that are skipped; may be empty.
    """
    # Without a terminal, use a width at which no row wraps.
    console = Console(stderr=True, highlight=False, width=None if sys.stderr.isatty() else 160)
    console.print()
    for name in sorted(announces):
        number = cas.generations[name][-1].generation + 1
        console.print(f"CA {name} g{number} is created to replace the current one")
    table = Table(*_COLUMNS, box=None, pad_edge=False)
    for row in build_rotation_table_rows(decisions, forecasts):
        table.add_row(*row)
    if table.row_count:
        console.print(table)
        console.print("new connections use the new stores immediately: no server restarts")
    else:
        console.print(f"every certificate and truststore is up to date{left_alone}")
    for name, forecast in forecasts.items():
        for stages in forecast.advances.values():
            for number, stage in stages.items():
                console.print(f"CA {name} g{number} advances to the stage {stage.name.lower()}")
    for (host, base), decision in decisions.items():
        if decision.waits:
            console.print(f"{host}: {base}: {rewrite_commands(decision.waits)}", soft_wrap=True)
    if renew_commands := list_client_renew_commands(forecasts):
        console.print("the run then stops until these clients are renewed and use their bundles:")
        for line in renew_commands:
            console.print(f"  {line}", markup=False, soft_wrap=True)
    if any(COMPANY_ROOT in forecast.waits_for for forecast in forecasts.values()):
        console.print(
            "the run then stops until the new CAs' chains to the company's root are imported"
        )
    if any(SIEM in forecast.waits_for for forecast in forecasts.values()):
        console.print(
            "the run then stops until the SIEM (audit_siem) trusts the new cluster CA, and "
            "rotate_siem_trusts confirms it"
        )
