"""Deploy steps for partition reassignment. One broker's host relays all requests."""

from __future__ import annotations

from collections.abc import Mapping

from pyinfra import host

from strongbox.engine.current_host import host_error, is_host_in_limit
from strongbox.engine.operations import barrier
from strongbox.protocol.any_server_query import ServerConnection
from strongbox.roles.moves.operations import (
    cancel_all_reassignments,
    make_kafka_request_relay,
    reassign_partitions,
    run_broker_replication_test,
    stop_and_disable_service,
    unregister_drained_brokers,
)
from strongbox.roles.moves.reassignment_assessment import DesiredPlacement

Connections = Mapping[str, ServerConnection]


def check_broker_connectivity(wanted: DesiredPlacement, connections: Connections) -> None:
    """Test that every broker can replicate from every other one. Call on every host."""
    if host.name == (relay_host := next(iter(connections))):
        run_broker_replication_test(
            name="Kafka: test connectivity between brokers",
            ask=make_kafka_request_relay(relay_host, connections[relay_host]),
            wanted=wanted,
        )
    barrier(
        name="wait for all hosts: all brokers reach each other",
        label="all brokers reach each other",
    )


def unregister_removed_brokers(wanted: DesiredPlacement, connections: Connections) -> None:
    """Unregister the decommissioned brokers. Call on every host once they are stopped."""
    if host.name == (relay_host := next(iter(connections))):
        broker_relay = make_kafka_request_relay(relay_host, connections[relay_host])
        unregister_drained_brokers(
            name="Kafka: unregister removed brokers", ask=broker_relay, wanted=wanted
        )


def move_partitions_and_drain(
    wanted: DesiredPlacement, connections: Connections, cancel: bool = False
) -> None:
    """Reassign partitions, then stop and unregister the drained brokers. Call on every host.

    :param connections: by host, how it connects to the brokers.
    :param cancel: only cancel the reassignments in progress.
    """
    to_remove = set[str]() if wanted.old else {wanted.names[id_] for id_ in wanted.draining}
    relay_host = next(
        (name for name in connections if is_host_in_limit(name) and name not in to_remove), None
    )
    if relay_host is None:
        raise host_error(
            "the run needs at least one broker that stays in the cluster, to send the requests: "
            "check --limit, --exclude and move_off"
        )
    if left_out := [
        name for name in to_remove if name in connections and not is_host_in_limit(name)
    ]:
        raise host_error(
            f"{', '.join(left_out)} is being removed, so it must be in the run: check --limit and "
            "--exclude"
        )
    broker_relay = make_kafka_request_relay(relay_host, connections[relay_host])
    if host.name == relay_host:
        if cancel:
            cancel_all_reassignments(name="Kafka: cancel partition reassignments", ask=broker_relay)
        else:
            reassign_partitions(name="Kafka: reassign partitions", ask=broker_relay, wanted=wanted)
    if cancel or not to_remove:
        return
    barrier(name="wait for all hosts: partitions have moved", label="partitions have moved")
    if host.name in to_remove:
        stop_and_disable_service(name="Kafka: stop drained brokers", unit="kafka")
    barrier(
        name="wait for all hosts: drained brokers are stopped", label="drained brokers are stopped"
    )
    if host.name == relay_host:
        unregister_drained_brokers(
            name="Kafka: unregister removed brokers", ask=broker_relay, wanted=wanted
        )
