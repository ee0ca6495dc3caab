"""Names, addresses and the file that a lab is kept in."""

import ipaddress
import json
import runpy
import threading

import pytest
from hypothesis import given
from hypothesis import strategies as st

from lab import state
from lab.state import MAX_BROKERS, MAX_QUORUM, Host, Lab, LabError, Plan, plan_hosts
from tests.support.execution.speed import HANGS_S

SIZES = (st.integers(1, MAX_QUORUM), st.integers(0, MAX_BROKERS))


@given(*SIZES)
def test_names_and_addresses_are_unique_and_in_the_network(zookeepers, brokers):
    hosts = plan_hosts(zookeepers, brokers)
    assert len(hosts) == zookeepers + brokers
    assert len({host.name for host in hosts}) == len(hosts)
    addresses = {ipaddress.ip_address(host.address) for host in hosts}
    assert len(addresses) == len(hosts)
    assert ipaddress.ip_address(state.GATEWAY) not in addresses
    network = ipaddress.ip_network(f"{state.NETWORK}.0/{state.PREFIX_LENGTH}")
    assert addresses <= set(network.hosts())


@given(*SIZES, *SIZES)
def test_host_keeps_its_address_in_every_lab_size(a, b, c, d):
    one, other = ({host.name: host for host in plan_hosts(*size)} for size in ((a, b), (c, d)))
    assert all(one[name] == other[name] for name in one.keys() & other.keys())


def test_hosts_are_named_and_numbered_by_role():
    assert plan_hosts(2, 1) == [
        Host("zk1", "zookeepers", 1, "10.77.0.11"),
        Host("zk2", "zookeepers", 2, "10.77.0.12"),
        Host("kafka1", "brokers", 1, "10.77.0.101"),
    ]
    assert plan_hosts(1, 0)[0].fqdn == "zk1.lab.test"


@pytest.mark.parametrize("size", [(0, 3), (MAX_QUORUM + 1, 3), (3, -1), (3, MAX_BROKERS + 1)])
def test_invalid_lab_size_is_refused(size):
    with pytest.raises(LabError, match="1 to 9 ZooKeeper servers"):
        plan_hosts(*size)


@pytest.mark.parametrize("name", ["", "Lab", "9lives", "a-b", "a b", "../x", "x" * 9, "lab\n"])
def test_invalid_lab_name_is_refused(name):
    with pytest.raises(LabError, match="1 to 8 of a-z"):
        Lab(name)


@pytest.mark.parametrize("name", ["image", "dist", "box"])
def test_a_lab_cannot_be_named_like_a_shared_folder(name):
    """Taking it down would remove what the other labs use."""
    with pytest.raises(LabError, match="taken"):
        Lab(name)


def test_labs_of_two_clones_and_two_names_have_their_own_namespaces(tmp_path):
    labs = [Lab(name, tmp_path / clone / ".lab") for name in "ab" for clone in ("one", "two")]
    assert len({lab.namespace for lab in labs}) == 4
    longest = Lab("x" * 8, tmp_path / ".lab").namespace
    # The longest that systemd takes as a machine's name.
    assert len(f"kafka{MAX_BROKERS}-{longest}") <= 64


def test_hosts_survive_a_write_and_read_of_the_state_file(tmp_path):
    lab = Lab("unit", tmp_path)
    assert lab.hosts() == []
    hosts = plan_hosts(1, 2)
    lab.write_plan(Plan("uml", 2, hosts))
    assert lab.hosts() == hosts
    assert lab.plan() == Plan("uml", 2, hosts)
    assert lab.host("kafka2") == lab.host("kafka2.lab.test") == hosts[2]
    assert lab.etc_hosts.read_text().splitlines() == [
        "127.0.0.1 localhost",
        "10.77.0.11 zk1.lab.test zk1",
        "10.77.0.101 kafka1.lab.test kafka1",
        "10.77.0.102 kafka2.lab.test kafka2",
    ]
    assert not list(tmp_path.rglob("*.new"))


def test_disks_have_names_that_are_independent_of_kernel_device_names(tmp_path):
    lab = Lab("unit", tmp_path)
    zk1, kafka1 = plan_hosts(1, 1)
    assert lab.disks(kafka1) == []
    lab.write_plan(Plan("uml", 2, [zk1, kafka1]))
    assert [disk.name for disk in lab.disks(zk1)] == ["main"]
    assert [disk.link for disk in lab.disks(kafka1)] == [
        "/dev/disk/by-id/lab-main", "/dev/disk/by-id/lab-data1", "/dev/disk/by-id/lab-data2",
    ]  # fmt: skip
    assert len({disk.image for host in (zk1, kafka1) for disk in lab.disks(host)}) == 4
    lab.write_plan(Plan("nspawn", 0, [zk1, kafka1]))
    assert lab.disks(kafka1) == []


def test_unknown_host_and_lab_that_is_not_up_give_different_errors(tmp_path):
    lab = Lab("unit", tmp_path)
    with pytest.raises(LabError, match="lab 'unit' is not up: start it with 'python -m lab up'"):
        lab.host("kafka1")
    lab.write_plan(Plan("nspawn", 0, plan_hosts(1, 1)))
    with pytest.raises(LabError, match="no host 'kafka2'; 'python -m lab info' lists them"):
        lab.host("kafka2")


@pytest.mark.parametrize(
    "text", ["", "[", '{"hosts": 1}', "[1]", json.dumps([{"name": "zk1"}]), "null", '{"hosts": []}']
)
def test_unreadable_state_file_is_reported_with_the_fix(tmp_path, text):
    lab = Lab("unit", tmp_path)
    lab.folder.mkdir()
    (lab.folder / "lab.json").write_text(text)
    with pytest.raises(LabError, match="'python -m lab down' removes the lab"):
        lab.hosts()


def test_hosts_missing_from_the_state_file_are_found_by_their_folders(tmp_path):
    lab = Lab("unit", tmp_path)
    assert lab.leftovers() == []
    lab.host_folder("kafka7").mkdir(parents=True)
    assert [host.name for host in lab.leftovers()] == ["kafka7"]


def test_strongbox_lab_variable_selects_the_lab(monkeypatch):
    monkeypatch.setenv("STRONGBOX_LAB", "bench")
    assert state.current() == Lab("bench")
    monkeypatch.setenv("STRONGBOX_LAB", "")
    assert state.current() == Lab("lab")
    monkeypatch.delenv("STRONGBOX_LAB")
    assert state.current() == Lab("lab")
    monkeypatch.setenv("STRONGBOX_LAB", "vagrant")
    with pytest.raises(LabError, match="the Vagrant machines use it"):
        state.current()


def test_process_waiting_for_the_lock_of_a_removed_lab_locks_the_new_one(tmp_path):
    """A lock on the removed folder would not keep anyone out."""
    lab = Lab("unit", tmp_path)
    waits, entered, leave = threading.Event(), threading.Event(), threading.Event()

    def second():
        with lab.lock(lambda _: waits.set()):
            entered.set()
            assert leave.wait(HANGS_S)

    thread = threading.Thread(target=second)
    with lab.lock(print):
        thread.start()
        assert waits.wait(HANGS_S)
        assert not entered.is_set()
        lab.folder.rmdir()
    assert entered.wait(HANGS_S)
    notified = threading.Event()

    def third():
        with lab.lock(lambda _: notified.set()):
            pass

    other = threading.Thread(target=third)
    other.start()
    assert notified.wait(HANGS_S), "the second one's lock keeps nobody out"
    leave.set()
    thread.join(HANGS_S)
    other.join(HANGS_S)
    assert not other.is_alive()


def test_unreadable_lab_state_does_not_break_group_data_for_other_inventories(
    tmp_path, monkeypatch
):
    """pyinfra reads all of group_data, whichever hosts a run is for."""
    lab = Lab("lab", tmp_path)
    lab.folder.mkdir()
    (lab.folder / "lab.json").write_text("{")
    monkeypatch.setattr(state, "current", lambda: lab)
    assert runpy.run_path(str(state.PROJECT / "group_data" / "lab.py"))["common_cluster"] == "lab"
