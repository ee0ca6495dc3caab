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
from strongbox.cli.command_group import CliError, echo_advice
from strongbox.cli.common import inventory_option
from strongbox.operator_io.errors import OperatorError
from strongbox.operator_io.text import escape_unprintable
from strongbox.roles.access.client_usage_log import format_utc_minute, suggest_acl_entry

if TYPE_CHECKING:
    from strongbox.workflows.access_listing import PrincipalAccess

_MAX_LISTED = 3


@click.command()
@inventory_option
@click.option("--json", "as_json", is_flag=True, help="Print JSON.")
@click.option(
    "--used",
    is_flag=True,
    help="Print the ACLs that each principal has actually used, "
    "as access_acls, and the clients that Kafka 4 would lock out.",
)
def access(inventory: str, as_json: bool, used: bool) -> None:
    """List principals with their authentication, ACLs and quotas.

    ACLs, quotas and SCRAM users are read from a broker, and certificates from the list of issued
    certificates on this machine. Principals that have ACLs but no credential are marked, as are
    those that have a credential but no ACLs. Changes nothing and needs no passphrase.

    \b
    Examples:
      strongbox access
      strongbox access --used
    """
    from strongbox.workflows import access_listing

    if used:
        print_acl_usage(inventory)
        return
    now = datetime.datetime.now(datetime.UTC)
    try:
        cluster, principals = access_listing.list_principals(inventory, now)
    except OperatorError as error:
        raise CliError(f"could not list principals: {error}") from None
    if as_json:
        at = now.isoformat(timespec="seconds")
        report = {"cluster": cluster, "at": at, "access": [*map(asdict, principals)]}
        click.echo(json.dumps(report, indent=2, default=datetime.datetime.isoformat))
        return
    _make_console(sys.stdout).print(build_principals_table(principals))


def print_acl_usage(inventory: str, plaintext: bool = False) -> None:
    """Print a table of the applications that use the cluster, then the ACLs they need as a Python
    setting.

    :param plaintext: include only applications whose connections are not encrypted.
    """
    from strongbox.workflows import access_listing

    usage = access_listing.fetch_usage_report(inventory, plaintext)
    for line in usage.unknown:
        echo_advice(line, err=True)
    rows = [
        (
            name,
            *map(
                _format_truncated_list,
                (
                    {use.address for use in uses},
                    {use.client for use in uses},
                    {use.library for use in uses},
                ),
            ),
            format_utc_minute(max(uses).last),
        )
        for name, uses in usage.applications.items()
    ]
    heads = ("application", "from", "client id", "library", "last seen")
    _make_console(sys.stderr).print(
        f"recorded since {format_utc_minute(usage.since)}",
        *([common.build_table(heads, rows)] if rows else ["nobody"]),
    )
    for line in usage.locked_out:
        echo_advice(escape_unprintable(line), err=True)
    lines = (
        f"    {json.dumps(name)}: {json.dumps(suggest_acl_entry(name, uses))},\n"
        for name, uses in usage.applications.items()
    )
    click.echo(f"access_acls = {{\n{''.join(lines)}}}")


def _make_console(to: TextIO) -> Console:
    # Without a terminal, use a width that fits every row.
    width = None if to.isatty() else 160
    # No markup: clients choose the names of groups and topics.
    return Console(file=to, highlight=False, markup=False, emoji=False, width=width)


def _format_truncated_list(texts: set[str]) -> str:
    """Return the first few non-empty `texts`, sorted and one per line, followed by a count of the
    rest.
    """
    ordered = sorted(filter(None, texts))
    return "\n".join(
        [
            *ordered[:_MAX_LISTED],
            *([f"{len(ordered) - _MAX_LISTED} more"] if len(ordered) > _MAX_LISTED else []),
        ]
    )


def build_principals_table(found: Iterable[PrincipalAccess]) -> Table:
    heads = ("principal", "authentication", "listener", "renewed", "expires", "ACLs", "quotas", "")
    rows = (
        (
            principal.name,
            "\n".join(method.by for method in principal.ways_in),
            "\n".join(method.listener for method in principal.ways_in),
            "\n".join(_format_date(method.renewed) for method in principal.ways_in),
            "\n".join(_format_date(method.until) for method in principal.ways_in),
            "\n".join(principal.rights),
            "\n".join(principal.quotas),
            principal.problem,
        )
        for principal in found
    )
    return common.build_table(heads, rows)


def _format_date(at: datetime.datetime | None) -> str:
    return f"{at:%Y-%m-%d}" if at else ""
