"""The application and the queries of the takeover scenario. They use kcat where it saves a JVM."""

from __future__ import annotations

import json
import re
import sys
import time
from pathlib import Path

from tests.support.scenarios.scenario import LEDGER, Scenario

_DESCRIBE = """\
import json, sys, confluent_kafka
_, file, topic = sys.argv
print(confluent_kafka.Producer(json.load(open(file))).list_topics(topic, 60).topics[topic].error)
"""


def select_client(cluster: Scenario) -> None:
    """Have the application bootstrap from the old broker, until it has switched to TLS."""
    has_switched = "switched_at" in cluster.state
    cluster.client = None if has_switched else cluster.lab.folder / "plaintext.properties"


def since_switch(cluster: Scenario) -> dict[str, float]:
    """Return the setting with which a run considers the clients since the switch to TLS."""
    return {"adopt_quiet_hours": (time.time() - cluster.state["switched_at"]) / 3600}


def append(file: Path, text: str) -> None:
    file.write_text(file.read_text() + text)


def as_admin(cluster: Scenario) -> tuple[str, str]:
    return "-F", str(cluster.lab.clients / "admin/librdkafka.properties")


def live_brokers(cluster: Scenario, *options: str) -> set[int]:
    """Return the brokers that kcat lists with these options; none if it fails."""
    result = cluster.within("kcat", "-L", "-J", *options)
    brokers = [] if result.returncode else json.loads(result.stdout)["brokers"]
    return {broker["id"] for broker in brokers}


def ledger_error(cluster: Scenario, client: dict[str, str]) -> str:
    """Return the error that a client gets for the ledger's metadata.

    Debian 12's kcat cannot log in to Kafka 4 with SCRAM.
    """
    file = cluster.lab.folder / "client.json"
    file.touch(0o600)
    file.write_text(json.dumps(client))
    result = cluster.within(sys.executable, "-c", _DESCRIBE, str(file), LEDGER)
    assert result.returncode == 0, result.stderr
    return result.stdout


def assert_placement(cluster: Scenario, leader: int, replicas: set[int]) -> None:
    """Assert that all partitions, also those of the groups' offsets, are in sync there."""
    topics = json.loads(cluster.kcat("-L", "-J", "-m", "300"))["topics"]
    assert {topic["topic"] for topic in topics} == {LEDGER, "load", "__consumer_offsets"}
    for topic in topics:
        for partition in topic["partitions"]:
            assert partition["leader"] == leader, topic
            for kind in ("replicas", "isrs"):
                assert {replica["id"] for replica in partition[kind]} == replicas, topic


def assert_group_resumes(cluster: Scenario) -> None:
    """Assert that the consumer group gets exactly the ledger's records since its last commit."""
    options = ("-e", "-X", "auto.offset.reset=earliest", "-f", r"%p %s\n")
    found = cluster.kcat("-G", "demo", *options, LEDGER).splitlines()
    written = [
        f"{partition} {record}"
        for partition, records in enumerate(cluster.state["ledger"])
        for record in records
    ]
    expected = sorted({*written} - {*cluster.state.get("consumed", ())})
    cluster.state["consumed"] = written
    assert sorted(found) == expected != []


def voters(cluster: Scenario) -> set[int]:
    """Ask the controllers directly, as the old broker cannot forward requests after run 3b."""
    through = ("--bootstrap-controller", "kafka1.lab.test:9190")
    rows = cluster.kafka("metadata-quorum", *through, "describe", "--replication")
    return {*map(int, re.findall(r"^(\d+)\s.*\s(?:Leader|Follower)\b", rows, re.MULTILINE))}


def registered_brokers(cluster: Scenario) -> set[int]:
    listed = cluster.kafka("cluster", "list-endpoints", "--include-fenced-brokers")
    return {*map(int, re.findall(r"^(\d+) ", listed, re.MULTILINE))}


def unregistered_controllers(cluster: Scenario) -> set[int]:
    """Read the metadata log, as Kafka does not list controllers with another listener name."""
    files = "$(ls /srv/strongbox/kafka/data/__cluster_metadata-0/*.log | paste -sd,)"
    log = cluster.ssh("kafka1", f"kafka-cli dump-log --cluster-metadata-decoder --files {files}")
    return {*map(int, re.findall(r'UNREGISTER_CONTROLLER_RECORD.*"controllerId":(\d+)', log))}


def live_settings(cluster: Scenario, broker: int) -> dict[str, str]:
    described = cluster.kafka("configs", "--describe", "--all", "--broker", str(broker))
    return dict(re.findall(r"^ +([\w.-]+)=(\S*) sensitive=", described, re.MULTILINE))


def open_ports(cluster: Scenario) -> set[int]:
    sockets = cluster.ssh("kafka1", "ss -Hltn").splitlines()
    return {int(line.split()[3].rpartition(":")[2]) for line in sockets}
