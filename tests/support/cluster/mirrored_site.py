"""One of two clusters in a lab that mirror each other."""

from __future__ import annotations

import sys
import uuid
from dataclasses import dataclass
from pathlib import Path

from lab import network
from lab.dist.__main__ import Release
from lab.state import PROJECT
from strongbox.workflows.mirror.mirrormaker_config import MIRROR_ACLS
from strongbox.workflows.new import folder_template
from tests.support.cluster.lab_cluster import INVENTORY, Cluster

ALONE = {
    "kafka_default_replication_factor": 1, "kafka_min_insync_replicas": 1,
    "kafka_allow_acks_from_one_replica": True, "kafka_allow_unsafe_restart": True,
    "messages_domain": "shops",
    "access_acls": {
        "shop": {"produces": ["*"], "consumes": ["*"], "groups": ["*"]},
        "payments": {"produces": ["*"]}, "billing": {"consumes": ["*"], "groups": ["*"]},
        "mirror": {"may": [*MIRROR_ACLS]},
    },
}  # fmt: skip
# Both clusters are in one lab, so that they reach each other.
_INVENTORY = """\
import runpy
_lab = runpy.run_path({lab!r})
_more = _lab["all"][1] | {more!r}
access_topics = {topics!r}
controllers, brokers, connect = (
    [(name, data | _more | {{"access_topics": access_topics}})
     for name, data in _lab[group] if name.endswith("{number}")]
    for group in ("controllers", "brokers", "connect")
)
del access_topics
"""
# The lab's settings for a cluster folder, which keeps its own CAs and passphrase.
_GROUP_DATA = """\
import runpy as _runpy
globals().update({{
    name: value for name, value in _runpy.run_path({lab!r}).items()
    if not name.startswith(("_", "tls_"))
}})
tls_passphrase_file = "passphrase"
"""
SEND = """
import itertools, sys, time
from confluent_kafka import Producer
from strongbox_messages import load_properties
producer = Producer({**load_properties(sys.argv[1]), "linger.ms": 50, "acks": "all"})
def print_delivered(error, message):
    error or print(message.value().decode(), flush=True)
for number in range(int(sys.argv[3])):
    producer.produce("orders", f"{sys.argv[2]}{number}", on_delivery=print_delivered)
    producer.poll(0)
    time.sleep(0.01)
producer.flush()
"""
_READ = """
import sys
from confluent_kafka import Consumer, KafkaError
from strongbox_messages import load_properties
file, group, most = sys.argv[1:]
consumer = Consumer({
    **load_properties(file), "group.id": group, "auto.offset.reset": "earliest",
    "enable.partition.eof": True, "enable.auto.commit": False,
})
consumer.subscribe(["orders"])
last, left = None, int(most) or 10**9
while left:
    message = consumer.poll(120)
    assert message, "nothing came"
    if message.error():
        assert message.error().code() == KafkaError._PARTITION_EOF, message.error()
        left *= int(most) > 0
        continue
    print(message.value().decode())
    last, left = message, left - 1
if last:
    consumer.commit(last, asynchronous=False)
consumer.close()
"""


@dataclass
class Site:
    """A cluster of one host with a controller and a broker, and perhaps a worker's host.

    :ivar clients: bundles of its applications.
    :ivar home: its own cluster folder, if it does not share the clone.
    """

    hosts: Cluster
    inventory: Path
    number: int
    clients: Path
    release: Release
    home: Path | None = None

    def create_folder(self, home: Path) -> None:
        """What `strongbox new` writes, with the lab's settings."""
        folder_template.write(home, "premises")
        self.home, self.inventory = home, home / f"inventories/{home.name}.py"
        settings = _GROUP_DATA.format(lab=str(PROJECT / "group_data/lab.py"))
        (home / f"group_data/{home.name}.py").write_text(settings)
        (home / "passphrase").touch(0o600)
        (home / "passphrase").write_text(f"a long passphrase for the CAs of {home.name}")

    def python(self, *arguments: str) -> list[str]:
        """The command that runs Python in the cluster's folder."""
        where = ("-C", str(self.home or PROJECT), f"PYTHONPATH={PROJECT}")
        return ["env", *where, sys.executable, *arguments]

    def succeed(self, *arguments: str) -> None:
        """Run Python in the cluster's folder."""
        hosts = self.hosts
        result = hosts.run(*self.python(*arguments)) if self.home else hosts.python(*arguments)
        assert result.returncode == 0, (result.stdout + result.stderr)[-4000:]

    def declare(self, topics: dict[str, dict[str, int]], **settings: object) -> None:
        name = "west" if self.number == 1 else "east"
        archive = str(PROJECT / ".lab/dist" / self.release.archive)
        more = ALONE | {"common_cluster": name, "kafka_archive": archive} | settings
        self.inventory.write_text(
            _INVENTORY.format(
                lab=str(PROJECT / INVENTORY), more=more, number=self.number, topics=topics
            )
        )

    def provide(self) -> None:
        for deploy in ("site", "access"):
            self.run(deploy)

    def run(self, deploy: str, *options: str) -> None:
        self.succeed("-m", "pyinfra", "-y", str(self.inventory), f"deploys/{deploy}.py", *options)

    def client(self, program: str, *words: object) -> list[str]:
        """Return a command that runs with the shop's client certificate."""
        file = self.clients / "shop/librdkafka.properties"
        inside = network.inside_with_names(self.hosts.lab)
        return [*inside, sys.executable, "-c", program, str(file), *map(str, words)]

    def send(self, kind: str, count: int) -> None:
        self.hosts.run(*self.client(SEND, kind, count)).check_returncode()

    def read(self, group: str = "", count: int = 0) -> list[str]:
        """Consume orders from the group's committed offsets, up to a number or to the end.
        Without a group, return all of them."""
        result = self.hosts.run(*self.client(_READ, group or uuid.uuid4(), count))
        assert result.returncode == 0, result.stderr
        return result.stdout.split()
