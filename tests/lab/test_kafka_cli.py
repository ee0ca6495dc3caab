"""The `kafka-cli` commands of docs/operations.md work as printed."""

from __future__ import annotations

import re
from collections.abc import Iterator

import pytest

from lab.state import PROJECT
from tests.support.cluster.lab_cluster import Cluster
from tests.support.cluster.topologies import KRAFT, ONE_BROKER, ZOOKEEPER, on
from tests.support.execution.speed import until
from tests.support.execution.thorough import takes_long

RECORDS = 1200


def printed(heading: str) -> list[str]:
    """Return the shell blocks of a section of the page."""
    section = (PROJECT / "docs/operations.md").read_text().split(f"### {heading}\n")[1]
    return re.findall(r"```sh\n(.*?)```", section.split("\n##")[0], re.DOTALL)


def command(start: str) -> str:
    lines = "".join(printed("Inspect and reset groups")).splitlines()
    (line,) = (it for it in lines if it.startswith(f"sudo kafka-cli {start}"))
    return line


def lag(table: str) -> int:
    """Return the lag in the output of ``--describe``, for a group with one partition."""
    head, row = (line.split() for line in table.splitlines() if line.strip())
    return int(row[head.index("LAG")])


@pytest.fixture
def orders(cluster: Cluster) -> Iterator[None]:
    cluster.kafka("topics", "--create", "--topic", "orders", "--partitions", "1")
    try:
        cluster.ssh("kafka1", f"seq {RECORDS} | kafka-cli console-producer --topic orders")
        yield
    finally:
        cluster.kafka("topics", "--delete", "--topic", "orders")


@takes_long
@on(ONE_BROKER)
def test_records_are_deleted_as_printed(cluster: Cluster, orders: None) -> None:
    (script,) = printed("Delete records")
    cluster.ssh("kafka1", f"set -e\n{script}test ! -e /srv/strongbox/kafka/tmp/delete.json")
    first = cluster.kafka(
        "console-consumer", "--topic", "orders", "--partition", "0", "--offset", "earliest",
        "--max-messages", "1",
    )  # fmt: skip
    assert first.split() == ["1001"]


@on(KRAFT, ZOOKEEPER)
def test_groups_are_listed_by_kafka_4_and_refused_by_3(cluster: Cluster) -> None:
    output = cluster.ssh("kafka1", "kafka-cli groups --list 2>&1; echo exit $?")
    if cluster.zookeepers:
        assert output.startswith("kafka-cli: groups needs Kafka 4") and "exit 64" in output
    else:
        assert output.split()[:3] == ["GROUP", "TYPE", "PROTOCOL"] and "exit 0" in output


@takes_long
@on(ONE_BROKER)
def test_consumer_and_share_groups_are_inspected_and_reset_as_printed(
    cluster: Cluster, orders: None
) -> None:
    def run(start: str) -> str:
        return cluster.ssh("kafka1", command(start))

    def reset(tool: str) -> None:
        until(lambda: "NEW-OFFSET" in run(f"{tool} --reset-offsets"), "the members to leave")

    read = ("--topic", "orders", "--max-messages", str(RECORDS))
    cluster.kafka("console-consumer", "--group", "billing", "--from-beginning", *read)
    assert lag(run("consumer-groups --describe")) == 0
    reset("consumer-groups")
    assert lag(run("consumer-groups --describe")) == RECORDS

    share = "kafka-cli console-share-consumer --topic orders --timeout-ms 20000 --group"
    assert "is not a share group" in cluster.ssh("kafka1", f"{share} billing 2>&1", check=False)
    assert cluster.ssh("kafka1", f"{share} workers", check=False) == ""  # it begins at the end
    reset("share-groups")
    until(lambda: "orders" in run("share-groups --describe"), "the share group's offsets")
    assert lag(run("share-groups --describe")) == RECORDS
    records = cluster.kafka("console-share-consumer", "--group", "workers", *read)
    assert len(records.split()) == RECORDS

    types = dict(line.split()[:2] for line in run("groups --list").splitlines() if line.strip())
    assert (types["billing"], types["workers"]) == ("Classic", "Share")
    cluster.kafka("consumer-groups", "--delete", "--group", "billing")
    cluster.kafka("share-groups", "--delete", "--group", "workers")
