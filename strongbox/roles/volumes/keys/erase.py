"""Crypto-erase: without its keyslots nobody can read a volume again, whoever had its keys."""

from __future__ import annotations

from collections.abc import Mapping

from strongbox.roles.common.errors import OperatorError
from strongbox.roles.custody.records import Records
from strongbox.roles.volumes.files import VolumeKeys
from strongbox.roles.volumes.keys.life import Life, check_disk, look
from strongbox.roles.volumes.keys.trust import stored_pin
from strongbox.roles.volumes.luks2 import Header
from strongbox.roles.volumes.pin import HeaderMismatchError, Pin, pin_of


def named(confirm: str, found: Mapping[VolumeKeys, Header]) -> VolumeKeys:
    """The one volume whose disk is named by its serial or its LUKS UUID."""
    if not confirm:
        raise OperatorError(
            "nothing is erased without --data volumes_erase_confirm=DISK, where DISK is the serial "
            "number or the LUKS UUID of the one disk to erase"
        )
    those = []
    for volume, header in found.items():
        # The declaration does not prove that the volume is on the disk, which has to say so itself.
        is_named = header.whole and {confirm} == header.claimed == {volume.uuid}
        if header.there and (is_named or confirm == header.serial):
            those.append(volume)
    if len(those) == 1:
        return those[0]
    is_what = (
        "not the disk of a declared volume (give a damaged or erased disk by its serial number)"
    )
    if those:
        is_what = (
            f"the serial number of several disks ({', '.join(volume.name for volume in those)})"
        )
    raise OperatorError(
        f"volumes_erase_confirm: {confirm!r} is {is_what}; nothing was erased: give the serial "
        "number or LUKS UUID of exactly one disk (`lsblk -o NAME,SERIAL,UUID` on the host)"
    )


def check(volume: VolumeKeys, found: Header) -> None:
    """:raises OperatorError: for another volume's disk, or one in use."""
    check_disk(volume, found)
    if found.signature not in ("", "crypto_LUKS"):
        raise OperatorError(
            f"{volume.device} ({volume.name}) holds {found.signature}, which erasing LUKS keys "
            "would not destroy, so nothing was erased: check that volumes_erase_confirm names the "
            "right disk; if it does, sanitize the disk with another tool"
        )
    if found.holders:
        raise OperatorError(
            f"{volume.name} is open ({', '.join(found.holders)}), so nothing was erased: stop the "
            "service that uses it, unmount it, run `cryptsetup close NAME` "
            f"(`lsblk {volume.device}` shows the name), then run again"
        )


def done(volume: VolumeKeys, found: Header, records: Records) -> bool:
    """Whether neither the disk nor the records have anything of the volume."""
    context = volume.context("header")
    left = records.headers(context) or records.recoveries(context)
    # Without its signature a header still has its keyslots: only an erasure empties the pin.
    is_gone = found.signature == "" and found.newest is None and not found.claimed
    return is_gone and not left and stored_pin(volume, found) == Pin()


def erase(life: Life) -> str:
    """Erases the header with all keyslots on the disk, then forgets the records; says so."""
    found = look(life.runner, life.volume)
    check(life.volume, found)
    if _is_replaced(life.volume, found):
        life.run("keys-erase", found, found.serial)
        return "erased; the key backups and the pin are kept, as they are another disk's"
    life.run("keys-erase", found, found.serial, life.volume.uuid)
    life.records.forget(life.volume.context("header"))
    return "erased; no key opens it, and its key backups are deleted"


def _is_replaced(volume: VolumeKeys, found: Header) -> bool:
    """A disk and its replacement have the same UUID; only the volume key tells them apart."""
    pin = stored_pin(volume, found)
    if pin is None or not pin.volume_key:
        return False
    try:
        return pin_of(found.metadata).volume_key not in (pin.volume_key, pin.next_volume_key)
    except HeaderMismatchError:
        return False
