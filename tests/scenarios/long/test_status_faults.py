"""Each fault that containers can have is repaired with the commands that `status` prints."""

import pytest

from tests.scenarios.status_faults_support import FAULTS, cause_and_repair
from tests.support.cluster.topologies import KRAFT, hosts_of
from tests.support.execution.thorough import takes_long

pytestmark = takes_long
# The scenario kraft repairs these.
_ELSEWHERE = (
    "stopped broker",
    "unknown SSH keys",
    "host that returns after a revocation",
    "lost list of revocations",
)
_NAMES = [name for name in FAULTS if FAULTS[name].cause and name not in _ELSEWHERE]


def test_install(cluster):
    cluster.up(*hosts_of(KRAFT))
    cluster.install()
    assert cluster.strongbox("status").startswith("lab: healthy\n")


@pytest.mark.parametrize("name", _NAMES, ids=lambda it: it.replace(" ", "_"))
def test_repair(cluster, name):
    cause_and_repair(cluster, name)
