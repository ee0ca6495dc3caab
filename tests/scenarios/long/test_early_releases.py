"""A KRaft cluster with LUKS goes back to each release before f72c95e8, and forward."""

import pytest

from tests.scenarios.long.release_support import commit_offsets, roll_back_and_upgrade
from tests.support.execution.thorough import takes_long

pytestmark = [pytest.mark.own_kernel, takes_long]


def test_install_with_kraft(cluster):
    cluster.up("--driver", "uml", "--brokers", "1", "--controllers", "1")
    cluster.install()
    commit_offsets(cluster)


@pytest.mark.parametrize("commit", ["92111d4e", "87263551", "d65b259", "c739e52"])
def test_roll_back_and_upgrade_again(cluster, commit, tmp_path):
    roll_back_and_upgrade(cluster, commit, tmp_path)
