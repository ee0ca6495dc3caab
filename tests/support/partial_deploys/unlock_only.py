"""A deploy for tests: unlocks a host's volumes, and starts no service."""

from pyinfra import host, state

from strongbox.engine.run_session import connect_and_lock_hosts
from strongbox.roles.volumes.deploy import unlock_volumes
from strongbox.wiring import get_host_context

connect_and_lock_hosts()
unlock_volumes(get_host_context(state.strongbox_cluster, host.name).volumes)
