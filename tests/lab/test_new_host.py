"""Debian hosts are provisioned as the README says: with the package from a Git URL or a wheel, and
a folder from `strongbox new`. Other tests use the clone, and hosts with Kafka preinstalled."""

from __future__ import annotations

import os
import re

import pytest

from lab import network
from lab.dist.__main__ import KAFKA_3, KAFKA_4
from lab.state import PROJECT, USER
from tests.support.cluster.lab_cluster import Cluster
from tests.support.cluster.topologies import lab_beside
from tests.support.execution.terminal import converse
from tests.support.execution.thorough import takes_long
from tests.support.releases.installed_package import LATER, environment, install, releases

pytestmark = takes_long
APPLY = [("Press Enter to apply", "")]
INVENTORY = "inventories/payments.py"
# The ZooKeeper jars that the JVM has open.
ZOOKEEPER_JARS = (
    "readlink /proc/$(pgrep -x java)/fd/* | sed -n 's|.*/libs/\\(zookeeper-.*\\)|\\1|p' | sort -u"
)


@pytest.fixture
def cluster():
    """A lab that is not up yet."""
    made = Cluster(lab_beside("n"))
    yield made
    made.down()


def render_inventory(cluster):
    """Return an inventory of a ZooKeeper host and a broker, independent of the lab's code."""
    archive = str(cluster.lab.archives / KAFKA_3.archive)
    quick = ["-XX:TieredStopAtLevel=1"]  # halves the CPU time
    by_group = {
        "zookeepers": {
            "zookeeper_id": 1, "zookeeper_archive": archive, "zookeeper_jvm_options": quick,
        },
        "brokers": {
            "kafka_broker_id": 1, "kafka_archive": archive, "kafka_jvm_options": quick,
            "kafka_default_replication_factor": 1, "kafka_min_insync_replicas": 1,
        },
    }  # fmt: skip
    lines = []
    for host in cluster.lab.hosts():
        settings = by_group[host.role] | {
            "ssh_hostname": host.address,
            "ssh_user": USER,
            "ssh_key": str(cluster.lab.key),
            "ssh_known_hosts_file": str(cluster.lab.known_hosts),
            "common_hostname": host.fqdn,
            "common_addresses": [host.address],
            "volumes_unencrypted": True,
            "hardening_kernel_unprotected": True,
        }
        lines.append(f"{host.role} = {[(host.name, settings)]!r}\n")
    return "".join(lines)


def test_package_from_a_git_url_installs_a_cluster_that_an_upgrade_leaves_unchanged(
    cluster, tmp_path
):
    cluster.up("--driver", "nspawn", "--zookeepers", "1", "--brokers", "1", STRONGBOX_LAB_BARE="1")
    assert set(cluster.everywhere("ls -A /opt").values()) == {""}
    installed, folder = environment(tmp_path), tmp_path / "payments"
    now, later = releases(tmp_path)
    installed.pip(now)

    def run(*words):
        result = installed.run(
            folder if folder.exists() else tmp_path, "-m", *words,
            before=network.inside_with_names(cluster.lab),
            STRONGBOX_CA_PASSPHRASE="six words that nobody else knows",
        )  # fmt: skip
        assert result.returncode == 0, (result.stdout + result.stderr)[-4000:]
        return result.stdout

    run("strongbox", "new", "payments")
    (folder / INVENTORY).write_text(render_inventory(cluster))
    run("strongbox", "ca", "init", "-i", INVENTORY)
    run("pyinfra", "-y", INVENTORY, "deploys/site.py")
    installed_there = cluster.everywhere("ls /opt/strongbox")
    assert all({"dist", "classes"} <= {*found.split()} for found in installed_there.values())
    # Apache's archive has 3.8.4, which needs a restart to load a certificate.
    assert set(cluster.everywhere(ZOOKEEPER_JARS).values()) == {
        "zookeeper-3.8.6.jar\nzookeeper-jute-3.8.6.jar\n"
    }
    before = cluster.pids()
    run("pyinfra", "-y", INVENTORY, "deploys/rotate_certs.py",
        "--data", "rotate=leaf", "--data", "rotate_again_after_minutes=0")  # fmt: skip
    assert cluster.pids() == before
    cluster.kafka("topics", "--create", "--topic", "paid")
    cluster.ssh("kafka1", "echo one message | kafka-cli console-producer --topic paid")

    pinned = folder / "requirements.txt"
    assert pinned.read_text() == f"{now}\n"
    pinned.write_text(later)
    installed.pip("-r", pinned)
    assert run("strongbox", "--version").split()[-1] == LATER
    run("strongbox", "new", ".")
    assert run("strongbox", "drift", INVENTORY, "deploys/site.py").startswith("in sync")
    # Its exit code is 0 only if every check passes.
    run("pyinfra", "-y", INVENTORY, "deploys/verify.py")
    read = ("--topic", "paid", "--from-beginning", "--max-messages", "1")
    assert "one message" in cluster.kafka("console-consumer", *read)


class Newcomer:
    """Types the README's commands on a terminal, with the installed wheel and an empty home."""

    def __init__(self, cluster, root):
        readme = (PROJECT / "README.md").read_text()
        (block,) = re.findall(r"```sh\n(strongbox new .*?)```", readme, re.DOTALL)
        self.new, self.site, self.access, self.issue, self.send, self.receive = block.splitlines()
        self.installed, self.cluster = install(root), cluster
        self.home, self.folder = root / "home", root / "payments"
        self.folder.mkdir()
        (self.home / ".ssh").mkdir(parents=True)

    def type(self, command, answers=(), code=0):
        path = f"{self.installed.python.parent}:{os.environ['PATH']}"
        ended, shown = converse(
            [*network.inside_with_names(self.cluster.lab), "bash", "-c", command], answers,
            cwd=self.folder, env={"HOME": str(self.home), "PATH": path},
        )  # fmt: skip
        print(f"$ {command}\n{shown}")
        assert ended == code and "Warning" not in shown, shown[-4000:]
        return shown

    def declare(self, hosts, controllers, ssh_entries="", zookeeper=False):
        lab = self.cluster.lab
        option, release = (" --zookeeper", KAFKA_3) if zookeeper else ("", KAFKA_4)
        quorum = "ZooKeeper servers" if zookeeper else "Controllers"
        (self.home / ".ssh/config").write_text(
            f"User {USER}\nIdentityFile {lab.key}\n{ssh_entries}"
        )
        on_console = self.cluster.everywhere("ssh-keygen -lf /etc/ssh/ssh_host_ed25519_key.pub")
        roles = [(rf"{quorum} .*\[{controllers}\]", "")] if controllers else []
        if controllers.count(",") == 2:  # the three hosts are brokers too
            roles.append(("Racks of", ""))
        return self.type(
            self.new.replace("kafka1 kafka2 kafka3", hosts + option),
            [
                *roles,
                ("Kafka's archive", lab.archives / release.archive),
                *((re.escape(on_console[host].split()[1]), "y") for host in hosts.split()),
                ("Set volumes_unencrypted", "y"),
                ("Set hardening_kernel_unprotected", "y"),
                ("Create payments", ""),
            ],
        )

    def reach_first_message(self):
        self.type(self.site, APPLY)
        self.type(self.access, APPLY)
        self.type(self.issue)
        self.type(self.send)
        assert "hello\n" in self.type(self.receive)


@pytest.fixture
def newcomer(cluster, tmp_path):
    return Newcomer(cluster, tmp_path)


def test_wheel_and_readme_install_a_cluster_on_the_private_one_of_two_networks(cluster, newcomer):
    cluster.up("--driver", "nspawn", "--hosts", "3", "--two-networks", STRONGBOX_LAB_BARE="1")
    assert set(cluster.everywhere("ls -A /opt").values()) == {""}
    first, second, _ = hosts = cluster.lab.hosts()
    route = cluster.ssh("kafka1", f"ip route get {second.public_address} 2>&1 || true")
    assert "unreachable" in route
    aliases = "".join(f"Host {it.name}\n HostName {it.public_address}\n" for it in hosts)
    shown = newcomer.declare("kafka1 kafka2 kafka3", "kafka1,kafka2,kafka3", aliases)
    assert "warning" not in shown
    declared = (newcomer.folder / INVENTORY).read_text()
    assert all(f'"common_addresses": ["{it.address}"]' in declared for it in hosts)
    assert first.public_address in (newcomer.folder / "ssh_config.example").read_text()
    assert len(newcomer.type("strongbox run site --dry --diff 2>&1 | cat").splitlines()) < 900

    cluster.ssh("kafka1", "sed -i.whole /kafka2/d /etc/hosts")
    assert f"cannot resolve {second.fqdn}" in newcomer.type(newcomer.site, APPLY, code=1)
    assert set(cluster.everywhere("ls -A /srv").values()) == {""}
    cluster.ssh("kafka1", "mv /etc/hosts.whole /etc/hosts")

    newcomer.reach_first_message()
    connections = cluster.ssh("kafka2", "ss -Htnp state established | grep java")
    assert first.address in connections and second.public_address not in connections
    assert newcomer.type("strongbox drift --json -q 2>/dev/null") == "[]\n"
    newcomer.type("strongbox run verify -y")


def test_wheel_and_readme_install_a_cluster_with_zookeeper(cluster, newcomer):
    cluster.up("--driver", "nspawn", "--hosts", "3", STRONGBOX_LAB_BARE="1")
    assert set(cluster.everywhere("ls -A /opt").values()) == {""}
    newcomer.declare("kafka1 kafka2 kafka3", "kafka1,kafka2,kafka3", zookeeper=True)
    newcomer.reach_first_message()
    running = cluster.everywhere("systemctl is-active zookeeper kafka")
    assert set(running.values()) == {"active\nactive\n"}
    assert newcomer.type("strongbox drift --json -q 2>/dev/null") == "[]\n"
    newcomer.type("strongbox run verify -y")


def test_readme_works_on_a_host_with_only_ipv6(cluster, newcomer):
    cluster.up("--driver", "nspawn", "--hosts", "1", "--ipv6")
    alias = f"Host kafka1\n HostName {cluster.address('kafka1')}\n"
    assert "warning" not in newcomer.declare("kafka1", "", alias)
    assert '"common_addresses": ["fd77::101"]' in (newcomer.folder / INVENTORY).read_text()
    newcomer.reach_first_message()


def test_formatted_disk_with_a_shared_link_is_usable_after_the_printed_advice(cluster, newcomer):
    lab = cluster.lab
    cluster.up("--driver", "uml", "--hosts", "1", "--data-disks", "1")
    # It sorts before the disks' own links.
    rule = 'KERNEL=="ubd[bc]", SYMLINK+="disk/by-id/both"'
    cluster.ssh(
        "kafka1",
        f"echo '{rule}' >/etc/udev/rules.d/99-both.rules && udevadm control --reload && "
        "mkfs.ext4 -q /dev/ubdc && mount /dev/ubdc /mnt && udevadm trigger -s block --settle",
    )
    (newcomer.home / ".ssh/config").write_text(f"User {USER}\nIdentityFile {lab.key}\n")
    new = (
        f"strongbox new . kafka1 --no-input --disks kafka1=ubdb,ubdc --known-hosts "
        f"{lab.known_hosts} --archive {lab.archives / KAFKA_4.archive}"
    )
    (advice,) = re.findall(r"`(sudo umount .*?)`", newcomer.type(new, code=1))
    cluster.ssh("kafka1", f"{advice} && udevadm settle")
    assert "by-id/both" not in newcomer.type(new)
    plan = " ".join(newcomer.type("strongbox run site --dry").split())
    assert "serial lab-data1): format, as the disk is empty" in plan

    file = newcomer.folder / INVENTORY
    # The link moves with each udev event, so a second volume would sometimes be the same disk.
    only_main = 'del brokers[0][1]["volumes_layout"]["data1"]\n'
    file.write_text(file.read_text().replace("lab-main", "both") + only_main)
    assert "is a name of several disks" in newcomer.type("strongbox run site -y", code=1)
