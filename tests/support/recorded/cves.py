"""A deploy for the CVE checks, for several test files."""

INSTALL = """\
from pyinfra import host

from strongbox.engine.run_state import get_run_state
from strongbox.engine.run_session import connect_and_lock_hosts
from strongbox.roles.kafka.deploy import warn_of_cves_and_broker_config
from strongbox.wiring import get_host_context

connect_and_lock_hosts()
here = get_host_context(get_run_state().cluster, host.name)
if here.broker:
    warn_of_cves_and_broker_config(here.broker)
"""
