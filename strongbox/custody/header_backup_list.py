"""Reads and writes the trust anchor's list of a volume's authentic LUKS header backups.

Anyone who can write to the key backups can encrypt a header, and a new host has no pin to compare
it with. ``header-backups/HOST/VOLUME.txt`` in the cluster's trust anchor has these lines:

    header EPOCH SHA256     the digest of the LUKS header in that backup; a rewrap keeps it
    header EPOCH erased     the volume was erased, so no older backup is valid

An entry is added before its backup is written, and the older ones are removed afterwards, so a
killed run leaves the newest backup listed. A volume of an earlier release has no file.

Beside it, ``VOLUME.dates.txt`` has the creation dates of the keys in the newest backup, for a host
that has lost its root disk:

    created KEY DAY
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path

from strongbox.custody.key_backup_file import KeyBackupError, KeyBackupMetadata
from strongbox.operator_io import atomic_write
from strongbox.operator_io.confirmation import confirm_before_change
from strongbox.operator_io.limited_read import read_file
from strongbox.operator_io.text import decode_text

FOLDER = "header-backups"
_ERASED = "erased"
_DATES_SUFFIX = ".dates.txt"
_DIGEST = re.compile(r"[0-9a-f]{64}")
_ENTRY = re.compile(rf"header ([1-9][0-9]{{0,9}}) ({_DIGEST.pattern}|{_ERASED})")
_DATE = re.compile(r"created ([0-9a-f]{64}|recovery-[0-9]{1,10}) ([0-9]{4}-[0-9]{2}-[0-9]{2})")
_DATES_COMMENT = "# The days on which the volume's keys were created. Review each change.\n"
_COMMENT = "# strongbox restores the LUKS header that this file lists. Review each change.\n"


@dataclass(frozen=True)
class HeaderBackupList:
    """One volume's list. Its methods raise `KeyBackupError` if it cannot be read or written.

    :param path: None without a trust anchor. Nothing is listed then.
    """

    path: Path | None

    def read(self) -> dict[int, str] | None:
        """Return the listed digests by epoch, or None if the volume has no list."""
        if self.path is None:
            return None
        try:
            text = decode_text(read_file(self.path), "replace")
        except FileNotFoundError:
            return None
        except OSError as error:
            raise KeyBackupError(f"{self.path}: {error.strerror}: make it readable") from None
        entries = {}
        for line in map(str.strip, text.splitlines()):
            if match := _ENTRY.fullmatch(line):
                entries[int(match[1])] = match[2]
            elif line and not line.startswith("#"):
                raise KeyBackupError(
                    f"{self.path} is damaged: restore it from Git or, after a merge conflict, "
                    "keep only its entry with the highest number"
                )
        return entries

    def list_epochs(self) -> list[int]:
        return sorted(self.read() or ())

    def has(self, backup: KeyBackupMetadata) -> bool:
        """Return whether the backup is listed. Decrypting it shows that it has this digest."""
        return backup.sha256 != _ERASED and (self.read() or {}).get(backup.epoch) == backup.sha256

    def has_superseded(self, epoch: int) -> bool:
        """Return whether a newer backup, or an erasure, has replaced the backup of this epoch."""
        return epoch < min(self.list_epochs(), default=0)

    def needs_update(self, newest: KeyBackupMetadata) -> bool:
        """Return whether `replace_older` would change the list. It never goes back."""
        if self.path is None or not _DIGEST.fullmatch(newest.sha256):
            return False
        epochs = self.list_epochs()
        if self.has(newest):
            return epochs[0] < newest.epoch
        return not self.has_superseded(newest.epoch)

    def create(self) -> None:
        """Give the volume a list if it has none, so that an unlisted backup counts against it."""
        if self.read() is None:
            self._write({})

    def announce(self, backup: KeyBackupMetadata) -> None:
        """Add a backup that is about to be written."""
        self._write({**(self.read() or {}), backup.epoch: backup.sha256})

    def replace_older(self, newest: KeyBackupMetadata) -> None:
        """List an authentic backup in place of the older ones."""
        if self.needs_update(newest):
            listed = self.read() or {}
            newer = {epoch: digest for epoch, digest in listed.items() if epoch > newest.epoch}
            self._write({newest.epoch: newest.sha256, **newer})

    def mark_erased(self, last_epoch: int) -> None:
        """Withdraw all backups, so that none is trusted if it comes back from Git's history."""
        listed = self.read() or {}
        if [*listed.values()] != [_ERASED]:
            self._write({max([last_epoch, *listed]) + 1: _ERASED})

    def read_key_dates(self) -> dict[str, str]:
        """Return the recorded dates by key. A key without a readable line is of unknown age."""
        if self.path is None:
            return {}
        try:
            text = decode_text(read_file(self.path.with_suffix(_DATES_SUFFIX)), "replace")
        except OSError:
            return {}
        # After a merge conflict, the earliest date counts.
        return dict(sorted(_DATE.findall(text), reverse=True))

    def write_key_dates(self, dates: Mapping[str, str]) -> None:
        """Record the dates that a host has reported, without any that are malformed."""
        lines = [f"created {key} {day}" for key, day in sorted(dates.items())]
        text = "".join(f"{line}\n" for line in lines if _DATE.fullmatch(line))
        if self.path is not None and text:
            _write_anchor_file(self.path.with_suffix(_DATES_SUFFIX), _DATES_COMMENT + text)

    def _write(self, entries: Mapping[int, str]) -> None:
        if self.path is not None:
            text = _COMMENT + "".join(
                f"header {epoch} {entries[epoch]}\n" for epoch in sorted(entries)
            )
            _write_anchor_file(self.path, text)


def _write_anchor_file(path: Path, text: str) -> None:
    confirm_before_change()
    try:
        path.parent.mkdir(parents=True, exist_ok=True)
        atomic_write.write_atomically(path, text.encode(), 0o644)
    except OSError as error:
        raise KeyBackupError(
            f"{path} was not written: {error.strerror}: check its permissions, the free space and "
            "tls_trust_dir, then run the same command again"
        ) from None
