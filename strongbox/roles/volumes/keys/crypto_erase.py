"""Crypto-erases a LUKS volume: without its keyslots, no key can decrypt the data again."""

from __future__ import annotations

import gzip
from collections.abc import Callable, Mapping, Sequence

from strongbox.custody.header_backup_list import HeaderBackupList
from strongbox.custody.key_backup_file import KeyBackupMetadata
from strongbox.custody.key_backups import KeyBackupStore
from strongbox.custody.protocol import CustodyError
from strongbox.engine.host_calls import host_call
from strongbox.operator_io.errors import OperatorError
from strongbox.roles.volumes.erasure_log import ErasureLog, ErasureRecord
from strongbox.roles.volumes.files import LuksVolume
from strongbox.roles.volumes.header_digest_check import (
    BACKUP,
    HeaderMismatchError,
    Pin,
    has_other_volume_key,
    pin_of,
)
from strongbox.roles.volumes.host.luks_keyslots import can_backup_decrypt_disk, erase_luks_header
from strongbox.roles.volumes.keys.header_authentication import (
    find_last_epoch,
    format_header_confirm_option,
    get_header_list,
    is_backup_trusted,
    parse_stored_header_pin,
)
from strongbox.roles.volumes.keys.header_restore import unwrap_key_of_backup
from strongbox.roles.volumes.keys.step_executor import (
    KeyExecutor,
    check_device_has_volume_uuid,
    fetch_luks_header,
)
from strongbox.roles.volumes.luks2_header import LuksHeader, parse_header_backup
from strongbox.roles.volumes.scripts import run_key_query


def find_volume_to_erase(
    confirm: str, found: Mapping[LuksVolume, LuksHeader], unfinished: Sequence[ErasureRecord] = ()
) -> LuksVolume:
    """Return the one volume whose disk has *confirm* as its serial number or LUKS UUID.

    :param unfinished: the interrupted erasures, whose disks may have lost their UUID.
    :raises OperatorError: if no volume matches, or several do.
    """
    if not confirm:
        raise OperatorError(
            "nothing is erased without --data volumes_erase_confirm=DISK, where DISK is the serial "
            "number or the LUKS UUID of the one disk to erase"
        )
    matches = []
    for volume, header in found.items():
        # The declaration does not prove that the volume is on this disk: the header must have the
        # UUID.
        is_named = header.is_intact and {confirm} == header.claimed == {volume.uuid}
        was_named = confirm == volume.uuid and any(
            (item.volume, item.luks_uuid, item.serial) == (volume.name, confirm, header.serial)
            and (
                header.serial
                or is_header_erased(volume, header)
                or (item.was_replaced and _is_header_gone(header))
            )
            for item in unfinished
        )
        if header.there and (is_named or was_named or confirm == header.serial):
            matches.append(volume)
    if len(matches) == 1:
        return matches[0]
    problem = (
        "not the disk of a declared volume (give a damaged or erased disk by its serial number)"
    )
    if matches:
        problem = (
            f"the serial number of several disks ({', '.join(volume.name for volume in matches)})"
        )
    raise OperatorError(
        f"volumes_erase_confirm: {confirm!r} is {problem}; nothing was erased: give the serial "
        "number or LUKS UUID of exactly one disk (`lsblk -o NAME,SERIAL,UUID` on the host)"
    )


def check_safe_to_erase(volume: LuksVolume, found: LuksHeader) -> None:
    """Raise `OperatorError` if the disk is missing, is another volume's, holds other data than
    LUKS, or is open.
    """
    check_device_has_volume_uuid(volume, found)
    if found.signature not in ("", "crypto_LUKS"):
        raise OperatorError(
            f"{volume.device} ({volume.name}) holds {found.signature}, which erasing LUKS keys "
            "would not destroy, so nothing was erased: check that volumes_erase_confirm names the "
            "right disk; if it does, sanitize the disk with another tool"
        )
    if found.holders:
        raise OperatorError(
            f"{volume.name} is open ({', '.join(found.holders)}), so nothing was erased: stop the "
            "service that uses it (on a shared host all services, host-audit and host-metrics), "
            "unmount it, run `cryptsetup close NAME` "
            f"(`lsblk {volume.device}` shows the name), then run again"
        )


def is_volume_erased(volume: LuksVolume, found: LuksHeader, records: KeyBackupStore) -> bool:
    """Return whether the volume's LUKS header and key backups are gone, and the host no longer
    trusts any header digest for it.
    """
    return not list_backup_files(volume, records) and is_header_erased(volume, found)


def list_backup_files(volume: LuksVolume, records: KeyBackupStore) -> list[str]:
    """Return the file names of a volume's key backups, also of those that were set aside."""
    context = volume.make_encryption_context("header")
    backups = [*records.list_recovery_keys(context), *records.list_header_backups(context)]
    hidden = records.list_hidden_backups(context)
    return [*(item.file_name for item in backups), *(item.name for item in hidden)]


def is_header_erased(volume: LuksVolume, found: LuksHeader) -> bool:
    """Return whether the host has completed the erasure of the volume's LUKS header."""
    # Only an erasure empties the pin, but that may have been of another disk of this volume.
    is_overwritten = _is_header_gone(found) and not found.has_remnants
    return is_overwritten and parse_stored_header_pin(volume, found) == Pin()


def _is_header_gone(found: LuksHeader) -> bool:
    return found.signature == "" and found.newest_intact_copy is None and not found.claimed


def do_keys_belong_to_disk(
    volume: LuksVolume, found: LuksHeader, records: KeyBackupStore
) -> bool | None:
    """Return whether the volume's pin and key backups are this disk's; None if the header and the
    pin do not show that. Unwraps no key.
    """
    if found.pins.get(volume.uuid, "").strip() == Pin().to_json():
        return True  # the volume's disk was erased or given up, and has no successor
    if _is_disk_replaced(volume, found):
        return False
    pin, backup = _get_pin(volume, found), _find_newest_backup(volume, records)
    listed = get_header_list(volume, records)
    if found.metadata and pin.volume_key:
        # A restored root disk does not know the disk that the newer backups were made from.
        newest = max([backup.epoch if backup else 0, *listed.list_epochs()])
        if not 0 < pin.get_newest_epoch(BACKUP) < newest:
            return True
    elif volume.uuid not in found.pins and not list_backup_files(volume, records):
        return True  # there is nothing to lose
    if backup and backup.sha256 == found.image and _can_serve_as_proof(backup, pin, listed):
        return True
    return None


def _can_serve_as_proof(backup: KeyBackupMetadata, pin: Pin, listed: HeaderBackupList) -> bool:
    """Return False for a backup that was put back or forged, as far as the trust anchor shows."""
    return listed.read() is None or is_backup_trusted(backup, pin, listed)


def _is_backup_of_disk(executor: KeyExecutor, found: LuksHeader, is_revoked: bool) -> bool:
    """Return whether the newest header backup has the disk's volume key, by the disk's header or
    else by decrypting the start of its data. That takes the key, which a revoked host must not get.
    """
    volume, pin = executor.volume, _get_pin(executor.volume, found)
    backup_metadata = _find_newest_backup(volume, executor.records)
    if not backup_metadata or not _can_serve_as_proof(
        backup_metadata, pin, get_header_list(volume, executor.records)
    ):
        return False
    try:
        image = executor.records.decrypt_header(backup_metadata.context, backup_metadata.path)
        backup = parse_header_backup(image)
        if backup is None or has_other_volume_key(backup.metadata, pin):
            return False
        if found.metadata:
            return not has_other_volume_key(found.metadata, pin_of(backup.metadata))
        if is_revoked:
            raise OperatorError("that takes its key, and the host is revoked")
        key = unwrap_key_of_backup(executor, backup)
    except (CustodyError, OperatorError, HeaderMismatchError) as error:
        executor.warn(f"{backup_metadata.path} was not compared with the disk: {error}")
        return False
    packed = gzip.compress(image, mtime=0)
    call = host_call(can_backup_decrypt_disk, volume.device, found.digest, packed, key)
    return run_key_query(executor.runner, call)


def _find_newest_backup(volume: LuksVolume, records: KeyBackupStore) -> KeyBackupMetadata | None:
    return next(iter(records.list_header_backups(volume.make_encryption_context(BACKUP))), None)


def _get_pin(volume: LuksVolume, found: LuksHeader) -> Pin:
    return parse_stored_header_pin(volume, found) or Pin()


def find_interrupted_erasure(
    volume: LuksVolume, found: LuksHeader, log: ErasureLog | None
) -> ErasureRecord | None:
    """Return the record of a run that destroyed this disk's header, and did not finish."""
    record = _find_earlier_record(volume, found, log)
    return record if record and not record.finished else None


def _find_earlier_record(
    volume: LuksVolume, found: LuksHeader, log: ErasureLog | None
) -> ErasureRecord | None:
    """Return the newest erasure record of a disk, unless it has a header, which is newer."""
    return log.find_newest(volume.name, found.serial) if log and not found.metadata else None


def crypto_erase_volume(
    executor: KeyExecutor,
    confirm: str = "",
    log: ErasureLog | None = None,
    *,
    announce: Callable[[bool], None] = lambda _: None,
    is_revoked: bool = False,
) -> str:
    """Erase the LUKS header with all keyslots, delete the key backups, and return a message for the
    operator.

    The key backups and the pin may be those of a disk that has replaced this one. They are deleted
    only on proof that they are this disk's or, if nothing shows whose they are, on confirmation.

    :param confirm: the serial number or LUKS UUID that the operator gave, which the disk must still
        have.
    :param log: the records of earlier runs.
    :param announce: called before the first change, with whether the key backups are kept.
    :param is_revoked: the host must get no key.
    """
    volume, context = executor.volume, executor.volume.make_encryption_context(BACKUP)
    header = fetch_luks_header(executor.runner, volume)
    check_safe_to_erase(volume, header)
    if confirm:
        find_volume_to_erase(confirm, {volume: header}, log.list_unfinished() if log else ())
    device, digest, serial = volume.device, header.digest, header.serial
    are_its_keys = do_keys_belong_to_disk(volume, header, executor.records)
    if are_its_keys is None and (
        volume.confirmed or _is_backup_of_disk(executor, header, is_revoked)
    ):
        are_its_keys = True
    listed = get_header_list(volume, executor.records)
    listed.read()  # a damaged list must not stop the run halfway
    announce(not are_its_keys)
    if not are_its_keys:
        executor.run_call(host_call(erase_luks_header, device, digest, serial))
        if are_its_keys is False:
            return "erased; the key backups and the pin are kept, as they are another disk's"
        executor.warn(
            "nothing proves that the key backups are this disk's. If they are, they still open "
            "it. Only if the volume has no other disk, delete them and its pin: strongbox run "
            f"erase-volumes --volumes-erase-confirm {serial or 'SERIAL'} "
            f"{format_header_confirm_option(volume)}"
        )
        return "erased; the key backups and the pin are kept, as they may be another disk's"
    # Without a serial number or a header, nothing shows that this is still the same disk.
    if serial or not is_header_erased(volume, header):
        executor.run_call(host_call(erase_luks_header, device, digest, serial, volume.uuid))
    backups = executor.records.list_header_backups(context)
    listed.mark_erased(find_last_epoch(volume, executor.records, *backups))
    executor.records.delete_volume_backups(context)
    return (
        "erased; its key backups are deleted, but their copies in Git and snapshots of the disk "
        "can restore its header until the wrapping key is destroyed"
    )


def _is_disk_replaced(volume: LuksVolume, found: LuksHeader) -> bool:
    """Return whether another disk has replaced this one, judging by the volume key digest that the
    host trusts.

    Both disks have the same LUKS UUID; only the volume key tells them apart.
    """
    return bool(found.metadata) and has_other_volume_key(found.metadata, _get_pin(volume, found))
