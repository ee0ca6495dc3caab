"""Tests that all brokers can replicate from each other, before real partitions are moved."""

from __future__ import annotations

import time
from collections.abc import Iterator
from functools import partial

import gevent

from strongbox.protocol.any_server_query import REACH_TOPIC_PREFIX
from strongbox.protocol.codec import ProtocolError
from strongbox.protocol.kafka_api import (
    CREATE_TOPICS_5,
    DELETE_TOPICS_4,
    Transport,
    metadata_request,
    parse_metadata,
    response_error,
)
from strongbox.protocol.polling import poll
from strongbox.roles.moves import admin_client
from strongbox.roles.moves.admin_client import BrokerRelay, fetch_assignment
from strongbox.roles.moves.executor import retry_broker_request
from strongbox.roles.moves.plan import TopicPartition
from strongbox.roles.moves.reassignment_assessment import DesiredPlacement

_TIMEOUT_MS = 20_000
_TRY_S, _DELETE_TIMEOUT_S = 60.0, 10.0  # an empty partition replicates in a moment
_TOPIC_DELETION_DISABLED = 73  # a Kafka error code


def replicate_test_topic(relay: BrokerRelay, wanted: DesiredPlacement) -> Iterator[str]:
    """Have every broker replicate an empty test partition from every other broker.

    :raises ProtocolError: naming the brokers that cannot reach each other.
    """
    observed = retry_broker_request(partial(fetch_assignment, relay))
    ask, addresses, ids = (
        relay.transport_to(observed.controller),
        observed.addresses,
        sorted(observed.addresses),
    )
    _clean_up_test_topics(ask, *observed.tries)
    topic = f"{REACH_TOPIC_PREFIX}{time.time():.0f}"
    _request_topic_deletion(ask, topic)  # only to test that topic deletion is enabled
    placed = [(at, [id_]) for at, id_ in enumerate(ids)]
    for item in CREATE_TOPICS_5(ask, [(topic, -1, -1, placed, [])], _TIMEOUT_MS, False)["items"]:
        if problem := response_error(item, f" for topic {topic}"):
            raise problem
    # The first replica leads each partition; all other brokers fetch from it.
    goal = {TopicPartition(topic, at): (id_, *({*ids} - {id_})) for at, id_ in enumerate(ids)}
    retry_broker_request(lambda: admin_client.alter_reassignments(ask, goal))
    for _ in poll(_TRY_S, 1, gevent.sleep):
        if not (unreachable := _find_missing_followers(ask, topic, ids)):
            break
    else:
        raise ProtocolError(
            "; ".join(
                f"{wanted.format_broker_names(others)} cannot reach {addresses[id_]}"
                for id_, others in unreachable.items()
            )
            + ": check DNS and the firewall on these brokers, and run again"
        )
    _clean_up_test_topics(ask, topic)
    yield "all brokers reach each other"


def _clean_up_test_topics(ask: Transport, *topics: str) -> None:
    """Cancel the topics' reassignments and delete the topics, waiting briefly until they are gone.

    Kafka may delete them only later, when one of their brokers comes back.
    """
    for _ in poll(_DELETE_TIMEOUT_S, 1, gevent.sleep):
        remaining = parse_metadata(ask(metadata_request(topics))).partitions
        if not remaining:
            return
        # Kafka does not delete a topic while it is being reassigned.
        admin_client.alter_reassignments(
            ask, {TopicPartition(item.topic, item.number): None for item in remaining}
        )
        _request_topic_deletion(ask, *topics)


def _request_topic_deletion(ask: Transport, *topics: str) -> None:
    if any(
        item["error"] == _TOPIC_DELETION_DISABLED
        for item in DELETE_TOPICS_4(ask, topics, _TIMEOUT_MS)["items"]
    ):
        raise ProtocolError(
            "the connectivity test needs a temporary topic, but topic deletion is disabled: set "
            "delete.topic.enable=true on the old brokers, restart them, and run again"
        )


def _find_missing_followers(ask: Transport, topic: str, ids: list[int]) -> dict[int, list[int]]:
    """Return, by leader, the brokers that are not in the ISR of its test partition."""
    isr_by_partition = {
        item.number: item.isr for item in parse_metadata(ask(metadata_request([topic]))).partitions
    }
    missing = {id_: sorted({*ids} - {*isr_by_partition.get(at, ())}) for at, id_ in enumerate(ids)}
    return {id_: others for id_, others in missing.items() if others}
