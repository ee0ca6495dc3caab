"""Each fault that containers can have is repaired with the commands that `status` prints."""

import pytest

from tests.support.cluster.topologies import KRAFT, hosts_of
from tests.support.execution.thorough import takes_long
from tests.support.scenarios.status_causes import expire_certificate
from tests.support.scenarios.status_faults import FAULTS, cause_and_repair, repair

pytestmark = takes_long
_IN_KRAFT = "lost list of revocations"  # that scenario repairs it
_NAMES = [name for name in FAULTS if FAULTS[name].cause and name != _IN_KRAFT]


def test_install(cluster):
    cluster.up(*hosts_of(KRAFT))
    cluster.install()
    status = cluster.strongbox("status")
    assert status.startswith("lab: healthy\n")
    assert "KRaft: 1 of 1 in sync" in status and "0 offline" in status


def test_broker_that_has_restarted_with_an_expired_certificate_is_repaired(cluster):
    expire_certificate(cluster)
    cluster.ssh("kafka1", "systemctl restart kafka || :")
    status = cluster.python("-m", "strongbox", "status").stdout
    assert status.startswith("critical: kafka1: a certificate has expired"), status
    repair(cluster, "expired certificate")


@pytest.mark.parametrize("name", _NAMES, ids=lambda it: it.replace(" ", "_"))
def test_repair(cluster, name):
    cause_and_repair(cluster, name)
