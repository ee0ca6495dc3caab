"""Re-encrypt one LUKS volume online with a new volume key.

All data on the volume is rewritten, which takes a long time. After a power failure, run
`strongbox run unlock` and then this deploy again. See `strongbox help volume-keys`.

Example:
    strongbox run reencrypt-volumes --volumes-reencrypt-confirm kafka1/main
"""

from strongbox.engine.deploy_needs import DeployNeeds
from strongbox.roles.volumes.keys import deploy as keys
from strongbox.runtime.deploy_startup import begin_deploy
from strongbox.wiring.host_context import volumes_by_host

NEEDS = DeployNeeds(all_hosts="it first checks the LUKS headers of all hosts")


def reencrypt_volumes() -> None:
    keys.reencrypt_confirmed_volume(volumes_by_host(begin_deploy()))
