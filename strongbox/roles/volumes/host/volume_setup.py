"""Formats, opens and mounts a host's declared volumes.

Runs on hosts, as root; see `engine.host_calls`. Each step locks the disk that it changes and
inspects it again, rather than trusting the plan. The lock lasts until the process ends, so each
step needs a command of its own.
"""

from __future__ import annotations

import os
import shutil
import subprocess
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from strongbox.engine.host.probe_helpers import CallError, read_file_lines
from strongbox.roles.volumes.header_digest_check import (
    CIPHER,
    HeaderMismatchError,
    Pin,
    check_header,
    has_other_volume_key,
    pin_of,
)
from strongbox.roles.volumes.host.aligned_device import aligned_device
from strongbox.roles.volumes.host.block_device import (
    BLKID_NOTHING,
    BLOCK_DELIMITERS,
    FORMAT_MARKER,
    FORMAT_SAMPLES,
    KINDS,
    LUKS_DATA_OFFSET,
    MIB,
    ONLY_THIS_KEY,
    PLAN_SAMPLES,
    WRONG_KEY,
    Disk,
    ObservedDisk,
    find_open_dm_mapping,
    inspect_mount_point,
    list_sampled_blocks,
    lock_disk,
    log_step,
    split_fstab_managed_block,
    write_and_sync,
)
from strongbox.roles.volumes.host.setup_records import (
    FORMAT_BEGUN,
    MKFS_BEGUN,
    MKFS_DONE,
    remove_setup_records,
    write_setup_record,
)
from strongbox.roles.volumes.host.trusted_header_digests import read_header_pins, write_header_pin
from strongbox.roles.volumes.host.volume_key_test import authenticate_open_mapping

OPTIONS = "noatime,nodev,nosuid,noexec"
KEY = ("--key-file", "-", "--keyfile-size", "64")
FORMAT = (
    "cryptsetup", "luksFormat", "--batch-mode", "--type", "luks2", "--cipher", CIPHER,
    "--key-size", "512", "--hash", "sha256", "--pbkdf", "pbkdf2",
    "--pbkdf-force-iterations", "1000", "--key-slot", "0", *KEY,
)  # fmt: skip
OPEN = ("cryptsetup", "open", "--type", "luks2", *ONLY_THIS_KEY, *KEY)
#: cryptsetup's command-line option for each crypttab option.
OPEN_OPTIONS = {
    "discard": "--allow-discards",
    "no-read-workqueue": "--perf-no_read_workqueue",
    "no-write-workqueue": "--perf-no_write_workqueue",
}
STORE_TOKEN = ("cryptsetup", "token", "import", "--batch-mode", "--token-id", "0")
_TEST_KEY = ("cryptsetup", "open", "--test-passphrase", "--type", "luks2", "--key-slot", "0", *KEY)
_NOT_EMPTY = (
    "it is not empty; no file system was created: inspect it with wipefs and lsblk, then run again"
)


@dataclass(frozen=True)
class FormatRequest:
    """The disk to format, and the volume that it becomes.

    :param why: why the disk may be formatted: it is ``empty``, an earlier format was
        ``interrupted``, or the operator confirmed a ``wipe`` of the disk with this *serial*.
    :param label: the LUKS label of a volume that is being set up.
    """

    why: str
    device: str
    uuid: str
    label: str
    mapping: str
    serial: str
    min_bytes: int
    max_bytes: int


def is_substituted(seen: ObservedDisk, uuid: str) -> bool:
    """Return whether the disk has a LUKS header with the volume's UUID, but not its pinned key."""
    pin = Pin.from_json(seen.header.pins.get(uuid, ""))
    has_uuid = seen.luks is not None and seen.luks.uuid == uuid and not seen.luks.damaged
    return has_uuid and has_other_volume_key(seen.header.metadata, pin)


def inspect_and_require_unused_disk(disk: Disk) -> ObservedDisk:
    """Return the disk's observed state. Refuse if it is in use, read-only, or listed in fstab,
    crypttab or mdstat.
    """
    observed = disk.inspect(FORMAT_SAMPLES)
    for applies, problem in (
        (observed.mounted, f"it is mounted on {', '.join(observed.mounted)}"),
        (observed.listed, f"it is listed in {', '.join(observed.listed)}"),
        (observed.read_only, "it is read-only"),
        (observed.swap or observed.holders or not observed.exclusive, "it is in use"),
    ):
        if applies:
            disk.raise_refusal(
                f"{problem}; not formatted: inspect the disk with lsblk, then run again"
            )
    return observed


def zero_sampled_blocks(device: str, serial: str) -> None:
    """Make a disk that has never held data pass as empty, by zeroing the blocks that decide it.

    A disk that has a signature or is in use stays as it is, for the plan to refuse or accept.
    """
    disk = lock_disk(device)
    observed = disk.inspect(PLAN_SAMPLES)
    if observed.serial != serial:
        disk.raise_refusal(f"its serial number is not {serial}; nothing was changed: run again")
    if not observed.has_no_signature or not observed.exclusive:
        return
    blocks = {
        (0, LUKS_DATA_OFFSET + 4096),
        *list_sampled_blocks(observed.size, PLAN_SAMPLES),
        *list_sampled_blocks(observed.size, FORMAT_SAMPLES),
    }
    with Path(disk.path).open("r+b") as file:
        for at, size in sorted(blocks):
            file.seek(at)
            file.write(bytes(size))
        file.flush()
        os.fsync(file.fileno())
    log_step("zero", device, serial)


def format_luks_volume(request: FormatRequest, key: bytes, token: str) -> None:
    """Format the disk as LUKS2, and store the new header's digests on the root disk as trusted.

    :param key: the key for the first keyslot.
    :param token: the LUKS2 token with its wrapped copy, as JSON.
    """
    disk = lock_disk(request.device)
    observed = inspect_and_require_unused_disk(disk)
    _require_disk_may_be_formatted(disk, observed, request, key)
    if request.why == "wipe":
        _wipe_signatures(disk, observed.children)
    _record_start_of_format(disk, request)
    _write_luks_header(disk, observed.size, request, key, token)
    _pin_new_header(disk, request.uuid)
    log_step(
        "format",
        request.why,
        request.device,
        request.uuid,
        request.label,
        request.mapping,
        request.serial,
    )


def _require_disk_may_be_formatted(
    disk: Disk, observed: ObservedDisk, request: FormatRequest, key: bytes
) -> None:
    """Refuse unless this is still the planned disk, and the planned reason still holds."""
    why, uuid, label, serial = request.why, request.uuid, request.label, request.serial
    is_begun = observed.is_blank(but_for=uuid) or observed.is_unfinished_volume(uuid, label)
    is_this_volume = observed.uuid == uuid and not is_substituted(observed, uuid)
    for applies, problem in (
        (
            why not in ("empty", "interrupted", "wipe"),
            f"{why!r} is not a valid reason for formatting",
        ),
        (len(key) != 64, "its key is not 64 bytes long"),
        (observed.serial != serial, "its serial number changed after this step was planned"),
        (observed.kind not in KINDS, "it is not a disk, partition or LVM volume"),
        (
            not request.min_bytes <= observed.size <= request.max_bytes,
            f"it has {observed.size} bytes, outside min_gib and max_gib",
        ),
        (find_open_dm_mapping(request.mapping), f"/dev/mapper/{request.mapping} is open"),
        (why == "empty" and not observed.is_blank(), "it is not empty"),
        (why == "interrupted" and not is_begun, "it has no marker of an interrupted format"),
        (why == "wipe" and not serial, "no serial number was confirmed"),
        (why == "wipe" and is_this_volume, "it already holds this volume"),
    ):
        if applies:
            disk.raise_refusal(
                f"{problem}; not formatted: inspect the disk with lsblk, then run again"
            )


def _wipe_signatures(disk: Disk, partitions: Sequence[str]) -> None:
    """Erase the signatures of a disk and its partitions. Refuse if any is left."""
    for path in (*(f"/dev/{name}" for name in partitions), disk.path):
        disk.run_checked("wiping it", "wipefs", "--all", "--quiet", "--", path)
    if shutil.which("udevadm"):
        subprocess.run(["udevadm", "settle", "--timeout", "30"], check=False)
    after_wipe = inspect_and_require_unused_disk(disk)
    if after_wipe.blkid != BLKID_NOTHING or after_wipe.children or after_wipe.signatures:
        disk.raise_refusal(
            "could not be wiped; not formatted: see what is left on it with wipefs and lsblk, "
            "then run again"
        )


def _record_start_of_format(disk: Disk, request: FormatRequest) -> None:
    """Leave the records with which the next run finishes an interrupted format."""
    write_header_pin(request.uuid, Pin())  # the disk that this one replaces is no longer the volume
    # Until there is a file system, this marker shows that strongbox may format the disk again.
    marker = f"{FORMAT_MARKER}{request.uuid}".encode().ljust(4096, b"\0")
    disk.write_checked("marking it", marker, at=LUKS_DATA_OFFSET)
    write_setup_record(request.uuid, request.serial, FORMAT_BEGUN)


def _write_luks_header(
    disk: Disk, size: int, request: FormatRequest, key: bytes, token: str
) -> None:
    """Run luksFormat, store the token, and test that the key opens the first keyslot."""
    # a partition's size need not be a multiple of 4096
    sector = 512 if size % 4096 else 4096
    options = ("--sector-size", str(sector), "--label", request.label, "--uuid", request.uuid)
    disk.run_checked("formatting it", *FORMAT, *options, "--", disk.path, given=key)
    disk.run_checked("storing its token", *STORE_TOKEN, "--", disk.path, given=token.encode())
    disk.run_checked("testing its key", *_TEST_KEY, "--", disk.path, given=key)


def _pin_new_header(disk: Disk, uuid: str) -> None:
    pin = pin_of(disk.dump_luks_metadata())
    key_ids = [entry.stable_key_id for entry in pin.entries]
    write_header_pin(uuid, pin.with_keys_dated_today(pin.volume_key, *key_ids))


def flock_disk_with_luks_uuid(device: str, uuid: str, label: str = "") -> Disk:
    """Lock and return the disk. Refuse unless it has the LUKS header with this UUID.

    :param label: the label that it must also have, for a volume that is being set up.
    """
    disk = lock_disk(device)
    _, tags = disk.run_blkid()
    if (tags.get("TYPE"), tags.get("UUID")) != ("crypto_LUKS", uuid):
        disk.raise_refusal(
            "it does not have the LUKS header of this volume: check which disk is attached and its "
            "device in volumes_layout, then run again"
        )
    if label and tags.get("LABEL") != label:
        disk.raise_refusal(
            "it is not a volume that is being set up (its LUKS label changed during the run): "
            "check that no other run is active, then run again"
        )
    return disk


def get_decrypted_device(disk: Disk, uuid: str, mapping: str) -> Disk:
    """Return the device-mapper device of the open volume. Refuse if it is closed, or maps another
    volume or disk.
    """
    open_mapping = find_open_dm_mapping(mapping)
    if not open_mapping:
        disk.raise_refusal(f"/dev/mapper/{mapping} is not open: run again, which opens it")
    if not open_mapping.has_luks_uuid(uuid):
        disk.raise_refusal(
            f"/dev/mapper/{mapping} is another volume: inspect it with `cryptsetup status "
            f"{mapping}`, and close it if nothing needs it"
        )
    if open_mapping.on != (disk.kernel,):
        disk.raise_refusal(
            f"/dev/mapper/{mapping} is open on another disk: inspect it with `cryptsetup status "
            f"{mapping}`, and close it if nothing needs it"
        )
    return Disk(f"/dev/{open_mapping.kernel}")


def repair_luks_header_copy(device: str, uuid: str) -> None:
    """Repair a damaged copy of the LUKS header. cryptsetup does that whenever it reads the intact
    copy.
    """
    disk = flock_disk_with_luks_uuid(device, uuid)
    disk.run_checked("repairing its header", "cryptsetup", "luksDump", "--", disk.path)
    log_step("repair", device, uuid)


def close_half_provisioned_volume(device: str, uuid: str, label: str, mapping: str) -> None:
    """Close a volume that an interrupted run left open. Its label must show that it was never
    mounted.
    """
    disk, open_mapping = (
        flock_disk_with_luks_uuid(device, uuid, label),
        find_open_dm_mapping(mapping),
    )
    if open_mapping and open_mapping.mounted:
        disk.raise_refusal(
            f"/dev/mapper/{mapping} is mounted; not closed: unmount it, then run again"
        )
    if open_mapping:
        disk.run_checked("closing it", "cryptsetup", "close", "--", mapping)
    log_step("close", device, uuid, label, mapping)


def read_authentic_metadata(disk: Disk, uuid: str, outcome: str) -> Any:
    """Return the LUKS metadata as cryptsetup reads it. Refuse unless it matches the host's pin.

    :param outcome: what the refusal says of the volume, such as ``it stays closed``.
    """
    metadata = disk.dump_luks_metadata()
    try:
        check_header(metadata, Pin.from_json(read_header_pins().get(uuid, "")))
    except HeaderMismatchError as error:
        disk.raise_refusal(
            f"its LUKS header is not authentic: {error}; {outcome} (strongbox help volume-keys)"
        )
    return metadata


def open_luks_volume(
    device: str, uuid: str, mapping: str, flags: Sequence[str], key: bytes
) -> None:
    """Authenticate the LUKS header, open the volume if it is closed, and authenticate the mapping.

    :param flags: options for ``cryptsetup open``.
    """
    disk = flock_disk_with_luks_uuid(device, uuid)
    is_closed = not find_open_dm_mapping(mapping)
    metadata = read_authentic_metadata(
        disk, uuid, "it stays closed" if is_closed else "its mapping is not trusted"
    )
    if is_closed:
        with aligned_device(disk.path, mapping) as source:
            status = disk.run_command(*OPEN, *flags, "--", source, mapping, given=key)
        if status == WRONG_KEY:
            disk.raise_refusal(
                "the machine key in its LUKS token does not open it; restore the header or use the "
                "recovery key (strongbox help volume-keys)"
            )
        if status and not find_open_dm_mapping(mapping):  # systemd may open it at the same time
            disk.raise_failure("opening it")
    open_mapping = find_open_dm_mapping(mapping)
    if not open_mapping or not open_mapping.has_luks_uuid(uuid):
        disk.raise_refusal(
            f"/dev/mapper/{mapping} is another volume: inspect it with `cryptsetup status "
            f"{mapping}`, and close it if nothing needs it"
        )
    authenticate_open_mapping(disk, uuid, metadata, key)
    log_step("open", device, uuid, mapping, *flags)


def make_filesystem_on_ebs(device: str, uuid: str, kind: str) -> None:
    """Create a file system with this UUID on an empty EBS volume."""
    disk = lock_disk(device)
    observed, serial = inspect_and_require_unused_disk(disk), disk.serial_number
    if not observed.is_blank() and observed.unfinished_filesystem != uuid:
        disk.raise_refusal(_NOT_EMPTY)
    write_setup_record(uuid, serial, MKFS_BEGUN)
    # mkfs.xfs would refuse the signature that an interrupted run left.
    disk.write_checked("creating its file system", bytes(MIB))
    _run_mkfs(disk, kind, *{"xfs": ("-m", f"uuid={uuid}"), "ext4": ("-U", uuid)}[kind])
    write_setup_record(uuid, serial, MKFS_DONE)
    log_step("mkfs", device, uuid, kind)


def make_filesystem_on_luks(
    device: str, uuid: str, label: str, mapping: str, kind: str, key: bytes = b""
) -> None:
    """Create the file system on a newly formatted LUKS volume, which is open.

    :param key: the machine key. Without it, the next run records the key check value.
    """
    outer = flock_disk_with_luks_uuid(device, uuid, label)
    disk, serial = get_decrypted_device(outer, uuid, mapping), outer.serial_number
    if not disk.can_open_exclusively():
        disk.raise_refusal(
            "it is in use; no file system was created: stop whatever uses it, then run again"
        )
    # Unwritten blocks decrypt to random bytes, in which blkid occasionally detects a file system.
    disk.write_checked("creating its file system", bytes(MIB))
    # The label of an unfinished volume, checked above, is what protects data. This check finds only
    # signatures beyond the first MiB, which mkfs.ext4 would overwrite without a terminal.
    if (
        disk.run_blkid()[0] != BLKID_NOTHING
        or disk.list_wipefs_signatures()
        or not disk.can_open_exclusively()
    ):
        disk.raise_refusal(_NOT_EMPTY)
    _run_mkfs(disk, kind)
    if key:
        metadata = read_authentic_metadata(outer, uuid, "it was not mounted")
        authenticate_open_mapping(outer, uuid, metadata, key)
    write_setup_record(uuid, serial, MKFS_DONE)
    log_step("mkfs", device, uuid, label, mapping, kind)


def _run_mkfs(disk: Disk, kind: str, *options: str) -> None:
    disk.run_checked("creating its file system", f"mkfs.{kind}", "-q", *options, disk.path)
    disk.run_checked("writing its file system", "sync", "-d", disk.path)


def label_volume_as_provisioned(
    device: str, uuid: str, label: str, mapping: str, kind: str
) -> None:
    """Set the final LUKS label, which marks that the volume has a file system and must never be
    formatted again.

    This happens before the first mount, so every volume that may hold data has this label.
    """
    disk = flock_disk_with_luks_uuid(device, uuid)
    inner = get_decrypted_device(disk, uuid, mapping)
    if inner.run_blkid()[1].get("TYPE") != kind:
        disk.raise_refusal(
            f"/dev/mapper/{mapping} holds no {kind} file system: inspect it with blkid, then run "
            "again"
        )
    disk.run_checked("writing its file system", "sync", "-d", inner.path)
    disk.run_checked("labelling it", "cryptsetup", "config", "--label", label, "--", disk.path)
    log_step("finish", device, uuid, label, mapping, kind)


def mount_volume(name: str, source: str, path: str, kind: str, uuid: str = "") -> None:
    """Mount a volume, or remount it with the required options if it is mounted already. From then
    on, it no longer counts as new.
    """
    _mount_or_remount(name, source, path, kind)
    remove_setup_records(name, uuid)
    log_step("mount", name, source, path, kind, uuid)


def _mount_or_remount(name: str, source: str, path: str, kind: str) -> None:
    disk, point = Disk(source), inspect_mount_point(path)
    if point.state == "mounted" and point.source == disk.kernel:
        disk.run_checked("changing its mount options", "mount", "-o", f"remount,{OPTIONS}", path)
        return
    if point.state not in ("absent", "empty") or point.conflict:
        details = ", ".join((point.state, *point.conflict))
        raise CallError(
            f"volume {name}: not mounted, because the mount point {path} is unusable: {details}; "
            "make it an empty folder that no other mount or fstab entry uses, then run again"
        )
    if disk.run_blkid()[1].get("TYPE") != kind:
        raise CallError(
            f"volume {name}: it holds no {kind} file system; not mounted: compare `blkid {source}` "
            "with filesystem in volumes_layout"
        )
    os.umask(0o022)  # services must be able to traverse the parent directories
    Path(path).mkdir(parents=True, exist_ok=True)
    below = os.open(path, os.O_RDONLY | os.O_DIRECTORY)
    # systemd may mount it at any time. If it has not, `below` is the directory under the mount.
    if inspect_mount_point(path).state != "mounted":
        make_unmounted_dir_unwritable(below)
        # Newer versions of mount would mount it a second time, over itself.
        os.environ["LIBMOUNT_FORCE_MOUNT2"] = "always"
        disk.run_command("mount", "-t", kind, "-o", OPTIONS, "--", disk.path, path)
    if inspect_mount_point(path).source != disk.kernel:
        disk.raise_failure("mounting it")


def make_unmounted_dir_unwritable(folder: int) -> None:
    """Make the directory under a mount unwritable, so that nothing is written unencrypted to the
    root disk.

    It gets mode 000 and, where the file system supports it, the immutable flag, which also stops
    root.
    """
    if os.fstat(folder).st_mode & 0o7777:
        os.fchmod(folder, 0)
    if shutil.which("chattr"):
        argv = ["chattr", "+i", f"/proc/self/fd/{folder}/."]
        subprocess.run(argv, stderr=subprocess.DEVNULL, pass_fds=(folder,), check=False)


def replace_managed_block(table: str, managed: Sequence[str]) -> None:
    """Replace strongbox's block in fstab or crypttab with the lines *managed*.

    With no lines, the block is removed. All other lines are kept.
    """
    file, new = Path(table), Path(f"{table}.strongbox-new")
    old = read_file_lines(file, "surrogateescape")
    if file.is_symlink():
        raise CallError(
            f"{table} is a symbolic link: not changed; replace it with a regular file, then run "
            "again"
        )
    if [line for line in old if line in BLOCK_DELIMITERS] not in ([], BLOCK_DELIMITERS):
        pair = " and ".join(map(repr, BLOCK_DELIMITERS))
        raise CallError(
            f"{table}: the lines {pair} must each appear once, in this order: correct the file by "
            "hand"
        )
    text = [
        *split_fstab_managed_block(old)[1],
        *([BLOCK_DELIMITERS[0], *managed, BLOCK_DELIMITERS[1]] if managed else ()),
    ]
    new.unlink(missing_ok=True)
    new.touch(mode=0o600)
    write_and_sync(new, "".join(f"{line}\n" for line in text).encode(errors="surrogateescape"))
    if file.exists():
        shutil.chown(new, file.stat().st_uid, file.stat().st_gid)
    new.chmod(file.stat().st_mode & 0o7777 if file.exists() else 0o644)
    new.replace(file)
    reload = subprocess.run(
        ["systemctl", "daemon-reload"], capture_output=True, text=True, check=False
    )
    if reload.returncode:
        raise CallError(
            f"{table} was changed, but systemctl daemon-reload failed ({reload.stderr.strip()}): "
            "correct the cause, then run that command on the host"
        )
    log_step("block", table, len(managed))
