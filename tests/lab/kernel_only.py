"""A deploy for tests: only what a host's kernel does with memory."""

from pyinfra import host, state

from strongbox.engine.session import begin
from strongbox.roles.hardening.deploy import protect
from strongbox.wiring import site

begin()
protect(site(state.strongbox_cluster, host.name).hardening)
