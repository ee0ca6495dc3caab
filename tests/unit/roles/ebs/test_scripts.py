"""The host scripts, run with a fake /sys and programs that only record their arguments."""

import os
import subprocess
from dataclasses import dataclass
from pathlib import Path

import pytest

from strongbox.engine.host_calls import host_call
from strongbox.roles.ebs import facts
from strongbox.roles.ebs.host.disk_probe import NvmeDisk, probe_host_disks
from strongbox.roles.ebs.volume_request import VolumeRequest
from tests.support.hosts.call_replies import call_locally

SCRIPTS = Path(facts.__file__).parent / "scripts"
EBS = "Amazon Elastic Block Store"
OLD, NEW, TARGET = "vol0000000a", "vol0000000b", "/srv/strongbox"
LINK = "/dev/disk/by-id/nvme-Amazon_Elastic_Block_Store_"
# What each program answers, from the environment, and that it was called.
STUB = """#!/bin/sh
echo "$(basename "$0") $*" >>"$CALLS"
case $(basename "$0") in
  findmnt)
    case "$*" in
      *--mountpoint*) [ -n "$MOUNTED" ] && ! grep -q ^umount "$CALLS" || exit 1; echo "$MOUNTED" ;;
      *) [ -n "$ELSEWHERE" ] || exit 1; echo "$ELSEWHERE" ;;
    esac ;;
  systemctl)
    case "$*" in
      is-active*) [ -n "$RUNS" ] || { echo inactive; exit 3; }; echo active ;;
    esac ;;
  blkid) echo "$HAS" ;;
esac
"""


@dataclass
class Host:
    root: Path
    answers: dict[str, str]

    def disk(self, name, serial, model=EBS):
        device = self.root / "sys/block" / name / "device"
        device.mkdir(parents=True)
        (device.parent / "holders").mkdir()
        (device / "serial").write_text(f"{serial}\n")
        (device / "model").write_text(f"{model:<40}\n")

    def environment(self):
        calls = self.root / "calls"
        calls.write_text("")
        environment = {"PATH": f"{self.root}/bin:{os.environ['PATH']}", "CALLS": str(calls)}
        return environment | self.answers

    def run(self, name, *arguments):
        return subprocess.run(
            ["sh", "-c", (SCRIPTS / name).read_text(), name, str(self.root), *arguments],
            env=self.environment(),
            capture_output=True,
            text=True,
            check=False,
        )

    @property
    def calls(self):
        return [line.split()[0] for line in (self.root / "calls").read_text().splitlines()]


@pytest.fixture
def host(tmp_path):
    (tmp_path / "bin").mkdir()
    names = ("findmnt", "systemctl", "umount", "mount", "blkid", "blockdev", "sync", "flock")
    for name in names:
        stub = tmp_path / "bin" / name
        stub.write_text(STUB)
        stub.chmod(0o755)
    for folder in ("run", "etc/systemd/system", "etc/strongbox"):
        (tmp_path / folder).mkdir(parents=True)
    made = Host(tmp_path, {"MOUNTED": "", "ELSEWHERE": "", "RUNS": "", "HAS": "xfs"})
    made.disk("nvme0n1", "AWS22AAAA", "Amazon EC2 NVMe Instance Storage")
    made.disk("nvme1n1", OLD)
    return made


def look(host):
    call = host_call(probe_host_disks, str(host.root), "kafka", [TARGET])
    return call_locally(call, env=host.environment())


def test_probe_reports_nvme_disks_mounts_service_state_and_verified_volumes(host):
    (host.root / "sys/block/sda").mkdir()
    seen = look(host)
    assert seen.disks == (
        NvmeDisk("nvme0n1", "AWS22AAAA", "Amazon EC2 NVMe Instance Storage"),
        NvmeDisk("nvme1n1", OLD, EBS),
    )
    assert (seen.mounted, seen.running, seen.verified) == ({}, False, {})
    host.answers |= {"MOUNTED": "/dev/nvme1n1", "RUNS": "yes"}
    lines = "vol-0000000a arn:aws:kms:x\nnonsense\nvol-0000000a not-a-key\n"
    (host.root / "etc/strongbox/ebs-verified").write_text(lines)
    seen = look(host)
    assert seen.mounted == {TARGET: "/dev/nvme1n1"}
    assert seen.running
    assert seen.verified == {"vol-0000000a": "arn:aws:kms:x"}


def test_probe_reads_pending_volume_requests_and_expected_volumes(host):
    etc = host.root / "etc/strongbox"
    (etc / "volumes").write_text(f"# KIND\nluks /a strongbox-a\nebs {TARGET} vol-0a\n")
    (etc / "ebs-requested").mkdir()
    for name, text in {"a": "t 1", "b": "t 2 vol-0b", "c": "t never", ".new": "t 3"}.items():
        (etc / "ebs-requested" / name).write_text(f"{text}\n")
    seen = look(host)
    assert seen.expected == {TARGET: "vol-0a"}
    assert seen.requests == {"a": VolumeRequest("t", 1), "b": VolumeRequest("t", 2, "vol-0b")}


def test_wait_script_fails_if_the_nvme_disk_does_not_appear(host):
    assert host.run("wait.sh", OLD, "0").returncode == 0
    late = host.run("wait.sh", NEW, "0")
    assert late.returncode == 1
    assert f"no NVMe disk with the serial {NEW} appeared within 0 s" in late.stderr


def unmount(host):
    return host.run("unmount.sh", TARGET, OLD, "kafka")


def test_unmount_script_unmounts_only_a_mounted_volume(host):
    assert unmount(host).returncode == 0
    assert "umount" not in host.calls
    host.answers["MOUNTED"] = "/dev/nvme1n1"
    result = unmount(host)
    assert result.returncode == 0, result.stderr
    assert host.calls[-3:] == ["umount", "findmnt", "blockdev"]


def test_audit_and_metrics_units_have_stopped_before_the_volume_is_unmounted(host):
    host.answers["MOUNTED"] = "/dev/nvme1n1"
    assert unmount(host).returncode == 0
    done = (host.root / "calls").read_text().splitlines()
    assert done.index("systemctl stop host-audit* host-metrics*") < done.index(f"umount {TARGET}")


@pytest.mark.parametrize(
    ("answers", "message"),
    [
        ({"RUNS": "yes"}, "kafka is running; nothing was unmounted"),
        ({"MOUNTED": "/dev/nvme0n1"}, f"has the serial AWS22AAAA, expected {OLD}"),
        ({"MOUNTED": "/dev/mapper/strongbox-main"}, "is not an NVMe disk"),
    ],
)
def test_unmount_is_refused_while_kafka_runs_or_for_the_wrong_device(host, answers, message):
    host.answers |= {"MOUNTED": "/dev/nvme1n1", **answers}
    result = unmount(host)
    assert result.returncode == 1
    assert message in result.stderr
    assert "umount" not in host.calls


def test_unmount_fails_if_the_volume_is_still_in_use_elsewhere(host):
    host.answers |= {"MOUNTED": "/dev/nvme1n1", "ELSEWHERE": "/mnt"}
    result = unmount(host)
    assert result.returncode == 1
    assert "is still mounted or used elsewhere" in result.stderr


def mount(host):
    return host.run("mount.sh", TARGET, NEW, "xfs", "kafka")


def test_mount_script_mounts_the_new_disk_once_with_restrictive_options(host):
    host.disk("nvme2n1", NEW)
    result = mount(host)
    assert result.returncode == 0, result.stderr
    done = (host.root / "calls").read_text().splitlines()
    assert done[-1] == f"mount -t xfs -o noatime,nodev,nosuid,noexec /dev/nvme2n1 {TARGET}"
    host.answers["MOUNTED"] = "/dev/nvme2n1"
    assert mount(host).returncode == 0
    assert "mount" not in host.calls


@pytest.mark.parametrize("kind", ["xfs", "ext4"])
@pytest.mark.parametrize("was_mounted", [True, False])
def test_copy_gets_strongboxs_uuid_only_if_the_host_had_the_original_mounted(
    host, kind, was_mounted
):
    for name in ("xfs_admin", "tune2fs"):
        (host.root / "bin" / name).symlink_to("mount")
    fstab, before = host.root / "etc/fstab", f"UUID=1  /  ext4\nUUID=2 {TARGET} {kind} nofail\n"
    fstab.write_text(before)
    host.answers |= {"MOUNTED": "/dev/nvme1n1" if was_mounted else "", "HAS": kind}
    assert unmount(host).returncode == 0
    host.answers["MOUNTED"] = ""
    host.disk("nvme2n1", NEW)
    result = host.run("mount.sh", TARGET, NEW, kind, "kafka", OLD, "wanted")
    assert result.returncode == 0, result.stderr
    assert ("-U wanted /dev/nvme2n1" in (host.root / "calls").read_text()) is was_mounted
    assert fstab.read_text() == (before.replace("UUID=2", LINK + NEW) if was_mounted else before)


def test_new_volume_id_replaces_the_old_in_fstab_and_the_volume_list(host):
    fstab = host.root / "etc/fstab"
    fstab.write_text(f"/dev/root / ext4\n{LINK}{OLD} {TARGET} xfs\n")
    declared = host.root / "etc/strongbox/volumes"
    declared.write_text(f"# KIND\nebs {TARGET} vol-0000000a\nebs {TARGET}-data1 vol-0000000a\n")
    fstab.chmod(0o644)
    declared.chmod(0o600)
    other = host.root / "etc/systemd/system/other.mount"
    other.write_text("What=/dev/root\n")
    for _ in range(2):
        result = host.run("rename.sh", TARGET, NEW, OLD)
        assert result.returncode == 0, result.stderr
        assert fstab.read_text() == f"/dev/root / ext4\n{LINK}{NEW} {TARGET} xfs\n"
        # As the start guard reads it, for this mount point.
        assert declared.read_text() == (
            f"# KIND\nebs {TARGET} vol-0000000b\nebs {TARGET}-data1 vol-0000000a\n"
        )
        assert other.read_text() == "What=/dev/root\n"
    assert host.calls == ["systemctl"]
    assert [file.stat().st_mode & 0o777 for file in (fstab, declared)] == [0o644, 0o600]


@pytest.mark.parametrize("tag", ["", "vol", f"{OLD}\n", "x|y|;e touch ROOT/ran #", "vol.*"])
def test_rename_script_refuses_a_copy_of_tag_that_is_no_volume_id(host, tag):
    fstab, before = host.root / "etc/fstab", f"{LINK}{OLD} {TARGET} xfs\n# y\n"
    fstab.write_text(before)
    result = host.run("rename.sh", TARGET, NEW, tag.replace("ROOT", str(host.root)))
    assert not (host.root / "ran").exists()
    assert fstab.read_text() == before
    assert result.returncode == 1 and "strongbox:copy-of is no volume ID" in result.stderr


@pytest.mark.parametrize(
    ("answers", "serial", "message"),
    [
        ({"RUNS": "yes"}, NEW, "kafka is running"),
        ({"MOUNTED": "/dev/nvme1n1"}, NEW, "/dev/nvme1n1 is mounted there already"),
        ({"HAS": "ext4"}, NEW, "has ext4, expected xfs"),
        ({}, "vol0000000c", f"no NVMe disk has the serial {NEW}"),
    ],
)
def test_mount_is_refused_while_kafka_runs_or_for_a_wrong_mount_or_file_system(
    host, answers, serial, message
):
    host.disk("nvme2n1", serial)
    host.answers |= answers
    result = mount(host)
    assert result.returncode == 1
    assert message in result.stderr
    assert "mount" not in host.calls
