"""What `up` and `down` do, with a driver that only notes it."""

from __future__ import annotations

import os
import socket
import threading
from collections.abc import Callable, Sequence
from dataclasses import replace
from functools import partial
from pathlib import Path
from types import SimpleNamespace

import pytest

from lab import __main__ as tool
from lab import describe, image, lifecycle, network, nspawn, preflight, processes
from lab.driver import HostDriver
from lab.nspawn import Nspawn
from lab.state import Disk, Host, Lab, LabError, plan_hosts
from lab.uml import Uml


class Noted:
    """Hosts that run because it was said so."""

    name = "noted"
    own_kernel = True
    boot_s = 2.0

    def __init__(self, lab: Lab) -> None:
        self.lab = lab
        self.alive: set[str] = set()
        self.done: list[str] = []
        self.most = 100

    def prepare(self, say: Callable[[str], None], has_zookeeper: bool = True) -> None:
        self.done.append("prepare")

    def check_capacity(self, hosts: Sequence[Host]) -> None:
        if len(hosts) > self.most:
            raise LabError("no room")

    def create(self, host: Host) -> None:
        self.done.append(f"create {host.name}")

    def start(self, host: Host, *, shuffle_disks: bool = False) -> None:
        self.done.append(f"{'shuffle' if shuffle_disks else 'start'} {host.name}")
        self.alive.add(host.name)

    def renew_names(self, host: Host) -> None:
        self.done.append(f"names {host.name}")

    def is_running(self, host: Host) -> bool:
        return host.name in self.alive

    def stop(self, host: Host) -> None:
        self.done.append(f"stop {host.name}")
        self.alive.discard(host.name)

    def cut(self, host: Host) -> None:
        self.done.append(f"cut {host.name}")
        self.alive.discard(host.name)

    def plug(self, host: Host, disk: Disk) -> None:
        self.done.append(f"plug {host.name} {disk.name}")

    def unplug(self, host: Host, disk: Disk) -> None:
        self.done.append(f"unplug {host.name} {disk.name}")

    def destroy(self, host: Host) -> None:
        self.done.append(f"destroy {host.name}")
        self.alive.discard(host.name)

    def init_pid(self, host: Host) -> int:
        raise LabError("none")

    def console(self, host: Host) -> Path:
        return self.lab.host_folder(host.name) / "console.log"


@pytest.fixture
def lab(tmp_path: Path) -> Lab:
    return Lab("unit", tmp_path / ".lab")


@pytest.fixture
def driver(lab: Lab, monkeypatch: pytest.MonkeyPatch) -> Noted:
    noted = Noted(lab)
    monkeypatch.setattr(lifecycle, "DRIVERS", {"noted": lambda _: noted})
    monkeypatch.setattr(lifecycle, "DEFAULT_DRIVER", "noted")
    monkeypatch.delenv("STRONGBOX_LAB_DRIVER", raising=False)
    monkeypatch.setenv(image.RELEASE, "")  # `up` sets it
    monkeypatch.setattr(network, "create", lambda _: None)
    monkeypatch.setattr(network, "destroy", lambda _: None)
    monkeypatch.setattr(network, "enter", lambda _: None)
    monkeypatch.setattr(network, "exists", lambda _: True)

    def answers(drive: HostDriver, host: Host, _given_up: object) -> None:
        if not drive.is_running(host):
            raise LabError(f"{host.name} did not answer")

    monkeypatch.setattr(lifecycle, "_answers", answers)
    return noted


def up(lab: Lab, driver: Noted, zookeepers: int, brokers: int) -> list[str]:
    driver.done.clear()
    asked = partial(lifecycle.plan, lab, zookeepers, brokers, None, None)
    lifecycle.up(lab, asked, lambda _: None)
    return driver.done


def test_nspawn_and_uml_are_registered_as_drivers(lab: Lab) -> None:
    drivers: list[HostDriver] = [Nspawn(lab), Uml(lab)]  # refused while they lack a method
    assert [lifecycle.DRIVERS[driver.name] for driver in drivers] == [Nspawn, Uml]
    assert [driver.own_kernel for driver in drivers] == [False, True]


def test_first_up_creates_and_starts_every_host(lab: Lab, driver: Noted) -> None:
    assert up(lab, driver, 1, 2) == [
        "prepare",
        "create zk1", "start zk1",
        "create kafka1", "start kafka1",
        "create kafka2", "start kafka2",
    ]  # fmt: skip
    assert lab.folder.stat().st_mode & 0o777 == 0o700
    assert lab.passphrase.stat().st_mode & 0o777 == 0o600
    known = lab.known_hosts.read_text().splitlines()
    assert [line.split()[0] for line in known] == [
        "10.77.0.11,zk1.lab.test,zk1",
        "10.77.0.101,kafka1.lab.test,kafka1",
        "10.77.0.102,kafka2.lab.test,kafka2",
    ]
    assert len({line.split()[2] for line in known}) == 3


def test_second_up_starts_no_host_and_changes_no_file(lab: Lab, driver: Noted) -> None:
    up(lab, driver, 1, 1)
    kept = {file: file.read_bytes() for file in lab.folder.rglob("*") if file.is_file()}
    assert up(lab, driver, 1, 1) == ["prepare", "names zk1", "names kafka1"]
    assert {file: file.read_bytes() for file in lab.folder.rglob("*") if file.is_file()} == kept


def test_a_host_that_is_down_is_started_and_the_others_stay(lab: Lab, driver: Noted) -> None:
    up(lab, driver, 1, 2)
    driver.alive.remove("kafka1")
    assert up(lab, driver, 1, 2) == [
        "prepare", "names zk1", "create kafka1", "start kafka1", "names kafka2",
    ]  # fmt: skip


def test_timeouts_are_scaled_by_the_duration_of_the_first_boot(lab: Lab, driver: Noted) -> None:
    assert lab.pace == 1.0
    at_once = len(os.sched_getaffinity(0))
    assert lifecycle._pace(driver, 3 * at_once, seconds=60) == 10.0
    assert lifecycle._pace(driver, 1, seconds=0.1) == 1.0, "a fast machine gets no less"
    up(lab, driver, 1, 1)
    plan = lab.plan()
    assert plan is not None
    assert plan.pace is not None
    lab.write_plan(replace(plan, pace=7.5))
    driver.alive.clear()
    up(lab, driver, 1, 2)
    assert lab.pace == 7.5, "what was written onto hosts stays as it is"


def test_boot_times_out_only_once_the_console_is_silent(
    lab: Lab, monkeypatch: pytest.MonkeyPatch
) -> None:
    (host,) = plan_hosts(1, 0)
    driver = Noted(lab)
    driver.alive.add(host.name)
    console = driver.console(host)
    console.parent.mkdir(parents=True)
    console.write_text("Starting")
    tried = 0

    def refused(*_: object, **__: object) -> None:
        nonlocal tried
        tried += 1
        if tried < 10:
            console.write_text("." * tried)
        raise ConnectionRefusedError

    monkeypatch.setattr(socket, "create_connection", refused)
    clock = SimpleNamespace(monotonic=lambda: 100.0 * tried)
    monkeypatch.setattr(lifecycle, "time", clock)
    with pytest.raises(LabError, match=r"zk1 did not answer .* has logged nothing"):
        lifecycle._answers(driver, host, threading.Event())
    assert tried == 12, "it printed nine times, and was given up four minutes later"


def test_up_with_another_size_adds_and_removes_hosts(lab: Lab, driver: Noted) -> None:
    up(lab, driver, 1, 3)
    keys = lab.host_key("kafka1").read_text()
    assert up(lab, driver, 2, 1) == [
        "prepare", "destroy kafka2", "destroy kafka3",
        "names zk1", "create zk2", "start zk2", "names kafka1",
    ]  # fmt: skip
    assert [host.name for host in lab.hosts()] == ["zk1", "zk2", "kafka1"]
    assert lab.host_key("kafka1").read_text() == keys
    assert "kafka2" not in lab.known_hosts.read_text() + lab.etc_hosts.read_text()


def test_up_without_enough_capacity_changes_nothing(lab: Lab, driver: Noted) -> None:
    up(lab, driver, 1, 1)
    driver.most = 1
    with pytest.raises(LabError, match="no room"):
        up(lab, driver, 3, 3)
    assert driver.done == ["prepare"]
    assert [host.name for host in lab.hosts()] == ["zk1", "kafka1"]
    assert up(lab, driver, 1, 2)[-2:] == ["create kafka2", "start kafka2"]


def test_exhausted_inotify_limit_is_reported_with_the_fix(
    lab: Lab, monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    limit = tmp_path / "max_user_instances"
    limit.write_text("128\n")
    monkeypatch.setattr(nspawn, "_INOTIFY_LIMIT", limit)
    monkeypatch.setattr(processes, "inotify_instances", lambda: 98)
    hosts = plan_hosts(1, 10)
    Nspawn(lab).check_capacity(hosts[:10])
    with pytest.raises(LabError, match=r"98 of 128 in use.*sysctl fs.inotify.max_user_instances="):
        Nspawn(lab).check_capacity(hosts)


def test_too_little_memory_is_reported_with_the_fix(
    lab: Lab, monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    meminfo = tmp_path / "meminfo"
    meminfo.write_text(f"MemTotal: 1 kB\nMemAvailable: {(704 + 1536) * 1024} kB\n")
    monkeypatch.setattr(preflight, "_MEMINFO", meminfo)
    Uml(lab).check_capacity(plan_hosts(1, 1))
    with pytest.raises(LabError, match=r"2944 MiB of memory, 2240 MiB are free: .*--driver nspawn"):
        Uml(lab).check_capacity(plan_hosts(2, 1))


def make(lab: Lab, driver: str | None = None, data_disks: int | None = None) -> None:
    lab.write_plan(lifecycle.plan(lab, 1, 1, driver, data_disks))


def test_driver_comes_from_the_option_the_environment_or_the_default(
    lab: Lab, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.delenv("STRONGBOX_LAB_DRIVER", raising=False)
    assert lifecycle.plan(lab, 1, 1, None, None).driver == "uml"
    monkeypatch.setenv("STRONGBOX_LAB_DRIVER", "nspawn")
    assert lifecycle.plan(lab, 1, 1, None, None).driver == "nspawn"
    assert lifecycle.plan(lab, 1, 1, "uml", 2).data_disks == 2
    monkeypatch.setenv("STRONGBOX_LAB_DRIVER", "xen")
    with pytest.raises(LabError, match="no driver 'xen'; there are nspawn, uml"):
        lifecycle.plan(lab, 1, 1, None, None)


def test_ipv6_lab_keeps_its_addresses_when_it_grows(lab: Lab) -> None:
    lab.write_plan(lifecycle.plan(lab, 1, 1, None, None, ipv6=True))
    grown = lifecycle.plan(lab, 1, 2, None, None)
    assert [host.address for host in grown.hosts] == ["fd77::11", "fd77::101", "fd77::102"]
    assert str(lab.gateway) == "fd77::1/64"


def test_ipv6_is_refused_for_an_existing_lab_and_with_two_networks(lab: Lab) -> None:
    one_host = partial(lifecycle.plan, lab, None, None, None, None, hosts="1")
    with pytest.raises(LabError, match="choose --ipv6 or --two-networks"):
        one_host(ipv6=True, two_networks=True)
    lab.write_plan(one_host())
    with pytest.raises(LabError, match=r"asked for is .* with --ipv6"):
        one_host(ipv6=True)


def test_shared_workers_run_on_the_first_brokers(lab: Lab) -> None:
    planned = lifecycle.plan(lab, 1, 3, None, None, shared_workers=2)
    assert [host.name for host in planned.hosts if "connect" in host.groups] == ["kafka1", "kafka2"]
    with pytest.raises(LabError, match="add --brokers 2"):
        lifecycle.plan(lab, 1, 1, None, None, shared_workers=2)


def test_existing_lab_refuses_another_driver_or_disk_count(
    lab: Lab, monkeypatch: pytest.MonkeyPatch
) -> None:
    make(lab, "uml", 2)
    monkeypatch.setenv("STRONGBOX_LAB_DRIVER", "nspawn")
    kept = lifecycle.plan(lab, 2, 2, None, None)
    assert (kept.driver, kept.data_disks, len(kept.hosts)) == ("uml", 2, 4)
    assert lifecycle.driver(lab).name == "uml"
    for driver, disks in (("nspawn", 0), (None, 1)):
        with pytest.raises(
            LabError, match=r"lab 'unit' has driver uml \(data disks: 2\).*lab down"
        ):
            lifecycle.plan(lab, 1, 1, driver, disks)


def test_new_hosts_get_the_requested_debian_release_or_that_of_the_lab(
    lab: Lab, driver: Noted, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv(image.RELEASE, "13")
    up(lab, driver, 1, 1)
    monkeypatch.setenv(image.RELEASE, "12")
    up(lab, driver, 1, 2)
    assert image.release() == "13"
    assert lifecycle.plan(lab, 1, 3, None, None, "12").debian == "12"


@pytest.mark.parametrize(
    ("driver", "disks", "message"),
    [("nspawn", 1, "--driver uml"), ("uml", 5, "0 to 4 data disks"), ("uml", -1, "0 to 4")],
)
def test_invalid_number_of_data_disks_is_refused(
    lab: Lab, driver: str, disks: int, message: str
) -> None:
    with pytest.raises(LabError, match=message):
        lifecycle.plan(lab, 1, 1, driver, disks)


@pytest.fixture
def no_image(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(Uml, "_newest", lambda _: "none")


def test_a_host_keeps_its_device_names_until_they_are_shuffled(lab: Lab, no_image: None) -> None:
    make(lab, "uml", 3)
    drive, host = Uml(lab), lab.host("kafka1")
    drive.create(host)
    first = drive.letters(host, shuffle=False)
    assert first == {"main": "b", "data1": "c", "data2": "d", "data3": "e"}
    for _ in range(20):
        before = drive.letters(host, shuffle=False)
        after = drive.letters(host, shuffle=True)
        assert after.keys() == before.keys()
        assert not set(after.values()) & {*before.values(), "a"}
        assert drive.letters(host, shuffle=False) == after


def test_disks_keep_their_content_when_a_host_is_made_again(lab: Lab, no_image: None) -> None:
    make(lab, "uml", 1)
    host = lab.host("kafka1")
    Uml(lab).create(host)
    sizes = {disk.name: disk.image.stat().st_size for disk in lab.disks(host)}
    assert sizes == {"main": 2 * 1024**3, "data1": 3 * 1024**3 // 2}
    with lab.disks(host)[1].image.open("r+b") as disk:
        disk.write(b"kept")
        disk.flush()
        Uml(lab).create(host)
        disk.seek(0)
        assert disk.read(4) == b"kept"
    assert {disk.name: disk.image.stat().st_size for disk in lab.disks(host)} == sizes


def command(lab: Lab, name: str, *arguments: str) -> None:
    """What ``python -m lab NAME …`` does."""
    tool.main.commands[name].main([*arguments], standalone_mode=False, obj=lab)


def test_unknown_disk_name_is_refused_with_the_list_of_disks(lab: Lab) -> None:
    make(lab, "uml", 1)
    with pytest.raises(LabError, match="kafka1 has no disk 'data2', it has main, data1"):
        command(lab, "unplug", "kafka1", "data2")
    with pytest.raises(LabError, match="kafka1 is not running: python -m lab start kafka1"):
        command(lab, "unplug", "kafka1", "data1")


def test_containers_have_no_disks(lab: Lab) -> None:
    make(lab, "nspawn")
    with pytest.raises(
        LabError, match="has no disk 'main', it has none: its lab has driver nspawn"
    ):
        command(lab, "plug", "kafka1", "main")


def test_reboot_command_stops_and_starts_the_host_and_cut_only_powers_it_off(
    lab: Lab, driver: Noted
) -> None:
    up(lab, driver, 1, 1)
    driver.done.clear()
    command(lab, "reboot", "kafka1")
    command(lab, "reboot", "kafka1", "--shuffle-disks")
    command(lab, "cut", "kafka1")
    assert driver.done == [
        "stop kafka1", "create kafka1", "start kafka1",
        "stop kafka1", "create kafka1", "shuffle kafka1", "cut kafka1",
    ]  # fmt: skip


def test_a_host_that_does_not_answer_is_named(
    lab: Lab, driver: Noted, monkeypatch: pytest.MonkeyPatch
) -> None:
    def silent(host: Host) -> bool:
        return host.name != "kafka1" and host.name in driver.alive

    monkeypatch.setattr(driver, "is_running", silent)
    with pytest.raises(LabError, match="kafka1 did not answer"):
        up(lab, driver, 1, 2)


def test_down_destroys_hosts_even_if_the_state_file_is_damaged(lab: Lab, driver: Noted) -> None:
    up(lab, driver, 1, 1)
    (lab.folder / "lab.json").write_text("cut o")
    lab.host_folder("kafka9").mkdir()
    driver.done.clear()
    lifecycle.down(lab, lambda _: None)
    assert sorted(driver.done) == ["destroy kafka1", "destroy kafka9", "destroy zk1"]
    assert not lab.folder.exists()


def test_down_of_a_lab_that_does_not_exist_does_nothing(lab: Lab, driver: Noted) -> None:
    lifecycle.down(lab, lambda _: None)
    assert driver.done == []
    assert not lab.folder.exists()


def test_incomplete_ssh_key_pairs_are_regenerated(lab: Lab, driver: Noted) -> None:
    up(lab, driver, 1, 1)
    lab.key.with_suffix(".pub").unlink()
    lab.host_key("zk1").unlink()
    up(lab, driver, 1, 1)
    assert lab.key.with_suffix(".pub").exists()
    assert lab.host_key("zk1").exists()


def test_info_lists_the_namespace_driver_and_clients(
    lab: Lab, driver: Noted, monkeypatch: pytest.MonkeyPatch
) -> None:
    up(lab, driver, 1, 2)
    driver.alive.remove("kafka2")
    (lab.clients / "demo").mkdir(parents=True)
    (lab.clients / "demo/keystore.pem").touch()
    monkeypatch.setattr(describe, "listeners", lambda: {"CLIENT": "kafka1.lab.test:9094"})
    facts = describe.describe(lab, driver)
    assert facts["namespace"] == lab.namespace
    assert facts["driver"] == {"name": "noted", "own_kernel": True}
    assert facts["listeners"] == {"CLIENT": "kafka1.lab.test:9094"}
    assert {host["name"]: host["running"] for host in facts["hosts"]} == {
        "zk1": True, "kafka1": True, "kafka2": False,
    }  # fmt: skip
    assert facts["hosts"][1] == {
        "name": "kafka1", "fqdn": "kafka1.lab.test", "address": "10.77.0.101",
        "role": "brokers", "groups": ("brokers",), "running": True, "disks": [],
    }  # fmt: skip
    assert facts["ssh"] == {
        "user": "deploy", "port": 22, "key": str(lab.key), "known_hosts": str(lab.known_hosts),
    }  # fmt: skip
    clients = facts["clients"]
    assert clients["demo"] == {
        "folder": str(lab.clients / "demo"), "exists": True, "listener": "CLIENT",
        "files": {"keystore.pem": str(lab.clients / "demo/keystore.pem")},
    }  # fmt: skip
    assert not clients["admin"]["exists"]
    assert clients["admin"]["listener"] == "INTERNAL"


def test_corporate_option_persists_and_cannot_be_added_to_an_existing_lab(lab: Lab) -> None:
    asked = (lab, 1, 1, "nspawn", None)
    lab.write_plan(lifecycle.plan(*asked, corporate=True))
    assert lifecycle.plan(*asked).corporate
    lab.write_plan(replace(lifecycle.plan(*asked), corporate=False))
    with pytest.raises(LabError, match="with --corporate: 'python -m lab down' first"):
        lifecycle.plan(*asked, corporate=True)


def plan_size(lab, **size):
    unset = {"zookeepers": None, "brokers": None, "driver": "uml", "data_disks": None}
    return lifecycle.plan(lab, **unset | size)


@pytest.mark.parametrize(("count", "data_disks"), [(1, 0), (3, 1)])
def test_one_or_three_hosts_each_run_a_broker_and_a_controller(lab, count, data_disks):
    plan = plan_size(lab, hosts=str(count))
    assert [host.groups for host in plan.hosts] == [("brokers", "controllers")] * count
    assert plan.data_disks == data_disks
    lab.write_plan(plan)
    assert lab.plan() == plan == plan_size(lab, hosts=str(count))
    assert not lab.has_zookeeper


def test_six_hosts_are_the_default_with_zookeeper(lab):
    assert plan_size(lab, hosts="6") == plan_size(lab)
    assert plan_size(lab).hosts == plan_hosts(3, 3)


def test_a_dedicated_host_takes_over_the_shared_server_with_its_number(lab):
    hosts = plan_size(lab, shared_controllers=3, shared_zookeepers=2, controllers=1).hosts
    assert {host.name: host.groups for host in hosts} == {
        "controller1": ("controllers",),
        "kafka1": ("brokers", "zookeepers"),
        "kafka2": ("brokers", "zookeepers", "controllers"),
        "kafka3": ("brokers", "controllers"),
    }


@pytest.mark.parametrize(
    ("size", "message"),
    [
        ({"hosts": "1", "brokers": 2}, "leave out the other numbers"),
        ({"shared_controllers": 3, "brokers": 2}, "add --brokers 3"),
        ({"hosts": "3"}, "has other hosts"),
        ({}, "has other hosts"),
    ],
)
def test_a_size_that_conflicts_with_itself_or_the_existing_lab_is_refused(lab, size, message):
    lab.write_plan(plan_size(lab, hosts="1"))
    with pytest.raises(LabError, match=message):
        plan_size(lab, **size)
