"""Determines from the hosts how far a cluster's migration from ZooKeeper to KRaft is."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from dataclasses import replace
from typing import TypeVar

from pyinfra import inventory, logger
from pyinfra.api.exceptions import OperationError

from strongbox.engine.operations import make_properties_probe, require_fact
from strongbox.inventory.cluster import Cluster
from strongbox.roles.migration import plan
from strongbox.roles.migration.facts import ZookeeperMigrationFact
from strongbox.roles.migration.operations import unwrap_migration_state_or_raise
from strongbox.roles.migration.plan import (
    MigrationPhase,
    MigrationStatus,
    cluster_migration_phase,
    needs_zookeeper,
)
from strongbox.services.java_service import JavaServiceHost
from strongbox.services.lifecycle import ServiceLifecycle
from strongbox.services.systemd_commands import ServiceState
from strongbox.wiring import shared_role_inputs
from strongbox.wiring.host_context import CONTROLLER, KAFKA, find_service_wiring, get_host_context

Node = TypeVar("Node", bound=JavaServiceHost)
Seen = TypeVar("Seen", bound=ServiceState)


def with_migration_phase(cluster: Cluster, without: Collection[str] = ()) -> Cluster:
    """Return the cluster in the migration phase that its hosts are configured for.

    :param without: hosts that cannot be inspected.
    """
    controllers = [
        name for name in cluster.controllers.keys() - without if inventory.get_host(name).connected
    ]
    # Controllers that cannot be inspected may still be needed.
    controller_phases = (
        _read_hosts_migration_phases(cluster, controllers)
        if controllers
        else [MigrationPhase.CONTROLLERS]
    )
    broker_phases = _read_hosts_migration_phases(cluster, cluster.brokers.keys() - without)
    phase = cluster_migration_phase(controller_phases, broker_phases)
    if controllers:
        logger.info(f"{cluster.name}: {plan.describe_configured_phase(phase, broker_phases)}")
    return replace(cluster, migration=phase)


def refuse_zookeeper_removal(cluster: Cluster) -> None:
    """Raise OperationError if the hosts still need ZooKeeper. Call when the inventory has none."""
    # One broker is enough, as all brokers are configured before any of them restarts.
    inspected = [*cluster.controllers, *list(cluster.brokers)[:1]]
    # Kafka 4 cannot finalise a migration: none of its controllers would become the active one.
    can_finalise = shared_role_inputs.node_kafka_release(
        next(iter(cluster.controllers.values()))
    ).zookeeper
    is_finalising = can_finalise and cluster.any_host.migrate.finalise == cluster.name
    if needs_zookeeper(_read_hosts_migration_phases(cluster, inspected), is_finalising):
        raise OperationError(
            f"{cluster.name} still depends on ZooKeeper: restore the group zookeepers (or "
            "kafka_joins) and finish the migration: see `strongbox help migration`. Nothing was "
            "changed"
        )


def _read_hosts_migration_phases(cluster: Cluster, names: Iterable[str]) -> list[MigrationPhase]:
    """Return the migration phase of each named host that is reachable and has a configuration."""
    found = fetch_server_properties(cluster, names, plan.PROPERTIES)
    return [plan.node_migration_phase(item) for item in found.values() if item]


def server_properties_path(cluster: Cluster, name: str) -> str:
    """Return the path of a broker's or controller's properties file."""
    node = cluster.nodes[name]
    return str(find_service_wiring(node).host(cluster, node).properties)


def fetch_server_properties(
    cluster: Cluster, names: Iterable[str], of: Sequence[str]
) -> dict[str, dict[str, str]]:
    """Return the properties named in `of` from each reachable broker or controller, by
    host name.
    """
    by_host = {}
    for name in names:
        host = inventory.get_host(name)
        if host.connected:
            values = make_properties_probe(server_properties_path(cluster, name), of).run_on(host)
            by_host[name] = require_fact(values, f"the configuration of {name}")
    return by_host


def observe_migration_status(
    cluster: Cluster, serves: Callable[[], bool] = lambda: True
) -> MigrationStatus:
    """Query ZooKeeper, the controllers and the brokers, and return the migration's state.

    :param serves: returns whether every partition can be read and written. Called only if all hosts
        are running and up to date.
    """
    name, node = next(iter(cluster.brokers.items()))
    host_site = get_host_context(cluster, name)
    unsettled = [
        *_find_unready_hosts(CONTROLLER.life, host_site.controllers),
        *_find_unready_hosts(KAFKA.life, host_site.brokers),
    ]
    ask = shared_role_inputs.build_ensemble_config(cluster, node).admin_command("look")
    return MigrationStatus(
        name=cluster.name,
        phase=cluster.migration_phase,
        known=unwrap_migration_state_or_raise(
            inventory.get_host(name).get_fact(ZookeeperMigrationFact, ask=ask)
        ),
        unsettled=unsettled,
        brokers=[node.settings.broker_id for node in host_site.brokers.values()],
        serves=not unsettled and serves(),
    )


def _find_unready_hosts(life: ServiceLifecycle[Node, Seen], hosts: Mapping[str, Node]) -> list[str]:
    """Return the hosts whose service is down, does not respond or has an outdated configuration."""
    observed = {name: life.observe_host_state(name, hosts, now=True) for name in hosts}
    return [
        name
        for name, service in observed.items()
        if not service.running or service.silent or life.needs_restart(service, hosts[name])
    ]
