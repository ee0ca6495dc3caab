"""Installs a cluster with an earlier release, and restarts it under load."""

from dataclasses import replace

import pytest

from lab import fetch
from strongbox.custody import age_identity
from tests.support.cluster.lab_cluster import INVENTORY
from tests.support.cluster.server_restarts import restarted_since
from tests.support.releases.earlier_releases import drop_driver_import, extract_release
from tests.support.scenarios.scenario import ACCESS
from tests.support.scenarios.zookeeper import observe_clients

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


def restart_under_load(cluster, *command, **data):
    """Run strongbox, or else site.py, which must restart every service and lose no record."""
    before = cluster.pids()
    with cluster.loses_nothing():
        output = cluster.strongbox(*command) if command else cluster.deploy("site", **data)
    assert restarted_since(cluster, before) == {*cluster.hosts}
    return output


def _clone_release(cluster, commit, tree):
    """Return the cluster with the commands of a release without shared hosts.

    It runs as in a clone, with its own settings for the lab, on the same ca/ and custody/.
    """
    drop_driver_import(extract_release(commit, tree) / INVENTORY)
    with (tree / INVENTORY).open("a") as inventory:
        inventory.write(_ONE_BROKER)
    release = replace(cluster, ready=None, variables={"PYTHONPATH": str(tree)})
    release.folder = tree
    return release


def install_with_clone(cluster, commit, tree, *size, has_access=True):
    """Start hosts with LUKS, and install them with a release that has no `strongbox run`."""
    cluster.resize("--driver", "uml", *size)
    fetch.kafka(cluster.lab.archives, print)
    age_identity.create_age_identity(cluster.lab.identity)
    release = _clone_release(cluster, commit, tree)
    release.strongbox("ca", "init", "-i", INVENTORY)
    release.deploy("site")
    if has_access:
        topics, acls = ACCESS["access_topics"], ACCESS["access_acls"]
        release.deploy("access", access_topics=topics, access_rights=acls)
    for who in (("admin", "--operator"), ("demo",)):
        release.strongbox("client", "-i", INVENTORY, *who, "--out", str(cluster.lab.clients))


def commit_offsets(cluster):
    """Record what clients see, to compare it after an upgrade."""
    cluster.check_ledger("consumed")
    cluster.state["clients"] = observe_clients(cluster, commit=True)
