"""Two clusters mirror each other's topics, and applications fail over and back."""

from __future__ import annotations

import base64
import operator
import re
import shlex
import signal
import subprocess
import sys
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

import pytest

from lab import fetch
from lab.dist.__main__ import KAFKA_3, KAFKA_4, MIRRORMAKER_4, Release, build
from strongbox.custody import age_identity
from strongbox.workflows.mirror.mirrormaker_config import MIRROR_ACLS
from tests.support.cluster.lab_cluster import Cluster
from tests.support.cluster.mirrored_site import ALONE, SEND, Site
from tests.support.cluster.topologies import lab_beside
from tests.support.execution.speed import HANGS_S, until
from tests.support.execution.thorough import takes_long

pytestmark = takes_long
_EAST = {"orders": {"partitions": 1}, "encrypted-orders": {"partitions": 1}}
_WEST = {"encrypted-others": {"partitions": 1}}
# Runs with the bundles payments and billing, on the local and the mirrored topic.
_ENCRYPTED = """
import sys
from pathlib import Path
from confluent_kafka import Consumer, Producer
from strongbox_messages import Decryptor, DecryptionError, Encryptor, load_properties
east, west = map(Path, sys.argv[1:])

def send(folder, topic, value, partition=0):
    producer = Producer({
        **load_properties(folder / "payments/librdkafka.properties"), "acks": "all",
        "compression.type": "gzip", "message.max.bytes": 4_000_000,
    })
    errors = []
    producer.produce(topic, value, partition=partition, on_delivery=lambda it, _: errors.append(it))
    assert producer.flush(120) == 0
    return errors[0]

def read(topic):
    consumer = Consumer({**load_properties(west / "billing/librdkafka.properties"),
                         "group.id": "billing", "auto.offset.reset": "earliest"})
    consumer.subscribe([topic])
    while (message := consumer.poll(120)) is not None and message.error():
        pass
    consumer.close()
    return message.value()

writer = Encryptor(load_properties(east / "payments/messages.properties"))
value = writer.encrypt(b"12 EUR", "encrypted-orders")
send(east, "encrypted-orders", value)
reader = Decryptor(load_properties(east / "billing/messages.properties"))
there = read("encrypted-orders")
assert there == value and reader.decrypt(there, "encrypted-orders") == b"12 EUR"
assert send(west, "encrypted-others", there).name() == "INVALID_RECORD"
try:
    reader.decrypt(there, "encrypted-others")
except DecryptionError as refused:
    print(refused)
# A record that fits only when compressed, in a new partition.
assert send(east, "encrypted-orders", value + bytes(3_000_000), 1) is None
"""


def _resize(hosts: Cluster, release: Release, sites: int, workers: int = 0) -> None:
    """Keep or start the hosts of that many sites. West has the first of each kind."""
    size = ("--brokers", str(sites), "--shared-controllers", str(sites), "--workers", str(workers))
    hosts.resize("--driver", "nspawn", *size, **{fetch.WITH_KAFKA_4: str(int(release is KAFKA_4))})


@pytest.fixture
def sites(
    ready: subprocess.Popen[str], tmp_path: Path, request: pytest.FixtureRequest
) -> Iterator[tuple[Site, Site]]:
    """Clusters ``west`` and ``east``. The parameter is their release. With Kafka 4, each has its
    own folder."""
    release = request.param
    made = Cluster(lab_beside("s"), ready=ready)
    try:
        _resize(made, release, 2)
        age_identity.create_age_identity(made.lab.identity)
        assert made.python("-m", "lab.dist", "--release", release.version).returncode == 0
        found = []
        for number, topics in enumerate((_WEST, _EAST), 1):
            folder = tmp_path / str(number)
            folder.mkdir()
            # This name selects group_data/lab.py.
            site = Site(made, folder / "lab.py", number, folder, release)
            if release is KAFKA_4:
                site.create_folder(tmp_path / ("west" if number == 1 else "east"))
            site.declare(topics)
            site.succeed("-m", "strongbox", "ca", "init", "-i", str(site.inventory))
            for name in ("shop", "payments", "billing"):
                where = ("-i", str(site.inventory), "--out", str(folder))
                site.succeed("-m", "strongbox", "clients", "issue", name, *where)
            found.append(site)
        yield found[0], found[1]
    finally:
        made.down()


def _at_once(*steps: Callable[[], None]) -> None:
    with ThreadPoolExecutor() as pool:
        list(pool.map(operator.call, steps))


@dataclass
class Mirror:
    """MirrorMaker on the west's broker."""

    west: Site
    east: Site
    folder: Path

    def run(self, *more: str, status: int = 0) -> str:
        result = self.west.hosts.within(
            *self.east.python("-m", "strongbox", "mirror"), "-i", str(self.east.inventory), "--to",
            str(self.west.inventory), "--out", str(self.folder), "--location", "/tmp/mirror", *more,
        )  # fmt: skip
        assert result.returncode == status, result.stderr
        print(output := result.stdout + result.stderr)
        return output

    def left(self, topic: str = "orders") -> int:
        found = re.search(rf"^{topic}: (\d+) messages are not mirrored to", self.run("--lag"), re.M)
        assert found
        return int(found[1])

    def start(self) -> None:
        packed = subprocess.run(
            ["tar", "-C", self.folder, "--mode=a+rX", "-c", "."], capture_output=True, check=True
        )
        archive = base64.b64encode(build(release=MIRRORMAKER_4).read_bytes()).decode()
        self.west.hosts.ssh("kafka1", "base64 -d | tar -C /opt -xz", stdin=archive)
        # Only other projects' libraries come from the brokers' archive.
        clients = f"/opt/strongbox/dist/*/libs/kafka-clients-{KAFKA_4.version}.jar"
        others = f"$(ls $(dirname {clients})/*.jar | grep -v {KAFKA_4.version}.jar)"
        jars = f"/opt/{MIRRORMAKER_4.top}/libs/*.jar {others}"
        self.west.hosts.ssh(
            "kafka1",
            "rm -rf /tmp/mirror; mkdir /tmp/mirror; base64 -d | tar -C /tmp/mirror -x; "
            f"libs=$(echo {jars} | tr ' ' :); systemctl reset-failed mirror 2>/dev/null; "
            "systemd-run --unit mirror --uid=kafka -p WorkingDirectory=/tmp "
            'java -Xmx512m -XX:TieredStopAtLevel=1 -cp "$libs" '
            "org.apache.kafka.connect.mirror.MirrorMaker /tmp/mirror/mirror.properties",
            stdin=base64.b64encode(packed.stdout).decode(),
        )

    def stop(self) -> None:
        self.west.hosts.ssh("kafka1", "systemctl stop mirror")


@contextmanager
def _ordering(site: Site, output_file: Path) -> Iterator[None]:
    """Produce orders and record the acknowledged ones, until their cluster is lost."""
    with output_file.open("wb") as file:
        process = subprocess.Popen(site.client(SEND, "east", 10**6), stdout=file)
        try:
            yield
        finally:
            process.send_signal(signal.SIGKILL)
            process.wait(HANGS_S)


@pytest.mark.parametrize("sites", [KAFKA_4], indirect=True, ids=["4.4 in two folders"])
def test_applications_fail_over_to_the_standby_cluster_and_fail_back(
    sites: tuple[Site, Site], tmp_path: Path
) -> None:
    west, east = sites
    hosts, noted = west.hosts, tmp_path / "acknowledged"
    _at_once(west.provide, east.provide)
    mirror = Mirror(west, east, tmp_path / "mirror")
    assert "have to grant MirrorMaker" not in mirror.run()
    with _ordering(east, noted):
        read = east.read("shop", 500)
        mirror.start()
        until(lambda: _group(hosts) >= 0, "the group's offsets", every_s=5)
        more = ("--alter", "--topic", "encrypted-orders", "--partitions", "2")
        hosts.kafka("topics", *more, host="kafka2")
        result = hosts.within(
            sys.executable, "-c", _ENCRYPTED, str(east.clients), str(west.clients)
        )
        assert result.returncode == 0, result.stderr
        assert "the record was encrypted for topic encrypted-orders" in result.stdout
        until(lambda: mirror.left("encrypted-orders") == 0, "a large message", every_s=5)
        mirror.stop()
        left = mirror.left()
        hosts.tool("cut", "kafka2")
    acknowledged, copied = noted.read_text().split(), west.read()
    lost = len(acknowledged) - len(copied)
    print(f"{lost} of {len(acknowledged)} messages were lost with their site")
    assert copied == acknowledged[: len(copied)] and lost >= left > 0
    output = mirror.run("--lag", status=1)
    assert "east does not answer" in output and "last message in west was written 20" in output
    went_on = west.read("shop")
    assert went_on and [*dict.fromkeys(read + went_on)] == copied
    west.send("west", 300)

    # Rebuild it on new hosts from the kept files, with the topic that applications now use.
    _resize(hosts, KAFKA_4, 1)
    _resize(hosts, KAFKA_4, 2)
    west.declare(_WEST | _EAST)
    east.declare({})
    east.provide()
    mirror.run("--renew")
    assert "orders: east will receive" in mirror.run("--resume")
    mirror.start()
    everything = copied + [f"west{number}" for number in range(300)]
    until(lambda: mirror.left() == 0, "all topics", every_s=5)
    assert east.read() == everything

    mirror.stop()
    west.declare(_WEST)
    east.declare(_EAST)
    output = mirror.run("--resume")
    assert "orders: west will receive 0 remaining messages, and all new ones" in output
    mirror.run("--renew")
    mirror.start()
    east.send("again", 100)
    until(lambda: mirror.left() == 0, "what came since", every_s=5)
    assert west.read() == east.read() == everything + [f"again{number}" for number in range(100)]


@pytest.mark.parametrize("sites", [KAFKA_3], indirect=True, ids=["3.9 in one folder"])
def test_connect_workers_mirror_exactly_once_and_restore_a_lost_cluster(
    sites: tuple[Site, Site], tmp_path: Path
) -> None:
    """Each message arrives once, although a worker is killed meanwhile."""
    west, east = sites
    hosts, mirror = west.hosts, Mirror(west, east, tmp_path / "mirror")
    _resize(hosts, KAFKA_3, 2, workers=1)
    mirror.run()

    def copies(site: Site, topics: dict[str, dict[str, int]], *sources: str) -> None:
        found = {
            name: {"bundle": str(mirror.folder / name / "mirror"), "topics": ["orders"]}
            for name in sources
        }
        kept_out = {"mirror": {"may": [*MIRROR_ACLS], "may_not": ["All topic workers-*"]}}
        rights = ALONE["access_acls"] | kept_out
        site.declare(topics, connect_mirrors=found, access_acls=rights)

    def stop(site: Site, topics: dict[str, dict[str, int]]) -> None:
        copies(site, topics)
        site.run("connectors")

    def go_on(site: Site) -> str:
        """Fail over with the command that strongbox prints."""
        site.provide()
        if site is west:  # it has messages and stored offsets
            plain = hosts.python(
                "-m", "pyinfra", str(site.inventory), "deploys/connectors.py", "-y"
            )
            assert "would skip or repeat messages" in plain.stderr, plain.stderr
        output = mirror.run("--resume")
        (command,) = re.findall(r"from these offsets, run: (.*)", output)
        site.succeed("-m", *shlex.split(command), "-y")
        return output

    copies(west, _WEST, "east")
    _at_once(west.provide, east.provide)
    west.run("connectors")
    east.send("east", 300)
    read = east.read("shop", 100)
    until(lambda: _group(hosts) >= 0, "the group's offsets", every_s=5)
    hosts.ssh("connect1", "systemctl kill --signal=KILL kafka-connect")
    east.send("again", 300)
    until(lambda: mirror.left() == 0, "all orders", every_s=5)
    everything = [f"{kind}{number}" for kind in ("east", "again") for number in range(300)]
    assert west.read() == east.read() == everything

    hosts.tool("cut", "kafka2")
    stop(west, _WEST)
    assert [*dict.fromkeys(read + west.read("shop"))] == everything
    west.send("west", 300)
    everything += [f"west{number}" for number in range(300)]

    # Rebuild it on new hosts, with a worker.
    _resize(hosts, KAFKA_3, 1, workers=1)
    _resize(hosts, KAFKA_3, 2, workers=2)
    orders = {"orders": _EAST["orders"]}
    copies(west, _WEST | orders)
    copies(east, {}, "west")
    mirror.run("--renew")
    assert "orders: east will receive 900 remaining messages" in go_on(east)
    until(lambda: mirror.left() == 0, "all orders", every_s=5)
    assert east.read() == everything

    # West's worker still has its offsets in the lost topic.
    stop(east, {})
    copies(west, _WEST, "east")
    copies(east, orders)
    assert "orders: west will receive 0 remaining messages, and all new ones" in go_on(west)
    east.send("back", 100)
    everything += [f"back{number}" for number in range(100)]
    until(lambda: mirror.left() == 0, "what came since", every_s=5)
    assert west.read() == east.read() == everything


def _group(hosts: Cluster) -> int:
    """Return the shop's committed offset in west; -1 until one has been mirrored."""
    output = hosts.ssh(
        "kafka1", "kafka-cli consumer-groups --describe --group shop 2>/dev/null || :"
    )
    found = re.search(r"\sorders\s+0\s+(\d+)", output)
    return int(found[1]) if found else -1
