"""``strongbox readiness``: lists what a cluster folder lacks for production."""

from __future__ import annotations

import shutil
import sys
import textwrap
from collections.abc import Iterator, Sequence
from dataclasses import asdict
from pathlib import Path

import click

from strongbox import project
from strongbox.cli.common import (
    EXIT_FINDINGS,
    EXIT_OK,
    CliError,
    inventory_option,
    json_option,
    print_json,
)
from strongbox.inventory.cluster import Cluster
from strongbox.inventory.loader import read_cluster_and_inventory
from strongbox.operator_io.suggested_commands import rewrite_commands
from strongbox.operator_io.text import count_with_noun, escape_unprintable
from strongbox.project.pipelines import PIPELINES, describe_pipeline_problems
from strongbox.runtime.process_secrets import remove_passphrase_from_env
from strongbox.wiring.readiness import (
    EARLIER_RELEASES,
    REASON_PLACEHOLDER,
    Command,
    Item,
    State,
    Step,
    assess_readiness,
    list_recommended_settings,
)
from strongbox.wiring.setting_places import Paste, SettingPlaces, format_assignment

_PAGE = "docs/production.md (`strongbox help production`)"


@click.command()
@inventory_option
@json_option
@click.option("--markdown", is_flag=True, is_eager=True, expose_value=False,
              callback=lambda context, _, asked: _print_table(context, asked),
              help="Print the table of settings in docs/production.md.")  # fmt: skip
def readiness(inventory: str, as_json: bool) -> None:
    """List what the cluster lacks for production.

    Shows the open items, the most important first, each with the reason and the lines to paste or
    the commands to run. It reads only this machine's files: deploys/verify.py shows that the hosts
    match them. What only a person can know is listed as a question.

    To accept an item, give its ID a reason in evidence_accepted. The exit code is 0 if no item is
    open, 2 if one is, and 1 for an error. See `strongbox help production`.

    \b
    Examples:
      strongbox readiness
      strongbox readiness --json
    """
    cluster, hosts = read_cluster_and_inventory(inventory)
    remove_passphrase_from_env(cluster)
    places = SettingPlaces(hosts, inventory)
    try:
        items = assess_readiness(cluster, places, _find_pipeline_problems())
    except OSError as error:
        raise CliError(f"{error.filename}: {error.strerror}: make it readable") from None
    code = EXIT_FINDINGS if _select(items, State.OPEN) else EXIT_OK
    if as_json:
        print_json({"cluster": cluster.name, "exit_code": code, "items": [*map(_to_json, items)]})
    else:
        click.echo("\n".join(map(escape_unprintable, _format_list(cluster, places, items))))
    sys.exit(code)


def _find_pipeline_problems() -> list[str] | None:
    """Return what is wrong with the folder's pipeline; None if it has none that renews."""

    def has_renewal(name: str) -> bool:
        return Path(name).is_file() and b"renew" in Path(name).read_bytes()

    if not (has_renewal("ci/run") and any(map(has_renewal, PIPELINES.values()))):
        return None
    problems = [*describe_pipeline_problems(Path.cwd())]
    if not project.names_a_package(Path.cwd()):
        problems.append(
            "requirements.txt names no package, so the pipeline cannot install strongbox: add its "
            "wheel or git+URL@COMMIT (see `strongbox help upgrade-strongbox`)"
        )
    return problems


def _select(items: Sequence[Item], state: State) -> list[Item]:
    return [item for item in items if item.state is state]


def _to_json(item: Item) -> dict[str, object]:
    def convert(step: Step) -> dict[str, object]:
        if isinstance(step, Command):
            return {"command": rewrite_commands(step.line)}
        return asdict(step) if isinstance(step, Paste) else {"text": rewrite_commands(step)}

    document = asdict(item) | {"steps": [*map(convert, item.steps)]}
    del document["rank"]
    return document


def _wrap(text: str, first: str = "    ") -> list[str]:
    width = max(min(shutil.get_terminal_size((100, 24)).columns, 100), 40)
    return textwrap.wrap(
        rewrite_commands(text), width, initial_indent=first, subsequent_indent=first and "    ",
        break_long_words=False, break_on_hyphens=False,
    )  # fmt: skip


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


def _format_questions(questions: Sequence[Item], has_open_items: bool) -> Iterator[str]:
    """Most questions wait until no item is open. An earlier release's defects cannot."""
    shown = [it for it in questions if not has_open_items or it.id == EARLIER_RELEASES]
    if shown:
        yield "Questions that only you can answer:"
    for item in shown:
        text = f"{item.title} [{item.id}; `strongbox help {item.page}`]"
        yield from _wrap(" ".join([text, *map(str, item.steps)]), "  ? ")
    if waiting := len(questions) - len(shown):
        count = count_with_noun(waiting, "more question" if shown else "question")
        yield from _wrap(
            f"{count} that only you can answer, such as whether you have rehearsed a restore: "
            "they are listed once no item is open, and always with --json.", "",
        )  # fmt: skip
    yield ""


def _format_list(cluster: Cluster, places: SettingPlaces, items: Sequence[Item]) -> Iterator[str]:
    open_items, accepted = _select(items, State.OPEN), _select(items, State.ACCEPTED)
    questions, done = _select(items, State.QUESTION), _select(items, State.DONE)
    if open_items:
        yield from _wrap(
            f"The most important items come first. Apply them in the order of {_PAGE}.", ""
        )
        yield ""
    for number, item in enumerate(open_items, 1):
        yield from _wrap(f"{item.title} [{item.id}]", f"{number}.".ljust(4))
        yield from _wrap(item.why)
        if item.problems:
            yield from _wrap(f"Now: {'; '.join(item.problems)}.")
        yield from _format_steps(item.steps)
        yield from (f"    See `strongbox help {item.page}`.", "")
    if open_items:
        yield from _wrap(
            f"To accept an item instead, name its ID, with your reason for {REASON_PLACEHOLDER}. "
            "Keep all accepted items in one dictionary: a second assignment replaces the first.",
            "",
        )  # fmt: skip
        declared = cluster.any_host.evidence.accepted.items()
        value = {name: risk.model_dump(exclude_defaults=True) for name, risk in declared}
        value[open_items[0].id] = {"reason": REASON_PLACEHOLDER}
        for paste in places.plan("evidence_accepted", value, [*cluster.nodes]):
            yield from _format_step(paste)
        yield ""
    if questions:
        yield from _format_questions(questions, bool(open_items))
    if accepted:
        yield "Accepted:"
        for item in accepted:
            until = f" until {item.until}" if item.until else ""
            yield from _wrap(f"{item.id}{until}: {item.reason}", "  - ")
        yield ""
    if done:
        yield from _wrap(", ".join(item.id for item in done), "Declared: ")
        yield ""
    if open_items:
        yield from _wrap(
            f"Start with {_PAGE}. Its order saves work: Git; custody and the install; the CA keys; "
            "the SIEM and Prometheus; then the other items.", "",
        )  # fmt: skip
    yield rewrite_commands("No host was contacted: `strongbox run verify` checks them.")
    yield (
        f"{cluster.name}: {count_with_noun(len(open_items), 'open item')}, {len(accepted)} "
        f"accepted, {count_with_noun(len(questions), 'question')}"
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
