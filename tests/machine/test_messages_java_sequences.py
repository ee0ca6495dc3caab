"""After any sequence, Java's consumers get each record again that the application has not finished.

The state machine is java_clients/sequences/Sequence.java. It drives Kafka's own consumer against a
real broker. STRONGBOX_SEQUENCES sets another number of sequences.
"""

import os
import re
import subprocess
from pathlib import Path

import pytest
from confluent_kafka.admin import NewTopic
from strongbox_messages import signing_key

from lab.dist.__main__ import KAFKA_3, KAFKA_4
from tests.machine.conftest import running
from tests.support.execution.speed import HANGS_S, JAVA
from tests.support.execution.thorough import THOROUGH, takes_long
from tests.support.local.frameworks import LIBRARY, run_for_output
from tests.support.local.software import jars

SOURCES = Path(__file__).parent / "java_clients/sequences"
COUNT = int(os.environ.get("STRONGBOX_SEQUENCES", "500" if THOROUGH else "60"))
JARS = ("kafka-clients", "kafka-tools-api", "connect-api", "slf4j-api")
QUICK_GROUPS = """
group.initial.rebalance.delay.ms = 0
group.min.session.timeout.ms = 2000
group.consumer.min.session.timeout.ms = 5000
group.consumer.session.timeout.ms = 5000
group.consumer.min.heartbeat.interval.ms = 100
group.consumer.heartbeat.interval.ms = 100
group.consumer.assignment.interval.ms = 0
"""
# A run without one of these would prove too little.
EVENTS = {
    "class", "object", "serde", "auto-commit", "commitSync", "commitAsync",
    "commitSync with offsets", "commitAsync with offsets", "commit at revocation", "seek", "pause",
    "exception in a batch", "skip a refused record", "inner exception", "inner error", "wakeup",
    "interrupt in an outage", "commit after an error", "ignore errors", "blocked poll", "close",
    "kill",
}  # fmt: skip


@pytest.fixture(scope="module")
def broker(tmp_path_factory):
    with running(jars(KAFKA_4), tmp_path_factory.mktemp("broker"), QUICK_GROUPS) as made:
        yield made


@takes_long
@pytest.mark.parametrize(
    ("client", "protocols"),
    [
        pytest.param(KAFKA_4, ["eager", "cooperative", "consumer"], id=KAFKA_4.version),
        pytest.param(KAFKA_3, ["eager", "cooperative"], id=KAFKA_3.version),
    ],
)
def test_each_unfinished_record_is_delivered_again(broker, tmp_path, client, protocols):
    topic = f"orders-{client.version}"
    broker.create_topics(NewTopic(topic, 3))
    (tmp_path / "messages.properties").write_text(f"""
strongbox.domain = production
strongbox.keys.{topic} = vault:transit/orders
strongbox.writer = shop
strongbox.writer.key.file = shop.pem
strongbox.writers.{topic} = shop:{signing_key.create(tmp_path / "shop.pem")}
""")
    # Without a logger, the library reports a blocked poll on stderr.
    needed = (jar for name in JARS for jar in jars(client).glob(f"{name}-*.jar"))
    path = ":".join(map(str, (tmp_path, SOURCES, *needed)))
    run_for_output(
        "javac", *(f"-J{option}" for option in JAVA[1:]), "-proc:none", "-encoding", "UTF-8",
        "-d", tmp_path, "-cp", path, *LIBRARY.glob("messages/src/main/**/*.java"),
        *SOURCES.glob("*.java"), cwd=tmp_path,
    )  # fmt: skip
    arguments = ["messages.properties", broker.address, topic, "0", str(COUNT), *protocols]
    output = subprocess.check_output(
        [*JAVA, "-Xmx512m", "-cp", path, "Sequences", *arguments],
        cwd=tmp_path, text=True, timeout=HANGS_S,
    )  # fmt: skip
    print(output)
    counts = dict(re.findall(r"(?m)^([\w -]+)=(\d+)$", output))
    assert counts.get("passed") == str(COUNT)
    assert counts.keys() >= EVENTS | {*protocols}
