"""Compares Kafka's topics, ACLs and quotas with the declaration, and applies the differences.

Runs on a broker. Every attempt reads the state from Kafka again, so a request that was applied only
in part, or by someone else, needs no special handling.
"""

from __future__ import annotations

import subprocess
import time
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from functools import partial
from pathlib import Path

from strongbox.engine.host.probe_helpers import CallError
from strongbox.operator_io.change import Change, describe_unapproved, list_unmarked_lines
from strongbox.protocol.any_server_query import (
    ServerConnection,
    fetch_cluster_metadata,
    make_server_connect_function,
    query_any_server,
)
from strongbox.protocol.codec import ProtocolError
from strongbox.protocol.kafka_api import (
    MAX_REQUEST_RECORDS,
    OF_TOPIC,
    TOPIC,
    UNKNOWN_TOPIC,
    Acl,
    ConfigEntry,
    Transport,
    describe_configs_request,
    fetch_scram_users,
    fetch_topic_configs,
    parse_configs_by_resource,
    split_into_requests,
)
from strongbox.roles.access.acl_format import (
    _list_access_changes,
    format_access_changes,
    format_acls,
    format_quota_entity,
)
from strongbox.roles.access.acl_networks import find_unsupported_networks
from strongbox.roles.access.admin_requests import (
    ChangeRequest,
    RefusedChange,
    alter_quotas_request,
    alter_topic_configs_request,
    create_acls_request,
    create_partitions_request,
    create_topics_request,
    delete_acls_request,
    delete_topics_request,
    fetch_acls,
    fetch_quotas,
)
from strongbox.roles.access.host.acl_propagation import has_acls_and_quotas, survey_brokers
from strongbox.roles.access.plan import (
    INTERNAL,
    PARTS,
    AccessChanges,
    DesiredAccess,
    Entity,
    ExistingTopic,
    ObservedAccess,
    estimate_throttling_s,
    find_partition_decreases,
    find_replication_factor_mismatches,
    find_undeclared_topic_settings,
    is_stored_revocation,
    is_super_user_quota,
    plan_access_changes,
    undeclared_acls,
)
from strongbox.services.host.own_broker import (
    BrokerReport,
    confirm_through_own_broker,
    list_registered_brokers,
)
from strongbox.services.record_retention import (
    RETENTION_DEFAULTS,
    derive_topic_retention,
    describe_deleted_records,
)

_ASSUMED_PARTITIONS = 100  # assumed for a topic that declares none; above the brokers' default
_SETTLES_S, _PAUSE_S = 60.0, 0.2
# A broker applies no later change until it has created the logs of new partitions, and reports no
# progress meanwhile.
_PER_PARTITION_S, _MANY_PARTITIONS, _BUSY_PAUSE_S = 0.1, 300, 5.0
_TOO_FAST = 89
_REFILLS_S = 5  # lets the mutation quota refill, so that Kafka accepts more than one item
# Retriable errors: a timeout, the controller has moved, the topic is being reassigned, the mutation
# quota is exceeded, or the change is applied and the broker's metadata is stale.
_RETRIABLE_ERRORS = {UNKNOWN_TOPIC, 7, 36, 37, 41, 60, _TOO_FAST}
_QUERY_ERRORS = (OSError, ProtocolError, subprocess.SubprocessError)


@dataclass(frozen=True)
class AccessDiff:
    """The differences between the declared topics, ACLs and quotas and those in Kafka.

    :param changes: a line for each pending change, from
        `roles.access.acl_format.format_access_changes`.
    :param refused: a line for each change that Kafka cannot make or would reject.
    :param kept: the number of items that are already as declared, for each of `PARTS`.
    :param others: the undeclared items that are left in place, for each of `PARTS`.
    :param replicas: a line for each topic whose replication factor needs a partition reassignment.
    :param absent: topics that are to be deleted but do not exist.
    :param lasts_s: the minimum time that Kafka needs to create and delete the partitions.
    :param losses: a line for each topic of which the changes delete stored records.
    :param topic_settings: by declared topic, the undeclared properties that are left in place.
    :param shortened_topics: how many of the *losses* come from a new retention, not a deletion.
    :param pending: the *changes* as values.
    :param removed_acls: the ACLs that the changes delete.
    """

    changes: Sequence[str]
    refused: Sequence[str]
    kept: Mapping[str, int]
    others: Mapping[str, Sequence[str]]
    replicas: Sequence[str]
    absent: Sequence[str]
    lasts_s: float = 0
    losses: Sequence[str] = ()
    topic_settings: Mapping[str, Mapping[str, str]] = field(default_factory=dict)
    shortened_topics: int = 0
    pending: Sequence[Change] = field(default=(), compare=False)
    removed_acls: Sequence[Acl] = ()

    def __post_init__(self) -> None:
        if not self.kept.keys() == self.others.keys() == {*PARTS}:
            raise ValueError(f"kept and others must have the keys {', '.join(PARTS)}")


@dataclass(frozen=True)
class AccessListing:
    """All ACLs, quotas and SCRAM users in Kafka.

    :param scram_users: the name and mechanism of each credential.
    :param is_isolated: see `BrokerSurvey`. Another host may then get a more recent listing.
    :param stored_revocations: the ACLs that store revoked certificates, which *acls* lacks.
    """

    acls: frozenset[Acl] = frozenset()
    quotas: Sequence[tuple[Entity, Mapping[str, float]]] = ()
    scram_users: Sequence[tuple[str, str]] = ()
    is_isolated: bool = False
    stored_revocations: frozenset[Acl] = frozenset()


@dataclass(frozen=True)
class _ShorterRetention:
    """The records that a topic loses, and the present values of the properties that cause it."""

    lost_records: str
    properties: Mapping[str, str]


def fetch_access_state(topics: Sequence[str], ask: Transport) -> ObservedAccess:
    """Fetch the cluster's topics, ACLs and quotas from a broker. Internal topics are left out.

    :param topics: the topics whose configuration is fetched too.
    """
    metadata = fetch_cluster_metadata(ask)
    replicas: dict[str, list[list[int]]] = {}
    for item in sorted(metadata.partitions, key=lambda item: item.number):
        if item.topic not in INTERNAL:
            replicas.setdefault(item.topic, []).append(item.replicas)
    existing = {name: ExistingTopic(replica_ids) for name, replica_ids in replicas.items()}
    configs = fetch_topic_configs(ask, [name for name in topics if name in existing])
    for name in (existing.keys() & topics) - configs.keys():  # deleted meanwhile
        del existing[name]
    for name, settings in configs.items():
        overrides = {item.name: item.value or "" for item in settings if item.source == OF_TOPIC}
        existing[name] = ExistingTopic(replicas[name], overrides)
    return ObservedAccess(
        existing,
        fetch_acls(ask),
        fetch_quotas(ask),
        metadata.brokers.get(metadata.controller, ""),
    )


def build_change_requests(
    found: ObservedAccess, changes: AccessChanges, dry: bool
) -> Iterator[ChangeRequest]:
    """Yield the admin requests that apply *changes*, in a safe order.

    Deletions follow the additions that replace them. New partitions come late, because Kafka may
    reject them for hours while it reassigns a topic.

    :param dry: yield only the requests that Kafka can validate without applying them.
    """
    for quotas_ in split_into_requests(changes.quotas.items()):
        yield alter_quotas_request(dict(quotas_), dry)
    for settings in split_into_requests(changes.settings.items(), lambda item: len(item[1])):
        yield alter_topic_configs_request(dict(settings), dry)
    # A topic that is too large for one request gets its remaining partitions in a later attempt.
    new = {
        name: item._replace(
            partitions=min(item.partitions, MAX_REQUEST_RECORDS - len(item.settings) - 1)
        )
        for name, item in changes.topics.items()
    }
    for topics in split_into_requests(
        new.items(),
        lambda item: 1 + (item[1].partitions or _ASSUMED_PARTITIONS) + len(item[1].settings),
    ):
        yield create_topics_request(dict(topics), dry)
    if not dry:
        # Kafka applies one request's ACLs in any order, and an ALLOW ACL must never exist without
        # the DENY ACLs that restrict it.
        for allows in (False, True):
            yield from map(
                create_acls_request,
                split_into_requests(i for i in changes.acls if i.allows is allows),
            )
        for allows in (True, False):
            yield from map(
                delete_acls_request,
                split_into_requests(i for i in changes.old_acls if i.allows is allows),
            )
    current_counts = {name: len(found.topics[name].replicas) for name in changes.partitions}
    new_counts = {
        name: min(count, current_counts[name] + MAX_REQUEST_RECORDS)
        for name, count in changes.partitions.items()
    }
    for partitions in split_into_requests(
        new_counts.items(), lambda item: item[1] - current_counts[item[0]]
    ):
        yield create_partitions_request(dict(partitions), dry)
    if not dry:
        yield from map(delete_topics_request, split_into_requests(changes.old_topics))


def send_changes(
    connection: ServerConnection,
    found: ObservedAccess,
    changes: AccessChanges,
    dry: bool,
    holder: str = "",
) -> tuple[list[RefusedChange], float]:
    """Send topic, ACL and quota changes to Kafka. Return the rejected ones and the throttle time in
    seconds.

    Stops at the first rejected request; a dry run continues unless it is throttled.

    :raises CallError: if *holder*, the process that holds this deploy's lock on the host, has
        ended: another deploy may then be applying different settings.
    """
    if not found.controller:
        raise ProtocolError(
            "there is no active controller (the KRaft controllers or ZooKeeper may be down)"
        )
    refused: list[RefusedChange] = []
    delay_s = 0.0
    with make_server_connect_function(connection)(found.controller) as ask:
        for step in build_change_requests(found, changes, dry):
            if not Path("/proc", holder).exists():
                raise CallError(
                    "the run that started this change has ended: run `strongbox run access` again "
                    "to finish it"
                )
            time.sleep(delay_s)
            rejected, delay_s = step.send(ask)
            refused += rejected
            if (refused and not dry) or any(item.code == _TOO_FAST for item in rejected):
                break
    return refused, delay_s


def non_retriable_error_messages(refused: Iterable[RefusedChange]) -> list[str]:
    """Return the messages of the rejected changes for which a retry would not help."""
    return [str(item) for item in refused if item.code not in _RETRIABLE_ERRORS]


def _describe_record_losses(
    changes: AccessChanges, shortened: Mapping[str, _ShorterRetention]
) -> list[str]:
    lines = [f"topic {name}: this run deletes all its records" for name in changes.old_topics]
    for name, retention in shortened.items():
        lines.append(f"topic {name}: with this run, Kafka deletes {retention.lost_records}")
    return lines


def _find_shortened_topics(
    connection: ServerConnection, changes: AccessChanges
) -> dict[str, _ShorterRetention]:
    """Return the topics whose new properties make Kafka delete stored records."""
    shortened = {}
    names = [name for name, it in changes.settings.items() if it.keys() & RETENTION_DEFAULTS.keys()]
    for batch in split_into_requests(names):
        request = describe_configs_request(TOPIC, *batch, synonyms=True)
        configs = query_any_server(connection, partial(_fetch_configs, request))
        for name in batch:
            if isinstance(entries := configs[name], ProtocolError):
                raise entries
            settings = changes.settings[name]
            if records := describe_topic_loss(entries, settings):
                properties = _find_shortening_properties(entries, settings)
                in_force = {entry.name: entry.value for entry in entries}
                replaced = {key: in_force.get(key) or "none" for key in properties}
                shortened[name] = _ShorterRetention(records, replaced)
    return shortened


def _find_shortening_properties(
    entries: Sequence[ConfigEntry], changes: Mapping[str, str | None]
) -> list[str]:
    """Return the changed properties on which it depends which records a topic loses."""
    loss = describe_topic_loss(entries, changes)
    shortening = []
    for name in changes:
        others = {key: value for key, value in changes.items() if key != name}
        if describe_topic_loss(entries, others) != loss:
            shortening.append(name)
    return shortening or [*changes]


def _list_pending_changes(
    changes: AccessChanges, found: ObservedAccess, shortened: Mapping[str, _ShorterRetention]
) -> list[Change]:
    shortening = {name: retention.properties for name, retention in shortened.items()}
    return _list_access_changes(changes, found, shortening)


def _fetch_configs(request: bytes, ask: Transport) -> dict[str, list[ConfigEntry] | ProtocolError]:
    return parse_configs_by_resource(ask(request))


def describe_topic_loss(entries: Sequence[ConfigEntry], changes: Mapping[str, str | None]) -> str:
    """Return the records that a topic with these entries loses by the changes; empty if none.

    A property that is removed gets the brokers' value.
    """
    before = {it.name: it.value for it in entries if it.value is not None}
    inherited = (it.of_broker for it in entries if it.of_broker)
    defaults = derive_topic_retention({name: it for name, it in inherited if it is not None})
    after = {
        name: (RETENTION_DEFAULTS | defaults).get(name, "") if value is None else value
        for name, value in changes.items()
    }
    return describe_deleted_records(before, before | after)


def _list_undeclared_acls(
    state: ObservedAccess, desired: DesiredAccess, changes: AccessChanges
) -> list[str]:
    """Return a line for each undeclared ACL that the changes leave in place."""
    left_in_place = undeclared_acls(state, desired) - {*changes.old_acls}
    by_principal = format_acls(left_in_place)
    return sorted(f"{name}: {text}" for name, texts in by_principal.items() for text in texts)


def _list_undeclared_quotas(state: ObservedAccess, desired: DesiredAccess) -> list[str]:
    """Return the undeclared entities that keep their quotas, then the undeclared quotas that
    declared entities keep.
    """
    if "quotas" in desired.complete:
        return []
    entities = sorted(
        format_quota_entity(entity)
        for entity in state.quotas.keys() - desired.quotas.keys()
        if not is_super_user_quota(entity, desired)
    )
    single_quotas = sorted(
        f"{key} of {format_quota_entity(entity)}"
        for entity, quotas in desired.quotas.items()
        for key in state.quotas.get(entity, {}).keys() - quotas.keys()
    )
    return entities + single_quotas


def diff_access(connection: ServerConnection, wanted: DesiredAccess) -> AccessDiff:
    """Return the pending changes, those that Kafka would reject, and the unchanged and undeclared
    items.
    """
    state = query_any_server(connection, partial(fetch_access_state, [*wanted.topics]))
    changes = plan_access_changes(state, wanted)
    refused = find_partition_decreases(state, wanted)
    refused += find_unsupported_networks(connection, changes.acls)
    if not refused and (changes.topics or changes.partitions or changes.settings or changes.quotas):
        refused = non_retriable_error_messages(
            send_changes(connection, state, changes, dry=True)[0]
        )
    others = {
        "topics": sorted(state.topics.keys() - wanted.topics.keys() - wanted.delete),
        "acls": _list_undeclared_acls(state, wanted, changes),
        "quotas": _list_undeclared_quotas(state, wanted),
    }
    changing = changes.settings.keys() | changes.partitions.keys()
    kept = {
        "topics": len(state.topics.keys() & (wanted.topics.keys() - changing)),
        "acls": len(state.acls & wanted.acls),
        "quotas": len(state.quotas.keys() & (wanted.quotas.keys() - changes.quotas.keys())),
    }
    shortened = _find_shortened_topics(connection, changes)
    pending = _list_pending_changes(changes, state, shortened)
    return AccessDiff(
        list_unmarked_lines(pending),
        refused,
        kept,
        others,
        replicas=find_replication_factor_mismatches(state, wanted),
        absent=sorted(wanted.delete - state.topics.keys()),
        lasts_s=estimate_throttling_s(state, wanted, changes),
        losses=_describe_record_losses(changes, shortened),
        topic_settings=find_undeclared_topic_settings(state, wanted),
        shortened_topics=len(shortened),
        pending=pending,
        removed_acls=changes.old_acls,
    )


def reconcile_access(
    connection: ServerConnection,
    wanted: DesiredAccess,
    holder: str = "",
    approved: Sequence[str] | None = None,
) -> None:
    """Apply changes until Kafka has the desired state.

    :param approved: see `describe_unapproved`.
    :raises CallError: if Kafka rejects one permanently, or one is not approved.
    :raises OSError, ProtocolError: if there has been no progress for a minute, or longer after
        creating many partitions.
    """
    changes = before = None
    busy_s = 0.0
    approved_acls: set[Acl] = set()
    deadline = time.monotonic() + _SETTLES_S
    while True:
        problem: Exception
        try:
            current = query_any_server(connection, partial(fetch_access_state, [*wanted.topics]))
            changes = plan_access_changes(current, wanted)
            if not changes:
                break
            if approved is not None:
                # One line has several ACLs, and would differ once some of them are deleted.
                unchecked = replace(changes, old_acls=[*{*changes.old_acls} - approved_acls])
                _require_approval(connection, unchecked, current, approved)
                approved_acls.update(changes.old_acls)
            busy_s = max(busy_s, _estimate_creation_s(current, changes))
            refused, delay_s = send_changes(connection, current, changes, False, holder)
            if lines := non_retriable_error_messages(refused):
                raise CallError("\n".join(lines))
            if any(item.code == _TOO_FAST for item in refused):
                time.sleep(delay_s + _REFILLS_S)
                before = None
                continue
            reason = f" ({refused[0]})" if refused else ""
            problem = ProtocolError(
                f"not in force after a minute: {format_access_changes(changes, current)[0]}{reason}"
            )
        except (OSError, ProtocolError) as error:
            # A broker that has just lost its last topic reports that it does not know the cluster.
            problem = error
        # Sending many changes takes minutes, so the timeout restarts after any progress.
        if changes != before:
            before, deadline = changes, time.monotonic() + _SETTLES_S
        elif time.monotonic() > deadline + busy_s:
            raise problem
        time.sleep(_BUSY_PAUSE_S if busy_s else _PAUSE_S)
    if busy_s:
        _wait_for_busy_brokers(connection, wanted, busy_s)


def _require_approval(
    connection: ServerConnection,
    changes: AccessChanges,
    found: ObservedAccess,
    approved: Sequence[str],
) -> None:
    pending = _list_pending_changes(changes, found, _find_shortened_topics(connection, changes))
    if refusal := describe_unapproved(pending, approved):
        raise CallError(refusal)


def _estimate_creation_s(found: ObservedAccess, changes: AccessChanges) -> float:
    """Return how long a slow broker may need for the new partitions; 0 if they are few."""
    count = sum(item.partitions or 1 for item in changes.topics.values())
    count += sum(it - len(found.topics[name].replicas) for name, it in changes.partitions.items())
    return count * _PER_PARTITION_S if count >= _MANY_PARTITIONS else 0


def _wait_for_busy_brokers(brokers: ServerConnection, wanted: DesiredAccess, wait_s: float) -> None:
    """Give the other brokers time too. `confirm_access` reports those that stay behind."""
    deadline, fetch = time.monotonic() + wait_s, partial(fetch_access_state, [*wanted.topics])
    for server in brokers.servers:
        with suppress(OSError):
            while time.monotonic() < deadline and plan_access_changes(
                query_any_server(brokers.to(server), fetch), wanted
            ):
                time.sleep(_BUSY_PAUSE_S)


def fetch_access_listing(ask: Transport) -> AccessListing:
    acls = fetch_acls(ask)
    stored = frozenset(filter(is_stored_revocation, acls))
    return AccessListing(
        acls - stored,
        [*fetch_quotas(ask).items()],
        sorted(fetch_scram_users(ask)),
        stored_revocations=stored,
    )


def list_access(connection: ServerConnection) -> AccessListing:
    """Return all ACLs, quotas and SCRAM users, if possible from a broker that is not cut off."""
    try:
        survey = survey_brokers(connection)
        listing = query_any_server(survey.connection, fetch_access_listing)
        return replace(listing, is_isolated=survey.is_isolated)
    except _QUERY_ERRORS as error:
        raise CallError(str(error)) from None


def prefetch_access(connection: ServerConnection) -> AccessListing:
    """As `list_access`, but give up if the host's own broker does not answer: a run must not wait
    for every broker before it has read anything else.
    """
    list_registered_brokers(connection.to(connection.servers[0]))
    return list_access(connection)


def compare_access(connection: ServerConnection, wanted: DesiredAccess) -> AccessDiff:
    """Return the result of `diff_access`, or raise CallError."""
    try:
        return diff_access(survey_brokers(connection).connection, wanted)
    except _QUERY_ERRORS as error:
        raise CallError(str(error)) from None


def apply_access(
    connection: ServerConnection,
    wanted: DesiredAccess,
    holder: str,
    approved: Sequence[str] | None = None,
) -> None:
    """Run `reconcile_access`, and raise CallError if it fails."""
    try:
        with suppress(OSError):  # `reconcile_access` waits for a broker
            connection = survey_brokers(connection).connection
        reconcile_access(connection, wanted, holder, approved)
    except _QUERY_ERRORS as error:
        raise CallError(
            f"topics, ACLs and quotas are not as declared yet: {error}; run `strongbox run "
            "access` again when the cluster is healthy"
        ) from None


def confirm_access(
    connection: ServerConnection, wanted: DesiredAccess, wait_s: int
) -> BrokerReport:
    """Wait until this host's own broker has the desired topics, ACLs and quotas."""

    def is_current(ask: Transport) -> bool:
        if wanted.topics or wanted.delete:
            return not plan_access_changes(fetch_access_state([*wanted.topics], ask), wanted)
        return has_acls_and_quotas(wanted, ask)

    own = connection.to(connection.servers[0])
    is_own_current = partial(query_any_server, own, is_current)
    return confirm_through_own_broker(connection, is_own_current, is_current, wait_s)
