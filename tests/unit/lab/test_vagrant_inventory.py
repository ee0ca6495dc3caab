"""The machines as pyinfra and the roles see them."""

import json
import runpy
from pathlib import Path

import pytest

from lab.state import PROJECT, Lab
from lab.vagrant import declare as declaration
from lab.vagrant import plan
from strongbox.inventory.cluster import RawInventoryHost, build_cluster
from tests.support.lab.vagrant import write


@pytest.fixture
def lab(tmp_path, monkeypatch):
    found = Lab("unit", tmp_path)
    found.folder.mkdir()
    monkeypatch.setattr(plan, "lab", lambda: found)
    return found


def declare(lab, zookeepers, brokers):
    asked = {
        "STRONGBOX_VAGRANT_MACHINES": str(zookeepers + brokers),
        "STRONGBOX_VAGRANT_ZOOKEEPERS": str(zookeepers),
        "STRONGBOX_VAGRANT_DATA_DISKS": "2",
    }
    for machine in plan.read(asked).machines:
        write(
            lab.folder,
            name=machine.name, role=machine.role, number=machine.number,
            address=machine.address, disks=[vars(disk) for disk in machine.disks],
        )  # fmt: skip
    inventory = _names("inventories/vagrant.py")
    # As pyinfra puts it together, without importing it: that would change how threads work here.
    hosts = {}
    for group in ("zookeepers", "brokers"):
        groups = ("all", group, "vagrant")
        settings = {k: v for name in groups for k, v in _names(f"group_data/{name}.py").items()}
        for name, data in inventory[group]:
            hosts[name] = RawInventoryHost(groups, settings | data)
    ssh = {key for host in hosts.values() for key in host.data if key.startswith("ssh_")}
    return build_cluster(hosts, ssh)


def _names(file):
    found = runpy.run_path(str(PROJECT / file))
    return {name: value for name, value in found.items() if not name.startswith("_")}


@pytest.mark.parametrize("size", [(1, 1), (1, 2), (1, 3), (3, 2), (3, 3)])
def test_every_cluster_size_gives_a_valid_inventory(lab, size):
    cluster = declare(lab, *size)
    assert (len(cluster.zookeepers), len(cluster.brokers)) == size
    for node in cluster.brokers.values():
        assert node.kafka.default_replication_factor == min(3, size[1])
        assert node.kafka.min_insync_replicas == (2 if size[1] > 2 else 1)


def test_volumes_are_luks_on_the_created_disks_with_one_age_recipient(lab):
    cluster = declare(lab, 1, 1)
    broker = cluster.brokers["kafka1"]
    assert {name: volume.device for name, volume in broker.volumes.layout.items()} == {
        name: f"/dev/disk/by-id/virtio-sb-kafka1-{name}" for name in ("main", "data1", "data2")
    }
    assert {volume.encryption for volume in broker.volumes.layout.values()} == {"luks"}
    assert not broker.volumes.unencrypted
    assert all(volume.min_gib < 4 < volume.max_gib for volume in broker.volumes.layout.values())
    assert list(cluster.zookeepers["zk1"].volumes.layout) == ["main"]
    assert broker.custody.kind == "local"
    assert Path(broker.custody.identity_file).parent == lab.folder
    assert len(broker.custody.recipients) == 1


def test_pyinfras_vagrant_connector_gets_the_same_groups_and_data(lab, tmp_path, monkeypatch):
    declare(lab, 1, 1)
    monkeypatch.setattr(declaration, "OPTIONS", tmp_path / "@vagrant.json")
    made = declaration.write(lab)
    options = json.loads(declaration.OPTIONS.read_text())
    assert options["groups"] == {"zk1": ["zookeepers", "vagrant"], "kafka1": ["brokers", "vagrant"]}
    assert options["data"] == dict(
        declaration.hosts(lab, made, "zookeepers") + declaration.hosts(lab, made, "brokers")
    )
    assert "192.168.56.101" in lab.known_hosts.read_text()
    for file in plan.records(lab.folder).iterdir():
        file.unlink()
    assert declaration.write(lab) == []
    assert not declaration.OPTIONS.exists()
    assert lab.known_hosts.read_text() == ""


def test_loading_group_data_alone_creates_no_secret(lab):
    """pyinfra reads every file of group_data, whichever inventory it is given."""
    assert "custody_recipients" not in _names("group_data/vagrant.py")
    assert list(lab.folder.iterdir()) == []


def test_inventory_without_machines_advises_vagrant_up(lab):
    with pytest.raises(SystemExit, match="no machine was made yet: vagrant up"):
        _names("inventories/vagrant.py")
