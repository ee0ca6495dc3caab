"""Stores each volume's key backups: its wrapped recovery key and its encrypted LUKS headers.

The files are ``<folder>/<host>/<volume>/recovery-<epoch>.json`` and ``header-<epoch>.sealed``, on
the operator's machine. They open nothing without the wrapping key, so they are safe to commit.
Epochs never decrease.
"""

from __future__ import annotations

import hashlib
import re
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import replace
from pathlib import Path

from strongbox.operator_io import atomic_write
from strongbox.roles.custody import key_backup_file
from strongbox.roles.custody.key_backup_file import HEADER, RECOVERY, Head, RecordError, reported
from strongbox.roles.custody.protocol import (
    Custody,
    CustodyError,
    KeyContext,
    WrappedForOthers,
    WrappedKey,
)

__all__ = ["Header", "RecordError", "Records", "Recovery"]

_SAFE = re.compile(r"[A-Za-z0-9][A-Za-z0-9._-]*")


#: Aliases of `Head` that inventories and deploys of an earlier release use.
Recovery = Header = Head
#: A callback that receives a new backup and its `Records.digest` before the file is written.
Announce = Callable[[Head, str], None]


class Records:
    """The folder of wrapped recovery keys and encrypted LUKS header backups.

    Every method raises `RecordError` if a file is damaged, belongs to another volume or cannot be
    written. The `purpose` of a context argument is ignored: each kind of backup has its own.

    :param folder: custody_records_dir. It is created with the first backup.
    """

    def __init__(self, folder: str | Path, custody: Custody) -> None:
        self._folder = Path(folder)
        self._custody = custody

    def put_recovery(
        self,
        context: KeyContext,
        uuid: str,
        epoch: int,
        key: bytes,
        announce: Announce | None = None,
    ) -> Head:
        """Wrap a recovery key and save it. The file is synced to disk when this returns.

        :param key: the exact LUKS passphrase (`RecoveryKey.passphrase`).
        """
        context = replace(context, purpose=RECOVERY)
        self._refuse_older(context, epoch)
        head = Head(context, uuid, epoch, self._custody.wrap(key, context))
        return self._put(head, head.line(), announce)

    def recoveries(self, context: KeyContext) -> list[Head]:
        """Return the metadata of a volume's recovery key backups, newest first."""
        return self._heads(replace(context, purpose=RECOVERY))

    def put_header(
        self,
        context: KeyContext,
        uuid: str,
        epoch: int,
        header: bytes,
        announce: Announce | None = None,
    ) -> Head:
        """Encrypt a LUKS header and save it. The file is synced to disk when this returns.

        :param header: the output of ``cryptsetup luksHeaderBackup``.
        """
        context = replace(context, purpose=HEADER)
        self._refuse_older(context, epoch)
        key, wrapped = self._custody.new_key(context)
        head, content = key_backup_file.seal(header, key, Head(context, uuid, epoch, wrapped))
        return self._put(head, content, announce)

    def headers(self, context: KeyContext) -> list[Head]:
        """Return the metadata of a volume's LUKS header backups, newest first."""
        return self._heads(replace(context, purpose=HEADER))

    def open_header(self, context: KeyContext, path: Path) -> bytes:
        """Return the decrypted LUKS header of a backup, for ``cryptsetup luksHeaderRestore``."""
        head, body = key_backup_file.read(path)
        _same(head, replace(context, purpose=HEADER))
        return key_backup_file.unseal(head, body, self._custody.unwrap(head.wrapped, head.context))

    def digest(self, head: Head) -> str:
        """Return the SHA-256 of a key backup, regardless of the line ending of its first line."""
        stored, body = key_backup_file.read(head.path)
        return hashlib.sha256(stored.line() + body).hexdigest()

    def set_aside(self, head: Head) -> Path:
        """Rename a key backup to a hidden name that no command reads, and return the new path."""
        path = head.path.with_name(f".unused-{self.digest(head)[:8]}-{head.path.name}")
        with reported(head.path):
            head.path.rename(path)
            atomic_write.sync_folder(path.parent)
        return path

    def forget_before(self, context: KeyContext, epoch: int, only: str = "") -> None:
        """Delete key backups older than *epoch*, since an old header and an old key undo a
        rotation.

        Backups of a kind are deleted only if one with that epoch or a newer one exists, so the last
        one always remains.

        :param only: ``recovery`` or ``header``, to delete one kind. Each kind counts its own
            epochs.
        """
        for purpose in (only,) if only else (RECOVERY, HEADER):
            backups = self._heads(replace(context, purpose=str(purpose)))
            if backups and backups[0].epoch >= epoch:
                for head in backups:
                    if head.epoch < epoch:
                        _remove(head.path)

    def forget(self, context: KeyContext) -> None:
        """Delete all key backups of a volume, if it has any, as part of its crypto-erase."""
        for head in self._all(context):
            _remove(head.path)
        folder = self._volume_folder(context)
        if folder.exists():
            with self._locked(context):
                _sweep(folder)
            for path in folder.glob(".unused-*"):
                _remove(path)
            with suppress(OSError):
                folder.rmdir()

    def contexts(self, cluster: str) -> list[KeyContext]:
        """Return a `KeyContext`, with an empty purpose, for each volume of the cluster with a
        backup.
        """
        volume_contexts = set()
        for path in sorted(self._folder.glob("[!.]*/[!.]*/[!.]*")):
            context = key_backup_file.read_head(path).context
            folder = self._volume_folder(context)
            if path.parent != folder:
                raise RecordError(
                    f"key backup {path} belongs to the {context}: move it to {folder}"
                )
            if context.cluster == cluster:
                volume_contexts.add(replace(context, purpose=""))
        return sorted(volume_contexts, key=str)

    def rewrap(self, context: KeyContext) -> int:
        """Rewrap a volume's key backups that are not under the current wrapping key; return how
        many.

        Each file is replaced atomically, so an interrupted call can be repeated.
        """
        changed = 0
        for head in self._all(context):
            if self._custody.is_current(head.wrapped):
                continue
            wrapped = self._custody.rotate(head.wrapped, head.context)
            self._prove(wrapped, head)
            with self._locked(context), reported(head.path):
                stored, body = key_backup_file.read(head.path)
                if stored != head:
                    raise RecordError(
                        f"key backup {head.path} changed during the rewrap: run it again when no "
                        "other run is changing keys"
                    )
                atomic_write.write(head.path, replace(head, wrapped=wrapped).line() + body)
            changed += 1
        return changed

    def _prove(self, wrapped: WrappedKey, head: Head) -> None:
        """Raise `CustodyError` unless the rewrapped key unwraps to the same key as the backup's."""
        # An operator who rewraps to other recipients only cannot unwrap the result.
        with suppress(WrappedForOthers):
            keys = [self._custody.unwrap(item, head.context) for item in (wrapped, head.wrapped)]
            if keys[0] != keys[1]:
                raise CustodyError(
                    f"rewrapping the {head.context} produced a different key, so {head.path} was "
                    "left unchanged: check the custody settings and the key service, and keep "
                    "the old wrapping key"
                )

    def is_current(self, context: KeyContext) -> bool:
        """Return whether all of a volume's backups use the current wrapping key. Contacts no
        service.
        """
        return all(self._custody.is_current(head.wrapped) for head in self._all(context))

    def _all(self, context: KeyContext) -> Iterator[Head]:
        """Yield a volume's recovery key backups, and only then read and yield its header
        backups.
        """
        yield from self.recoveries(context)
        yield from self.headers(context)

    def _volume_folder(self, context: KeyContext) -> Path:
        for part in (context.host, context.volume):
            if not _SAFE.fullmatch(part):
                raise RecordError(
                    f"{part!r} is not a valid name for a folder of key backups: use the host's "
                    "common_hostname and the volume's name in volumes_layout"
                )
        return self._folder / context.host / context.volume

    def _heads(self, context: KeyContext) -> list[Head]:
        """Return the metadata of a volume's backups of one kind (the context's purpose), newest
        first.
        """
        folder = self._volume_folder(context)
        paths: list[Path] = []
        with reported(folder), suppress(FileNotFoundError):
            paths = [path for path in folder.iterdir() if not path.name.startswith(".")]
        backups = []
        for path in paths:
            match = key_backup_file.NAME.fullmatch(path.name)
            if not match:
                raise key_backup_file.damaged(path)
            if match[1] == context.purpose:
                head = key_backup_file.read_head(path)
                _same(head, context)
                backups.append(head)
        return sorted(backups, key=lambda head: head.epoch, reverse=True)

    def _refuse_older(self, context: KeyContext, epoch: int) -> None:
        found = self._heads(context)
        if found and epoch < found[0].epoch:
            raise RecordError(
                f"epoch {epoch} of the {context} is older than {found[0].path}: the key backups or "
                "the LUKS header were restored from an older copy; get the newest key backups from "
                "version control, then run deploys/rotate_volume_keys.py (strongbox help "
                "volume-keys)"
            )

    def _put(self, head: Head, content: bytes, announce: Announce | None) -> Head:
        key_backup_file.check(head)
        if announce:
            announce(head, hashlib.sha256(content).hexdigest())
        path = self._volume_folder(head.context) / head.file_name
        with reported(path):
            _make_folders(path.parent)
        with self._locked(head.context), reported(path):
            self._refuse_older(head.context, head.epoch)
            _sweep(path.parent)
            atomic_write.write(path, content)
        return replace(head, path=path)

    @contextmanager
    def _locked(self, context: KeyContext) -> Iterator[None]:
        """Lock a volume's backup folder against other processes.

        Code that holds the lock must not wait for a prompt or a key service.
        """
        folder = self._volume_folder(context)
        with ExitStack() as stack:
            with reported(folder):
                stack.enter_context(atomic_write.locked(folder))
            yield


def _remove(path: Path) -> None:
    with reported(path):
        path.unlink(missing_ok=True)
        atomic_write.sync_folder(path.parent)


def _sweep(folder: Path) -> None:
    """Delete temporary files that a killed run left behind. The folder must be locked."""
    for pattern in (f".{RECOVERY}-*", f".{HEADER}-*"):
        for path in folder.glob(pattern):
            path.unlink(missing_ok=True)


def _same(head: Head, context: KeyContext) -> None:
    if head.context != context:
        raise RecordError(
            f"key backup {head.path} belongs to the {head.context}, not to the {context}: move it "
            "away and restore the right one from version control or a backup"
        )


def _make_folders(folder: Path) -> None:
    """Create a folder and its missing parents with mode 0700, and sync them to disk."""
    missing = [item for item in (folder, *folder.parents) if not item.exists()]
    for item in reversed(missing):
        item.mkdir(mode=0o700, exist_ok=True)
        atomic_write.sync_folder(item.parent)
