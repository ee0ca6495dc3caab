"""`strongbox certs` compares served certificates with the disk, and `strongbox revoke` works."""

from __future__ import annotations

import json
import subprocess
import sys
import uuid
from pathlib import Path
from typing import Any

from lab.load import read_properties
from lab.network import inside_with_names
from lab.state import PROJECT
from tests.support.cluster.lab_cluster import INVENTORY, Cluster
from tests.support.cluster.run_results import nothing_lost
from tests.support.cluster.topologies import KRAFT, ZOOKEEPER, on
from tests.support.execution.thorough import takes_long

TLS = "/srv/strongbox/kafka/tls"
# Sends a message, and after a line on standard input another over the same connection.
_SEND_TWICE = """
import json, sys
from confluent_kafka import Producer
from tests.support.execution.speed import HANGS_S
producer = Producer(json.loads(sys.argv[1]))
def send():
    errors = []
    producer.produce("leaky", b"x", on_delivery=lambda error, _: errors.append(error))
    producer.flush(HANGS_S)
    outcome = errors[0].name() if errors and errors[0] else "sent" if errors else "no answer"
    print(outcome, flush=True)
send()
sys.stdin.readline()
send()
"""


def certs(cluster: Cluster, code: int) -> dict[str, Any]:
    result = cluster.python("-m", "strongbox", "certs", INVENTORY, "--json")
    assert result.returncode == code, result.stdout[-3000:] + result.stderr[-3000:]
    return dict(json.loads(result.stdout))


@on(KRAFT, long=[ZOOKEEPER])
def test_certificate_served_on_each_port_is_compared_with_the_one_on_disk(cluster: Cluster) -> None:
    before = cluster.pids()
    found = certs(cluster, 0)["certificates"]
    on_disk = {(item["host"], item["name"]): item["serial"] for item in found
               if item["kind"] == "store"}  # fmt: skip
    ports = [item for item in found if item["kind"] == "port"]
    assert {item["host"] for item in ports} == set(cluster.hosts)
    for item in ports:
        assert item["serial"] == on_disk[item["host"], item["name"].split()[1]]
    # Unreadable for the broker, which would otherwise load it.
    broker = cluster.brokers[-1]
    other = "cp -p client.pem kept && chmod 600 client.pem && cat internal.pem >client.pem"
    cluster.ssh(broker, f"cd {TLS} && {other}")
    try:
        found = certs(cluster, 2)["certificates"]
    finally:
        cluster.ssh(broker, f"cd {TLS} && mv kept client.pem")
    assert [(item["host"], item["name"]) for item in found if item["problem"]] == [
        (broker, "9094 client")
    ]
    assert cluster.pids() == before


@takes_long
def test_a_revoked_client_is_refused_on_its_open_connection(
    cluster: Cluster, tmp_path: Path
) -> None:
    name = f"leaky-{uuid.uuid4().hex[:8]}"
    identity = ("-i", INVENTORY, name)
    made = cluster.python("-m", "strongbox", "clients", "issue", *identity, "--out", str(tmp_path))
    assert made.returncode == 0, made.stderr
    properties = tmp_path / name / "librdkafka.properties"
    used = cluster.load("--topic", "leaky", "--messages", "3", "--principal", f"User:{name}",
                        "--client", str(properties))  # fmt: skip
    nothing_lost(json.loads(cluster.run(*used).stdout))
    with subprocess.Popen(
        [*inside_with_names(cluster.lab), sys.executable, "-c", _SEND_TWICE,
         json.dumps(read_properties(properties))],
        cwd=PROJECT, env=cluster.environment(), stdin=subprocess.PIPE, stdout=subprocess.PIPE,
        text=True,
    ) as sender:  # fmt: skip
        assert sender.stdout is not None
        assert sender.stdout.readline() == "sent\n"
        revoked = cluster.python("-m", "strongbox", "revoke", *identity)
        assert revoked.returncode == 0, revoked.stderr
        assert "Describe, Read, Write topic leaky" in revoked.stdout
        output, _ = sender.communicate("again\n")
    assert output == "TOPIC_AUTHORIZATION_FAILED\n"
    again = cluster.python("-m", "strongbox", "revoke", *identity)
    assert again.returncode == 0, again.stderr
    assert "was denied already" in again.stdout
    # Only --lift deletes the DENY ACLs, and a copy of the list from before it restores them.
    remove = f"kafka-cli acls --remove --force --deny-principal User:{name} --topic '*' 2>&1"
    assert f"User:{name} is revoked" in cluster.ssh("kafka1", remove, check=False)
    file = cluster.lab.ca_dir.parent / "ca-trust/lab/revoked-clients/principals.list"
    listed = file.read_text()
    cluster.python("-m", "strongbox", "revoke", *identity, "--lift").check_returncode()
    file.write_text(listed)
    restored = cluster.pyinfra("-y")
    assert restored.returncode == 0, restored.stderr
    assert f"restore the DENY ACLs of {name}" in restored.stdout + restored.stderr
    listing = ("acls", "--list", "--principal", f"User:{name}")
    assert cluster.kafka(*listing).count("DENY") == 4
    lifted = cluster.python("-m", "strongbox", "revoke", *identity, "--lift")
    assert lifted.returncode == 0, lifted.stderr
    assert "DENY" not in cluster.kafka(*listing)
