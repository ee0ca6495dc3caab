"""Looks at the LUKS headers of volumes, and changes their keys.

Runs on hosts, as root: ``python3 -I -c THIS STEP DEVICE DIGEST ARGUMENTS``, see
`roles.common.programs`. DIGEST is of the header that was looked at when the step was decided on: a
step is done to exactly that one or to none. Keys come on stdin, a line of base64 each, and never
reach an argument.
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

from strongbox.roles.common.host.system import lines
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
    """Prints the `Header` of each. It is read without cryptsetup, which repairs a damaged one as
    soon as it looks."""
    headers = {device: asdict(Disk(device).header()) for device in devices}
    print(json.dumps(headers, default=list))


def telling(step: Callable[..., None]) -> Callable[..., None]:
    """That step, which then tells of the header that it leaves: asking again takes another process,
    and many of them cost a host more than the steps."""

    def done(device: str, *arguments: str) -> None:
        step(device, *arguments)
        look(device)

    return done


def header_of(device: str, digest: str) -> Disk:
    """The disk with that header, locked; refuses any other."""
    disk = locked(device)
    check(disk, digest)
    return disk


def check(disk: Disk, digest: str) -> None:
    if disk.digest() != digest:
        why = "its LUKS header changed after this step was planned; nothing was changed: run again"
        disk.refuse(why, CHANGED)


def check_same_reading(disk: Disk) -> None:
    """Refuses a header in which cryptsetup finds something else than what was authenticated."""
    copies = copies_of(disk.read(0, 2 * AREA))
    try:
        if not copies.whole or disk.metadata() == copies.metadata:
            return
    except subprocess.CalledProcessError:
        pass
    disk.refuse("cryptsetup reads its LUKS header differently: run deploys/restore_header.py")


def opens(disk: Disk, key: bytes, slot: str = "") -> bool:
    """Whether a key opens that keyslot, or any."""
    check_same_reading(disk)
    options = (*ONLY_THIS_KEY, *(("--key-slot", slot) if slot else ()))
    words = ("cryptsetup", "open", "--test-passphrase", *options, "--key-file", "-", disk.path)
    status = disk.run(*words, given=key)
    if status not in (0, WRONG_KEY):  # such as too little memory, which says nothing of the key
        disk.fail("testing its key")
    return not status


def prove(disk: Disk, key: bytes, slot: str = "") -> None:
    """Refuses a key that does not open that keyslot, or any."""
    if not opens(disk, key, slot):
        disk.refuse(f"the key does not open {f'keyslot {slot}' if slot else 'it'}", WRONG_KEY)


def list_opened(device: str, digest: str, *slots: str) -> None:
    """Prints those of SLOTS that the key opens. Each is named, as a keyslot can be marked to be
    skipped otherwise."""
    key = given_key()
    disk = header_of(device, digest)
    # Another program's keyslot can take a gigabyte to try: the kernel must not kill Kafka for that.
    Path("/proc/self/oom_score_adj").write_text("1000")
    print(*(slot for slot in slots if opens(disk, key, slot)))


def store_pin(device: str, digest: str, uuid: str) -> None:
    """The pin comes on stdin, in one line."""
    text = given().decode()
    header_of(device, digest)
    write_pin(uuid, Pin.from_json(text))


def try_key(device: str, digest: str, slot: str) -> None:
    key = given_key()
    prove(header_of(device, digest), key, slot)


def back_up(device: str, digest: str) -> None:
    """Prints a backup of the header, gzip and base64."""
    disk = header_of(device, digest)
    check_same_reading(disk)
    packed = base64.b64encode(gzip.compress(b"".join(disk.image()), 1)).decode()
    check(disk, digest)
    print("\n".join(re.findall(".{1,65536}", packed)))


def knows(option: str) -> bool:
    """Whether this host's cryptsetup does: 2.4 lacks some."""
    said = subprocess.run(["cryptsetup", "--help"], capture_output=True, text=True, check=False)
    return option in said.stdout


def add(device: str, digest: str, slot: str, new_slot: str, kdf: str) -> None:
    """On stdin come the key of SLOT and the new one."""
    old, new = given_key(), given_key()
    disk = header_of(device, digest)
    prove(disk, old, slot)
    if lines("/proc/sys/crypto/fips_enabled") == ["1"]:  # which allows no other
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
    """On stdin comes the key of KEPT, the keyslot that stays."""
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
    """ACTION is ``remove``; or ``write`` or ``stage``, and the token's JSON comes on stdin in one
    line, then the key of SLOT. A token names a keyslot only after its key has opened that, and is
    announced by the authority of a key that does."""
    words, text = ["remove", "--token-id", number], b""
    if action == "remove":
        disk = header_of(device, digest)
    else:
        text, key = given(), given_key()
        disk = header_of(device, digest)
        prove(disk, key, slot)
        if not knows("--token-replace"):
            replace_token(disk, int(number), text)
            return
        words = ["import", "--token-id", number, "--token-replace", "--json-file", "-"]
    disk.change("changing a token", "cryptsetup", "token", *words, disk.path, given=text)


def replace_token(disk: Disk, number: int, text: bytes) -> None:
    """With one write: the only wrapped key would be lost if it was removed before."""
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
    """``begin`` makes the new volume key and writes to the header that a re-encryption began; no
    data is touched. ``go-on`` re-encrypts to the end, and may be killed at any time. On stdin comes
    the key, of SLOT for the first, which also pins the new volume key of the volume UUID."""
    key = given_key()
    disk = header_of(device, digest)
    prove(disk, key, slot)
    begin = ("--init-only", "--key-slot", slot, "--resilience", "checksum", *_KDF["pbkdf2"])
    options = begin if action == "begin" else ("--resume-only",)
    words = ("cryptsetup", "reencrypt", "--batch-mode", *options, "--key-file", "-", disk.path)
    disk.change("re-encrypting it", *words, given=key)
    if action == "begin":
        # At once: a pin that waited for any next key would accept a planted one.
        pin = replace(Pin.from_json(read_pins().get(uuid, "")), next_volume_key=ANY_KEY)
        pin = check_header(disk.metadata(), pin)
        write_pin(uuid, pin.dating(pin.next_volume_key))


def claim(disk: Disk, uuid: str = "") -> None:
    """Before a header is overwritten: refuses a disk that anyone else uses, or that has anything
    else on it. From then on nobody can mount or open it.

    :param uuid: of a volume that may be open meanwhile.
    """
    seen = disk.look(16)
    others = [
        *seen.children, *seen.mounted, seen.partition_table, *["swap"] * seen.swap,
        *(table for table in seen.listed if table.startswith("/proc")),
        *(item for item in (seen.type, *seen.signatures) if not item.endswith("crypto_LUKS")),
        *["signatures of several kinds"] * (seen.blkid == SEVERAL),
        *(name for name in seen.holders if not opened_as(Disk(f"/dev/{name}")).is_of(uuid)),
    ]  # fmt: skip
    if any(others):
        found = ", ".join(filter(None, others))
        disk.refuse(
            f"the disk is in use or holds other data ({found}); nothing was changed: check the "
            "device in volumes_layout, and inspect the disk with lsblk",
            BUSY,
        )
    if not seen.holders and not seen.exclusive:
        disk.refuse(
            "another process has it open, or it is read-only; nothing was changed: stop that "
            "process or make the disk writable, then run again",
            BUSY,
        )
    if not seen.holders:
        os.set_inheritable(os.open(disk.path, os.O_RDWR | os.O_EXCL), True)


def restore(device: str, digest: str, uuid: str, action: str, sha256: str = "") -> None:
    """``repair`` renews a damaged copy from the one that is whole; ``restore`` writes the backup
    that comes on stdin, gzip and base64."""
    disk = header_of(device, digest)
    claim(disk, uuid)
    if action == "repair":
        # cryptsetup does it whenever it looks.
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
        words = ("luksHeaderRestore", "--batch-mode", "--header-backup-file", file.name, disk.path)
        disk.change("restoring its header", *WITH_FILES, "cryptsetup", *words)


def erase(device: str, digest: str, serial: str, uuid: str = "") -> None:
    """Makes the volume unreadable for ever, whoever has its keys."""
    disk = header_of(device, digest)
    if disk.serial != serial:
        disk.refuse(
            "its serial number changed after this step was planned; nothing was changed: check "
            "which disk is attached, then run again",
            CHANGED,
        )
    claim(disk)
    # It fails when the header is damaged; what follows does not need it.
    disk.run("cryptsetup", "luksErase", "--batch-mode", disk.path)
    # Both copies of the header and the room for keyslots, whatever was left there.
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
