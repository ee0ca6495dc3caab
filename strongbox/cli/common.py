"""Helpers shared by the subcommands: inventory options, errors, exit codes, tables and JSON."""

from __future__ import annotations

import json
import os
import shlex
import sys
from collections.abc import Iterable, Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import click
lazy from rich.table import Table

from strongbox.cli.command_group import (
    EXIT_UNKNOWN,
    INVENTORY_KEY,
    CliError,
)
from strongbox.operator_io.suggested_commands import (
    INVENTORY_VARIABLE,
    CommandForm,
    list_inventories,
    use_command_form,
)
from strongbox.operator_io.text import abbreviate, escape_unprintable
from strongbox.runtime.process_secrets import remove_passphrase_from_env
lazy from strongbox.custody.protocol import CustodyError
lazy from strongbox.inventory.cluster import Cluster
lazy from strongbox.inventory.loader import read_cluster
lazy from strongbox.inventory.role_hosts import SingleRolesError, load_key_settings
lazy from strongbox.operator_io.errors import OperatorError
lazy from strongbox.operator_io.uncommitted import remind_to_commit

# The command groups that need only keys and CAs, and so also serve users of single roles.
_FOR_SINGLE_ROLES = ("ca", "custody")


def choose_inventory(context: click.Context, given: str | None) -> str:
    """Return the inventory that was given, or else $STRONGBOX_INVENTORY, or the folder's only one.

    The commands that messages suggest then use it too.
    """
    # An empty value, as from a script's unset variable, must not select another cluster.
    if given == "":
        raise click.UsageError("the inventory's name is empty: name its file", context)
    inventory = given or os.environ.get(INVENTORY_VARIABLE)
    if not inventory:
        found = list_inventories()
        if len(found) != 1:
            raise click.UsageError(
                f"this folder has several inventories: choose one of {abbreviate(found)} with -i"
                if found
                else "there is no inventory in inventories/: run this in the cluster's folder, "
                "or name the inventory with -i",
                context,
            )
        (inventory,) = found
    context.meta[INVENTORY_KEY] = shlex.quote(inventory)
    context.find_root().with_resource(use_command_form(CommandForm(inventory, is_strongbox=True)))
    return inventory


def _require_inventory(context: click.Context, _: click.Parameter, given: str | None) -> str | None:
    return given if context.resilient_parsing else choose_inventory(context, given)


def _accept_inventory(context: click.Context, _: click.Parameter, given: str | None) -> str | None:
    return None if given is None else choose_inventory(context, given)


_INVENTORY_OPTION: dict[str, Any] = {
    "metavar": "FILE",
    "shell_complete": lambda _context, _option, start: [
        path for path in list_inventories() if path.startswith(start)
    ],
    "help": f"Inventory of the cluster. Default: ${INVENTORY_VARIABLE}, or the only one in "
    "inventories/.",
}
inventory_option = click.option(
    "-i", "--inventory", callback=_require_inventory, **_INVENTORY_OPTION
)
#: For a command that can do without one. It calls `choose_inventory` when it needs it.
optional_inventory = click.option(
    "-i", "--inventory", callback=_accept_inventory, **_INVENTORY_OPTION
)
#: For an `InventoryFirstCommand`.
inventory_argument = click.argument("inventory", required=False)
#: Eager, as `choose_inventory` needs its value.
json_option = click.option("--json", "as_json", is_flag=True, is_eager=True, help="Print JSON.")


class InventoryFirstCommand(click.Command):
    """A click command whose inventory can be its first argument, in place of ``-i``."""

    def __init__(self, *arguments: Any, **options: Any) -> None:
        super().__init__(*arguments, **options)
        self.params.insert(0, click.Option(["-i", "--inventory", "named"], **_INVENTORY_OPTION))

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        try:
            rest = super().parse_args(ctx, args)
        except click.UsageError as error:
            error.ctx = ctx  # for the usage line
            raise
        named = ctx.params.pop("named", None)
        if not ctx.resilient_parsing:
            self.assign_arguments(ctx.params, named)
            argument = ctx.params["inventory"]
            if named is not None and argument is not None:
                raise click.UsageError("the inventory is named twice: use only -i", ctx)
            ctx.params["inventory"] = choose_inventory(ctx, argument if named is None else named)
        return rest

    def assign_arguments(self, values: dict[str, Any], named: str | None) -> None:
        """Move a first argument that is no inventory to its own parameter. For subclasses."""


def build_table(heads: Sequence[str], rows: Iterable[Sequence[str]]) -> Table:
    """Return a borderless table of `rows` for the terminal.

    Control characters in cells are escaped, because clients choose some of the names shown. A
    newline continues a cell within its column.
    """
    result = Table(*heads, box=None, pad_edge=False)
    for row in rows:
        result.add_row(*("\n".join(map(escape_unprintable, cell.split("\n"))) for cell in row))
    return result


def print_json(document: object) -> None:
    click.echo(json.dumps(document, indent=2))


@contextmanager
def end_with_next_steps(paths: Iterable[Path]) -> Iterator[list[str]]:
    """Yield a list for what is left to do, and print it last, with the paths to commit.

    After a failure, which may follow a change, it comes below the error.
    """
    steps: list[str] = []
    try:
        yield steps
    except (CliError, OperatorError, CustodyError) as error:
        CliError(str(error)).show()
        sys.exit(EXIT_UNKNOWN)
    finally:
        remind_to_commit(paths, steps)


def load_cluster_for_cli(inventory: str) -> Cluster:
    """Return the cluster that an inventory declares, and remove the CA passphrase from the
    environment.
    """
    try:
        cluster = read_cluster(inventory)
    except SingleRolesError as error:
        context = click.get_current_context()
        if not context.parent or context.parent.command.name not in _FOR_SINGLE_ROLES:
            raise
        cluster = load_key_settings(error.inventory)
    remove_passphrase_from_env(cluster)
    return cluster
