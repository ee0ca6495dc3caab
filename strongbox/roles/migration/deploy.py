"""Deploy steps of the migration to KRaft and its rollback, other than reconfiguring nodes."""

from __future__ import annotations

from collections.abc import Callable

from pyinfra import host, logger

from strongbox.engine.operations import Commands, barrier
from strongbox.roles.migration.facts import EnsembleState
from strongbox.roles.migration.operations import copied_anew, left_to_brokers, proven, told
from strongbox.roles.migration.plan import Phase, Standing, goal, status, unproven
from strongbox.roles.migration.settings import MigrateSettings
from strongbox.services import lifecycle
from strongbox.services.kafka_node import Ensemble


def next_phase(standing: Callable[[], Standing], settings: MigrateSettings) -> Phase:
    """Log the migration's status, and return the phase that this run will reach on all hosts."""

    def find() -> Phase | str:
        current = standing()
        target = goal(current, settings.back, settings.finalise)
        is_resumed = target is current.phase and unproven(current)
        logger.info(
            f"{current.name}: {status(current)}{'. This run finishes it' if is_resumed else ''}"
        )
        return target

    return lifecycle.next_phase(find)


def copy_anew(
    restart: Callable[[], Commands] | None, ensemble: Ensemble | None, timeout_s: float
) -> None:
    """Have the controllers write all metadata to ZooKeeper before a rollback. Call on every host.

    Controllers do not retry a write that failed with an expired ZooKeeper session until another
    controller becomes active.

    :param restart: restarts the active controller; set only on its host.
    """
    if restart and ensemble:
        observed = host.get_fact(EnsembleState, ask=ensemble.ask_command("look"))
        copied_anew(
            name="ZooKeeper: sync metadata from the controllers",
            restart=restart,
            ensemble=ensemble,
            before=told(observed).epoch,
            timeout_s=timeout_s,
        )
    barrier(
        name="wait for all hosts: ZooKeeper has all metadata", label="ZooKeeper has all metadata"
    )


def leave(ensemble: Ensemble | None) -> None:
    """Remove KRaft's state from ZooKeeper, so that a broker becomes the controller.

    Call on every host once all controllers are stopped.

    :param ensemble: set only on the host that connects to ZooKeeper.
    """
    if ensemble:
        left_to_brokers(name="ZooKeeper: remove the migration state", ensemble=ensemble)
    barrier(
        name="wait for all hosts: a broker is the controller", label="a broker is the controller"
    )


def prove(asks: bool, standing: Callable[[], Standing], timeout_s: float) -> None:
    """Wait until the migration's current phase is complete. Call on every host at the end of a run.

    :param asks: True on the one host that polls the status.
    """
    if asks:
        proven(
            name="Migration: wait until the phase is complete",
            standing=standing,
            timeout_s=timeout_s,
        )
    barrier(name="wait for all hosts: the phase is complete", label="the phase is complete")
