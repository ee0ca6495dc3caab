"""Reads the LUKS headers of volumes, and changes their keyslots and tokens.

Runs on hosts, as root; see `engine.host_calls`. A step's *digest* identifies the header for which
it was planned, and it refuses any other. Steps that change keyslots or tokens return the new
header, as reading it in another process would cost more than the change.
"""

from __future__ import annotations

import ctypes
import gzip
import hashlib
import os
import subprocess
import tempfile
from collections.abc import Sequence
from dataclasses import dataclass, replace
from pathlib import Path

from strongbox.engine.host.probe_helpers import read_file_lines
from strongbox.roles.volumes.header_digest_check import ANY_KEY, Pin, check_header
from strongbox.roles.volumes.host.aligned_device import has_partial_last_sector
from strongbox.roles.volumes.host.block_device import (
    BLKID_AMBIVALENT,
    LUKS_DATA_OFFSET,
    MIB,
    ONLY_THIS_KEY,
    WITH_FILES,
    WRONG_KEY,
    Disk,
    DiskBusyError,
    DiskChangedError,
    WrongKeyError,
    inspect_dm_mapping,
    lock_disk,
    log_step,
)
from strongbox.roles.volumes.host.trusted_header_digests import read_header_pins, write_header_pin
from strongbox.roles.volumes.host.volume_key_test import (
    OtherVolumeKeyError,
    authenticate_open_mapping,
    try_volume_keys,
)
from strongbox.roles.volumes.luks2_header import AREA, LuksHeader, parse_header_copies

_KDF = {
    "pbkdf2": ("--pbkdf", "pbkdf2", "--pbkdf-force-iterations", "1000"),
    # 64 MiB, so that several can be opened at once on a small host: the key has 256 random bits.
    "argon2id": (
        "--pbkdf", "argon2id", "--pbkdf-memory", "65536", "--pbkdf-parallel", "2",
        "--pbkdf-force-iterations", "4",
    ),
}  # fmt: skip
_REENCRYPT = ("cryptsetup", "reencrypt", "--batch-mode", "--key-file", "-")


def read_header(device: str) -> LuksHeader:
    """Return a device's LUKS header, read without cryptsetup, which would repair a damaged one."""
    return Disk(device).read_luks_header()


def lock_disk_if_header_matches(device: str, digest: str) -> Disk:
    disk = lock_disk(device)
    check_header_unchanged(disk, digest)
    return disk


def check_header_unchanged(disk: Disk, digest: str) -> None:
    if disk.compute_header_digest() != digest:
        why = "its LUKS header changed after this step was planned; nothing was changed: run again"
        disk.raise_refusal(why, DiskChangedError)


def check_cryptsetup_sees_same_header(disk: Disk) -> None:
    """Refuse if cryptsetup parses the LUKS header differently from the parser that
    authenticated it.
    """
    copies = parse_header_copies(disk.read(0, 2 * AREA))
    try:
        if not copies.is_intact or disk.dump_luks_metadata() == copies.metadata:
            return
    except subprocess.CalledProcessError:
        pass
    disk.raise_refusal(
        "cryptsetup reads its LUKS header differently: run `strongbox run restore-header`"
    )


def can_key_open_keyslot(disk: Disk, key: bytes, slot: int | None) -> bool:
    check_cryptsetup_sees_same_header(disk)
    options = (*ONLY_THIS_KEY, *(() if slot is None else ("--key-slot", str(slot))))
    argv = ("cryptsetup", "open", "--test-passphrase", *options, "--key-file", "-", disk.path)
    status = disk.run_command(*argv, given=key)
    if status not in (0, WRONG_KEY):  # such as lack of memory, which does not mean a wrong key
        disk.raise_failure("testing its key")
    return not status


def require_key_opens(disk: Disk, key: bytes, slot: int | None) -> None:
    """Raise `WrongKeyError` unless the key opens the keyslot, or any keyslot if *slot* is None."""
    if not can_key_open_keyslot(disk, key, slot):
        what = "it" if slot is None else f"keyslot {slot}"
        disk.raise_refusal(f"the key does not open {what}", WrongKeyError)


def list_keyslots_opened_by_key(
    device: str, digest: str, slots: Sequence[int], key: bytes
) -> list[int]:
    """Return those of the given keyslots that the key opens.

    Each is tested by number, because cryptsetup otherwise skips a keyslot whose priority is
    "ignore".
    """
    disk = lock_disk_if_header_matches(device, digest)
    # Testing another program's keyslot can take a gigabyte: the OOM killer must pick this, not
    # Kafka.
    Path("/proc/self/oom_score_adj").write_text("1000")
    opened = [slot for slot in slots if can_key_open_keyslot(disk, key, slot)]
    log_step("keys-opened", device, digest, *slots)
    return opened


def store_header_pin(device: str, digest: str, uuid: str, pin: Pin) -> None:
    lock_disk_if_header_matches(device, digest)
    write_header_pin(uuid, pin)
    log_step("keys-pin", device, digest, uuid)


def verify_key(device: str, digest: str, slot: int | None, key: bytes) -> None:
    """Raise `WrongKeyError` unless the key opens the keyslot, or any keyslot if *slot* is None."""
    require_key_opens(lock_disk_if_header_matches(device, digest), key, slot)
    log_step("keys-prove", device, digest, slot)


def read_header_backup(device: str, digest: str) -> bytes:
    """Return a backup of the LUKS header, gzipped."""
    disk = lock_disk_if_header_matches(device, digest)
    check_cryptsetup_sees_same_header(disk)
    packed = gzip.compress(b"".join(disk.stream_header_backup()), 1)
    check_header_unchanged(disk, digest)
    log_step("keys-header", device, digest)
    return packed


def has_cryptsetup_option(option: str) -> bool:
    """Return whether this host's cryptsetup supports a command-line option. Version 2.4
    lacks some.
    """
    result = subprocess.run(["cryptsetup", "--help"], capture_output=True, text=True, check=False)
    return option in result.stdout


def add_key(
    device: str, digest: str, slot: int, new_slot: int, kdf: str, old: bytes, new: bytes
) -> LuksHeader:
    """Add the key *new* in keyslot *new_slot*, and test it. *old* is the key of keyslot *slot*."""
    disk = lock_disk_if_header_matches(device, digest)
    require_key_opens(disk, old, slot)
    if read_file_lines("/proc/sys/crypto/fips_enabled") == ["1"]:  # FIPS mode allows no other KDF
        kdf = "pbkdf2"
    slots = ["--key-slot", str(new_slot)]
    if has_cryptsetup_option("--new-key-slot"):
        slots = ["--key-slot", str(slot), "--new-key-slot", str(new_slot)]
    sizes = ("--keyfile-size", str(len(old)), "--new-keyfile-size", str(len(new)))
    command = ("cryptsetup", "luksAddKey", "--batch-mode", *_KDF[kdf], *slots, "--key-file", "-")
    disk.run_checked("adding a key", *command, *sizes, disk.path, "-", given=old + new)
    require_key_opens(disk, new, new_slot)
    log_step("keys-add", device, digest, slot, new_slot, kdf)
    return read_header(device)


def remove_key(device: str, digest: str, slot: int, kept: int, key: bytes) -> LuksHeader:
    """Remove keyslot *slot*. *key* is that of keyslot *kept*, which is tested before and after."""
    disk = lock_disk_if_header_matches(device, digest)
    if slot == kept:
        disk.raise_refusal(
            f"keyslot {slot} cannot be removed and kept at once; this is a bug in strongbox: "
            "report it"
        )
    # cryptsetup removes any keyslot, the last one too, without asking for a key.
    require_key_opens(disk, key, kept)
    disk.run_checked(
        "removing a key", "cryptsetup", "luksKillSlot", "--batch-mode", disk.path, str(slot)
    )
    require_key_opens(disk, key, kept)
    log_step("keys-kill", device, digest, slot, kept)
    return read_header(device)


def remove_token(device: str, digest: str, number: int) -> LuksHeader:
    disk = lock_disk_if_header_matches(device, digest)
    arguments = ("remove", "--token-id", str(number), disk.path)
    disk.run_checked("changing a token", "cryptsetup", "token", *arguments)
    log_step("keys-token", device, digest, "remove", number)
    return read_header(device)


def write_token(
    device: str, digest: str, number: int, text: str, slot: int, key: bytes
) -> LuksHeader:
    """Write the JSON *text* as the LUKS2 token with this number, if the key opens keyslot *slot*.

    For a token that names that keyslot, this proves that it works. For a token with a new key that
    has no keyslot yet, it proves that the caller has an existing key.
    """
    disk = lock_disk_if_header_matches(device, digest)
    require_key_opens(disk, key, slot)
    if has_cryptsetup_option("--token-replace"):
        options = ("--token-id", str(number), "--token-replace", "--json-file", "-")
        command = ("cryptsetup", "token", "import", *options, disk.path)
        disk.run_checked("changing a token", *command, given=text.encode())
    else:
        replace_token_atomically(disk, number, text.encode())
    log_step("keys-token", device, digest, "write", number, slot)
    return read_header(device)


def replace_token_atomically(disk: Disk, number: int, text: bytes) -> None:
    """Replace a LUKS2 token in one write, through libcryptsetup.

    Removing the old token first could lose the only wrapped key.
    """
    library, device = ctypes.CDLL("libcryptsetup.so.12"), ctypes.c_void_p()
    failed = (
        library.crypt_init(ctypes.byref(device), os.fsencode(disk.path))
        or library.crypt_load(device, b"LUKS2", None)
        or library.crypt_token_json_set(device, number, text) != number
    )
    library.crypt_free(device)
    if failed:
        disk.raise_failure("changing a token", "libcryptsetup could not write it")


def require_whole_sectors(disk: Disk) -> None:
    """Refuse a volume that has or needs an aligned device: cryptsetup cannot re-encrypt it."""
    if has_partial_last_sector(disk.path) or disk.has_aligned_device:
        disk.raise_refusal(
            "it was enlarged to a size that is no multiple of 4096 bytes, which cryptsetup cannot "
            "re-encrypt; nothing was changed: enlarge it to a multiple, reboot the host, unlock "
            "it, then run again"
        )


def _authenticate_before_reencryption(disk: Disk, key: bytes) -> None:
    """Refuse a mapping with another key, and record a new key's check value before it is in use."""
    header = parse_header_copies(disk.read(0, 2 * AREA)).newest_intact_copy
    assert header is not None  # the caller has authenticated it
    authenticate_open_mapping(disk, header.uuid, header.metadata, key)


def begin_reencryption(device: str, digest: str, slot: int, uuid: str, key: bytes) -> None:
    """Create a new volume key, mark the re-encryption in the header, and add the key's digest to
    the trusted digests of volume *uuid*. No data is touched.

    :param key: the key of keyslot *slot*.
    """
    disk = lock_disk_if_header_matches(device, digest)
    require_whole_sectors(disk)
    require_key_opens(disk, key, slot)
    _authenticate_before_reencryption(disk, key)
    options = ("--init-only", "--key-slot", str(slot), "--resilience", "checksum", *_KDF["pbkdf2"])
    disk.run_checked("re-encrypting it", *_REENCRYPT, *options, disk.path, given=key)
    # Pin the new key at once: a pin that waited for any next key would accept a planted one.
    pin = replace(Pin.from_json(read_header_pins().get(uuid, "")), next_volume_key=ANY_KEY)
    pin = check_header(disk.dump_luks_metadata(), pin)
    write_header_pin(uuid, pin.with_keys_dated_today(pin.next_volume_key))
    log_step("keys-reencrypt", device, digest, "begin", slot, uuid)


def resume_reencryption(device: str, digest: str, key: bytes) -> None:
    """Re-encrypt the volume to the end. This may be killed at any time."""
    disk = lock_disk_if_header_matches(device, digest)
    require_whole_sectors(disk)
    require_key_opens(disk, key, None)
    _authenticate_before_reencryption(disk, key)
    disk.run_checked("re-encrypting it", *_REENCRYPT, "--resume-only", disk.path, given=key)
    log_step("keys-reencrypt", device, digest, "go-on")


@dataclass(frozen=True)
class ReencryptionState:
    """:param done: the fraction of the data that an unfinished re-encryption has rewritten."""

    is_running: bool
    is_unfinished: bool
    done: float


def read_reencryption_state(device: str) -> ReencryptionState:
    disk = Disk(device)
    # cryptsetup inherits the lock of `resume_reencryption`. udev takes only a shared one.
    is_locked = bool(disk.run_command("flock", "--nonblock", "--shared", disk.path, "true"))
    header = parse_header_copies(disk.read_exactly(0, 2 * AREA))
    if not header.mandatory_requirements:
        # Without an intact copy, both were read while cryptsetup wrote them.
        return ReencryptionState(is_locked and not header.metadata, False, 0.0)
    # The first segment has the new key, unless it is the only one or is being rewritten.
    first = header.metadata["segments"]["0"]
    size = 0 if first["size"] == "dynamic" or first.get("flags") else int(first["size"])
    return ReencryptionState(is_locked, True, size / (disk.size - int(first["offset"])))


def require_disk_safe_to_overwrite(disk: Disk, uuid: str = "") -> None:
    """Refuse a disk that is in use or holds anything but LUKS, before overwriting a header.

    The disk is then held open exclusively, so that nothing can mount or open it.

    :param uuid: the UUID of a volume that may stay open meanwhile.
    """
    state = disk.inspect(16)
    obstacles = [
        *state.children,
        *state.mounted,
        state.partition_table,
        *(["swap"] if state.swap else []),
        *(table for table in state.listed if table.startswith("/proc")),
        *(item for item in (state.type, *state.signatures) if not item.endswith("crypto_LUKS")),
        *(["signatures of several kinds"] if state.blkid == BLKID_AMBIVALENT else []),
        *(
            name
            for name in state.holders
            if not inspect_dm_mapping(Disk(f"/dev/{name}")).has_luks_uuid(uuid)
        ),
    ]
    if any(obstacles):
        details = ", ".join(filter(None, obstacles))
        disk.raise_refusal(
            f"the disk is in use or holds other data ({details}); nothing was changed: check the "
            "device in volumes_layout, and inspect the disk with lsblk",
            DiskBusyError,
        )
    if not state.holders and not state.exclusive:
        disk.raise_refusal(
            "another process has it open, or it is read-only; nothing was changed: stop that "
            "process or make the disk writable, then run again",
            DiskBusyError,
        )
    if not state.holders:
        os.set_inheritable(os.open(disk.path, os.O_RDWR | os.O_EXCL), True)


def repair_header(device: str, digest: str, uuid: str) -> None:
    disk = lock_disk_if_header_matches(device, digest)
    require_disk_safe_to_overwrite(disk, uuid)
    # cryptsetup repairs a damaged copy whenever it reads the header.
    disk.run_checked("repairing its header", "cryptsetup", "luksDump", disk.path)
    log_step("keys-restore", device, digest, uuid, "repair")


def restore_header(
    device: str,
    digest: str,
    uuid: str,
    sha256: str,
    packed: bytes,
    key: bytes = b"",
    must_decrypt: bool = False,
) -> None:
    """Restore the LUKS header from a gzipped backup, whose content must have this digest.

    :param key: opens a keyslot of the backup. With it, a mapping with another key is refused.
    :param must_decrypt: also refuse a closed disk whose data the backup does not decrypt, such as
        an empty one: a volume has a file system before its header is first backed up.
    """
    disk = lock_disk_if_header_matches(device, digest)
    require_disk_safe_to_overwrite(disk, uuid)
    image = gzip.decompress(packed)
    if hashlib.sha256(image).hexdigest() != sha256:
        disk.raise_refusal(
            "the header backup does not match its digest; nothing was changed: restore the key "
            "backups from version control"
        )
    with tempfile.NamedTemporaryFile(dir="/run") as file:
        file.write(image)
        file.flush()
        if key:
            result = try_volume_keys(disk, file.name, parse_header_copies(image).metadata, key)
            if result.is_open_with_other_key:
                disk.raise_refusal(
                    "it is open with another volume key than the backup's; nothing was changed: "
                    "stop this host's services now, as whoever has that key can read their data",
                    OtherVolumeKeyError,
                )
            is_open = bool(disk.list_stacked_devices("holders"))  # and so with this volume key
            if must_decrypt and not (result.has_filesystem or is_open):
                disk.raise_refusal(
                    "the backup's volume key does not decrypt its data; nothing was changed: "
                    "attach the original disk, or wipe this one",
                    OtherVolumeKeyError,
                )
        arguments = (
            "luksHeaderRestore",
            "--batch-mode",
            "--header-backup-file",
            file.name,
            disk.path,
        )
        disk.run_checked("restoring its header", *WITH_FILES, "cryptsetup", *arguments)
    log_step("keys-restore", device, digest, uuid, "restore", sha256)


def can_backup_decrypt_disk(device: str, digest: str, packed: bytes, key: bytes) -> bool:
    """Return whether a gzipped header backup decrypts the start of the disk's data.

    :param key: opens a keyslot of the backup.
    """
    disk, image = lock_disk_if_header_matches(device, digest), gzip.decompress(packed)
    with tempfile.NamedTemporaryFile(dir="/run") as file:
        file.write(image)
        file.flush()
        result = try_volume_keys(disk, file.name, parse_header_copies(image).metadata, key)
    log_step("keys-decrypt", device, digest)
    return result.has_filesystem


def erase_luks_header(device: str, digest: str, serial: str, uuid: str = "") -> None:
    """Overwrite the LUKS header and all keyslots, so that no key can open the volume again."""
    disk = lock_disk_if_header_matches(device, digest)
    if disk.serial_number != serial:
        disk.raise_refusal(
            "its serial number changed after this step was planned; nothing was changed: check "
            "which disk is attached, then run again",
            DiskChangedError,
        )
    require_disk_safe_to_overwrite(disk)
    # luksErase fails on a damaged header; the overwrite below does not depend on it.
    disk.run_command("cryptsetup", "luksErase", "--batch-mode", disk.path)
    # Overwrite both copies of the header and the whole keyslot area, including any remnants.
    size = ("bs=1M", f"count={LUKS_DATA_OFFSET // MIB}")
    flags = ("iflag=fullblock", "oflag=direct", "conv=notrunc,fsync", "status=none")
    for source in ("urandom", "zero"):
        command = ("dd", f"if=/dev/{source}", f"of={disk.path}", *size, *flags)
        disk.run_checked("overwriting its header", *command)
    if disk.read_exactly(0, LUKS_DATA_OFFSET).strip(b"\0"):
        disk.raise_refusal(
            "its LUKS header is still present after overwriting: the disk does not store writes "
            "(see dmesg); treat it as not erased, and destroy it or sanitize it with another tool"
        )
    if uuid:  # so that no copy of the header is accepted again
        write_header_pin(uuid, Pin())
    log_step("keys-erase", device, digest, serial, uuid)
