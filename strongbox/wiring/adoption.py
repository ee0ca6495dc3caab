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

from strongbox.engine.operations import Unanswered
from strongbox.inventory.cluster import Cluster, in_phase
from strongbox.protocol.kafka_api import (
    TOPIC,
    Acl,
    Ask,
    FrameError,
    Setting,
    configs_of,
    describe_configs,
)
from strongbox.roles.access.acl_format import spoken
from strongbox.roles.access.host.reconcile import batches
from strongbox.roles.access.operations import UsesNoted, in_force
from strongbox.roles.access.plan import InForce, undeclared
from strongbox.roles.access.usage import ANONYMOUS, of_applications, refused, together, when
from strongbox.roles.adoption.plan import (
    PROPERTIES,
    SERVERS,
    Phase,
    Standing,
    configured,
    hidden,
    present,
    weaker,
)
from strongbox.roles.controller.operations import votes
from strongbox.roles.kafka.adopted_cluster import Joined
from strongbox.roles.migration.facts import EnsembleState
from strongbox.roles.migration.operations import told
from strongbox.roles.moves.admin_client import Relay, Seen, left_over, look, registered
from strongbox.roles.moves.executor import DIES_S, patiently
from strongbox.roles.moves.move_assessment import Wanted
from strongbox.roles.moves.operations import relay
from strongbox.roles.moves.plan import Name
from strongbox.wiring import role_inputs
from strongbox.wiring.access import noting, questions, super_users
from strongbox.wiring.access import wanted as access_wanted
from strongbox.wiring.hosts import KAFKA, site
from strongbox.wiring.migration import properties
from strongbox.wiring.moves import everywhere

# Phases whose next step depends on which clients use the brokers.
_ASKS = (Phase.MOVED, Phase.SHARED, Phase.KEPT, Phase.ALONE)


def joined(cluster: Cluster) -> Joined:
    """Return the existing cluster that the brokers join, as kafka_joins declares it.

    :raises OperationError: if kafka_joins is not set.
    """
    if not cluster.joins:
        raise OperationError(
            "kafka_joins is not set, so there is no cluster to take over: `strongbox adopt "
            "HOST:PORT` prints the setting. Nothing was changed"
        )
    return cluster.joins


def phase_of(cluster: Cluster, seen: Mapping[str, Mapping[str, str]]) -> Phase:
    """Return the takeover phase that the hosts are configured for.

    If a killed run left hosts in different phases, the most advanced one counts.

    :param seen: the configured properties of each host that could be inspected.
    :raises OperationError: if the brokers use controllers that are neither in the inventory nor in
        kafka_joins.
    """
    brokers = [seen[name] for name in cluster.brokers if seen.get(name)]
    controllers = {
        node.common.hostname: seen.get(name) for name, node in cluster.controllers.items()
    }
    phases = [configured(item, controllers) for item in brokers] or [Phase.JOINED]
    phase = max(phases)
    if old := joined(cluster).controllers:
        configured_servers = {
            server for item in brokers for server in item.get(SERVERS, "").split(",")
        }
        if not controllers and (
            others := configured_servers - {"", *re.sub(r"\d+@", "", old).split(",")}
        ):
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
        configured({"zookeeper.connect": "?"} if item is None else item)
        for item in controllers.values()
    ]
    return Phase.CLOSED if phase is Phase.OWN and Phase.CLOSED in controller_phases else phase


def as_found(cluster: Cluster, without: Collection[str] = ()) -> Cluster:
    """Return the cluster in the takeover phase that its hosts are configured for.

    :param without: hosts that cannot be inspected.
    """
    names = {*cluster.brokers, *cluster.controllers}.difference(without)
    phase = phase_of(cluster, properties(cluster, sorted(names), PROPERTIES))
    phased = in_phase(cluster, phase)
    if phase is not Phase.OWN:
        return phased
    logger.info(f"{cluster.name}: {phase.meaning}")
    old_ids = old_controllers(cluster)
    updated = {
        name: replace(node, service=node.controller.after(old_ids))
        for name, node in phased.controllers.items()
        if node.controller
    }
    return replace(phased, nodes={**phased.nodes, **updated})


def standing(cluster: Cluster, back: bool) -> Standing:
    """Query the brokers and return the takeover's state: replicas, leaders, voters and clients.

    :param back: for a rollback. Partitions are then inspected even if some new broker is not
        serving.
    """
    brokers = site(cluster, next(iter(cluster.brokers))).brokers
    phase, lifecycle = joined(cluster).phase, KAFKA.life
    serves = all(
        item.running
        and not item.silent
        and not (phase >= Phase.SHARED and lifecycle.outdated(item, brokers[name]))
        for name, item in lifecycle.look(brokers).items()
    )
    new_broker_ids = [node.settings.broker_id for node in brokers.values()]
    quorum = bool(joined(cluster).controllers), bool(cluster.controllers)
    # Until the quorum can be queried, assume that every old node is a voter.
    assumed_voters = joined(cluster).taken if phase is Phase.SHARED else ()
    status = Standing(
        serves, new_broker_ids, configured=phase, quorum=quorum, old_votes=assumed_voters
    )
    if serves or back:
        name, question = next(iter(questions(cluster).items()))
        try:
            ask = relay(name, question)
            observed = patiently(partial(_look, ask, back), DIES_S)
            left = left_over(ask, observed)
        except FrameError as error:
            raise OperationError(
                f"the partition assignment could not be read from the brokers: {error}"
            ) from None
        replica_holders = {id_ for item in observed.partitions.values() for id_ in item.replicas}
        status = Standing(
            serves, new_broker_ids, {*observed.leaders.values()}, replica_holders,
            tried=any(observed.tries.values()), unfinished=bool(left.brokers or left.topics),
            configured=phase, quorum=quorum, old_votes=_old_votes(cluster, name),
            old=_old(cluster, observed.addresses),
        )  # fmt: skip
        if present(status) in _ASKS and not back:
            status = replace(status, **_lately(cluster, name, question))
            with suppress(FrameError):  # the next run prints the warnings
                for line in weaker(_settings(ask.to(observed.controller), observed.partitions)):
                    logger.warning(f"{cluster.name}: {line}")
    logger.info(f"{cluster.name}: {present(status).meaning}")
    return status


def _look(ask: Relay, back: bool) -> Seen:
    """Return the brokers' partition state, after checking that no topic on their disks is hidden.

    :param back: for a rollback, which only warns of hidden topics and leaves them in place.
    :raises FrameError: if a request fails, or the brokers hold topics that they do not list.
    """
    observed = look(ask)
    topics_on_disk = {
        name
        for log_dirs in observed.folders.values()
        for log_dir in log_dirs
        for name, _ in log_dir.partitions
    }
    if problem := hidden(
        topics_on_disk, {*observed.tries, *(name.topic for name in observed.partitions)}
    ):
        if not back:
            raise FrameError(problem)
        logger.warning(problem)
    return observed


def _settings(ask: Ask, partitions: Iterable[Name]) -> dict[str, list[Setting]]:
    """Return the configuration of each topic, omitting topics with an error, such as
    deleted ones.
    """
    by_topic: dict[str, list[Setting] | FrameError] = {}
    for batch in batches(sorted({item.topic for item in partitions})):
        by_topic |= configs_of(ask(describe_configs(TOPIC, *batch)))
    return {topic: item for topic, item in by_topic.items() if not isinstance(item, FrameError)}


def our_controllers(cluster: Cluster) -> set[int]:
    """Return the node IDs of the controllers in the inventory."""
    return {node.controller.id for node in cluster.controllers.values() if node.controller}


def _old_votes(cluster: Cluster, name: str) -> set[int]:
    """Return the IDs of KRaft voters outside the inventory; empty except in the phase `SHARED`."""
    broker = site(cluster, name).broker
    if joined(cluster).phase is not Phase.SHARED or broker is None or broker.quorum is None:
        return set()
    return {item.id for item in votes(name, broker.quorum).voters} - our_controllers(cluster)


def _old(cluster: Cluster, addresses: Mapping[int, str]) -> dict[int, str]:
    """Return the address of each running broker that is not in the inventory, by broker ID.

    A broker without our listener is found only in ZooKeeper, and its address is empty.
    """
    all_brokers = dict(addresses)
    if cluster.has_zookeeper:
        name, node = next(iter(cluster.brokers.items()))
        ask = role_inputs.ensemble(cluster, node).ask_command("look")
        zookeeper_state = told(inventory.get_host(name).get_fact(EnsembleState, ask=ask))
        all_brokers |= dict.fromkeys({*zookeeper_state.brokers} - addresses.keys(), "")
    declared = cluster.broker_names
    return {id_: server for id_, server in all_brokers.items() if id_ not in declared}


def _lately(cluster: Cluster, name: str, question: str) -> dict[str, Any]:
    """Return the fields of `Standing` that describe client activity within adopt_quiet_hours.

    These are the plaintext clients or, if there are none and the old ports are about to close, the
    requests that no ACL allows and the undeclared ACLs and users.

    :param name: the broker that reads the ACLs, with *question* as its program's input.
    """
    usage = {
        host: inventory.get_host(host).get_fact(UsesNoted, file=file, _ignore_errors=True)
        for host, file in noting(cluster).items()
    }
    if silent := [host for host, record in usage.items() if record is None]:
        return {
            "plaintext": [
                f"{', '.join(silent)} did not report client activity: run deploys/site.py"
            ]
        }
    begun, uses = together(filter(None, usage.values()))
    hours = cluster.shared.adopt.quiet_hours
    since = time.time() - hours * 3600
    recent_uses = of_applications([use for use in uses if use.last >= since], super_users(cluster))
    plaintext_uses = {use.application: use for use in sorted(recent_uses) if use.who == ANONYMOUS}
    lines = [
        f"{who} from {use.address}, {when(use.last)}{f' ({use.library})' if use.library else ''}"
        for who, use in sorted(plaintext_uses.items())
    ]
    if not lines and begun > since:
        lines = [
            f"client activity has been recorded only since {when(begun)}, and adopt_quiet_hours "
            f"is {hours:g}"
        ]
    # ACLs matter only just before the old ports close.
    if lines or joined(cluster).phase < Phase.ALONE:
        return {"plaintext": lines}
    try:
        access_state = in_force(inventory.get_host(name), question)
    except Unanswered as error:
        raise OperationError(
            f"{name}: the ACLs could not be read from any broker: {error}. Check that the brokers "
            "are running, then run again"
        ) from None
    acls, declared = {Acl(*it) for it in access_state["rights"]}, access_wanted(cluster)
    missing = refused([use for use in recent_uses if use.who != ANONYMOUS], acls)
    undeclared_acls = spoken(undeclared(InForce(acls=frozenset(acls)), declared))
    users = {user for user, _ in access_state["logins"]} - {
        *(cluster.kafka.users if cluster.kafka else ())
    }
    return {
        "refused": _each(missing),
        "strange": [*_each(undeclared_acls), *(f"user {user}" for user in sorted(users))],
    }


def _each(said: Mapping[str, Sequence[str]]) -> list[str]:
    """Return one ``principal: text`` line for each text of each principal."""
    return [f"{who}: {text}" for who, texts in said.items() for text in texts]


def wanted(cluster: Cluster, phase: Phase) -> Wanted:
    """Return the desired replica placement for a phase of the takeover."""
    joins, settings = joined(cluster), cluster.kafka
    assert settings is not None
    names = cluster.broker_names
    is_on_old_brokers = phase < Phase.LEAD
    extra_replica_brokers = names.keys() if is_on_old_brokers else joins.brokers.keys()
    return replace(
        _anywhere(cluster),
        off=extra_replica_brokers if phase in (Phase.JOINED, Phase.MOVED) else (),
        copies={} if is_on_old_brokers else everywhere(cluster).copies,
        beside=extra_replica_brokers,
        least=1 if is_on_old_brokers else settings.default_replication_factor,
        most=len(joins.brokers) if is_on_old_brokers else len(names),
        even=not is_on_old_brokers,
    )


def without(cluster: Cluster, broker: int) -> Wanted:
    """Return the placement that moves all replicas from one old broker to the other brokers.

    :raises OperationError: if kafka_joins has no broker with that ID.
    """
    if broker not in joined(cluster).brokers:
        raise OperationError(
            f"adopt_replace: kafka_joins has no broker {broker} (it has "
            f"{', '.join(map(str, joined(cluster).brokers))}): give one of these IDs. Nothing was "
            "changed"
        )
    return replace(_anywhere(cluster), off=[broker])


def old_controllers(cluster: Cluster) -> set[int]:
    """Return the node IDs of the old cluster's controllers, if kafka_joins lists them as
    ``ID@HOST``.
    """
    return {int(id_) for id_ in re.findall(r"(\d+)@", joined(cluster).controllers)}


def gone(cluster: Cluster) -> Wanted:
    """Return the placement that vacates every registered broker that is not in the inventory.

    :raises OperationError: if the registered brokers cannot be read from the controllers.
    """
    name, question = next(iter(questions(cluster).items()))
    try:
        registered_ids = patiently(partial(registered, relay(name, question)), DIES_S)
    except FrameError as error:
        raise OperationError(
            f"the registered brokers could not be read from the controllers: {error}"
        ) from None
    return replace(_anywhere(cluster), off=registered_ids - cluster.broker_names.keys())


def _anywhere(cluster: Cluster) -> Wanted:
    """Return a placement that allows replicas on both old and new brokers, without balancing."""
    old = joined(cluster).brokers
    names = cluster.broker_names | old
    return replace(everywhere(cluster), names=names, copies={}, old=old.keys(), even=False)
