"""The confirmation with which deploys/unlock.py accepts disks that were restored from snapshots."""

from tests.fake.conftest import ended

UNLOCK = "deploys/unlock.py"


def test_confirmation_for_another_cluster_is_refused(inventory, pyinfra):
    result = pyinfra(inventory, UNLOCK, "-y", "--data", "volumes_snapshot_confirm=other")
    ended(result, 1, "'other' is not this cluster's name")


def test_confirmation_in_the_inventory_is_refused(inventory, pyinfra):
    inventory.everywhere(volumes_snapshot_confirm="fake")
    ended(pyinfra(inventory, UNLOCK, "-y"), 1, "is for one run: remove it")
