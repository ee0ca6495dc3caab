"""What the host checks again before it formats, erases or removes a key.

The disk is a temporary file with a given state. Its commands are recorded, and never run.
"""

import gzip
import hashlib
import tempfile
from dataclasses import replace
from functools import partial

import pytest

from strongbox.engine.host.probe_helpers import CallError
from strongbox.roles.volumes.header_digest_check import Pin
from strongbox.roles.volumes.host import luks_keyslots, volume_setup
from strongbox.roles.volumes.host.block_device import (
    BLKID_AMBIVALENT,
    MIB,
    WRONG_KEY,
    Disk,
    WrongKeyError,
)
from strongbox.roles.volumes.host.volume_key_test import VolumeKeyTest
from strongbox.roles.volumes.plan import make_unfinished_volume_label
from tests.support.disks.simulated_volume import luks2_copy
from tests.support.disks.volumes import (
    CLOSED,
    DEVICE,
    EMPTY,
    METADATA,
    OPEN,
    OPENED,
    OTHER_UUID,
    SERIAL,
    UUID,
    with_luks,
)

KEY, DIGEST, MAPPING = b"k" * 64, "digest", "strongbox-main"
LABEL = make_unfinished_volume_label("main")
HEADER = b"".join(luks2_copy(number, 1, UUID, METADATA) for number in (0, 1))
UNFINISHED = with_luks(label=LABEL)
XFS = replace(EMPTY, blkid=0, type="xfs", signatures=("0x0 xfs",))
OTHER_PINS = {UUID: Pin("0" * 64).to_json()}
SUBSTITUTED = replace(CLOSED, header=replace(CLOSED.header, pins=OTHER_PINS))


class RecordingDisk(Disk):
    def __init__(self, file):
        super().__init__(str(file))
        file.touch()
        self.file, self.kernel, self.changes, self.pins = file, "vdb", [], {}
        self.state, self.after_wipe, self.content, self.metadata = CLOSED, EMPTY, HEADER, METADATA
        self.keys, self.has_failing_writes = {"0": b"old", "1": KEY}, False

    @property
    def serial_number(self):
        return self.state.serial

    def inspect(self, _samples):
        return self.state

    def run_blkid(self):
        state = self.state
        label = state.luks.label if state.luks else ""
        return state.blkid, {"TYPE": state.type, "UUID": state.uuid, "LABEL": label}

    def list_wipefs_signatures(self):
        return self.state.signatures

    def list_stacked_devices(self, _side):
        return self.state.holders

    def can_open_exclusively(self):
        return self.state.exclusive

    def compute_header_digest(self):
        return DIGEST

    def dump_luks_metadata(self):
        return self.metadata

    def read(self, at, size):
        return self.content[at : at + size]

    read_exactly = read

    def write_checked(self, *_, **__):
        self.changes.append("write")

    def run_command(self, *command, given=b""):
        if "--test-passphrase" in command:
            slot = command[command.index("--key-slot") + 1]
            return 0 if self.keys.get(slot) == given else WRONG_KEY
        name = command[command.index("cryptsetup") + 1 if "cryptsetup" in command else 0]
        self.changes.append(name)
        if name == "wipefs":
            self.state = self.after_wipe
        elif name == "luksFormat":
            self.keys = {"0": given}
        elif self.has_failing_writes:
            self.keys = {}
        elif name == "luksKillSlot":
            del self.keys[command[-1]]
        elif name == "dd":
            self.content = bytes(len(HEADER))
        return 0


@pytest.fixture
def disk(tmp_path, monkeypatch):
    disk = RecordingDisk(tmp_path / "disk")
    disk.decrypted = RecordingDisk(tmp_path / "decrypted")
    disk.decrypted.state = EMPTY
    for module in (volume_setup, luks_keyslots):
        monkeypatch.setattr(module, "lock_disk", lambda _: disk)
        monkeypatch.setattr(module, "Disk", lambda _: disk.decrypted)
        monkeypatch.setattr(module, "write_header_pin", disk.pins.__setitem__)
        monkeypatch.setattr(module, "log_step", lambda *_: None)
    monkeypatch.setattr(volume_setup, "write_setup_record", lambda *_: None)
    monkeypatch.setattr(volume_setup, "find_open_dm_mapping", lambda _: disk.state.mapping)
    monkeypatch.setattr(luks_keyslots, "inspect_dm_mapping", lambda _: disk.state.mapping)
    monkeypatch.setattr(luks_keyslots, "read_header", lambda _: disk.state.header)
    create = partial(tempfile.NamedTemporaryFile, dir=tmp_path)
    monkeypatch.setattr(tempfile, "NamedTemporaryFile", lambda **_: create())
    monkeypatch.setenv("PATH", str(tmp_path))  # no real program can run
    return disk


def assert_refused(disk, problem, step, *arguments, **options):
    with pytest.raises(CallError, match=problem):
        step(*arguments, **options)
    assert (disk.changes, disk.decrypted.changes, disk.pins) == ([], [], {})


def format_disk(why, serial=SERIAL, key=KEY):
    size = EMPTY.size
    request = volume_setup.FormatRequest(why, DEVICE, UUID, LABEL, MAPPING, serial, size, size)
    volume_setup.format_luks_volume(request, key, "{}")


def erase(digest=DIGEST, serial=SERIAL, uuid=UUID):
    luks_keyslots.erase_luks_header(DEVICE, digest, serial, uuid)


def restore(digest=DIGEST, image=HEADER, **options):
    sha256 = hashlib.sha256(HEADER).hexdigest()
    luks_keyslots.restore_header(DEVICE, digest, UUID, sha256, gzip.compress(image), **options)


def repair(digest=DIGEST):
    luks_keyslots.repair_header(DEVICE, digest, UUID)


def remove_key(digest=DIGEST, slot=0, key=KEY):
    luks_keyslots.remove_key(DEVICE, digest, slot, 1, key)


def make_filesystem(**options):
    volume_setup.make_filesystem_on_luks(DEVICE, UUID, LABEL, MAPPING, "xfs", **options)


@pytest.mark.parametrize(
    ("why", "state"),
    [
        ("empty", EMPTY),
        ("empty", replace(EMPTY, serial="")),
        ("interrupted", replace(EMPTY, mark=UUID, head_zero=False)),
        ("interrupted", UNFINISHED),
        ("wipe", XFS),
        ("wipe", SUBSTITUTED),
    ],
)
def test_disk_that_is_still_as_planned_is_formatted(disk, why, state):
    disk.state = state
    format_disk(why, state.serial)
    assert disk.changes == [*["wipefs"] * (why == "wipe"), "write", "luksFormat", "token"]


@pytest.mark.parametrize(
    ("change", "problem"),
    [
        ({"mounted": ("/mnt",)}, "mounted on /mnt"),
        ({"listed": ("/etc/fstab",)}, "listed in /etc/fstab"),
        ({"read_only": True}, "read-only"),
        ({"swap": True}, "in use"),
        ({"holders": ("dm-7",)}, "in use"),
        ({"exclusive": False}, "in use"),
    ],
)
def test_disk_in_use_is_not_formatted(disk, change, problem):
    disk.state = replace(EMPTY, **change)
    for why in ("empty", "interrupted", "wipe"):
        assert_refused(disk, problem, format_disk, why)
    assert_refused(disk, problem, volume_setup.make_filesystem_on_ebs, DEVICE, UUID, "xfs")


@pytest.mark.parametrize(
    "change",
    [
        {"blkid": 0},
        {"children": ("vdb1",)},
        {"signatures": ("0x200 gpt",)},
        {"head_zero": False},
        {"tail_zero": False},
        {"tail_zero": None},
        {"mark": OTHER_UUID},
    ],
)
def test_disk_that_is_no_longer_empty_is_not_formatted(disk, change):
    disk.state = replace(EMPTY, **change)
    assert_refused(disk, "not empty", format_disk, "empty")
    assert_refused(disk, "not empty", volume_setup.make_filesystem_on_ebs, DEVICE, UUID, "xfs")


@pytest.mark.parametrize(
    ("why", "state", "problem"),
    [
        ("closed", EMPTY, "not a valid reason"),
        ("wipe", replace(XFS, serial="other"), "serial number changed"),
        ("empty", replace(EMPTY, kind="rom"), "not a disk"),
        ("empty", replace(EMPTY, size=EMPTY.size - 1), "outside min_gib"),
        ("empty", replace(EMPTY, size=EMPTY.size + 1), "outside min_gib"),
        ("empty", replace(EMPTY, mapping=OPENED), "is open"),
        ("wipe", CLOSED, "already holds this volume"),
        ("wipe", replace(SUBSTITUTED, luks=replace(CLOSED.luks, damaged="both")), "already holds"),
        ("interrupted", CLOSED, "no marker"),
        ("interrupted", with_luks(label=LABEL, uuid=OTHER_UUID), "no marker"),
        ("interrupted", with_luks(label=LABEL, damaged="both"), "no marker"),
        ("interrupted", with_luks(label=LABEL, torn="first"), "no marker"),
        ("interrupted", replace(UNFINISHED, header=CLOSED.header), "no marker"),
        ("interrupted", replace(UNFINISHED, children=("vdb1",)), "no marker"),
        ("interrupted", replace(UNFINISHED, type="xfs"), "no marker"),
    ],
)
def test_disk_that_differs_from_the_plan_is_not_formatted(disk, why, state, problem):
    disk.state = state
    assert_refused(disk, problem, format_disk, why)


def test_format_needs_a_whole_key_and_a_wipe_needs_a_serial_number(disk):
    disk.state = replace(EMPTY, serial="")
    assert_refused(disk, "not 64 bytes", format_disk, "empty", "", KEY[1:])
    assert_refused(disk, "no serial number", format_disk, "wipe", "")


@pytest.mark.parametrize("left", [{"blkid": 0}, {"children": ("vdb1",)}, {"signatures": ("gpt",)}])
def test_incompletely_wiped_disk_is_not_formatted(disk, left):
    disk.state, disk.after_wipe = XFS, replace(EMPTY, **left)
    with pytest.raises(CallError, match="could not be wiped"):
        format_disk("wipe")
    assert disk.changes == ["wipefs"]


@pytest.mark.parametrize(
    ("state", "is_zeroed"), [(EMPTY, True), (XFS, False), (replace(EMPTY, exclusive=False), False)]
)
def test_new_disk_is_zeroed_only_if_it_is_unused_and_has_the_serial_number(disk, state, is_zeroed):
    disk.state = replace(state, size=17 * MIB)
    assert_refused(disk, "serial number", volume_setup.zero_sampled_blocks, DEVICE, "other")
    assert not disk.file.stat().st_size
    volume_setup.zero_sampled_blocks(DEVICE, SERIAL)
    assert bool(disk.file.stat().st_size) is is_zeroed


@pytest.mark.parametrize("state", [EMPTY, replace(XFS, unfinished_filesystem=UUID)])
def test_empty_or_unfinished_ebs_volume_gets_a_file_system(disk, state):
    disk.state = state
    volume_setup.make_filesystem_on_ebs(DEVICE, UUID, "xfs")
    assert disk.changes == ["write", "mkfs.xfs", "sync"]


@pytest.mark.parametrize(
    ("state", "mapping", "problem"),
    [
        (CLOSED, OPENED, "not a volume that is being set up"),
        (with_luks(label=LABEL, uuid=OTHER_UUID), OPENED, "does not have the LUKS header"),
        (UNFINISHED, None, "is not open"),
        (UNFINISHED, replace(OPENED, uuid="LVM-a"), "is another volume"),
        (UNFINISHED, replace(OPENED, on=("vdc",)), "on another disk"),
    ],
)
def test_finished_or_other_volume_gets_no_file_system(disk, state, mapping, problem):
    disk.state = replace(state, mapping=mapping)
    assert_refused(disk, problem, make_filesystem)


def test_mapping_in_use_is_not_overwritten(disk):
    disk.state = replace(UNFINISHED, mapping=OPENED)
    disk.decrypted.state = replace(EMPTY, exclusive=False)
    assert_refused(disk, "in use", make_filesystem)


@pytest.mark.parametrize("left", [{"blkid": 0}, {"signatures": ("gpt",)}, {"exclusive": False}])
def test_mapping_is_inspected_again_after_its_start_was_zeroed(disk, left):
    disk.state, inner = replace(UNFINISHED, mapping=OPENED), disk.decrypted
    inner.write_checked = lambda *_: setattr(inner, "state", replace(EMPTY, **left))
    assert_refused(disk, "not empty", make_filesystem)


def test_header_is_authenticated_after_the_file_system_is_created(disk, monkeypatch):
    disk.state = replace(UNFINISHED, mapping=OPENED)
    monkeypatch.setattr(volume_setup, "read_header_pins", lambda: OTHER_PINS)
    with pytest.raises(CallError, match="not authentic"):
        make_filesystem(key=KEY)


def test_volume_is_labelled_as_finished_only_with_its_file_system(disk):
    disk.state = replace(UNFINISHED, mapping=OPENED)
    arguments = (DEVICE, UUID, "strongbox-main", MAPPING, "xfs")
    assert_refused(disk, "holds no xfs", volume_setup.label_volume_as_provisioned, *arguments)
    make_filesystem()
    assert disk.decrypted.changes == ["write", "mkfs.xfs", "sync"]
    disk.decrypted.state = XFS
    volume_setup.label_volume_as_provisioned(*arguments)
    assert disk.changes == ["sync", "config"]


def test_unfinished_volume_is_closed_only_if_it_is_open_and_not_mounted(disk):
    close, arguments = volume_setup.close_half_provisioned_volume, (DEVICE, UUID, LABEL, MAPPING)
    disk.state = replace(UNFINISHED, mapping=replace(OPENED, mounted=("/mnt",)))
    assert_refused(disk, "is mounted", close, *arguments)
    for mapping, changes in ((None, []), (OPENED, ["close"])):
        disk.state = replace(UNFINISHED, mapping=mapping)
        close(*arguments)
        assert disk.changes == changes


@pytest.mark.parametrize("step", [erase, restore, repair, remove_key])
def test_header_that_changed_after_the_plan_is_kept(disk, step):
    assert_refused(disk, "header changed", step, digest="other")


def test_keyslot_is_removed_only_if_the_kept_key_opens_another(disk):
    assert_refused(disk, "does not open keyslot 1", remove_key, key=b"old")
    assert_refused(disk, "removed and kept", remove_key, slot=1)
    remove_key()
    assert disk.keys == {"1": KEY}


def test_removal_that_damages_the_kept_keyslot_fails(disk):
    disk.has_failing_writes = True
    with pytest.raises(WrongKeyError):
        remove_key()
    assert disk.changes == ["luksKillSlot"]


def test_keyslot_is_kept_if_cryptsetup_reads_another_header(disk):
    disk.metadata = METADATA | {"tokens": {}}
    assert_refused(disk, "reads its LUKS header differently", remove_key)


def test_token_is_not_replaced_without_a_working_key(disk):
    assert_refused(disk, "does not open", luks_keyslots.write_token, DEVICE, DIGEST, 0, "", 0, KEY)


@pytest.mark.parametrize(
    ("change", "problem"),
    [
        ({"children": ("vdb1",)}, "vdb1"),
        ({"mounted": ("/mnt",)}, "/mnt"),
        ({"partition_table": "gpt"}, "gpt"),
        ({"swap": True}, "swap"),
        ({"listed": ("/proc/mdstat",)}, "mdstat"),
        ({"type": "xfs"}, "xfs"),
        ({"signatures": ("0x438 ext4",)}, "ext4"),
        ({"blkid": BLKID_AMBIVALENT}, "several kinds"),
        ({"holders": ("dm-7",), "mapping": replace(OPENED, uuid="LVM-a")}, "dm-7"),
        ({"exclusive": False}, "another process"),
    ],
)
def test_header_of_a_disk_in_use_or_with_other_data_is_not_overwritten(disk, change, problem):
    disk.state = replace(CLOSED, **change)
    for step in (erase, restore, repair):
        assert_refused(disk, problem, step)


def test_open_volume_is_repaired_but_not_erased(disk):
    disk.state = OPEN
    disk.file.unlink()  # like an open volume's disk, it cannot be opened exclusively
    assert_refused(disk, "dm-0", erase)
    repair()
    assert disk.changes == ["luksDump"]


def test_disk_that_cannot_be_held_open_is_not_erased(disk):
    disk.file.unlink()
    with pytest.raises(FileNotFoundError):
        erase()
    assert disk.changes == []


def test_disk_with_another_serial_number_is_not_erased(disk):
    assert_refused(disk, "serial number changed", erase, serial="other")


@pytest.mark.parametrize(("uuid", "pins"), [(UUID, {UUID: Pin()}), ("", {})])
def test_erasure_empties_the_pin_only_on_request(disk, uuid, pins):
    disk.state = replace(CLOSED, listed=("/etc/crypttab",))
    erase(uuid=uuid)
    assert (disk.changes, disk.pins) == (["luksErase", "dd", "dd"], pins)


def test_erasure_fails_if_the_header_is_still_there(disk):
    disk.has_failing_writes = True
    with pytest.raises(CallError, match="still present"):
        erase()
    assert disk.pins == {}


def test_only_the_expected_backup_is_restored(disk):
    assert_refused(disk, "does not match its digest", restore, image=HEADER[1:])
    restore()
    assert disk.changes == ["luksHeaderRestore"]


@pytest.mark.parametrize(
    ("state", "found", "must_decrypt", "problem"),
    [
        (OPEN, "other key", False, "open with another volume key"),
        (CLOSED, "nothing", True, "does not decrypt"),
        (CLOSED, "nothing", False, ""),
        (CLOSED, "file system", True, ""),
        (OPEN, "nothing", True, ""),
    ],
)
def test_backup_with_another_volume_key_is_not_restored(
    disk, monkeypatch, state, found, must_decrypt, problem
):
    result = VolumeKeyTest({}, found == "file system", False, found == "other key")
    monkeypatch.setattr(luks_keyslots, "try_volume_keys", lambda *_: result)
    disk.state = state
    if problem:
        assert_refused(disk, problem, restore, key=KEY, must_decrypt=must_decrypt)
    else:
        restore(key=KEY, must_decrypt=must_decrypt)
        assert disk.changes == ["luksHeaderRestore"]
