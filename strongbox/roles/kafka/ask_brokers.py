"""Asks the cluster's brokers who leads which partition and who is in sync.

Runs on hosts, as root: ``python3 -I -c THIS QUESTION [in|out]``, see `roles.common.programs`. It
does in a few hundredths of a second what Kafka's own tools need a Java process for. The question is
JSON, see `roles.kafka.commands.question`.

Prints one line of JSON: ``controller``, None while there is none, and ``partitions``, each with
topic, number, leader (None while it is offline), replicas, in-sync replicas, the topic's own
``min.insync.replicas`` (None when it has none) and the one in force; or ``problem``, when no broker
could tell.

If any broker has a rack, ``racks`` lists the ID and rack of each live one. A long answer is
compressed, see `answer_line`.

With ``in`` it prints nothing and succeeds once this host's broker says itself that it is in sync in
all partitions that it has, with ``out`` once a broker says that no partition counts it as in sync.
"""

from __future__ import annotations

import base64
import json
import sys
import time
import zlib
from contextlib import suppress
from typing import Any

from strongbox.roles.common.brokers import Ask, active, cluster, first_answer
from strongbox.roles.common.frames import (
    MIN_ISR,
    OF_TOPIC,
    TOPIC,
    UNKNOWN_TOPIC,
    FrameError,
    Metadata,
    configs_of,
    describe_configs,
)

_AT_ONCE = 500
_PAUSE_S = 0.5
_PLAIN_BYTES = 64 << 10
_LOOKS = 10  # all brokers are behind for a moment when another controller becomes the active one


def informed(question: dict[str, Any]) -> dict[str, Any]:
    """The question, for those brokers only that have all metadata.

    One that has lost the controllers serves on, and answers from what it knew (KAFKA-20025). So
    controllers are asked, which brokers that still know ZooKeeper do not do for others.

    :raises OSError: when there is none.
    """
    if not question["quorum"]:
        return question
    for _ in range(_LOOKS):
        known = first_answer(question, cluster)
        now = first_answer(question | {"servers": question["quorum"]}, active)
        follow = [
            server
            for node, server in known.brokers.items()
            # In a cluster that somebody else installed, a broker may be a controller too.
            if now.follows(node, False) or now.follows(node, True)
        ]
        if servers := [server for server in question["servers"] if server in follow]:
            return question | {"servers": servers}
        time.sleep(_PAUSE_S)
    raise OSError(
        "no reachable broker has caught up with the metadata log (the brokers may still be "
        "starting, or cannot reach the controllers)"
    )


def describe(ask: Ask) -> dict[str, Any]:
    """Return the controller, the partitions and the racks of the live brokers."""
    known = cluster(ask)
    least = min_isr(ask, sorted({item.topic for item in known.partitions}))
    return {
        "controller": known.controller if known.controller >= 0 else None,
        "partitions": [
            [item.topic, item.number, item.leader if item.leader >= 0 else None, item.replicas,
             item.isr, *least[item.topic]]
            for item in known.partitions
            if item.topic in least
        ],
        "racks": [(broker, known.racks.get(broker, "")) for broker in known.brokers],
    }  # fmt: skip


def answer_line(answer: dict[str, Any]) -> str:
    """Return the line to print. A long one is compressed, as it could have megabytes."""
    text = json.dumps(answer)
    if len(text) <= _PLAIN_BYTES:
        return text
    return json.dumps({"zlib": base64.b64encode(zlib.compress(text.encode(), 4)).decode()})


def min_isr(ask: Ask, topics: list[str]) -> dict[str, tuple[int | None, int]]:
    """The topic's own setting and the one in force, without topics that were deleted meanwhile."""
    found = {}
    # A broker reads each topic's settings from ZooKeeper before it answers.
    for first in range(0, len(topics), _AT_ONCE):
        some = topics[first : first + _AT_ONCE]
        answer = configs_of(ask(describe_configs(TOPIC, *some, setting=MIN_ISR)))
        for topic, settings in answer.items():
            if isinstance(settings, FrameError):
                if settings.code == UNKNOWN_TOPIC:
                    continue
                raise settings
            (setting,) = settings
            least = int(setting.value or 0)
            found[topic] = least if setting.source == OF_TOPIC else None, least
    return found


def in_sync(known: Metadata, broker: int) -> bool:
    """Whether it is in sync in all partitions that it has."""
    return broker in known.brokers and all(
        broker in item.isr for item in known.partitions if broker in item.replicas
    )


def dropped(known: Metadata, broker: int) -> bool:
    """Whether no partition counts it as in sync; see `plan.counted_on`."""
    return not any(broker in (item.isr or item.replicas) for item in known.partitions)


def wait(question: dict[str, Any], until: str) -> bool:
    """Whether the wait is over; when it is not, a moment has passed."""
    is_so = {"in": in_sync, "out": dropped}[until]
    if until == "in":
        # Others may not have noticed yet that it was away.
        question = question | {"servers": question["servers"][:1]}
    with suppress(OSError):
        if is_so(first_answer(informed(question), cluster), question["broker"]):
            return True
    time.sleep(_PAUSE_S)
    return False


def main(question: dict[str, Any], until: str = "") -> None:
    if until:
        sys.exit(not wait(question, until))
    try:
        print(answer_line(first_answer(informed(question), describe)))
    except OSError as error:
        print(json.dumps({"problem": str(error)}))


if __name__ == "__main__":
    main(json.loads(sys.argv[1]), *sys.argv[2:])
