"""Stores each volume's key backups: its wrapped recovery key and its encrypted LUKS headers.

The files are ``<folder>/<host>/<volume>/recovery-<epoch>.json`` and ``header-<epoch>.sealed``, on
the operator's machine. The epoch counts key rotations, and never decreases. The files are useless
without the wrapping key, so they are safe to commit.
"""

from __future__ import annotations

import hashlib
import re
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import replace
from pathlib import Path

from strongbox.custody import header_backup_list, key_backup_file
from strongbox.custody.header_backup_list import HeaderBackupList
from strongbox.custody.key_backup_file import (
    HEADER,
    RECOVERY,
    KeyBackupError,
    KeyBackupMetadata,
    translate_backup_os_errors,
)
from strongbox.custody.protocol import (
    Custody,
    CustodyError,
    KeyContext,
    WrappedForOthers,
    WrappedKey,
)
from strongbox.operator_io import atomic_write
from strongbox.operator_io.limited_read import read_file
from strongbox.operator_io.links import refuse_links

_SAFE = re.compile(r"[A-Za-z0-9][A-Za-z0-9._-]*")


#: A callback that receives a new backup and its `KeyBackupStore.backup_sha256` before the file is
#: written.
Announce = Callable[[KeyBackupMetadata, str], None]


class KeyBackupStore:
    """The folder of wrapped recovery keys and encrypted LUKS header backups.

    Every method raises `KeyBackupError` if a file is damaged, belongs to another volume or cannot
    be written. The `purpose` of a context argument is ignored: each kind of backup has its own.

    :param folder: custody_records_dir. It is created with the first backup.
    :param trust_folder: the cluster's trust anchor, which lists the authentic header backups.
    """

    def __init__(self, folder: str | Path, custody: Custody, trust_folder: str | Path = "") -> None:
        self._folder = Path(folder)
        self._custody = custody
        self._trust_folder = trust_folder

    def get_header_list(self, context: KeyContext) -> HeaderBackupList:
        """Return the trust anchor's list of a volume's header backups."""
        if not self._trust_folder:
            return HeaderBackupList(None)
        host, volume = self._volume_folder(context).parts[-2:]
        folder = Path(self._trust_folder, header_backup_list.FOLDER, host)
        return HeaderBackupList(folder / f"{volume}.txt")

    def save_recovery_key(
        self,
        context: KeyContext,
        uuid: str,
        epoch: int,
        key: bytes,
        announce: Announce | None = None,
    ) -> KeyBackupMetadata:
        """Wrap a recovery key and save it. The file is synced to disk when this returns.

        :param key: the exact LUKS passphrase (`RecoveryKey.passphrase`).
        """
        context = replace(context, purpose=RECOVERY)
        self._check_epoch_not_older(context, epoch)
        metadata = KeyBackupMetadata(context, uuid, epoch, self._custody.wrap(key, context))
        return self._write_backup(metadata, metadata.to_json_line(), announce)

    def list_recovery_keys(self, context: KeyContext) -> list[KeyBackupMetadata]:
        """Return the metadata of a volume's recovery key backups, newest first."""
        return self._list_backups(replace(context, purpose=RECOVERY))

    def save_header_backup(
        self,
        context: KeyContext,
        uuid: str,
        epoch: int,
        header: bytes,
        announce: Announce | None = None,
    ) -> KeyBackupMetadata:
        """Encrypt a LUKS header and save it. The file is synced to disk when this returns.

        :param header: the output of ``cryptsetup luksHeaderBackup``.
        """
        context = replace(context, purpose=HEADER)
        self._check_epoch_not_older(context, epoch)
        key, wrapped = self._custody.new_key(context)
        metadata, content = key_backup_file.encrypt_header_backup(
            header, key, KeyBackupMetadata(context, uuid, epoch, wrapped)
        )
        return self._write_backup(metadata, content, announce)

    def list_header_backups(self, context: KeyContext) -> list[KeyBackupMetadata]:
        """Return the metadata of a volume's LUKS header backups, newest first."""
        return self._list_backups(replace(context, purpose=HEADER))

    def decrypt_header(self, context: KeyContext, path: Path) -> bytes:
        """Return the decrypted LUKS header of a backup, for ``cryptsetup luksHeaderRestore``."""
        metadata, body = key_backup_file.read_key_backup(path)
        _check_backup_belongs_to_volume(metadata, replace(context, purpose=HEADER))
        return key_backup_file.decrypt_header_backup(
            metadata, body, self._custody.unwrap(metadata.wrapped, metadata.context)
        )

    def backup_sha256(self, head: KeyBackupMetadata) -> str:
        """Return the SHA-256 of a key backup, regardless of the line ending of its first line."""
        stored, body = key_backup_file.read_key_backup(head.path)
        return hashlib.sha256(stored.to_json_line() + body).hexdigest()

    def hide_unused_backup(self, head: KeyBackupMetadata) -> Path:
        """Rename a key backup to a hidden name, so that it is not used, and return the new path."""
        path = self._get_hidden_path(head)
        with translate_backup_os_errors(head.path):
            head.path.rename(path)
            atomic_write.sync_folder(path.parent)
        return path

    def copy_backups_aside(self, context: KeyContext) -> list[Path]:
        """Copy a volume's key backups to hidden names, which only an erasure deletes."""
        paths = []
        for metadata in self._iter_backups(context):
            paths.append(self._get_hidden_path(metadata))
            with translate_backup_os_errors(metadata.path):
                atomic_write.write_atomically(paths[-1], read_file(metadata.path))
        return paths

    def _get_hidden_path(self, metadata: KeyBackupMetadata) -> Path:
        return metadata.path.with_name(
            f".unused-{self.backup_sha256(metadata)[:8]}-{metadata.path.name}"
        )

    def list_hidden_backups(self, context: KeyContext) -> list[Path]:
        """Return the volume's backups that were set aside."""
        return sorted(self._volume_folder(context).glob(".unused-*"))

    def list_hidden_epochs(self, context: KeyContext, kind: str = "*") -> list[int]:
        """Return the epochs in the names of the volume's backups that were set aside.

        :param kind: only those whose file name began with this word.
        """
        paths = self._volume_folder(context).glob(f".unused-*-{kind}-*")
        epochs = (path.stem.rpartition("-")[2] for path in paths)
        return [int(epoch) for epoch in epochs if epoch.isdecimal()]

    def delete_before_epoch(self, context: KeyContext, epoch: int, only: str = "") -> None:
        """Delete the key backups from before key rotation number *epoch*, as an old LUKS header and
        its old key would still open the volume.

        Recovery keys and headers are numbered separately. Those of either kind are deleted only if
        one numbered *epoch* or higher exists, so the last one always remains.

        :param only: ``recovery`` or ``header``, to delete only that kind.
        """
        purposes = (only,) if only else (RECOVERY, HEADER)
        for purpose in purposes:
            backups = self._list_backups(replace(context, purpose=str(purpose)))
            if backups and backups[0].epoch >= epoch:
                for metadata in backups:
                    if metadata.epoch < epoch:
                        _delete_and_sync(metadata.path)

    def delete_volume_backups(self, context: KeyContext) -> None:
        """Delete all key backups of a volume, if it has any, as part of its crypto-erase."""
        for metadata in self._iter_backups(context):
            _delete_and_sync(metadata.path)
        folder = self._volume_folder(context)
        if folder.exists():
            with self._lock_volume_folder(context):
                _delete_partial_files(folder)
            for path in self.list_hidden_backups(context):
                _delete_and_sync(path)
            with suppress(OSError):
                folder.rmdir()

    def list_backed_up_volumes(self, cluster: str) -> list[KeyContext]:
        """Return the cluster's volumes that have a key backup, each as a `KeyContext` with only
        cluster, host and volume set.
        """
        volume_contexts = set()
        for path in sorted(self._folder.glob("[!.]*/[!.]*/[!.]*")):
            context = key_backup_file.read_backup_metadata(path).context
            folder = self._volume_folder(context)
            if path.parent != folder:
                raise KeyBackupError(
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
        for metadata in self._iter_backups(context):
            if not self._custody.needs_rewrap(metadata.wrapped, metadata.context):
                continue
            wrapped = self._custody.rotate(metadata.wrapped, metadata.context)
            self._verify_rewrapped_key(wrapped, metadata)
            with self._lock_volume_folder(context), translate_backup_os_errors(metadata.path):
                stored, body = key_backup_file.read_key_backup(metadata.path)
                if stored != metadata:
                    raise KeyBackupError(
                        f"key backup {metadata.path} changed during the rewrap: run it again "
                        "when no other run is changing keys"
                    )
                atomic_write.write_atomically(
                    metadata.path, replace(metadata, wrapped=wrapped).to_json_line() + body
                )
            changed += 1
        return changed

    def _verify_rewrapped_key(self, wrapped: WrappedKey, metadata: KeyBackupMetadata) -> None:
        """Raise `CustodyError` unless the rewrapped key unwraps to the same key as the backup's."""
        # An operator who rewraps to other recipients only cannot unwrap the result.
        with suppress(WrappedForOthers):
            keys = [
                self._custody.unwrap(item, metadata.context) for item in (wrapped, metadata.wrapped)
            ]
            if keys[0] != keys[1]:
                raise CustodyError(
                    f"rewrapping the {metadata.context} produced a different key, so "
                    f"{metadata.path} was left unchanged: check the custody settings and the key "
                    "service, and keep the old wrapping key"
                )

    def is_current(self, context: KeyContext) -> bool:
        """Return whether all of a volume's backups use the current wrapping key. Contacts no
        service.
        """
        return all(
            self._custody.is_current(metadata.wrapped) for metadata in self._iter_backups(context)
        )

    def _iter_backups(self, context: KeyContext) -> Iterator[KeyBackupMetadata]:
        """Yield a volume's recovery key backups, and only then read and yield its header
        backups.
        """
        yield from self.list_recovery_keys(context)
        yield from self.list_header_backups(context)

    def _volume_folder(self, context: KeyContext) -> Path:
        for part in (context.host, context.volume):
            if not _SAFE.fullmatch(part):
                raise KeyBackupError(
                    f"{part!r} is not a valid name for a folder of key backups: use the host's "
                    "common_hostname and the volume's name in volumes_layout"
                )
        folder = self._folder / context.host / context.volume
        refuse_links(self._folder, folder, KeyBackupError)
        return folder

    def _list_backups(self, context: KeyContext) -> list[KeyBackupMetadata]:
        """Return the metadata of a volume's recovery key or LUKS header backups, as
        ``context.purpose`` selects, newest first.
        """
        folder = self._volume_folder(context)
        paths: list[Path] = []
        with translate_backup_os_errors(folder), suppress(FileNotFoundError):
            paths = [path for path in folder.iterdir() if not path.name.startswith(".")]
        backups = []
        for path in paths:
            match = key_backup_file.NAME.fullmatch(path.name)
            if not match:
                raise key_backup_file.damaged_backup_error(path)
            if match[1] == context.purpose:
                metadata = key_backup_file.read_backup_metadata(path)
                _check_backup_belongs_to_volume(metadata, context)
                backups.append(metadata)
        return sorted(backups, key=lambda metadata: metadata.epoch, reverse=True)

    def _check_epoch_not_older(self, context: KeyContext, epoch: int) -> None:
        found = self._list_backups(context)
        if found and epoch < found[0].epoch:
            raise KeyBackupError(
                f"epoch {epoch} of the {context} is older than {found[0].path}: the key backups "
                "or the LUKS header were restored from an older copy; get the newest key backups "
                "from version control, then run `strongbox run rotate-volume-keys` (strongbox "
                "help volume-keys)"
            )

    def _write_backup(
        self, metadata: KeyBackupMetadata, content: bytes, announce: Announce | None
    ) -> KeyBackupMetadata:
        key_backup_file.check_backup_metadata(metadata)
        if announce:
            announce(metadata, hashlib.sha256(content).hexdigest())
        path = self._volume_folder(metadata.context) / metadata.file_name
        with translate_backup_os_errors(path):
            _make_folders(path.parent)
        with self._lock_volume_folder(metadata.context), translate_backup_os_errors(path):
            self._check_epoch_not_older(metadata.context, metadata.epoch)
            _delete_partial_files(path.parent)
            atomic_write.write_atomically(path, content)
        return replace(metadata, path=path)

    @contextmanager
    def _lock_volume_folder(self, context: KeyContext) -> Iterator[None]:
        """Lock a volume's backup folder against other processes.

        Code that holds the lock must not wait for a prompt or a key service.
        """
        folder = self._volume_folder(context)
        with ExitStack() as stack:
            with translate_backup_os_errors(folder):
                stack.enter_context(atomic_write.lock_folder(folder))
            yield


def _delete_and_sync(path: Path) -> None:
    with translate_backup_os_errors(path):
        path.unlink(missing_ok=True)
        atomic_write.sync_folder(path.parent)


def _delete_partial_files(folder: Path) -> None:
    """Delete temporary files that a killed run left behind. The folder must be locked."""
    for pattern in (f".{RECOVERY}-*", f".{HEADER}-*"):
        for path in folder.glob(pattern):
            path.unlink(missing_ok=True)


def _check_backup_belongs_to_volume(metadata: KeyBackupMetadata, context: KeyContext) -> None:
    if metadata.context != context:
        raise KeyBackupError(
            f"key backup {metadata.path} belongs to the {metadata.context}, not to the "
            f"{context}: move it away and restore the right one from version control or a backup"
        )


def _make_folders(folder: Path) -> None:
    """Create a folder and its missing parents with mode 0700, and sync them to disk."""
    missing = [item for item in (folder, *folder.parents) if not item.exists()]
    for item in reversed(missing):
        item.mkdir(mode=0o700, exist_ok=True)
        atomic_write.sync_folder(item.parent)
