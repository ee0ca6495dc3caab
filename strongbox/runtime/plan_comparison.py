"""Compares the steps of a run with the plan that was shown, so that no line is printed twice."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field

from strongbox.operator_io.text import count_with_noun

_NOT_NEEDED = "not needed"


@dataclass
class HostStep:
    """What a step announced on one host, in the plan or in its execution.

    :param lines: all its messages.
    :param change_lines: those of the messages that are changes.
    :param changes: how many changes it counted. 0 if it leaves the host alone.
    :param open_changes: how many of them depend on the run.
    """

    lines: list[str] = field(default_factory=list)
    change_lines: list[str] = field(default_factory=list)
    changes: int = 0
    open_changes: int = 0


#: By operation and host.
HostSteps = defaultdict[str, defaultdict[str, HostStep]]


def make_host_steps() -> HostSteps:
    return defaultdict(lambda: defaultdict(HostStep))


def drop_planned_lines(
    lines_by_host: Mapping[str, Sequence[str]], planned: Mapping[str, HostStep]
) -> dict[str, list[str]]:
    """Return the lines that the plan lacked, for the hosts that have any."""
    unplanned = {}
    for host, lines in lines_by_host.items():
        shown = {*planned.get(host, HostStep()).lines}
        if new := [line for line in lines if line not in shown]:
            unplanned[host] = new
    return unplanned


def list_open_hosts(planned: Mapping[str, HostStep]) -> set[str]:
    """Return the hosts on which a step cannot differ, as its plan left every change to the run."""
    return {host for host, step in planned.items() if 0 < step.changes == step.open_changes}


def describe_differences(
    planned: Mapping[str, HostStep], done: Mapping[str, HostStep], finished: Collection[str]
) -> dict[str, list[str]]:
    """Return, for each host on which a step made more or fewer changes than planned, lines that
    say so.

    :param finished: the hosts on which the step has succeeded. The others are not compared.
    """
    differences = {}
    for host in finished:
        before, after = planned.get(host, HostStep()), done.get(host, HostStep())
        if before.changes == after.changes:
            continue
        if not before.changes:
            lines = ["not in the plan"]
        elif not after.changes:
            lines = [_NOT_NEEDED]
        else:
            lines = [f"{count_with_noun(after.changes, 'change')} in place of {before.changes}"]
            if after.change_lines and after.changes < before.changes:
                made = {*after.change_lines}
                lines += [f"{_NOT_NEEDED}: {it}" for it in before.change_lines if it not in made]
        differences[host] = lines
    return differences


def format_outcome(done: Sequence[str], planned: int, differing: int) -> str:
    """Return how much of the plan was carried out.

    :param done: the names of the planned steps that have ended without a failure.
    :param planned: how many steps the plan had.
    :param differing: how many steps differed from the plan.
    """
    if len(done) == planned:
        steps = count_with_noun(differing, "step")
        return f"done, but {steps} differed from the plan" if differing else "done as planned"
    outcome = f"done: {len(done)} of {count_with_noun(planned, 'planned step')}"
    return f"{outcome}, the last being '{done[-1]}'" if done else outcome
