"""Rotations that are killed or have no effect, and certificates and CAs that have expired."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.support.cluster.lab_cluster import Cluster
from tests.support.cluster.run_results import failure_output
from tests.support.cluster.topologies import ONE_BROKER, on
from tests.support.execution.thorough import takes_long
from tests.support.pki.certificate_rotation import (
    AT_ONCE,
    ROTATE,
    rotate,
)
from tests.support.pki.expired_cluster import assert_recovers_from_expiry
from tests.support.pki.killed_rotations import kill_and_finish

pytestmark = [takes_long, on(ONE_BROKER)]


def test_leaf_rotation_killed_after_any_step_is_finished_by_the_next_run(
    cluster: Cluster, tmp_path: Path
) -> None:
    kill_and_finish(cluster, tmp_path, "rotate=leaf")


def test_dynamic_config_that_points_to_another_keystore_is_reported(cluster: Cluster) -> None:
    """A dynamic setting survives restarts, so the broker would never load the managed files."""
    other = "/srv/strongbox/kafka/tls/other.pem"
    alter = ("configs", "--alter", "--entity-type", "brokers", "--entity-name", "1")
    name = "listener.name.internal.ssl.keystore.location"
    cluster.ssh("kafka1", f"cp -a /srv/strongbox/kafka/tls/internal.pem {other}")
    cluster.kafka(*alter, "--add-config", f"{name}={other}")
    try:
        for options in (("--data", "rotate=leaf", *AT_ONCE), ()):
            output = failure_output(cluster.pyinfra("-y", *options, deploy=ROTATE))
            assert "a dynamic broker configuration points to other files" in output
    finally:
        cluster.kafka(*alter, "--delete-config", name)
        cluster.ssh("kafka1", f"rm {other}")
    rotate(cluster)
    cluster.assert_in_step()


@pytest.mark.parametrize("with_cas", [False, True], ids=["certificates", "CAs"])
def test_expired_cluster_is_recovered(cluster: Cluster, with_cas: bool) -> None:
    assert_recovers_from_expiry(cluster, with_cas)
