"""Describes the keys and key backups that a re-encryption or a header's restore discards.

Each line names what is lost, so that a plan's token does not approve the loss of anything else.
No key is unwrapped.
"""

from __future__ import annotations

from collections.abc import Iterable
from contextlib import suppress

from strongbox.custody.key_backup_file import KeyBackupError
from strongbox.custody.key_backups import KeyBackupStore
from strongbox.roles.volumes.files import LuksVolume
from strongbox.roles.volumes.header_digest_check import list_volume_key_digests
from strongbox.roles.volumes.keys import header_authentication, plan, reencrypt
from strongbox.roles.volumes.keys.header_pin_update import _describe_discarded_keys
from strongbox.roles.volumes.keys.step_executor import assess_volume_keys
from strongbox.roles.volumes.luks2_header import LuksHeader

_SHOWN_DIGITS = 16


def list_reencryption_losses(
    volume: LuksVolume, found: LuksHeader, records: KeyBackupStore
) -> list[str]:
    """Return a line for each thing that the rest of the volume's re-encryption discards."""
    earlier_steps: list[plan.KeyStep] = []
    if not reencrypt.is_reencryption_in_progress(found):  # it first finishes any change of keys
        observed = assess_volume_keys(volume, found, records)
        earlier_steps += plan.plan_all_key_steps(observed, plan.compute_target_key_epochs(observed))
    losses = [str(step) for step in earlier_steps if step.change is plan.KeyChange.KILL]
    if not reencrypt.needs_recovery_key_readded(found):
        losses += _list_lost_keys(volume, found, records)

    recovery_keys = header_authentication.list_recovery_key_backups(volume, records)
    creates_recovery_key = any(step.change is plan.KeyChange.ESCROW for step in earlier_steps)
    deleted = header_authentication.list_header_backups(volume, records)
    deleted += recovery_keys if creates_recovery_key else recovery_keys[1:]
    if deleted:
        losses.append(f"delete the key backups {', '.join(it.file_name for it in deleted)}")
    return losses


def _list_lost_keys(volume: LuksVolume, found: LuksHeader, records: KeyBackupStore) -> list[str]:
    """Return a line for the old volume key, and for each keyslot that is not added again."""
    old_key = header_authentication.validate_header_and_compute_pin(
        volume, found, records
    ).volume_key
    # From the metadata, as the machine key's token has two keyslots during a re-encryption.
    unknown = {int(it) for it in list_volume_key_digests(found.metadata)[old_key]["keyslots"]}
    for token in found.keyslots_and_tokens.tokens:
        unknown -= {token.slot, *map(int, found.metadata["tokens"][str(token.id)]["keyslots"])}
    return [
        f"discard the volume key with the digest {old_key[:_SHOWN_DIGITS]}",
        *(f"remove keyslot {slot}, which strongbox does not manage" for slot in sorted(unknown)),
    ]


def describe_replaced_header(found: LuksHeader) -> str:
    """Return what is lost if a backup is written over the header."""
    metadata = found.metadata
    present = f"the present header {(found.image or found.digest)[:_SHOWN_DIGITS]}".rstrip()
    if not metadata:
        return f"{present}, which cannot be read"
    keys = found.keyslots_and_tokens
    tokens = {token.id for token in keys.tokens} | keys.damaged.keys() | keys.other_tokens
    return (
        f"{present}, and those of its keyslots ({_join_numbers(keys.keyslots)}) and tokens "
        f"({_join_numbers(tokens)}) that the backup lacks"
    )


def _join_numbers(numbers: Iterable[int]) -> str:
    return ", ".join(map(str, sorted(numbers))) or "none"


def name_newest_header_backup(volume: LuksVolume, records: KeyBackupStore) -> str:
    with suppress(KeyBackupError):  # the restore reports a damaged one
        for backup in header_authentication.list_header_backups(volume, records):
            return f"its newest backup, {backup.file_name}"
    return "its newest backup"


def list_kept_header_losses(
    volume: LuksVolume, found: LuksHeader, records: KeyBackupStore
) -> list[str]:
    """Return a line for each token and key backup that is discarded if a snapshot's header stays,
    and is pinned.
    """
    if found.claimed != {volume.uuid} or not found.newest_intact_copy:
        return []
    try:
        adoption = header_authentication.assess_header_trust(volume, found, records).adoption
    except header_authentication.NotAuthenticError, KeyBackupError:
        return []  # such a header is replaced or refused
    lines = _describe_discarded_keys(adoption) if adoption else []
    return [f"if the header stays, {line}" for line in lines]
