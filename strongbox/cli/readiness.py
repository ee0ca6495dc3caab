"""``strongbox readiness``: lists what a cluster folder lacks for production."""

from __future__ import annotations

import difflib
import shutil
import sys
import textwrap
from collections.abc import Iterator, Sequence
from dataclasses import asdict

import click

from strongbox.cli.command_group import EXIT_FINDINGS, EXIT_OK, CliError
from strongbox.cli.common import inventory_option, json_option, print_json
from strongbox.compliance.acceptance import REASON_PLACEHOLDER
from strongbox.inventory.cluster import Cluster
from strongbox.inventory.loader import read_cluster_and_inventory
from strongbox.operator_io.suggested_commands import rewrite_commands
from strongbox.operator_io.text import count_with_noun, escape_unprintable
from strongbox.runtime.process_secrets import remove_passphrase_from_env
from strongbox.workflows.new.pipelines import (
    find_renewal_pipeline_problems,
)
from strongbox.workflows.readiness.missing_items import (
    EARLIER_RELEASES,
    FOLDER_IN_GIT,
    Command,
    Item,
    State,
    Step,
    assess_readiness,
    list_recommended_settings,
    sort_for_applying,
)
from strongbox.workflows.readiness.setting_places import Paste, SettingPlaces, format_assignment

#: While items are open, the overview has only these questions: later steps build on them.
_URGENT_QUESTIONS = (FOLDER_IN_GIT, EARLIER_RELEASES)
_ID_PLACEHOLDER = "ID"


@click.command()
@inventory_option
@click.argument("ids", metavar="[ID]...", nargs=-1)
@click.option("--all", "is_all", is_flag=True, help="Print every item and question in full.")
@json_option
@click.option(
    "--markdown",
    is_flag=True,
    is_eager=True,
    expose_value=False,
    callback=lambda context, _, asked: _print_table(context, asked),
    help="Print the table of settings in docs/production.md.",
)
def readiness(inventory: str, as_json: bool, ids: Sequence[str] = (), is_all: bool = False) -> None:
    """List what the cluster lacks for production.

    Prints a line for each open item, in the order in which to apply them. With an ID, it prints
    that item's reason, and the lines to paste or the commands to run. It reads only this machine's
    files: `strongbox run verify` shows that the hosts match them. What only a person can know is
    listed as a question.

    To accept an item, give its ID a reason in evidence_accepted. The exit code is 0 if no item is
    open, 2 if one is, and 1 for an error. With IDs, only those items count. See
    `strongbox help production`.

    \b
    Examples:
      strongbox readiness
      strongbox readiness audit_siem metrics_port
      strongbox readiness --all
      strongbox readiness --json
    """
    if ids and is_all:
        raise click.UsageError("give either IDs or --all")
    cluster, hosts = read_cluster_and_inventory(inventory)
    remove_passphrase_from_env(cluster)
    places = SettingPlaces(hosts, inventory)
    try:
        items = assess_readiness(cluster, places, find_renewal_pipeline_problems())
    except OSError as error:
        raise CliError(f"{error.filename}: {error.strerror}: make it readable") from None
    if ids:
        items = _select_by_id(cluster, items, ids)
    code = EXIT_FINDINGS if _select(items, State.OPEN) else EXIT_OK
    if as_json:
        print_json({"cluster": cluster.name, "exit_code": code, "items": [*map(_to_json, items)]})
        sys.exit(code)
    items = sort_for_applying(items)
    if ids:
        lines = [*_format_details(cluster, places, items)][:-1]
    else:
        body = _format_everything(cluster, places, items) if is_all else _format_overview(items)
        lines = [*body, *_format_totals(cluster, items)]
    click.echo("\n".join(map(escape_unprintable, lines)))
    sys.exit(code)


def _select(items: Sequence[Item], state: State) -> list[Item]:
    return [item for item in items if item.state is state]


def _select_by_id(cluster: Cluster, items: Sequence[Item], ids: Sequence[str]) -> list[Item]:
    """Return the items that have one of the IDs, or close a known gap that has."""
    known = sorted({name for item in items for name in (item.id, *item.gaps)})
    errors = []
    for name in ids:
        if name not in known:
            close = difflib.get_close_matches(name, known, n=1, cutoff=0.75)
            hint = f"did you mean {close[0]!r}? " if close else ""
            errors.append(
                f"{cluster.name} has no item {name!r}: {hint}"
                "`strongbox readiness -i INVENTORY --all` lists those that apply to it"
            )
    if errors:
        raise CliError("\n".join(errors))
    return [item for item in items if not {item.id, *item.gaps}.isdisjoint(ids)]


def _to_json(item: Item) -> dict[str, object]:
    def convert(step: Step) -> dict[str, object]:
        if isinstance(step, Command):
            return {"command": rewrite_commands(step.line)}
        return asdict(step) if isinstance(step, Paste) else {"text": rewrite_commands(step)}

    document = asdict(item) | {"steps": [*map(convert, item.steps)]}
    del document["rank"], document["condition"], document["is_nested"]
    return document


def _wrap(text: str, first: str = "    ", indent: int = 4) -> list[str]:
    width = max(min(shutil.get_terminal_size((100, 24)).columns, 100), 40)
    return textwrap.wrap(
        rewrite_commands(text),
        width,
        initial_indent=first,
        subsequent_indent=first and " " * indent,
        break_long_words=False,
        break_on_hyphens=False,
    )


def _format_step(step: Step) -> list[str]:
    if isinstance(step, Command):
        return [f"    $ {rewrite_commands(step.line)}"]
    if not isinstance(step, Paste):
        return _wrap(step)
    place = f"At the end of {step.file}, in place of any earlier value:"
    if step.hosts:
        place = f"In {step.file}, as the last setting of each entry of {', '.join(step.hosts)}:"
    # Not indented, as Python would refuse them.
    return [*_wrap(place), *step.lines]


def _format_steps(steps: Sequence[Step]) -> Iterator[str]:
    """Name a place only once for the lines that follow each other there."""
    place = None
    for step in steps:
        previous, place = place, (step.file, step.hosts) if isinstance(step, Paste) else None
        yield from (
            step.lines if isinstance(step, Paste) and place == previous else _format_step(step)
        )


def _is_to_do(item: Item) -> bool:
    is_urgent = item.state is State.QUESTION and item.id in _URGENT_QUESTIONS
    return item.state is State.OPEN or is_urgent


def _choose_mark(item: Item) -> str:
    if item.is_required:
        return "!"
    return "?" if item.state is State.QUESTION else " "


def _format_rows(heading: str, items: Sequence[Item]) -> Iterator[str]:
    """Yield a heading, and each item's ID and title in columns; nothing if there is no item."""
    if items:
        yield from _wrap(heading, "")
    width = max((len(item.id) for item in items), default=0)
    for item in items:
        start = f"{_choose_mark(item)} {item.id.ljust(width)}  "
        yield from _wrap(item.condition or item.title, start, len(start))


def _format_overview(items: Sequence[Item]) -> Iterator[str]:
    if _select(items, State.OPEN):
        heading = "Apply these in order (! is required, ? is a question for you):"
        yield from _format_rows(heading, [*filter(_is_to_do, items)])
        if later := sum(not _is_to_do(item) for item in _select(items, State.QUESTION)):
            yield f"Not listed: {count_with_noun(later, 'question')} for when no item is open."
    else:
        questions = _select(items, State.QUESTION)
        heading = "No item is open. Questions that only you can answer:"
        yield from _format_rows(heading, [item for item in questions if not item.condition])
        heading = "A known gap applies if its statement is true:"
        yield from _format_rows(heading, [item for item in questions if item.condition])
    yield ""
    yield rewrite_commands(
        "`strongbox readiness -i INVENTORY ID` prints an item's steps; --all prints everything."
    )


def _format_item(item: Item) -> Iterator[str]:
    title = f"Check whether this is true: {item.condition}" if item.condition else item.title
    until = f" until {item.until}" if item.until else ""
    state = {
        State.OPEN: "required" if item.is_required else "open",
        State.QUESTION: "a question",
        State.ACCEPTED: f"accepted{until}: {item.reason}",
        State.DONE: "already in place",
    }[item.state]
    yield from _wrap(f"{title} [{item.id}] ({state})", "")
    yield from _wrap(item.why)
    if item.problems:
        yield from _wrap(f"Now: {'; '.join(item.problems)}.")
    yield from _format_steps(item.steps)
    yield from (f"    See `strongbox help {item.page}`.", "")


def _format_details(
    cluster: Cluster, places: SettingPlaces, items: Sequence[Item]
) -> Iterator[str]:
    """Yield each item in full, and how to accept one. An empty line follows each part."""
    for item in items:
        yield from _format_item(item)
    if not any(item.state in (State.OPEN, State.QUESTION) for item in items):
        return
    yield from _wrap(
        f"To accept an item or record an answer, replace {_ID_PLACEHOLDER} and "
        f"{REASON_PLACEHOLDER}. Keep all entries in one dictionary: a second assignment replaces "
        "the first.",
        "",
    )
    declared = cluster.any_host.evidence.accepted.items()
    value = {name: risk.model_dump(exclude_defaults=True) for name, risk in declared}
    value[_ID_PLACEHOLDER] = {"reason": REASON_PLACEHOLDER}
    for paste in places.plan("evidence_accepted", value, [*cluster.nodes]):
        yield from _format_step(paste)
    yield ""


def _format_everything(
    cluster: Cluster, places: SettingPlaces, items: Sequence[Item]
) -> Iterator[str]:
    later = [item for item in _select(items, State.QUESTION) if not _is_to_do(item)]
    yield from _format_details(cluster, places, [*filter(_is_to_do, items), *later])
    if accepted := _select(items, State.ACCEPTED):
        yield "Accepted:"
        for item in accepted:
            until = f" until {item.until}" if item.until else ""
            yield from _wrap(f"{item.id}{until}: {item.reason}", "  - ")
        yield ""
    if done := _select(items, State.DONE):
        yield from (*_format_rows("Already in place in this folder:", done), "")


def _format_totals(cluster: Cluster, items: Sequence[Item]) -> Iterator[str]:
    open_items, accepted, questions = (
        len(_select(items, state)) for state in (State.OPEN, State.ACCEPTED, State.QUESTION)
    )
    yield rewrite_commands("No host was contacted: `strongbox run verify` checks them.")
    yield (
        f"{cluster.name}: {count_with_noun(open_items, 'open item')}, {accepted} accepted, "
        f"{count_with_noun(questions, 'question')}"
    )


def render_settings_table() -> str:
    """Return the recommended settings as the Markdown table of the manual."""
    rows = ["| Setting | Why | Notes |", "|---|---|---|"]
    for setting in list_recommended_settings():
        advice = setting.advice
        first, *rest = format_assignment(setting.key, advice.value)
        line = first + " ".join(map(str.strip, rest)).replace(", }", "}")
        notes = f"{advice.note} [Details]({advice.page}.md)".strip()
        rows.append(f"| `{line}` | {advice.why} | {notes} |")
    return "\n".join(rows) + "\n"


def _print_table(context: click.Context, asked: bool) -> None:
    if asked and not context.resilient_parsing:
        click.echo(render_settings_table(), nl=False)
        context.exit()
