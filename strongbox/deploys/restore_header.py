"""Restore a damaged LUKS header from its encrypted backup.

The run is refused if the header is intact. See `strongbox help volume-keys`.

Example:
    strongbox run restore-header --volumes-restore kafka1/main
"""

from strongbox.engine.deploy_needs import DeployNeeds
from strongbox.roles.volumes.keys import deploy as keys
from strongbox.runtime.deploy_startup import begin_deploy
from strongbox.wiring.host_context import volumes_by_host

NEEDS = DeployNeeds(find_target=lambda cluster: cluster.any_host.volumes.restore.rpartition("/")[0])


def restore_header() -> None:
    keys.restore_selected_luks_header(volumes_by_host(begin_deploy()))
