"""Exported metrics and consumer lag, on real brokers."""

from __future__ import annotations

import os
import re
import signal
import subprocess
from pathlib import Path

from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic

from lab.load import prepare, read_properties
from strongbox.roles.metrics import monitoring_config
from tests.support.execution.speed import HANGS_S, until
from tests.support.execution.thorough import THOROUGH, takes_long
from tests.support.local.brokers.cluster import MEASURED, Running


def test_broker_exports_every_metric_that_alerts_and_dashboards_use(
    broker: Running, tmp_path: Path
) -> None:
    """A thorough run includes consumer lag, which Kafka's own broker metrics lack."""
    client = read_properties(broker.bundle(tmp_path, "admin", "INTERNAL") / "librdkafka.properties")
    prepare(client, "measured", "User:admin@operators", 1, 2)
    producer = Producer(client)
    for number in range(10):
        producer.produce("measured", str(number))
    producer.flush()
    consumer = Consumer(
        client | {"group.id": "slow", "auto.offset.reset": "earliest", "enable.auto.commit": False}
    )
    consumer.subscribe(["measured"])
    until(lambda: consumer.poll(1), "a message")
    consumer.commit(offsets=[TopicPartition("measured", 0, 4)], asynchronous=False)
    abandoned = Consumer(client | {"group.id": "abandoned"})
    abandoned.commit(offsets=[TopicPartition("measured", 0, 1)], asynchronous=False)
    abandoned.close()
    asked = "".join((Path(monitoring_config.__file__).parent / "templates" / name).read_text()
                    for name in ("rules.yml", "dashboard.yaml"))  # fmt: skip
    names = set(re.findall(r"\bkafka_(?!connect_)\w+_\w+", asked))  # not Connect's metrics
    names |= set(re.findall(r"strongbox_jvm_\w+", asked))
    if not THOROUGH:  # lag is measured only once a minute
        names.remove("kafka_consumergroup_lag")
    folder = Path(broker.node.metrics).parents[1]

    def missing() -> set[str]:
        text = "".join(path.read_text() for path in folder.rglob(MEASURED))
        found = set(re.findall(r"(?m)^\w+", text))
        if THOROUGH and 'kafka_consumergroup_lag{consumergroup="slow"} 6.0' not in text:
            return {"lag"}
        if THOROUGH and "strongbox_consumer_lag_query_success{} 1.0" not in text:
            return {"the success of the lag query"}
        activity = re.findall(r'active_timestamp_seconds{consumergroup="(\w+)"} (.+)', text)
        is_active = {(group, float(time) > 0) for group, time in activity}
        if THOROUGH and not is_active >= {("slow", True), ("abandoned", False)}:
            return {"the activity of groups"}
        return names - found

    until(lambda: not missing(), "every metric")
    consumer.close()
    assert max(len(path.read_text().splitlines()) for path in folder.rglob(MEASURED)) < 2000


@takes_long
def test_consumer_lag_is_exported_while_another_partition_is_offline(
    broker: Running, tmp_path: Path
) -> None:
    client = read_properties(broker.bundle(tmp_path, "admin", "INTERNAL") / "librdkafka.properties")
    placed = {"away": 1, "here": 2}
    admin = AdminClient(client)
    made = admin.create_topics(
        [NewTopic(name, 1, replica_assignment=[[number]]) for name, number in placed.items()]
    )
    producer = Producer(client)
    for name, future in made.items():
        future.result()
        for number in range(3):
            producer.produce(name, str(number))
    producer.flush()
    consumer = Consumer(client | {"group.id": "half"})
    consumer.commit(offsets=[TopicPartition(name, 0, 0) for name in placed], asynchronous=False)
    consumer.close()
    folder = broker.log.parent
    (config,) = (path for name in ("1", "broker0") for path in folder.glob(f"{name}.properties"))
    found = subprocess.run(["pgrep", "-f", str(config)], capture_output=True, check=True)
    pid = int(found.stdout)
    os.kill(pid, signal.SIGSTOP)
    try:
        lag = 'kafka_consumergroup_lag{consumergroup="half"} 3.0'
        until(
            lambda: any(lag in path.read_text() for path in folder.rglob(MEASURED)),
            "the lag of the partition that is there",
        )
        failed = "strongbox_consumer_lag_query_success{} 0.0"
        until(
            lambda: any(failed in path.read_text() for path in folder.rglob(MEASURED)),
            "the failure of a part of the query",
        )
    finally:
        os.kill(pid, signal.SIGCONT)

    def has_returned() -> bool:
        """The resumed broker's own metadata still lists it, so only a change is proof."""
        (created,) = admin.create_topics([NewTopic(f"back-{os.urandom(4).hex()}", 1, 2)]).values()
        return not created.exception(HANGS_S)

    until(has_returned, "the return of the broker")
