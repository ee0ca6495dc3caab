"""Crypto-erase a disk before it is decommissioned.

First stop the service, then unmount and close the volume. Name the disk by its serial number or
LUKS UUID. This cannot be undone. An erasure record is stored beside the compliance reports, and
signed like them. See `strongbox help volume-keys`.

Example:
    strongbox run erase-volumes --volumes-erase-confirm S4EVNX0N123456
"""

from strongbox.engine.deploy_needs import DeployNeeds
from strongbox.roles.volumes.keys import deploy as keys
from strongbox.runtime.deploy_startup import begin_deploy
from strongbox.runtime.membership_steps import find_revoked_hosts
from strongbox.wiring.host_context import volumes_by_host

NEEDS = DeployNeeds(all_hosts="it first checks the LUKS headers of all hosts")


def erase_volumes() -> None:
    cluster = begin_deploy()
    keys.erase_volume(volumes_by_host(cluster), revoked=find_revoked_hosts(cluster))
