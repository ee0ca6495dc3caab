"""An upgrade from one line of Kafka 4 to the next, by docs/upgrade-kafka.md.

Three hosts have a broker and a controller each. A standby cluster with a Connect worker, which
stays on the older line, mirrors their ledger throughout. The tests run in this order.
"""

import re
import sys

import pytest

from lab import fetch
from lab.dist.__main__ import KAFKA_4, KAFKA_4_PREVIOUS
from strongbox.workflows.mirror.mirrormaker_config import MIRROR_ACLS
from tests.support.cluster.lab_cluster import INVENTORY, Cluster
from tests.support.cluster.mirrored_site import Site
from tests.support.cluster.topologies import lab_beside
from tests.support.execution.speed import until
from tests.support.execution.thorough import takes_long
from tests.support.releases.kafka_4_3 import SUPPORT_4_3
from tests.support.scenarios.long.release import restart_under_load
from tests.support.scenarios.scenario import ACCESS, LEDGER, Scenario

pytestmark = takes_long
HOST = "kafka2"
_OF_STANDBY = ("kafka1", "connect1")
_WITHOUT_STANDBY = f"""
controllers, brokers, connect = (
    [it for it in group if it[0] not in {_OF_STANDBY}] for group in (controllers, brokers, connect)
)
all = ([it[0] for it in brokers], all[1])
"""


class Primary(Scenario):
    """The lab's hosts without those of the standby cluster."""

    def resize(self, *options, **environment):
        super().resize(*options, **environment)
        self.info["hosts"] = [it for it in self.info["hosts"] if it["name"] not in _OF_STANDBY]

    def declare(self, where="all", /, **settings):
        super().declare(where, **settings)
        append(self.folder / INVENTORY, _WITHOUT_STANDBY)

    def use_release(self, release):
        self.declare(kafka_archive=str(fetch.kafka(self.lab.archives, print, release)))


def append(file, text):
    file.write_text(file.read_text() + text)


def read_versions(cluster, host, *units):
    """Return the Kafka version whose jar each of a host's services has open."""
    listings = (f"ls -l /proc/$(systemctl show -p MainPID --value {unit})/fd" for unit in units)
    return {
        re.findall(r"/kafka-clients-([\d.]+)\.jar", cluster.ssh(host, it))[0] for it in listings
    }


def read_finalised(cluster):
    features = cluster.kafka("features", "describe", host=HOST)
    return re.findall(r"metadata\.version.*FinalizedVersionLevel: ([\d.]+)", features)[0]


def roll(cluster, release):
    """Change to a release under load, and return the run's output."""
    cluster.use_release(release)
    output = restart_under_load(cluster)
    for host in cluster.hosts:
        assert read_versions(cluster, host, "kafka", "kafka-controller") == {release.version}
    cluster.check_ledger(release.version)
    return output


def wait_until_mirrored(primary, standby):
    """Wait until the standby has each record of the ledger, once and in its partition's order."""
    client = standby.clients / "shop/librdkafka.properties"

    def has_all():
        words = ("kcat", "-F", str(client), "-C", "-e", "-t", LEDGER, "-f", r"%p %s\n")
        rows = [*map(str.split, primary.within("timeout", "600", *words).stdout.splitlines())]
        return all(
            [value for number, value in rows if int(number) == partition] == records
            for partition, records in enumerate(primary.state["ledger"])
        )

    until(has_all, "the mirrored ledger", every_s=5)


@pytest.fixture(scope="module")
def primary(ready, request):
    cluster = Primary(lab_beside("l"), ready=ready)
    request.addfinalizer(cluster.down)
    cluster.up(
        "--driver", "nspawn", "--brokers", "4", "--shared-controllers", "4", "--workers", "1"
    )
    cluster.use_release(KAFKA_4_PREVIOUS)
    cluster.declare(access_acls=ACCESS["access_acls"] | {"mirror": {"may": [*MIRROR_ACLS]}})
    return cluster


@pytest.fixture(scope="module")
def standby(primary):
    folder = primary.lab.folder
    site = Site(Cluster(primary.lab), folder, 1, folder / "west-clients", KAFKA_4_PREVIOUS)
    site.create_folder(folder / "west")
    append(site.home / "group_data/west.py", SUPPORT_4_3)
    site.declare({})
    where = ("-i", str(site.inventory))
    site.succeed("-m", "strongbox", "ca", "init", *where)
    site.succeed("-m", "strongbox", "clients", "issue", "shop", *where, "--out", str(site.clients))
    return site


def test_older_line_is_refused_for_users_and_installed_for_tests(primary):
    assert "Kafka 4.3, which this strongbox does not support" in primary.refused("site", "--dry")
    append(primary.folder / "group_data/lab.py", SUPPORT_4_3)
    primary.install()
    primary.check_ledger("installed")
    assert read_finalised(primary) == "4.3"
    primary.assert_verified()


def test_mirrormaker_runs_on_a_kafka_4_worker(primary, standby):
    out = primary.lab.folder / "mirror"
    between = ("-i", INVENTORY, "--to", str(standby.inventory), "--out", str(out))
    result = primary.within(sys.executable, "-m", "strongbox", "mirror", *between)
    assert result.returncode == 0, result.stderr
    source = {"bundle": str(out / "lab/mirror"), "topics": [LEDGER]}
    standby.declare({}, connect_mirrors={"lab": source})
    standby.provide()
    standby.run("connectors")
    assert read_versions(primary, "connect1", "kafka-connect") == {KAFKA_4_PREVIOUS.version}
    wait_until_mirrored(primary, standby)


def test_upgrade_and_its_rollback_lose_nothing(primary):
    assert "--release-version 4.4" in roll(primary, KAFKA_4)
    assert "--release-version" not in roll(primary, KAFKA_4_PREVIOUS)
    assert read_finalised(primary) == "4.3"


def test_second_upgrade_is_finalised_by_the_printed_command(primary, standby):
    output = " ".join(roll(primary, KAFKA_4).split())
    (command,) = {*re.findall(r"on a broker: (sudo kafka-cli .*?)\. This cannot", output)}
    with primary.loses_nothing():
        primary.ssh(HOST, command)
        until(lambda: read_finalised(primary) == "4.4", "the new metadata.version")
    primary.check_ledger("finalised")
    wait_until_mirrored(primary, standby)
    primary.assert_verified()


def test_older_archive_is_refused_after_finalising(primary):
    before = primary.pids()
    primary.use_release(KAFKA_4_PREVIOUS)
    for options in (("--dry",), ()):
        refusal = " ".join(primary.refused("site", *options).split())
        assert "older than the cluster's finalised metadata.version" in refusal
        assert "use Kafka 4.4" in refusal
    assert primary.pids() == before
    primary.check_ledger("refused")
