"""Deploy steps of the migration to KRaft and its rollback, other than reconfiguring nodes."""

from __future__ import annotations

from collections.abc import Callable

from pyinfra import host, logger

from strongbox.engine.commands import Commands
from strongbox.engine.operations import barrier
from strongbox.roles.migration.facts import fetch_migration_state
from strongbox.roles.migration.operations import (
    force_zookeeper_resync,
    remove_migration_state,
    unwrap_migration_state_or_raise,
    wait_until_phase_complete,
)
from strongbox.roles.migration.plan import (
    MigrationPhase,
    MigrationStatus,
    explain_incomplete_phase,
    format_migration_status,
    next_migration_phase,
)
from strongbox.roles.migration.settings import MigrateSettings
from strongbox.services import lifecycle
from strongbox.services.broker_controller_common import ZookeeperAccess
from strongbox.services.unfinished_step import ProcedureStep


def choose_migration_phase(
    standing: Callable[[], MigrationStatus],
    settings: MigrateSettings,
    step: ProcedureStep | None = None,
) -> MigrationPhase:
    """Log the status of the ZooKeeper-to-KRaft migration, and return the migration phase that this
    run will configure on all hosts.

    :param step: makes the run finish a step that an earlier run has recorded as begun.
    """

    def find() -> MigrationPhase | str:
        current = standing()
        target = next_migration_phase(current, settings.rollback, settings.finalise)
        is_resumed = target is current.phase and explain_incomplete_phase(current)
        logger.info(
            f"{current.name}: "
            f"{format_migration_status(current)}{'. This run finishes it' if is_resumed else ''}"
        )
        return step.choose_goal(current.phase, target) if step else target

    return lifecycle.decide_next_migration_phase(find)


def resync_zookeeper_metadata(
    restart: Callable[[], Commands] | None, ensemble: ZookeeperAccess | None, timeout_s: float
) -> None:
    """Have the controllers write all metadata to ZooKeeper before a rollback. Call on every host.

    Controllers do not retry a write that failed with an expired ZooKeeper session until another
    controller becomes active.

    :param restart: restarts the active controller; set only on its host.
    """
    if restart and ensemble:
        observed = fetch_migration_state(host, ensemble)
        force_zookeeper_resync(
            name="ZooKeeper: sync metadata from the controllers",
            restart=restart,
            ensemble=ensemble,
            before=unwrap_migration_state_or_raise(observed).epoch,
            timeout_s=timeout_s,
        )
    barrier(
        name="wait for all hosts: ZooKeeper has all metadata", label="ZooKeeper has all metadata"
    )


def revert_to_zookeeper_controller(ensemble: ZookeeperAccess | None) -> None:
    """Remove KRaft's state from ZooKeeper, so that a broker becomes the controller.

    Call on every host once all controllers are stopped.

    :param ensemble: set only on the host that connects to ZooKeeper.
    """
    if ensemble:
        remove_migration_state(name="ZooKeeper: remove the migration state", ensemble=ensemble)
    barrier(
        name="wait for all hosts: a broker is the controller", label="a broker is the controller"
    )


def wait_for_migration_phase(
    asks: bool, standing: Callable[[], MigrationStatus], timeout_s: float
) -> None:
    """Wait until the migration's current phase is complete. Call on every host at the end of a run.

    :param asks: True on the one host that polls the status.
    """
    if asks:
        wait_until_phase_complete(
            name="Migration: wait until the phase is complete",
            standing=standing,
            timeout_s=timeout_s,
        )
    barrier(name="wait for all hosts: the phase is complete", label="the phase is complete")
