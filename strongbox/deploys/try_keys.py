"""Test that the current operator can unlock and recover every volume.

Tests the machine key, the recovery key and the header backup of each LUKS volume, and notes with
the key backups who did so and when. It changes nothing on the hosts and stops no service. See
`strongbox help custody`.

Example:
    strongbox run try-keys
"""

from strongbox.engine.deploy_needs import DeployNeeds
from strongbox.roles.volumes.keys import deploy as keys
from strongbox.runtime.deploy_startup import begin_deploy
from strongbox.wiring.host_context import volumes_by_host

NEEDS = DeployNeeds(repeat_after_skip=True)


def try_keys() -> None:
    keys.run_key_recovery_drills(volumes_by_host(begin_deploy()))
