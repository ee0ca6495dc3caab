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

from strongbox.engine.host.commands import lines
from strongbox.roles.volumes.host.disk import (
    BUSY,
    CHANGED,
    HEAD,
    MIB,
    ONLY_THIS_KEY,
    SEVERAL,
    WITH_FILES,
    WRONG_KEY,
    Disk,
    given,
    given_key,
    locked,
    main,
    opened_as,
)
from strongbox.roles.volumes.host.pins import read_pins, write_pin
from strongbox.roles.volumes.luks2 import AREA, copies_of
from strongbox.roles.volumes.pin import ANY_KEY, Pin, check_header

_KDF = {
    "pbkdf2": ("--pbkdf", "pbkdf2", "--pbkdf-force-iterations", "1000"),
    # 64 MiB, so that several can be opened at once on a small host: the key has 256 random bits.
    "argon2id": (
        "--pbkdf", "argon2id", "--pbkdf-memory", "65536", "--pbkdf-parallel", "2",
        "--pbkdf-force-iterations", "4",
    ),
}  # fmt: skip


def look(*devices: str) -> None:
    """Print the `Header` of each device as JSON.

    It is read without cryptsetup, which would repair a damaged header on reading it.
    """
    headers = {device: asdict(Disk(device).header()) for device in devices}
    print(json.dumps(headers, default=list))


def telling(step: Callable[..., None]) -> Callable[..., None]:
    """Wrap a step so that it prints the resulting LUKS header.

    This saves a separate process for reading the header, which would cost more than the step
    itself.
    """

    def run_and_print(device: str, *arguments: str) -> None:
        step(device, *arguments)
        look(device)

    return run_and_print


def header_of(device: str, digest: str) -> Disk:
    """Lock and return the disk. Exit unless its LUKS header has the given digest."""
    disk = locked(device)
    check(disk, digest)
    return disk


def check(disk: Disk, digest: str) -> None:
    if disk.digest() != digest:
        why = "its LUKS header changed after this step was planned; nothing was changed: run again"
        disk.refuse(why, CHANGED)


def check_same_reading(disk: Disk) -> None:
    """Exit if cryptsetup parses the LUKS header differently from the parser that
    authenticated it.
    """
    copies = copies_of(disk.read(0, 2 * AREA))
    try:
        if not copies.whole or disk.metadata() == copies.metadata:
            return
    except subprocess.CalledProcessError:
        pass
    disk.refuse("cryptsetup reads its LUKS header differently: run deploys/restore_header.py")


def opens(disk: Disk, key: bytes, slot: str = "") -> bool:
    """Return whether the key opens the given keyslot, or any keyslot if none is given."""
    check_same_reading(disk)
    options = (*ONLY_THIS_KEY, *(("--key-slot", slot) if slot else ()))
    argv = ("cryptsetup", "open", "--test-passphrase", *options, "--key-file", "-", disk.path)
    status = disk.run(*argv, given=key)
    if status not in (0, WRONG_KEY):  # such as lack of memory, which does not mean a wrong key
        disk.fail("testing its key")
    return not status


def prove(disk: Disk, key: bytes, slot: str = "") -> None:
    """Exit unless the key opens the given keyslot, or any keyslot if none is given."""
    if not opens(disk, key, slot):
        disk.refuse(f"the key does not open {f'keyslot {slot}' if slot else 'it'}", WRONG_KEY)


def list_opened(device: str, digest: str, *slots: str) -> None:
    """Print those of the given keyslots that the key on stdin opens.

    Each is tested by number, because cryptsetup otherwise skips a keyslot whose priority is
    "ignore".
    """
    key = given_key()
    disk = header_of(device, digest)
    # Testing another program's keyslot can take a gigabyte: the OOM killer must pick this, not
    # Kafka.
    Path("/proc/self/oom_score_adj").write_text("1000")
    print(*(slot for slot in slots if opens(disk, key, slot)))


def store_pin(device: str, digest: str, uuid: str) -> None:
    """Read a pin as one line of JSON from stdin, and store it for the volume with this UUID."""
    text = given().decode()
    header_of(device, digest)
    write_pin(uuid, Pin.from_json(text))


def try_key(device: str, digest: str, slot: str) -> None:
    """Exit unless the key on stdin opens the keyslot, or any keyslot if *slot* is empty."""
    key = given_key()
    prove(header_of(device, digest), key, slot)


def back_up(device: str, digest: str) -> None:
    """Print a backup of the LUKS header, gzipped and in base64."""
    disk = header_of(device, digest)
    check_same_reading(disk)
    packed = base64.b64encode(gzip.compress(b"".join(disk.image()), 1)).decode()
    check(disk, digest)
    print("\n".join(re.findall(".{1,65536}", packed)))


def knows(option: str) -> bool:
    """Return whether this host's cryptsetup supports a command-line option. Version 2.4
    lacks some.
    """
    result = subprocess.run(["cryptsetup", "--help"], capture_output=True, text=True, check=False)
    return option in result.stdout


def add(device: str, digest: str, slot: str, new_slot: str, kdf: str) -> None:
    """Add a key in keyslot *new_slot*, and test it. Stdin has the existing key of *slot*, then the
    new key.
    """
    old, new = given_key(), given_key()
    disk = header_of(device, digest)
    prove(disk, old, slot)
    if lines("/proc/sys/crypto/fips_enabled") == ["1"]:  # FIPS mode allows no other KDF
        kdf = "pbkdf2"
    slots = ("--key-slot", slot, "--new-key-slot", new_slot)
    disk.change(
        "adding a key", "cryptsetup", "luksAddKey", "--batch-mode", *_KDF[kdf],
        *(slots if knows("--new-key-slot") else ("--key-slot", new_slot)), "--key-file", "-",
        "--keyfile-size", str(len(old)), "--new-keyfile-size", str(len(new)), disk.path, "-",
        given=old + new,
    )  # fmt: skip
    prove(disk, new, new_slot)


def kill(device: str, digest: str, slot: str, kept: str) -> None:
    """Remove keyslot *slot*. Stdin has the key of keyslot *kept*, which is tested before
    and after.
    """
    key = given_key()
    disk = header_of(device, digest)
    if slot == kept:
        disk.refuse(
            f"keyslot {slot} cannot be removed and kept at once; this is a bug in strongbox: "
            "report it"
        )
    # cryptsetup removes any keyslot, the last one too, without asking for a key.
    prove(disk, key, kept)
    disk.change("removing a key", "cryptsetup", "luksKillSlot", "--batch-mode", disk.path, slot)
    prove(disk, key, kept)


def token(device: str, digest: str, action: str, number: str, slot: str = "") -> None:
    """Remove, write or stage the LUKS2 token with the given number.

    For ``write`` and ``stage``, stdin has the token's JSON in one line, then the key of *slot*,
    which must open that keyslot. So a token refers to a keyslot only after its key has opened it,
    and staging a new key requires a working one.
    """
    arguments, text = ["remove", "--token-id", number], b""
    if action == "remove":
        disk = header_of(device, digest)
    else:
        text, key = given(), given_key()
        disk = header_of(device, digest)
        prove(disk, key, slot)
        if not knows("--token-replace"):
            replace_token(disk, int(number), text)
            return
        arguments = ["import", "--token-id", number, "--token-replace", "--json-file", "-"]
    disk.change("changing a token", "cryptsetup", "token", *arguments, disk.path, given=text)


def replace_token(disk: Disk, number: int, text: bytes) -> None:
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
        disk.fail("changing a token")


def reencrypt(device: str, digest: str, action: str, slot: str = "", uuid: str = "") -> None:
    """Begin or resume the re-encryption of a LUKS volume. Stdin has the key.

    ``begin`` uses the key of *slot*, creates the new volume key, marks the re-encryption in the
    header and adds the new key to the pin of volume *uuid*; no data is touched. ``go-on``
    re-encrypts to the end, and may be killed at any time.
    """
    key = given_key()
    disk = header_of(device, digest)
    prove(disk, key, slot)
    begin = ("--init-only", "--key-slot", slot, "--resilience", "checksum", *_KDF["pbkdf2"])
    options = begin if action == "begin" else ("--resume-only",)
    argv = ("cryptsetup", "reencrypt", "--batch-mode", *options, "--key-file", "-", disk.path)
    disk.change("re-encrypting it", *argv, given=key)
    if action == "begin":
        # Pin the new key at once: a pin that waited for any next key would accept a planted one.
        pin = replace(Pin.from_json(read_pins().get(uuid, "")), next_volume_key=ANY_KEY)
        pin = check_header(disk.metadata(), pin)
        write_pin(uuid, pin.dating(pin.next_volume_key))


def claim(disk: Disk, uuid: str = "") -> None:
    """Exit if the disk is in use or holds anything but LUKS. Call this before overwriting a header.

    The disk is then held open exclusively, so that nothing can mount or open it.

    :param uuid: the UUID of a volume that may stay open meanwhile.
    """
    state = disk.look(16)
    obstacles = [
        *state.children, *state.mounted, state.partition_table, *["swap"] * state.swap,
        *(table for table in state.listed if table.startswith("/proc")),
        *(item for item in (state.type, *state.signatures) if not item.endswith("crypto_LUKS")),
        *["signatures of several kinds"] * (state.blkid == SEVERAL),
        *(name for name in state.holders if not opened_as(Disk(f"/dev/{name}")).is_of(uuid)),
    ]  # fmt: skip
    if any(obstacles):
        details = ", ".join(filter(None, obstacles))
        disk.refuse(
            f"the disk is in use or holds other data ({details}); nothing was changed: check the "
            "device in volumes_layout, and inspect the disk with lsblk",
            BUSY,
        )
    if not state.holders and not state.exclusive:
        disk.refuse(
            "another process has it open, or it is read-only; nothing was changed: stop that "
            "process or make the disk writable, then run again",
            BUSY,
        )
    if not state.holders:
        os.set_inheritable(os.open(disk.path, os.O_RDWR | os.O_EXCL), True)


def restore(device: str, digest: str, uuid: str, action: str, sha256: str = "") -> None:
    """Repair a damaged LUKS header copy from the intact one, or restore the header from a backup.

    :param action: ``repair``, or ``restore`` with the backup on stdin, gzipped and in base64.
    """
    disk = header_of(device, digest)
    claim(disk, uuid)
    if action == "repair":
        # cryptsetup repairs a damaged copy whenever it reads the header.
        disk.change("repairing its header", "cryptsetup", "luksDump", disk.path)
        return
    try:
        image = gzip.decompress(base64.b64decode(sys.stdin.read()))
    except (OSError, EOFError, ValueError, zlib.error):
        image = b""
    if hashlib.sha256(image).hexdigest() != sha256:
        disk.refuse("the header backup was truncated in transit; nothing was changed: run again")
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
        disk.change("restoring its header", *WITH_FILES, "cryptsetup", *arguments)


def erase(device: str, digest: str, serial: str, uuid: str = "") -> None:
    """Overwrite the LUKS header and all keyslots, so that no key can open the volume again."""
    disk = header_of(device, digest)
    if disk.serial != serial:
        disk.refuse(
            "its serial number changed after this step was planned; nothing was changed: check "
            "which disk is attached, then run again",
            CHANGED,
        )
    claim(disk)
    # luksErase fails on a damaged header; the overwrite below does not depend on it.
    disk.run("cryptsetup", "luksErase", "--batch-mode", disk.path)
    # Overwrite both copies of the header and the whole keyslot area, including any remnants.
    for source in ("urandom", "zero"):
        disk.change(
            "overwriting its header", "dd", f"if=/dev/{source}", f"of={disk.path}", "bs=1M",
            f"count={HEAD // MIB}", "iflag=fullblock", "oflag=direct", "conv=notrunc,fsync",
            "status=none",
        )  # fmt: skip
    if disk.whole(0, HEAD).strip(b"\0"):
        disk.refuse(
            "its LUKS header is still present after overwriting: the disk does not store writes "
            "(see dmesg); treat it as not erased, and destroy it or sanitize it with another tool"
        )
    if uuid:  # so that no copy of the header is accepted again
        write_pin(uuid, Pin())


if __name__ == "__main__":
    main({
        "keys-look": look, "keys-prove": try_key, "keys-header": back_up,
        "keys-add": telling(add), "keys-kill": telling(kill), "keys-token": telling(token),
        "keys-reencrypt": reencrypt, "keys-restore": restore, "keys-erase": erase,
        "keys-opened": list_opened, "keys-pin": store_pin,
    })  # fmt: skip
