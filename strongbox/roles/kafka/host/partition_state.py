"""Reports the leader and ISR of every partition, or tests whether a broker is in sync.

Runs on hosts, as root: ``python3 -I -c THIS QUESTION [in|out]``, see `engine.bundler`. It
takes a few hundredths of a second, where Kafka's own tools start a JVM. QUESTION is JSON, see
`roles.kafka.shell_commands.build_broker_connection_json`.

Prints one line of JSON: ``controller`` (None while there is none) and ``partitions``, each with
topic, number, leader (None while offline), replicas, ISR, the topic's own ``min.insync.replicas``
(None if unset) and the effective one; or ``problem``, if no broker answered. ``racks`` lists the ID
and rack of each live broker. Long output is compressed, see `encode_as_compressed_json`.

With ``in`` it prints nothing, and succeeds if this host's broker itself reports that it is in the
ISR of all its partitions. With ``out`` it succeeds if a broker reports that this one is in no ISR.
"""

from __future__ import annotations

import base64
import json
import sys
import time
import zlib
from contextlib import suppress
from typing import Any

from strongbox.protocol.any_server_query import (
    Transport,
    fetch_cluster_metadata,
    fetch_quorum,
    query_any_server,
)
from strongbox.protocol.kafka_api import (
    MIN_ISR,
    OF_TOPIC,
    TOPIC,
    UNKNOWN_TOPIC,
    ClusterMetadata,
    ProtocolError,
    describe_configs_request,
    parse_configs_by_resource,
)

_TOPICS_PER_REQUEST = 500
_PAUSE_S = 0.5
_PLAIN_BYTES = 64 << 10
_CATCH_UP_ATTEMPTS = 10  # all brokers lag briefly after the active controller changes


def limit_to_caught_up_brokers(question: dict[str, Any]) -> dict[str, Any]:
    """Return the query with its servers limited to brokers that have caught up with the metadata
    log.

    A broker that has lost the controllers keeps serving, and answers with stale metadata
    (KAFKA-20025). So the controllers are asked directly: brokers in ZooKeeper mode do not forward
    that request.

    :raises OSError: if no reachable broker has caught up.
    """
    if not question["quorum"]:
        return question
    for _ in range(_CATCH_UP_ATTEMPTS):
        cluster_metadata = query_any_server(question, fetch_cluster_metadata)
        quorum = query_any_server(question | {"servers": question["quorum"]}, fetch_quorum)
        caught_up = [
            server
            for node, server in cluster_metadata.brokers.items()
            # In an adopted cluster, a broker may also be a controller.
            if quorum.is_node_caught_up(node, False) or quorum.is_node_caught_up(node, True)
        ]
        if servers := [server for server in question["servers"] if server in caught_up]:
            return question | {"servers": servers}
        time.sleep(_PAUSE_S)
    raise OSError(
        "no reachable broker has caught up with the metadata log (the brokers may still be "
        "starting, or cannot reach the controllers)"
    )


def describe_partition_state(ask: Transport) -> dict[str, Any]:
    """Return the controller, the partitions and the racks of the live brokers."""
    meta = fetch_cluster_metadata(ask)
    min_isr_of = fetch_min_isr(ask, sorted({item.topic for item in meta.partitions}))
    return {
        "controller": meta.controller if meta.controller >= 0 else None,
        "partitions": [
            [item.topic, item.number, item.leader if item.leader >= 0 else None, item.replicas,
             item.isr, *min_isr_of[item.topic]]
            for item in meta.partitions
            if item.topic in min_isr_of
        ],
        "racks": [(broker, meta.racks.get(broker, "")) for broker in meta.brokers],
    }  # fmt: skip


def encode_as_compressed_json(answer: dict[str, Any]) -> str:
    """Return the result as one line of JSON, compressed if long, as it can reach megabytes."""
    text = json.dumps(answer)
    if len(text) <= _PLAIN_BYTES:
        return text
    return json.dumps({"zlib": base64.b64encode(zlib.compress(text.encode(), 4)).decode()})


def fetch_min_isr(ask: Transport, topics: list[str]) -> dict[str, tuple[int | None, int]]:
    """Return each topic's own min.insync.replicas (None if unset) and the effective value.

    Topics that were deleted meanwhile are omitted.
    """
    by_topic = {}
    # A broker reads each topic's settings from ZooKeeper before it answers.
    for first in range(0, len(topics), _TOPICS_PER_REQUEST):
        batch = topics[first : first + _TOPICS_PER_REQUEST]
        answer = parse_configs_by_resource(
            ask(describe_configs_request(TOPIC, *batch, setting=MIN_ISR))
        )
        for topic, settings in answer.items():
            if isinstance(settings, ProtocolError):
                if settings.code == UNKNOWN_TOPIC:
                    continue
                raise settings
            (setting,) = settings
            effective = int(setting.value or 0)
            by_topic[topic] = effective if setting.source == OF_TOPIC else None, effective
    return by_topic


def is_broker_in_sync(known: ClusterMetadata, broker: int) -> bool:
    """Return whether the broker is live and in the ISR of all its partitions."""
    return broker in known.brokers and all(
        broker in item.isr for item in known.partitions if broker in item.replicas
    )


def is_out_of_all_isrs(known: ClusterMetadata, broker: int) -> bool:
    """Return whether no partition counts the broker as in sync; see `plan.find_isr_memberships`."""
    return not any(broker in (item.isr or item.replicas) for item in known.partitions)


def check_isr_membership_once(question: dict[str, Any], until: str) -> bool:
    """Test once whether the broker is in all its ISRs (``in``) or in none (``out``).

    Sleeps briefly before returning False, so that callers can loop.
    """
    condition = {"in": is_broker_in_sync, "out": is_out_of_all_isrs}[until]
    if until == "in":
        # Ask only this broker: the others may not have noticed yet that it was down.
        question = question | {"servers": question["servers"][:1]}
    with suppress(OSError):
        if condition(
            query_any_server(limit_to_caught_up_brokers(question), fetch_cluster_metadata),
            question["broker"],
        ):
            return True
    time.sleep(_PAUSE_S)
    return False


def main(question: dict[str, Any], until: str = "") -> None:
    if until:
        sys.exit(not check_isr_membership_once(question, until))
    try:
        print(
            encode_as_compressed_json(
                query_any_server(limit_to_caught_up_brokers(question), describe_partition_state)
            )
        )
    except OSError as error:
        print(json.dumps({"problem": str(error)}))


if __name__ == "__main__":
    main(json.loads(sys.argv[1]), *sys.argv[2:])
