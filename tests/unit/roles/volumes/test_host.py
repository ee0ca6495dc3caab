"""The host code for mount points, fstab and crypttab, tested without a disk."""

import os

import pytest

from strongbox.engine.host.probe_helpers import CallError
from strongbox.roles.volumes.header_digest_check import pin_of
from strongbox.roles.volumes.host import block_device, volume_setup
from strongbox.roles.volumes.host.block_device import (
    BLOCK_DELIMITERS,
    WRONG_KEY,
    Disk,
    ObservedVolumes,
    OpenMapping,
    WrongKeyError,
    inspect_mount_point,
)
from strongbox.roles.volumes.host.luks_keyslots import require_key_opens
from tests.support.disks.volumes import METADATA


def test_mount_point_is_classified_as_absent_empty_full_file_link_or_mounted(tmp_path):
    for name in ("empty", "full/inside"):
        (tmp_path / name).mkdir(parents=True)
    (tmp_path / "file").touch()
    (tmp_path / "link").symlink_to("empty")
    for name in ("absent", "empty", "full", "file", "link"):
        assert inspect_mount_point(str(tmp_path / name)).state == name
    assert inspect_mount_point(str(tmp_path / "link/below")).state == "link"
    assert inspect_mount_point(f"{tmp_path}//empty").state == "link"
    proc = inspect_mount_point("/proc")
    assert proc.state == "mounted" and "rw" in proc.options


def test_fstab_and_crypttab_references_to_a_disk_or_mount_point_are_found(tmp_path, monkeypatch):
    fstab, crypttab = tmp_path / "fstab", tmp_path / "crypttab"
    monkeypatch.setattr(block_device, "FSTAB", str(fstab))
    monkeypatch.setattr(block_device, "CRYPTTAB", str(crypttab))
    named = Disk("/dev/null")
    ours = (
        f"{BLOCK_DELIMITERS[0]}\n/dev/null /srv/a xfs\nopen /dev/null none\n{BLOCK_DELIMITERS[1]}\n"
    )
    for table in (fstab, crypttab):
        table.write_text(f"# /dev/null /dev/null /srv/a\n\n{ours}")
    assert list(named.find_fstab_crypttab_md_references()) == []
    assert inspect_mount_point("/srv/a", "open").conflict == ()
    with fstab.open("a") as table:
        table.write("/dev/null /srv/a xfs defaults 0 0\n")
    with crypttab.open("a") as table:
        table.write("open /dev/null none luks\n")
    assert list(named.find_fstab_crypttab_md_references()) == [str(fstab), str(crypttab)]
    assert inspect_mount_point("/srv/a", "open").conflict == (str(crypttab), str(fstab))


def test_uninspected_disk_is_unknown():
    assert ObservedVolumes({}).get_disk("main").unknown != ()


def test_short_read_from_a_disk_raises_an_error(tmp_path):
    cut = tmp_path / "disk"
    cut.write_bytes(bytes(100))
    assert Disk(str(cut)).read_exactly(0, 100) == bytes(100)
    with pytest.raises(OSError, match=r"disk cannot be read: .*dmesg"):
        Disk(str(cut)).read_exactly(50, 100)


@pytest.fixture
def failing(tmp_path, monkeypatch):
    """Return a disk whose cryptsetup exits with the given code."""

    def make(status):
        tool = tmp_path / "cryptsetup"
        tool.write_text(f"#!/bin/sh\nexit {status}\n")
        tool.chmod(0o755)
        monkeypatch.setenv("PATH", f"{tmp_path}:{os.environ['PATH']}")
        (tmp_path / "disk").write_bytes(bytes(4096))
        return Disk(str(tmp_path / "disk"))

    return make


@pytest.mark.parametrize(
    ("says", "ends", "message"),
    [
        (WRONG_KEY, WrongKeyError, "does not open keyslot 0"),
        (3, CallError, "testing its key failed"),
    ],
)
def test_wrong_key_error_is_raised_only_for_cryptsetups_wrong_key_exit_code(
    failing, says, ends, message
):
    with pytest.raises(CallError, match=message) as ended:
        require_key_opens(failing(says), b"k" * 64, 0)
    assert ended.type is ends


def test_open_succeeds_if_systemd_opened_the_volume_concurrently(failing, monkeypatch):
    there = failing(5)
    found = iter([None, *[OpenMapping("dm-0", "CRYPT-LUKS2-0a-x")] * 2])
    monkeypatch.setattr(volume_setup, "flock_disk_with_luks_uuid", lambda *_: there)
    monkeypatch.setattr(volume_setup, "find_open_dm_mapping", lambda _: next(found))
    monkeypatch.setattr(Disk, "dump_luks_metadata", lambda _: METADATA)
    monkeypatch.setattr(
        volume_setup, "read_header_pins", lambda: {"0-a": pin_of(METADATA).to_json()}
    )
    authenticated = []
    monkeypatch.setattr(
        volume_setup, "authenticate_open_mapping", lambda *it: authenticated.append(it)
    )
    volume_setup.open_luks_volume("disk", "0-a", "x", [], b"k" * 64)
    assert authenticated == [(there, "0-a", METADATA, b"k" * 64)]
