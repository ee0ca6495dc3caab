"""Small clients that run in the lab's network."""

from __future__ import annotations

import json
import sys
from pathlib import Path

from tests.support.clients.file_disclosure import CONTENT, REQUESTS
from tests.support.cluster.lab_cluster import INVENTORY, Cluster

_LIST = """
import json, sys
from confluent_kafka.admin import AdminClient
from tests.support.execution.speed import HANGS_S
client = AdminClient(json.loads(sys.argv[1]))
print(json.dumps(sorted(client.list_topics(timeout=HANGS_S).topics)))
"""

_EXCHANGE = """
import sys, time
from pathlib import Path
from confluent_kafka import Consumer, KafkaException, Producer, TopicPartition
from lab.load import prepare, read_properties

admin, sender, receiver = map(Path, sys.argv[1:4])
topic, replicas, text = sys.argv[4:]
for name in (sender.name, receiver.name):
    prepare(read_properties(admin), topic, f"User:{name}", 1, int(replicas))
value, decrypt = text.encode(), lambda value, _: value
if (sender / "writer.pem").exists():
    from strongbox_messages import Decryptor, Encryptor, load_properties
    value = Encryptor(load_properties(sender / "messages.properties")).encrypt(value, topic)
    decrypt = Decryptor(load_properties(receiver / "messages.properties")).decrypt
settings = read_properties(sender / "librdkafka.properties") | {"acks": "all"}
producer, errors = Producer(settings), [None]
# Brokers learn of the topic and its ACLs a moment later.
for _ in range(600):
    try:
        producer.produce(topic, value, on_delivery=lambda error, _: errors.append(error))
        producer.flush()
    except KafkaException as error:  # a producer remembers the refusal
        errors.append(error)
        producer = Producer(settings)
    if errors[-1] is None:
        break
    time.sleep(0.2)
else:
    sys.exit(str(errors[-1]))
consumer = Consumer(read_properties(receiver / "librdkafka.properties") | {"group.id": topic})
consumer.assign([TopicPartition(topic, 0, 0)])
while (message := consumer.poll(120)) is not None and message.error():
    time.sleep(0.2)
assert message is not None and decrypt(message.value(), topic) == text.encode()
consumer.close()
"""


def bundles(
    cluster: Cluster, folder: Path, *names: str, inventory: str | Path = INVENTORY
) -> list[Path]:
    """Run `strongbox clients` for each name, and return the bundles' folders."""
    for name in names:
        made = cluster.python(
            "-m", "strongbox", "clients", "issue", "-i", str(inventory), name, "--out", str(folder)
        )
        assert made.returncode == 0, made.stderr
    return [folder / name for name in names]


def let_write(bundle: Path) -> Path:
    """Edit a reader's bundle as the manual says, for tests that grant it Write by hand."""
    file = bundle / "librdkafka.properties"
    lines = file.read_text().splitlines(keepends=True)
    file.write_text("".join(line for line in lines if not line.startswith("transactional.id=")))
    return bundle


def forget(cluster: Cluster, *names: str) -> None:
    """Remove the clients' records, if any. A later test's CA rotation would wait for them."""
    for name in names:
        cluster.python("-m", "strongbox", "clients", "forget", "-i", INVENTORY, name)


def exchange(
    cluster: Cluster,
    topic: str,
    text: str,
    sender: Path | None = None,
    receiver: Path | None = None,
) -> None:
    """Create a topic with up to three replicas, send a message and read it back.

    :param sender: a bundle's folder, named as its client; by default the lab's own.
    :param receiver: likewise; by default the sender.
    """
    sender = sender or cluster.lab.clients / "demo"
    result = cluster.within(
        sys.executable, "-c", _EXCHANGE, str(cluster.lab.clients / "admin/librdkafka.properties"),
        str(sender), str(receiver or sender), topic, str(min(3, len(cluster.brokers))), text,
    )  # fmt: skip
    assert result.returncode == 0, result.stderr


def list_topics(cluster: Cluster, identity: str, ca: str) -> list[str]:
    """Return the topics that the client with that PEM file sees on the CLIENT listener."""
    settings = {
        "bootstrap.servers": cluster.info["listeners"]["CLIENT"],
        "security.protocol": "ssl",
        "ssl.ca.location": ca,
        "ssl.certificate.location": identity,
        "ssl.key.location": identity,
    }
    result = cluster.within(sys.executable, "-c", _LIST, json.dumps(settings))
    assert result.returncode == 0, result.stderr
    return list(json.loads(result.stdout))


def read_no_file(cluster: Cluster, properties: Path, *brokers: int) -> None:
    """Assert that no request of an application makes these brokers disclose a file's content."""
    file = "/etc/made-for-the-test"
    cluster.everywhere(f"echo key={CONTENT} >{file}", cluster.brokers)
    asked = (
        "-m",
        "tests.support.clients.file_disclosure",
        str(properties),
        file,
        *map(str, brokers),
    )
    result = cluster.within(sys.executable, *asked)
    print(result.stdout, result.stderr)
    refusals = result.stdout.splitlines()
    assert len(refusals) == len(REQUESTS) * len(brokers)
    assert "None" not in refusals
    assert CONTENT not in result.stdout
