"""Settings for one run: that disks were restored from snapshots, or a host is decommissioned."""

from tests.fake.conftest import ended

UNLOCK = "deploys/unlock.py"


def test_confirmation_for_another_cluster_is_refused(inventory, pyinfra):
    result = pyinfra(inventory, UNLOCK, "-y", "--data", "volumes_snapshot_confirm=other")
    ended(result, 1, "'other' is not this cluster's name")


def test_confirmation_in_the_inventory_is_refused(inventory, pyinfra):
    inventory.everywhere(volumes_snapshot_confirm="fake")
    ended(pyinfra(inventory, UNLOCK, "-y"), 1, "is for one run: remove it")


def test_decommissioning_in_the_inventory_is_refused(inventory, pyinfra):
    inventory.everywhere(volumes_decommission=True)
    result = pyinfra(inventory, "deploys/erase_volumes.py", "-y")
    ended(result, 1, "volumes_decommission is for one run: remove it")
