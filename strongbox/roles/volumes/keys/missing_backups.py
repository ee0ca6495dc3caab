"""Finds the key backups that a host shows to exist, and that the operator's folder lacks.

A run pins a backup on the host, writes the file, and only then relies on it. A killed run thus
leaves the host one announcement ahead of the folder, which is not counted here.
"""

from __future__ import annotations

from strongbox.custody.key_backups import KeyBackupStore
from strongbox.custody.protocol import WrappedKey
from strongbox.engine.run_options import is_urgent_run
from strongbox.roles.volumes.files import LuksVolume
from strongbox.roles.volumes.header_digest_check import BACKUP, RETIRED
from strongbox.roles.volumes.keys.header_authentication import (
    list_header_backups,
    list_recovery_key_backups,
    parse_stored_header_pin,
    was_volume_set_up_on_this_host,
)
from strongbox.roles.volumes.luks2_header import LuksHeader
from strongbox.roles.volumes.token import Purpose, Token


def describe_missing_backup(volume: LuksVolume, found: LuksHeader, records: KeyBackupStore) -> str:
    """Return the newer key backup that the host knows of, as a phrase; empty if there is none.

    :raises KeyBackupError: if a key backup cannot be read.
    """
    pin = parse_stored_header_pin(volume, found)
    tokens = _list_tokens(volume, found)
    in_header = [token.epoch for token in tokens if token.purpose is Purpose.RECOVERY]
    if pin:
        # Anyone with the disk can write a token, so only pinned ones count.
        written = [epoch for epoch in in_header if pin.find_entry(Purpose.RECOVERY, epoch)]
        written.append(pin.epochs.get(Purpose.RECOVERY, 0))
        # The backup of a key from before a snapshot was deleted by a later rotation.
        written = [epoch for epoch in written if epoch > pin.get_newest_epoch(RETIRED)]
    else:
        written = in_header if was_volume_set_up_on_this_host(volume, found) else []
    recovery = max(written, default=0)
    stored = [backup.epoch for backup in list_recovery_key_backups(volume, records)]
    if volume.confirmed:  # a killed run with this confirmation may have set them aside
        stored += records.list_hidden_epochs(volume.make_encryption_context(BACKUP), "recovery")
    if recovery > max(stored, default=0):
        return f"the recovery key of epoch {recovery}"
    if pin and pin.next_volume_key and is_urgent_run():
        return ""  # the backup from the start of a re-encryption is committed only after its end
    # The previous backup stays pinned until the next is written. A first one has no previous.
    header = min((item.epoch for item in pin.list_entries(BACKUP)), default=0) if pin else 0
    backups = list_header_backups(volume, records)
    return f"header backup {header}" if backups and backups[0].epoch < header else ""


def list_wrapped_keys(
    volume: LuksVolume, found: LuksHeader, records: KeyBackupStore
) -> list[WrappedKey]:
    """Return the volume's machine keys and newest key backups, as they are wrapped now."""
    backups = [
        *list_recovery_key_backups(volume, records)[:1],
        *list_header_backups(volume, records)[:1],
    ]
    return [
        *(token.wrapped for token in _list_tokens(volume, found) if token.wrapped),
        *(item.wrapped for item in backups),
    ]


def _list_tokens(volume: LuksVolume, found: LuksHeader) -> tuple[Token, ...]:
    """Return the header's tokens; none if it is unreadable, or another volume's."""
    is_ours = found.newest_intact_copy and found.claimed == {volume.uuid}
    return found.keyslots_and_tokens.tokens if is_ours else ()
