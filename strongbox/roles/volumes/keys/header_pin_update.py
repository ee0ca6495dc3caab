"""Updates the pin of a LUKS header, the host's file of that header's trusted digests.

It gives a volume without a pin its first one, and verifies key backups that were rewrapped. It
also lists the header backup that the pin proves in the trust anchor.
"""

from __future__ import annotations

from collections.abc import Collection
from dataclasses import replace

from strongbox.custody.key_backup_file import KeyBackupMetadata
from strongbox.custody.key_backups import KeyBackupStore
from strongbox.operator_io.problem import Problem
from strongbox.roles.volumes.files import LuksVolume
from strongbox.roles.volumes.header_digest_check import (
    ANY_KEY,
    PIN_DIR,
    RETIRED,
    HeaderMismatchError,
    Pin,
    PinEntry,
    check_header,
    check_no_swap_or_rollback,
    compute_key_fingerprint,
    make_pin_entry_for_token,
    pin_of,
)
from strongbox.roles.volumes.keys import header_authentication
from strongbox.roles.volumes.keys.header_authentication import NotAuthenticError, PinAdoptionPlan
from strongbox.roles.volumes.keys.key_access import KeyAccess
from strongbox.roles.volumes.luks2_header import LuksHeader, parse_header_backup
from strongbox.roles.volumes.plan import FOR_A_NEW_HOST
from strongbox.roles.volumes.token import Purpose, Token


def describe_header_pin_update(
    volume: LuksVolume, found: LuksHeader, records: KeyBackupStore, is_pinned_earlier: bool = False
) -> list[str]:
    """Return one line for each change that `update_header_pin` would make to the volume's trusted
    header digests, LUKS tokens or key backups.

    :param is_pinned_earlier: an earlier step of the run creates a missing pin, and lists that.
    :raises NotAuthenticError, KeyBackupError: if the header or a key backup is not authentic.
    """
    assessed = header_authentication.assess_header_trust(volume, found, records)
    listing = []
    if backup := header_authentication.find_backup_to_list(volume, assessed.pin, records):
        path = header_authentication.get_header_list(volume, records).path
        listing = [Problem(f"list {backup.file_name} in {path}, {FOR_A_NEW_HOST}", can_wait=True)]
    if assessed.adoption and is_pinned_earlier:
        return [*listing]
    if assessed.adoption:
        discarded = _describe_discarded_keys(assessed.adoption)
        return [*discarded, "pin the LUKS header on this host", *listing]
    steps = [
        f"check {key_backup.path}, which has changed, and pin it" for key_backup in assessed.changed
    ]
    is_behind = assessed.pin != header_authentication.parse_stored_header_pin(volume, found)
    if is_behind and not steps:
        steps = ["update the pin after an interrupted run"]
    return [*steps, *listing]


def _describe_discarded_keys(adoption: PinAdoptionPlan) -> list[str]:
    """Return a line for each token and key backup that the creation of a pin discards."""
    lines = [f"remove token {token.id}: its key has no keyslot" for token in adoption.tokens]
    for key_backup in adoption.records:
        lines.append(f"set {key_backup.path} aside: it does not belong to this header")
    return lines


def update_header_pin(executor: KeyAccess, found: LuksHeader) -> tuple[LuksHeader, list[str]]:
    """Authenticate the LUKS header and store its updated pin (the host's file of its trusted
    digests). Return the header with that pin, and messages for the operator.

    :raises OperatorError, CustodyError: on failure, which leaves the pin unchanged.
    """
    assessed = header_authentication.assess_header_trust(executor.volume, found, executor.records)
    if assessed.adoption:
        return _create_first_header_pin(executor, found, assessed.pin, assessed.adoption)
    entries = [
        _verify_changed_key_backup(executor, found, assessed.pin, key_backup)
        for key_backup in assessed.changed
    ]
    messages = []
    for key_backup, entry in zip(assessed.changed, entries, strict=True):
        if not entry.fingerprint:
            continue
        if entry.digest == executor.records.backup_sha256(key_backup):
            messages.append(f"done: {key_backup.path} holds the pinned key")
        else:
            messages.append(
                f"{key_backup.path} has changed, and is not pinned: whatever its label says, it is "
                "not wrapped for the declared recipients or key. Run `strongbox custody rewrap`, "
                "then run again"
            )
    found = executor.write_header_pin_to_host(found, assessed.pin.with_entries(*entries))
    if backup := header_authentication.find_backup_to_list(
        executor.volume, assessed.pin, executor.records
    ):
        header_authentication.get_header_list(executor.volume, executor.records).replace_older(
            backup
        )
    return found, messages


def make_pin_entry_with_fingerprint(executor: KeyAccess, pin: Pin, token: Token) -> PinEntry:
    """Return the record, with digest and fingerprint, that marks a key as trusted after it has
    opened its keyslot.
    """
    entry = pin.find_entry(token.purpose, token.epoch) or make_pin_entry_for_token(token)
    if entry.fingerprint:
        return entry
    key = executor.unwrap_token_key(token)
    return replace(
        entry,
        fingerprint=compute_key_fingerprint(key, executor.volume.uuid, token.purpose, token.epoch),
    )


def _verify_changed_key_backup(
    executor: KeyAccess, found: LuksHeader, pin: Pin, key_backup: KeyBackupMetadata
) -> PinEntry:
    """Verify that a changed key backup still holds the volume's recovery key, and return the record
    that trusts its new digest.

    A verification unwraps nothing, and believes the label of a pinned backup. So only a backup that
    is really wrapped for the declared key holders is pinned again.
    """
    entry = pin.find_entry(Purpose.RECOVERY, key_backup.epoch)
    assert entry is not None
    bound = [
        token
        for token in found.keyslots_and_tokens.bound(Purpose.RECOVERY)
        if token.epoch == key_backup.epoch
    ]
    if entry.fingerprint:
        executor.unwrap_verified_key(found, Token(None, key_backup.epoch, purpose=Purpose.RECOVERY))
    elif (
        not bound
        or found.mandatory_requirements
        or key_backup.epoch <= pin.get_newest_epoch(RETIRED)
    ):
        return entry  # it cannot be verified, and a new recovery key will replace it
    # Anyone who once had a key can replace a keyslot, so only a known header proves anything.
    elif found.image in {
        pin.adopted,
        *pin.get_backed_up_header_digests(),
    } and executor.can_key_open_keyslot(found, bound[0]):
        entry = make_pin_entry_with_fingerprint(executor, pin, bound[0])
    else:
        raise header_authentication.make_replaced_backup_error(key_backup.path)
    if executor.custody.needs_rewrap(key_backup.wrapped, key_backup.context):
        return entry
    return replace(entry, digest=executor.records.backup_sha256(key_backup))


def _create_first_header_pin(
    executor: KeyAccess, found: LuksHeader, pin: Pin, adoption: PinAdoptionPlan
) -> tuple[LuksHeader, list[str]]:
    """Verify a LUKS header that has no pin (trusted digests on the host), discard keys that cannot
    be authenticated, and store a pin for it.

    Return the header with its pin, and messages for the operator.
    """
    volume, messages = executor.volume, []
    unpinned = replace(found, pins={})  # a confirmation overrides the former pin
    try:
        if adoption.backup:
            _check_header_against_backup(executor, found, adoption.backup)
        if adoption.prove:
            tested = _test_token_keys_on_keyslots(executor, unpinned, pin, adoption.records)
            pin = pin.with_entries(*tested)
    except HeaderMismatchError as error:
        raise header_authentication.make_header_mismatch_error(
            volume, error, f" {header_authentication.format_header_confirm_option(volume)}"
        ) from None
    for token in adoption.tokens:
        found = executor.remove_luks_token(found, token.id)
        messages.append(
            f"removed token {token.id}: its {token.purpose.display_name} cannot be authenticated"
        )
    for key_backup in adoption.records:
        path = executor.records.hide_unused_backup(key_backup)
        messages.append(
            f"{key_backup.path} cannot be authenticated and is not used: renamed to {path.name}"
        )
    pin = pin.with_key_creation_dates_from(executor.get_stored_header_pin(found))
    found = executor.write_header_pin_to_host(found, replace(pin, adopted=found.image))
    keys = filter(None, map(found.keyslots_and_tokens.get_current_token, Purpose))
    taken = ", ".join(f"{token.purpose.display_name} of epoch {token.epoch}" for token in keys)
    messages.append(
        f"pinned the LUKS header in {PIN_DIR}; taken on trust as found: volume key, {taken}. If "
        "others could write to this disk or to the key backups before, see `strongbox help "
        "volume-keys`"
    )
    return found, messages


def _check_header_against_backup(
    executor: KeyAccess, found: LuksHeader, key_backup: KeyBackupMetadata
) -> None:
    """Raise `HeaderMismatchError` unless legitimate key changes can have led from the backup to the
    current header.
    """
    backup = parse_header_backup(
        executor.records.decrypt_header(key_backup.context, key_backup.path)
    )
    if backup is None:
        raise NotAuthenticError(
            f"the header backup {key_backup.path} is not a LUKS header: restore it from "
            "version control"
        )
    backup_pin = pin_of(backup.metadata)
    backup_pin = replace(backup_pin, next_volume_key=backup_pin.next_volume_key or ANY_KEY)
    current_pin = pin_of(found.metadata)
    check_no_swap_or_rollback(current_pin, backup_pin)
    if header_authentication.was_volume_set_up_on_this_host(
        executor.volume, found
    ):  # an interrupted rotation has added keys
        newer = [
            entry
            for entry in current_pin.entries
            if entry.epoch > backup_pin.epochs.get(entry.purpose, 0)
        ]
        backup_pin = backup_pin.with_entries(*newer)
    check_header(found.metadata, backup_pin)


def _test_token_keys_on_keyslots(
    executor: KeyAccess, found: LuksHeader, pin: Pin, unused: Collection[KeyBackupMetadata]
) -> list[PinEntry]:
    """Test each available key against its keyslot, and return a record of each key's trusted digest
    and fingerprint.

    :raises HeaderMismatchError: if a token's key does not open its keyslot.
    """
    escrowed = {
        key_backup.epoch
        for key_backup in header_authentication.list_recovery_key_backups(
            executor.volume, executor.records
        )
        if key_backup not in unused
    }
    if (
        found.mandatory_requirements
    ):  # during a re-encryption, only the machine key opens the volume
        escrowed = set()
    entries = []
    for token in found.keyslots_and_tokens.tokens:
        if token.slot not in found.keyslots_and_tokens.keyslots or not (
            token.wrapped or token.epoch in escrowed
        ):
            continue
        # During a re-encryption the key needs both of its keyslots, so none is named.
        if not executor.can_key_open_keyslot(
            found, replace(token, slot=None) if found.mandatory_requirements else token
        ):
            raise HeaderMismatchError(
                f"the {token.purpose.display_name} of token {token.id} does not open keyslot "
                f"{token.slot}"
            )
        entries.append(make_pin_entry_with_fingerprint(executor, pin, token))
    return entries
