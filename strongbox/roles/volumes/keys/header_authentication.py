"""Decides whether a volume's LUKS header and key backups are authentic. Contacts no host or key
service.

If the host has a header pin (the trusted digests of that header; see `header_digest_check`), both
must match it. A volume without one is adopted (given its first pin): an earlier release set it up,
or its disk was moved to this host. Adoption pins only keys that already open a keyslot, so it never
gives anyone a key. The trust anchor's list of header backups shows what a new or restored host
cannot: that a backup is forged or outdated.
"""

from __future__ import annotations

from dataclasses import dataclass, replace
from pathlib import Path

from strongbox.custody.header_backup_list import HeaderBackupList
from strongbox.custody.key_backup_file import KeyBackupError, KeyBackupMetadata
from strongbox.custody.key_backups import KeyBackupStore
from strongbox.operator_io.errors import OperatorError
from strongbox.operator_io.suggested_commands import format_option
from strongbox.roles.volumes import names
from strongbox.roles.volumes.files import LuksVolume
from strongbox.roles.volumes.header_digest_check import (
    BACKUP,
    DECLARED,
    PIN_DIR,
    RETIRED,
    HeaderMismatchError,
    Pin,
    PinEntry,
    check_header,
    must_be_pinned,
    pin_of,
)
from strongbox.roles.volumes.luks2_header import LuksHeader
from strongbox.roles.volumes.plan import make_unfinished_volume_label
from strongbox.roles.volumes.token import ObservedVolumeKeys, Purpose, Token

_HIGHEST_EPOCH = 1_000_000
_SNAPSHOT_ADVICE = "If you restored the disk from a snapshot, follow `strongbox help backup`"


class NotAuthenticError(OperatorError):
    """A LUKS header or key backup failed authentication. The message is one line with the finding
    and the fix.
    """


@dataclass(frozen=True)
class PinAdoptionPlan:
    """The checks and cleanup that are required before a LUKS header's digests are first pinned as
    trusted.

    :param backup: the header backup to compare the header with; None if they are identical, if
        there is none, or if the operator has confirmed the header.
    :param tokens: LUKS tokens that announce a key that never got a keyslot; they are removed.
    :param records: key backups that do not belong to the header; they are set aside.
    :param prove: whether each key must first be tested against its keyslot.
    """

    backup: KeyBackupMetadata | None
    tokens: tuple[Token, ...]
    records: tuple[KeyBackupMetadata, ...]
    prove: bool


@dataclass(frozen=True)
class HeaderAssessment:
    """The result of authenticating a volume's LUKS header and key backups.

    :param pin: the trusted header digests that the host should now store.
    :param adoption: the preparatory work, if the volume has no trusted digests yet.
    :param changed: recovery key backups whose file no longer has the trusted digest, as after a
        rewrap. Each is checked before it is used.
    """

    pin: Pin
    adoption: PinAdoptionPlan | None = None
    changed: tuple[KeyBackupMetadata, ...] = ()


def parse_stored_header_pin(volume: LuksVolume, found: LuksHeader) -> Pin | None:
    """Return the header pin (trusted LUKS header digests) that the host stores for the volume, or
    None if it has none.
    """
    text = found.pins.get(volume.uuid)
    return None if text is None else Pin.from_json(text)


def list_recovery_key_backups(
    volume: LuksVolume, records: KeyBackupStore
) -> list[KeyBackupMetadata]:
    """Return the volume's escrowed recovery keys, newest first."""
    return _check_backup_uuids(
        volume, records.list_recovery_keys(volume.make_encryption_context(BACKUP))
    )


def list_header_backups(volume: LuksVolume, records: KeyBackupStore) -> list[KeyBackupMetadata]:
    """Return the volume's header backups, newest first."""
    return _check_backup_uuids(
        volume, records.list_header_backups(volume.make_encryption_context(BACKUP))
    )


def get_header_list(volume: LuksVolume, records: KeyBackupStore) -> HeaderBackupList:
    return records.get_header_list(volume.make_encryption_context(BACKUP))


def is_backup_pinned(backup: KeyBackupMetadata, pin: Pin) -> bool:
    entry = pin.find_entry(BACKUP, backup.epoch)
    return entry is not None and entry.fingerprint == backup.sha256 != ""


def is_backup_trusted(backup: KeyBackupMetadata, pin: Pin, listed: HeaderBackupList) -> bool:
    """Return whether the trust anchor or the host's pin lists a header backup, and neither knows
    that a newer one has replaced it.
    """
    if is_backup_pinned(backup, pin):
        return not listed.has_superseded(backup.epoch)
    oldest_pinned = min((entry.epoch for entry in pin.list_entries(BACKUP)), default=0)
    return listed.has(backup) and backup.epoch >= oldest_pinned


def find_backup_to_list(
    volume: LuksVolume, pin: Pin, records: KeyBackupStore
) -> KeyBackupMetadata | None:
    """Return the newest header backup if the pin proves it, and the trust anchor is behind."""
    for backup in list_header_backups(volume, records)[:1]:
        # A header with retired keys was only confirmed.
        is_proven = is_backup_pinned(backup, pin) and backup.epoch > pin.get_newest_epoch(RETIRED)
        if is_proven and get_header_list(volume, records).needs_update(backup):
            return backup
    return None


def retire_keys(
    volume: LuksVolume, pin: Pin, records: KeyBackupStore, *backups: KeyBackupMetadata
) -> Pin:
    """Return the pin with an entry that makes the next run replace its keys, by ones with higher
    epochs than any before.
    """
    epochs = [
        find_last_epoch(volume, records, *backups),
        *get_header_list(volume, records).list_epochs(),
        *(entry.epoch for entry in pin.entries),
    ]
    return pin.with_entries(PinEntry(RETIRED, max(1, *epochs)))


def _check_backup_uuids(
    volume: LuksVolume, backups: list[KeyBackupMetadata]
) -> list[KeyBackupMetadata]:
    """Return the key backups unchanged. Raise `KeyBackupError` if one has another volume's
    LUKS UUID.
    """
    for backup in backups:
        if backup.uuid != volume.uuid:
            raise _make_forged_backup_error(backup, f"it has another LUKS UUID than {volume.name}")
    return backups


def _make_forged_backup_error(backup: KeyBackupMetadata, why: str) -> KeyBackupError:
    return KeyBackupError(
        f"key backup {backup.path} is not authentic: {why}. Find out who added it, then remove it"
    )


def check_epochs_plausible(heads: list[KeyBackupMetadata], pin: Pin) -> None:
    """Raise `KeyBackupError` for a key backup with an implausibly high epoch (rotation counter).

    The next epoch follows the highest one found, so a forged backup could otherwise exhaust them.
    """
    for backup in heads:
        if backup.epoch > max(_HIGHEST_EPOCH, pin.get_newest_epoch(backup.context.purpose)):
            raise _make_forged_backup_error(
                backup,
                "no volume reaches that epoch (the key generation number in the file's name)",
            )


def assess_header_trust(
    volume: LuksVolume, found: LuksHeader, records: KeyBackupStore
) -> HeaderAssessment:
    """Authenticate a volume's LUKS header and key backups, and return the header pin (trusted
    digests) that the host should store.

    :raises NotAuthenticError, KeyBackupError: if the header or a key backup is not authentic.
    """
    try:
        assessed = _authenticate_header_by_pin(volume, found, records) or _plan_first_header_pin(
            volume, found, records
        )
        if not (volume.confirmed and _needs_confirmation(volume, assessed, records)):
            return assessed
    except NotAuthenticError:
        if not volume.confirmed:
            raise
    return _plan_first_header_pin(volume, found, records, confirmed=True)


def _needs_confirmation(
    volume: LuksVolume, assessed: HeaderAssessment, records: KeyBackupStore
) -> bool:
    """Return whether the operator's confirmation applies to a header that has passed so far."""
    if list_header_backups(volume, records):
        # The comparison with a backup comes later, and could still refuse the header.
        return bool(assessed.adoption and assessed.adoption.backup)
    # An erasure has deleted the backups, so the keys of a restored pin may have been rotated since.
    if assessed.pin.list_entries(BACKUP) and not is_newly_confirmed(assessed.pin):
        return True
    # A killed run has set the backups aside, but has not retired the keys.
    return find_last_epoch(volume, records) > assessed.pin.get_newest_epoch(RETIRED)


def is_newly_confirmed(pin: Pin) -> bool:
    """Return whether a confirmation has retired the keys, and no header was backed up since."""
    retired, backups = pin.get_newest_epoch(RETIRED), pin.list_entries(BACKUP)
    return retired > 0 and not any(entry.digest and entry.epoch > retired for entry in backups)


def find_last_epoch(
    volume: LuksVolume, records: KeyBackupStore, *backups: KeyBackupMetadata
) -> int:
    """Return the highest plausible epoch of *backups* and of those that were set aside, or 0."""
    epochs = records.list_hidden_epochs(volume.make_encryption_context(BACKUP))
    epochs += (backup.epoch for backup in backups)
    # The keys that follow must have plausible epochs too.
    return max((epoch for epoch in epochs if epoch <= _HIGHEST_EPOCH // 2), default=0)


def needs_first_header_pin(volume: LuksVolume, found: LuksHeader, records: KeyBackupStore) -> bool:
    """Authenticate a volume's header before it is opened, and return whether its digests have yet
    to be pinned (recorded as trusted).

    Unlike `assess_header_trust`, this ignores a damaged key backup of a pinned volume, which must
    not keep it closed.

    :raises NotAuthenticError, KeyBackupError: if authentication fails.
    """
    try:
        return assess_header_trust(volume, found, records).adoption is not None
    except KeyBackupError:
        # With a pin, the header was checked before any key backup was read.
        if parse_stored_header_pin(volume, found) is None:
            raise
        return False


def check_volume_never_used(volume: LuksVolume, found: LuksHeader, records: KeyBackupStore) -> None:
    """Raise `NotAuthenticError` if a volume whose LUKS label says that its setup never finished may
    hold data.

    Anyone with access to the disk can set that label, which makes a run format the volume again.
    """
    pin = parse_stored_header_pin(volume, found)
    had_recovery_key = (
        pin.list_entries(Purpose.RECOVERY) if pin else list_recovery_key_backups(volume, records)
    )
    if had_recovery_key or found.keyslots_and_tokens.list_tokens(Purpose.RECOVERY):
        raise NotAuthenticError(
            f"the LUKS header of {volume.device} is not authentic: it has the label of an "
            f"unfinished volume, but {volume.name} was in use. It may hold data, so strongbox "
            f"refuses to format it. Restore the header: {_format_restore_command(volume)}"
        )


def make_replaced_backup_error(path: Path) -> NotAuthenticError:
    return NotAuthenticError(
        f"{path} is not authentic: it holds another key than the volume's recovery key of that "
        "epoch, or the header has changed too. Find out who changed the file, then restore it "
        "from version control, or remove it and run `strongbox run rotate-volume-keys "
        "--volumes-rotate recovery`"
    )


def make_header_mismatch_error(
    volume: LuksVolume, error: HeaderMismatchError, fix: str = ""
) -> NotAuthenticError:
    """Return the operator's error for a LUKS header that does not match the trusted digests stored
    on its host.

    :param fix: appended to the suggested restore command.
    """
    return NotAuthenticError(
        f"the LUKS header of {volume.device} is not authentic: {error}. {_SNAPSHOT_ADVICE}. "
        "Otherwise find out who wrote to it, then restore the header: "
        f"{_format_restore_command(volume)}{fix}. For other causes, see `strongbox help "
        "volume-keys`"
    )


def format_header_confirm_option(volume: LuksVolume) -> str:
    return format_option("volumes_header_confirm", volume.name)


def _format_restore_command(volume: LuksVolume) -> str:
    return f"strongbox run restore-header --volumes-restore {volume.name}"


def validate_header_and_compute_pin(
    volume: LuksVolume, found: LuksHeader, records: KeyBackupStore
) -> Pin:
    """Check a LUKS header, and return the digests to pin as trusted for it.

    It raises `NotAuthenticError`, even if the operator confirmed the header, for one that strongbox
    would never write, or that labels a used volume as unfinished.
    """
    try:
        pin = pin_of(found.metadata)
    except HeaderMismatchError as error:
        raise make_header_mismatch_error(volume, error) from None
    if found.newest_intact_copy and found.newest_intact_copy.label == make_unfinished_volume_label(
        volume.volume
    ):
        check_volume_never_used(volume, found, records)
    return pin


def _authenticate_header_by_pin(
    volume: LuksVolume, found: LuksHeader, records: KeyBackupStore
) -> HeaderAssessment | None:
    """Authenticate a LUKS header and its key backups against the trusted digests on the host.
    Return None if there are none.
    """
    stored = parse_stored_header_pin(volume, found)
    if stored is None:
        return None
    validate_header_and_compute_pin(volume, found, records)
    try:
        pin = check_header(found.metadata, stored)
    except HeaderMismatchError as error:
        raise make_header_mismatch_error(volume, error) from None
    recoveries = list_recovery_key_backups(volume, records)
    backups = list_header_backups(volume, records)
    other_backups = [backup for backup in backups if backup.sha256 != found.image]
    _check_no_backup_is_newer_than_pin(volume, pin, [*recoveries, *other_backups])
    _check_keys_not_retired(volume, pin, records, has_header_backup=bool(backups))
    check_epochs_plausible([*recoveries, *backups], pin)
    if backups:
        pin = _unpin_older_header_backups(pin, backups[0], records)
    return HeaderAssessment(pin, changed=_list_changed_recovery_backups(pin, recoveries, records))


def _check_no_backup_is_newer_than_pin(
    volume: LuksVolume, pin: Pin, backups: list[KeyBackupMetadata]
) -> None:
    # Until the first key backup is pinned, those of the volume's previous disk may still be
    # present.
    for backup in backups:
        if 0 < pin.get_newest_epoch(backup.context.purpose) < backup.epoch:
            raise NotAuthenticError(
                f"key backup {backup.path} is not authentic: no run for {volume.name} wrote it, "
                "according to the host. Find out who added the file, then remove it. If the host "
                "was restored from a snapshot, it has retired keys; restore the newest header "
                "instead: "
                f"{_format_restore_command(volume)} {format_header_confirm_option(volume)} (for "
                "several volumes, see `strongbox help backup`)"
            )


def _check_keys_not_retired(
    volume: LuksVolume, pin: Pin, records: KeyBackupStore, *, has_header_backup: bool
) -> None:
    """Raise `NotAuthenticError` if the cluster folder knows of later keys than the host's pin."""
    newest_epoch = max(map(pin.get_newest_epoch, (BACKUP, RETIRED, Purpose.RECOVERY)))
    was_backed_up = bool(pin.list_entries(BACKUP))
    if was_backed_up and not has_header_backup and newest_epoch < find_last_epoch(volume, records):
        raise NotAuthenticError(
            f"{volume.name} may have retired keys: its newer key backups were set aside by a "
            f"confirmation that did not finish. Repeat it: {format_header_confirm_option(volume)}"
        )
    listed = get_header_list(volume, records)
    if was_backed_up and listed.has_superseded(newest_epoch):
        raise NotAuthenticError(
            f"{volume.name} may have retired keys: {listed.path} shows a later header backup or "
            "erasure than the host knows of. Get the newest key backups from version control. "
            f"{_SNAPSHOT_ADVICE}. If no newer copy is left, repeat this run once with "
            f"{format_header_confirm_option(volume)}, and `strongbox run site` replaces its keys"
        )


def _unpin_older_header_backups(
    pin: Pin, newest: KeyBackupMetadata, records: KeyBackupStore
) -> Pin:
    """Return the pin without earlier header backups, if it has the digest of the newest."""
    entries = pin.list_entries(BACKUP)
    if records.backup_sha256(newest) not in {entry.digest for entry in entries}:
        return pin
    return pin.without_entries(entry for entry in entries if entry.epoch < newest.epoch)


def _list_changed_recovery_backups(
    pin: Pin, recoveries: list[KeyBackupMetadata], records: KeyBackupStore
) -> tuple[KeyBackupMetadata, ...]:
    """Return the recovery key backups whose file no longer has its pinned digest."""
    changed = []
    for backup in recoveries:
        entry = pin.find_entry(Purpose.RECOVERY, backup.epoch)
        if entry and entry.digest != records.backup_sha256(backup):
            changed.append(backup)
    return tuple(changed)


def _plan_first_header_pin(
    volume: LuksVolume, found: LuksHeader, records: KeyBackupStore, confirmed: bool = False
) -> HeaderAssessment:
    """Return the digests to trust for a LUKS header that has none yet, and the checks and cleanup
    needed before they are stored.

    Key backups that do not belong to the header are set aside, not deleted, in case a confirmation
    was a mistake.

    :param confirmed: whether the operator vouches for the header, with ``volumes_header_confirm``.
    """
    pin = validate_header_and_compute_pin(volume, found, records)
    keys = found.keyslots_and_tokens
    backups = list_header_backups(volume, records)
    recoveries = list_recovery_key_backups(volume, records)
    newest = backups[0] if backups else None
    is_unlisted = _is_newest_backup_unlisted(volume, records)
    is_backed_up = newest is not None and newest.sha256 == found.image and not is_unlisted

    abandoned_tokens = _list_abandoned_tokens(keys)
    pin = _keep_keys_of_tokens(
        pin, [token for token in keys.tokens if token not in abandoned_tokens]
    )

    if not confirmed:
        check_epochs_plausible([*recoveries, *backups], Pin())
        unused = _list_later_recovery_keys(pin, recoveries)
        _check_unpinned_header_trustable(
            volume,
            found,
            records,
            has_backup=newest is not None,
            has_unused_keys=bool(abandoned_tokens or unused),
        )
        pin = _pin_recovery_key_backups(pin, recoveries, records)
    elif is_backed_up:
        unused = [item for item in recoveries if not pin.find_entry(Purpose.RECOVERY, item.epoch)]
        pin = _pin_recovery_key_backups(pin, recoveries, records)
    else:
        # After an erasure, even a recovery key of the same epoch is another disk's.
        unused = [*recoveries, *backups]
        pin = retire_keys(volume, pin, records, *unused)  # they may have been rotated since

    if newest and is_backed_up:
        digest = records.backup_sha256(newest)
        pin = pin.with_entries(PinEntry(BACKUP, newest.epoch, digest, newest.sha256))
    elif newest:
        pin = pin.with_entries(PinEntry(BACKUP, newest.epoch))

    adoption = PinAdoptionPlan(
        backup=None if is_backed_up or confirmed else newest,
        tokens=abandoned_tokens,
        records=tuple(unused),
        prove=not is_backed_up or _has_staged_token(keys),
    )
    return HeaderAssessment(pin, adoption)


def _has_staged_token(keys: ObservedVolumeKeys) -> bool:
    return any(token.staged for token in keys.tokens)


def _list_abandoned_tokens(keys: ObservedVolumeKeys) -> tuple[Token, ...]:
    """Return the tokens that announce a key that never got its keyslot."""
    return tuple(token for token in keys.tokens if token.staged and token.slot not in keys.keyslots)


def _keep_keys_of_tokens(pin: Pin, tokens: list[Token]) -> Pin:
    """Return the pin with only the entries for these tokens' keys."""
    kept = {(token.purpose, token.epoch) for token in tokens}
    if not any(token.purpose is Purpose.RECOVERY for token in tokens):
        # `pin_of` takes a recovery token without a keyslot for the trace of a re-encryption.
        pin = replace(pin, reencrypted=False)
    return pin.without_entries(
        entry for entry in pin.entries if (entry.purpose, entry.epoch) not in kept
    )


def _list_later_recovery_keys(
    pin: Pin, recoveries: list[KeyBackupMetadata]
) -> list[KeyBackupMetadata]:
    """Return the backups of later recovery keys than the pin has; none if it has no such key."""
    pinned_epoch = pin.get_newest_epoch(Purpose.RECOVERY)
    return [backup for backup in recoveries if 0 < pinned_epoch < backup.epoch]


def _pin_recovery_key_backups(
    pin: Pin, recoveries: list[KeyBackupMetadata], records: KeyBackupStore
) -> Pin:
    """Return the pin with the digest of each of its recovery keys' backups."""
    for backup in recoveries:
        if pin.find_entry(Purpose.RECOVERY, backup.epoch):
            entry = PinEntry(str(Purpose.RECOVERY), backup.epoch, records.backup_sha256(backup))
            pin = pin.with_entries(entry)
    return pin


def _is_newest_backup_unlisted(volume: LuksVolume, records: KeyBackupStore) -> bool:
    """Return whether the volume has a list of header backups, and the newest is not in it."""
    listed, newest = get_header_list(volume, records), list_header_backups(volume, records)[:1]
    return listed.read() is not None and not any(map(listed.has, newest))


def was_volume_set_up_on_this_host(volume: LuksVolume, found: LuksHeader) -> bool:
    """Return whether the volume list on the host's root disk has this volume. If not, the disk was
    moved or planted.
    """
    return any(
        line.split()[::2] == ["luks", names.mapping(volume.volume)] for line in found.declared
    )


def _check_unpinned_header_trustable(
    volume: LuksVolume,
    found: LuksHeader,
    records: KeyBackupStore,
    has_backup: bool,
    has_unused_keys: bool,
) -> None:
    was_set_up_on_host = was_volume_set_up_on_this_host(volume, found)
    if must_be_pinned(found.declared, names.mapping(volume.volume)):
        problem = (
            f"its pin {PIN_DIR}/{volume.uuid}.json was removed, though {DECLARED} lists it (the "
            "pin is the host's record of the header's digests)"
        )
    elif not was_set_up_on_host and not has_backup:
        problem = "it was not set up on this host, and custody_records_dir has no backup of it"
    elif not was_set_up_on_host and has_unused_keys:
        problem = (
            "it was not set up on this host, and a key is announced that no keyslot has (a LUKS2 "
            "token or a key backup names a key that the header lacks)"
        )
    elif _is_newest_backup_unlisted(volume, records):
        problem = (
            "the host has no pin, and the newest header backup is not the one that "
            f"{get_header_list(volume, records).path} lists"
        )
    else:
        return
    raise NotAuthenticError(
        f"the LUKS header of {volume.device} cannot be authenticated: {problem}. Get the newest "
        f"key backups from version control. {_SNAPSHOT_ADVICE}. Otherwise, if you know where it "
        f"comes from, repeat this run once with {format_header_confirm_option(volume)}, which "
        "trusts the header as it is (see `strongbox help volume-keys`)"
    )
