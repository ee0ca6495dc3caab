"""Helpers shared by the subcommands: inventory options, errors, exit codes and tables."""

from __future__ import annotations

import shlex
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import contextmanager
from typing import Any, TypeVar

import click
from rich.table import Table

from strongbox.engine.setting_aliases import alias_conflict_message
from strongbox.inventory.cluster import Cluster
from strongbox.inventory.loader import read_cluster
from strongbox.operator_io.errors import OperatorError
from strongbox.operator_io.text import escape_controls, escape_unprintable
from strongbox.roles.custody.protocol import CustodyError
from strongbox.runtime.core_dump_and_env_protection import remove_passphrase_from_env

EXIT_OK, EXIT_UNKNOWN, EXIT_FINDINGS = 0, 1, 2
_INVENTORY = "strongbox.inventory"
_F = TypeVar("_F", bound=Callable[..., Any])


def _store_inventory_path(
    context: click.Context, _: click.Parameter, inventory: str | None
) -> str | None:
    """Store the inventory's path in the click context for `replace_inventory_placeholder`. A
    parameter callback.
    """
    if inventory:
        context.meta[_INVENTORY] = shlex.quote(inventory)
    return inventory


def replace_inventory_placeholder(text: str) -> str:
    """Replace the placeholder ``INVENTORY`` in a message with the path given on the
    command line.
    """
    context = click.get_current_context(silent=True)
    return text.replace("INVENTORY", context.meta.get(_INVENTORY, "INVENTORY")) if context else text


inventory_argument = click.argument("inventory", callback=_store_inventory_path)
optional_inventory, inventory_option = (
    click.option(
        "-i",
        "--inventory",
        envvar="STRONGBOX_INVENTORY",
        required=required,
        callback=_store_inventory_path,
        help="Inventory file of the cluster. Default: $STRONGBOX_INVENTORY.",
    )
    for required in (False, True)
)


class CliError(click.ClickException):
    """An error that is printed with ``strongbox:`` before each line and exits with code 1."""

    def __init__(self, message: str) -> None:
        super().__init__(replace_inventory_placeholder(message))

    def show(self, file: object = None) -> None:
        for line in self.message.splitlines():
            click.echo(f"strongbox: {escape_controls(line)}", err=True)


@contextmanager
def _errors_exit_with_1() -> Iterator[None]:
    """Make usage errors and operator errors exit with code 1.

    click's own exit code for a usage error is 2, which strongbox uses for drift and findings.
    """
    try:
        yield
    except click.UsageError as error:
        error.exit_code = EXIT_UNKNOWN  # type: ignore[misc]
        raise
    except (OperatorError, CustodyError) as error:
        raise CliError(str(error)) from None


class CliGroup(click.Group):
    """A click group whose errors exit with code 1, which reserves code 2 for drift and findings."""

    def make_context(self, *arguments: Any, **options: Any) -> click.Context:
        with _errors_exit_with_1():
            return super().make_context(*arguments, **options)

    def invoke(self, ctx: click.Context) -> Any:
        with _errors_exit_with_1():
            return super().invoke(ctx)


class InventoryFirstCommand(click.Command):
    """A click command whose first argument, the inventory, can also be given with ``-i``."""

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        for at, word in enumerate(args):
            if word in ("-i", "--inventory") and args[at + 1 :]:
                return super().parse_args(ctx, [args[at + 1], *args[:at], *args[at + 2 :]])
            if word.startswith("--inventory="):
                inventory = word.removeprefix("--inventory=")
                return super().parse_args(ctx, [inventory, *args[:at], *args[at + 1 :]])
        return super().parse_args(ctx, args)


class OptionAlias(click.Option):
    """The former name of a renamed option, which still works but is hidden from ``--help``."""

    def __init__(self, *arguments: Any, current: str, **options: Any) -> None:
        super().__init__(*arguments, **options | {"hidden": True})
        self.current = current


def renamed_option(flag: str, parameter: str, *, former: str, **options: Any) -> Callable[[_F], _F]:
    """Declare a `click.option` that also accepts its `former` flag. Use it on a
    `CommandWithAliases`.
    """
    new = click.option(flag, parameter, **options)
    old = click.option(former, parameter, cls=OptionAlias, current=flag, **options)
    return lambda function: new(old(function))


class CommandWithAliases(click.Command):
    """A click command that raises an error if an option is given under both its current and former
    name.
    """

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        given = self.make_parser(ctx).parse_args([*args])[2]
        for parameter in given:
            if isinstance(parameter, OptionAlias) and any(
                parameter.current in other.opts for other in given
            ):
                raise CliError(alias_conflict_message(parameter.current, parameter.opts[0]))
        return super().parse_args(ctx, args)


def build_table(heads: Sequence[str], rows: Iterable[Sequence[str]]) -> Table:
    """Return a borderless table of `rows` for the terminal.

    Control characters in cells are escaped, because clients choose some of the names shown. A
    newline continues a cell within its column.
    """
    result = Table(*heads, box=None, pad_edge=False)
    for row in rows:
        result.add_row(*("\n".join(map(escape_unprintable, cell.split("\n"))) for cell in row))
    return result


def load_cluster_for_cli(inventory: str) -> Cluster:
    """Return the cluster that an inventory declares, and remove the CA passphrase from the
    environment.
    """
    cluster = read_cluster(inventory)
    remove_passphrase_from_env(cluster)
    return cluster
