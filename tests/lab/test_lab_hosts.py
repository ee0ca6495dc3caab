"""The lab with containers: realistic hosts, an idempotent `up`, and a complete `down`."""

from __future__ import annotations

import json
import os
import signal
import subprocess
import sys
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest

from lab import network, pidfd, processes
from lab.nspawn import Nspawn
from lab.state import PROJECT, Lab
from tests.support.cluster.lab_command import good, refused, ssh, tool, traces
from tests.support.execution.speed import until
from tests.support.execution.thorough import takes_long

CONTAINERS = ("up", "--driver", "nspawn")
UP = (*CONTAINERS, "--zookeepers", "1", "--brokers", "1")
pytestmark = [takes_long, pytest.mark.skipif(os.geteuid() != 0, reason="containers need root")]


def init_pids(lab: Lab) -> dict[str, int]:
    return {host.name: int(good(tool(lab, "pid", host.name))) for host in lab.hosts()}


def kill(pid: int) -> None:
    handle = pidfd.open_process(pid)
    pidfd.send_signal(handle, signal.SIGKILL)
    os.close(handle)


def nspawn_pid(lab: Lab, host: str) -> int:
    pid = processes.recorded(lab.host_folder(host) / "pid")
    assert pid is not None
    return pid


def links() -> str:
    return subprocess.run(["ip", "-o", "link"], capture_output=True, text=True, check=True).stdout


@pytest.fixture(scope="module")
def lab() -> Iterator[Lab]:
    lab = Lab("unit")
    before = links()
    good(tool(lab, "down"))
    good(tool(lab, *UP))
    yield lab
    good(tool(lab, "down"))
    assert traces(lab) == []
    assert "lab0" not in links()
    assert links().count("vb-") == before.count("vb-")


@pytest.fixture
def hosts(lab: Lab) -> dict[str, int]:
    """Start both hosts, and return the PIDs of their init processes."""
    good(tool(lab, *UP))
    return init_pids(lab)


@pytest.mark.parametrize("damage", [": >/etc/machine-id", "rm -f /etc/machine-id"])
def test_hosts_start_on_a_machine_without_a_machine_id(
    lab: Lab, hosts: dict[str, int], tmp_path: Path, damage: str
) -> None:
    address = "cat /sys/class/net/host0/address"
    before = ssh(lab, "zk1", address)
    good(tool(lab, "stop", "zk1"))
    script = (
        'cd "$1" && mkdir upper work && '
        "mount -t overlay overlay -o lowerdir=/etc,upperdir=upper,workdir=work /etc && "
        f'{damage} && cd - && shift && exec "$@"'
    )
    start = [sys.executable, "-m", "lab", "--name", lab.name, "start", "zk1"]
    unshare = ["unshare", "--mount", "--propagation", "slave"]
    subprocess.run(
        [*unshare, "sh", "-c", script, "sh", str(tmp_path), *start], cwd=PROJECT, check=True
    )
    assert ssh(lab, "zk1", address) == before


def test_hosts_have_systemd_and_an_unprivileged_user_with_sudo(
    lab: Lab, hosts: dict[str, int]
) -> None:
    for host in hosts:
        assert ssh(lab, host, "id -un; sudo -n id -un; hostname; hostname -f").split() == [
            "deploy", "root", host, f"{host}.lab.test",
        ]  # fmt: skip
        state = "systemctl is-system-running --wait; ps -o comm= -p 1; systemctl --failed -q"
        assert ssh(lab, host, state).split() == ["running", "systemd"]


def test_nothing_but_ssh_listens(lab: Lab, hosts: dict[str, int]) -> None:
    for host in hosts:
        lines = ssh(lab, host, "sudo ss -Hlntu").splitlines()
        assert lines
        assert {line.split()[4].rpartition(":")[2] for line in lines} == {"22"}, lines


def test_ssh_login_without_the_labs_key_is_denied(lab: Lab, hosts: dict[str, int]) -> None:
    options = [
        "-F", "/dev/null", "-o", f"UserKnownHostsFile={lab.known_hosts}",
        "-o", "StrictHostKeyChecking=yes", "-o", "BatchMode=yes",
    ]  # fmt: skip
    address = lab.host("kafka1").address
    for user, key in (("deploy", "none"), ("root", str(lab.key))):
        command = ["ssh", *options, "-o", "IdentitiesOnly=yes", "-i", key, f"{user}@{address}"]
        result = subprocess.run(
            [*network.inside(lab), *command, "true"], capture_output=True, text=True, check=False
        )
        assert result.returncode == 255
        assert "Permission denied (publickey)" in result.stderr


def test_host_names_resolve_inside_the_lab_but_not_on_this_machine(
    lab: Lab, hosts: dict[str, int]
) -> None:
    before = Path("/etc/hosts").read_bytes()
    look = ("getent", "hosts", "kafka1.lab.test", "zk1")
    for output in (
        ssh(lab, "zk1", " ".join(look)),
        good(tool(lab, "exec", "--", *look)),
        # A client that knows only what `info` says.
        good(subprocess.run(
            f"{json.loads(good(tool(lab, 'info', '--json')))['enter_with_names']} {' '.join(look)}",
            shell=True, capture_output=True, text=True, check=False,
        )),
    ):  # fmt: skip
        assert [line.split()[0] for line in output.splitlines()] == ["10.77.0.101", "10.77.0.11"]
    assert Path("/etc/hosts").read_bytes() == before
    assert subprocess.run(look, capture_output=True, check=False).returncode != 0


def test_exec_and_ssh_pass_through_options_and_exit_codes(lab: Lab, hosts: dict[str, int]) -> None:
    assert tool(lab, "exec", "--", "sh", "-c", "exit 7").returncode == 7
    assert tool(lab, "ssh", "zk1", "exit 7").returncode == 7
    assert good(tool(lab, "exec", "--", "echo", "--help", "-h")) == "--help -h\n"


def test_hosts_reach_each_other_and_nothing_else(lab: Lab, hosts: dict[str, int]) -> None:
    assert ssh(lab, "zk1", "nc -w 1 kafka1.lab.test 22 </dev/null").startswith("SSH-2.0-")
    assert "Network is unreachable" in ssh(lab, "zk1", "! ip route get 192.0.2.1 2>&1")


def test_container_cannot_change_this_machines_sysctls(lab: Lab, hosts: dict[str, int]) -> None:
    for setting in ("vm/swappiness", "kernel/core_pattern", "fs/inotify/max_user_instances"):
        before = Path(f"/proc/sys/{setting}").read_text()
        write = f"! sudo sh -c 'cat /proc/sys/{setting} >/proc/sys/{setting}' 2>&1"
        assert "Read-only file system" in ssh(lab, "zk1", write)
        assert Path(f"/proc/sys/{setting}").read_text() == before


def test_callers_environment_does_not_reach_a_container(lab: Lab, hosts: dict[str, int]) -> None:
    good(tool(lab, "stop", "zk1"))
    good(tool(lab, "start", "zk1", STRONGBOX_CA_PASSPHRASE="CANARY-in-the-environment"))
    pids = [nspawn_pid(lab, "zk1"), int(good(tool(lab, "pid", "zk1")))]
    for pid in pids:
        assert b"CANARY" not in Path(f"/proc/{pid}/environ").read_bytes()


def test_second_up_restarts_no_host(lab: Lab, hosts: dict[str, int]) -> None:
    good(tool(lab, *UP))
    assert init_pids(lab) == hosts


def test_a_host_that_was_stopped_keeps_its_disk(lab: Lab, hosts: dict[str, int]) -> None:
    ssh(lab, "kafka1", "sudo sh -c 'echo kept >/srv/file && mkdir /srv/folder'")
    good(tool(lab, "stop", "kafka1"))
    good(tool(lab, "stop", "kafka1"))
    assert "kafka1 is not running: python -m lab start kafka1" in refused(
        tool(lab, "pid", "kafka1")
    )
    states = {host["name"]: host["running"] for host in info(lab)["hosts"]}
    assert states == {"zk1": True, "kafka1": False}
    good(tool(lab, "start", "kafka1.lab.test"))
    good(tool(lab, "start", "kafka1"))
    assert ssh(lab, "kafka1", "cat /srv/file; ls -d /srv/folder").split() == ["kept", "/srv/folder"]
    assert len(ssh(lab, "kafka1", "sudo journalctl -q --list-boots").splitlines()) >= 2
    assert init_pids(lab)["zk1"] == hosts["zk1"]
    assert "Welcome to Debian" in good(tool(lab, "console", "kafka1"))


def test_stop_shuts_services_down_cleanly(lab: Lab, hosts: dict[str, int]) -> None:
    """Otherwise a service would find its files as after a power cut."""
    unit = "[Service]\\nExecStart=sleep infinity\\nExecStop=touch /srv/stopped\\n"
    ssh(lab, "zk1", f"sudo sh -c 'printf \"{unit}\" >/etc/systemd/system/neat.service; "
        "systemctl daemon-reload; systemctl start neat'")  # fmt: skip
    good(tool(lab, "stop", "zk1"))
    good(tool(lab, "start", "zk1"))
    ssh(lab, "zk1", "ls /srv/stopped && sudo rm /srv/stopped /etc/systemd/system/neat.service")


@pytest.mark.parametrize("whose", ["nspawn", "init"])
def test_up_restarts_only_the_host_that_died(lab: Lab, hosts: dict[str, int], whose: str) -> None:
    ssh(lab, "kafka1", "sudo sh -c 'echo kept >/srv/file; sync'")
    kill(nspawn_pid(lab, "kafka1") if whose == "nspawn" else hosts["kafka1"])
    until(lambda: not Nspawn(lab).is_running(lab.host("kafka1")), "the end of the host")
    good(tool(lab, *UP))
    assert ssh(lab, "kafka1", "cat /srv/file") == "kept\n"
    now = init_pids(lab)
    assert now["zk1"] == hosts["zk1"]
    assert now["kafka1"] != hosts["kafka1"]


def test_hosts_are_added_and_removed_without_restarting_the_others(
    lab: Lab, hosts: dict[str, int]
) -> None:
    good(tool(lab, *CONTAINERS, "--zookeepers", "1", "--brokers", "2"))
    assert ssh(lab, "zk1", "getent hosts kafka2").split()[0] == "10.77.0.102"
    assert ssh(lab, "kafka2", "hostname") == "kafka2\n"
    good(tool(lab, *UP))
    assert [host["name"] for host in info(lab)["hosts"]] == ["zk1", "kafka1"]
    assert "kafka2" not in ssh(lab, "zk1", "cat /etc/hosts")
    assert not [line for line in traces(lab) if "kafka2" in line]
    assert init_pids(lab) == hosts


def test_stopping_a_unit_does_not_affect_the_same_unit_on_another_host(
    lab: Lab, hosts: dict[str, int]
) -> None:
    for host in hosts:
        ssh(lab, host, "sudo systemd-run -q --unit=same sleep infinity")
    ssh(lab, "zk1", "sudo systemctl stop same")
    assert ssh(lab, "kafka1", "systemctl is-active same; sudo systemctl stop same") == "active\n"


def test_two_labs_with_the_same_addresses_are_isolated(lab: Lab, hosts: dict[str, int]) -> None:
    other = Lab("unit2")
    try:
        good(tool(other, *CONTAINERS, "--zookeepers", "1", "--brokers", "0"))
        assert lab.host("zk1").address == other.host("zk1").address
        ssh(other, "zk1", "sudo touch /srv/other")
        assert ssh(lab, "zk1", "ls /srv") == ""
    finally:
        good(tool(other, "down"))
    assert traces(other) == []
    assert init_pids(lab) == hosts


def test_lab_inventory_lists_the_hosts_with_ids_and_known_hosts_file(
    lab: Lab, hosts: dict[str, int]
) -> None:
    script = (
        "import json, runpy, socket; found = runpy.run_path('inventories/lab.py'); "
        "zk, kafka = found['zookeepers'][0], found['brokers'][0]; "
        "socket.create_connection((kafka[1]['ssh_hostname'], kafka[1]['ssh_port']), 5).close(); "
        "print(json.dumps([zk, kafka]))"
    )
    result = subprocess.run(
        [sys.executable, "-c", script], cwd=PROJECT, capture_output=True, text=True, check=False,
        env=os.environ | {"STRONGBOX_LAB": lab.name},
    )  # fmt: skip
    (zookeeper, one), (broker, two) = json.loads(good(result))
    assert (zookeeper, broker) == ("zk1", "kafka1")
    assert (one["zookeeper_id"], two["kafka_broker_id"]) == (1, 1)
    assert "kafka_broker_id" not in one
    assert two["common_hostname"] == "kafka1.lab.test"
    assert two["common_addresses"] == ["10.77.0.101"]
    assert two["ssh_strict_host_key_checking"] == "yes"
    assert Path(two["ssh_known_hosts_file"]) == lab.known_hosts


@pytest.mark.parametrize(
    ("command", "program"),
    [
        (["-m", "pyinfra", "inventories/lab.py", "exec", "--", "true"], "pyinfra"),
        (["-m", "lab", "exec", "--", "true"], "lab"),
        (["-m", "lab", "ssh", "kafka1"], "lab"),
        (["-m", "lab", "start", "kafka1"], "lab"),
        (["-m", "lab", "pid", "kafka1"], "lab"),
    ],
)
def test_command_on_a_lab_that_is_not_up_fails_with_a_hint(
    command: list[str], program: str
) -> None:
    result = subprocess.run(
        [sys.executable, *command], cwd=PROJECT, capture_output=True, text=True, check=False,
        env=os.environ | {"STRONGBOX_LAB": "never"},
    )  # fmt: skip
    assert result.returncode == 1
    assert "Traceback" not in result.stderr
    assert "lab 'never' is not up: start it with 'python -m lab up' or 'make lab'" in result.stderr
    assert traces(Lab("never")) == []


def test_up_that_was_killed_at_any_step_is_finished_by_the_next(lab: Lab) -> None:
    moments: list[tuple[str, Callable[[], bool]]] = [
        ("network", lambda: network.exists(lab)),
        ("folder of the last host", lambda: (lab.host_folder("kafka1") / "upper").is_dir()),
        ("process of the first", lambda: (lab.host_folder("zk1") / "pid").exists()),
        ("process of the last", lambda: (lab.host_folder("kafka1") / "pid").exists()),
    ]
    for what, reached in moments:
        good(tool(lab, "down"))
        assert traces(lab) == []
        with subprocess.Popen(
            [sys.executable, "-m", "lab", "--name", lab.name, *UP], cwd=PROJECT,
            stderr=subprocess.DEVNULL,
        ) as run:  # fmt: skip
            until(reached, what, every_s=0.01)
            run.kill()
        good(tool(lab, *UP))
        for host in lab.hosts():
            assert ssh(lab, host.name, "sudo -n id -u") == "0\n"


@pytest.mark.parametrize("what", ["no record of the process", "no state", "killed hosts"])
def test_down_leaves_nothing_behind_even_with_damaged_state(
    lab: Lab, hosts: dict[str, int], what: str
) -> None:
    if what == "no record of the process":
        (lab.host_folder("zk1") / "pid").unlink()
    elif what == "no state":
        (lab.folder / "lab.json").unlink()
    else:
        for host in hosts:
            kill(nspawn_pid(lab, host))
    locks = [Path(f"/run/systemd/nspawn/locks/inode-{root.st_dev}:{root.st_ino}")
             for root in ((lab.host_folder(host) / "root").stat() for host in hosts)]  # fmt: skip
    assert all(lock.exists() for lock in locks)
    good(tool(lab, "down"))
    assert traces(lab) == []
    assert not any(lock.exists() for lock in locks)


def test_after_the_machine_has_rebooted_hosts_keep_their_disks(
    lab: Lab, hosts: dict[str, int]
) -> None:
    ssh(lab, "zk1", "sudo sh -c 'echo kept >/srv/file; sync'")
    # What a reboot leaves: files, stale PIDs, and an empty file where the namespace was.
    for host in hosts:
        record = (lab.host_folder(host) / "pid").read_text().split()
        Nspawn(lab).stop(lab.host(host))
        record[2] = "00000000-0000-4000-8000-000000000000"
        (lab.host_folder(host) / "pid").write_text(" ".join([str(os.getpid()), *record[1:]]))
        subprocess.run(["umount", str(lab.host_folder(host) / "root")], check=True)
    network.destroy(lab)
    network.namespace_path(lab).touch()
    assert "is not up" in refused(tool(lab, "ssh", "zk1"))
    assert "is not up" in refused(tool(lab, "start", "zk1"))
    good(tool(lab, *UP))
    assert ssh(lab, "zk1", "cat /srv/file") == "kept\n"


def test_down_reports_a_process_still_in_the_lab_network_and_does_not_kill_it(
    lab: Lab, hosts: dict[str, int]
) -> None:
    with subprocess.Popen(
        [sys.executable, "-m", "lab", "--name", lab.name, "exec", "--", "cat"], cwd=PROJECT,
        stdin=subprocess.PIPE, stdout=subprocess.PIPE,
    ) as user:  # fmt: skip
        assert user.stdin is not None
        assert user.stdout is not None
        user.stdin.write(b"x\n")
        user.stdin.flush()
        assert user.stdout.readline() == b"x\n"
        result = tool(lab, "down")
        good(result)
        assert f"still use its network: {user.pid}\n" in result.stderr
        assert user.poll() is None
        mounts = Path(f"/proc/{user.pid}/mounts").read_text()
        assert str(lab.folder / "hosts.d") not in mounts, "it holds a host's root"
        user.stdin.close()
    assert traces(lab) == []


def info(lab: Lab) -> dict[str, Any]:
    return dict(json.loads(good(tool(lab, "info", "--json"))))
