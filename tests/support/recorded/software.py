"""A deploy that installs Kafka, for several test files."""

INSTALL = """\
from pyinfra import host

from strongbox.engine.run_state import get_run_state
from strongbox.roles.common.deploy import install_software_archive
from strongbox.engine.run_session import connect_and_lock_hosts
from strongbox.wiring import get_host_context

connect_and_lock_hosts()
install_software_archive(get_host_context(get_run_state().cluster, host.name).archive)
"""
