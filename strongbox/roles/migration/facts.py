"""Reads the state of the migration to KRaft from ZooKeeper."""

from __future__ import annotations

from typing import Any

from strongbox.engine.call_format import HostCallError
from strongbox.engine.host_calls import host_call
from strongbox.services.broker_controller_common import ADMIN_LIMIT_S, ZookeeperAccess
from strongbox.services.host.zookeeper_migration_state import (
    ZookeeperMigrationState,
    probe_migration_state,
)


def fetch_migration_state(of: Any, ensemble: ZookeeperAccess) -> ZookeeperMigrationState | str:
    """Return the migration state that host *of* reads from ZooKeeper, or why it could not."""
    try:
        return host_call(probe_migration_state, ensemble.client).within(ADMIN_LIMIT_S).run_on(of)
    except HostCallError as error:
        return error.reason
