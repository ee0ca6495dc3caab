"""Zeroing and formatting new EBS volumes, simulated by loop devices, also with killed runs."""

import os
import random
from dataclasses import replace

import pytest

from strongbox.roles.volumes.host import setup_records
from strongbox.roles.volumes.host.volume_setup import (
    make_filesystem_on_ebs,
    mount_volume,
    zero_sampled_blocks,
)
from strongbox.roles.volumes.plan import (
    VolumeAction,
    VolumeRefusal,
    VolumeStepReason,
    needs_unlocking,
    plan_volume,
)
from strongbox.roles.volumes.refusal_reasons import VolumeRefusalReason
from tests.support.execution.thorough import takes_long
from tests.support.local.disks import MIB, etc_of
from tests.support.local.volumes_devices import (
    CONTENT,
    OURS,
    SIZE,
    STRACE,
    UUID,
    declared,
    format_disk,
    look,
    run,
    tool,
    why,
)

pytestmark = pytest.mark.skipif(os.geteuid() != 0, reason="loop devices need root")
EBS = "vol-0123456789abcdef0"
NOT_EMPTY = VolumeRefusalReason.DATA_WITHOUT_SIGNATURE


@pytest.fixture
def delivered(disk, monkeypatch):
    """A function that creates a disk full of random bytes, like a new encrypted EBS volume."""

    def make(size=SIZE):
        made, noise = disk(size), random.Random(size)
        for at in range(0, size * MIB, 8 * MIB):
            made.write(at, noise.randbytes(8 * MIB))
        monkeypatch.setattr(setup_records, "RECORD_DIR", str(etc_of(made.path) / "new-volumes"))
        return made

    return make


def zero(made, **more):
    return run(zero_sampled_blocks, made.path, str(made.backing), **more)


def mkfs(made, kind="ext4", **more):
    return run(make_filesystem_on_ebs, made.path, UUID, kind, **more)


def plan(made, kind="ext4"):
    """The steps for the disk as an EBS volume without LUKS, or the reason for its refusal."""
    volume = declared(made, encryption="ebs", ebs_volume=EBS, filesystem=kind)
    seen = replace(look(made), serial=EBS.replace("-", ""))
    found = plan_volume(volume, seen, OURS, frozenset({EBS}))
    return found.reason if isinstance(found, VolumeRefusal) else found


def killed_at(made, write):
    calls = "write,pwrite64,pwritev,pwritev2"
    return (*STRACE, "-P", made.path, "-e", f"inject={calls}:signal=KILL:when={write}")


@pytest.mark.parametrize("encryption", ["ebs", "luks"])
def test_new_ebs_volume_is_formatted_once_its_sampled_blocks_are_zeroed(delivered, encryption):
    made = delivered()
    assert plan(made) is why(made) is NOT_EMPTY
    assert zero(made, under=killed_at(made, 100))
    assert plan(made) is NOT_EMPTY
    assert zero(made) is None
    assert plan(made)[0].why is why(made) is VolumeStepReason.EMPTY
    result = mkfs(made) if encryption == "ebs" else format_disk(made, "empty")
    assert result is None


def test_killed_luks_formatting_of_a_zeroed_ebs_volume_is_restarted(delivered):
    made = delivered()
    zero(made)
    assert format_disk(made, "empty", under=killed_at(made, 9))
    assert why(made) is VolumeStepReason.INTERRUPTED
    assert format_disk(made, "interrupted") is None


@pytest.mark.parametrize("at", [0, 30 * MIB, (SIZE - 1) * MIB])
@takes_long
def test_zeroed_ebs_volume_is_not_formatted_if_data_was_written_to_it_since(delivered, at):
    made = delivered()
    zero(made)
    made.write(at, b"x" * MIB)
    assert plan(made) is why(made) is NOT_EMPTY
    assert mkfs(made).kind == format_disk(made, "empty").kind == "CallError"


@pytest.mark.parametrize("content", ["ext4", "luks", "backup gpt", "first header gone"])
def test_disk_with_a_file_system_luks_or_gpt_signature_is_not_zeroed(delivered, content):
    made = delivered()
    CONTENT[content][0](made)
    before = made.sha256()
    assert zero(made) is None
    assert made.sha256() == before


def test_disk_in_use_or_with_another_serial_number_is_not_zeroed(delivered):
    made = delivered()
    before = made.sha256()
    assert "its serial number is not vol0" in run(zero_sampled_blocks, made.path, "vol0").reason
    held = os.open(made.path, os.O_RDONLY | os.O_EXCL)
    zero(made)
    os.close(held)
    assert made.sha256() == before


@pytest.mark.parametrize(("kind", "size"), [("ext4", SIZE), ("xfs", 336)])
@takes_long
def test_a_killed_mkfs_is_finished_by_the_next_run(delivered, tmp_path, kind, size):
    """mkfs is killed at later and later writes, until it completes."""
    made, mount = delivered(size), tmp_path / "mount"
    zero(made)
    write = 2
    while (steps := plan(made, kind))[0].action is VolumeAction.MAKE_FILESYSTEM:
        assert write < 10_000
        mkfs(made, kind, under=killed_at(made, write))
        write += 1 + write // 3
    assert write > 6, "it was killed"
    assert [step.action for step in steps] == [VolumeAction.MOUNT]
    assert not needs_unlocking(steps), "deploys/site.py would refuse"
    tool(*{"ext4": ("e2fsck", "-fn"), "xfs": ("xfs_repair", "-n")}[kind], made.path)
    if kind == "ext4":  # this machine's kernel may lack XFS
        assert run(mount_volume, "main", made.path, str(mount), kind, UUID) is None
        tool("umount", str(mount))
        tool("chattr", "-i", str(mount))
        assert needs_unlocking(plan(made))


def test_completed_mkfs_is_not_repeated_even_if_the_file_system_signature_is_lost(delivered):
    """This holds even before the host has mounted the file system for the first time."""
    made = delivered()
    zero(made)
    assert mkfs(made) is None
    setup_records.write_setup_record(UUID, str(made.backing), setup_records.MKFS_BEGUN)
    assert mkfs(made).kind, "killed before it recorded the end of mkfs"
    setup_records.write_setup_record(UUID, str(made.backing), setup_records.MKFS_DONE)
    tool("wipefs", "--all", made.path)
    before = made.sha256()
    assert plan(made) is NOT_EMPTY
    assert mkfs(made).kind
    assert made.sha256() == before


def test_interrupted_mkfs_marker_of_another_disk_does_not_allow_formatting(delivered):
    made = delivered()
    setup_records.write_setup_record(UUID, "vol0other", setup_records.MKFS_BEGUN)
    assert plan(made) is NOT_EMPTY
    assert mkfs(made).kind


def test_mounting_a_volume_removes_its_pending_request_file(delivered, tmp_path):
    made, mount = delivered(), tmp_path / "mount"
    request = etc_of(made.path) / "ebs-requested/main"
    request.parent.mkdir(parents=True)
    request.write_text(f"token 1 {EBS}\n")
    tool("mkfs.ext4", "-q", made.path)
    assert run(mount_volume, "main", made.path, str(mount), "ext4", UUID) is None
    tool("umount", str(mount))
    tool("chattr", "-i", str(mount))
    assert not request.exists()
