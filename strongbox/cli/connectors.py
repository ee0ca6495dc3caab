"""``strongbox connectors``: lists, pauses, resumes and restarts Kafka Connect connectors."""

from __future__ import annotations

import json
import sys
from collections.abc import Sequence
from typing import TYPE_CHECKING

import click
from rich.console import Console

from strongbox.cli.command_group import EXIT_FINDINGS, EXIT_OK
from strongbox.cli.common import build_table, inventory_option

if TYPE_CHECKING:
    from strongbox.roles.connectors.host.reconcile import ConnectorSummary

_ACTIONS = ("pause", "resume", "restart")


def _format_connector_state(item: ConnectorSummary) -> str:
    """Return a connector's state for display, taking its tasks into account.

    Connect reports a connector as RUNNING even when its tasks have failed.
    """
    if item.state == "RUNNING" and not item.is_healthy:
        return "task failed" if item.failures else "task not running"
    return item.state.lower()


@click.command()
@inventory_option
@click.option("--json", "as_json", is_flag=True, help="Print JSON.")
@click.argument("do", required=False, type=click.Choice(_ACTIONS))
@click.argument("names", nargs=-1, metavar="[NAME]...")
def connectors(inventory: str, as_json: bool, do: str | None, names: Sequence[str]) -> None:
    """List, pause, resume or restart Kafka Connect connectors.

    Without an action, lists all connectors with their state. A paused connector stays paused until
    it is resumed, even across deploys.

    \b
    Exit codes:
      0  every connector that is not paused is running, or the action succeeded
      1  unknown, or the request was refused
      2  a connector is not running

    \b
    Examples:
      strongbox connectors
      strongbox connectors restart shop-db
    """
    from strongbox.operator_io.text import escape_unprintable
    from strongbox.workflows import connector_control

    if do and not names:
        raise click.UsageError(
            f"name the connectors to {do}: `strongbox connectors -i INVENTORY` lists them"
        )
    if do:
        connector_control.request_connector_action(inventory, do, names)
        click.echo(f"{do}: {', '.join(names)}")
        return
    statuses = connector_control.fetch_connector_summaries(inventory)
    if as_json:
        click.echo(json.dumps([status.to_json_object() for status in statuses], indent=2))
    else:
        rows = [
            (
                escape_unprintable(status.name),
                _format_connector_state(status),
                str(status.tasks),
                escape_unprintable(", ".join(status.workers)),
                "\n".join(map(escape_unprintable, status.failures)),
            )
            for status in statuses
        ]
        width = None if sys.stdout.isatty() else 160
        # No markup: a connector's error text can contain any character.
        console = Console(highlight=False, markup=False, emoji=False, width=width)
        console.print(build_table(("connector", "state", "tasks", "workers", ""), rows))
    sys.exit(EXIT_OK if all(status.is_healthy for status in statuses) else EXIT_FINDINGS)
