"""The volumes role's host code on real disks: what it recognises, refuses and formats.

The disks are loop devices. This machine's kernel may lack device-mapper, so volumes are formatted
but not opened.
"""

from __future__ import annotations

import json
import os
import secrets
import shutil
import signal
import struct
import subprocess
import sys
from dataclasses import replace
from pathlib import Path

import pytest

from strongbox.engine.call_format import HostCallError
from strongbox.roles.volumes.host import setup_records
from strongbox.roles.volumes.host.volume_setup import (
    format_luks_volume,
    label_volume_as_provisioned,
    make_filesystem_on_ebs,
    make_filesystem_on_luks,
    mount_volume,
    repair_luks_header_copy,
)
from strongbox.roles.volumes.plan import (
    GIB,
    SMALLEST,
    VolumeAction,
    VolumeRefusal,
    VolumeStepReason,
    make_unfinished_volume_label,
    plan_volume,
)
from strongbox.roles.volumes.refusal_reasons import VolumeRefusalReason
from tests.support.execution.thorough import THOROUGH
from tests.support.local.disks import MIB, Disk, MakeDisk, etc_of
from tests.support.local.volumes_devices import (
    CONTENT,
    HOST,
    KEY,
    MARK_AT,
    OTHER,
    OURS,
    SIZE,
    STRACE,
    TOKEN,
    UUID,
    declared,
    format_disk,
    format_request,
    look,
    md,
    run,
    tool,
    why,
)

pytestmark = pytest.mark.skipif(os.geteuid() != 0, reason="loop devices need root")


_ONE_OF_EACH = {reason: content for content, (_, reason) in CONTENT.items()}.values()


@pytest.mark.parametrize("content", CONTENT if THOROUGH else _ONE_OF_EACH)
def test_disk_with_content_is_refused_and_left_unchanged(content: str, disk: MakeDisk) -> None:
    fill, reason = CONTENT[content]
    made = disk(400 if content == "xfs" else SIZE)
    fill(made)
    before = made.sha256()
    assert why(made) is reason
    # The host checks the disk again, whatever reason the plan gives for formatting it.
    for excuse in ("empty", "interrupted"):
        refused = format_disk(made, excuse)
        assert "not formatted" in refused.reason
    ebs = run(make_filesystem_on_ebs, made.path, UUID, "ext4")
    assert made.path in ebs.reason
    assert made.sha256() == before


def test_an_empty_disk_is_formatted_as_declared(disk: MakeDisk) -> None:
    made = disk(SIZE)
    assert why(made) is VolumeStepReason.EMPTY
    result = format_disk(made, "empty")
    assert result is None
    header = json.loads(tool("cryptsetup", "luksDump", "--dump-json-metadata", made.path))
    segment = header["segments"]["0"]
    assert (segment["encryption"], segment["sector_size"]) == ("aes-xts-plain64", 4096)
    slot = header["keyslots"]["0"]
    assert (slot["key_size"], slot["kdf"]["type"], slot["kdf"]["iterations"]) == (
        64, "pbkdf2", 1000,
    )  # fmt: skip
    seen = look(made)
    assert seen.luks is not None
    assert (seen.luks.uuid, seen.luks.label) == (UUID, "strongbox-new-main")
    assert seen.luks.keys.machine_key_token == TOKEN
    dates = json.loads((etc_of(made.path) / f"luks/{UUID}.dates").read_text())
    assert len(dates) == 2, "the volume key and the machine key"
    opened = subprocess.run(
        ["cryptsetup", "open", "--test-passphrase", "--key-file", "-", made.path],
        input=KEY, capture_output=True, check=False,
    )  # fmt: skip
    assert opened.returncode == 0
    # The volume counts as unfinished, and is formatted again, until it has its final label.
    assert why(made) is VolumeStepReason.INTERRUPTED
    tool("cryptsetup", "config", "--label", "strongbox-main", made.path)
    before = made.sha256()
    assert [step.action for step in plan_volume(declared(made), look(made), OURS)] == [  # type: ignore[union-attr]
        VolumeAction.OPEN,
        VolumeAction.MOUNT,
    ]
    for excuse in ("empty", "interrupted", "wipe"):
        assert format_disk(made, excuse).kind
    assert made.sha256() == before


def test_partition_with_an_odd_number_of_sectors_is_formatted(disk: MakeDisk) -> None:
    made = disk(SIZE + 2)
    tool("sfdisk", "--quiet", made.path, stdin=f"start=2048, size={SIZE * 2048 + 1}\n")
    tool("partx", "--update", made.path)
    try:
        assert why(made, part="p1") is VolumeStepReason.EMPTY
        serial = f"{made.backing}-part1"
        result = format_disk(made, "empty", device=f"{made.path}p1", serial=serial)
        assert result is None
        assert why(made, part="p1") is VolumeStepReason.INTERRUPTED
    finally:
        tool("partx", "--delete", made.path)


def test_partition_that_the_kernel_finds_in_a_luks_header_is_ignored(disk: MakeDisk) -> None:
    made = disk(SIZE)
    assert format_disk(made, "empty") is None
    tool("addpart", made.path, "1", "0", "2048")
    try:
        assert look(made).children == ()
        assert format_disk(made, "interrupted") is None
    finally:
        tool("delpart", made.path, "1")


def run_mapped(sys: Path, step, *arguments) -> HostCallError | None:
    """Run a step against a fake /sys, in which a loop device stands in for the dm-crypt mapping."""
    return run(step, *arguments, replacing=[("/sys/class/block", sys), ("dm-*", "loop*")])


def mapped(sys: Path, made: Disk, opened: Disk, luks_uuid: str = UUID) -> Path:
    """Describe *opened* in the fake /sys as the dm-crypt mapping of *made*; return its folder."""
    mapping = sys / opened.name
    for folder in (mapping / "dm", mapping / "slaves" / made.name):
        folder.mkdir(parents=True, exist_ok=True)
    (mapping / "dm/name").write_text("strongbox-main\n")
    (mapping / "size").write_text(f"{opened.backing.stat().st_size // 512}\n")
    (mapping / "dm/uuid").write_text(f"CRYPT-LUKS2-{luks_uuid.replace('-', '')}-strongbox-main\n")
    return mapping


def test_final_luks_label_is_set_only_once_the_file_system_exists(
    disk: MakeDisk, tmp_path: Path
) -> None:
    made, opened = disk(SIZE), disk(SIZE)
    assert format_disk(made, "empty") is None
    before = made.sha256()
    words = [made.path, UUID, "strongbox-main", declared(made).mapping, "ext4"]

    def refused(message: str) -> None:
        result = run_mapped(tmp_path, label_volume_as_provisioned, *words)
        assert message in result.reason
        assert made.sha256() == before

    refused("is not open")
    mapped(tmp_path, made, opened, OTHER)
    refused("is another volume")
    mapping = mapped(tmp_path, made, opened)
    (mapping / "slaves" / made.name).rename(mapping / "slaves/loop4095")
    refused("is open on another disk")
    (mapping / "slaves/loop4095").rename(mapping / "slaves" / made.name)
    refused("holds no ext4")
    tool("mkfs.ext4", "-q", opened.path)
    result = run_mapped(tmp_path, label_volume_as_provisioned, *words)
    assert result is None
    seen = look(made)
    assert seen.luks is not None and seen.luks.label == "strongbox-main"
    assert format_disk(made, "interrupted").kind


def test_inspecting_a_damaged_luks_header_does_not_repair_it(disk: MakeDisk) -> None:
    made = disk(SIZE)
    format_disk(made, "empty")
    tool("cryptsetup", "config", "--label", "strongbox-main", made.path)
    made.write(0, bytes(16384))
    before = made.sha256()
    seen = look(made)
    assert made.sha256() == before
    assert seen.luks is not None and seen.luks.torn == "first"
    found = plan_volume(declared(made), seen, OURS)
    assert isinstance(found, list) and found[0].action is VolumeAction.REPAIR
    repaired = run(repair_luks_header_copy, made.path, UUID)
    assert repaired is None
    seen = look(made)
    assert seen.luks is not None and seen.luks.torn == ""


def test_luks_volume_under_another_signature_is_not_formatted(disk: MakeDisk) -> None:
    made = disk(SIZE)
    format_disk(made, "empty")
    tool("cryptsetup", "config", "--label", "strongbox-main", made.path)
    made.write(0, bytes(4096))
    md(made)
    before = made.sha256()
    assert why(made, confirmed=f"{HOST}:{made.backing}") is VolumeRefusalReason.DAMAGED_HEADER
    assert made.sha256() == before


def test_disk_in_use_or_other_than_declared_is_refused(disk: MakeDisk, tmp_path: Path) -> None:
    mounted = disk(SIZE)
    tool("mkfs.ext4", "-q", mounted.path)
    folder = tmp_path / "mounted"
    folder.mkdir()
    tool("mount", "-o", "ro", mounted.path, str(folder))
    before = mounted.sha256()
    assert look(mounted).exclusive is False
    for confirmed in ("", f"{HOST}:{mounted.backing}"):
        assert why(mounted, confirmed) is VolumeRefusalReason.MOUNTED
    for excuse in ("empty", "wipe"):
        assert "mounted" in format_disk(mounted, excuse).reason
    assert mounted.sha256() == before

    read_only = disk(SIZE, read_only=True)
    assert why(read_only) is VolumeRefusalReason.READ_ONLY
    assert format_disk(read_only, "empty").kind

    empty = disk(SIZE)
    small = declared(empty, min_gib=1, max_gib=2)
    found = plan_volume(small, look(empty), OURS)
    assert isinstance(found, VolumeRefusal) and found.reason is VolumeRefusalReason.WRONG_SIZE
    assert "max_gib; not formatted" in format_disk(empty, "empty", min_bytes=GIB).reason
    assert "its serial number changed" in format_disk(empty, "empty", serial="x").reason
    assert SMALLEST["xfs"] > SIZE * MIB
    found = plan_volume(declared(empty, filesystem="xfs"), look(empty), OURS)
    assert isinstance(found, VolumeRefusal) and found.reason is VolumeRefusalReason.TOO_SMALL
    assert empty.sha256() == disk(SIZE).sha256()


def test_active_swap_device_is_refused(disk: MakeDisk) -> None:
    made = disk(SIZE)
    tool("mkswap", made.path)
    listed = Path("/proc/swaps")
    if not listed.exists():
        pytest.skip("this kernel has no swap")
    seen = replace(look(made), swap=True)
    found = plan_volume(declared(made), seen, OURS, confirmed=f"{HOST}:{seen.serial}")
    assert isinstance(found, VolumeRefusal) and found.reason is VolumeRefusalReason.SWAP_IN_USE


def test_absent_or_failing_disk_is_not_formatted(disk: MakeDisk) -> None:
    made = disk(SIZE)
    gone = replace(made, path="/dev/loop4095")
    assert why(gone) is VolumeRefusalReason.ABSENT
    assert "the disk is gone" in format_disk(gone, "empty").reason
    # A loop device whose backing file is too short returns I/O errors.
    with made.backing.open("r+b") as file:
        file.truncate(40 * MIB)
    assert why(made) is VolumeRefusalReason.UNREADABLE
    assert format_disk(made, "empty").kind
    with made.backing.open("r+b") as file:
        file.truncate(0)
    assert why(made) is VolumeRefusalReason.UNREADABLE
    assert format_disk(made, "empty").kind


@pytest.mark.parametrize("lost", [2, 60, 250, 5000])
def test_truncated_format_request_changes_nothing(lost: int, disk: MakeDisk) -> None:
    made = disk(SIZE)
    assert format_disk(made, "empty", under=("sh", "-c", f'head -c -{lost} | "$@"', "cut"))
    assert why(made) is VolumeStepReason.EMPTY


@pytest.mark.parametrize("length", [0, 30, 63])
def test_formatting_with_a_key_shorter_than_64_bytes_is_refused_and_writes_nothing(
    length: int, disk: MakeDisk
) -> None:
    made = disk(SIZE)
    assert "its key is not 64 bytes long" in format_disk(made, "empty", key=KEY[:length]).reason
    assert why(made) is VolumeStepReason.EMPTY


def test_the_error_of_a_failed_command_is_reported(disk: MakeDisk) -> None:
    made = disk(SIZE)
    error = run(format_luks_volume, format_request(made, "empty"), KEY, "no JSON")
    assert f"{made.path}: storing its token failed (Failed to import token" in error.reason


def test_format_request_without_a_valid_reason_is_refused(disk: MakeDisk) -> None:
    made = disk(SIZE)
    CONTENT["random data"][0](made)
    assert "'' is not a valid reason for formatting; not formatted" in format_disk(made, "").reason


def test_disk_lock_is_held_until_the_child_command_exits_even_if_its_parent_is_killed(
    disk: MakeDisk,
) -> None:
    made = disk(SIZE)
    program = (
        "import sys; from strongbox.roles.volumes.host.block_device import lock_disk;"
        "lock_disk(sys.argv[1]).run_command('sh', '-c', 'echo $$ >/proc/$PPID/fd/2; exec sleep 60')"
    )
    words = [sys.executable, "-c", program, made.path]
    with subprocess.Popen(words, stderr=subprocess.PIPE, text=True) as step:
        assert step.stderr is not None
        command = int(step.stderr.readline())
        step.kill()
        step.wait()
        is_locked = subprocess.run(["flock", "-n", made.path, "true"], check=False).returncode
        os.kill(command, signal.SIGKILL)
    assert is_locked
    assert subprocess.run(["flock", "-w", "60", made.path, "true"], check=False).returncode == 0


def test_random_bytes_that_resemble_a_signature_do_not_prevent_mkfs(
    disk: MakeDisk, tmp_path: Path
) -> None:
    """Unwritten parts of a new volume read as random bytes. A loop device acts as the mapping."""
    made, opened = disk(SIZE), disk(SIZE)
    assert format_disk(made, "empty") is None
    opened.write(0, secrets.token_bytes(MIB))
    opened.write(1024, (b"H+\0\4" + bytes(36) + struct.pack(">I", 4096)).ljust(512, b"\0"))
    assert "TYPE=hfsplus" in tool("blkid", "-p", "-o", "export", opened.path)
    mapped(tmp_path, made, opened)
    words = [
        made.path,
        UUID,
        make_unfinished_volume_label("main"),
        declared(made).mapping,
        "ext4",
    ]
    result = run_mapped(tmp_path, make_filesystem_on_luks, *words)
    assert result is None
    assert "TYPE=ext4" in tool("blkid", "-p", "-o", "export", opened.path)


@pytest.mark.parametrize(
    ("meanwhile", "is_closed"), [("no tool", True), ("blkid", False), ("chattr", True)]
)
def test_mount_succeeds_when_systemd_mounts_the_volume_concurrently(
    meanwhile: str, is_closed: bool, disk: MakeDisk, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    made, mount, tools = disk(SIZE), tmp_path / "mount", tmp_path / "tools"
    tool("mkfs.ext4", "-q", made.path)
    mount.mkdir()
    tools.mkdir()
    real = shutil.which(meanwhile)
    (tools / meanwhile).write_text(f'#!/bin/sh\nmount {made.path} {mount}\nexec {real} "$@"\n')
    (tools / meanwhile).chmod(0o755)
    monkeypatch.setenv("PATH", f"{tools}:{os.environ['PATH']}")
    result = run(mount_volume, "main", made.path, str(mount), "ext4")
    monkeypatch.undo()

    def rights() -> tuple[int, bool]:
        """Return the mount point's mode, and whether it is immutable."""
        flags = tool("lsattr", "-d", str(mount)).split()[0]
        return mount.stat().st_mode & 0o777, "i" in flags

    root = rights()
    tool("umount", str(mount))
    below = rights()
    tool("chattr", "-i", str(mount))
    assert (result, root) == (None, (0o755, False))
    assert below == ((0, True) if is_closed else (0o755, False))


@pytest.mark.parametrize(
    "content", ["xfs", "backup gpt", "gpt", "luks", "luks, 32 KiB", "random data", "lvm"]
)
def test_disk_with_existing_data_is_formatted_once_its_wipe_is_confirmed(
    content: str, disk: MakeDisk
) -> None:
    made = disk(400 if content == "xfs" else SIZE)
    CONTENT[content][0](made)
    assert why(made, confirmed=f"{HOST}:{made.backing}") is VolumeStepReason.WIPE_CONFIRMED
    result = format_disk(made, "wipe")
    assert result is None
    assert look(made).signatures == ("0x0 crypto_LUKS", "0x4000 crypto_LUKS")
    assert why(made) is VolumeStepReason.INTERRUPTED


@pytest.mark.parametrize(
    "write", [1, 2, 3, 4, 6, 9, 14, 20, 24, 27, 30] if THOROUGH else [2, 9, 24]
)
def test_killed_formatting_is_restarted_by_the_next_run(write: int, disk: MakeDisk) -> None:
    """Each process is killed at its Nth write: to the marker, header, header copy or token."""
    made = disk(SIZE)
    inject = f"inject=write,pwrite64:signal=KILL:when={write}"
    cut = format_disk(made, "empty", under=(*STRACE, "-P", made.path, "-e", inject))
    reason = why(made)
    assert reason in (VolumeStepReason.EMPTY, VolumeStepReason.INTERRUPTED), cut
    again = format_disk(made, {VolumeStepReason.EMPTY: "empty"}.get(reason, "interrupted"))  # type: ignore[arg-type]
    assert again is None
    seen = look(made)
    assert seen.luks is not None and seen.luks.keys.machine_key_token == TOKEN


@pytest.mark.parametrize("write", [9, 17, 20, 24] if THOROUGH else [9])
def test_killed_formatting_of_a_striped_device_is_restarted_by_the_next_run(
    write, disk, monkeypatch
):
    """cryptsetup aligns the data to three stripes of 64 KiB, and so wipes the format marker."""
    made = disk(SIZE)
    monkeypatch.setattr(setup_records, "RECORD_DIR", str(etc_of(made.path) / "new-volumes"))
    striped = [("*FORMAT, ", "*FORMAT, '--align-payload=384', ")]
    kill = (*STRACE, "-P", made.path, "-e", f"inject=write,pwrite64:signal=KILL:when={write}")
    request = format_request(made, "empty")
    assert run(format_luks_volume, request, KEY, TOKEN.to_json(), under=kill, replacing=striped)
    assert why(made) is VolumeStepReason.INTERRUPTED
    assert format_disk(made, "interrupted") is None


@pytest.mark.parametrize(
    ("serial", "data_at"), [("another disk", 0), (None, MARK_AT), (None, (SIZE - 1) * MIB)]
)
def test_interrupted_format_record_does_not_allow_formatting_a_disk_with_other_data(
    serial, data_at, disk, monkeypatch
):
    made = disk(SIZE)
    monkeypatch.setattr(setup_records, "RECORD_DIR", str(etc_of(made.path) / "new-volumes"))
    setup_records.write_setup_record(UUID, serial or str(made.backing), setup_records.FORMAT_BEGUN)
    assert why(made) is VolumeStepReason.EMPTY
    made.write(0, b"data")
    made.write(data_at, b"data")
    assert why(made) is VolumeRefusalReason.DATA_WITHOUT_SIGNATURE
    assert "not formatted" in format_disk(made, "interrupted").reason
