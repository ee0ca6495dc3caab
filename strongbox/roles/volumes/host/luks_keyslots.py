"""Host program that reads the LUKS headers of volumes and changes their keyslots and tokens.

Runs on hosts, as root: ``python3 -I -c THIS STEP DEVICE DIGEST ARGUMENTS``, see
`engine.bundler`. DIGEST identifies the header for which the step was planned; the step
refuses any other. Keys arrive on stdin, one line of base64 each, and never appear in arguments.
"""

from __future__ import annotations

import base64
import ctypes
import gzip
import hashlib
import json
import os
import re
import subprocess
import sys
import tempfile
import zlib
from collections.abc import Callable
from dataclasses import asdict, replace
from pathlib import Path

from strongbox.engine.host.probe_helpers import read_file_lines
from strongbox.roles.volumes.header_digest_check import ANY_KEY, Pin, check_header
from strongbox.roles.volumes.host.block_device import (
    BLKID_AMBIVALENT,
    BUSY,
    CHANGED,
    LUKS_DATA_OFFSET,
    MIB,
    ONLY_THIS_KEY,
    WITH_FILES,
    WRONG_KEY,
    Disk,
    inspect_dm_mapping,
    lock_disk,
    main,
    read_key_from_stdin,
    read_stdin_line,
)
from strongbox.roles.volumes.host.trusted_header_digests import read_header_pins, write_header_pin
from strongbox.roles.volumes.luks2_header import AREA, parse_header_copies

_KDF = {
    "pbkdf2": ("--pbkdf", "pbkdf2", "--pbkdf-force-iterations", "1000"),
    # 64 MiB, so that several can be opened at once on a small host: the key has 256 random bits.
    "argon2id": (
        "--pbkdf", "argon2id", "--pbkdf-memory", "65536", "--pbkdf-parallel", "2",
        "--pbkdf-force-iterations", "4",
    ),
}  # fmt: skip


def print_luks_headers(*devices: str) -> None:
    """Print the `LuksHeader` of each device as JSON.

    It is read without cryptsetup, which would repair a damaged header on reading it.
    """
    headers = {device: asdict(Disk(device).read_luks_header()) for device in devices}
    print(json.dumps(headers, default=list))


def print_luks_header_after_step(step: Callable[..., None]) -> Callable[..., None]:
    """Decorate a function that changes a LUKS header, so that it prints the resulting header.

    This saves a separate process for reading the header, which would cost more than the change
    itself.
    """

    def run_and_print(device: str, *arguments: str) -> None:
        step(device, *arguments)
        print_luks_headers(device)

    return run_and_print


def lock_disk_if_header_matches(device: str, digest: str) -> Disk:
    """Lock and return the disk. Exit unless its LUKS header has the given digest."""
    disk = lock_disk(device)
    check_header_unchanged(disk, digest)
    return disk


def check_header_unchanged(disk: Disk, digest: str) -> None:
    if disk.compute_header_digest() != digest:
        why = "its LUKS header changed after this step was planned; nothing was changed: run again"
        disk.exit_with_refusal(why, CHANGED)


def check_cryptsetup_sees_same_header(disk: Disk) -> None:
    """Exit if cryptsetup parses the LUKS header differently from the parser that
    authenticated it.
    """
    copies = parse_header_copies(disk.read(0, 2 * AREA))
    try:
        if not copies.is_intact or disk.dump_luks_metadata() == copies.metadata:
            return
    except subprocess.CalledProcessError:
        pass
    disk.exit_with_refusal(
        "cryptsetup reads its LUKS header differently: run deploys/restore_header.py"
    )


def can_key_open_keyslot(disk: Disk, key: bytes, slot: str = "") -> bool:
    """Return whether the key opens the given keyslot, or any keyslot if none is given."""
    check_cryptsetup_sees_same_header(disk)
    options = (*ONLY_THIS_KEY, *(("--key-slot", slot) if slot else ()))
    argv = ("cryptsetup", "open", "--test-passphrase", *options, "--key-file", "-", disk.path)
    status = disk.run_command(*argv, given=key)
    if status not in (0, WRONG_KEY):  # such as lack of memory, which does not mean a wrong key
        disk.exit_with_failure("testing its key")
    return not status


def check_key_opens_keyslot(disk: Disk, key: bytes, slot: str = "") -> None:
    """Exit unless the key opens the given keyslot, or any keyslot if none is given."""
    if not can_key_open_keyslot(disk, key, slot):
        disk.exit_with_refusal(
            f"the key does not open {f'keyslot {slot}' if slot else 'it'}", WRONG_KEY
        )


def print_keyslots_opened_by_key(device: str, digest: str, *slots: str) -> None:
    """Print those of the given keyslots that the key on stdin opens.

    Each is tested by number, because cryptsetup otherwise skips a keyslot whose priority is
    "ignore".
    """
    key = read_key_from_stdin()
    disk = lock_disk_if_header_matches(device, digest)
    # Testing another program's keyslot can take a gigabyte: the OOM killer must pick this, not
    # Kafka.
    Path("/proc/self/oom_score_adj").write_text("1000")
    print(*(slot for slot in slots if can_key_open_keyslot(disk, key, slot)))


def store_header_pin_from_stdin(device: str, digest: str, uuid: str) -> None:
    """Read the trusted digests of a LUKS header as one line of JSON from stdin, and store them for
    the volume with this UUID.
    """
    text = read_stdin_line().decode()
    lock_disk_if_header_matches(device, digest)
    write_header_pin(uuid, Pin.from_json(text))


def check_stdin_key_opens_keyslot(device: str, digest: str, slot: str) -> None:
    """Exit unless the key on stdin opens the keyslot, or any keyslot if *slot* is empty."""
    key = read_key_from_stdin()
    check_key_opens_keyslot(lock_disk_if_header_matches(device, digest), key, slot)


def print_header_backup(device: str, digest: str) -> None:
    """Print a backup of the LUKS header, gzipped and in base64."""
    disk = lock_disk_if_header_matches(device, digest)
    check_cryptsetup_sees_same_header(disk)
    packed = base64.b64encode(gzip.compress(b"".join(disk.stream_header_backup()), 1)).decode()
    check_header_unchanged(disk, digest)
    print("\n".join(re.findall(".{1,65536}", packed)))


def has_cryptsetup_option(option: str) -> bool:
    """Return whether this host's cryptsetup supports a command-line option. Version 2.4
    lacks some.
    """
    result = subprocess.run(["cryptsetup", "--help"], capture_output=True, text=True, check=False)
    return option in result.stdout


def add_keyslot(device: str, digest: str, slot: str, new_slot: str, kdf: str) -> None:
    """Add a key in keyslot *new_slot*, and test it. Stdin has the existing key of *slot*, then the
    new key.
    """
    old, new = read_key_from_stdin(), read_key_from_stdin()
    disk = lock_disk_if_header_matches(device, digest)
    check_key_opens_keyslot(disk, old, slot)
    if read_file_lines("/proc/sys/crypto/fips_enabled") == ["1"]:  # FIPS mode allows no other KDF
        kdf = "pbkdf2"
    slots = ("--key-slot", slot, "--new-key-slot", new_slot)
    disk.run_or_exit(
        "adding a key", "cryptsetup", "luksAddKey", "--batch-mode", *_KDF[kdf],
        *(slots if has_cryptsetup_option("--new-key-slot") else ("--key-slot", new_slot)),
        "--key-file", "-",
        "--keyfile-size", str(len(old)), "--new-keyfile-size", str(len(new)), disk.path, "-",
        given=old + new,
    )  # fmt: skip
    check_key_opens_keyslot(disk, new, new_slot)


def remove_keyslot(device: str, digest: str, slot: str, kept: str) -> None:
    """Remove keyslot *slot*. Stdin has the key of keyslot *kept*, which is tested before
    and after.
    """
    key = read_key_from_stdin()
    disk = lock_disk_if_header_matches(device, digest)
    if slot == kept:
        disk.exit_with_refusal(
            f"keyslot {slot} cannot be removed and kept at once; this is a bug in strongbox: "
            "report it"
        )
    # cryptsetup removes any keyslot, the last one too, without asking for a key.
    check_key_opens_keyslot(disk, key, kept)
    disk.run_or_exit(
        "removing a key", "cryptsetup", "luksKillSlot", "--batch-mode", disk.path, slot
    )
    check_key_opens_keyslot(disk, key, kept)


def change_luks_token(device: str, digest: str, action: str, number: str, slot: str = "") -> None:
    """Remove or write the LUKS2 token with the given number.

    The actions ``write`` and ``stage`` both read the token's JSON from one line of stdin, then a
    key that must open keyslot *slot*. ``write`` thereby proves that the token's own keyslot works.
    ``stage`` stores a new key that has no keyslot yet, and proves that the caller has an existing
    key.
    """
    arguments, text = ["remove", "--token-id", number], b""
    if action == "remove":
        disk = lock_disk_if_header_matches(device, digest)
    else:
        text, key = read_stdin_line(), read_key_from_stdin()
        disk = lock_disk_if_header_matches(device, digest)
        check_key_opens_keyslot(disk, key, slot)
        if not has_cryptsetup_option("--token-replace"):
            replace_token_atomically(disk, int(number), text)
            return
        arguments = ["import", "--token-id", number, "--token-replace", "--json-file", "-"]
    disk.run_or_exit("changing a token", "cryptsetup", "token", *arguments, disk.path, given=text)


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
        disk.exit_with_failure("changing a token")


def run_reencryption_step(
    device: str, digest: str, action: str, slot: str = "", uuid: str = ""
) -> None:
    """Begin or resume the re-encryption of a LUKS volume. Stdin has the key.

    ``begin`` uses the key of keyslot *slot*, creates the new volume key, marks the re-encryption in
    the header, and adds the new key's digest to the trusted digests of volume *uuid*; no data is
    touched. ``go-on`` re-encrypts to the end, and may be killed at any time.
    """
    key = read_key_from_stdin()
    disk = lock_disk_if_header_matches(device, digest)
    check_key_opens_keyslot(disk, key, slot)
    begin = ("--init-only", "--key-slot", slot, "--resilience", "checksum", *_KDF["pbkdf2"])
    options = begin if action == "begin" else ("--resume-only",)
    argv = ("cryptsetup", "reencrypt", "--batch-mode", *options, "--key-file", "-", disk.path)
    disk.run_or_exit("re-encrypting it", *argv, given=key)
    if action == "begin":
        # Pin the new key at once: a pin that waited for any next key would accept a planted one.
        pin = replace(Pin.from_json(read_header_pins().get(uuid, "")), next_volume_key=ANY_KEY)
        pin = check_header(disk.dump_luks_metadata(), pin)
        write_header_pin(uuid, pin.with_keys_dated_today(pin.next_volume_key))


def require_disk_safe_to_overwrite(disk: Disk, uuid: str = "") -> None:
    """Exit if the disk is in use or holds anything but LUKS. Call this before overwriting a header.

    The disk is then held open exclusively, so that nothing can mount or open it.

    :param uuid: the UUID of a volume that may stay open meanwhile.
    """
    state = disk.inspect(16)
    obstacles = [
        *state.children,
        *state.mounted,
        state.partition_table,
        *["swap"] * state.swap,
        *(table for table in state.listed if table.startswith("/proc")),
        *(item for item in (state.type, *state.signatures) if not item.endswith("crypto_LUKS")),
        *["signatures of several kinds"] * (state.blkid == BLKID_AMBIVALENT),
        *(
            name
            for name in state.holders
            if not inspect_dm_mapping(Disk(f"/dev/{name}")).has_luks_uuid(uuid)
        ),
    ]
    if any(obstacles):
        details = ", ".join(filter(None, obstacles))
        disk.exit_with_refusal(
            f"the disk is in use or holds other data ({details}); nothing was changed: check the "
            "device in volumes_layout, and inspect the disk with lsblk",
            BUSY,
        )
    if not state.holders and not state.exclusive:
        disk.exit_with_refusal(
            "another process has it open, or it is read-only; nothing was changed: stop that "
            "process or make the disk writable, then run again",
            BUSY,
        )
    if not state.holders:
        os.set_inheritable(os.open(disk.path, os.O_RDWR | os.O_EXCL), True)


def repair_or_restore_header(
    device: str, digest: str, uuid: str, action: str, sha256: str = ""
) -> None:
    """Repair a damaged LUKS header copy from the intact one, or restore the header from a backup.

    :param action: ``repair``, or ``restore`` with the backup on stdin, gzipped and in base64.
    """
    disk = lock_disk_if_header_matches(device, digest)
    require_disk_safe_to_overwrite(disk, uuid)
    if action == "repair":
        # cryptsetup repairs a damaged copy whenever it reads the header.
        disk.run_or_exit("repairing its header", "cryptsetup", "luksDump", disk.path)
        return
    try:
        image = gzip.decompress(base64.b64decode(sys.stdin.read()))
    except (OSError, EOFError, ValueError, zlib.error):
        image = b""
    if hashlib.sha256(image).hexdigest() != sha256:
        disk.exit_with_refusal(
            "the header backup was truncated in transit; nothing was changed: run again"
        )
    with tempfile.NamedTemporaryFile(dir="/run") as file:
        file.write(image)
        file.flush()
        arguments = (
            "luksHeaderRestore",
            "--batch-mode",
            "--header-backup-file",
            file.name,
            disk.path,
        )
        disk.run_or_exit("restoring its header", *WITH_FILES, "cryptsetup", *arguments)


def erase_luks_header(device: str, digest: str, serial: str, uuid: str = "") -> None:
    """Overwrite the LUKS header and all keyslots, so that no key can open the volume again."""
    disk = lock_disk_if_header_matches(device, digest)
    if disk.serial_number != serial:
        disk.exit_with_refusal(
            "its serial number changed after this step was planned; nothing was changed: check "
            "which disk is attached, then run again",
            CHANGED,
        )
    require_disk_safe_to_overwrite(disk)
    # luksErase fails on a damaged header; the overwrite below does not depend on it.
    disk.run_command("cryptsetup", "luksErase", "--batch-mode", disk.path)
    # Overwrite both copies of the header and the whole keyslot area, including any remnants.
    for source in ("urandom", "zero"):
        disk.run_or_exit(
            "overwriting its header", "dd", f"if=/dev/{source}", f"of={disk.path}", "bs=1M",
            f"count={LUKS_DATA_OFFSET // MIB}", "iflag=fullblock", "oflag=direct",
            "conv=notrunc,fsync",
            "status=none",
        )  # fmt: skip
    if disk.read_exactly(0, LUKS_DATA_OFFSET).strip(b"\0"):
        disk.exit_with_refusal(
            "its LUKS header is still present after overwriting: the disk does not store writes "
            "(see dmesg); treat it as not erased, and destroy it or sanitize it with another tool"
        )
    if uuid:  # so that no copy of the header is accepted again
        write_header_pin(uuid, Pin())


if __name__ == "__main__":
    main({
        "keys-look": print_luks_headers, "keys-prove": check_stdin_key_opens_keyslot,
        "keys-header": print_header_backup,
        "keys-add": print_luks_header_after_step(add_keyslot),
        "keys-kill": print_luks_header_after_step(remove_keyslot),
        "keys-token": print_luks_header_after_step(change_luks_token),
        "keys-reencrypt": run_reencryption_step, "keys-restore": repair_or_restore_header,
        "keys-erase": erase_luks_header,
        "keys-opened": print_keyslots_opened_by_key, "keys-pin": store_header_pin_from_stdin,
    })  # fmt: skip
