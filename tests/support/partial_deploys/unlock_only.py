"""A deploy for tests: unlocks a host's volumes, and starts no service."""

from pyinfra import host

from strongbox.engine.run_session import connect_and_lock_hosts
from strongbox.engine.run_state import get_run_state
from strongbox.roles.volumes.deploy import unlock_volumes
from strongbox.wiring import get_host_context

connect_and_lock_hosts()
unlock_volumes(get_host_context(get_run_state().cluster, host.name).volumes)
