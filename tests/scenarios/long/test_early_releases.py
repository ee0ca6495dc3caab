"""Each release before f72c95e8 installs a cluster with LUKS, which this one then upgrades.

`test_first_release.py` has 87263551.
"""

import pytest

from tests.support.execution.thorough import takes_long
from tests.support.scenarios.long.release import (
    commit_offsets,
    install_with_clone,
    restart_under_load,
)
from tests.support.scenarios.zookeeper import observe_clients, upgrade_folder

pytestmark = [pytest.mark.own_kernel, takes_long]


@pytest.fixture(autouse=True)
def new_hosts(cluster):
    cluster.hang_up()
    cluster.tool("down")
    cluster.state.clear()


def _check_after_reboot(cluster):
    cluster.assert_verified()
    cluster.assert_in_step()
    cluster.tool("reboot", "kafka1")
    cluster.deploy("unlock")


@pytest.mark.parametrize("commit", ["92111d4e", "d65b259", "c739e52"])
def test_upgrade_under_load(cluster, commit, tmp_path):
    install_with_clone(cluster, commit, tmp_path, "--brokers", "1", "--controllers", "1")
    commit_offsets(cluster)
    upgrade_folder(cluster)
    restart_under_load(cluster)
    cluster.deploy("access")
    assert observe_clients(cluster) == cluster.state["clients"]
    _check_after_reboot(cluster)


def test_upgrade_the_first_release(cluster, tmp_path):
    """It has no KRaft, and declares no topics for a load."""
    size = ("--brokers", "2", "--zookeepers", "1")
    install_with_clone(cluster, "a2fed40", tmp_path, *size, has_access=False)
    upgrade_folder(cluster)
    cluster.deploy("site")
    cluster.deploy("access")
    cluster.check_ledger("with-its-bundle")
    _check_after_reboot(cluster)
