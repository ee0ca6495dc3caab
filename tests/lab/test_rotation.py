"""Certificates and CAs are rotated under load, without errors for clients."""

from __future__ import annotations

import shutil
from pathlib import Path

from strongbox.pki.certificate_profiles import CaName
from tests.support.clients import handshakes
from tests.support.clients.refused_connections import attempt, probe
from tests.support.cluster.lab_cluster import INVENTORY, Cluster
from tests.support.cluster.outage import fully_replicated
from tests.support.cluster.run_results import failure_output, nothing_lost, serves
from tests.support.cluster.topologies import ZOOKEEPER, on
from tests.support.execution.speed import until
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

RATE = 300  # messages per second


@takes_long
def test_all_cas_are_rotated_under_load_while_client_certificates_are_renewed(
    cluster: Cluster, tmp_path: Path
) -> None:
    pids, old = cluster.pids(), generations(cluster)
    with handshakes.going_on(cluster) as hands:
        with cluster.under_load("authorities", tmp_path / "first", RATE) as report:
            output = failure_output(
                cluster.pyinfra("-y", "--data", "rotate=ca", *AT_ONCE, deploy=ROTATE)
            )
        nothing_lost(report)
        assert f"strongbox clients renew -i {INVENTORY} demo\n" in output
        assert f"strongbox clients renew -i {INVENTORY} --operator admin\n" in output
        issuers = serials(cluster)
        # Still the old CA, as the client demo does not trust the new one yet.
        assert f"clients CA g{old[CaName.CLIENTS]}" in issuers["kafka1:9094"]
        renew_identities(cluster)
        with cluster.under_load("authorities", tmp_path / "second", RATE) as report:
            rotate(cluster)
        nothing_lost(report)
    assert hands.refused == [] and hands.good > 0
    assert cluster.pids() == pids
    assert_no_host_trusts(cluster, old)
    assert rotate(cluster) == {}
    cluster.assert_in_step()


@on(ZOOKEEPER)
def test_zookeeper_ca_is_rotated_under_load_without_a_restart(
    cluster: Cluster, tmp_path: Path
) -> None:
    pids, old = cluster.pids(), generations(cluster)[CaName.ZOOKEEPER]
    with (
        handshakes.going_on(cluster) as hands,
        cluster.under_load("authorities", tmp_path / "done", RATE) as report,
    ):
        rotate(cluster, "--data", "rotate=ca", "--data", "rotate_ca=zookeeper", *AT_ONCE)
    nothing_lost(report)
    assert hands.refused == [] and hands.good > 0
    assert cluster.pids() == pids
    served = [text for port, text in serials(cluster).items() if port.startswith("zk")]
    assert all(f"zookeeper CA g{old + 1}" in text for text in served), served
    assert_no_host_trusts(cluster, {CaName.ZOOKEEPER: old})


@takes_long
def test_broker_that_missed_a_ca_rotation_rejoins_the_cluster(cluster: Cluster) -> None:
    """The other nodes reject it until it has new certificates."""
    down = cluster.brokers[-1]
    without = ("--data", f"rotate_without={down}")
    cluster.tool("stop", down)
    try:
        failure_output(
            cluster.pyinfra("-y", "--data", "rotate=ca", *AT_ONCE, *without, deploy=ROTATE)
        )
        renew_identities(cluster)
        rotate(cluster, *without)
    finally:
        cluster.tool("start", down)
    cluster.ssh(down, "systemctl start --no-block kafka")
    rotate(cluster)
    # A KRaft broker exits when the controllers reject it, and systemd starts it again.
    until(lambda: fully_replicated(cluster), "full ISRs")
    assert cluster.active(down) == "active"
    serves(cluster, "rotation")
    cluster.assert_in_step()


@takes_long
def test_ca_rotation_does_not_advance_while_a_frozen_broker_has_not_loaded_the_new_ca(
    cluster: Cluster, tmp_path: Path
) -> None:
    """Otherwise it would reject applications whose certificates are from the new CA."""
    frozen = cluster.brokers[-1]
    renewed, old = cluster.lab.clients / "demo/keystore.pem", tmp_path / "old.pem"
    shutil.copy(renewed, old)
    generation = generations(cluster)[CaName.CLIENTS] + 1
    offered = cluster.lab.ca_dir / f"lab/clients-g{generation}.offered.crt"
    only = ("--data", "rotate=ca", "--data", "rotate_ca=clients")
    patience = ("--data", "kafka_start_timeout_s=30")
    cluster.ssh(frozen, "systemctl kill --signal STOP kafka")
    output = failure_output(cluster.pyinfra("-y", *only, *AT_ONCE, *patience, deploy=ROTATE))
    assert "kafka does not use the certificates on disk: it gives no reason" in output, output
    assert not offered.exists()
    cluster.ssh(frozen, "systemctl kill --signal CONT kafka")
    failure_output(cluster.pyinfra("-y", deploy=ROTATE))
    assert offered.exists()
    renew_identities(cluster)
    attempts = [
        attempt(cluster, broker, 9094, certificate=str(identity))
        for broker in cluster.brokers
        for identity in (old, renewed)
    ]
    answers: list[str] = []

    def all_listen() -> bool:
        answers[:] = probe(cluster, attempts, "controller1")
        return not any("Connection refused" in answer for answer in answers)

    until(all_listen, "every broker listens")
    assert answers == ["answered"] * len(attempts)
    rotate(cluster)
    assert generations(cluster)[CaName.CLIENTS] == generation
    cluster.assert_in_step()
