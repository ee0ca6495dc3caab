"""MirrorMaker's own classes, run with the configuration that `strongbox mirror` writes."""

import struct
import subprocess
from contextlib import closing
from functools import partial
from pathlib import Path

from confluent_kafka import Consumer, KafkaError, KafkaException, Producer, TopicPartition
from confluent_kafka.admin import NewTopic

from lab.dist.__main__ import KAFKA_4, MIRRORMAKER_4
from strongbox.workflows.mirror.progress import PartitionRange, _encode_offset_sync
from tests.machine.conftest import running
from tests.support.cli.client import site as site
from tests.support.cli.mirror import mirrored as mirrored
from tests.support.execution.speed import HANGS_S, JAVA, until
from tests.support.execution.thorough import takes_long
from tests.support.local.software import jars

pytestmark = takes_long
DATA = Path(__file__).parents[1] / "data"
# A new broker creates __consumer_offsets at the first request for a group.
COORDINATOR_NOT_READY = (
    KafkaError.NOT_COORDINATOR,
    KafkaError.COORDINATOR_NOT_AVAILABLE,
    KafkaError.COORDINATOR_LOAD_IN_PROGRESS,
)


def from_coordinator(request):
    """Return the result of a consumer's request; None if its group's coordinator is not ready."""
    try:
        return request()
    except KafkaException as error:
        if error.args[0].code() not in COORDINATOR_NOT_READY:
            raise
        return None


def test_mirrormaker_selects_and_names_topics_as_the_generated_config_intends(mirrored, libs):
    mirrored(payments={"access_topics": {"orders": {}}})
    asked = [
        "topic", "orders", "topic", "device-heartbeats", "topic", ".hidden",
        "group", "billing", "group", "connect-sink", "group", "console-consumer-1",
    ]  # fmt: skip
    result = subprocess.run(
        [*JAVA, "-cp", f"{libs}/*", DATA / "Mirror.java", "mirror/mirror.properties", "payments",
         "standby", *asked], capture_output=True, text=True, check=False,
    )  # fmt: skip
    assert result.returncode == 0, result.stderr
    properties = dict(line.split("=", 1) for line in result.stdout.splitlines() if "=" in line)
    assert [properties[name] for name in asked[1::2]] == [
        "orders", "payments.device-heartbeats", "", "true", "true", "false"
    ]  # fmt: skip
    # The producer must be able to send any record that a broker accepts.
    assert int(properties["producer.max.request.size"]) > 60_000_000
    assert int(properties["producer.buffer.memory"]) >= int(properties["producer.max.request.size"])
    assert properties["producer.enable.idempotence"] == "true"
    assert properties["producer.compression.type"] == "gzip"
    assert properties["copies.tasks.max"] == "4"
    for name in ("copies.", "copies.offset-syncs.topic.", "worker.offset.storage."):
        assert properties[f"{name}replication.factor"] == "-1"


def test_group_offsets_are_not_translated_with_offset_syncs_of_a_lost_cluster(libs):
    """MirrorMaker's offset syncs are stored on the other cluster, so they outlive the lost one."""

    def positions(notes, *read):
        """Return the target offsets to which MirrorMaker translates the source offsets *read*."""
        result = subprocess.run(
            [*JAVA, "-cp", f"{libs}/*", DATA / "TranslateOffsets.java", "orders", *map(str, read)],
            input="".join(f"{key.hex()} {value.hex()}\n" for key, value in notes),
            capture_output=True, text=True, check=True,
        )  # fmt: skip
        return [int(word) for word in result.stdout.split()]

    key, _ = _encode_offset_sync("orders", PartitionRange(0, 0, 0), 0)
    former = [(key, struct.pack(">qq", *known)) for known in ((10, 9000), (20, 9010))]
    assert positions(former, 10, 15, 30) == [9000, 9001, 9011]
    # All source messages have expired, so no newly mirrored record would correct the old syncs.
    assert positions(
        [*former, _encode_offset_sync("orders", PartitionRange(0, 30, 30), 0)], 10, 15, 30
    ) == [0, 0, 0]
    # The target has all messages up to 25. A group that is further ahead resumes from there.
    assert positions(
        [*former, _encode_offset_sync("orders", PartitionRange(0, 25, 30), 9015)], 10, 25, 30
    ) == [9000, 9015, 9015]


def test_mirrormaker_4_3_mirrors_between_4_4_brokers(mirrored, tmp_path):
    """With the generated configuration, but connected to plaintext brokers on this machine."""
    generated, _ = mirrored(payments={"access_topics": {"orders": {}}})
    settings = {name: value for name, value in generated.items() if ".ssl." not in name}
    libs, folders = jars(KAFKA_4), [tmp_path / "source", tmp_path / "target"]
    others = [jar for jar in libs.glob("*.jar") if KAFKA_4.version not in jar.name]
    path = ":".join(map(str, (*jars(MIRRORMAKER_4).glob("*.jar"), *others)))
    for folder in folders:
        folder.mkdir()
    with running(libs, folders[0]) as source, running(libs, folders[1]) as target:
        for name, broker in (("payments", source), ("standby", target)):
            settings[f"{name}.bootstrap.servers"] = broker.address
            settings[f"{name}.security.protocol"] = "PLAINTEXT"
        file = tmp_path / "plain.properties"
        file.write_text("".join(f"{name}={value}\n" for name, value in settings.items()))
        source.create_topics(NewTopic("orders", 1))
        producer, sent = Producer({"bootstrap.servers": source.address}), []
        for number in range(500):
            sent.append(str(number).encode())
            producer.produce("orders", sent[-1])
        assert producer.flush(HANGS_S) == 0

        def consumer(broker, group):
            options = {"group.id": group, "enable.auto.commit": False, "log_level": 0}
            return closing(Consumer({"bootstrap.servers": broker.address, **options}))

        with consumer(source, "shop") as shop:
            end = [TopicPartition("orders", 0, 500)]
            commit = partial(shop.commit, offsets=end, asynchronous=False)
            until(lambda: from_coordinator(commit), "the commit")
        main = "org.apache.kafka.connect.mirror.MirrorMaker"
        process = subprocess.Popen([*JAVA, "-Xmx512m", "-cp", path, main, file])
        try:
            with consumer(target, "shop") as shop, consumer(target, "reader") as reader:

                def has_offset():
                    assert process.poll() is None
                    asked = [TopicPartition("orders", 0)]
                    found = from_coordinator(lambda: shop.committed(asked, HANGS_S))
                    return found and found[0].offset > 0

                until(has_offset, "the group's offset", every_s=2)
                reader.assign([TopicPartition("orders", 0, 0)])
                assert [message.value() for message in reader.consume(500, HANGS_S)] == sent
        finally:
            process.kill()
            process.wait()
