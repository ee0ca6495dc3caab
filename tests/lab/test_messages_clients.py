"""Each kind of client decrypts the records of all others, and refuses forged ones.

They run in the lab's network, with the bundles of `strongbox clients` and the manual's settings.
"""

from __future__ import annotations

import shutil
import signal
import subprocess
import sys
import uuid
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path
from tempfile import TemporaryFile

import pytest

from lab.load import read_properties
from lab.network import enter, inside_with_names
from lab.state import PROJECT
from strongbox.pki.trust_anchor import locate_anchor
from strongbox.roles.messages.recipient_history import locate_history
from tests.support.clients import lab_clients
from tests.support.cluster.lab_cluster import Cluster, Running, lab_with
from tests.support.cluster.topologies import ONE_BROKER, on
from tests.support.execution.speed import JAVA, until
from tests.support.execution.thorough import takes_long
from tests.support.key_services.vault import Vault, serving
from tests.support.leaks import broker_search

pytestmark = [takes_long, on(ONE_BROKER)]

JARS = PROJECT / "libraries/java/age/target/jars"  # of `make libraries`
APPLICATION = PROJECT / "tests/data/Application.java"
CONNECT = "org.apache.kafka.connect"
TEXT = "org.apache.kafka.common.serialization.String"
_LOG = """
log4j.rootLogger=WARN, out
log4j.appender.out=org.apache.log4j.ConsoleAppender
log4j.appender.out.layout=org.apache.log4j.PatternLayout
log4j.appender.out.layout.ConversionPattern=%p %m%n
"""


@dataclass
class Applications:
    """Programs of payments, which writes, of billing, which reads, and of shop, which does both.

    :param words: the command prefix that enters the lab's network.
    :param topics: the prefix of all topic names.
    """

    bundles: Path
    libs: Path
    words: list[str]
    topics: str
    running: ExitStack

    def start(self, *command: str | Path, stdin: str = "") -> Running:
        output_file = self.running.enter_context(TemporaryFile())  # noqa: SIM115
        process = subprocess.Popen(
            [*self.words, *command], cwd=PROJECT,
            stdin=subprocess.PIPE, stdout=output_file, stderr=subprocess.STDOUT,
        )  # fmt: skip
        self.running.callback(process.wait)
        self.running.callback(process.kill)
        assert process.stdin
        process.stdin.write(stdin.encode())
        process.stdin.close()
        return Running(process, output_file)

    def python(self, name: str, *does: str) -> Running:
        program = (sys.executable, "-m", "tests.support.clients.encrypting_application")
        return self.start(*program, self.bundles / name, *does)

    def done(self, *does: str) -> None:
        """Run the Python application as payments, and wait for it to succeed."""
        run = self.python("payments", *does)
        output = run.finish()
        assert run.process.returncode == 0, output

    def named(self, *topics: str) -> list[str]:
        return [self.topics + topic for topic in topics]

    def java(self, *arguments: str | Path, jars: Path = JARS, stdin: str = "") -> Running:
        log = self.written("log4j", _LOG)
        return self.start(
            *JAVA, "-Xmx256m",
            f"-Dlog4j.configuration=file:{log}", "-cp", f"{jars}/*:{self.libs}/*", *arguments,
            stdin=stdin,
        )  # fmt: skip

    def written(self, name: str, *parts: str | dict[str, object]) -> Path:
        """Write a properties file, and return its path."""
        file = self.bundles / f"{name}.properties"
        lines = (
            part if isinstance(part, str) else "".join(f"{k} = {v}\n" for k, v in part.items())
            for part in parts
        )
        file.write_text("".join(lines))
        return file

    def application(self, name: str, *does: str, **more: object) -> Running:
        """Start the Java application with the properties of its bundle."""
        own = (self.bundles / name / "client-messages.properties").read_text()
        group = {"group.id": f"{self.topics}{name}", "auto.offset.reset": "earliest"}
        inner = {
            "strongbox.serializer": f"{TEXT}Serializer",
            "strongbox.deserializer": f"{TEXT}Deserializer",
        }
        file = self.written(f"{name}-{does[0]}", own, group | inner | more)
        return self.java(APPLICATION, file, *does)

    def streams(self, **more: object) -> Running:
        secret = self.bundles / "joins"
        secret.touch(0o600)
        secret.write_text("the same in all instances" * 2)
        return self.application(
            "shop", "join", self.topics,
            **{
                "application.id": f"{self.topics}shop",
                "state.dir": self.bundles / "state",
                "default.key.serde": "org.apache.kafka.common.serialization.Serdes$StringSerde",
                "default.value.serde": "strongbox.messages.EncryptingSerde",
                "strongbox.join.secret.file": secret,
                "default.deserialization.exception.handler":
                    "org.apache.kafka.streams.errors.LogAndContinueExceptionHandler",
                "commit.interval.ms": 1000,
                "session.timeout.ms": 6000,
            }, **more,
        )  # fmt: skip

    def console(self, kind: str, name: str, *more: str, stdin: str = "") -> Running:
        """Kafka's own console tools."""
        client = self.bundles / name
        servers = read_properties(client / "client.properties")["bootstrap.servers"]
        main = {
            "producer": "kafka.tools.ConsoleProducer",
            "consumer": "org.apache.kafka.tools.consumer.ConsoleConsumer",
        }
        return self.java(
            main[kind], "--bootstrap-server", servers, f"--{kind}.config",
            client / "client.properties", *more, stdin=stdin,
        )  # fmt: skip

    def connect(self, source: Path, sink: Path, *topics: str, **consumer: object) -> Running:
        """A worker that sends the lines of a file, and writes messages into another."""
        plugins, shop = self.bundles / "plugins", self.bundles / "shop"
        shutil.copytree(JARS, plugins / "strongbox", dirs_exist_ok=True)
        client: dict[str, object] = {**read_properties(shop / "client.properties")}
        consumer = {"group.id": f"{self.topics}connect"} | consumer
        worker = self.written(
            "worker",
            client,
            {f"producer.{name}": value for name, value in client.items()},
            {f"consumer.{name}": value for name, value in (client | consumer).items()},
            {
                "plugin.path": plugins,
                "offset.storage.file.filename": self.bundles / "offsets",
                "listeners": "http://127.0.0.1:0",
                "key.converter": f"{CONNECT}.storage.StringConverter",
                "value.converter": "strongbox.messages.EncryptingConverter",
                "value.converter.strongbox.converter": f"{CONNECT}.storage.StringConverter",
                "value.converter.strongbox.settings.file": shop / "messages.properties",
            },
        )
        sending = {
            "name": "source",
            "connector.class": f"{CONNECT}.file.FileStreamSourceConnector",
            "file": source,
            "topic": topics[0],
        }
        receiving = {
            "name": "sink",
            "connector.class": f"{CONNECT}.file.FileStreamSinkConnector",
            "file": sink,
            "topics": ",".join(topics),
            "errors.tolerance": "all",
            "errors.log.enable": "true",
        }
        return self.java(
            f"{CONNECT}.cli.ConnectStandalone", worker,
            self.written("source", sending), self.written("sink", receiving), jars=plugins,
        )  # fmt: skip


@pytest.fixture(scope="module")
def vault(cluster: Cluster) -> Iterator[tuple[Vault, str]]:
    """A Vault on the loopback interface of the lab's network, and its address there."""
    made = Vault()
    server = serving(made)
    with ThreadPoolExecutor(1) as thread:
        thread.submit(enter, cluster.lab).result()
        address = thread.submit(server.__enter__).result()
        yield made, address
        server.__exit__(None, None, None)


@pytest.fixture(scope="module")
def bundles(
    cluster: Cluster, vault: tuple[Vault, str], tmp_path_factory: pytest.TempPathFactory
) -> Iterator[Path]:
    folder = tmp_path_factory.mktemp("bundles")
    token = folder / "token"
    token.touch(0o600)
    token.write_text("hvs.first")
    who = {"writers": ["payments", "shop"], "readers": ["billing", "shop"]}
    inventory = lab_with(
        folder,
        messages_topics={
            "encrypted-*": {"keys": ["age:lab"], **who},
            "vault-*": {"keys": ["vault:transit/orders"], **who},
        },
        messages_vault_address=vault[1],
        messages_vault_token_file=str(token),
    )
    lab_clients.bundles(cluster, folder, "payments", "shop", "billing", inventory=inventory)
    yield folder
    lab_clients.forget(cluster, "payments", "shop", "billing")
    # Or a later verification would report shop as a former reader with the lab's identity.
    locate_history(locate_anchor(cluster.lab.ca_dir / "lab", None)).unlink()


@pytest.fixture
def applications(
    request: pytest.FixtureRequest, cluster: Cluster, bundles: Path, libs: Path
) -> Iterator[Applications]:
    """They have all ACLs on topics and groups whose prefix begins with the parameter."""
    prefix = f"{request.param}-{uuid.uuid4().hex[:8]}-"
    allowed = (f"--allow-principal=User:{name}" for name in ("payments", "billing", "shop"))
    cluster.kafka(
        "acls", "--add", *allowed, "--operation", "All", "--topic", prefix, "--group", prefix,
        "--resource-pattern-type", "prefixed",
    )  # fmt: skip
    cluster.ssh(
        "kafka1",
        f"for topic in orders customers joined; do kafka-cli topics --create --topic {prefix}$topic"
        " & done; wait",
    )
    with ExitStack() as running:
        words = inside_with_names(cluster.lab)
        yield Applications(bundles, libs, words, prefix, running)
    # A later verification of this cluster would rightly report the forged records.
    cluster.kafka("topics", "--delete", "--topic", f"{prefix}.*")


def hears(client: Running, *texts: str, sink: Path | None = None) -> None:
    """Wait until a program has printed all these texts, or written them to *sink*."""

    def all_there() -> bool:
        output = sink.read_text() if sink else client.output()
        return all(text in output for text in texts)

    until(lambda: all_there() or client.ended(), "all that a client reads")
    assert all_there(), client.output()[-4000:]


@pytest.mark.parametrize("applications", ["encrypted"], indirect=True)
def test_all_client_types_decrypt_each_others_records_and_refuse_forged_ones(
    cluster: Cluster, applications: Applications, tmp_path: Path
) -> None:
    canary = f"CANARY-{uuid.uuid4().hex}"
    customers, *topics = applications.named("customers", "orders", "joined")
    settings = "strongbox.settings.file={}/{}/messages.properties"
    writers = ("python", "java", "console", "connect")
    sent = [f"o{number} c1 {canary}-{name}" for number, name in enumerate(writers)]
    applications.done("produce", customers, f"c1 {canary}-customer")
    applications.done("produce", topics[0], sent[0])
    applications.done("forge", topics[0])
    source, sink = tmp_path / "source", tmp_path / "sink"
    source.write_text(f"{sent[3]}\n")
    sink.touch()
    worker = applications.connect(source, sink, *topics)
    streams = applications.streams()
    readers = [
        applications.python("billing", "consume", *topics),
        applications.application("billing", "consume", *topics),
        applications.console(
            "consumer", "billing", "--include", "|".join(topics), "--from-beginning",
            "--skip-message-on-error", "--group", f"{applications.topics}console",
            "--property", "value.deserializer=strongbox.messages.ConsoleDeserializer",
            "--property",
            f"value.deserializer.{settings.format(applications.bundles, 'billing')}",
        ),
    ]  # fmt: skip
    applications.application("payments", "produce", topics[0], sent[1])
    applications.console(
        "producer", "payments", "--topic", topics[0],
        "--line-reader", "strongbox.messages.EncryptingLineReader",
        "--property", settings.format(applications.bundles, "payments"), stdin=f"{sent[2]}\n",
    )  # fmt: skip
    expected = [f"{order}{more}\n" for order in sent for more in ("", f" c1 {canary}-customer")]
    hears(worker, *expected, sink=sink)
    for reader in readers:
        hears(reader, *expected)
    for client in (worker, streams, *readers):
        assert client.output().count("refused (signature)") >= 2, client.output()
        assert client.output().count("refused (content)") >= 1
        assert "FORGED" not in client.output() + sink.read_text()

    streams.end(signal.SIGKILL)
    shutil.rmtree(applications.bundles / "state")
    streams = applications.streams()
    applications.done("produce", topics[0], f"late c1 {canary}")
    hears(worker, f"late c1 {canary} c1 {canary}-customer\n", sink=sink)  # from a restored store
    clear = f"CANARY-{uuid.uuid4().hex}"
    # The control for the search of memory is the topic's name, which every broker keeps there. The
    # buffers that held the message itself may have been reused by then.
    lab_clients.exchange(cluster, clear, clear)
    broker_search.by_no_broker(canary, clear, cluster)


@pytest.mark.parametrize("applications", ["vault"], indirect=True)
def test_key_service_outage_loses_no_record(
    applications: Applications, vault: tuple[Vault, str], tmp_path: Path
) -> None:
    """The outage exceeds the consumers' poll interval, and they are set to skip bad records."""
    customers, *topics = applications.named("customers", "orders", "joined")
    sent = [f"o{number} c1 {uuid.uuid4().hex}" for number in range(3)]
    applications.done("produce", customers, "c1 Ann")
    applications.done("produce", topics[0], sent[0])
    applications.done("forge", topics[0])
    for order in sent[1:]:
        applications.done("produce", topics[0], order)
    vault[0].sealed = True
    sink = tmp_path / "sink"
    sink.touch()
    late = {"max.poll.interval.ms": 6000}
    worker = applications.connect(tmp_path / "none", sink, *topics, **late)
    streams = applications.streams(**late)
    java = applications.application("billing", "consume", *topics, **late)
    python = applications.python("billing", "consume", *topics)
    for client in (worker, streams, java):
        hears(client, "poll timeout has expired")
    hears(python, "maximum poll interval")
    expected = [f"{order}{more}\n" for order in sent for more in ("", " c1 Ann")]
    assert not any(text in java.output() + python.output() + sink.read_text() for text in expected)
    vault[0].sealed = False
    hears(worker, *expected, sink=sink)
    for client in (java, python):
        hears(client, *expected)
    for client in (worker, streams, java, python):
        assert "refused (signature)" in client.output()
