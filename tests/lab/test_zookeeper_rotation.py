"""Certificates and CAs are rotated and recovered with ZooKeeper and Kafka 3.9."""

from __future__ import annotations

from pathlib import Path

import pytest

from strongbox.pki.certificate_profiles import CaName
from tests.support.clients import handshakes
from tests.support.cluster.lab_cluster import Cluster
from tests.support.cluster.run_results import failure_output, nothing_lost, serves
from tests.support.cluster.topologies import ZOOKEEPER, on
from tests.support.execution.thorough import takes_long
from tests.support.pki.certificate_rotation import (
    AT_ONCE,
    ROTATE,
    assert_no_host_trusts,
    generations,
    renew_identities,
    rotate,
    serials,
)
from tests.support.pki.expired_cluster import assert_recovers_from_expiry
from tests.support.pki.killed_rotations import kill_and_finish

pytestmark = [takes_long, on(ZOOKEEPER)]
RATE = 300  # messages per second


def test_every_certificate_is_renewed_without_a_restart(cluster: Cluster, tmp_path: Path) -> None:
    before, pids = serials(cluster), cluster.pids()
    with (
        handshakes.going_on(cluster) as hands,
        cluster.under_load("leaves", tmp_path / "done", RATE) as report,
    ):
        rotate(cluster, "--data", "rotate=leaf", *AT_ONCE)
    after = serials(cluster)
    assert all(after[port] != before[port] for port in before), after
    assert cluster.pids() == pids
    nothing_lost(report)
    assert hands.refused == [] and hands.good > 0
    # Repeating the command only finishes an interrupted run, so here it changes nothing.
    assert rotate(cluster, "--data", "rotate=leaf") == {}
    assert serials(cluster) == after
    cluster.assert_in_step()


def test_all_cas_are_rotated_under_load_without_a_restart(cluster: Cluster, tmp_path: Path) -> None:
    pids, old = cluster.pids(), generations(cluster)
    with handshakes.going_on(cluster) as hands:
        with cluster.under_load("authorities", tmp_path / "first", RATE) as first:
            failure_output(cluster.pyinfra("-y", "--data", "rotate=ca", *AT_ONCE, deploy=ROTATE))
        issuers = serials(cluster)
        assert f"zookeeper CA g{old[CaName.ZOOKEEPER] + 1}" in issuers["zk1:2182"]
        # Still the old CA, as the client demo does not trust the new one yet.
        assert f"clients CA g{old[CaName.CLIENTS]}" in issuers["kafka1:9094"]
        renew_identities(cluster)
        with cluster.under_load("authorities", tmp_path / "second", RATE) as second:
            rotate(cluster)
    nothing_lost(first)
    nothing_lost(second)
    assert hands.refused == [] and hands.good > 0
    assert cluster.pids() == pids
    assert_no_host_trusts(cluster, old)


def test_frozen_broker_is_named_when_the_rotation_times_out(cluster: Cluster) -> None:
    frozen = cluster.brokers[-1]
    only = ("--data", "rotate=ca", "--data", "rotate_ca=zookeeper", *AT_ONCE)
    cluster.ssh(frozen, "systemctl kill --signal STOP kafka")
    try:
        patience = ("--data", "kafka_start_timeout_s=30")
        output = failure_output(cluster.pyinfra("-y", *only, *patience, deploy=ROTATE))
        last = output.splitlines()[-1]
        assert f"{frozen} failed (kafka did not come back within" in last
        assert "as it is frozen" in last
    finally:
        cluster.ssh(frozen, "systemctl kill --signal CONT kafka")
    rotate(cluster)
    serves(cluster, "rotation")
    cluster.assert_in_step()


def test_killed_rotation_of_zookeepers_ca_is_finished_by_the_next_run(
    cluster: Cluster, tmp_path: Path
) -> None:
    """Most steps change each of the three servers, so every third change suffices."""
    kill_and_finish(cluster, tmp_path, "rotate=ca", "rotate_ca=zookeeper", every=3)


@pytest.mark.parametrize("with_cas", [False, True], ids=["certificates", "CAs"])
def test_expired_cluster_is_recovered(cluster: Cluster, with_cas: bool) -> None:
    assert_recovers_from_expiry(cluster, with_cas)
