"""Test that the current operator can unlock and recover every volume.

Tests the machine key, the recovery key and the header backup of each LUKS volume, and notes with
the key backups who did so and when. It changes nothing on the hosts and stops no service. See
`strongbox help custody`.

Example:
    pyinfra INVENTORY deploys/try_keys.py
"""

from strongbox.engine.deploy_needs import DeployNeeds
from strongbox.roles.volumes.keys import deploy as keys
from strongbox.runtime._membership_steps import check_members_for_unlock
from strongbox.runtime.deploy_startup import begin_deploy
from strongbox.wiring import volumes_by_host

NEEDS = DeployNeeds(repeat_after_skip=True)


def try_keys() -> None:
    cluster = begin_deploy()
    check_members_for_unlock(cluster)
    keys.run_key_recovery_drills(volumes_by_host(cluster))
