"""Java applications with a real broker and OpenBao lose no record, and send no plaintext."""

import re
import signal
import subprocess
import sys
from contextlib import ExitStack, closing
from dataclasses import dataclass
from pathlib import Path
from tempfile import TemporaryFile

import pytest
from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.admin import NewTopic
from strongbox_messages import Encryptor, load_properties

from lab.dist.__main__ import KAFKA_3, KAFKA_4
from strongbox.wiring.message_encryption_config import build_java_properties
from tests.machine.conftest import Broker, running
from tests.support.cluster.lab_cluster import Running
from tests.support.execution.speed import HANGS_S, JAVA, until
from tests.support.execution.thorough import takes_long
from tests.support.key_services import vault
from tests.support.local.frameworks import AGE_JARS, CANARY, LIBRARY, class_path, run_for_output
from tests.support.local.software import jars

__all__ = ["class_path"]

TEXT = "org.apache.kafka.common.serialization.String"
CONNECT = "org.apache.kafka.connect"
GUARD = "strongbox.messages.PlaintextGuard"
# The key of each record, by partition. A consumer reads others before it needs Vault or age:second.
KEYS = [
    ["age:first"] * 3,
    ["age:first", "vault:transit/shop", "age:first", "age:second", "age:first"],
    ["age:first"] * 3,
]
MESSAGES = [
    [f"order {partition}/{offset}." for offset in range(len(keys))]
    for partition, keys in enumerate(KEYS)
]
WAITS = "waiting for the key service"
_LOG4J = """
log4j.rootLogger=WARN, out
log4j.appender.out=org.apache.log4j.ConsoleAppender
log4j.appender.out.layout=org.apache.log4j.SimpleLayout
"""


def write_properties(file, properties):
    file.write_text("".join(f"{name} = {value}\n" for name, value in properties.items()))


@pytest.fixture(scope="module")
def folder(tmp_path_factory):
    return tmp_path_factory.mktemp("java-clients")


@pytest.fixture(scope="module")
def openbao(folder):
    with vault.running(folder) as server:
        server.call("transit/keys/shop")
        yield server


@pytest.fixture(scope="module")
def settings(folder, openbao):
    def create(*arguments):
        return run_for_output(sys.executable, "-m", "strongbox_messages", *arguments, cwd=folder)

    recipients = {name: create("reader", f"{name}.age") for name in ("first", "second")}
    secrets = {
        "token": vault.ROOT,
        "join": "the same in all instances" * 2,
        "both.age": (folder / "first.age").read_text() + (folder / "second.age").read_text(),
    }
    for name, text in secrets.items():
        (folder / name).touch(0o600)
        (folder / name).write_text(text)
    (folder / "log4j.properties").write_text(_LOG4J)
    return {
        "strongbox.domain": "production",
        "strongbox.keys.shop-*": "age:first,age:second,vault:transit/shop",
        **{f"strongbox.age.recipients.{name}": key for name, key in recipients.items()},
        "strongbox.age.identity.file": folder / "both.age",
        "strongbox.writer": "shop",
        "strongbox.writer.key.file": folder / "shop.pem",
        "strongbox.writers.shop-*": create("writer", "shop", "shop.pem"),
        "strongbox.join.secret.file": folder / "join",
        "strongbox.vault.address": openbao.address,
        "strongbox.vault.ca.file": openbao.ca,
        "strongbox.vault.token.file": folder / "token",
    }


@pytest.fixture(scope="module")
def broker(folder, settings):
    with running(jars(KAFKA_4), folder) as broker:
        broker.create_topics(
            NewTopic("shop-orders", len(KEYS), 1),
            *(NewTopic(name, 1, 1) for name in ("shop-cards", "clicks")),
        )
        write_properties(folder / "messages.properties", settings)
        writer = load_properties(folder / "messages.properties")
        producer = Producer({"bootstrap.servers": broker.address})

        def send(topic, partition, key, message):
            encryptor = Encryptor(writer | {"strongbox.keys.shop-*": key})
            producer.produce(topic, encryptor.encrypt(message.encode(), topic), "key", partition)

        for partition, keys in enumerate(KEYS):
            for key, message in zip(keys, MESSAGES[partition], strict=True):
                send("shop-orders", partition, key, message)
        send("shop-cards", 0, "age:first", CANARY)
        producer.produce("clicks", "a click", "key")
        assert producer.flush(HANGS_S) == 0
        yield broker


@pytest.fixture(scope="module")
def library(tmp_path_factory):
    """The class path of the library and of java_clients/, without Kafka."""
    classes = tmp_path_factory.mktemp("library")
    run_for_output(
        "javac", *(f"-J{option}" for option in JAVA[1:]), "-proc:none", "-encoding", "UTF-8",
        "-d", classes, "-cp", f"{jars(KAFKA_4)}/*:{AGE_JARS}/*",
        *LIBRARY.glob("messages/src/main/**/*.java"), *LIBRARY.glob("age/src/main/**/*.java"),
        Path(__file__).parent / "java_clients/PlainClients.java", cwd=classes,
    )  # fmt: skip
    resources = ":".join(f"{LIBRARY}/{module}/src/main/resources" for module in ("age", "messages"))
    return f"{classes}:{AGE_JARS}/*:{resources}"


@dataclass
class Applications:
    """Starts Java programs in *folder*, as members of one group."""

    folder: Path
    broker: Broker
    settings: dict[str, object]
    group: str
    request: pytest.FixtureRequest
    started: ExitStack

    def configure(self, changes):
        write_properties(self.folder / "messages.properties", self.settings | changes)

    def bundle(self):
        return build_java_properties(str(self.folder), writes=True, reads=True)

    def start(self, kind, topic, *arguments, properties=None):
        """Start an application with a bundle's properties, or with *properties* in their place."""
        own = {
            "bootstrap.servers": self.broker.address,
            "group.id": self.group,
            "key.deserializer": f"{TEXT}Deserializer",
            "strongbox.serializer": f"{TEXT}Serializer",
            "strongbox.deserializer": f"{TEXT}Deserializer",
        }
        if "share" not in kind:
            own |= {
                "auto.commit.interval.ms": 100,
                "group.instance.id": "one",  # a restart need not wait for a session to expire
            }
        own |= self.bundle() if properties is None else properties
        if kind in {"class", "object", "serde", "share", "share-object", "produce"}:
            write_properties(self.folder / "client.properties", own)
            return self._java(KAFKA_4, "PlainClients", "client.properties", kind, topic, *arguments)
        if kind.startswith("console"):
            return self._console(kind, topic, own, *arguments)
        if kind == "connect":
            return self._connect(topic)
        streams = {
            "application.id": self.group,
            "state.dir": self.folder / "state",
            "commit.interval.ms": 100,
            "default.key.serde": "org.apache.kafka.common.serialization.Serdes$StringSerde",
            "default.value.serde": "strongbox.messages.EncryptingSerde",
        }
        write_properties(self.folder / "client.properties", own | streams)
        return self._java(None, "Applications", "client.properties", kind, topic)

    def _console(self, kind, topic, own, *arguments):
        connection = {name: own[name] for name in own.keys() & {"group.instance.id"}}
        write_properties(self.folder / "client.properties", connection)
        formatter = {
            "value.deserializer": "strongbox.messages.ConsoleDeserializer",
            "value.deserializer.strongbox.settings.file": "messages.properties",
        }
        write_properties(self.folder / "console.properties", formatter)
        tool = (
            ["ConsoleShareConsumer"] if "share" in kind else ["ConsoleConsumer", "--from-beginning"]
        )
        return self._java(
            KAFKA_4, f"org.apache.kafka.tools.consumer.{tool[0]}", *tool[1:], *arguments,
            "--bootstrap-server", self.broker.address, "--topic", topic, "--group", self.group,
            "--command-config", "client.properties", "--formatter-config", "console.properties",
        )  # fmt: skip

    def _connect(self, topic):
        worker = {
            "bootstrap.servers": self.broker.address,
            "consumer.group.id": self.group,
            "consumer.group.instance.id": "one",
            "offset.storage.file.filename": "offsets",
            "offset.flush.interval.ms": 100,
            "listeners": "http://127.0.0.1:0",
            "plugin.discovery": "service_load",
            "key.converter": f"{CONNECT}.storage.StringConverter",
            "value.converter": "strongbox.messages.EncryptingConverter",
            "value.converter.strongbox.converter": f"{CONNECT}.storage.StringConverter",
            "value.converter.strongbox.settings.file": "messages.properties",
        }
        sink = {"name": "sink", "connector.class": "FileStreamSink", "topics": topic}
        write_properties(self.folder / "worker.properties", worker)
        write_properties(self.folder / "sink.properties", sink)
        return self._java(
            KAFKA_3, f"{CONNECT}.cli.ConnectStandalone", "worker.properties", "sink.properties"
        )

    def _java(self, release, *arguments):
        """Start Java with the jars of a Kafka release, or else with those of the frameworks."""
        if release:
            path = f"{self.request.getfixturevalue('library')}:{jars(release)}/*"
        else:
            path = self.request.getfixturevalue("class_path")
        logging = ("-Dlog4j2.level=WARN", "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn")
        if release is KAFKA_3:
            logging = ("-Dlog4j.configuration=file:log4j.properties",)
        output = self.started.enter_context(TemporaryFile("a+b"))  # noqa: SIM115
        process = subprocess.Popen(
            [*JAVA, "-Xmx256m", *logging, "-cp", path, *arguments],
            cwd=self.folder, stdin=subprocess.DEVNULL, stdout=output, stderr=subprocess.STDOUT,
        )  # fmt: skip
        self.started.callback(process.wait)
        self.started.callback(process.kill)
        return Running(process, output)

    def list_committed_messages(self):
        config = {"bootstrap.servers": self.broker.address, "group.id": self.group, "log_level": 0}
        partitions = [TopicPartition("shop-orders", number) for number in range(len(KEYS))]
        with closing(Consumer(config)) as consumer:
            committed = consumer.committed(partitions, HANGS_S)
        return {text for it in committed for text in MESSAGES[it.partition][: max(it.offset, 0)]}

    def list_files_with_plaintext(self):
        segments = (self.folder / "data").rglob("*.log")
        return [file for file in segments if CANARY.encode() in file.read_bytes()]


@pytest.fixture
def applications(request, folder, broker, settings, openbao):
    openbao.call("sys/unseal", key=openbao.unseal_key)
    group = re.sub(r"\W", "_", request.node.name)
    with ExitStack() as started:
        made = Applications(folder, broker, settings, group, request, started)
        made.configure({})
        yield made


def hears(program, *texts):
    """Wait until the program has printed all these texts."""

    def has_printed():
        output = program.output()
        return all(text in output for text in texts)

    until(lambda: has_printed() or program.ended(), f"the texts {texts}")
    assert has_printed(), program.output()[-6000:]


def terminate(program):
    program.process.terminate()
    until(program.ended, "the end of the program")
    program.finish()


def without(properties, *names):
    return {name: value for name, value in properties.items() if name not in names}


@pytest.mark.parametrize(
    "kind",
    [
        "class",
        *(
            pytest.param(kind, marks=takes_long)
            for kind in ("console", "object", "serde", "spring", "streams", "connect")
        ),
    ],
)
def test_reader_with_default_settings_loses_no_record(applications, openbao, kind):
    # Only a plain consumer needs the bundle's enable.auto.commit=false.
    is_plain = kind in {"class", "object", "serde"}
    defaults = None if is_plain else without(applications.bundle(), "enable.auto.commit")
    delivered = set()

    def start():
        return applications.start(kind, "shop-orders", properties=defaults)

    def check_commits(reader):
        delivered.update(re.findall(r"order \d/\d\.", reader.output()))
        assert applications.list_committed_messages() <= delivered, reader.output()[-6000:]

    openbao.call("sys/seal")
    for stop in (lambda reader: reader.end(signal.SIGKILL), terminate):
        reader = start()
        hears(reader, WAITS)
        stop(reader)
        check_commits(reader)
    openbao.call("sys/unseal", key=openbao.unseal_key)

    applications.configure({"strongbox.age.identity.file": "first.age"})
    reader = start()
    hears(reader, "no identity matches")
    terminate(reader)
    check_commits(reader)

    applications.configure({})
    missing = {text for texts in MESSAGES for text in texts} - delivered
    assert {"order 1/3.", "order 1/4."} <= missing
    hears(start(), *missing)


@takes_long
def test_console_commits_a_refused_record_only_if_told_to_skip_it(applications):
    applications.configure({"strongbox.keys.shop-*": "age:first,vault:transit/shop"})
    console = applications.start("console", "shop-orders")
    assert "add --skip-message-on-error" in console.finish()
    assert console.process.returncode == 1
    assert "order 1/3." not in applications.list_committed_messages()
    console = applications.start("console", "shop-orders", "--skip-message-on-error")
    hears(console, "refused (key)", "order 1/4.")


def test_console_with_invalid_settings_reads_nothing(applications):
    applications.configure({"strongbox.domian": "production"})
    console = applications.start("console", "shop-orders", "--max-messages", "1")
    assert "did you mean strongbox.domain?" in console.finish()
    assert (console.process.returncode, applications.list_committed_messages()) == (1, set())


@pytest.mark.parametrize(
    ("kind", "more", "reason"),
    [
        ("object", {}, "set enable.auto.commit=false"),
        ("class", {}, "set enable.auto.commit=false"),
        ("serde", {"auto.offset.reset": "earliest"}, "use DecryptingDeserializer"),
        ("class", {"enable.auto.commit": "false"}, "auto.offset.reset is missing"),
        ("share", {}, "a share consumer cannot read encrypted topics"),
        ("console-share", {}, "a share consumer cannot read encrypted topics"),
    ],
    ids=["object", "class", "serde", "reset", "share", "console-share"],
)
def test_consumer_that_could_lose_records_is_refused(applications, kind, more, reason):
    left_out = ("enable.auto.commit", "auto.offset.reset", "interceptor.classes")
    defaults = without(applications.bundle(), *left_out)
    consumer = applications.start(kind, "shop-orders", properties=defaults | more)
    hears(consumer, reason)
    assert "order " not in consumer.finish() and consumer.process.returncode == 1


@takes_long
def test_share_consumer_with_an_object_stops_at_its_first_record(applications, broker):
    # The broker would create its internal topic with three replicas.
    broker.create_topics(NewTopic("shop-shared", 1, 1), NewTopic("__share_group_state", 50, 1))
    properties = without(applications.bundle(), "interceptor.classes")
    consumer = applications.start("share-object", "shop-shared", properties=properties)
    producer = Producer({"bootstrap.servers": broker.address})

    def has_stopped():
        producer.produce("shop-shared", "a share group begins at the end")
        producer.flush(HANGS_S)
        return consumer.ended()

    until(has_stopped, "the share consumer", every_s=1)
    assert "StoppedError: a share consumer cannot read encrypted topics" in consumer.output()


def test_producer_with_its_own_serializer_sends_only_to_unencrypted_topics(applications):
    def produce(topic, message, **more):
        properties = applications.bundle() | more
        producer = applications.start("produce", topic, message, properties=properties)
        return producer.finish(), producer.process.returncode

    own = "PlainClients$OwnInterceptor"
    output, status = produce("shop-cards", CANARY)
    assert status == 1 and "the record was not sent, as it is not encrypted" in output
    output, status = produce("shop-cards", CANARY, **{"interceptor.classes": own})
    assert status == 1 and f"add {GUARD} to interceptor.classes" in output
    assert applications.list_files_with_plaintext() == []
    output, status = produce("clicks", "a click", **{"interceptor.classes": f"{own},{GUARD}"})
    assert status == 0, output


def count_bytes(folder, pattern):
    segments = list(folder.glob(f"data/{pattern}-0/*.log"))
    assert segments
    return sum(segment.stat().st_size for segment in segments)


@takes_long
@pytest.mark.parametrize(("kind", "ending"), [("count", "changelog"), ("regroup", "repartition")])
def test_streams_stops_before_it_writes_plaintext_to_an_internal_topic(applications, kind, ending):
    streams = applications.start(kind, "shop-cards")
    hears(streams, f"-{ending}: the record was not sent, as it is not encrypted")
    terminate(streams)
    assert count_bytes(applications.folder, f"{applications.group}-*-{ending}") == 0
    assert applications.list_files_with_plaintext() == []


@takes_long
def test_streams_without_the_guard_stops_before_it_decrypts(applications):
    properties = without(applications.bundle(), "metric.reporters")
    properties |= {"producer.interceptor.classes": ""}
    streams = applications.start("streams", "shop-cards", properties=properties)
    hears(streams, f"add {GUARD} to interceptor.classes")
    assert CANARY not in streams.output()


@takes_long
def test_streams_counts_an_unencrypted_topic(applications):
    hears(applications.start("count-plaintext", "clicks"), "count: ")
    changelog = f"{applications.group}-*-changelog"
    until(lambda: count_bytes(applications.folder, changelog), "the changelog")


@takes_long
def test_streams_with_wrapped_serdes_joins_and_counts_in_ciphertext(applications):
    applications.group = "shop-wrapped"
    hears(applications.start("wrapped", "shop-cards"), "count: 1")
    assert count_bytes(applications.folder, "shop-wrapped-*-repartition")
    assert applications.list_files_with_plaintext() == []
