"""Generates the reference of commands and deploys from their help texts and docstrings."""

from __future__ import annotations

import inspect
import textwrap
from collections.abc import Iterator
from dataclasses import astuple, dataclass
from typing import Any

import click

from strongbox.cli import main
from strongbox.cli.deploy_catalog import list_packaged_deploys, read_docstring
from strongbox.cli.reference_pages import escape_markdown, escape_table_cell
from strongbox.operator_io.disk_cache import load_or_derive

_HEAD = """\
# Commands and deploys

This page lists every deploy, which pyinfra runs against the hosts, and every `strongbox` command.
Run both in the cluster's folder. `strongbox commands` lists them in short, and generates this page
with `--markdown`.

A command that needs an inventory uses the folder's only one, unless `-i FILE`, `--inventory FILE`
or `$STRONGBOX_INVENTORY` names one. A host is named as in the inventory.

"""
# The start of the help of -i, which most commands have.
_EXPLAINED_IN_HEAD = "Inventory of the cluster. Default:"
_DEPLOYS_HEAD = """\
## Deploys

Run a deploy as [`strongbox run NAME`](#strongbox-run), or as `pyinfra INVENTORY deploys/NAME.py`.
If a run is interrupted, run the same command again to finish it. Both take these options:

| Option | Description |
|---|---|
| `--dry` | Show what would change, and change nothing. `strongbox run` also takes `--dry-run`. |
| `-y` | Do not ask. A deploy's destructive changes need their own approval. |
| `--data KEY=VALUE` | Override a [setting](settings.md) for this run. Can be repeated. |

"""


@dataclass(frozen=True)
class HelpEntry:
    """The help of one command or deploy.

    :param text: a summary line, paragraphs, and indented blocks such as examples.
    :param options: the flags and the description of each option.
    """

    name: str
    text: str
    usage: str = ""
    options: tuple[tuple[str, str], ...] = ()

    @property
    def summary(self) -> str:
        return self.text.partition("\n")[0]

    @property
    def search_text(self) -> str:
        return " ".join([self.name, *self.text.split(), *map(" ".join, self.options)])


def list_deploy_help() -> list[HelpEntry]:
    return [
        HelpEntry(f"deploys/{path.name}", read_docstring(path))
        for name, path in list_packaged_deploys().items()
    ]


def walk_command_contexts(
    command: click.Command, name: str = "strongbox", parent: click.Context | None = None
) -> Iterator[click.Context]:
    """Yield the click context of `command` and, recursively, of its subcommands in order
    of name.
    """
    context = click.Context(command, parent, name, **command.context_settings)
    yield context
    if isinstance(command, click.Group):
        for inner in sorted(command.commands):
            if command.commands[inner].name == inner:  # not a second name
                yield from walk_command_contexts(command.commands[inner], inner, context)


def list_command_help() -> list[HelpEntry]:
    def describe_all() -> list[tuple[Any, ...]]:
        return [astuple(_make_help_entry(context)) for context in walk_command_contexts(main)]

    return [HelpEntry(*fields) for fields in load_or_derive("commands", describe_all)]


def _make_help_entry(context: click.Context) -> HelpEntry:
    command = context.command
    options = (
        parameter.get_help_record(context)
        for parameter in command.params
        if isinstance(parameter, click.Option)
    )
    return HelpEntry(
        context.command_path,
        inspect.cleandoc(command.help or ""),
        " ".join([context.command_path, *command.collect_usage_pieces(context)]),
        tuple((flags, " ".join(text.split())) for flags, text in filter(None, options)),
    )


def _paragraph_to_markdown(paragraph: str) -> str:
    """Return a paragraph of a help text in Markdown."""
    if not paragraph.startswith(("\b", "Example")):
        text = escape_markdown(" ".join(paragraph.split()))
        return textwrap.fill(text, 100, break_on_hyphens=False, break_long_words=False)
    title, _, rest = (text := paragraph.removeprefix("\b\n")).partition("\n")
    if not title.endswith(":"):
        return f"```text\n{textwrap.dedent(text)}\n```"
    language = "sh" if title.startswith("Example") else "text"
    block = f"```{language}\n{textwrap.dedent(rest)}\n```"
    return block if title in ("Example:", "Examples:") else f"{title}\n\n{block}"


def _render_entry_section(entry: HelpEntry) -> Iterator[str]:
    summary, *rest = map(_paragraph_to_markdown, entry.text.split("\n\n"))
    yield from (f"### {entry.name}", summary)
    # Neither a usage without arguments nor an example without them adds anything to the heading.
    arguments = entry.usage.removeprefix(entry.name).split()
    if {*arguments} - {"[OPTIONS]", "COMMAND", "[COMMAND]", "[ARGS]..."}:
        yield f"```text\n{entry.usage}\n```"
    yield from (part for part in rest if part != f"```sh\n{entry.name}\n```")
    rows = [
        f"| {escape_table_cell(f'`{flags}`')} | {escape_table_cell(text)} |"
        for flags, text in entry.options
        if not text.startswith(_EXPLAINED_IN_HEAD)
    ]
    if rows:
        yield "\n".join(["| Option | Description |", "|---|---|", *rows])


def _render_chapter(entries: list[HelpEntry]) -> str:
    return "\n\n".join(part for entry in entries for part in _render_entry_section(entry)) + "\n"


def render_commands_page() -> str:
    deploys, commands = map(_render_chapter, (list_deploy_help(), list_command_help()))
    return f"{_HEAD}{_DEPLOYS_HEAD}{deploys}\n## Commands\n\n{commands}"
