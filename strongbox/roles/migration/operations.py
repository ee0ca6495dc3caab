"""The pyinfra operations that update ZooKeeper and wait for a phase of the migration to KRaft."""

from __future__ import annotations

from collections.abc import Callable

import gevent
from pyinfra import host, state
from pyinfra.api.exceptions import OperationError
from pyinfra.api.operation import operation

from strongbox.engine.changes import report_change
from strongbox.engine.commands import Commands
from strongbox.engine.current_host import host_error, require_fact
from strongbox.engine.host_calls import CallCommand, host_call
from strongbox.engine.wait_status import track_wait_status
from strongbox.protocol.polling import poll
from strongbox.roles.migration.facts import fetch_migration_state
from strongbox.roles.migration.plan import MigrationStatus, explain_incomplete_phase
from strongbox.services.broker_controller_common import ADMIN_LIMIT_S, ZookeeperAccess
from strongbox.services.host.zookeeper_migration_state import (
    ZookeeperMigrationState,
    delete_migration_state,
)
from strongbox.services.lifecycle import wait_until_migration_phase_done


def unwrap_migration_state_or_raise(
    seen: ZookeeperMigrationState | str | None,
) -> ZookeeperMigrationState:
    """Return the migration state that was read from ZooKeeper, or raise the reason why it
    was not.
    """
    if isinstance(seen, str):
        raise host_error(
            f"ZooKeeper does not answer, so nothing was changed here: {seen}; run `strongbox run "
            "site` to configure and start what is missing"
        )
    return require_fact(seen, "the migration state in ZooKeeper")


@operation()
def remove_migration_state(ensemble: ZookeeperAccess) -> Commands:
    """Remove the KRaft controllers' state from ZooKeeper, so that a broker becomes the controller.

    + ensemble: the addresses and credentials with which this host reaches ZooKeeper
    """
    observed = fetch_migration_state(host, ensemble)
    # A new cluster's ZooKeeper is not running yet during planning.
    if state.is_executing or isinstance(observed, ZookeeperMigrationState):
        if not unwrap_migration_state_or_raise(observed).left:
            host.noop("ZooKeeper has no migration state")
            return
        report_change("remove the KRaft migration state from ZooKeeper")
    yield CallCommand(host_call(delete_migration_state, ensemble.client).within(ADMIN_LIMIT_S))


@operation()
def force_zookeeper_resync(
    restart: Callable[[], Commands], ensemble: ZookeeperAccess, before: int, timeout_s: float
) -> Commands:
    """Restart the active controller, so that the next one writes all missing metadata to ZooKeeper.

    + restart: restarts this host's controller, which is the active one
    + ensemble: the addresses and credentials with which this host reaches ZooKeeper
    + before: the controller epoch of the last write to ZooKeeper, as of planning
    + timeout_s: the total time to wait for the write
    """
    report_change("restart the active controller, so that ZooKeeper has all metadata")
    if not state.is_executing:
        yield from restart()
        return
    # A controller that had to write a missing topic fails on that write until it is restarted
    # again.
    for _ in range(2):
        yield from restart()
        with track_wait_status("the active controller to write its metadata to ZooKeeper"):
            for _ in poll(timeout_s / 2, 1, gevent.sleep):
                observed = unwrap_migration_state_or_raise(fetch_migration_state(host, ensemble))
                if observed.epoch > before:
                    return
    raise OperationError(
        "the controllers have not written all metadata to ZooKeeper: check the active controller's "
        "server.log, then run again"
    )


@operation()
def wait_until_phase_complete(
    standing: Callable[[], MigrationStatus], timeout_s: float
) -> Commands:
    """Wait until the migration's current phase is complete.

    + standing: returns the migration's current status
    + timeout_s: how long to wait
    """
    yield from wait_until_migration_phase_done._inner(
        problem=lambda: explain_incomplete_phase(standing()), timeout_s=timeout_s
    )
