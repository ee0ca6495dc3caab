"""A deploy for tests: only the volumes of a host and their keys, without any service.

--data x_step=set-up (unless said otherwise) or unlock.
"""

from pyinfra import host, state

from strongbox.engine.operations import barrier
from strongbox.engine.session import begin_run
from strongbox.roles.volumes.deploy import provision_volumes, unlock_volumes
from strongbox.roles.volumes.keys.deploy import complete_volume_keys
from strongbox.roles.volumes.operations import find_pending_header_writes
from strongbox.wiring import get_host_context

begin_run()
here = get_host_context(state.strongbox_cluster, host.name)
if host.data.get("x_step") == "unlock":
    unlock_volumes(here.volumes)
else:
    provision_volumes(here.volumes, here.all_volumes)
    barrier(name="wait for all hosts: volumes are open", label="volumes are open")
    complete_volume_keys(here.keys, find_pending_header_writes(here.volumes))
