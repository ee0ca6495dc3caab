"""Tests that all brokers can replicate from each other, before real partitions are moved."""

from __future__ import annotations

import time
from collections.abc import Iterator
from dataclasses import replace
from functools import partial

import gevent

from strongbox.protocol.bootstrap import TRIED
from strongbox.protocol.kafka_api import (
    CREATE_TOPICS,
    DELAY,
    Api,
    Ask,
    FrameError,
    describe_cluster,
    metadata,
    refusal,
)
from strongbox.roles.moves import admin_client
from strongbox.roles.moves.admin_client import Relay, look
from strongbox.roles.moves.executor import patiently
from strongbox.roles.moves.move_assessment import Wanted
from strongbox.roles.moves.plan import Name

_TIMEOUT_MS = 20_000
_TRY_S, _GOES_S = 60.0, 10.0  # an empty partition replicates in a moment
_NEVER = 73  # a Kafka error code
# Request versions that Kafka 2.4 supports.
_CREATE = replace(CREATE_TOPICS, version=5)
_DELETE = Api(
    20, 4, "names:[string] timeout_ms:int32", f"{DELAY} items:[name:string error:int16]",
    flexible=True,
)  # fmt: skip


def reach(relay: Relay, wanted: Wanted) -> Iterator[str]:
    """Have every broker replicate an empty test partition from every other broker.

    :raises FrameError: naming the brokers that cannot reach each other.
    """
    observed = patiently(partial(look, relay))
    ask, addresses, ids = (
        relay.to(observed.controller),
        observed.addresses,
        sorted(observed.addresses),
    )
    _take_out(ask, *observed.tries)
    topic = f"{TRIED}{time.time():.0f}"
    _delete(ask, topic)  # only to test that topic deletion is enabled
    placed = [(at, [id_]) for at, id_ in enumerate(ids)]
    for item in _CREATE(ask, [(topic, -1, -1, placed, [])], _TIMEOUT_MS, False)["items"]:
        if problem := refusal(item, f" for topic {topic}"):
            raise problem
    # The first replica leads each partition; all other brokers fetch from it.
    goal = {Name(topic, at): (id_, *({*ids} - {id_})) for at, id_ in enumerate(ids)}
    patiently(lambda: admin_client.reassign(ask, goal))
    deadline = time.monotonic() + _TRY_S
    while unreachable := _apart(ask, topic, ids):
        if time.monotonic() > deadline:
            raise FrameError(
                "; ".join(
                    f"{wanted.called(others)} cannot reach {addresses[id_]}"
                    for id_, others in unreachable.items()
                )
                + ": check DNS and the firewall on these brokers, and run again"
            )
        gevent.sleep(1)
    _take_out(ask, topic)
    yield "all brokers reach each other"


def _take_out(ask: Ask, *topics: str) -> None:
    """Cancel the topics' reassignments and delete the topics, waiting briefly until they are gone.

    Kafka may delete them only later, when one of their brokers comes back.
    """
    deadline = time.monotonic() + _GOES_S
    while time.monotonic() < deadline:
        remaining = metadata(ask(describe_cluster(topics))).partitions
        if not remaining:
            return
        # Kafka does not delete a topic while it is being reassigned.
        admin_client.reassign(ask, {Name(item.topic, item.number): None for item in remaining})
        _delete(ask, *topics)
        gevent.sleep(1)


def _delete(ask: Ask, *topics: str) -> None:
    if any(item["error"] == _NEVER for item in _DELETE(ask, topics, _TIMEOUT_MS)["items"]):
        raise FrameError(
            "the connectivity test needs a temporary topic, but topic deletion is disabled: set "
            "delete.topic.enable=true on the old brokers, restart them, and run again"
        )


def _apart(ask: Ask, topic: str, ids: list[int]) -> dict[int, list[int]]:
    """Return, by leader, the brokers that are not in the ISR of its test partition."""
    isr_by_partition = {
        item.number: item.isr for item in metadata(ask(describe_cluster([topic]))).partitions
    }
    missing = {id_: sorted({*ids} - {*isr_by_partition.get(at, ())}) for at, id_ in enumerate(ids)}
    return {id_: others for id_, others in missing.items() if others}
