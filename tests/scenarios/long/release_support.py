"""Moves a running cluster between releases."""

import re
from contextlib import contextmanager
from dataclasses import replace

import pytest

from tests.scenarios.zookeeper_support import observe_clients, read_strongbox_version
from tests.support.cluster.lab_cluster import INVENTORY
from tests.support.cluster.outage import fully_replicated
from tests.support.cluster.server_restarts import restarted_since
from tests.support.execution.speed import until
from tests.support.releases.earlier_releases import drop_driver_import, extract_release
from tests.support.verification.verify_runs import answers, verify

# Both report node_exporter's port and its folder's group. c739e52 cannot test a broker's internal
# port from a controller.
_OF_EXPORTER = {"host.ports", "files.foreign"}
_NOT_PASSING = {"c739e52": {*_OF_EXPORTER, "wire.authority"}, "a2fed40": _OF_EXPORTER}
# The first releases' labs had at least two brokers.
_ONE_BROKER = """
if len(brokers) == 1:
    brokers[0][1].update(
        kafka_default_replication_factor=1, kafka_min_insync_replicas=1,
        kafka_allow_acks_from_one_copy=True, kafka_allow_unsafe_restart=True,
    )
"""


@pytest.fixture
def release(cluster):
    """The cluster with the commands of the release that `up_with_release` has extracted."""
    variables = {"PYTHONPATH": str(cluster.lab.folder / "release")}
    return replace(cluster, ready=None, variables=variables)


def prepare_rollback(cluster, commit, tree):
    """Remove the folder's defaults that a release does not know, as step 1 of "Roll back" says.

    :return: the same cluster, with that release's commands.
    """
    known = (extract_release(commit, tree) / "docs/settings.md").read_text()
    file = cluster.folder / "group_data/all.py"
    for name in re.findall(r"(?m)^(?!ssh_)(\w+) = ", file.read_text()):
        if f"`{name}`" not in known:
            file.write_text(re.sub(rf"(?m)^{name} = .*", "", file.read_text()))
    return replace(cluster, ready=None, variables={"PYTHONPATH": str(tree)})


@contextmanager
def switching_release(cluster):
    """Update the folder to the release of that cluster object, which the block must deploy."""
    version = read_strongbox_version(cluster)
    cluster.strongbox("new", ".")
    yield
    assert read_strongbox_version(cluster) != version
    cluster.assert_verified()
    cluster.assert_in_step()


def restart_under_load(cluster, *command, **data):
    """Run strongbox, or else site.py, which must restart every service and lose no record."""
    before = cluster.pids()
    with cluster.loses_nothing():
        output = cluster.strongbox(*command) if command else cluster.deploy("site", **data)
    assert restarted_since(cluster, before) == {*cluster.hosts}
    return output


def clone_release(cluster, commit, tree):
    """Return the cluster with the commands of a release without shared hosts.

    It runs as in a clone, with its own settings for the lab, on the same ca/ and custody/.
    """
    drop_driver_import(extract_release(commit, tree) / INVENTORY)
    with (tree / INVENTORY).open("a") as inventory:
        inventory.write(_ONE_BROKER)
    release = replace(cluster, ready=None, variables={"PYTHONPATH": str(tree)})
    release.folder = tree
    return release


def commit_offsets(cluster):
    """Record what clients see, for `roll_back_and_upgrade`."""
    cluster.check_ledger("consumed")
    cluster.state["clients"] = observe_clients(cluster, commit=True)


def roll_back_and_upgrade(cluster, commit, tree):
    """Go back through a reboot by "Roll back" in docs/upgrade-strongbox.md, and forward again."""
    release = clone_release(cluster, commit, tree)
    if commit == "92111d4e":
        release.strongbox("ca", "sign", "-i", INVENTORY, "--yes")
    release.deploy("site", "--dry", "--diff")
    restart_under_load(release)
    cluster.tool("reboot", "kafka1")
    release.deploy("unlock")
    cluster.check_ledger(commit)
    until(lambda: fully_replicated(cluster), "full ISRs")
    report, _ = verify(release)
    failed = answers(report, "finding") | answers(report, "could not tell")
    assert {check for check, _ in failed} == _NOT_PASSING.get(commit, set()), failed
    for line in failed.get(("files.foreign", "kafka1"), ()):
        assert line == "of another user or group: /srv/strongbox/kafka/exporter"

    restart_under_load(cluster)
    assert observe_clients(cluster) == cluster.state["clients"]
    cluster.assert_verified()
    cluster.assert_in_step()
