"""What the way between ZooKeeper and controllers takes beside other configurations."""

from __future__ import annotations

from collections.abc import Callable

from pyinfra import host, logger

from strongbox.roles.common import lifecycle
from strongbox.roles.common.kafka_node import Ensemble
from strongbox.roles.common.operations import Commands, barrier
from strongbox.roles.migration.facts import EnsembleState
from strongbox.roles.migration.operations import copied_anew, left_to_brokers, proven, told
from strongbox.roles.migration.plan import Phase, Standing, goal, status, unproven
from strongbox.roles.migration.settings import MigrateSettings


def next_phase(standing: Callable[[], Standing], settings: MigrateSettings) -> Phase:
    """Where this run brings the cluster; the same for every host."""

    def find() -> Phase | str:
        now = standing()
        found = goal(now, settings.back, settings.finalise)
        is_resumed = found is now.phase and unproven(now)
        logger.info(f"{now.name}: {status(now)}{'. This run finishes it' if is_resumed else ''}")
        return found

    return lifecycle.next_phase(find)


def copy_anew(
    restart: Callable[[], Commands] | None, ensemble: Ensemble | None, timeout_s: float
) -> None:
    """Called by every host, before ZooKeeper's metadata counts again.

    Controllers do not repeat a write there that failed as their session ended, until another of
    them becomes the active one.

    :param restart: of the host that has the active controller.
    """
    if restart and ensemble:
        seen = host.get_fact(EnsembleState, ask=ensemble.ask_command("look"))
        copied_anew(
            name="ZooKeeper: sync metadata from the controllers",
            restart=restart,
            ensemble=ensemble,
            before=told(seen).epoch,
            timeout_s=timeout_s,
        )
    barrier(
        name="wait for all hosts: ZooKeeper has all metadata", label="ZooKeeper has all metadata"
    )


def leave(ensemble: Ensemble | None) -> None:
    """Called by every host, when no controller runs any more.

    :param ensemble: of the one host that asks ZooKeeper.
    """
    if ensemble:
        left_to_brokers(name="ZooKeeper: remove the migration state", ensemble=ensemble)
    barrier(
        name="wait for all hosts: a broker is the controller", label="a broker is the controller"
    )


def prove(asks: bool, standing: Callable[[], Standing], timeout_s: float) -> None:
    """Called by every host, at the end of a run."""
    if asks:
        proven(
            name="Migration: wait until the phase is complete",
            standing=standing,
            timeout_s=timeout_s,
        )
    barrier(name="wait for all hosts: the phase is complete", label="the phase is complete")
