"""A simulated cluster that restarts in batches, for several test files."""

import json

import pytest

from tests.support.recorded.simulated_cluster import initial

BEGIN = "from tests.support.recorded.simulated_cluster import install\ninstall()\n"
ROLL = """\
from pyinfra import host
from strongbox.roles.kafka import deploy as kafka
from strongbox.runtime.deploy_startup import begin_deploy
from strongbox.wiring import get_host_context

brokers = get_host_context(begin_deploy(), host.name).brokers
kafka.roll_brokers(brokers, lambda _: False, lambda _: True)
"""
PATCH = "from strongbox.deploys import patch_hosts\npatch_hosts()\n"
REBOOT = ("--data", "patch_reboot=True")


class Simulated:
    def __init__(self, inventory, pyinfra, folder):
        self.inventory, self.pyinfra, self.folder = inventory, pyinfra, folder
        self.grow(6)
        inventory.all["kafka_restart_batch"] = 100

    def grow(self, count):
        first = self.inventory.data("kafka1")
        self.inventory.groups["brokers"] = [
            (f"@fake/kafka{number}",
             first | {"kafka_broker_id": number, "common_hostname": f"kafka{number}.fake.test",
                      "common_addresses": [f"10.0.5.{number}"]})
            for number in range(1, count + 1)
        ]  # fmt: skip
        self.state = initial(count)

    def run(self, *options, deploy=ROLL):
        file, path = self.folder / "state.json", self.folder / "deploy.py"
        file.write_text(json.dumps(self.state | {"events": []}))
        path.write_text(BEGIN + deploy)
        variables = {"SIMULATED": str(file)}
        result = self.pyinfra(self.inventory, str(path), *options, variables=variables)
        self.state = json.loads(file.read_text())
        return result

    def rounds(self, prefix="kafka"):
        """Return the host numbers of each batch that was down in the last run, in order."""
        found, down = [], set()
        for event in self.state["events"]:
            kind, _, name = event.partition(" ")
            if kind == "stop" and name.startswith(prefix):
                found += [] if down else [[]]
                found[-1] = sorted([*found[-1], int(name.removeprefix(prefix))])
                down.add(name)
            elif kind == "ready":
                down.discard(name)
        return found

    def with_topic(self, replicas, min_isr=None):
        return [*self.state["partitions"], ["new", 0, replicas, min_isr]]


@pytest.fixture
def cluster(inventory, pyinfra, tmp_path):
    return Simulated(inventory, pyinfra, tmp_path)
