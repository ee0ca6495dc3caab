"""A project folder for the custody command, for several test files."""

from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from click.testing import CliRunner

from strongbox.cli import main
from strongbox.custody.age import AgeCustody
from strongbox.custody.key_backups import KeyBackupStore
from strongbox.inventory.cluster import RawInventoryHost, build_cluster
from strongbox.operator_io.secret_source import SecretSource


@dataclass
class Site:
    """A folder with an inventory of one cluster, in which the command runs."""

    folder: Path
    settings: dict[str, Any]
    hosts: dict[str, RawInventoryHost] = field(default_factory=dict)

    def write(self, **settings):
        volume = {"device": "/dev/disk/by-id/one", "min_gib": 1, "max_gib": 9}
        shared = {"common_cluster": "payments", "volumes_layout": {"main": volume}}
        zookeeper = {"zookeeper_id": 1, "zookeeper_archive": "software.tgz"}
        members = [("zk1", "zookeepers", zookeeper)]
        for number in (1, 2, 3):
            broker = {"kafka_broker_id": number, "kafka_archive": "software.tgz"}
            members.append((f"kafka{number}", "brokers", broker))
        for number, (name, group, own) in enumerate(members):
            own |= {"common_hostname": f"{name}.test", "common_addresses": [f"10.0.0.{number}"]}
            self.hosts[name] = RawInventoryHost({group}, shared | self.settings | settings | own)

    def cluster(self, path):
        """Replaces pyinfra's inventory loading, which monkey-patches this process for gevent."""
        assert path == "cluster.py"
        return build_cluster(self.hosts)

    def run(self, *arguments):
        return CliRunner().invoke(main, ["custody", *arguments])

    def custody(self, *recipients):
        return AgeCustody(recipients, SecretSource(file=str(self.folder / "anna.age")))

    @property
    def records(self):
        """The key backups that Anna can unwrap."""
        return KeyBackupStore("custody", self.custody(*self.settings["custody_recipients"]))

    def refused(self, message, *arguments):
        result = self.run(*arguments)
        assert result.exit_code == 1
        assert message in result.output
        return result.output
