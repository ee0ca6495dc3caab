"""Compares Kafka's topics, ACLs and quotas with the declaration, and applies the differences.

Runs on a broker, as root: ``python3 -I -c THIS QUESTION look|compare|change HOLDER``, see
`engine.bundler`. QUESTION says how to connect to the brokers, see `protocol.bootstrap`.
The desired state comes on stdin, as `roles.access.plan.DesiredAccess.to_json` serializes it.

``look`` prints the current state and ``compare`` the pending changes, each as a line of JSON.
``change`` prints nothing, and succeeds once this broker reports the desired state. Every attempt
reads the state from Kafka again, so a request that was applied only in part, or by someone else,
needs no special handling.
"""

from __future__ import annotations

import json
import subprocess
import sys
import time
from collections.abc import Callable, Iterable, Iterator, Sequence
from functools import partial
from pathlib import Path
from typing import Any, TypeVar

from strongbox.protocol.any_server_query import (
    Transport,
    fetch_cluster_metadata,
    make_server_connect_function,
    query_any_server,
)
from strongbox.protocol.kafka_api import (
    OF_TOPIC,
    TOPIC,
    UNKNOWN_TOPIC,
    ProtocolError,
    describe_acls_request,
    describe_configs_request,
    fetch_scram_users,
    parse_acls_response,
    parse_configs_by_resource,
)
from strongbox.roles.access.acl_format import (
    format_access_changes,
    format_acls,
    format_quota_entity,
)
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
    fetch_quotas,
)
from strongbox.roles.access.plan import (
    INTERNAL,
    AccessChanges,
    DesiredAccess,
    ExistingTopic,
    ObservedAccess,
    estimate_throttling_s,
    find_partition_decreases,
    find_replication_factor_mismatches,
    is_super_user_quota,
    parse_desired_access,
    plan_access_changes,
    undeclared_acls,
)

# Limits per request: items, and metadata records that the controller writes for them. It accepts
# 10,000 records: one for each topic, and one for each of its partitions and properties.
_MAX_ITEMS, _MAX_RECORDS = 200, 9_000
_ASSUMED_PARTITIONS = 100  # assumed for a topic that declares none; above the brokers' default
_SETTLES_S, _PAUSE_S = 60.0, 0.2
_TOO_FAST = 89
_REFILLS_S = 5  # lets the mutation quota refill, so that Kafka accepts more than one item
# Retriable errors: a timeout, the controller has moved, the topic is being reassigned, the mutation
# quota is exceeded, or the change is applied and the broker's metadata is stale.
_RETRIABLE_ERRORS = {UNKNOWN_TOPIC, 7, 36, 37, 41, 60, _TOO_FAST}
Item = TypeVar("Item")


def fetch_access_state(topics: Sequence[str], ask: Transport) -> ObservedAccess:
    """Fetch the cluster's topics, ACLs and quotas from a broker. Internal topics are left out.

    :param topics: the topics whose configuration is fetched too.
    """
    metadata = fetch_cluster_metadata(ask)
    replicas: dict[str, list[list[int]]] = {}
    for item in sorted(metadata.partitions, key=lambda item: item.number):
        if item.topic not in INTERNAL:
            replicas.setdefault(item.topic, []).append(item.replicas)
    existing = {name: ExistingTopic(copies) for name, copies in replicas.items()}
    for batch in split_into_requests([name for name in topics if name in existing]):
        for name, settings in parse_configs_by_resource(
            ask(describe_configs_request(TOPIC, *batch))
        ).items():
            if not isinstance(settings, ProtocolError):
                overrides = {
                    item.name: item.value or "" for item in settings if item.source == OF_TOPIC
                }
                existing[name] = ExistingTopic(replicas[name], overrides)
            elif settings.code == UNKNOWN_TOPIC:
                del existing[name]
            else:
                raise settings
    return ObservedAccess(
        existing,
        frozenset(parse_acls_response(ask(describe_acls_request()))),
        fetch_quotas(ask),
        metadata.brokers.get(metadata.controller, ""),
    )


def split_into_requests(
    items: Iterable[Item], lines: Callable[[Item], int] = lambda _: 1
) -> Iterator[list[Item]]:
    """Split items into batches that each fit into one admin request.

    Kafka responds only after it has applied a whole request, and rejects one that is too large.

    :param lines: returns how many metadata records an item needs, out of `_MAX_RECORDS`.
    """
    batch: list[Item] = []
    remaining = _MAX_RECORDS
    for item in items:
        if len(batch) == _MAX_ITEMS or (batch and lines(item) > remaining):
            yield batch
            batch, remaining = [], _MAX_RECORDS
        batch.append(item)
        remaining -= lines(item)
    if batch:
        yield batch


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
        name: item._replace(partitions=min(item.partitions, _MAX_RECORDS - len(item.settings) - 1))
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
        name: min(count, current_counts[name] + _MAX_RECORDS)
        for name, count in changes.partitions.items()
    }
    for partitions in split_into_requests(
        new_counts.items(), lambda item: item[1] - current_counts[item[0]]
    ):
        yield create_partitions_request(dict(partitions), dry)
    if not dry:
        yield from map(delete_topics_request, split_into_requests(changes.old_topics))


def send_changes(
    question: dict[str, Any],
    found: ObservedAccess,
    changes: AccessChanges,
    dry: bool,
    holder: str = "",
) -> tuple[list[RefusedChange], float]:
    """Send topic, ACL and quota changes to Kafka. Return the rejected ones and the throttle time in
    seconds.

    Stops at the first rejected request; a dry run continues unless it is throttled. Exits if
    *holder*, the process that holds this deploy's lock on the host, has ended: another deploy may
    then be applying different settings.
    """
    if not found.controller:
        raise ProtocolError(
            "there is no active controller (the KRaft controllers or ZooKeeper may be down)"
        )
    refused: list[RefusedChange] = []
    delay_s = 0.0
    with make_server_connect_function(question)(found.controller) as ask:
        for step in build_change_requests(found, changes, dry):
            if not Path("/proc", holder).exists():
                sys.exit(
                    "the run that started this change has ended: run deploys/access.py again to "
                    "finish it"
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


def diff_topics_acls_quotas(question: dict[str, Any], wanted: DesiredAccess) -> dict[str, Any]:
    """Return the pending changes, those that Kafka would reject, and the unchanged and undeclared
    items.

    The keys are the fields of `roles.access.operations.AccessDiff`.
    """
    state = query_any_server(question, partial(fetch_access_state, [*wanted.topics]))
    changes = plan_access_changes(state, wanted)
    refused = find_partition_decreases(state, wanted)
    if not refused and (changes.topics or changes.partitions or changes.settings or changes.quotas):
        refused = non_retriable_error_messages(send_changes(question, state, changes, dry=True)[0])
    others = {
        "topics": sorted(state.topics.keys() - wanted.topics.keys() - wanted.delete),
        "rights": sorted(
            f"{name}: {text}"
            for name,
            texts in format_acls(undeclared_acls(state, wanted) - {*changes.old_acls}).items()
            for text in texts
        ),
        "quotas": [] if "quotas" in wanted.complete else sorted(
            format_quota_entity(entity)
            for entity in state.quotas.keys() - wanted.quotas.keys()
            if not is_super_user_quota(entity, wanted)
        ),
    }  # fmt: skip
    changing = changes.settings.keys() | changes.partitions.keys()
    kept = {
        "topics": len(state.topics.keys() & (wanted.topics.keys() - changing)),
        "rights": len(state.acls & wanted.acls),
        "quotas": len(state.quotas.keys() & (wanted.quotas.keys() - changes.quotas.keys())),
    }
    return {
        "changes": format_access_changes(changes, state), "refused": refused, "kept": kept,
        "others": others,
        "lasts_s": estimate_throttling_s(state, wanted, changes),
        "replicas": find_replication_factor_mismatches(state, wanted),
        "absent": sorted(wanted.delete - state.topics.keys()),
    }  # fmt: skip


def reconcile_access(question: dict[str, Any], wanted: DesiredAccess, holder: str = "") -> None:
    """Apply changes until Kafka has the desired state. Exit if Kafka rejects one permanently.

    :raises OSError, ProtocolError: if there has been no progress for a minute.
    """
    changes = before = None
    deadline = time.monotonic() + _SETTLES_S
    while True:
        problem: Exception
        try:
            current = query_any_server(question, partial(fetch_access_state, [*wanted.topics]))
            changes = plan_access_changes(current, wanted)
            if not changes:
                return
            refused, delay_s = send_changes(question, current, changes, False, holder)
            if lines := non_retriable_error_messages(refused):
                sys.exit("\n".join(lines))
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
        elif time.monotonic() > deadline:
            raise problem
        time.sleep(_PAUSE_S)


def fetch_acls_quotas_scram_users(ask: Transport) -> dict[str, Any]:
    """Fetch all ACLs, quotas and SCRAM user names from a broker."""
    return {
        "rights": [*parse_acls_response(ask(describe_acls_request()))],
        "quotas": [*fetch_quotas(ask).items()],
        "logins": sorted(fetch_scram_users(ask)),
    }


def main(question: dict[str, Any], step: str, holder: str) -> None:
    try:
        if step == "look":
            print(json.dumps(query_any_server(question, fetch_acls_quotas_scram_users)))
        elif step == "compare":
            print(
                json.dumps(
                    diff_topics_acls_quotas(question, parse_desired_access(sys.stdin.read()))
                )
            )
        else:
            reconcile_access(question, parse_desired_access(sys.stdin.read()), holder)
    except (OSError, ProtocolError, subprocess.SubprocessError) as error:
        if step == "change":
            sys.exit(
                f"topics, ACLs and quotas are not as declared yet: {error}; run deploys/access.py "
                "again when the cluster is healthy"
            )
        print(json.dumps({"problem": str(error)}))


if __name__ == "__main__":
    main(json.loads(sys.argv[1]), *sys.argv[2:])
