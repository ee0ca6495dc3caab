"""Determines from the hosts how far a cluster's migration from ZooKeeper to KRaft is."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from dataclasses import replace

from pyinfra import host, inventory, logger
from pyinfra.api.exceptions import OperationError

from strongbox.engine.current_host import require_fact
from strongbox.engine.fact_cache import HostQuery, add_to_next_prefetch
from strongbox.engine.path_queries import make_properties_probe
from strongbox.inventory.cluster import Cluster
from strongbox.roles.migration import plan
from strongbox.roles.migration.facts import fetch_migration_state
from strongbox.roles.migration.operations import unwrap_migration_state_or_raise
from strongbox.roles.migration.plan import (
    MigrationPhase,
    MigrationStatus,
    cluster_migration_phase,
    needs_zookeeper,
)
from strongbox.services.host.service_state import ServiceState
from strongbox.services.host.zookeeper_migration_state import ZookeeperMigrationState
from strongbox.services.java_service import JavaServiceHost
from strongbox.services.lifecycle import ServiceLifecycle
from strongbox.wiring import shared_role_inputs
from strongbox.wiring.host_context import get_host_context
from strongbox.wiring.phases.irreversible_steps import (
    require_agreement_or_confirmation,
    require_majority_or_record,
)
from strongbox.wiring.service_wiring import CONTROLLER_WIRING, KAFKA_WIRING, find_service_wiring

_Query = Callable[[HostQuery[dict[str, str]], str], dict[str, str] | None]


def _query_host(probe: HostQuery[dict[str, str]], name: str) -> dict[str, str] | None:
    return probe.run_on(inventory.get_host(name))


def with_migration_phase(cluster: Cluster, without: Collection[str] = ()) -> Cluster:
    """Return the cluster in the migration phase that its hosts are configured for.

    :param without: hosts that cannot be inspected.
    :raises OperationError: if only some hosts are finalised, and the operator has not confirmed it,
        or if a few are in a later phase that no run has begun.
    """
    controllers = [
        name for name in cluster.controllers.keys() - without if inventory.get_host(name).connected
    ]
    controller_phases = _read_hosts_migration_phases(cluster, controllers, CONTROLLER_WIRING.unit)
    broker_phases = _read_hosts_migration_phases(
        cluster, cluster.brokers.keys() - without, KAFKA_WIRING.unit
    )
    # Controllers that cannot be inspected may still be needed.
    phase = cluster_migration_phase(
        controller_phases.values() if controllers else [MigrationPhase.CONTROLLERS],
        broker_phases.values(),
    )
    if phase is MigrationPhase.FINAL:
        _require_agreed_finalisation(cluster, controller_phases, broker_phases)
    elif phase is not MigrationPhase.ZOOKEEPER:
        found = [*controller_phases.items(), *broker_phases.items()]
        if phase is MigrationPhase.CONTROLLERS:  # which the brokers' properties do not show
            behind = {*controllers} - controller_phases.keys()
        else:
            behind = {name for name, item in broker_phases.items() if item < phase}
        ahead = {name for name, item in found if item is phase}
        if ahead:
            require_majority_or_record(
                "migration", phase, ahead=ahead, behind=behind, brokers=broker_phases
            )
    if controllers:
        description = plan.describe_configured_phase(phase, broker_phases.values())
        logger.info(f"{cluster.name}: {description}")
    return replace(cluster, migration=phase)


def _require_agreed_finalisation(
    cluster: Cluster,
    controllers: Mapping[str, MigrationPhase],
    brokers: Mapping[str, MigrationPhase],
) -> None:
    in_kraft_mode = {name for name, phase in brokers.items() if phase is MigrationPhase.KRAFT}
    finalised = {name for name, phase in controllers.items() if phase is MigrationPhase.FINAL}
    require_agreement_or_confirmation(
        "the migration to KRaft is finalised",
        # If no controller is configured, the brokers' mode is all that shows it.
        ahead=finalised or in_kraft_mode,
        behind=(controllers.keys() - finalised) | (brokers.keys() - in_kraft_mode),
        are_brokers_ready=[name in in_kraft_mode for name in brokers],
        confirmation=f"migrate_finalise={cluster.name}",
        is_confirmed=cluster.any_host.migrate.finalise == cluster.name,
    )


def prefetch_migration_phases(cluster: Cluster) -> None:
    """Have the current host's first command read what `refuse_zookeeper_removal` needs."""
    for unit, group in (
        (CONTROLLER_WIRING.unit, cluster.controllers),
        (KAFKA_WIRING.unit, cluster.brokers),
    ):
        if host.name in group:
            path = server_properties_path(cluster, host.name, unit)
            add_to_next_prefetch(make_properties_probe(path, plan.PROPERTIES))


def refuse_zookeeper_removal(cluster: Cluster, query: _Query = _query_host) -> None:
    """Raise OperationError if the hosts still need ZooKeeper. Call when the inventory has none."""
    controllers, brokers = (
        [name for name in group if name not in cluster.excluded_down_hosts]
        for group in (cluster.controllers, cluster.brokers)
    )
    phases = _read_hosts_migration_phases(cluster, controllers, CONTROLLER_WIRING.unit, query)
    # If every controller is finalised, no broker's word decides, and one is enough.
    is_final = all(phases.get(name) is MigrationPhase.FINAL for name in controllers)
    of_brokers = _read_hosts_migration_phases(
        cluster, brokers[: 1 if is_final else None], KAFKA_WIRING.unit, query
    )
    # Kafka 4 cannot finalise a migration: none of its controllers would become the active one.
    can_finalise = shared_role_inputs.node_kafka_release(
        next(iter(cluster.controllers.values()))
    ).zookeeper
    is_finalising = can_finalise and cluster.any_host.migrate.finalise == cluster.name
    if needs_zookeeper([*phases.values(), *of_brokers.values()], is_finalising):
        raise OperationError(
            f"{cluster.name} still depends on ZooKeeper: restore the group zookeepers (or "
            "kafka_joins) and finish the migration: see `strongbox help kraft-migration`. Nothing "
            "was changed"
        )


def _read_hosts_migration_phases(
    cluster: Cluster, names: Iterable[str], unit: str, query: _Query = _query_host
) -> dict[str, MigrationPhase]:
    """Return a service's migration phase on each named, reachable host that has it configured.

    :raises OperationError: if a broker is configured as a controller, or the reverse.
    """
    found = fetch_server_properties(cluster, names, plan.PROPERTIES, unit, query)
    for name, properties in found.items():
        wrong_role = "broker" if unit == CONTROLLER_WIRING.unit else "controller"
        if properties.get("process.roles") == wrong_role:
            raise OperationError(
                f"{name}: {server_properties_path(cluster, name, unit)} has "
                f"process.roles={wrong_role}, which contradicts the inventory: find out who "
                "changed that file, then delete it and run again. Nothing was changed"
            )
    return {name: plan.node_migration_phase(item) for name, item in found.items() if item}


def server_properties_path(cluster: Cluster, name: str, unit: str = "") -> str:
    """Return the path of the properties file of a broker or controller; by default, of the host's
    main service.
    """
    node = (cluster.controllers if unit == CONTROLLER_WIRING.unit else cluster.nodes)[name]
    return str(find_service_wiring(node).build_role_input(cluster, node).properties)


def fetch_server_properties(
    cluster: Cluster,
    names: Iterable[str],
    of: Sequence[str],
    unit: str = "",
    query: _Query = _query_host,
) -> dict[str, dict[str, str]]:
    """Return the properties named in `of` from each reachable broker or controller, by
    host name.
    """
    return {
        name: require_fact(
            query(make_properties_probe(server_properties_path(cluster, name, unit), of), name),
            f"the configuration of {name}",
        )
        for name in names
        if inventory.get_host(name).connected
    }


def select_reporting_brokers(cluster: Cluster, are_ready: bool) -> list[str]:
    """Return the brokers whose hosts report the state of a migration or takeover.

    A next step needs all brokers to be ready. Two are asked then, so that one cannot hide what the
    step has to wait for.
    """
    return [*cluster.brokers][: 2 if are_ready else 1]


def fetch_zookeeper_state(cluster: Cluster, names: Sequence[str]) -> ZookeeperMigrationState:
    """Read ZooKeeper through each of these brokers' hosts. Whatever holds up a step counts if any
    of them reports it.
    """
    states = []
    for name in names:
        ensemble = shared_role_inputs.build_ensemble_config(cluster, cluster.brokers[name])
        reply = fetch_migration_state(inventory.get_host(name), ensemble)
        states.append(unwrap_migration_state_or_raise(reply))
    return replace(
        states[0],
        left=any(state.left for state in states),
        copied=all(state.copied for state in states),
        decides=all(state.decides for state in states),
        brokers=sorted({broker for state in states for broker in state.brokers}),
        passwords=sorted({broker for state in states for broker in state.passwords}),
    )


def observe_migration_status(
    cluster: Cluster, serves: Callable[[], bool] = lambda: True
) -> MigrationStatus:
    """Query ZooKeeper, the controllers and the brokers, and return the migration's state.

    :param serves: returns whether every partition can be read and written. Called only if all hosts
        are running and up to date.
    """
    name = next(iter(cluster.brokers))
    host_site = get_host_context(cluster, name)
    unsettled = [
        *_find_unready_hosts(CONTROLLER_WIRING.lifecycle, host_site.controllers),
        *_find_unready_hosts(KAFKA_WIRING.lifecycle, host_site.brokers),
    ]
    return MigrationStatus(
        name=cluster.name,
        phase=cluster.migration_phase,
        known=fetch_zookeeper_state(cluster, select_reporting_brokers(cluster, not unsettled)),
        unsettled=[*dict.fromkeys(unsettled)],
        brokers=[node.settings.broker_id for node in host_site.brokers.values()],
        serves=not unsettled and serves(),
    )


def _find_unready_hosts[Node: JavaServiceHost, Observed: ServiceState](
    lifecycle: ServiceLifecycle[Node, Observed], hosts: Mapping[str, Node]
) -> list[str]:
    """Return the hosts whose service is down, does not respond or has an outdated configuration."""
    observed = {name: lifecycle.observe_host_state(name, hosts, now=True) for name in hosts}
    return [
        name
        for name, service in observed.items()
        if not service.running or service.silent or lifecycle.needs_restart(service, hosts[name])
    ]
