"""Fixtures for tests that need real disks or a real broker on this machine, but no cluster."""

from __future__ import annotations

import socket
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path

import pytest
from confluent_kafka import KafkaException, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic, OffsetSpec

from tests.fake.conftest import ready
from tests.support.execution.speed import HANGS_S, JAVA, until
from tests.support.local.disks import MIB, Disk, MakeDisk, attach, detach

# A test file that imported this fixture would start a fork server of its own.
__all__ = ["ready"]
_PLAIN = "org.apache.kafka.common.security.plain.PlainLoginModule"


@pytest.fixture
def disk(tmp_path: Path) -> Iterator[MakeDisk]:
    """``disk(size_mib)`` creates an empty loop device, which is read-only with ``read_only=True``.

    ``disk(backing=FILE)`` attaches an existing file.
    """
    made: list[Disk] = []

    def make(size_mib: int = 64, *, read_only: bool = False, backing: Path | None = None) -> Disk:
        if backing is None:
            backing = tmp_path / f"disk{len(made)}.img"
            with backing.open("wb") as file:
                file.truncate(size_mib * MIB)
        made.append(attach(backing, read_only))
        return made[-1]

    yield make
    problems = []
    for one in reversed(made):
        try:
            detach(one)
        except AssertionError as problem:
            problems.append(str(problem))
    assert not problems, problems


_TAKEN: list[socket.socket] = []


def free_ports(count: int) -> list[int]:
    """Return loopback ports that stay reserved until the test process ends.

    A server can still listen on them if it sets SO_REUSEADDR, as Java's do.
    """
    for _ in range(count):
        taken = socket.socket()
        taken.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        taken.bind(("127.0.0.1", 0))
        _TAKEN.append(taken)
    return [taken.getsockname()[1] for taken in _TAKEN[-count:]]


@dataclass(frozen=True)
class Broker:
    """The addresses of a running broker.

    :ivar address: a plaintext listener, on which every client is a super user.
    :ivar guarded: a SASL/PLAIN listener for the user ``guest`` (password ``guest``), who has no
        ACLs.
    """

    address: str
    guarded: str

    def create_topics(self, *topics: NewTopic) -> None:
        """Create topics, and wait until the broker leads all their partitions."""
        admin = AdminClient({"bootstrap.servers": self.address, "log_level": 0})
        for created in admin.create_topics([*topics]).values():
            created.result(HANGS_S)
        ends = {
            TopicPartition(topic.topic, number): OffsetSpec.latest()
            for topic in topics
            for number in range(topic.num_partitions)
        }

        def leads() -> bool:
            # A new client each time, as a client caches "unknown topic".
            client = AdminClient({"bootstrap.servers": self.address, "log_level": 0})
            return not any(it.exception(HANGS_S) for it in client.list_offsets(ends).values())

        until(leads, "the new partitions")


@pytest.fixture(scope="session")
def broker(libs: Path, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Broker]:
    """One broker for the whole session, so tests see each other's topics."""
    with running(libs, tmp_path_factory.mktemp("broker")) as made:
        yield made


@contextmanager
def running(libs: Path, folder: Path, overrides: str = "") -> Iterator[Broker]:
    """Run a single-node KRaft cluster on loopback until the block ends.

    :param overrides: lines that are appended to its properties.
    """
    address, guarded, controller = (f"127.0.0.1:{port}" for port in free_ports(3))
    settings = folder / "server.properties"
    settings.write_text(f"""
process.roles = broker,controller
node.id = 1
controller.quorum.voters = 1@{controller}
controller.listener.names = CONTROLLER
listeners = PLAINTEXT://{address},GUARDED://{guarded},CONTROLLER://{controller}
listener.security.protocol.map = PLAINTEXT:PLAINTEXT,GUARDED:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT
sasl.enabled.mechanisms = PLAIN
listener.name.guarded.plain.sasl.jaas.config = {_PLAIN} required user_guest="guest";
authorizer.class.name = org.apache.kafka.metadata.authorizer.StandardAuthorizer
super.users = User:ANONYMOUS
log.dirs = {folder}/data
# A stall must not fence the only broker.
broker.session.timeout.ms = 600000
offsets.topic.replication.factor = 1
offsets.topic.num.partitions = 1
transaction.state.log.replication.factor = 1
transaction.state.log.min.isr = 1
transaction.state.log.num.partitions = 1
{overrides}
""")
    java = [*JAVA, "-Xmx512m", "-cp", f"{libs}/*"]
    name = ["-t", "AAAAAAAAAAAAAAAAAAAAAQ", "-c", str(settings)]
    subprocess.run([*java, "kafka.tools.StorageTool", "format", *name], check=True)
    with (folder / "output").open("wb") as output_file:
        server = subprocess.Popen(
            [*java, "kafka.Kafka", str(settings)], stdout=output_file, stderr=output_file
        )
    try:
        client = AdminClient({"bootstrap.servers": address, "log_level": 0})
        while True:
            assert server.poll() is None, (folder / "output").read_text()
            with suppress(KafkaException):
                client.list_topics(timeout=1)
                break
        yield Broker(address, guarded)
    finally:
        server.kill()
        server.wait()
