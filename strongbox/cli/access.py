"""``strongbox access``: lists principals with their authentication methods, ACLs and quotas."""

from __future__ import annotations

import datetime
import json
import sys
from collections.abc import Iterable
from dataclasses import asdict
from typing import TYPE_CHECKING, TextIO

import click
from rich.console import Console
from rich.table import Table

from strongbox.cli import common
from strongbox.cli.common import OneLine, inventory_option
from strongbox.operator_io.errors import OperatorError
from strongbox.roles.access.usage import needed, when

if TYPE_CHECKING:
    from strongbox.cli.access_query import Holder

_SHOWN = 3


@click.command()
@inventory_option
@click.option("--json", "as_json", is_flag=True, help="Print JSON.")
@click.option("--used", is_flag=True,
              help="Print the ACLs that each principal has actually used, "
              "as access_acls, and the clients that Kafka 4 would lock out.")  # fmt: skip
def access(inventory: str, as_json: bool, used: bool) -> None:
    """List principals with their authentication, ACLs and quotas.

    ACLs, quotas and SCRAM users are read from a broker, and certificates from the list of issued
    certificates on this machine. Principals that have ACLs but no credential are marked, as are
    those that have a credential but no ACLs. Changes nothing and needs no passphrase.

    \b
    Examples:
      strongbox access -i inventories/prod.py
      strongbox access -i inventories/prod.py --used
    """
    from strongbox.cli import access_query

    if used:
        show_used(inventory)
        return
    now = datetime.datetime.now(datetime.UTC)
    try:
        cluster, principals = access_query.look(inventory, now)
    except OperatorError as error:
        raise OneLine(f"could not list principals: {error}") from None
    if as_json:
        at = now.isoformat(timespec="seconds")
        report = {"cluster": cluster, "at": at, "access": [*map(asdict, principals)]}
        click.echo(json.dumps(report, indent=2, default=datetime.datetime.isoformat))
        return
    _console(sys.stdout).print(table(principals))


def show_used(inventory: str, plaintext: bool = False) -> None:
    """Print a table of the applications that use the cluster, then the ACLs they need as a Python
    setting.

    :param plaintext: include only applications whose connections are not encrypted.
    """
    from strongbox.cli import access_query

    usage = access_query.used(inventory, plaintext)
    for line in usage.unknown:
        click.echo(line, err=True)
    rows = [
        (name, *map(_few, ({use.address for use in uses}, {use.client for use in uses},
                           {use.library for use in uses})), when(max(uses).last))
        for name, uses in usage.applications.items()
    ]  # fmt: skip
    heads = ("application", "from", "client id", "library", "last seen")
    _console(sys.stderr).print(
        f"recorded since {when(usage.since)}",
        *([common.table(heads, rows)] if rows else ["nobody"]),
    )
    for line in usage.locked_out:
        click.echo(line, err=True)
    lines = (
        f"    {json.dumps(name)}: {json.dumps(needed(name, uses))},\n"
        for name, uses in usage.applications.items()
    )
    click.echo(f"{usage.setting} = {{\n{''.join(lines)}}}")


def _console(to: TextIO) -> Console:
    # Without a terminal, use a width that fits every row.
    width = None if to.isatty() else 160
    # No markup: clients choose the names of groups and topics.
    return Console(file=to, highlight=False, markup=False, emoji=False, width=width)


def _few(texts: set[str]) -> str:
    """Return the first few non-empty `texts`, sorted and one per line, followed by a count of the
    rest.
    """
    ordered = sorted(filter(None, texts))
    return "\n".join(
        [*ordered[:_SHOWN], *([f"{len(ordered) - _SHOWN} more"] * (len(ordered) > _SHOWN))]
    )


def table(found: Iterable[Holder]) -> Table:
    heads = ("principal", "authentication", "listener", "renewed", "expires", "ACLs", "quotas", "")
    rows = (
        (
            principal.name,
            "\n".join(method.by for method in principal.ways_in),
            "\n".join(method.listener for method in principal.ways_in),
            "\n".join(_day(method.renewed) for method in principal.ways_in),
            "\n".join(_day(method.until) for method in principal.ways_in),
            "\n".join(principal.rights),
            "\n".join(principal.quotas),
            principal.problem,
        )
        for principal in found
    )
    return common.table(heads, rows)


def _day(at: datetime.datetime | None) -> str:
    return f"{at:%Y-%m-%d}" if at else ""
