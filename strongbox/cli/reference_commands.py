"""The commands that list and search settings, commands, checks and refusals of disks."""

from __future__ import annotations

import shutil
from collections.abc import Callable, Sequence

import click
lazy from rich.console import Console

from strongbox.cli import command_reference, manual_search, reference_pages
from strongbox.cli.command_group import CliError
from strongbox.cli.common import build_table, json_option, print_json
from strongbox.cli.setting_rows import list_setting_rows
from strongbox.operator_io.text import count_with_noun

_search_words_argument = click.argument("words", nargs=-1, metavar="[WORD]...")


@click.command()
@click.option("--markdown", is_flag=True, help="Print the page docs/settings.md.")
@json_option
@_search_words_argument
def settings(markdown: bool, as_json: bool, words: Sequence[str]) -> None:
    """List or search the settings of inventories and group_data.

    With the name of a setting, shows that setting and its nested keys. With other words, shows the
    settings whose name, former name, values or description contain every WORD, ignoring case.

    \b
    Examples:
      strongbox settings acl
      strongbox settings kafka_listeners
    """
    if markdown:
        _print_markdown_page(reference_pages.render_settings_page, words, as_json)
        return
    rows = [item for row in list_setting_rows() for item in row.flatten()]
    exact_matches = [
        item for row in rows if row.has_name(" ".join(words)) for item in row.flatten()
    ]
    matches = exact_matches or sorted(
        manual_search.filter_by_words(rows, words, lambda row: row.search_text),
        key=lambda row: (
            not any(manual_search.compile_search_pattern(word).search(row.key) for word in words)
        ),
    )
    if not matches:
        raise _no_match_error("setting", words)
    if as_json:
        print_json(
            [
                {
                    "setting": row.key,
                    "type": row.kind.replace("`", ""),
                    "default": row.default.replace("`", ""),
                    "description": row.meaning,
                    "former_names": row.former,
                }
                for row in matches
            ]
        )
        return
    width = min(shutil.get_terminal_size().columns, 100)
    click.echo(
        "\n\n".join(
            [
                count_with_noun(len(matches), "setting"),
                *(row.format_for_terminal(width) for row in matches),
            ]
        )
    )


@click.command()
@click.option("--markdown", is_flag=True, help="Print the page docs/commands.md.")
@json_option
@_search_words_argument
def commands(markdown: bool, as_json: bool, words: Sequence[str]) -> None:
    """List or search all commands and deploys.

    With words, shows those whose help contains every WORD, ignoring case. `strongbox help commands`
    shows the full reference.

    \b
    Example:
      strongbox commands rollback
    """
    if markdown:
        _print_markdown_page(command_reference.render_commands_page, words, as_json)
        return
    entries = [
        *command_reference.list_deploy_help(),
        *command_reference.list_command_help()[1:],
    ]
    matches = manual_search.filter_by_words(entries, words, lambda entry: entry.search_text)
    if not matches:
        raise _no_match_error("command", words)
    _print_rows(("command", "purpose"), [(entry.name, entry.summary) for entry in matches], as_json)


def _print_rows(heads: Sequence[str], rows: Sequence[Sequence[str]], as_json: bool) -> None:
    if as_json:
        keys = [head.replace(" ", "_") for head in heads]
        print_json([dict(zip(keys, row, strict=True)) for row in rows])
    else:
        Console().print(build_table(heads, rows))


def _print_markdown_page(page: Callable[[], str], words: Sequence[str], as_json: bool) -> None:
    if words or as_json:
        extra = "the search words" if words else "--json"
        raise CliError(f"--markdown prints the whole page: leave out {extra}")
    click.echo(page(), nl=False)


def _no_match_error(kind: str, words: Sequence[str]) -> CliError:
    return CliError(
        f"no {kind} matches {' and '.join(words)}: run the command without words to list all"
    )


def _print_matching_rows(
    heads: Sequence[str], rows: Sequence[Sequence[str]], words: Sequence[str], as_json: bool
) -> None:
    """Print a table of the `rows` that match the search `words`."""
    matches = [row for row in rows if words == (row[0],)] or manual_search.filter_by_words(
        rows, words, " ".join
    )
    if not matches:
        raise _no_match_error(heads[0], words)
    _print_rows(heads, matches, as_json)


@click.command()
@click.option("--markdown", is_flag=True, help="Print the table of checks in docs/checks.md.")
@json_option
@_search_words_argument
def checks(markdown: bool, as_json: bool, words: Sequence[str]) -> None:
    """List or search the checks of a verification.

    Shows each check with its claim and the compliance requirements that it is evidence of. With
    words, shows the checks that contain every WORD, ignoring case.

    \b
    Example:
      strongbox checks swap
    """
    if markdown:
        _print_markdown_page(reference_pages.render_checks_table, words, as_json)
        return
    rows = reference_pages.list_check_rows()
    _print_matching_rows(("check", "claim", "evidence of"), rows, words, as_json)


@click.command()
@json_option
@_search_words_argument
def refusals(as_json: bool, words: Sequence[str]) -> None:
    """List or search the reasons why a disk is refused.

    Shows each message with its fix. With words, shows the messages that contain every WORD,
    ignoring case.

    \b
    Example:
      strongbox refusals mounted
    """
    rows = [
        (problem, remedy or "declare another disk, or confirm that it may be wiped")
        for _, problem, remedy in reference_pages.list_disk_refusal_reasons()
    ]
    _print_matching_rows(("problem", "remedy"), rows, words, as_json)
