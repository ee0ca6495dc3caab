"""Compares Kafka's topics, ACLs and quotas with the declaration, and applies the differences.

Runs on a broker, as root: ``python3 -I -c THIS QUESTION look|compare|change HOLDER``, see
`engine.bundler`. QUESTION says how to connect to the brokers, see `protocol.bootstrap`.
The desired state comes on stdin, as `roles.access.plan.Wanted.sent` serializes it.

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

from strongbox.protocol.bootstrap import Ask, cluster, first_answer, identified
from strongbox.protocol.kafka_api import (
    OF_TOPIC,
    TOPIC,
    UNKNOWN_TOPIC,
    FrameError,
    acls,
    configs_of,
    describe_acls,
    describe_configs,
    users,
)
from strongbox.roles.access.acl_format import changed, entity_name, spoken
from strongbox.roles.access.plan import (
    INTERNAL,
    Changes,
    Existing,
    InForce,
    Wanted,
    lasts_s,
    of_untouched,
    other_replicas,
    plan,
    received,
    refusals,
    undeclared,
)
from strongbox.roles.access.requests import (
    RefusedChange,
    Step,
    more_partitions,
    new_acls,
    new_quotas,
    new_topics,
    no_acls,
    no_topics,
    quotas,
    topic_settings,
)

# Limits per request: items, and metadata records that the controller writes for them. It accepts
# 10,000 records: one for each topic, and one for each of its partitions and properties.
_AT_ONCE, _LINES = 200, 9_000
_BY_DEFAULT = 100  # assumed for a topic that declares none; above the brokers' default
_SETTLES_S, _PAUSE_S = 60.0, 0.2
_TOO_FAST = 89
_REFILLS_S = 5  # lets the mutation quota refill, so that Kafka accepts more than one item
# Retriable errors: a timeout, the controller has moved, the topic is being reassigned, the mutation
# quota is exceeded, or the change is applied and the broker's metadata is stale.
_PASSING = {UNKNOWN_TOPIC, 7, 36, 37, 41, 60, _TOO_FAST}
Item = TypeVar("Item")


def look(topics: Sequence[str], ask: Ask) -> InForce:
    """Fetch the cluster's topics, ACLs and quotas from a broker. Internal topics are left out.

    :param topics: the topics whose configuration is fetched too.
    """
    metadata = cluster(ask)
    replicas: dict[str, list[list[int]]] = {}
    for item in sorted(metadata.partitions, key=lambda item: item.number):
        if item.topic not in INTERNAL:
            replicas.setdefault(item.topic, []).append(item.replicas)
    existing = {name: Existing(copies) for name, copies in replicas.items()}
    for batch in batches([name for name in topics if name in existing]):
        for name, settings in configs_of(ask(describe_configs(TOPIC, *batch))).items():
            if not isinstance(settings, FrameError):
                overrides = {
                    item.name: item.value or "" for item in settings if item.source == OF_TOPIC
                }
                existing[name] = Existing(replicas[name], overrides)
            elif settings.code == UNKNOWN_TOPIC:
                del existing[name]
            else:
                raise settings
    return InForce(
        existing,
        frozenset(acls(ask(describe_acls()))),
        quotas(ask),
        metadata.brokers.get(metadata.controller, ""),
    )


def batches(
    items: Iterable[Item], lines: Callable[[Item], int] = lambda _: 1
) -> Iterator[list[Item]]:
    """Split items into batches that each fit into one admin request.

    Kafka responds only after it has applied a whole request, and rejects one that is too large.

    :param lines: returns how many metadata records an item needs, out of `_LINES`.
    """
    batch: list[Item] = []
    remaining = _LINES
    for item in items:
        if len(batch) == _AT_ONCE or (batch and lines(item) > remaining):
            yield batch
            batch, remaining = [], _LINES
        batch.append(item)
        remaining -= lines(item)
    if batch:
        yield batch


def steps(found: InForce, changes: Changes, dry: bool) -> Iterator[Step]:
    """Yield the admin requests that apply *changes*, in a safe order.

    Deletions follow the additions that replace them. New partitions come late, because Kafka may
    reject them for hours while it reassigns a topic.

    :param dry: yield only the requests that Kafka can validate without applying them.
    """
    for quotas_ in batches(changes.quotas.items()):
        yield new_quotas(dict(quotas_), dry)
    for settings in batches(changes.settings.items(), lambda item: len(item[1])):
        yield topic_settings(dict(settings), dry)
    # A topic that is too large for one request gets its remaining partitions in a later attempt.
    new = {
        name: item._replace(partitions=min(item.partitions, _LINES - len(item.settings) - 1))
        for name, item in changes.topics.items()
    }
    for topics in batches(
        new.items(), lambda item: 1 + (item[1].partitions or _BY_DEFAULT) + len(item[1].settings)
    ):
        yield new_topics(dict(topics), dry)
    if not dry:
        # Kafka applies one request's ACLs in any order, and an ALLOW ACL must never exist without
        # the DENY ACLs that restrict it.
        for allows in (False, True):
            yield from map(new_acls, batches(i for i in changes.acls if i.allows is allows))
        for allows in (True, False):
            yield from map(no_acls, batches(i for i in changes.old_acls if i.allows is allows))
    current_counts = {name: len(found.topics[name].replicas) for name in changes.partitions}
    new_counts = {
        name: min(count, current_counts[name] + _LINES)
        for name, count in changes.partitions.items()
    }
    for partitions in batches(new_counts.items(), lambda item: item[1] - current_counts[item[0]]):
        yield more_partitions(dict(partitions), dry)
    if not dry:
        yield from map(no_topics, batches(changes.old_topics))


def send(
    question: dict[str, Any], found: InForce, changes: Changes, dry: bool, holder: str = ""
) -> tuple[list[RefusedChange], float]:
    """Send the changes to the controller. Return the rejected ones and the throttle time in
    seconds.

    Stops at the first rejected request; a dry run continues unless it is throttled. Exits if the
    lock holder, the process *holder*, has ended, because the next run may have another declaration.
    """
    if not found.controller:
        raise FrameError(
            "there is no active controller (the KRaft controllers or ZooKeeper may be down)"
        )
    refused: list[RefusedChange] = []
    delay_s = 0.0
    with identified(question)(found.controller) as ask:
        for step in steps(found, changes, dry):
            if not Path("/proc", holder).exists():
                sys.exit(
                    "the run that started this change has ended: run deploys/access.py again to "
                    "finish it"
                )
            time.sleep(delay_s)
            rejected, delay_s = step.take(ask)
            refused += rejected
            if (refused and not dry) or any(item.code == _TOO_FAST for item in rejected):
                break
    return refused, delay_s


def lasting(refused: Iterable[RefusedChange]) -> list[str]:
    """Return the messages of the rejected changes for which a retry would not help."""
    return [str(item) for item in refused if item.code not in _PASSING]


def compare(question: dict[str, Any], wanted: Wanted) -> dict[str, Any]:
    """Return the pending changes, those that Kafka would reject, and the unchanged and undeclared
    items.

    The keys are the fields of `roles.access.operations.Compared`.
    """
    state = first_answer(question, partial(look, [*wanted.topics]))
    changes = plan(state, wanted)
    refused = refusals(state, wanted)
    if not refused and (changes.topics or changes.partitions or changes.settings or changes.quotas):
        refused = lasting(send(question, state, changes, dry=True)[0])
    others = {
        "topics": sorted(state.topics.keys() - wanted.topics.keys() - wanted.delete),
        "rights": sorted(
            f"{name}: {text}"
            for name, texts in spoken(undeclared(state, wanted) - {*changes.old_acls}).items()
            for text in texts
        ),
        "quotas": [] if "quotas" in wanted.complete else sorted(
            entity_name(entity)
            for entity in state.quotas.keys() - wanted.quotas.keys()
            if not of_untouched(entity, wanted)
        ),
    }  # fmt: skip
    changing = changes.settings.keys() | changes.partitions.keys()
    kept = {
        "topics": len(state.topics.keys() & (wanted.topics.keys() - changing)),
        "rights": len(state.acls & wanted.acls),
        "quotas": len(state.quotas.keys() & (wanted.quotas.keys() - changes.quotas.keys())),
    }
    return {
        "changes": changed(changes, state), "refused": refused, "kept": kept, "others": others,
        "lasts_s": lasts_s(state, wanted, changes),
        "replicas": other_replicas(state, wanted),
        "absent": sorted(wanted.delete - state.topics.keys()),
    }  # fmt: skip


def change(question: dict[str, Any], wanted: Wanted, holder: str = "") -> None:
    """Apply changes until Kafka has the desired state. Exit if Kafka rejects one permanently.

    :raises OSError, FrameError: if there has been no progress for a minute.
    """
    changes = before = None
    deadline = time.monotonic() + _SETTLES_S
    while True:
        problem: Exception
        try:
            current = first_answer(question, partial(look, [*wanted.topics]))
            changes = plan(current, wanted)
            if not changes:
                return
            refused, delay_s = send(question, current, changes, False, holder)
            if lines := lasting(refused):
                sys.exit("\n".join(lines))
            if any(item.code == _TOO_FAST for item in refused):
                time.sleep(delay_s + _REFILLS_S)
                before = None
                continue
            reason = f" ({refused[0]})" if refused else ""
            problem = FrameError(
                f"not in force after a minute: {changed(changes, current)[0]}{reason}"
            )
        except (OSError, FrameError) as error:
            # A broker that has just lost its last topic reports that it does not know the cluster.
            problem = error
        # Sending many changes takes minutes, so the timeout restarts after any progress.
        if changes != before:
            before, deadline = changes, time.monotonic() + _SETTLES_S
        elif time.monotonic() > deadline:
            raise problem
        time.sleep(_PAUSE_S)


def in_force(ask: Ask) -> dict[str, Any]:
    """Fetch all ACLs, quotas and SCRAM user names from a broker."""
    return {
        "rights": [*acls(ask(describe_acls()))],
        "quotas": [*quotas(ask).items()],
        "logins": sorted(users(ask)),
    }


def main(question: dict[str, Any], step: str, holder: str) -> None:
    try:
        if step == "look":
            print(json.dumps(first_answer(question, in_force)))
        elif step == "compare":
            print(json.dumps(compare(question, received(sys.stdin.read()))))
        else:
            change(question, received(sys.stdin.read()), holder)
    except (OSError, FrameError, subprocess.SubprocessError) as error:
        if step == "change":
            sys.exit(
                f"topics, ACLs and quotas are not as declared yet: {error}; run deploys/access.py "
                "again when the cluster is healthy"
            )
        print(json.dumps({"problem": str(error)}))


if __name__ == "__main__":
    main(json.loads(sys.argv[1]), *sys.argv[2:])
