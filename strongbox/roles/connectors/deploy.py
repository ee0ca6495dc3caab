"""Connectors: one worker looks after all of them, and each has their secrets."""

from __future__ import annotations

from collections.abc import Callable, Mapping

from pyinfra import host
from pyinfra.api.exceptions import OperationError

from strongbox.roles.common.operations import barrier, in_run, once, refuse
from strongbox.roles.connectors.host.rest import Question
from strongbox.roles.connectors.operations import (
    Declared,
    compared,
    connectors,
    old_secrets,
    recorded_keys,
    secrets,
)


def declare(workers: Mapping[str, Question], group: str, read: Callable[[], Declared]) -> None:
    """Called by every host.

    :param workers: what each one's program needs to know, by name.
    :param group: that can read connectors' secrets.
    :param read: what is declared, with the secrets from the operator's machine.
    """
    if not workers:
        raise refuse("the inventory has no Kafka Connect workers: add hosts to the group connect")
    if left := [name for name in workers if not in_run(name)]:
        raise refuse(
            f"--limit leaves out {', '.join(left)}, but every worker needs all secrets: run "
            "without --limit"
        )
    declared = once("declared connectors", read)
    first = next(iter(workers))
    found = once("connectors", lambda: compared(first, workers[first], declared))
    if found["refused"]:
        raise OperationError("\n".join([*found["refused"], "    Nothing was changed."]))
    if host.name in workers:
        folder = workers[host.name].secrets
        secrets(name="Connectors: secrets", folder=folder, group=group, declared=declared)
    barrier(name="wait for all hosts: secrets are in place", label="secrets are in place")
    if host.name == first:
        # Only now, so that no key is on record that a refused or killed run took with it.
        recorded_keys(name="Connectors: signing keys", declared=declared)
        connectors(
            name="Connectors: configuration",
            question=workers[first],
            declared=declared,
            found=found,
        )
    barrier(name="wait for all hosts: connectors run", label="connectors run")
    if host.name in workers:
        old_secrets(
            name="Connectors: remove old secrets", folder=folder, group=group,
            numbers=declared.numbers, stay=found["others"],
        )  # fmt: skip
