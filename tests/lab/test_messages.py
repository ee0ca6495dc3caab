"""Messages arrive, and neither the network nor the brokers see them in plaintext."""

from __future__ import annotations

import json
import signal
import subprocess
import sys
import uuid
from pathlib import Path

from lab.network import inside
from tests.support.clients.lab_clients import bundles, exchange, forget
from tests.support.cluster.lab_cluster import INVENTORY, Cluster
from tests.support.cluster.topologies import KRAFT, ONE_BROKER, ZOOKEEPER, on
from tests.support.execution.speed import HANGS_S, until
from tests.support.execution.thorough import takes_long


@takes_long
@on(ONE_BROKER)
def test_100_000_messages_arrive_in_order(cluster: Cluster) -> None:
    result = cluster.run(*cluster.load("--topic", "bulk", "--messages", "100000"))
    report = json.loads(result.stdout)
    assert result.returncode == 0, report
    assert report["sent"] == report["received"] == 100_000
    assert report["lost"] == report["duplicated"] == report["out_of_order"] == 0


def test_client_bundles_are_readable_only_by_their_owner(cluster: Cluster) -> None:
    for folder in (cluster.lab.clients / "admin", cluster.lab.clients / "demo"):
        assert folder.stat().st_mode & 0o777 == 0o700
        for file in folder.iterdir():
            assert file.stat().st_mode & 0o777 == 0o600, file


@on(KRAFT, ZOOKEEPER)
def test_packet_capture_contains_no_message_plaintext(cluster: Cluster, tmp_path: Path) -> None:
    """Captures all links while a canary is produced, replicated and consumed, and ZooKeeper
    serves another. A plaintext datagram shows that the capture works."""
    canary, node, control = (f"CANARY-{uuid.uuid4().hex}" for _ in range(3))
    topic = f"wire-{uuid.uuid4().hex[:8]}"
    capture = tmp_path / "all.pcap"
    words = [*inside(cluster.lab), "tcpdump", "-i", "any", "-U", "-s", "0", "-w", str(capture)]
    tcpdump = subprocess.Popen(words, stderr=subprocess.PIPE, text=True)
    try:
        assert tcpdump.stderr is not None
        while "listening on" not in tcpdump.stderr.readline():
            assert tcpdump.poll() is None, "tcpdump did not start"
        exchange(cluster, topic, canary)
        if cluster.zookeepers:
            created = cluster.ssh(
                "kafka1",
                f"printf 'create /{node} {node}\\nget /{node}\\ndelete /{node}\\n'"
                " | kafka-cli zookeeper-shell 2>&1",
            )
            # The znode's name and its content, which may follow a prompt.
            assert created.count(f"{node}\n") == 2, created
        sender = (
            "import socket,sys; socket.socket(2,2).sendto(sys.argv[1].encode(),(sys.argv[2],9))"
        )
        cluster.within("python3", "-c", sender, control, cluster.address("kafka1"))
        until(lambda: control.encode() in capture.read_bytes(), "the plaintext datagram")
    finally:
        tcpdump.send_signal(signal.SIGINT)
        tcpdump.wait(HANGS_S)
    packets = capture.read_bytes()
    assert control.encode() in packets
    assert canary.encode() not in packets
    assert node.encode() not in packets
    for port in (2182 if cluster.zookeepers else 9096, 9093, 9094):
        listed = subprocess.run(
            ["tcpdump", "-nn", "-r", str(capture), "tcp", "port", str(port)],
            capture_output=True, text=True, check=True,
        )  # fmt: skip
        assert listed.stdout, f"nothing was captured on port {port}"


@takes_long
@on(ONE_BROKER)
def test_applications_exchange_encrypted_records_that_brokers_cannot_read(
    cluster: Cluster, tmp_path: Path
) -> None:
    """They use the bundles of `strongbox clients`, and a topic that the inventory declares."""
    text, topic = f"CANARY-{uuid.uuid4().hex}", f"encrypted-{uuid.uuid4().hex[:8]}"
    try:
        exchange(cluster, topic, text, *bundles(cluster, tmp_path, "payments", "billing"))
    finally:
        forget(cluster, "payments", "billing")
    read = f"kafka-cli console-consumer --topic {topic} --from-beginning --max-messages 1"
    seen = cluster.ssh("kafka1", f"{read} | tr -cd '[:print:]'")
    assert topic in seen, "the envelope's header is in plaintext"
    assert text not in seen

    def keys() -> list[str]:
        result = cluster.within(
            sys.executable, "-m", "strongbox", "messages", "keys", "-i", INVENTORY, topic,
            "--client", str(cluster.lab.clients / "admin/librdkafka.properties"),
        )  # fmt: skip
        assert result.returncode == 0, result.stderr
        return result.stdout.splitlines()

    head, needed = keys()
    assert head == f"{topic}:" and needed.startswith("  age:lab ") and ": 1 record," in needed
    cluster.kafka("configs", "--alter", "--topic", topic, "--add-config", "cleanup.policy=compact")
    assert keys()[2:] == [
        "  compacted topic: old records can stay, and need their keys, indefinitely"
    ]
