"""What the units of a host check, restore and hide before they start."""

import os
import subprocess

import pytest

from strongbox.engine.file_plan import ManagedFile
from strongbox.roles.audit.files import forwarder_keystore_path
from strongbox.roles.hardening.files import RESTORE_SYSCTLS, render_hardening_files
from strongbox.roles.hardening.settings import HardeningSettings
from strongbox.roles.metrics.files import exporter_directory_paths
from strongbox.roles.volumes.files import GUARD
from strongbox.wiring import get_host_context
from strongbox.workflows.verify.host import collect_state
from tests.support.inventory.shared_hosts import declare_shared
from tests.support.verification.outcomes import DISK, RECIPIENT

SERVICES = ("zookeeper", "kafka-controller", "kafka", "kafka-connect")
SCRIPT = "/usr/local/lib/strongbox-sysctls.sh"


def read_unit(folder, name, **settings):
    groups = ("zookeepers" if name == "zookeeper" else "controllers", "brokers", "connect")
    cluster = declare_shared(
        folder, groups, metrics_port=9100, connect_beside_broker=True, **settings
    )
    files = get_host_context(cluster, "node1").managed_files_and_dirs
    (unit,) = (it for it in files if it.path == f"/etc/systemd/system/{name}.service")
    return unit.content.decode().splitlines()


def read_guard(folder, name):
    lines = read_unit(
        folder, name, volumes_unencrypted=False, custody_recipients=[RECIPIENT],
        volumes_layout={"main": DISK},
    )  # fmt: skip
    return next(line for line in lines if line.startswith("ExecStart"))


@pytest.mark.parametrize("name", ["host-audit", "host-metrics"])
def test_forwarder_and_exporter_run_the_start_guard_first(tmp_path, name):
    line = read_guard(tmp_path, name)
    assert line.startswith("ExecStartPre=+") and line.endswith(f" {GUARD} /srv/strongbox/kafka")
    assert not [line for line in read_unit(tmp_path, name) if GUARD in line]


@pytest.mark.skipif(os.geteuid() != 0, reason="needs root")
@pytest.mark.parametrize("name", ["host-audit", "host-metrics"])
def test_start_guard_sees_the_folder_that_the_unit_hides(tmp_path, name):
    prefix = read_guard(tmp_path, name).removeprefix("ExecStartPre=+").partition(GUARD)[0]
    prefix = prefix.replace("--target=1", f"--target={os.getpid()}")
    (tmp_path / "root").mkdir()
    (tmp_path / "root/data").touch()
    script = f"mount -t tmpfs none {tmp_path}/root && {prefix} ls {tmp_path}/root"
    assert subprocess.check_output(["unshare", "--mount", "sh", "-c", script]) == b"data\n"


@pytest.mark.parametrize("name", SERVICES)
def test_service_restores_the_sysctls_before_it_starts(tmp_path, name):
    assert RESTORE_SYSCTLS in read_unit(tmp_path, name) and SCRIPT in RESTORE_SYSCTLS


@pytest.mark.parametrize(("scope", "expected"), [("0", "2"), ("3", "3")])
def test_weakened_sysctls_are_restored_and_stricter_ones_kept(tmp_path, scope, expected):
    values = {
        "kernel/core_pattern": ("|/usr/share/apport/apport -p%p", "|/bin/false"),
        "fs/suid_dumpable": ("2", "0"),
        "kernel/yama/ptrace_scope": (scope, expected),
        "vm/max_map_count": ("999999999", "999999999"),
    }
    for name, (before, _) in values.items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(f"{before}\n")
    (file,) = (it for it in render_hardening_files(HardeningSettings()) if it.path == SCRIPT)
    assert isinstance(file, ManagedFile)
    command = ["sh", "-c", file.content.decode().replace("/proc/sys", str(tmp_path))]
    first, second = (subprocess.run(command, capture_output=True, check=True) for _ in range(2))
    assert b"core_pattern back to |/bin/false" in first.stderr and not second.stderr
    for name, (_, after) in values.items():
        assert (tmp_path / name).read_text() == f"{after}\n"


@pytest.mark.parametrize("name", SERVICES)
def test_service_cannot_reach_the_keys_of_the_exporter_and_the_forwarder(tmp_path, name):
    root = f"/srv/strongbox/{name}"
    folders = exporter_directory_paths(root)[0], forwarder_keystore_path(root).rpartition("/")[0]
    assert f"InaccessiblePaths=-{folders[0]} -{folders[1]}" in read_unit(tmp_path, name)


def test_hidden_folders_do_not_count_as_mounts_of_another_device(tmp_path):
    (tmp_path / "mountinfo").write_text(
        "1 0 0:25 /systemd/inaccessible/dir /srv/kafka/exporter ro - tmpfs tmpfs rw\n"
        "2 0 0:26 / /srv/kafka/data rw - tmpfs tmpfs rw\n"
    )
    assert collect_state._list_mount_points(tmp_path) == ["/srv/kafka/data"]
