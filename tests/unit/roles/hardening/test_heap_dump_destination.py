"""Preconditions of a heap dump."""

import re
import shutil
import subprocess
from dataclasses import replace
from pathlib import Path

import pytest

from strongbox.operator_io.errors import OperatorError
from strongbox.roles.hardening import heap_dump_destination
from strongbox.roles.hardening.files import HardenedHost
from strongbox.roles.hardening.heap_dump_destination import (
    HeapDumpState,
    check_heap_dump_possible,
    find_heap_dump_host,
)
from strongbox.roles.hardening.settings import HardeningSettings
from strongbox.system.package_managers import Apt

NODE = HardenedHost(
    settings=HardeningSettings(),
    hostname="kafka1.example.test",
    unit="kafka",
    folders=["/srv/strongbox/kafka/data"],
    root="/srv/strongbox/kafka",
    java="/usr/bin/java",
    guard="guard /srv/strongbox/kafka",
)
RIGHT = HeapDumpState(
    pid=7, ptrace_scope=2, dump=False, free_kib=2048, process_kib=1024, exposed=""
)


def test_heap_dump_is_allowed_for_a_running_service_on_an_encrypted_volume():
    check_heap_dump_possible(NODE, RIGHT)
    check_heap_dump_possible(NODE, replace(RIGHT, ptrace_scope=-1))
    assert (
        heap_dump_destination.get_heap_dump_path(NODE)
        == "/srv/strongbox/kafka/heap-dump/kafka.hprof"
    )


@pytest.mark.parametrize(
    ("change", "message"),
    [
        ({"exposed": "strongbox guard: it is a plain folder"}, "not be encrypted: strongbox guard"),
        ({"pid": 0, "process_kib": 0}, "kafka is not running"),
        ({"ptrace_scope": 3}, "set hardening_ptrace_scope = 2"),
        ({"free_kib": 2047}, "a full volume stops the service"),
    ],
)
def test_heap_dump_is_refused_if_unencrypted_not_running_or_otherwise_unsafe(change, message):
    with pytest.raises(OperatorError, match=re.escape(message)):
        check_heap_dump_possible(NODE, replace(RIGHT, **change))


def test_memory_that_is_reserved_but_unused_needs_no_space():
    seen = replace(RIGHT, process_kib=1 << 20, resident_kib=600)
    check_heap_dump_possible(NODE, seen)
    with pytest.raises(OperatorError, match="are free"):
        check_heap_dump_possible(NODE, replace(seen, resident_kib=700))


def test_heap_dump_target_must_be_one_full_host_name():
    hosts = {"k1": NODE, "k2": replace(NODE, hostname="kafka2.example.test")}
    assert find_heap_dump_host(hosts, "kafka2.example.test") == "k2"
    for name in ("", "k1", "all"):
        with pytest.raises(OperatorError, match=r"kafka1\.example\.test, kafka2\.example\.test"):
            find_heap_dump_host(hosts, name)


def test_debugger_installed_for_a_dump_is_removed_after_a_failed_attempt(tmp_path):
    tools, remover = tmp_path / "bin", tmp_path / "remover"
    tools.mkdir()
    for name in ("systemctl", "apt-get", "dpkg"):
        (tools / name).write_text("#!/bin/sh\n")
        (tools / name).chmod(0o755)
    (tools / "java").touch(0o755)
    (tools / "java").write_text("#!/bin/sh\necho jdk.hotspot.agent@17\n")
    # This machine may have a debugger of its own.
    for name in ("cat", "chmod", "date", "grep", "mkdir", "rm", "uname"):
        (tools / name).symlink_to(str(shutil.which(name)))
    (tmp_path / "root").mkdir()
    script = heap_dump_destination.SCRIPT.replace(
        "/etc/systemd/system/strongbox-heap-dump", str(remover)
    )
    words = ["kafka", "root", str(tmp_path / "root/dump/file"), "0", "java"]
    words += [Apt().install(["gdb-minimal"]), Apt().remove("gdb-minimal")]

    def removed(*there):
        """Return whether the debugger is removed after a dump fails because no service runs."""
        for name in there:
            (tools / name).write_text("#!/bin/sh\nexit 1\n")
            (tools / name).chmod(0o755)
        result = subprocess.run(
            ["/bin/sh", "-c", script, "heap-dump", *words],
            env={"PATH": str(tools)}, capture_output=True, text=True, check=False,
        )  # fmt: skip
        assert "cannot be read" in result.stderr
        return "purge gdb-minimal" in Path(f"{remover}.service").read_text()

    assert removed()
    unit = re.search("sh -c '(.*)'", Path(f"{remover}.service").read_text(), re.DOTALL)
    its_end = unit[1].replace("\\\n", "").replace("$$", "$").replace("%%", "%")
    for status in (2, 0):  # apt may be busy at first
        (tools / "dpkg").write_text(f"#!/bin/sh\nexit {status}\n")
        subprocess.run(
            ["/bin/sh", "-c", its_end], env={"PATH": str(tools)}, cwd=tmp_path, check=False
        )
        assert Path(f"{remover}.service").exists() == bool(status)
    assert removed()
    shutil.move(tmp_path / "root", tmp_path / "closed")
    for is_enabled in (True, False):  # the volume is closed, or erased
        (tools / "systemctl").write_text(
            f'#!/bin/sh\ntest "$1" != is-enabled || {is_enabled}\n'.lower()
        )
        ending = its_end.replace("/etc/fstab", "/dev/null")
        subprocess.run(
            ["/bin/sh", "-c", ending], env={"PATH": str(tools)}, cwd=tmp_path, check=False
        )
        assert Path(f"{remover}.service").exists() == is_enabled
    shutil.move(tmp_path / "closed", tmp_path / "root")
    assert removed()
    assert removed("gcore")
    Path(f"{remover}.service").unlink()
    assert not removed("gcore"), "one that was there before stays"


def test_service_on_a_shared_host_is_selected_by_its_unit():
    controller = replace(NODE, unit="kafka-controller")
    shared = replace(NODE, other_services=[controller])
    assert heap_dump_destination.find_heap_dump_service(shared, "") is shared
    assert heap_dump_destination.find_heap_dump_service(shared, "kafka-controller") is controller
    with pytest.raises(OperatorError, match=r"runs no 'zookeeper': name .*test/kafka-controller"):
        heap_dump_destination.find_heap_dump_service(shared, "zookeeper")


def test_dump_is_refused_while_another_service_has_one_that_awaits_deletion(tmp_path):
    remover, root = tmp_path / "remover", tmp_path / "kafka-controller"
    (tmp_path / "kafka/heap-dump").mkdir(parents=True)
    script = heap_dump_destination.SCRIPT.replace(
        "/etc/systemd/system/strongbox-heap-dump", str(remover)
    )
    arguments = ["kafka-controller", root, root / "heap-dump/file", "5", "java", "false", "false"]
    result = subprocess.run(
        ["/bin/sh", "-c", f"systemctl() {{ :; }}\n{script}", "heap-dump", *arguments],
        capture_output=True, text=True, check=False,
    )  # fmt: skip
    assert f"there is a heap dump in {tmp_path}/kafka/heap-dump" in result.stderr
    assert not Path(f"{remover}.service").exists()


def test_java_that_cannot_write_a_dump_is_refused_before_any_change(tmp_path):
    remover, root = tmp_path / "remover", tmp_path / "kafka"
    script = heap_dump_destination.SCRIPT.replace(
        "/etc/systemd/system/strongbox-heap-dump", str(remover)
    )
    programs = "systemctl() { :; }; java() { echo java.base@17; }"
    arguments = ["kafka", root, root / "heap-dump/file", "5", "java", "false", "false"]
    result = subprocess.run(
        ["/bin/sh", "-c", f"{programs}\n{script}", "heap-dump", *arguments],
        capture_output=True, text=True, check=False,
    )  # fmt: skip
    assert "java lacks the module jdk.hotspot.agent" in result.stderr
    assert not [*tmp_path.iterdir()]
