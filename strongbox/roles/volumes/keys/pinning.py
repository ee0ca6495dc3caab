"""Updates a volume's pin (its header's trusted digests): adopts unpinned volumes and verifies
rewrapped keys.
"""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING

from strongbox.roles.custody.key_backup_file import Head
from strongbox.roles.custody.key_backups import Records
from strongbox.roles.volumes.files import VolumeKeys
from strongbox.roles.volumes.keys import trust
from strongbox.roles.volumes.keys.trust import Adoption, NotAuthenticError
from strongbox.roles.volumes.luks2 import Header, read_backup
from strongbox.roles.volumes.pin import (
    ANY_KEY,
    PIN_DIR,
    HeaderMismatchError,
    Pin,
    Pinned,
    check_header,
    check_not_replaced,
    key_fingerprint,
    pin_of,
    token_entry,
)
from strongbox.roles.volumes.token import Purpose, Token

if TYPE_CHECKING:
    from strongbox.roles.volumes.keys.executor import Life


def pin_steps(volume: VolumeKeys, found: Header, records: Records) -> list[str]:
    """Return one line for each change that `update_pin` would make to the volume's pin, tokens or
    key backups.

    :raises NotAuthenticError, RecordError: if the header or a key backup is not authentic.
    """
    assessed = trust.assess(volume, found, records)
    if assessed.adoption:
        return [
            *(
                f"remove token {token.id}: its key has no keyslot"
                for token in assessed.adoption.tokens
            ),
            *(
                f"set {head.path} aside: it does not belong to this header"
                for head in assessed.adoption.records
            ),
            "pin the LUKS header on this host",
        ]
    steps = [f"check {head.path}, which has changed, and pin it" for head in assessed.changed]
    is_behind = assessed.pin != trust.stored_pin(volume, found)
    return steps or ["update the pin after an interrupted run"] * is_behind


def update_pin(life: Life, found: Header) -> tuple[Header, list[str]]:
    """Authenticate the LUKS header and store its updated pin. Return the header with that pin, and
    messages for the operator.

    :raises OperatorError, CustodyError: on failure, which leaves the pin unchanged.
    """
    assessed = trust.assess(life.volume, found, life.records)
    if assessed.adoption:
        return _adopt(life, found, assessed.pin, assessed.adoption)
    entries = [_checked_record(life, found, assessed.pin, head) for head in assessed.changed]
    found = life.store_pin(found, assessed.pin.adding(*entries))
    checked = zip(assessed.changed, entries, strict=True)
    return found, [
        f"done: {head.path} holds the pinned key" for head, entry in checked if entry.fingerprint
    ]


def fingerprinted(life: Life, pin: Pin, token: Token) -> Pinned:
    """Return the pin entry, with the key's fingerprint, for a key that has just opened
    its keyslot.
    """
    entry = pin.entry(token.purpose, token.epoch) or token_entry(token)
    if entry.fingerprint:
        return entry
    key = life.key_of(token)
    return replace(
        entry, fingerprint=key_fingerprint(key, life.volume.uuid, token.purpose, token.epoch)
    )


def _checked_record(life: Life, found: Header, pin: Pin, head: Head) -> Pinned:
    """Verify that a changed key backup still holds the volume's recovery key, and return its
    updated pin entry.
    """
    entry = pin.entry(Purpose.RECOVERY, head.epoch)
    assert entry is not None
    bound = [token for token in found.keys.bound(Purpose.RECOVERY) if token.epoch == head.epoch]
    if entry.fingerprint:
        life.pinned_key(found, Token(None, head.epoch, purpose=Purpose.RECOVERY))
    elif not bound or found.requirements:
        return entry  # it cannot be verified, and a new recovery key will replace it
    # Anyone who once had a key can replace a keyslot, so only a known header proves anything.
    elif found.image in {pin.adopted, *pin.backed_up()} and life.opens(found, bound[0]):
        entry = fingerprinted(life, pin, bound[0])
    else:
        raise trust.replaced_record(head.path)
    return replace(entry, digest=life.records.digest(head))


def _adopt(life: Life, found: Header, pin: Pin, adoption: Adoption) -> tuple[Header, list[str]]:
    """Verify a header that has no trusted pin, discard keys that cannot be authenticated, and store
    a pin for it.

    Return the header with its pin, and messages for the operator.
    """
    volume, messages = life.volume, []
    unpinned = replace(found, pins={})  # a confirmation overrides the former pin
    try:
        if adoption.backup:
            _compare(life, found, adoption.backup)
        if adoption.prove:
            pin = pin.adding(*_proven_keys(life, unpinned, pin))
    except HeaderMismatchError as error:
        raise trust.mismatch(volume, error, f" {trust.confirmation(volume)}") from None
    for token in adoption.tokens:
        found = life.remove_token(found, token.id)
        messages.append(
            f"removed token {token.id}: its {token.purpose.label} cannot be authenticated"
        )
    for head in adoption.records:
        path = life.records.set_aside(head)
        messages.append(
            f"{head.path} cannot be authenticated and is not used: renamed to {path.name}"
        )
    pin = pin.with_dates_of(life.pin(found))
    found = life.store_pin(found, replace(pin, adopted=found.image))
    keys = filter(None, map(found.keys.current, Purpose))
    taken = ", ".join(f"{token.purpose.label} of epoch {token.epoch}" for token in keys)
    messages.append(
        f"pinned the LUKS header in {PIN_DIR}; taken on trust as found: volume key, {taken}. If "
        "others could write to this disk or to the key backups before, see `strongbox help "
        "volume-keys`"
    )
    return found, messages


def _compare(life: Life, found: Header, head: Head) -> None:
    """Raise `HeaderMismatchError` unless legitimate key changes can have led from the backup to the
    current header.
    """
    backup = read_backup(life.records.open_header(head.context, head.path))
    if backup is None:
        raise NotAuthenticError(
            f"the header backup {head.path} is not a LUKS header: restore it from version control"
        )
    backup_pin = pin_of(backup.metadata)
    backup_pin = replace(backup_pin, next_volume_key=backup_pin.next_volume_key or ANY_KEY)
    current_pin = pin_of(found.metadata)
    check_not_replaced(current_pin, backup_pin)
    if trust.was_set_up_here(life.volume, found):  # an interrupted rotation has added keys
        newer = [
            entry
            for entry in current_pin.entries
            if entry.epoch > backup_pin.epochs.get(entry.purpose, 0)
        ]
        backup_pin = backup_pin.adding(*newer)
    check_header(found.metadata, backup_pin)


def _proven_keys(life: Life, found: Header, pin: Pin) -> list[Pinned]:
    """Test each available key against its keyslot, and return the keys' fingerprinted pin entries.

    :raises HeaderMismatchError: if a token's key does not open its keyslot.
    """
    escrowed = {head.epoch for head in trust.recovery_keys(life.volume, life.records)}
    if found.requirements:  # during a re-encryption, only the machine key opens the volume
        escrowed = set()
    entries = []
    for token in found.keys.tokens:
        if token.slot not in found.keys.keyslots or not (token.wrapped or token.epoch in escrowed):
            continue
        # During a re-encryption the key needs both of its keyslots, so none is named.
        if not life.opens(found, replace(token, slot=None) if found.requirements else token):
            raise HeaderMismatchError(
                f"the {token.purpose.label} of token {token.id} does not open keyslot {token.slot}"
            )
        entries.append(fingerprinted(life, pin, token))
    return entries
