"""Determines how far the takeover of an existing cluster is, and where its partitions must go."""

from __future__ import annotations

import re
import time
from collections.abc import Collection, Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import partial
from typing import Any

from pyinfra import inventory, logger
from pyinfra.api.exceptions import OperationError

from strongbox.engine.call_format import HostCallError
from strongbox.inventory.cluster import Cluster, with_takeover_phase
from strongbox.protocol.codec import ProtocolError
from strongbox.protocol.kafka_api import (
    ConfigEntry,
    Transport,
    fetch_topic_configs,
    metadata_request,
    parse_metadata,
)
from strongbox.roles.access.acl_format import format_acls
from strongbox.roles.access.acl_networks import select_enforced_acls
from strongbox.roles.access.client_usage_log import (
    filter_application_usage,
    find_missing_acls,
    format_utc_minute,
    merge_usage_logs,
)
from strongbox.roles.access.host.usage_log import ANONYMOUS, UsageLog
from strongbox.roles.access.operations import fetch_usage_log, query_access_listing
from strongbox.roles.access.plan import ObservedAccess
from strongbox.roles.access.plan import undeclared_acls as plan_undeclared_acls
from strongbox.roles.adoption.plan import (
    PROPERTIES,
    SERVERS,
    AdoptionStatus,
    Phase,
    broker_adoption_phase,
    current_adoption_phase,
    describe_unlisted_disk_topics,
    describe_untrusted_scram_users,
    find_durability_warnings,
    next_adoption_phase,
)
from strongbox.roles.controller.operations import require_quorum_status
from strongbox.roles.kafka.cluster_to_join_settings import AdoptedCluster
from strongbox.roles.kafka.layout import BrokerHost
from strongbox.roles.moves.admin_client import (
    BrokerRelay,
    ObservedAssignment,
    fetch_assignment,
    fetch_registered_brokers,
    find_leftover_throttles,
)
from strongbox.roles.moves.executor import FAILURE_DETECTION_S, retry_broker_request
from strongbox.roles.moves.operations import make_kafka_request_relay
from strongbox.roles.moves.plan import TopicPartition
from strongbox.roles.moves.reassignment_assessment import DesiredPlacement
from strongbox.services.unfinished_step import ProcedureStep
from strongbox.wiring.access import (
    build_broker_connections,
    declared_super_users,
    desired_access_state,
    list_kafka_servers,
)
from strongbox.wiring.desired_placement import declared_replica_placement
from strongbox.wiring.host_context import get_host_context
from strongbox.wiring.phases.irreversible_steps import (
    require_agreement_or_confirmation,
    require_majority_or_record,
)
from strongbox.wiring.phases.migration_status import (
    fetch_server_properties,
    fetch_zookeeper_state,
    select_reporting_brokers,
)
from strongbox.wiring.service_wiring import CONTROLLER_WIRING, KAFKA_WIRING
from strongbox.wiring.shared_role_inputs import node_kafka_release

# Phases whose next step depends on which clients use the brokers.
_CLIENT_CHECK_PHASES = (Phase.MOVED, Phase.SHARED, Phase.KEPT, Phase.ALONE)
_PropertiesByHost = Mapping[str, Mapping[str, str]]


def require_adopted_cluster(cluster: Cluster) -> AdoptedCluster:
    """Return the existing cluster that the brokers join, as kafka_joins declares it.

    :raises OperationError: if kafka_joins is not set.
    """
    if not cluster.joins:
        raise OperationError(
            "kafka_joins is not set, so there is no cluster to take over: `strongbox adopt "
            "HOST:PORT` prints the setting. Nothing was changed"
        )
    return cluster.joins


def infer_adoption_phase(
    cluster: Cluster,
    seen: Mapping[str, Mapping[str, str]],
    of_controllers: Mapping[str, Mapping[str, str]] | None = None,
) -> Phase:
    """Return the phase that the takeover of an existing cluster has reached, judging by the hosts'
    configuration.

    If a killed run left hosts in different phases, the most advanced one counts; but `Phase.OWN` is
    not reached while a broker lags behind, or a controller may still use the old ZooKeeper.

    :param seen: the configured properties of each host that could be inspected.
    :param of_controllers: those of the controllers, if *seen* has only the brokers'.
    :raises OperationError: if the brokers use controllers that are neither in the inventory nor in
        kafka_joins.
    """
    brokers = [seen[name] for name in cluster.brokers if seen.get(name)]
    of_controllers = seen if of_controllers is None else of_controllers
    controllers = {
        node.common.hostname: of_controllers.get(name) for name, node in cluster.controllers.items()
    }
    phases = [broker_adoption_phase(item, controllers) for item in brokers] or [Phase.JOINED]
    phase = max(phases)
    if old := require_adopted_cluster(cluster).controllers:
        configured_servers = {
            server for item in brokers for server in item.get(SERVERS, "").split(",")
        }
        others = configured_servers - {"", *re.sub(r"\d+@", "", old).split(",")}
        if others and not controllers:
            raise OperationError(
                f"the brokers are configured with controllers ({', '.join(sorted(others))}) that "
                "are neither in the inventory nor in kafka_joins: add them to the inventory "
                "again, in the group controllers. Nothing was changed"
            )
        # The new controllers may be voters before any broker is configured with them.
        if any(controllers.values()):
            phase = max(phase, Phase.SHARED)
        return Phase.CLOSED if phase is Phase.OWN and min(phases) < phase else phase
    # A controller may still use the old ZooKeeper. Assume so if it cannot be inspected.
    controller_phases = [
        broker_adoption_phase({"zookeeper.connect": "?"} if item is None else item)
        for item in controllers.values()
    ]
    is_behind = min(phases) < phase or Phase.CLOSED in controller_phases
    return Phase.CLOSED if phase is Phase.OWN and is_behind else phase


def with_adoption_phase(cluster: Cluster, without: Collection[str] = ()) -> Cluster:
    """Return the declared cluster, set to the phase that the takeover of an existing cluster has
    reached on its hosts.

    :param without: hosts that cannot be inspected.
    :raises OperationError: if only some brokers have closed the plaintext ports, and the operator
        has not confirmed it, or if a few hosts are in a later phase that no run has begun.
    """
    of_brokers, of_controllers = (
        fetch_server_properties(cluster, sorted(group.keys() - without), PROPERTIES, service.unit)
        for group, service in (
            (cluster.brokers, KAFKA_WIRING),
            (cluster.controllers, CONTROLLER_WIRING),
        )
    )
    phase = infer_adoption_phase(cluster, of_brokers, of_controllers)
    brokers = {name: of_brokers[name] for name in cluster.brokers if of_brokers.get(name)}
    _require_agreement_on_closed_ports(cluster, brokers)
    _require_majority_in_phase(cluster, phase, brokers, of_controllers)
    phased = with_takeover_phase(cluster, phase)
    if phase is not Phase.OWN:
        return phased
    logger.info(f"{cluster.name}: {phase.meaning}")
    old_ids = adopted_controller_ids(cluster)
    updated = {
        name: phased.nodes[name].replace_service(node.controller.with_old_controller_ids(old_ids))
        for name, node in phased.controllers.items()
        if node.controller
    }
    return replace(phased, nodes={**phased.nodes, **updated})


def _require_agreement_on_closed_ports(cluster: Cluster, brokers: _PropertiesByHost) -> None:
    phases = {name: broker_adoption_phase(properties) for name, properties in brokers.items()}
    require_agreement_or_confirmation(
        "the takeover has closed the plaintext ports",
        ahead=[name for name, phase in phases.items() if phase >= Phase.CLOSED],
        behind=[name for name, phase in phases.items() if phase < Phase.CLOSED],
        are_brokers_ready=[phase >= Phase.ALONE for phase in phases.values()],
        confirmation=f"adopt_finalise={cluster.name}",
        is_confirmed=cluster.any_host.adopt.finalise == cluster.name,
    )


def _require_majority_in_phase(
    cluster: Cluster, phase: Phase, brokers: _PropertiesByHost, controllers: _PropertiesByHost
) -> None:
    """Refuse a phase that changes the quorum if only a few hosts show it, and no run began it."""
    configured = {name for name, properties in controllers.items() if properties}
    do_controllers_agree = 2 * len(configured) > len(controllers)
    needs_majority = phase is Phase.ALONE or (phase is Phase.SHARED and not do_controllers_agree)
    if not needs_majority:
        return
    new_controllers = [node.common.hostname for node in cluster.controllers.values()]
    ahead = {
        name
        for name, properties in brokers.items()
        if broker_adoption_phase(properties, new_controllers) is phase
    }
    if phase is Phase.SHARED:
        ahead |= configured
    names = [*brokers]
    require_majority_or_record("takeover", phase, ahead=ahead, behind=names, brokers=names)


def choose_adoption_phase(
    status: AdoptionStatus, step: ProcedureStep, may_close: bool
) -> Phase | str:
    """Return the takeover phase that this run should reach, or the reason why it cannot proceed.

    A step that an earlier run has recorded as begun comes first.
    """
    goal = next_adoption_phase(status, step.is_rollback, may_close)
    # A rollback inspects the partitions even while a new broker is down.
    current = current_adoption_phase(replace(status, serves=status.serves or step.is_rollback))
    if not step.is_rollback:
        goal = step.choose_goal(current, goal)
    elif status.configured < Phase.SHARED:
        # The rollback to MOVED only configures the hosts, wherever new topics have been placed.
        goal = step.choose_goal(Phase.MOVED, goal)
        goal = goal if goal is Phase.MOVED else step.choose_goal(current, goal)
    step.before = current
    return goal


def observe_adoption_status(cluster: Cluster, back: bool) -> AdoptionStatus:
    """Query the brokers and return the takeover's state: replicas, leaders, voters and clients.

    :param back: for a rollback. Partitions are then inspected even if some new broker is not
        serving.
    """
    brokers = get_host_context(cluster, next(iter(cluster.brokers))).brokers
    old_cluster = require_adopted_cluster(cluster)
    phase = old_cluster.takeover_phase
    status = AdoptionStatus(
        serves=_are_all_serving(brokers, phase),
        new_brokers=[node.settings.broker_id for node in brokers.values()],
        configured=phase,
        quorum=(bool(old_cluster.controllers), bool(cluster.controllers)),
        # Until the quorum can be queried, assume that every old node is a voter.
        old_votes=old_cluster.used_node_ids if phase is Phase.SHARED else (),
    )
    if status.serves or back:
        status = _add_observed_progress(cluster, status, is_rollback=back)
    logger.info(f"{cluster.name}: {current_adoption_phase(status).meaning}")
    return status


def _are_all_serving(brokers: Mapping[str, BrokerHost], phase: Phase) -> bool:
    """Return whether all new brokers respond; from `Phase.SHARED` on, with current settings."""
    lifecycle = KAFKA_WIRING.lifecycle
    for name, state in lifecycle.observe_all(brokers).items():
        if not state.running or state.silent:
            return False
        if phase >= Phase.SHARED and lifecycle.needs_restart(state, brokers[name]):
            return False
    return True


def _add_observed_progress(
    cluster: Cluster, status: AdoptionStatus, *, is_rollback: bool
) -> AdoptionStatus:
    """Return the status with the replicas, voters, old brokers and clients that Kafka reports."""
    name, connection = next(iter(build_broker_connections(cluster).items()))
    try:
        relay = make_kafka_request_relay(name, connection)
        # Old brokers lose the quorum when the old voters leave it.
        if status.configured is Phase.SHARED:
            relay = replace(relay, forwarders=[*status.new_brokers])
        assignment = retry_broker_request(
            partial(_observe_partitions, relay, is_rollback), FAILURE_DETECTION_S
        )
        throttles = find_leftover_throttles(relay, assignment)
        reporters = select_reporting_brokers(cluster, status.serves and not is_rollback)
        addresses = dict(assignment.addresses)
        for reporter in reporters[1:]:
            addresses |= retry_broker_request(
                partial(_fetch_live_brokers, cluster, reporter), FAILURE_DETECTION_S
            )
    except ProtocolError as error:
        raise OperationError(
            f"the partition assignment could not be read from the brokers: {error}"
        ) from None
    status = replace(
        status,
        lead={*assignment.leaders.values()},
        have={id_ for partition in assignment.partitions.values() for id_ in partition.replicas},
        tried=any(assignment.tries.values()),
        unfinished=bool(throttles.brokers or throttles.topics),
        old_votes={id_ for reporter in reporters for id_ in _find_old_voters(cluster, reporter)},
        old=_find_brokers_outside_inventory(cluster, addresses, reporters),
    )
    if current_adoption_phase(status) in _CLIENT_CHECK_PHASES and not is_rollback:
        status = replace(status, **_find_clients_blocking_takeover(cluster, name))
        _warn_of_weak_durability(cluster, relay, assignment)
    return status


def _warn_of_weak_durability(
    cluster: Cluster, relay: BrokerRelay, assignment: ObservedAssignment
) -> None:
    with suppress(ProtocolError):  # the next run prints the warnings
        transport = relay.transport_to(assignment.controller)
        configs = _fetch_topic_configs(transport, assignment.partitions)
        for line in find_durability_warnings(configs):
            logger.warning(f"{cluster.name}: {line}")


def _fetch_live_brokers(cluster: Cluster, name: str) -> Mapping[int, str]:
    """Return the address of each broker that the named one lists, asked through its own host."""
    connection = build_broker_connections(cluster)[name]
    ask = make_kafka_request_relay(name, connection).transport_to(connection.servers[0])
    return parse_metadata(ask(metadata_request([]))).brokers


def _observe_partitions(ask: BrokerRelay, back: bool) -> ObservedAssignment:
    """Return the brokers' partition state, after checking that they list every topic that is on
    their disks.

    :param back: for a rollback, which only warns of unlisted topics and leaves them in place.
    :raises ProtocolError: if a request fails, or the brokers hold topics that they do not list.
    """
    observed = fetch_assignment(ask)
    topics_on_disk = {
        name
        for log_dirs in observed.folders.values()
        for log_dir in log_dirs
        for name, _ in log_dir.partitions
    }
    if problem := describe_unlisted_disk_topics(
        topics_on_disk, {*observed.tries, *(name.topic for name in observed.partitions)}
    ):
        if not back:
            raise ProtocolError(problem)
        logger.warning(problem)
    return observed


def _fetch_topic_configs(
    ask: Transport, partitions: Iterable[TopicPartition]
) -> dict[str, list[ConfigEntry]]:
    """Return the configuration of each topic, omitting topics with an error, such as
    deleted ones.
    """
    topics = sorted({item.topic for item in partitions})
    return fetch_topic_configs(ask, topics, skipped_errors=None)


def declared_controller_ids(cluster: Cluster) -> set[int]:
    """Return the node IDs of the controllers in the inventory."""
    return {node.controller.id for node in cluster.controllers.values() if node.controller}


def _find_old_voters(cluster: Cluster, name: str) -> set[int]:
    """Return the IDs of KRaft voters outside the inventory; empty unless old and new controllers
    currently share the quorum (`Phase.SHARED`).
    """
    broker = get_host_context(cluster, name).broker
    if (
        require_adopted_cluster(cluster).takeover_phase is not Phase.SHARED
        or broker is None
        or broker.quorum is None
    ):
        return set()
    return {
        item.id for item in require_quorum_status(name, broker.quorum).voters
    } - declared_controller_ids(cluster)


def _find_brokers_outside_inventory(
    cluster: Cluster, addresses: Mapping[int, str], reporters: Sequence[str]
) -> dict[int, str]:
    """Return the address of each running broker that is not in the inventory, by broker ID.

    A broker without the listener that strongbox connects to is found only in ZooKeeper, and its
    address is empty.
    """
    all_brokers = dict(addresses)
    if cluster.has_zookeeper:
        zookeeper_state = fetch_zookeeper_state(cluster, reporters)
        all_brokers |= dict.fromkeys({*zookeeper_state.brokers} - addresses.keys(), "")
    declared = cluster.broker_hosts_by_id
    return {id_: server for id_, server in all_brokers.items() if id_ not in declared}


def _find_clients_blocking_takeover(cluster: Cluster, name: str) -> dict[str, Any]:
    """Return the fields of `AdoptionStatus` that name the clients that hold up the takeover, from
    the last ``adopt_quiet_hours``.

    These are the plaintext clients or, if there are none and the old ports are about to close, the
    requests that no ACL allows and the undeclared ACLs and users.

    :param name: the broker that reads the ACLs.
    """
    logs: list[UsageLog] = []
    unknown = []
    for host, server in list_kafka_servers(cluster).items():
        file = server.service_role_input.layout.uses
        try:
            if log := fetch_usage_log(inventory.get_host(server.name), file):
                logs.append(log)
            else:
                unknown.append(f"{host} did not report client activity: run `strongbox run site`")
        except HostCallError as error:
            unknown.append(f"{host} did not report client activity: {error.reason}")
    if unknown:
        return {"plaintext": unknown}
    begun, uses = merge_usage_logs(logs)
    hours = cluster.any_host.adopt.quiet_hours
    since = time.time() - hours * 3600
    recent_uses = filter_application_usage(
        [use for use in uses if use.last >= since], declared_super_users(cluster)
    )
    plaintext_uses = {
        use.application_name: use for use in sorted(recent_uses) if use.who == ANONYMOUS
    }
    lines = [
        f"{who} from {use.address}, "
        f"{format_utc_minute(use.last)}{f' ({use.library})' if use.library else ''}"
        for who, use in sorted(plaintext_uses.items())
    ]
    if not lines and begun > since:
        lines = [
            f"client activity has been recorded only since {format_utc_minute(begun)}, and "
            f"adopt_quiet_hours is {hours:g}"
        ]
    # ACLs matter only just before the old ports close.
    if lines or require_adopted_cluster(cluster).takeover_phase < Phase.ALONE:
        return {"plaintext": lines}
    try:
        listing = query_access_listing(
            inventory.get_host(name), build_broker_connections(cluster)[name]
        )
    except HostCallError as error:
        raise OperationError(
            f"{name}: the ACLs could not be read from any broker: {error.reason}. Check that the "
            "brokers are running, then run again"
        ) from None
    acls, declared = listing.acls, desired_access_state(cluster)
    in_force = select_enforced_acls(
        acls, node_kafka_release(cluster.nodes[name]).line.metadata_level
    )
    missing = find_missing_acls([use for use in recent_uses if use.who != ANONYMOUS], in_force)
    undeclared_acls = format_acls(plan_undeclared_acls(ObservedAccess(acls=acls), declared))
    users = [user for user, _ in listing.scram_users]
    return {
        "refused": _format_per_principal(missing),
        "undeclared_access": [
            *_format_per_principal(undeclared_acls),
            *describe_untrusted_scram_users(
                users, cluster.kafka.users if cluster.kafka else (), cluster.has_zookeeper
            ),
        ],
    }


def _format_per_principal(messages: Mapping[str, Sequence[str]]) -> list[str]:
    """Flatten messages grouped by Kafka principal into ``principal: message`` lines."""
    return [f"{principal}: {text}" for principal, texts in messages.items() for text in texts]


def replica_placement_for_phase(cluster: Cluster, phase: Phase) -> DesiredPlacement:
    """Return the desired replica placement for a phase of the takeover."""
    joins, settings = require_adopted_cluster(cluster), cluster.kafka
    assert settings is not None
    names = cluster.broker_hosts_by_id
    is_on_old_brokers = phase < Phase.LEAD
    extra_replica_brokers = names.keys() if is_on_old_brokers else joins.brokers.keys()
    return replace(
        _placement_on_all_brokers(cluster),
        draining=extra_replica_brokers if phase in (Phase.JOINED, Phase.MOVED) else (),
        replication_factors={}
        if is_on_old_brokers
        else declared_replica_placement(cluster).replication_factors,
        extra_replica_brokers=extra_replica_brokers,
        min_replicas=1 if is_on_old_brokers else settings.default_replication_factor,
        max_replicas=len(joins.brokers) if is_on_old_brokers else len(names),
        balance=not is_on_old_brokers,
    )


def placement_without_broker(cluster: Cluster, broker: int) -> DesiredPlacement:
    """Return the placement that moves all replicas from one old broker to the other brokers.

    :raises OperationError: if kafka_joins has no broker with that ID.
    """
    if broker not in require_adopted_cluster(cluster).brokers:
        raise OperationError(
            f"adopt_replace: kafka_joins has no broker {broker} (it has "
            f"{', '.join(map(str, require_adopted_cluster(cluster).brokers))}): give one of these "
            "IDs. Nothing was changed"
        )
    return replace(_placement_on_all_brokers(cluster), draining=[broker])


def adopted_controller_ids(cluster: Cluster) -> set[int]:
    """Return the node IDs of the old cluster's controllers, if kafka_joins lists them as
    ``ID@HOST``.
    """
    return {int(id_) for id_ in re.findall(r"(\d+)@", require_adopted_cluster(cluster).controllers)}


def placement_after_takeover(cluster: Cluster) -> DesiredPlacement:
    """Return the placement that vacates every registered broker that is not in the inventory.

    :raises OperationError: if the registered brokers cannot be read from the controllers.
    """
    name, connection = next(iter(build_broker_connections(cluster).items()))
    try:
        registered_ids = retry_broker_request(
            partial(fetch_registered_brokers, make_kafka_request_relay(name, connection)),
            FAILURE_DETECTION_S,
        )
    except ProtocolError as error:
        raise OperationError(
            f"the registered brokers could not be read from the controllers: {error}"
        ) from None
    return replace(
        _placement_on_all_brokers(cluster),
        draining=registered_ids - cluster.broker_hosts_by_id.keys(),
    )


def _placement_on_all_brokers(cluster: Cluster) -> DesiredPlacement:
    """Return a placement that allows replicas on both old and new brokers, without balancing."""
    old = require_adopted_cluster(cluster).brokers
    names = cluster.broker_hosts_by_id | old
    return replace(
        declared_replica_placement(cluster),
        names=names,
        replication_factors={},
        old=old.keys(),
        balance=False,
    )
