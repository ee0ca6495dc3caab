"""Makes topics, rights and quotas as they are declared, and tells how they differ."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from pyinfra import host, inventory, logger, state
from pyinfra.api.command import FunctionCommand, StringCommand
from pyinfra.api.exceptions import OperationError
from pyinfra.api.operation import operation
from typing_extensions import override

from strongbox.roles.access import uses
from strongbox.roles.access.commands import command
from strongbox.roles.access.plan import PARTS, Wanted
from strongbox.roles.access.uses import Noted
from strongbox.roles.common.facts import END, Fact
from strongbox.roles.common.operations import (
    Commands,
    Unanswered,
    ask_program,
    changing,
    lock_holder,
    showing_changes,
    stop_run,
)
from strongbox.roles.common.text import few

_SHOWN = 50
_LABELS = {"rights": "ACLs"}
_LONG_S = 60


@dataclass(frozen=True)
class Compared:
    """
    :param changes: a line for each, as `roles.access.words.changed` has them.
    :param refused: what Kafka does not do.
    :param kept: how many are as declared, by what they are.
    :param others: what nobody declared and stays, the same way.
    :param replicas: what is left to do by hand, a line for each topic.
    :param absent: topics that are to be deleted, and are not there.
    :param lasts_s: how long Kafka takes for partitions at least.
    """

    changes: Sequence[str]
    refused: Sequence[str]
    kept: Mapping[str, int]
    others: Mapping[str, Sequence[str]]
    replicas: Sequence[str]
    absent: Sequence[str]
    lasts_s: float = 0


class UsesNoted(Fact[Noted]):
    """Who has used a broker or controller, as it notes in a file."""

    @override
    def command(self, file: str) -> StringCommand:
        return StringCommand(f"cat {file} && echo {END}")

    def read(self, lines: list[str]) -> Noted:
        return uses.read(lines)


def compared(name: str, question: str, wanted: Wanted) -> Compared:
    try:
        found = ask_program(inventory.get_host(name), command(question, "compare"), wanted.sent())
    except Unanswered as error:
        raise OperationError(
            f"{name}: no broker listed the topics, ACLs and quotas, so nothing was changed: "
            f"{error}; check that the brokers are running (systemctl status kafka), then run again"
        ) from None
    return Compared(**found)


def asked(of: Any, question: str, step: str, declared: str = "") -> dict[str, Any]:
    """What the program prints on that host; ``problem`` when it could not."""
    try:
        return ask_program(of, command(question, step), declared)
    except Unanswered as error:
        return {"problem": str(error)}


def in_force(of: Any, question: str) -> dict[str, Any]:
    """Who may do what, as a broker tells that host; see `ask_program`."""
    return ask_program(of, command(question, "look"))


@operation()
def access(question: str, wanted: Wanted) -> Commands:
    """Makes topics, rights and quotas as they are declared."""
    found = compared(host.name, question, wanted)
    if found.refused:
        raise OperationError("\n".join([*found.refused, "    Nothing was changed."]))
    if showing_changes():
        _tell(found)
    if found.changes:
        changing(f"{len(found.changes)} change{'s' if len(found.changes) > 1 else ''}")
        change = command(question, "change", lock_holder(host), found.lasts_s)
        yield StringCommand(change, _stdin=wanted.sent())
    if found.replicas:
        yield FunctionCommand(
            stop_run, ("everything is as declared except replication factors: see above",), {}
        )
    if not found.changes and not found.replicas:
        host.noop("topics, ACLs and quotas are as declared")


@operation()
def allowed(question: str, wanted: Wanted) -> Commands:
    """Gives rights that somebody needs who is about to start; none is taken away."""
    try:
        found = compared(host.name, question, wanted).changes
    except OperationError:
        # While the run is only planned, brokers may be down that are started before.
        if state.is_executing:
            raise
        found = [f"{len(wanted.acls)} ACLs"]
    if not found:
        host.noop("the ACLs already exist")
        return
    changing("; ".join(found))
    yield StringCommand(command(question, "change", lock_holder(host)), _stdin=wanted.sent())


def _tell(found: Compared) -> None:
    verbose = host.state.print_noop_info
    changes = found.changes if verbose else found.changes[:_SHOWN]
    left = len(found.changes) - len(changes)
    rest = [f"and {left} more, which -v prints"] if left else []
    for line in (*changes, *rest, *found.replicas):
        logger.info(f"{host.print_prefix}{line}")
    if found.lasts_s > _LONG_S:
        logger.info(
            f"{host.print_prefix}controller_mutation_rate applies to brokers too, so new "
            f"partitions take about {found.lasts_s / 60:.0f} minutes"
        )
    if found.absent:
        absent = ", ".join(found.absent)
        logger.info(f"{host.print_prefix}access_delete_topics: there is no topic {absent}")
    kept = ", ".join(f"{_LABELS.get(part, part)} {found.kept[part]}" for part in PARTS)
    logger.info(f"{host.print_prefix}already as declared: {kept}")
    for part, names in found.others.items():
        if names:
            label = _LABELS.get(part, part)
            logger.info(f"{host.print_prefix}undeclared {label} are kept: {few(names)}")
