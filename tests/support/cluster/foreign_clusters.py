"""Kafka clusters installed without strongbox: an archive, minimal settings and no TLS."""

from __future__ import annotations

import signal
import subprocess
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path

from lab.dist.__main__ import KAFKA_2, KAFKA_3, KAFKA_4, Release, unpack
from lab.processes import ended, record
from tests.support.execution.speed import HANGS_S

_ENSEMBLE = """\
dataDir={folder}/zookeeper
clientPort={port}
admin.enableServer=false
"""
_BROKER = """\
listeners=PLAINTEXT://:{port}
advertised.listeners=PLAINTEXT://{host}:{port}
offsets.topic.replication.factor=2
transaction.state.log.replication.factor=1
transaction.state.log.min.isr=1
offsets.topic.num.partitions=5
num.partitions=3
default.replication.factor=2
log.retention.hours=48
log.dirs={folders}
"""
_WITH_ENSEMBLE = "broker.id={id}\nzookeeper.connect={ensemble}\n"
_WITH_QUORUM = """\
process.roles=broker
node.id={id}
controller.quorum.voters={voters}
controller.listener.names=CONTROLLER
listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT
"""
_CONTROLLER = """\
process.roles=controller
node.id={id}
controller.quorum.voters={voters}
listeners=CONTROLLER://:{port}
controller.listener.names=CONTROLLER
log.dirs={folder}/controller
"""
_COMBINED = """\
process.roles=broker,controller
node.id=1
controller.quorum.voters=1@{host}:9190
controller.listener.names=CONTROLLER
listeners=PLAINTEXT://:9192,CONTROLLER://{host}:9190
advertised.listeners=PLAINTEXT://{host}:9192
offsets.topic.replication.factor=1
offsets.topic.num.partitions=2
group.initial.rebalance.delay.ms=0
num.partitions=3
log.retention.hours=48
log.cleaner.dedupe.buffer.size=8388608
log.dirs={folder}/kafka-logs
"""
_CLUSTER = "b3RoZXItY2x1c3Rlci0wMQ"
_JAVA = ("java", "-Xmx384m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1")


@dataclass(frozen=True)
class Kind:
    """
    :param chroot: the brokers' chroot path in ZooKeeper.
    :param disks: the number of log directories of each broker.
    :param own_properties: lines at the end of a broker's file, by its ID.
    """

    release: Release
    chroot: str = ""
    disks: int = 1
    own_properties: Mapping[int, str] = field(default_factory=dict)

    @property
    def has_ensemble(self) -> bool:
        return self.release is not KAFKA_4


_DIFFERING = {
    1: "offsets.retention.minutes=43200\nnum.io.threads=4\n",
    2: "log.retention.minutes=4320\nmessage.max.bytes=2000000\n",
}
KINDS = {
    "2.8": Kind(KAFKA_2, chroot="/old", disks=2, own_properties=_DIFFERING),
    "3.9": Kind(KAFKA_3),
    "controllers": Kind(KAFKA_4),
}


@dataclass
class Foreign:
    """
    :param inside: the prefix that runs a command in the cluster's network.
    """

    kind: Kind
    folder: Path
    host: str
    inside: Sequence[str] = ()
    processes: dict[str, subprocess.Popen[bytes]] = field(default_factory=dict)

    @property
    def address(self) -> str:
        return f"{self.host}:9192"

    def _java(self, *arguments: str) -> list[str]:
        libs = self.folder / self.kind.release.top / "libs"
        return [*self.inside, *_JAVA, "-cp", f"{libs}/*", *arguments]

    def _start(self, name: str, main: str, settings: str) -> None:
        file = self.folder / f"{name}.properties"
        file.write_text(settings)
        if "process.roles" in settings and name not in self.processes:
            # As after an upgrade whose metadata.version was never finalised.
            format_ = ("format", "--ignore-formatted", "-t", _CLUSTER, "-r", "4.3", "-c", str(file))
            subprocess.run(self._java("kafka.tools.StorageTool", *format_), check=True,
                           stdout=subprocess.DEVNULL)  # fmt: skip
        with (self.folder / f"{name}.log").open("ab") as output_file:
            self.processes[name] = subprocess.Popen(
                self._java(main, str(file)), stdout=output_file, stderr=output_file
            )
        record(self.folder / f"{name}.pid", self.processes[name].pid)

    def start_combined(self) -> None:
        """Start a KRaft cluster of one process, `combined`, which is broker and controller 1."""
        unpack(self.folder, self.kind.release)
        self._start("combined", "kafka.Kafka", _COMBINED.format(host=self.host, folder=self.folder))

    def start(self, brokers: int) -> None:
        unpack(self.folder, self.kind.release)
        voters = f"9@{self.host}:9190"
        if self.kind.has_ensemble:
            ensemble = _ENSEMBLE.format(folder=self.folder, port=9190)
            self._start("zookeeper", "org.apache.zookeeper.server.quorum.QuorumPeerMain", ensemble)
        else:
            controller = _CONTROLLER.format(folder=self.folder, id=9, voters=voters, port=9190)
            self._start("controller", "kafka.Kafka", controller)
        for id_ in range(1, brokers + 1):
            folders = [f"{self.folder}/kafka-logs-{id_}-{at}" for at in range(self.kind.disks)]
            metadata = _WITH_ENSEMBLE if self.kind.has_ensemble else _WITH_QUORUM
            settings = (metadata + _BROKER).format(
                id=id_, host=self.host, port=9191 + id_, folders=",".join(folders), voters=voters,
                ensemble=f"{self.host}:9190{self.kind.chroot}",
            )  # fmt: skip
            settings += self.kind.own_properties.get(id_, "")
            self._start(f"broker{id_}", "kafka.Kafka", settings)

    def end(self, name: str) -> None:
        """Kill a server, also one that an earlier test run left in a kept lab."""
        assert ended(self.folder / f"{name}.pid", HANGS_S, signal.SIGKILL)
        if name in self.processes:
            self.processes[name].wait()


@contextmanager
def foreign(
    kind: str, folder: Path, host: str, inside: Sequence[str] = (), brokers: int = 2
) -> Iterator[Foreign]:
    made = Foreign(KINDS[kind], folder, host, inside)
    try:
        made.start(brokers)
        yield made
    finally:
        for name in made.processes:
            made.end(name)
