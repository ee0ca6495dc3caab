"""Repairs a damaged or tampered LUKS header, or restores it from the newest backup."""

from __future__ import annotations

import gzip
from contextlib import suppress
from dataclasses import replace
from enum import Enum, auto
from typing import Any

from strongbox.custody.key_backup_file import KeyBackupError, KeyBackupMetadata
from strongbox.custody.key_backups import KeyBackupStore
from strongbox.custody.protocol import CustodyAway, CustodyError
from strongbox.engine.host_calls import host_call
from strongbox.operator_io.errors import OperatorError
from strongbox.roles.volumes.files import LuksVolume
from strongbox.roles.volumes.header_digest_check import (
    BACKUP,
    RETIRED,
    HeaderMismatchError,
    Pin,
    PinEntry,
    check_no_swap_or_rollback,
    has_other_volume_key,
    list_volume_key_digests,
    pin_of,
)
from strongbox.roles.volumes.host.luks_keyslots import repair_header, restore_header
from strongbox.roles.volumes.host.volume_key_test import OtherVolumeKeyError
from strongbox.roles.volumes.keys import header_authentication
from strongbox.roles.volumes.keys.plan import select_unlocking_token
from strongbox.roles.volumes.keys.step_executor import (
    KeyExecutor,
    check_device_has_volume_uuid,
    fetch_luks_header,
)
from strongbox.roles.volumes.luks2_header import (
    HeaderCopy,
    LuksHeader,
    get_mandatory_requirements,
    parse_header_backup,
)
from strongbox.roles.volumes.refusal_reasons import SUBSTITUTION_PAGE
from strongbox.roles.volumes.scripts import ScriptError
from strongbox.roles.volumes.token import Purpose, seen


class HeaderRemedy(Enum):
    """The ways to fix a damaged LUKS header. Each value is the description that the
    operator sees.
    """

    REPAIR = "repair the damaged copy of the header from the intact copy"
    RESTORE = "restore the header from the newest backup, unless the present one is intact"


class SnapshotHeader(Enum):
    """What became of the LUKS header of a disk that was restored from a snapshot."""

    REPLACED = auto()
    #: It is current, damaged or another volume's.
    KEPT = auto()
    #: The disk has no header, or the volume key has changed since.
    NO_BACKUP_FITS = auto()
    #: The newest backup fits, but neither the trust anchor nor the host's pin lists it.
    BACKUP_UNLISTED = auto()


def choose_header_remedy(
    volume: LuksVolume, found: LuksHeader, records: KeyBackupStore
) -> HeaderRemedy:
    """Return whether the LUKS header is to be repaired from its intact copy or restored from a
    backup.

    :raises OperatorError: if there is no usable backup, or restoring would do harm.
    """
    check_device_has_volume_uuid(volume, found)
    if found.signature not in ("", "crypto_LUKS"):
        raise OperatorError(
            f"{volume.device} holds {found.signature} now, so no header is restored over it: "
            "if it is the wrong disk (see lsblk -f on the host), attach the right one or correct "
            "the device in volumes_layout. If it is the right disk and nothing on it is needed, "
            "remove its signature with wipefs, which makes that data inaccessible, and run again"
        )
    is_authentic = _has_authentic_header_copy(volume, found, records)
    if found.mandatory_requirements and is_authentic:
        raise OperatorError(
            f"{volume.name}: a re-encryption is unfinished: finish it with `strongbox run "
            f"reencrypt-volumes --volumes-reencrypt-confirm {volume.name}`"
        )
    if not found.is_intact and is_authentic:
        return HeaderRemedy.REPAIR
    if not records.list_header_backups(volume.make_encryption_context("header")):
        raise OperatorError(
            f"there is no header backup of {volume.name} on this machine: get the key backups from "
            "the machine that has them"
        )
    _get_pinned_header_backup(volume, found, records)
    return HeaderRemedy.RESTORE


def _has_authentic_header_copy(
    volume: LuksVolume, found: LuksHeader, records: KeyBackupStore
) -> bool:
    """Return whether the LUKS header has an intact copy that passes authentication."""
    if found.newest_intact_copy is None:
        return False
    try:
        if header_authentication.parse_stored_header_pin(volume, found) is None:
            # Without a pin, either header or backup may be older, so the operator must confirm the
            # backup.
            header_authentication.validate_header_and_compute_pin(volume, found, records)
            return not volume.confirmed
        header_authentication.assess_header_trust(replace(volume, confirmed=False), found, records)
    except header_authentication.NotAuthenticError:
        return False
    return True


def _get_pinned_header_backup(
    volume: LuksVolume, found: LuksHeader, records: KeyBackupStore
) -> KeyBackupMetadata:
    """Return the newest LUKS header backup.

    Raise an error if it is not among the backups whose digests the host trusts or, on a host
    without a pin, the trust anchor lists, unless the operator confirmed it.
    """
    newest, pin = (
        header_authentication.list_header_backups(volume, records)[0],
        header_authentication.parse_stored_header_pin(volume, found),
    )
    if pin and not volume.confirmed and newest.sha256 not in pin.get_backed_up_header_digests():
        raise header_authentication.NotAuthenticError(
            f"{newest.path} is not the header backup that the host has pinned (recorded as "
            "current), and restoring it would bring back removed keys or add unknown ones: get the "
            "key backups from the machine that changed the keys last. If the host was restored "
            f"from a snapshot, add {header_authentication.format_header_confirm_option(volume)}"
        )
    listed = header_authentication.get_header_list(volume, records)
    if not (
        volume.confirmed or header_authentication.is_backup_trusted(newest, pin or Pin(), listed)
    ):
        raise header_authentication.NotAuthenticError(
            f"{newest.path} is not listed in {listed.path or 'a trust anchor'}, so it may be "
            "forged or outdated: get the newest key backups and trust anchor from version "
            "control. If an earlier release wrote it, check who committed it, and add "
            f"{header_authentication.format_header_confirm_option(volume)}; `strongbox run site` "
            "then replaces its keys"
        )
    return newest


def recover_luks_header(executor: KeyExecutor) -> tuple[HeaderRemedy, str]:
    """Repair or restore the LUKS header and test the machine key. Return the remedy and the test
    result as text.

    :raises OperatorError: if the header is intact or newer than the backup, or the machine key does
        not open it afterwards.
    """
    volume = executor.volume
    header = fetch_luks_header(executor.runner, volume)
    action = choose_header_remedy(volume, header, executor.records)
    if action is HeaderRemedy.REPAIR:
        executor.run_call(host_call(repair_header, volume.device, header.digest, volume.uuid))
    else:
        is_authentic = _has_authentic_header_copy(volume, header, executor.records)
        if is_authentic and (slot := _find_keyslot_if_header_usable(executor, header)) is not None:
            raise OperatorError(
                f"the header of {volume.device} is intact: the machine key opens keyslot {slot}, "
                "so there is nothing to restore. To open the volume, run `strongbox run unlock`"
            )
        newest = _get_pinned_header_backup(volume, header, executor.records)
        image = executor.records.decrypt_header(volume.make_encryption_context(BACKUP), newest.path)
        _restore_from_backup(executor, header, newest, image, is_authentic)
    header = fetch_luks_header(executor.runner, volume)
    slot = _find_slot_machine_key_opens(executor, header) if header.is_intact else None
    if slot is None:
        raise OperatorError(
            f"the LUKS header of {volume.device} was "
            f"{'repaired' if action is HeaderRemedy.REPAIR else 'restored'}, but no machine key "
            "opens it"
            + (
                "; run again to restore it from the backup"
                if action is HeaderRemedy.REPAIR
                else "; open the volume with its recovery key (see `strongbox help volume-keys`)"
            )
        )
    return action, f"the machine key opens keyslot {slot}"


def update_header_of_snapshot(executor: KeyExecutor) -> SnapshotHeader:
    """Replace the LUKS header of a disk that was restored from a snapshot with the newest backup,
    so that only the current keys open it. No key of the snapshot's time is used.

    A backup that no trusted state lists needs the operator's confirmation. With a confirmation and
    any other backup, the disk keeps its header, which is pinned when the volume is opened.

    :raises OperatorError: if the backup is older than the header, or does not decrypt the data.
    """
    try:
        return _replace_header_of_snapshot(executor)
    except (header_authentication.NotAuthenticError, KeyBackupError, CustodyError) as error:
        if not executor.volume.confirmed or isinstance(error, CustodyAway):
            raise
        executor.warn(f"the disk keeps its own header, as confirmed: {error}")
        return SnapshotHeader.KEPT


def _replace_header_of_snapshot(executor: KeyExecutor) -> SnapshotHeader:
    volume, records = executor.volume, executor.records
    found = fetch_luks_header(executor.runner, volume)
    backups = header_authentication.list_header_backups(volume, records)
    if found.there and not found.claimed and backups:
        return SnapshotHeader.NO_BACKUP_FITS
    if found.claimed != {volume.uuid} or not found.newest_intact_copy:
        return SnapshotHeader.KEPT
    # An authentic header can still be old: a pin does not cover other programs' keyslots.
    if not backups or backups[0].sha256 == found.image:
        with suppress(header_authentication.NotAuthenticError):
            pin = header_authentication.assess_header_trust(volume, found, records).pin
            # Without a backup, the pin may be as old as the header, unless that was confirmed.
            if backups or header_authentication.is_newly_confirmed(pin):
                return SnapshotHeader.KEPT
    old = header_authentication.validate_header_and_compute_pin(volume, found, records)
    is_other_key_pinned = has_other_volume_key(
        found.metadata, executor.get_stored_header_pin(found)
    )
    if not backups or old.next_volume_key or is_other_key_pinned:
        return SnapshotHeader.NO_BACKUP_FITS
    is_trusted = _is_backup_trusted(executor, found, backups[0])
    if is_trusted and volume.confirmed:
        return SnapshotHeader.KEPT
    image = records.decrypt_header(volume.make_encryption_context(BACKUP), backups[0].path)
    backup = parse_header_backup(image)
    if backup and list_volume_key_digests(backup.metadata).keys() != {old.volume_key}:
        return SnapshotHeader.NO_BACKUP_FITS
    if backup and not (is_trusted or volume.confirmed):
        # Offer no confirmation for a backup that it would not restore.
        _build_pin_for_restored_header(executor, found, backup, backups[0], old)
        return SnapshotHeader.BACKUP_UNLISTED
    _restore_from_backup(executor, found, backups[0], image, is_authentic=False, predecessor=old)
    return SnapshotHeader.REPLACED


def _is_backup_trusted(executor: KeyExecutor, found: LuksHeader, backup: KeyBackupMetadata) -> bool:
    listed = header_authentication.get_header_list(executor.volume, executor.records)
    return header_authentication.is_backup_trusted(
        backup, executor.get_stored_header_pin(found), listed
    )


def _restore_from_backup(
    executor: KeyExecutor,
    found: LuksHeader,
    newest: KeyBackupMetadata,
    image: bytes,
    is_authentic: bool,
    predecessor: Pin | None = None,
) -> None:
    """Write *image*, the decrypted backup *newest*, over the header. If no trusted state lists
    the backup, the operator must have confirmed it, and its keys are retired.

    :param predecessor: the digests of a header that the backup must be a successor of.
    """
    volume = executor.volume
    backup = _check_backup_restorable(volume, found if is_authentic else LuksHeader(), image)
    pin = _build_pin_for_restored_header(executor, found, backup, newest, predecessor)
    is_trusted = _is_backup_trusted(executor, found, newest)
    if not is_trusted:
        header_authentication.check_epochs_plausible([newest], Pin())
        pin = header_authentication.retire_keys(volume, pin, executor.records)
    packed = gzip.compress(image, mtime=0)
    # A header with another volume key may be the only way to the data, as that of a snapshot from
    # before a re-encryption. A confirmation gives it up only if the host has pinned another key.
    is_foreign = has_other_volume_key(found.metadata, executor.get_stored_header_pin(found))
    is_given_up = volume.confirmed and (is_foreign or not found.metadata)
    # Without the volume key in a readable header, only its data shows that this is the right disk.
    must_decrypt = bool(predecessor) or (
        has_other_volume_key(found.metadata, pin) and not is_given_up
    )
    key = unwrap_key_of_backup(executor, backup) if found.holders or must_decrypt else b""
    target = volume.device, found.digest, volume.uuid
    if not is_trusted:  # or the run after a killed one would pin the header with its keys
        header_authentication.get_header_list(volume, executor.records).create()
    try:
        executor.run_call(
            host_call(restore_header, *target, newest.sha256, packed, key, must_decrypt)
        )
    except ScriptError as error:
        if error.kind != OtherVolumeKeyError.__name__:
            raise
        raise header_authentication.NotAuthenticError(f"{error} ({SUBSTITUTION_PAGE})") from None
    # Otherwise the next run adopts the volume.
    if executor.get_stored_header_pin(found).volume_key or volume.confirmed or predecessor:
        executor.write_header_pin_to_host(fetch_luks_header(executor.runner, volume), pin)
    if not is_trusted:
        executor.warn(
            f"nothing authenticates {newest.path}, so the next `strongbox run site` replaces its "
            "keys. Whoever wrote it may know the volume key, so then run `strongbox run "
            f"reencrypt-volumes --volumes-reencrypt-confirm {volume.name}`"
        )


def unwrap_key_of_backup(executor: KeyExecutor, backup: HeaderCopy) -> bytes:
    """Return the machine key of a header backup or, if custody has changed, its recovery key."""
    keys = seen(backup.metadata)
    try:
        return executor.unwrap_token_key(select_unlocking_token(keys))
    except CustodyError:
        if token := keys.get_current_token(Purpose.RECOVERY):
            return executor.unwrap_token_key(token)
        raise


def _build_pin_for_restored_header(
    executor: KeyExecutor,
    found: LuksHeader,
    backup: HeaderCopy,
    backup_metadata: KeyBackupMetadata,
    predecessor: Pin | None,
) -> Pin:
    """Return the trusted digests to store for a LUKS header that is restored from a backup.

    The backup may predate an interrupted key rotation, so the recovery keys and header backups that
    were trusted before stay trusted.
    """
    former = executor.get_stored_header_pin(found)
    try:
        pin = pin_of(backup.metadata)
        # A confirmed backup is one that the pin does not know, so it must be a successor.
        if (
            former.volume_key
            and backup_metadata.sha256 not in former.get_backed_up_header_digests()
        ):
            check_no_swap_or_rollback(pin, former)
        if predecessor:
            check_no_swap_or_rollback(pin, predecessor)
    except HeaderMismatchError as error:
        raise header_authentication.NotAuthenticError(
            f"refusing to restore the header backup {backup_metadata.path}, as {error}: get the "
            "right backup from version control"
        ) from None
    retained_entries = (
        entry for kind in (Purpose.RECOVERY, BACKUP, RETIRED) for entry in former.list_entries(kind)
    )
    return pin.with_entries(
        PinEntry(BACKUP, backup_metadata.epoch, "", backup_metadata.sha256), *retained_entries
    ).with_key_creation_dates_from(former)


def _check_backup_restorable(volume: LuksVolume, found: LuksHeader, image: bytes) -> HeaderCopy:
    """Parse a header backup and return it. Raise `OperatorError` if restoring it would do harm."""
    backup = parse_header_backup(image)
    if backup is None or backup.uuid != volume.uuid:
        raise OperatorError(
            f"the newest header backup of {volume.name} is damaged or belongs to another volume: "
            "restore the key backups from version control"
        )
    if get_mandatory_requirements(backup.metadata):
        raise OperatorError(
            f"the header of {volume.device} was lost in the middle of a re-encryption, so its "
            "progress is unknown: recreate the volume and let Kafka refill it from the other "
            'replicas (see "Replace a failed disk" in `strongbox help volumes`)'
        )
    if found.newest_intact_copy is not None and _extract_key_metadata(
        found.metadata
    ) != _extract_key_metadata(backup.metadata):
        raise OperatorError(
            f"the header of {volume.device} is intact and its keyslots differ from the newest "
            "backup, which would bring back removed keys: get the key backups from the machine "
            "that changed its keys last"
        )
    return backup


def _extract_key_metadata(metadata: Any) -> Any:
    return [metadata.get(part) for part in ("keyslots", "digests", "segments")]


def _find_slot_machine_key_opens(executor: KeyExecutor, found: LuksHeader) -> int | None:
    """Return the keyslot that the machine key opens, or None if the key fails or has no token."""
    token = found.keyslots_and_tokens.machine_key_token
    return token.slot if token is not None and executor.can_key_open_keyslot(found, token) else None


def _find_keyslot_if_header_usable(executor: KeyExecutor, found: LuksHeader) -> int | None:
    """Return the machine key's keyslot if the header is fully usable, otherwise None.

    It is unusable if the machine key or an escrowed recovery key fails, or if cryptsetup rejects it
    despite correct checksums.
    """
    token = found.keyslots_and_tokens.get_current_token(Purpose.RECOVERY)
    escrowed = {
        item.epoch
        for item in header_authentication.list_recovery_key_backups(
            executor.volume, executor.records
        )
    }
    try:
        slot = _find_slot_machine_key_opens(executor, found)
        if slot is not None and token and token.epoch in escrowed:
            executor.check_key_opens_keyslot(found, token)
    except ScriptError as error:
        if not error.kind:  # without a reply, nothing is known about the header
            raise
        return None
    return slot
