"""deploys/unlock.py on a new host that has taken over the volumes of another."""

import json
from dataclasses import replace

import pytest

from strongbox.engine.file_plan import PathKind, PathState
from strongbox.engine.host.probe_dispatcher import END
from strongbox.roles.volumes.host.block_device import MountPoint, ObservedVolumes
from strongbox.roles.volumes.names import luks_uuid
from tests.fake.conftest import ended
from tests.support.disks.volumes import DEVICE, EBS
from tests.support.hosts.call_replies import answer
from tests.support.recorded.unlock import STOPPED
from tests.support.roles.volumes.plan import EBS_READY


@pytest.fixture
def replaced(inventory):
    """kafka1 has the unmounted volume of former.test, and nothing installed."""
    main = {
        "device": DEVICE,
        "min_gib": 9.0,
        "max_gib": 11.0,
        "encryption": "ebs",
        "ebs_volume": EBS,
    }
    disk = replace(
        EBS_READY,
        uuid=luks_uuid("fake", "former.test", "main"),
        mounted=(),
        mount_point=MountPoint(),
        exclusive=True,
    )
    paths = [f"/etc/systemd/system/{unit}.service" for unit in ("kafka", "kafka-controller")]
    paths += ["/etc/needrestart", "/etc/needrestart/conf.d"]
    inventory.data("kafka1").update(
        volumes_unencrypted=False,
        volumes_layout={"main": main},
        hardening_kernel_unprotected=True,
        fake_responses={
            "volume_status_probe.probe_volumes": answer(
                ObservedVolumes({"main": disk}, frozenset({EBS}))
            ),
            "path_probes.probe_paths": answer(dict.fromkeys(paths, PathState(PathKind.ABSENT))),
            "dpkg-query": ["missing xfsprogs", "absent host-audit", END],
            "getent passwd": [END],
        },
    )
    return inventory


def test_replacement_host_is_prepared_and_mounted_but_no_service_starts(replaced, pyinfra):
    replaced.data("kafka1")["volumes_host"] = "former.test"
    result = pyinfra(replaced, "deploys/unlock.py", "--dry", "--json")
    ended(result, 0, "this run starts no service: run `strongbox run site")
    changes = [
        item["name"] for item in json.loads(result.stdout)["plan"] if item["hosts_with_change"]
    ]
    assert changes[0].endswith("Host: packages and service accounts")
    assert changes[-1].endswith("Volumes: open and mount")


def test_volume_of_a_replaced_host_is_refused_until_volumes_host_names_that_host(replaced, pyinfra):
    result = pyinfra(replaced, "deploys/unlock.py", "--dry", "--limit", "@fake/kafka1")
    ended(result, 1, "holds a file system (xfs)", "set volumes_host to that name")


def test_unlock_starts_services_although_a_controller_awaiting_migration_has_no_unit(
    replaced, pyinfra
):
    """Such a controller looks like a replaced host: its volumes have data, and it has no unit."""
    broker = replaced.data("kafka1")
    moved = ("volumes_unencrypted", "volumes_layout", "fake_responses")
    own = {name: broker.pop(name) for name in moved} | {
        "controller_id": 9,
        "common_hostname": "former.test",
        "common_addresses": ["10.0.9.1"],
        "hardening_kernel_unprotected": True,
        **{name: broker[name] for name in ("kafka_archive", "kafka_archive_sha512")},
    }
    replaced.everywhere(fake_responses=STOPPED)
    own["fake_responses"] |= STOPPED
    replaced.groups["controllers"] = [("@fake/c1", own)]
    result = pyinfra(replaced, "deploys/unlock.py", "--dry")
    ended(result, 0, "Volumes: open and mount", "start ZooKeeper", "start Kafka")
    assert "this run starts no service" not in result.stderr
