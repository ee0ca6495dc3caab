"""A deploy for tests: only what a host's kernel does with memory."""

from pyinfra import host

from strongbox.engine.run_session import connect_and_lock_hosts
from strongbox.engine.run_state import get_run_state
from strongbox.roles.hardening.deploy import harden_kernel
from strongbox.roles.hardening.operations import check_kernel_can_be_hardened
from strongbox.wiring import get_host_context

connect_and_lock_hosts()
node = get_host_context(get_run_state().cluster, host.name).hardening
check_kernel_can_be_hardened(node.settings)
harden_kernel(node)
