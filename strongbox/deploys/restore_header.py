"""Restore a damaged LUKS header from its encrypted backup.

The run is refused if the header is intact. See `strongbox help volume-keys`.

Example:
    pyinfra INVENTORY deploys/restore_header.py --data volumes_restore=HOST/VOLUME
"""

from strongbox.engine.deploy_needs import DeployNeeds
from strongbox.roles.volumes.keys import deploy as keys
from strongbox.runtime._membership_steps import check_members_for_unlock
from strongbox.runtime.deploy_startup import begin_deploy
from strongbox.wiring import volumes_by_host

NEEDS = DeployNeeds(find_target=lambda cluster: cluster.any_host.volumes.restore.rpartition("/")[0])


def restore_header() -> None:
    cluster = begin_deploy()
    check_members_for_unlock(cluster)
    keys.restore_selected_luks_header(volumes_by_host(cluster))
