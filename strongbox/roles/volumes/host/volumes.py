"""Formats a host's declared volumes, opens and mounts them.

Runs on hosts, as root: ``python3 -I -c THIS STEP ARGUMENTS``, see `roles.common.programs`. Keys
come on stdin. Whatever was planned, each step looks again at what it changes, and keeps it locked.
"""

from __future__ import annotations

import os
import shutil
import subprocess
from pathlib import Path

from strongbox.roles.common.host.system import lines
from strongbox.roles.volumes.host.disk import (
    BLOCK,
    HEAD,
    KINDS,
    MARK,
    MIB,
    NOTHING,
    ONLY_THIS_KEY,
    WRONG_KEY,
    Disk,
    Seen,
    given,
    given_key,
    locked,
    main,
    mount_point,
    opened,
    parted,
    refuse,
    write,
)
from strongbox.roles.volumes.host.pins import read_pins, write_pin
from strongbox.roles.volumes.pin import CIPHER, HeaderMismatchError, Pin, check_header, pin_of

OPTIONS = "noatime,nodev,nosuid,noexec"
KEY = ("--key-file", "-", "--keyfile-size", "64")
FORMAT = (
    "cryptsetup", "luksFormat", "--batch-mode", "--type", "luks2", "--cipher", CIPHER,
    "--key-size", "512", "--hash", "sha256", "--pbkdf", "pbkdf2",
    "--pbkdf-force-iterations", "1000", "--key-slot", "0", *KEY,
)  # fmt: skip
STORE_TOKEN = ("cryptsetup", "token", "import", "--batch-mode", "--token-id", "0")


def unused(disk: Disk) -> Seen:
    """All about a disk that nobody uses; refuses any other."""
    seen = disk.look(4096)
    for is_so, problem in (
        (seen.mounted, f"it is mounted on {', '.join(seen.mounted)}"),
        (seen.listed, f"it is listed in {', '.join(seen.listed)}"),
        (seen.read_only, "it is read-only"),
        (seen.swap or seen.holders or not seen.exclusive, "it is in use"),
    ):
        if is_so:
            disk.refuse(f"{problem}; not formatted: inspect the disk with lsblk, then run again")
    return seen


def format_disk(
    why: str, device: str, uuid: str, label: str, mapping: str, serial: str, low: str, high: str
) -> None:
    """Makes the disk LUKS2. On stdin come its one key, in base64, and the token, in JSON.

    WHY is ``empty``, ``interrupted`` (its header or its mark says that formatting began and never
    ended) or ``wipe`` (the operator confirmed SERIAL).
    """
    key, token = given_key(), given()
    disk = locked(device)
    seen = unused(disk)
    is_begun = seen.is_blank(but_for=uuid) or seen.is_new(uuid, label)
    for is_so, problem in (
        (
            why not in ("empty", "interrupted", "wipe"),
            f"{why!r} is not a valid reason for formatting",
        ),
        (len(key) != 64, "its key is not 64 bytes long"),
        (seen.serial != serial, "its serial number changed after this step was planned"),
        (seen.kind not in KINDS, "it is not a disk, partition or LVM volume"),
        (
            not int(low) <= seen.size <= int(high),
            f"it has {seen.size} bytes, outside min_gib and max_gib",
        ),
        (opened(mapping), f"/dev/mapper/{mapping} is open"),
        (why == "empty" and not seen.is_blank(), "it is not empty"),
        (why == "interrupted" and not is_begun, "it has no marker of an interrupted format"),
        (why == "wipe" and not serial, "no serial number was confirmed"),
        (why == "wipe" and seen.uuid == uuid, "it already holds this volume"),
    ):
        if is_so:
            disk.refuse(f"{problem}; not formatted: inspect the disk with lsblk, then run again")
    write_pin(uuid, Pin())  # the disk that this one replaces is no longer the volume
    if why == "wipe":
        for path in (*(f"/dev/{name}" for name in seen.children), disk.path):
            disk.change("wiping it", "wipefs", "--all", "--quiet", "--", path)
        if shutil.which("udevadm"):
            subprocess.run(["udevadm", "settle", "--timeout", "30"], check=False)
        left = unused(disk)
        if left.blkid != NOTHING or left.children or left.signatures:
            disk.refuse(
                "could not be wiped; not formatted: see what is left on it with wipefs and lsblk, "
                "then run again"
            )
    # From here until there is a file system this block says that the disk is ours to format again.
    disk.write("marking it", f"{MARK}{uuid}".encode().ljust(4096, b"\0"), at=HEAD)
    sector = 512 if seen.size % 4096 else 4096  # a partition can end anywhere
    options = ("--sector-size", str(sector), "--label", label, "--uuid", uuid)
    disk.change("formatting it", *FORMAT, *options, "--", disk.path, given=key)
    disk.change("storing its token", *STORE_TOKEN, "--", disk.path, given=token)
    trying = ("cryptsetup", "open", "--test-passphrase", "--type", "luks2", "--key-slot", "0", *KEY)
    disk.change("testing its key", *trying, "--", disk.path, given=key)
    pin = pin_of(disk.metadata())
    write_pin(uuid, pin.dating(pin.volume_key, *(item.identity for item in pin.entries)))


def volume_on(device: str, uuid: str, label: str = "") -> Disk:
    """The volume's disk, locked; refuses any other.

    :param label: of a volume that is being set up.
    """
    disk = locked(device)
    _, tags = disk.probe()
    if (tags.get("TYPE"), tags.get("UUID")) != ("crypto_LUKS", uuid):
        disk.refuse(
            "it does not have the LUKS header of this volume: check which disk is attached and its "
            "device in volumes_layout, then run again"
        )
    if label and tags.get("LABEL") != label:
        disk.refuse(
            "it is not a volume that is being set up (its LUKS label changed during the run): "
            "check that no other run is active, then run again"
        )
    return disk


def opened_on(disk: Disk, uuid: str, mapping: str) -> Disk:
    """The open volume; refuses when that is another."""
    found = opened(mapping)
    if not found:
        disk.refuse(f"/dev/mapper/{mapping} is not open: run again, which opens it")
    if not found.is_of(uuid):
        disk.refuse(
            f"/dev/mapper/{mapping} is another volume: inspect it with `cryptsetup status "
            f"{mapping}`, and close it if nothing needs it"
        )
    if found.on != (disk.kernel,):
        disk.refuse(
            f"/dev/mapper/{mapping} is open on another disk: inspect it with `cryptsetup status "
            f"{mapping}`, and close it if nothing needs it"
        )
    return Disk(f"/dev/{found.kernel}")


def repair(device: str, uuid: str) -> None:
    """cryptsetup writes a damaged copy of the header anew when it reads the other."""
    disk = volume_on(device, uuid)
    disk.change("repairing its header", "cryptsetup", "luksDump", "--", disk.path)


def close(device: str, uuid: str, label: str, mapping: str) -> None:
    """Closes a volume that an interrupted run left open and never mounted, as its label says."""
    disk, found = volume_on(device, uuid, label), opened(mapping)
    if found and found.mounted:
        disk.refuse(f"/dev/mapper/{mapping} is mounted; not closed: unmount it, then run again")
    if found:
        disk.change("closing it", "cryptsetup", "close", "--", mapping)


def open_volume(device: str, uuid: str, mapping: str, *flags: str) -> None:
    """On stdin comes its key, in base64."""
    key, disk = given_key(), volume_on(device, uuid)
    if not opened(mapping):
        try:
            check_header(disk.metadata(), Pin.from_json(read_pins().get(uuid, "")))
        except HeaderMismatchError as error:
            disk.refuse(
                f"its LUKS header is not authentic: {error}; it stays closed (strongbox help "
                "volume-keys)"
            )
        words = (
            "cryptsetup",
            "open",
            "--type",
            "luks2",
            *ONLY_THIS_KEY,
            *KEY,
            *flags,
            "--",
            disk.path,
            mapping,
        )
        status = disk.run(*words, given=key)
        if status == WRONG_KEY:
            disk.refuse(
                "the machine key in its LUKS token does not open it; restore the header or use the "
                "recovery key (strongbox help volume-keys)"
            )
        if status and not opened(mapping):  # systemd may open it at the same time
            disk.fail("opening it")
    found = opened(mapping)
    if not found or not found.is_of(uuid):
        disk.refuse(
            f"/dev/mapper/{mapping} is another volume: inspect it with `cryptsetup status "
            f"{mapping}`, and close it if nothing needs it"
        )


def make_filesystem(
    device: str, uuid: str, label: str, mapping: str, kind: str, own_uuid: str
) -> None:
    """Of a volume that was just formatted. Of an EBS volume, MAPPING and LABEL are ``-``, the disk
    must be empty, and the file system gets OWN_UUID; on LUKS that is ``-``, and it gets any."""
    if mapping == "-":
        disk = locked(device)
        is_empty = unused(disk).is_blank()
    else:
        disk = opened_on(volume_on(device, uuid, label), uuid, mapping)
        if not disk.is_free():
            disk.refuse(
                "it is in use; no file system was created: stop whatever uses it, then run again"
            )
        # What nobody has written reads as random bytes, in which blkid now and then finds a file
        # system.
        disk.write("creating its file system", bytes(MIB))
        # mkfs.ext4 refuses nothing when nobody is at a terminal, so that is looked at here.
        is_empty = disk.probe()[0] == NOTHING and not disk.signatures() and disk.is_free()
    if not is_empty:
        disk.refuse(
            "it is not empty; no file system was created: inspect it with wipefs and lsblk, then "
            "run again"
        )
    named = {"xfs": ("-m", f"uuid={own_uuid}"), "ext4": ("-U", own_uuid)}[kind]
    options = named if own_uuid != "-" else ()
    disk.change("creating its file system", f"mkfs.{kind}", "-q", *options, disk.path)
    disk.change("writing its file system", "sync", disk.path)


def finish(device: str, uuid: str, label: str, mapping: str, kind: str) -> None:
    """Notes in the header that the volume has its file system, so that it is never formatted again.
    Done before it is mounted: what may hold data has this label."""
    disk = volume_on(device, uuid)
    inner = opened_on(disk, uuid, mapping)
    if inner.probe()[1].get("TYPE") != kind:
        disk.refuse(
            f"/dev/mapper/{mapping} holds no {kind} file system: inspect it with blkid, then run "
            "again"
        )
    disk.change("writing its file system", "sync", inner.path)
    disk.change("labelling it", "cryptsetup", "config", "--label", label, "--", disk.path)


def mount(name: str, source: str, path: str, kind: str) -> None:
    """Mounts a volume; one that is mounted gets the options."""
    disk, point = Disk(source), mount_point(path)
    if point.state == "mounted" and point.source == disk.kernel:
        disk.change("changing its mount options", "mount", "-o", f"remount,{OPTIONS}", path)
        return
    if point.state not in ("absent", "empty") or point.conflict:
        found = ", ".join((point.state, *point.conflict))
        refuse(
            f"volume {name}: not mounted, because the mount point {path} is unusable: {found}; "
            "make it an empty folder that no other mount or fstab entry uses, then run again"
        )
    if disk.probe()[1].get("TYPE") != kind:
        refuse(
            f"volume {name}: it holds no {kind} file system; not mounted: compare `blkid {source}` "
            "with filesystem in volumes_layout"
        )
    os.umask(0o022)  # services have to pass the folders above
    Path(path).mkdir(parents=True, exist_ok=True)
    below = os.open(path, os.O_RDONLY | os.O_DIRECTORY)
    # systemd may mount it at any time; what is open by now is the folder below the volume.
    if mount_point(path).state != "mounted":
        close_folder(below)
        # Newer versions of mount would mount it a second time, over itself.
        os.environ["LIBMOUNT_FORCE_MOUNT2"] = "always"
        disk.run("mount", "-t", kind, "-o", OPTIONS, "--", disk.path, path)
    if mount_point(path).source != disk.kernel:
        disk.fail("mounting it")


def close_folder(folder: int) -> None:
    """Whatever is written there without the volume would lie unencrypted on the root disk: nothing
    is, by root either, where the file system below knows the flag."""
    if os.fstat(folder).st_mode & 0o7777:
        os.fchmod(folder, 0)
    if shutil.which("chattr"):
        words = ["chattr", "+i", f"/proc/self/fd/{folder}/."]
        subprocess.run(words, stderr=subprocess.DEVNULL, pass_fds=(folder,), check=False)


def block(table: str, count: str) -> None:
    """Makes so many lines on stdin those of our block in a table, which goes when there are none;
    every other line stays as it is."""
    ours = [given().decode().rstrip("\n") for _ in range(int(count))]
    file, new = Path(table), Path(f"{table}.strongbox-new")
    old = lines(file, "surrogateescape")
    if file.is_symlink():
        refuse(
            f"{table} is a symbolic link: not changed; replace it with a regular file, then run "
            "again"
        )
    if [line for line in old if line in BLOCK] not in ([], BLOCK):
        pair = " and ".join(map(repr, BLOCK))
        refuse(
            f"{table}: the lines {pair} must each appear once, in this order: correct the file by "
            "hand"
        )
    text = [*parted(old)[1], *([BLOCK[0], *ours, BLOCK[1]] if ours else ())]
    new.unlink(missing_ok=True)
    new.touch(mode=0o600)
    write(new, "".join(f"{line}\n" for line in text).encode(errors="surrogateescape"))
    if file.exists():
        shutil.chown(new, file.stat().st_uid, file.stat().st_gid)
    new.chmod(file.stat().st_mode & 0o7777 if file.exists() else 0o644)
    new.replace(file)
    subprocess.run(["systemctl", "daemon-reload"], check=True)


if __name__ == "__main__":
    main({
        "format": format_disk, "repair": repair, "close": close, "open": open_volume,
        "mkfs": make_filesystem, "finish": finish, "mount": mount, "block": block,
    })  # fmt: skip
