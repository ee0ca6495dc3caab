"""The program with which earlier releases queried and changed the KRaft quorum. Runs on hosts."""

from __future__ import annotations

import json
import sys
from dataclasses import asdict
from typing import Any

from strongbox.engine.host.probe_helpers import CallError
from strongbox.services.host.quorum_admin import (
    QuorumClient,
    apply_cluster_min_isr,
    fetch_cluster_id,
    make_quorum_dynamic,
    observe_quorum,
    poll_node_caught_up,
    remove_from_voters,
    require_kafka_4_4_controllers,
    unregister_departed,
)


def probe_quorum_state(question: dict[str, Any]) -> dict[str, Any]:
    return asdict(observe_quorum(QuorumClient.of(question)))


def main(question: dict[str, Any], step: str) -> None:
    client = QuorumClient.of(question)
    word, bracket, ids = step.partition("[")
    changes = {"": remove_from_voters, "upgraded ": require_kafka_4_4_controllers,
               "forget ": unregister_departed}  # fmt: skip
    try:
        if step == "look":
            print(json.dumps(probe_quorum_state(question)))
        elif step == "id":
            print(fetch_cluster_id(client))
        elif step == "open":
            make_quorum_dynamic(client)
        elif step == "in":
            sys.exit(not poll_node_caught_up(client))
        elif bracket:
            changes[word](client, json.loads(bracket + ids))
        else:
            apply_cluster_min_isr(client, int(step))
    except CallError as error:
        sys.exit(str(error))


if __name__ == "__main__":
    main(json.loads(sys.argv[1]), sys.argv[2])
