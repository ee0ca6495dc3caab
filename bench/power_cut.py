"""Measures the acknowledged records lost when all hosts lose power, and the periodic flush's cost.

python -m bench.power_cut [--controllers 0] [--rounds 5] [--records 20000]

Creates a lab of guests: one broker, and one ZooKeeper server or, with --controllers 1, a KRaft
controller. Compares a topic with strongbox's default to one with Kafka's, which leaves flushing to
the kernel. Prints two Markdown tables.
"""

from __future__ import annotations

import json
import subprocess
import sys
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path

from bench.acknowledged import PARTITIONS
from bench.figures import options, table
from bench.own_lab import OwnLab, measure_in_turns
from lab import lifecycle
from lab.consoles import format_fingerprint_option
from lab.state import PROJECT

BROKER, _CLIENT = "kafka1", "admin/librdkafka.properties"
#: The options with which each topic is created.
TOPICS = {"flushed": "", "unflushed": f"--config flush.ms={2**63 - 1}"}
# Longer than the kernel keeps written data in memory, so that the whole window shows.
_BEFORE_S, _AFTER_S = 70, 20


def create_topics(own: OwnLab, suffix: str) -> list[str]:
    for name, config in TOPICS.items():
        create = f"topics --create --topic {name}-{suffix} --partitions {PARTITIONS} {config}"
        own.ssh(BROKER, f"kafka-cli {create}")
    return [f"{name}-{suffix}" for name in TOPICS]


def cut_power(own: OwnLab, topics: list[str]) -> list[tuple[object, ...]]:
    """Cut all hosts' power under load, bring them back, and return a row for each topic."""
    hosts = [host.name for host in own.lab.hosts()]
    with tempfile.TemporaryDirectory() as folder, ThreadPoolExecutor() as pool:
        stop, properties = Path(folder, "stop"), own.lab.clients / _CLIENT
        clients = [sys.executable, "-m", "bench.acknowledged", str(properties), str(stop), *topics]
        with subprocess.Popen(
            [sys.executable, "-m", "lab", "exec", "--", *clients],
            cwd=PROJECT, env=own.environment(), stdout=subprocess.PIPE, text=True,
        ) as running:  # fmt: skip
            assert running.stdout
            try:
                if not running.stdout.readline():
                    raise SystemExit("the producers could not send")
                time.sleep(_BEFORE_S)
                [*pool.map(partial(own.run, "-m", "lab", "cut"), hosts)]
                for host in hosts:
                    own.run("-m", "lab", "start", host)
                driver = lifecycle.driver(own.lab)
                consoles = {host.name: driver.console(host) for host in own.lab.hosts()}
                unlock = ("deploys/unlock.py", *format_fingerprint_option(consoles))
                own.run("-m", "pyinfra", "-y", "inventories/lab.py", *unlock)
                time.sleep(_AFTER_S)
            finally:
                stop.touch()
            found = json.loads(running.stdout.read())
    return [(topic, *outcome.values()) for topic, outcome in found.items()]


def throughput(own: OwnLab, topics: list[str], rounds: int, records: int) -> str:
    def measure(topic: str) -> dict[str, float]:
        own.ssh(BROKER, "sync")  # neither topic pays for what the other left in memory
        output = own.run(
            "-m", "lab", "exec", "--", sys.executable, "-m", "lab.load", "--topic", topic,
            "--client", str(own.lab.clients / _CLIENT), "--partitions", str(PARTITIONS),
            "--messages", str(records), "--size", "1024",
        )  # fmt: skip
        return {"messages/s (1 KiB, acks=all)": json.loads(output)["messages_per_second"]}

    measure(topics[0])  # Java compiles what runs often
    return measure_in_turns("topic", topics, rounds, measure)


def main() -> None:
    asked = options(__doc__, controllers=0, rounds=5, records=20_000)
    own = OwnLab("powercut")
    metadata = ["--controllers", "1"] if asked.controllers else ["--zookeepers", "1"]
    with own.up("--driver", "uml", "--brokers", "1", *metadata):
        topics = create_topics(own, "records")
        heads = "topic", "acknowledged", "lost", "seconds lost", "producer resumed", "its errors"
        print(table(heads, cut_power(own, topics)), flush=True)
        print(throughput(own, topics, asked.rounds, asked.records))


if __name__ == "__main__":
    main()
