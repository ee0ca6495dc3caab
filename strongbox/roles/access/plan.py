"""Plans the changes that bring topics, ACLs and quotas to the declared state.

Undeclared topics are never deleted. Pure; runs on hosts too.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field, fields
from decimal import Decimal, InvalidOperation
from itertools import product
from typing import Any, NamedTuple, TypeVar

from strongbox.protocol.any_server_query import BROKER_PRINCIPAL
from strongbox.protocol.kafka_api import Acl, request_client_id
from strongbox.roles.access.encryption_rules import is_encryption_rule

PARTS = ("topics", "acls", "quotas")
CLUSTER = "kafka-cluster"
#: Begins the principal of an ACL that stores revoked certificates: see `stored_revocations`.
REVOKED = "Revoked:"
INTERNAL = frozenset({"__consumer_offsets", "__transaction_state", "__share_group_state"})
# Topic properties that are set only during a partition reassignment.
REASSIGNMENT_PROPERTIES = (
    "leader.replication.throttled.replicas",
    "follower.replication.throttled.replicas",
)
# A quota entity: ``user``, ``client-id`` or ``ip`` with its name, which is None for the default.
Entity = tuple[tuple[str, str | None], ...]
Settings = Mapping[str, str | None]
Value = TypeVar("Value", str, float)


class Topic(NamedTuple):
    """A declared topic. For partitions and replicas, 0 means the brokers' default."""

    partitions: int = 0
    replicas: int = 0
    settings: Mapping[str, str] = {}


class ExistingTopic(NamedTuple):
    """A topic in Kafka: the broker IDs of each partition's replicas, and its configuration
    overrides.
    """

    replicas: Sequence[Sequence[int]]
    settings: Mapping[str, str] = {}


@dataclass(frozen=True)
class ObservedAccess:
    """The topics, ACLs and quotas that Kafka has now.

    :param controller: ``host:port`` of the broker that accepts changes to topics.
    """

    topics: Mapping[str, ExistingTopic] = field(default_factory=dict)
    acls: frozenset[Acl] = frozenset()
    quotas: Mapping[Entity, Mapping[str, float]] = field(default_factory=dict)
    controller: str = ""


@dataclass(frozen=True)
class DesiredAccess:
    """The topics, ACLs and quotas that Kafka should have.

    :param complete: the `PARTS` of which Kafka may have no undeclared items.
    :param delete: topics to delete, regardless of `complete`.
    :param untouched: the principals of brokers and super users. ACLs do not apply to them, and
        their undeclared quotas are left alone.
    :param lifted: DENY ACLs to delete, to undo a revocation or to remove a stored one.
    """

    topics: Mapping[str, Topic] = field(default_factory=dict)
    acls: frozenset[Acl] = frozenset()
    quotas: Mapping[Entity, Mapping[str, float]] = field(default_factory=dict)
    complete: frozenset[str] = frozenset()
    delete: frozenset[str] = frozenset()
    untouched: frozenset[str] = frozenset()
    lifted: frozenset[Acl] = frozenset()
    #: Whether *acls* has all encryption rules, so that others are deleted, also in a takeover.
    has_all_encryption_rules: bool = False


@dataclass(frozen=True)
class AccessChanges:
    """The changes to make to topics, ACLs and quotas; false if there are none.

    ``topics`` and ``acls`` are created, ``old_topics`` and ``old_acls`` deleted. ``partitions`` has
    each topic's new total. A topic property or quota with the value None is removed.
    """

    topics: Mapping[str, Topic]
    partitions: Mapping[str, int]
    settings: Mapping[str, Settings]
    acls: Sequence[Acl]
    old_acls: Sequence[Acl]
    quotas: Mapping[Entity, Mapping[str, float | None]]
    old_topics: Sequence[str]

    def __bool__(self) -> bool:
        return any(getattr(self, item.name) for item in fields(self))


def plan_access_changes(found: ObservedAccess, wanted: DesiredAccess) -> AccessChanges:
    """Return the changes that turn the observed topics, ACLs and quotas into the desired ones."""
    existing = {name: item for name, item in wanted.topics.items() if name in found.topics}
    complete = wanted.complete
    settings = {
        name: _diff_values(found.topics[name].settings, item.settings, "topics" in complete)
        for name, item in existing.items()
    }
    quotas = {
        entity: _diff_values(
            found.quotas.get(entity, {}), wanted.quotas.get(entity, {}), "quotas" in complete
        )
        for entity in sorted({*found.quotas, *wanted.quotas}, key=str)
        if entity in wanted.quotas or not is_super_user_quota(entity, wanted)
    }
    old_acls = found.acls & wanted.lifted
    if wanted.has_all_encryption_rules:
        old_acls |= {*filter(is_encryption_rule, found.acls - wanted.acls)}
    if "acls" in complete:
        old_acls |= undeclared_acls(found, wanted) - find_revocation_acls(found.acls | wanted.acls)
    return AccessChanges(
        topics={name: item for name, item in wanted.topics.items() if name not in existing},
        partitions={
            name: item.partitions
            for name, item in existing.items()
            if item.partitions > len(found.topics[name].replicas)
        },
        settings={name: item for name, item in settings.items() if item},
        acls=sorted(wanted.acls - found.acls),
        old_acls=sorted(old_acls),
        quotas={entity: item for entity, item in quotas.items() if item},
        old_topics=sorted(wanted.delete & found.topics.keys()),
    )


def estimate_throttling_s(
    found: ObservedAccess, wanted: DesiredAccess, changes: AccessChanges
) -> float:
    """Estimate the seconds that Kafka needs to create and delete the partitions in *changes*.

    Returns 0 unless a ``controller_mutation_rate`` quota applies to the brokers' principal.
    """
    count = (
        sum(item.partitions or 1 for item in changes.topics.values())
        + sum(new - len(found.topics[name].replicas) for name, new in changes.partitions.items())
        + sum(len(found.topics[name].replicas) for name in changes.old_topics)
    )
    # The first matching quota applies, in Kafka's order of precedence.
    for user, client in product((BROKER_PRINCIPAL, None, ""), (request_client_id(), None, "")):
        entity = tuple(part for part in (("client-id", client), ("user", user)) if part[1] != "")
        for quotas in (wanted.quotas, found.quotas):
            if rate := quotas.get(entity, {}).get("controller_mutation_rate"):
                return count / rate
    return 0


def undeclared_acls(found: ObservedAccess, wanted: DesiredAccess) -> set[Acl]:
    """Return the ACLs in Kafka that are not declared, except those of brokers and super users, and
    those that store revoked certificates.
    """
    return {
        item
        for item in found.acls - wanted.acls
        if item.principal.removeprefix("User:") not in wanted.untouched
        and not is_stored_revocation(item)
    }


def is_stored_revocation(acl: Acl) -> bool:
    """Return whether an ACL stores revoked certificates, as in StoredRevocations.java."""
    shape = (acl.kind, acl.pattern, acl.host, acl.operation, acl.allows)
    is_denial = shape == ("TRANSACTIONAL_ID", "LITERAL", "*", "ALL", False)
    return is_denial and acl.principal.startswith(REVOKED)


def find_undeclared_topic_settings(
    found: ObservedAccess, wanted: DesiredAccess
) -> dict[str, dict[str, str]]:
    """Return the properties that declared topics keep although they are not declared."""
    if "topics" in wanted.complete:
        return {}
    by_topic = {
        name: {
            key: value
            for key, value in found.topics[name].settings.items()
            if key not in item.settings and key not in REASSIGNMENT_PROPERTIES
        }
        for name, item in wanted.topics.items()
        if name in found.topics
    }
    return {name: settings for name, settings in by_topic.items() if settings}


def revocation_acls(principal: str) -> set[Acl]:
    """Return the DENY ACLs with which `strongbox revoke` blocks a principal on every resource."""
    resources = {"TOPIC": "*", "GROUP": "*", "TRANSACTIONAL_ID": "*", "CLUSTER": CLUSTER}
    return {
        Acl(kind, name, "LITERAL", principal, "*", "ALL", False) for kind, name in resources.items()
    }


def find_revocation_acls(acls: Iterable[Acl]) -> set[Acl]:
    """Return the DENY ACLs in *acls* that together make up a complete revocation of a principal."""
    existing = {*acls}
    per_principal = map(revocation_acls, {acl.principal for acl in existing})
    return set().union(*(required for required in per_principal if required <= existing))


def is_super_user_quota(entity: Entity, wanted: DesiredAccess) -> bool:
    """Return whether a quota entity names a broker's principal or a super user."""
    return any(kind == "user" and name in wanted.untouched for kind, name in entity)


def _diff_values(
    found: Mapping[str, Value], wanted: Mapping[str, Value], complete: bool
) -> dict[str, Any]:
    """Return the topic properties or quotas whose desired value differs from Kafka's.

    If *complete*, undeclared keys are included with the value None, which removes them.
    """
    changed = {
        name: value
        for name, value in wanted.items()
        if name not in found or not is_same_value(found[name], value)
    }
    gone = {*found} - {*wanted, *REASSIGNMENT_PROPERTIES} if complete else ()
    return changed | dict.fromkeys(sorted(gone))


def is_same_value(one: str | float, other: str | float) -> bool:
    """Return whether two values are equal as text or as numbers, which Kafka reformats."""
    try:
        return one == other or Decimal(one) == Decimal(other)
    except InvalidOperation:
        return False


def find_partition_decreases(found: ObservedAccess, wanted: DesiredAccess) -> list[str]:
    """Return an error line for each topic that is declared with fewer partitions than it has."""
    lines = []
    for name, item in sorted(wanted.topics.items()):
        count = len(found.topics[name].replicas) if name in found.topics else 0
        if 0 < item.partitions < count:
            lines.append(
                f"access_topics: {name} has {count} partitions, and Kafka cannot remove "
                f"partitions: declare {count}, or a new topic with {item.partitions}"
            )
    return lines


def find_replication_factor_mismatches(found: ObservedAccess, wanted: DesiredAccess) -> list[str]:
    """Return a line for each topic whose replication factor differs from the declared one.

    During a reassignment Kafka lists the old and the new replicas together.
    """
    return [
        f"access_topics: {name} does not have {item.replicas} replicas of each partition: run "
        "`strongbox run move-partitions` to change its replication factor"
        for name, item in sorted(wanted.topics.items())
        if item.replicas
        and name in found.topics
        and any(len(replicas) != item.replicas for replicas in found.topics[name].replicas)
    ]
