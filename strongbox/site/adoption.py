"""How far the cluster is that the declared brokers join, and where its partitions go."""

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

from strongbox.declared.cluster import Cluster, in_phase
from strongbox.roles.access.change import batches
from strongbox.roles.access.operations import UsesNoted, in_force
from strongbox.roles.access.plan import InForce, undeclared
from strongbox.roles.access.uses import ANONYMOUS, of_applications, refused, together, when
from strongbox.roles.access.words import spoken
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
from strongbox.roles.common.frames import (
    TOPIC,
    Acl,
    Ask,
    FrameError,
    Setting,
    configs_of,
    describe_configs,
)
from strongbox.roles.common.operations import Unanswered
from strongbox.roles.controller.operations import votes
from strongbox.roles.kafka.joined import Joined
from strongbox.roles.migration.facts import EnsembleState
from strongbox.roles.migration.operations import told
from strongbox.roles.moves.brokers import Relay, Seen, left_over, look, registered
from strongbox.roles.moves.operations import relay
from strongbox.roles.moves.outlook import Wanted
from strongbox.roles.moves.plan import Name
from strongbox.roles.moves.work import DIES_S, patiently
from strongbox.site import parts
from strongbox.site.access import noting, questions, super_users
from strongbox.site.access import wanted as access_wanted
from strongbox.site.hosts import KAFKA, site
from strongbox.site.migration import properties
from strongbox.site.moves import everywhere

# Before what comes next it matters who uses the brokers.
_ASKS = (Phase.MOVED, Phase.SHARED, Phase.KEPT, Phase.ALONE)


def joined(cluster: Cluster) -> Joined:
    """
    :raises OperationError: when the brokers join none.
    """
    if not cluster.joins:
        raise OperationError(
            "kafka_joins is not set, so there is no cluster to take over: `strongbox adopt "
            "HOST:PORT` prints the setting. Nothing was changed"
        )
    return cluster.joins


def phase_of(cluster: Cluster, seen: Mapping[str, Mapping[str, str]]) -> Phase:
    """How far the cluster is, as its hosts are configured. Of a run that was killed the furthest
    counts.

    :param seen: what is configured on those that could be looked at.
    :raises OperationError: without the controllers that the brokers know.
    """
    brokers = [seen[name] for name in cluster.brokers if seen.get(name)]
    controllers = {
        node.common.hostname: seen.get(name) for name, node in cluster.controllers.items()
    }
    phases = [configured(item, controllers) for item in brokers] or [Phase.JOINED]
    phase = max(phases)
    if old := joined(cluster).controllers:
        known = {server for item in brokers for server in item.get(SERVERS, "").split(",")}
        if not controllers and (others := known - {"", *re.sub(r"\d+@", "", old).split(",")}):
            raise OperationError(
                f"the brokers are configured with controllers ({', '.join(sorted(others))}) that "
                "are neither in the inventory nor in kafka_joins: add them to the inventory "
                "again, in the group controllers. Nothing was changed"
            )
        # They may vote before any broker knows them.
        if any(controllers.values()):
            phase = max(phase, Phase.SHARED)
        return Phase.CLOSED if phase is Phase.OWN and min(phases) < phase else phase
    # Controllers may still know the old ZooKeeper, also one that cannot be looked at.
    last = [
        configured({"zookeeper.connect": "?"} if item is None else item)
        for item in controllers.values()
    ]
    return Phase.CLOSED if phase is Phase.OWN and Phase.CLOSED in last else phase


def as_found(cluster: Cluster, without: Collection[str] = ()) -> Cluster:
    """The cluster as its hosts are configured.

    :param without: hosts that cannot be looked at.
    """
    names = {*cluster.brokers, *cluster.controllers}.difference(without)
    phase = phase_of(cluster, properties(cluster, sorted(names), PROPERTIES))
    found = in_phase(cluster, phase)
    if phase is not Phase.OWN:
        return found
    logger.info(f"{cluster.name}: {phase.meaning}")
    old = old_controllers(cluster)
    after = {
        name: replace(node, service=node.controller.after(old))
        for name, node in found.controllers.items()
        if node.controller
    }
    return replace(found, nodes={**found.nodes, **after})


def standing(cluster: Cluster, back: bool) -> Standing:
    """
    :param back: partitions are looked at whether all our brokers serve or not.
    """
    brokers = site(cluster, next(iter(cluster.brokers))).brokers
    phase, life = joined(cluster).phase, KAFKA.life
    serves = all(
        item.running
        and not item.silent
        and not (phase >= Phase.SHARED and life.outdated(item, brokers[name]))
        for name, item in life.look(brokers).items()
    )
    ours = [node.settings.broker_id for node in brokers.values()]
    quorum = bool(joined(cluster).controllers), bool(cluster.controllers)
    # Until somebody can be asked, whoever could have a vote has one.
    some = joined(cluster).taken if phase is Phase.SHARED else ()
    found = Standing(serves, ours, configured=phase, quorum=quorum, old_votes=some)
    if serves or back:
        name, question = next(iter(questions(cluster).items()))
        try:
            ask = relay(name, question)
            seen = patiently(partial(_look, ask, back), DIES_S)
            left = left_over(ask, seen)
        except FrameError as error:
            raise OperationError(
                f"the partition assignment could not be read from the brokers: {error}"
            ) from None
        have = {id_ for item in seen.partitions.values() for id_ in item.replicas}
        found = Standing(
            serves, ours, {*seen.leaders.values()}, have,
            tried=any(seen.tries.values()), unfinished=bool(left.brokers or left.topics),
            configured=phase, quorum=quorum, old_votes=_old_votes(cluster, name),
            old=_old(cluster, seen.addresses),
        )  # fmt: skip
        if present(found) in _ASKS and not back:
            found = replace(found, **_lately(cluster, name, question))
            with suppress(FrameError):  # the next run says it
                for line in weaker(_settings(ask.to(seen.controller), seen.partitions)):
                    logger.warning(f"{cluster.name}: {line}")
    logger.info(f"{cluster.name}: {present(found).meaning}")
    return found


def _look(ask: Relay, back: bool) -> Seen:
    """:raises FrameError: also when there are topics that brokers do not show, which only the way
    back leaves where they are"""
    seen = look(ask)
    there = {name for some in seen.folders.values() for it in some for name, _ in it.partitions}
    if problem := hidden(there, {*seen.tries, *(name.topic for name in seen.partitions)}):
        if not back:
            raise FrameError(problem)
        logger.warning(problem)
    return seen


def _settings(ask: Ask, partitions: Iterable[Name]) -> dict[str, list[Setting]]:
    """Those of each topic; one may be deleted meanwhile."""
    found: dict[str, list[Setting] | FrameError] = {}
    for some in batches(sorted({item.topic for item in partitions})):
        found |= configs_of(ask(describe_configs(TOPIC, *some)))
    return {topic: item for topic, item in found.items() if not isinstance(item, FrameError)}


def our_controllers(cluster: Cluster) -> set[int]:
    """Their numbers."""
    return {node.controller.id for node in cluster.controllers.values() if node.controller}


def _old_votes(cluster: Cluster, name: str) -> set[int]:
    """Controllers that have a vote and are not ours, once ours are to keep the metadata."""
    broker = site(cluster, name).broker
    if joined(cluster).phase is not Phase.SHARED or broker is None or broker.quorum is None:
        return set()
    return {item.id for item in votes(name, broker.quorum).voters} - our_controllers(cluster)


def _old(cluster: Cluster, addresses: Mapping[int, str]) -> dict[int, str]:
    """Brokers that are not ours. Those that have no port of ours are seen only in ZooKeeper."""
    there = dict(addresses)
    if cluster.has_zookeeper:
        name, node = next(iter(cluster.brokers.items()))
        ask = parts.ensemble(cluster, node).ask_command("look")
        seen = told(inventory.get_host(name).get_fact(EnsembleState, ask=ask))
        there |= dict.fromkeys({*seen.brokers} - addresses.keys(), "")
    ours = cluster.broker_names
    return {id_: server for id_, server in there.items() if id_ not in ours}


def _lately(cluster: Cluster, name: str, question: str) -> dict[str, Any]:
    """Who has spoken plaintext within the hours that the operator has named, and how that fits the
    rights; as `Standing` has it.

    :param name: the host that asks for rights, by its *question*.
    """
    notes = {
        host: inventory.get_host(host).get_fact(UsesNoted, file=file, _ignore_errors=True)
        for host, file in noting(cluster).items()
    }
    if silent := [host for host, note in notes.items() if note is None]:
        return {
            "plaintext": [
                f"{', '.join(silent)} did not report client activity: run deploys/site.py"
            ]
        }
    begun, uses = together(filter(None, notes.values()))
    hours = cluster.shared.adopt.quiet_hours
    since = time.time() - hours * 3600
    found = of_applications([use for use in uses if use.last >= since], super_users(cluster))
    last = {use.application: use for use in sorted(found) if use.who == ANONYMOUS}
    lines = [
        f"{who} from {use.address}, {when(use.last)}{f' ({use.library})' if use.library else ''}"
        for who, use in sorted(last.items())
    ]
    if not lines and begun > since:
        lines = [
            f"client activity has been recorded only since {when(begun)}, and adopt_quiet_hours "
            f"is {hours:g}"
        ]
    # Only before the old ports close does it matter who may do what.
    if lines or joined(cluster).phase < Phase.ALONE:
        return {"plaintext": lines}
    try:
        there = in_force(inventory.get_host(name), question)
    except Unanswered as error:
        raise OperationError(
            f"{name}: the ACLs could not be read from any broker: {error}. Check that the brokers "
            "are running, then run again"
        ) from None
    rights, declared = {Acl(*it) for it in there["rights"]}, access_wanted(cluster)
    missing = refused([use for use in found if use.who != ANONYMOUS], rights)
    others = spoken(undeclared(InForce(acls=frozenset(rights)), declared))
    users = {user for user, _ in there["logins"]} - {
        *(cluster.kafka.users if cluster.kafka else ())
    }
    return {
        "refused": _each(missing),
        "strange": [*_each(others), *(f"user {user}" for user in sorted(users))],
    }


def _each(said: Mapping[str, Sequence[str]]) -> list[str]:
    return [f"{who}: {text}" for who, texts in said.items() for text in texts]


def wanted(cluster: Cluster, phase: Phase) -> Wanted:
    """Where partitions lie in that phase."""
    joins, settings = joined(cluster), cluster.kafka
    assert settings is not None
    names = cluster.broker_names
    back = phase < Phase.LEAD
    beside = names.keys() if back else joins.brokers.keys()
    return replace(
        _anywhere(cluster),
        off=beside if phase in (Phase.JOINED, Phase.MOVED) else (),
        copies={} if back else everywhere(cluster).copies,
        beside=beside,
        least=1 if back else settings.default_replication_factor,
        most=len(joins.brokers) if back else len(names),
        even=not back,
    )


def without(cluster: Cluster, broker: int) -> Wanted:
    """Partitions go from an old broker to all others.

    :raises OperationError: when there is none of that number.
    """
    if broker not in joined(cluster).brokers:
        raise OperationError(
            f"adopt_replace: kafka_joins has no broker {broker} (it has "
            f"{', '.join(map(str, joined(cluster).brokers))}): give one of these IDs. Nothing was "
            "changed"
        )
    return replace(_anywhere(cluster), off=[broker])


def old_controllers(cluster: Cluster) -> set[int]:
    """Their numbers, where the old cluster names them."""
    return {int(id_) for id_ in re.findall(r"(\d+)@", joined(cluster).controllers)}


def gone(cluster: Cluster) -> Wanted:
    """All brokers but ours have left for good.

    :raises OperationError: when controllers do not tell whom they know.
    """
    name, question = next(iter(questions(cluster).items()))
    try:
        known = patiently(partial(registered, relay(name, question)), DIES_S)
    except FrameError as error:
        raise OperationError(
            f"the registered brokers could not be read from the controllers: {error}"
        ) from None
    return replace(_anywhere(cluster), off=known - cluster.broker_names.keys())


def _anywhere(cluster: Cluster) -> Wanted:
    """On old brokers and ours alike."""
    old = joined(cluster).brokers
    names = cluster.broker_names | old
    return replace(everywhere(cluster), names=names, copies={}, old=old.keys(), even=False)
