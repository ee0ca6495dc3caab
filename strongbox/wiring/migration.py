"""Determines from the hosts how far a cluster's migration from ZooKeeper to KRaft is."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from dataclasses import replace
from typing import TypeVar

from pyinfra import inventory, logger
from pyinfra.api.exceptions import OperationError

from strongbox.engine.operations import known, properties_question
from strongbox.inventory.cluster import Cluster
from strongbox.roles.migration import plan
from strongbox.roles.migration.facts import EnsembleState
from strongbox.roles.migration.operations import told
from strongbox.roles.migration.plan import Phase, Standing, needs_zookeeper, present
from strongbox.services.java_service import JavaHost
from strongbox.services.lifecycle import Lifecycle
from strongbox.services.systemd import Service
from strongbox.wiring import role_inputs
from strongbox.wiring.hosts import CONTROLLER, KAFKA, service_of, site

Node = TypeVar("Node", bound=JavaHost)
Seen = TypeVar("Seen", bound=Service)


def as_found(cluster: Cluster, without: Collection[str] = ()) -> Cluster:
    """Return the cluster in the migration phase that its hosts are configured for.

    :param without: hosts that cannot be inspected.
    """
    controllers = [
        name for name in cluster.controllers.keys() - without if inventory.get_host(name).connected
    ]
    # Controllers that cannot be inspected may still be needed.
    controller_phases = _configured(cluster, controllers) if controllers else [Phase.CONTROLLERS]
    broker_phases = _configured(cluster, cluster.brokers.keys() - without)
    phase = present(controller_phases, broker_phases)
    if controllers:
        logger.info(f"{cluster.name}: {plan.configured_for(phase, broker_phases)}")
    return replace(cluster, migration=phase)


def refuse_without_zookeeper(cluster: Cluster) -> None:
    """Raise OperationError if the hosts still need ZooKeeper. Call when the inventory has none."""
    # One broker is enough, as all brokers are configured before any of them restarts.
    inspected = [*cluster.controllers, *list(cluster.brokers)[:1]]
    # Kafka 4 cannot finalise a migration: none of its controllers would become the active one.
    can_finalise = role_inputs.release(next(iter(cluster.controllers.values()))).zookeeper
    is_finalising = can_finalise and cluster.shared.migrate.finalise == cluster.name
    if needs_zookeeper(_configured(cluster, inspected), is_finalising):
        raise OperationError(
            f"{cluster.name} still depends on ZooKeeper: restore the group zookeepers (or "
            "kafka_joins) and finish the migration: see `strongbox help migration`. Nothing was "
            "changed"
        )


def _configured(cluster: Cluster, names: Iterable[str]) -> list[Phase]:
    """Return the migration phase of each named host that is reachable and has a configuration."""
    found = properties(cluster, names, plan.PROPERTIES)
    return [plan.configured(item) for item in found.values() if item]


def configuration(cluster: Cluster, name: str) -> str:
    """Return the path of a broker's or controller's properties file."""
    node = cluster.nodes[name]
    return str(service_of(node).host(cluster, node).properties)


def properties(
    cluster: Cluster, names: Iterable[str], of: Sequence[str]
) -> dict[str, dict[str, str]]:
    """Return the properties named in `of` from each reachable broker or controller, by
    host name.
    """
    by_host = {}
    for name in names:
        host = inventory.get_host(name)
        if host.connected:
            values = properties_question(configuration(cluster, name), of).of(host)
            by_host[name] = known(values, f"the configuration of {name}")
    return by_host


def standing(cluster: Cluster, serves: Callable[[], bool] = lambda: True) -> Standing:
    """Query ZooKeeper, the controllers and the brokers, and return the migration's state.

    :param serves: returns whether every partition can be read and written. Called only if all hosts
        are running and up to date.
    """
    name, node = next(iter(cluster.brokers.items()))
    host_site = site(cluster, name)
    unsettled = [
        *_unsettled(CONTROLLER.life, host_site.controllers),
        *_unsettled(KAFKA.life, host_site.brokers),
    ]
    ask = role_inputs.ensemble(cluster, node).ask_command("look")
    return Standing(
        name=cluster.name,
        phase=cluster.phase,
        known=told(inventory.get_host(name).get_fact(EnsembleState, ask=ask)),
        unsettled=unsettled,
        brokers=[node.settings.broker_id for node in host_site.brokers.values()],
        serves=not unsettled and serves(),
    )


def _unsettled(life: Lifecycle[Node, Seen], hosts: Mapping[str, Node]) -> list[str]:
    """Return the hosts whose service is down, does not respond or has an outdated configuration."""
    observed = {name: life.observe(name, hosts, now=True) for name in hosts}
    return [
        name
        for name, service in observed.items()
        if not service.running or service.silent or life.outdated(service, hosts[name])
    ]
