"""Compares topics, rights and quotas with what is declared, and makes them so.

Runs on a broker, as root: ``python3 -I -c THIS QUESTION look|compare|change HOLDER``, see
`roles.common.programs`. The question is that of `roles.common.brokers`; what is declared comes on
stdin, as `roles.access.plan.Wanted.sent` makes it.

``look`` prints what is in force, ``compare`` what would change, each as a line of JSON. With
``change`` it prints nothing, and succeeds once this broker says that all is as declared. Each time
Kafka is asked what there is, so a request that was carried out only in part, or by somebody else,
leaves nothing behind.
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
from strongbox.roles.access.words import changed, entity_name, spoken
from strongbox.roles.common.brokers import Ask, cluster, first_answer, identified
from strongbox.roles.common.frames import (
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

# Of one request: things, and lines that controllers write for them. They take 10,000: one for each
# topic, and for each of its partitions and settings.
_AT_ONCE, _LINES = 200, 9_000
_BY_DEFAULT = 100  # partitions of a topic that does not say how many: more than brokers make
_SETTLES_S, _PAUSE_S = 60.0, 0.2
_TOO_FAST = 89
_REFILLS_S = 5  # so that Kafka then takes more than one thing
# Errors that may pass: it took too long, the controller has moved, the topic is being reassigned,
# there were too many changes at once, or all is done and the broker has not heard of it yet.
_PASSING = {UNKNOWN_TOPIC, 7, 36, 37, 41, 60, _TOO_FAST}
Item = TypeVar("Item")


def look(topics: Sequence[str], ask: Ask) -> InForce:
    """:param topics: whose settings matter."""
    known = cluster(ask)
    replicas: dict[str, list[list[int]]] = {}
    for item in sorted(known.partitions, key=lambda item: item.number):
        if item.topic not in INTERNAL:
            replicas.setdefault(item.topic, []).append(item.replicas)
    there = {name: Existing(copies) for name, copies in replicas.items()}
    for some in batches([name for name in topics if name in there]):
        for name, settings in configs_of(ask(describe_configs(TOPIC, *some))).items():
            if not isinstance(settings, FrameError):
                own = {item.name: item.value or "" for item in settings if item.source == OF_TOPIC}
                there[name] = Existing(replicas[name], own)
            elif settings.code == UNKNOWN_TOPIC:
                del there[name]
            else:
                raise settings
    return InForce(
        there,
        frozenset(acls(ask(describe_acls()))),
        quotas(ask),
        known.brokers.get(known.controller, ""),
    )


def batches(
    items: Iterable[Item], lines: Callable[[Item], int] = lambda _: 1
) -> Iterator[list[Item]]:
    """Kafka answers no request before it has done all of it, and refuses one that is too large.

    :param lines: how many of `_LINES` an item takes.
    """
    some: list[Item] = []
    left = _LINES
    for item in items:
        if len(some) == _AT_ONCE or (some and lines(item) > left):
            yield some
            some, left = [], _LINES
        some.append(item)
        left -= lines(item)
    if some:
        yield some


def steps(found: InForce, changes: Changes, dry: bool) -> Iterator[Step]:
    """What takes something away comes after what replaces it, and more partitions late: Kafka may
    refuse them for hours while it moves a topic.

    :param dry: only what Kafka can try without doing it.
    """
    for quotas_ in batches(changes.quotas.items()):
        yield new_quotas(dict(quotas_), dry)
    for settings in batches(changes.settings.items(), lambda item: len(item[1])):
        yield topic_settings(dict(settings), dry)
    # What is too large for one request has the rest of its partitions later.
    new = {
        name: item._replace(partitions=min(item.partitions, _LINES - len(item.settings) - 1))
        for name, item in changes.topics.items()
    }
    for topics in batches(
        new.items(), lambda item: 1 + (item[1].partitions or _BY_DEFAULT) + len(item[1].settings)
    ):
        yield new_topics(dict(topics), dry)
    if not dry:
        # Within one request Kafka has an order of its own, and a right must not precede its
        # exceptions, nor outlive them.
        for allows in (False, True):
            yield from map(new_acls, batches(i for i in changes.acls if i.allows is allows))
        for allows in (True, False):
            yield from map(no_acls, batches(i for i in changes.old_acls if i.allows is allows))
    there = {name: len(found.topics[name].replicas) for name in changes.partitions}
    more = {name: min(count, there[name] + _LINES) for name, count in changes.partitions.items()}
    for partitions in batches(more.items(), lambda item: item[1] - there[item[0]]):
        yield more_partitions(dict(partitions), dry)
    if not dry:
        yield from map(no_topics, batches(changes.old_topics))


def send(
    question: dict[str, Any], found: InForce, changes: Changes, dry: bool, holder: str = ""
) -> tuple[list[RefusedChange], float]:
    """What Kafka refuses, and for how many seconds it takes nothing more.

    Once something was refused no step follows, but in a dry run. Nor does one when the process
    *holder* has ended: the next run may have another declaration.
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
            some, delay_s = step.take(ask)
            refused += some
            if (refused and not dry) or any(item.code == _TOO_FAST for item in some):
                break
    return refused, delay_s


def lasting(refused: Iterable[RefusedChange]) -> list[str]:
    """What Kafka would refuse tomorrow, too."""
    return [str(item) for item in refused if item.code not in _PASSING]


def compare(question: dict[str, Any], wanted: Wanted) -> dict[str, Any]:
    """What would change, what cannot, and how much of what is there is declared, and is not."""
    found = first_answer(question, partial(look, [*wanted.topics]))
    changes = plan(found, wanted)
    refused = refusals(found, wanted)
    if not refused and (changes.topics or changes.partitions or changes.settings or changes.quotas):
        refused = lasting(send(question, found, changes, dry=True)[0])
    others = {
        "topics": sorted(found.topics.keys() - wanted.topics.keys() - wanted.delete),
        "rights": sorted(
            f"{name}: {text}"
            for name, said in spoken(undeclared(found, wanted) - {*changes.old_acls}).items()
            for text in said
        ),
        "quotas": [] if "quotas" in wanted.complete else sorted(
            entity_name(entity)
            for entity in found.quotas.keys() - wanted.quotas.keys()
            if not of_untouched(entity, wanted)
        ),
    }  # fmt: skip
    changing = changes.settings.keys() | changes.partitions.keys()
    kept = {
        "topics": len(found.topics.keys() & (wanted.topics.keys() - changing)),
        "rights": len(found.acls & wanted.acls),
        "quotas": len(found.quotas.keys() & (wanted.quotas.keys() - changes.quotas.keys())),
    }
    return {
        "changes": changed(changes, found), "refused": refused, "kept": kept, "others": others,
        "lasts_s": lasts_s(found, wanted, changes),
        "replicas": other_replicas(found, wanted),
        "absent": sorted(wanted.delete - found.topics.keys()),
    }  # fmt: skip


def change(question: dict[str, Any], wanted: Wanted, holder: str = "") -> None:
    """:raises OSError, FrameError: when Kafka refuses, or nothing comes of what it took."""
    changes = before = None
    ends = time.monotonic() + _SETTLES_S
    while True:
        problem: Exception
        try:
            found = first_answer(question, partial(look, [*wanted.topics]))
            changes = plan(found, wanted)
            if not changes:
                return
            refused, delay_s = send(question, found, changes, False, holder)
            if lines := lasting(refused):
                sys.exit("\n".join(lines))
            if any(item.code == _TOO_FAST for item in refused):
                time.sleep(delay_s + _REFILLS_S)
                before = None
                continue
            why = f" ({refused[0]})" if refused else ""
            problem = FrameError(f"not in force after a minute: {changed(changes, found)[0]}{why}")
        except (OSError, FrameError) as error:
            # A broker that has just lost its last topic says that it does not know the cluster.
            problem = error
        # Many changes take minutes to send, so the time begins after that.
        if changes != before:
            before, ends = changes, time.monotonic() + _SETTLES_S
        elif time.monotonic() > ends:
            raise problem
        time.sleep(_PAUSE_S)


def in_force(ask: Ask) -> dict[str, Any]:
    """Rights, quotas and passwords, by who has them."""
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
