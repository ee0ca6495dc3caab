"""The groups of the command line, their errors and exit codes.

`strongbox --help` loads only this module, so it must import nothing heavy.
"""

from __future__ import annotations

import shlex
from collections import ChainMap
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from itertools import pairwise, takewhile
from pkgutil import resolve_name
from typing import TYPE_CHECKING, Any, NamedTuple

import click

from strongbox.operator_io.interrupts import unwind_on_interrupt
from strongbox.operator_io.progress import start_progress
from strongbox.operator_io.suggested_commands import rewrite_commands
from strongbox.operator_io.text import format_error_lines

if TYPE_CHECKING:
    from click.shell_completion import CompletionItem

EXIT_OK, EXIT_UNKNOWN, EXIT_FINDINGS = 0, 1, 2
#: The key, in click's context, of the inventory's path as it is written on a command line.
INVENTORY_KEY = "strongbox.inventory"


def echo_advice(message: str, err: bool = False) -> None:
    """Print a message that may suggest a command."""
    click.echo(rewrite_commands(message), err=err)


class CliError(click.ClickException):
    """An error that is printed with ``strongbox:`` before each line and exits with code 1."""

    def __init__(self, message: str) -> None:
        super().__init__(rewrite_commands(message))

    def show(self, file: object = None) -> None:
        click.echo(format_error_lines(self.message), err=True)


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
    except click.ClickException, click.exceptions.Exit, click.Abort:
        raise
    except Exception as error:
        from strongbox.custody.protocol import CustodyError
        from strongbox.operator_io.errors import OperatorError

        if not isinstance(error, OperatorError | CustodyError):
            raise
        raise CliError(str(error)) from None


def _normalize_deploy_name(typed: str) -> str:
    """Return a deploy's name as a subcommand: ``deploys/heap_dump.py`` becomes ``heap-dump``."""
    return typed.removeprefix("deploys/").removesuffix(".py").replace("_", "-")


def _refuse_option_as_value(ctx: click.Context, command: click.Command, words: list[str]) -> None:
    """Refuse an option that lacks its value, as click would take the next option for that.

    A swallowed ``--dry``, also a misspelled one, would make the run a real one.
    """
    if isinstance(command, click.Group) and words:
        command = command.commands.get(words[0], command)
    options = [item for item in command.params if isinstance(item, click.Option)]
    flags = {flag for item in options for flag in (*item.opts, *item.secondary_opts)}
    flags.update(ctx.help_option_names)
    with_value = {
        flag for item in options if not (item.is_flag or item.count) for flag in item.opts
    }
    for word, following in pairwise(takewhile(lambda word: word != "--", words)):
        flag = following.partition("=")[0]
        if word in with_value and (flag in flags or flag.startswith("--dry")):
            raise CliError(f"{word} has no value, as {flag} is an option: write {word}=VALUE")


class CliGroup(click.Group):
    """A click group whose errors exit with code 1, which reserves code 2 for drift and findings."""

    def main(self, *arguments: Any, **options: Any) -> Any:
        with unwind_on_interrupt():
            return super().main(*arguments, **options)

    def make_context(self, *arguments: Any, **options: Any) -> click.Context:
        with _errors_exit_with_1():
            return super().make_context(*arguments, **options)

    def invoke(self, ctx: click.Context) -> Any:
        with _errors_exit_with_1():
            return super().invoke(ctx)

    def resolve_command(
        self, ctx: click.Context, args: list[str]
    ) -> tuple[str | None, click.Command | None, list[str]]:
        name, command, words = super().resolve_command(ctx, args)
        if command and not ctx.resilient_parsing:
            _refuse_option_as_value(ctx, command, words)
        return name, command, words


class ListedCommand(NamedTuple):
    """A command that is imported only when it runs.

    :param target: ``MODULE:NAME``, in the package ``strongbox.cli``.
    :param summary: the first line of its help.
    """

    name: str
    target: str
    summary: str


class _ImportedOnUse(Mapping[str, click.Command]):
    def __init__(self, targets: Mapping[str, str]) -> None:
        self.targets = targets

    def __getitem__(self, name: str) -> click.Command:
        command: click.Command = resolve_name(f"strongbox.cli.{self.targets[name]}")
        return command

    def __contains__(self, name: object) -> bool:
        return name in self.targets

    def __iter__(self) -> Iterator[str]:
        return iter(self.targets)

    def __len__(self) -> int:
        return len(self.targets)


class SectionedGroup(CliGroup):
    """A group that lists its commands under headings, and imports only the one that runs."""

    def __init__(
        self, *arguments: Any, sections: Mapping[str, Sequence[ListedCommand]], **options: Any
    ) -> None:
        super().__init__(*arguments, **options)
        self.sections = sections
        self.listed = [item for section in sections.values() for item in section]
        imported = _ImportedOnUse({item.name: item.target for item in self.listed})
        self.commands = ChainMap({}, imported)  # type: ignore[arg-type]

    def invoke(self, ctx: click.Context) -> Any:
        start_progress()
        return super().invoke(ctx)

    def resolve_command(
        self, ctx: click.Context, args: list[str]
    ) -> tuple[str | None, click.Command | None, list[str]]:
        """Name the right command for a deploy that is given without ``run``."""
        if not ctx.resilient_parsing and args[0] not in self.commands:
            from strongbox.cli.deploy_catalog import list_deploys

            name = _normalize_deploy_name(args[0])
            if name in list_deploys():
                ctx.fail(f"{name} is a deploy: use `strongbox run {shlex.join([name, *args[1:]])}`")
        return super().resolve_command(ctx, args)

    def format_commands(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        width = max(len(item.name) for item in self.listed)
        for heading, section in self.sections.items():
            with formatter.section(heading):
                formatter.write_dl([(item.name.ljust(width), item.summary) for item in section])

    def shell_complete(self, ctx: click.Context, incomplete: str) -> list[CompletionItem]:
        from click.shell_completion import CompletionItem

        return [
            CompletionItem(item.name, help=item.summary)
            for item in self.listed
            if item.name.startswith(incomplete)
        ] + click.Command.shell_complete(self, ctx, incomplete)
