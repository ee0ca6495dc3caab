"""deploys/unlock.py compares the nodes' metadata after a restore from snapshots."""

import re

import pytest

from strongbox.engine.file_plan import PathKind, PathState
from strongbox.engine.host.probe_dispatcher import END
from strongbox.services.host.metadata_logs import ObservedLog
from tests.fake.conftest import ended
from tests.support.hosts.call_replies import answer
from tests.support.recorded.inventory import controllers

RESTORE = ("deploys/unlock.py", "--data", "volumes_snapshot_confirm=fake")
ABSENT = dict.fromkeys(("/etc/needrestart", "/etc/needrestart/conf.d"), PathState(PathKind.ABSENT))


def _record(inventory, **logs):
    inventory.everywhere(hardening_kernel_unprotected=True)
    for members in inventory.groups.values():
        for name, data in members:
            log = logs.get(name.removeprefix("@fake/"), ObservedLog((1, 5)))
            data["fake_responses"] = {
                "metadata_logs.probe_metadata_log": answer(log),
                "metadata_logs.delete_metadata_log": answer(None),
                "revocation_file.begin_restore": answer(None),
                "path_probes.probe_paths": answer(ABSENT),
                "text_file_probes.probe_properties_file": answer({}),
                "dpkg-query": [END],
                "getent passwd": [END],
            }


def _use_kraft(inventory):
    controllers(101, 102, 103)(inventory)
    archive = inventory.archive.rename(inventory.archive.with_name("kafka_2.13-4.4.0.tgz"))
    inventory.everywhere(kafka_archive=str(archive))


def _list_deleted(output):
    return sorted(
        re.findall(
            r"(\w+)\]\n  delete .* \(destructive\)\n  ([\w-]+)'s copy of the metadata was deleted",
            output,
        )
    )


def test_oldest_zookeeper_server_is_emptied(inventory, pyinfra):
    _record(inventory, zk2=ObservedLog((1, 4)), zk3=ObservedLog((1, 9)))
    assert _list_deleted(ended(pyinfra(inventory, *RESTORE, "-y"), 0)) == [("zk2", "zookeeper")]


def test_brokers_deny_applications_from_then_on(inventory, pyinfra):
    _record(inventory)
    output = ended(pyinfra(inventory, *RESTORE, "--dry"), 0)
    assert "restore [@fake/kafka1 @fake/kafka2 @fake/kafka3]\n  admit only super users" in output


@pytest.fixture
def staggered(inventory):
    _use_kraft(inventory)
    _record(inventory, c1=ObservedLog((1, 4)), c3=ObservedLog((1, 9)), kafka2=ObservedLog((1, 12)))


def test_oldest_controller_and_newer_broker_lose_their_copies(inventory, pyinfra, staggered):
    output = ended(
        pyinfra(inventory, *RESTORE, "-y"),
        0,
        "is newer than the controllers'",
        "may stay out of sync",
    )
    assert _list_deleted(output) == [("c1", "kafka-controller"), ("kafka2", "kafka")]


def test_dry_run_announces_the_comparison(inventory, pyinfra, staggered):
    output = ended(pyinfra(inventory, *RESTORE, "--dry"), 0, "if it conflicts with the other")
    assert _list_deleted(output) == []


def test_run_without_some_nodes_asks_for_another(inventory, pyinfra, staggered):
    result = pyinfra(inventory, *RESTORE, "-y", "--exclude", "@fake/kafka3")
    assert _list_deleted(ended(result, 0, "repeat this command with @fake/kafka3 too")) == []


def test_skipped_host_is_to_be_compared_when_it_is_back(inventory, pyinfra, staggered):
    result = pyinfra(inventory, *RESTORE, "-y", "--data", "skip_hosts=@fake/kafka3")
    assert len(_list_deleted(ended(result, 0, "kafka3 is back, repeat this command"))) == 2


def test_disks_of_two_clusters_are_refused(inventory, pyinfra):
    _use_kraft(inventory)
    logs = {f"kafka{it}": ObservedLog((1, 9), cluster_id=f"id{it}") for it in (1, 2)}
    _record(inventory, **logs)
    output = ended(pyinfra(inventory, *RESTORE, "-y"), 1, "different cluster IDs", "kafka2 has id2")
    assert _list_deleted(output) == []
