"""Plans restart batches for a large cluster, and measures the answer that a host sends for it.

    python -m bench.batches_plan [--brokers 300] [--partitions 100000]

Needs no lab. Each partition has a replica in each of three racks. Prints CPU time in Markdown.
"""

from __future__ import annotations

import json
import random
import time

from bench.figures import options, table
from strongbox.engine.call_codec import decode_reply
from strongbox.engine.host.probe_dispatcher import to_json_value
from strongbox.roles.kafka.facts import build_cluster_report
from strongbox.roles.kafka.host.partition_state import (
    ReportedCluster,
    ReportedPartition,
    ReportedTopic,
    read_partition_state,
)
from strongbox.roles.kafka.replica_placement_analysis import (
    explain_unsafe_restart_batch,
    find_restart_batch_conflicts,
)
from strongbox.services.restart_batches import ReplicaPlacement
from strongbox.services.restart_order import TurnCandidate, plan_restart_batches


def main() -> None:
    asked = options(__doc__, brokers=300, partitions=100_000)
    chance = random.Random(1)
    ids = {f"kafka{number}": number for number in range(asked.brokers)}
    topics = []
    for number in range(asked.partitions):
        on = [chance.randrange(rack, asked.brokers, 3) for rack in chance.sample(range(3), 3)]
        if number % 50 == 0:
            topics.append(ReportedTopic(f"payments.events.{number // 50}", None, 2, []))
        topics[-1].partitions.append(ReportedPartition(number % 50, on[0], on, on))
    marks = [("", time.process_time())]

    def done(step: str) -> None:
        marks.append((step, time.process_time()))

    line = json.dumps({"answer": ReportedCluster(0, topics, {})}, default=to_json_value)
    done("Encode the answer, on a broker")
    found = build_cluster_report(decode_reply(read_partition_state, line)).partitions or ()
    done("Read the answer")
    placement = ReplicaPlacement(find_restart_batch_conflicts(found, ids, 2), leader="kafka0")
    batches = plan_restart_batches(map(TurnCandidate, ids), placement, asked.brokers // 2)
    done(f"Plan {len(batches)} batches, without rack labels")
    if refusal := explain_unsafe_restart_batch(found, {name: ids[name] for name in batches[0]}, 2):
        raise SystemExit(refusal)
    done("Check one batch")
    rows = [(step, f"{end - marks[at][1]:.1f} s") for at, (step, end) in enumerate(marks[1:])]
    print(table(("Step", "CPU time"), rows))
    print(f"\nThe answer has {len(line) / 1e6:.1f} MB.")


if __name__ == "__main__":
    main()
