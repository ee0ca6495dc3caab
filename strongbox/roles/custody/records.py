"""What the operator keeps of each volume: its wrapped recovery key and sealed header backups.

``<folder>/<host>/<volume>/recovery-<epoch>.json`` and ``header-<epoch>.sealed``. Without custody
they open nothing, so they are safe to commit. Epochs never go down.
"""

from __future__ import annotations

import hashlib
import re
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import replace
from pathlib import Path

from strongbox.roles.common import files
from strongbox.roles.custody import record_file
from strongbox.roles.custody.protocol import (
    Custody,
    CustodyError,
    KeyContext,
    WrappedForOthers,
    WrappedKey,
)
from strongbox.roles.custody.record_file import HEADER, RECOVERY, Head, RecordError, reported

__all__ = ["Header", "RecordError", "Records", "Recovery"]

_SAFE = re.compile(r"[A-Za-z0-9][A-Za-z0-9._-]*")


#: Names that `Head` has for inventories and deploys of an earlier release.
Recovery = Header = Head
#: Is given a new record and its `Records.digest` before the file is written.
Announce = Callable[[Head, str], None]


class Records:
    """
    Every method raises `RecordError` when a file is damaged, foreign or cannot be written. The
    purpose of a context that is passed does not matter: each record has its own.

    :param folder: custody_records_dir; made when the first record is put.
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
        """Wraps a recovery key and keeps it; on the disk when this returns.

        :param key: exactly what LUKS has as its passphrase (`RecoveryKey.passphrase`).
        """
        context = replace(context, purpose=RECOVERY)
        self._refuse_older(context, epoch)
        head = Head(context, uuid, epoch, self._custody.wrap(key, context))
        return self._put(head, head.line(), announce)

    def recoveries(self, context: KeyContext) -> list[Head]:
        """Newest first."""
        return self._heads(replace(context, purpose=RECOVERY))

    def put_header(
        self,
        context: KeyContext,
        uuid: str,
        epoch: int,
        header: bytes,
        announce: Announce | None = None,
    ) -> Head:
        """Seals a header backup and keeps it; on the disk when this returns.

        :param header: as ``cryptsetup luksHeaderBackup`` writes it.
        """
        context = replace(context, purpose=HEADER)
        self._refuse_older(context, epoch)
        key, wrapped = self._custody.new_key(context)
        head, content = record_file.seal(header, key, Head(context, uuid, epoch, wrapped))
        return self._put(head, content, announce)

    def headers(self, context: KeyContext) -> list[Head]:
        """Newest first."""
        return self._heads(replace(context, purpose=HEADER))

    def open_header(self, context: KeyContext, path: Path) -> bytes:
        """The header backup in clear, as ``cryptsetup luksHeaderRestore`` takes it."""
        head, body = record_file.read(path)
        _same(head, replace(context, purpose=HEADER))
        return record_file.unseal(head, body, self._custody.unwrap(head.wrapped, head.context))

    def digest(self, head: Head) -> str:
        """Returns the SHA-256 of a record, whatever line ending its first line has."""
        present, body = record_file.read(head.path)
        return hashlib.sha256(present.line() + body).hexdigest()

    def set_aside(self, head: Head) -> Path:
        """Renames a record so that no command reads it, and returns its new path."""
        path = head.path.with_name(f".unused-{self.digest(head)[:8]}-{head.path.name}")
        with reported(head.path):
            head.path.rename(path)
            files.sync_folder(path.parent)
        return path

    def forget_before(self, context: KeyContext, epoch: int, only: str = "") -> None:
        """Removes records older than *epoch*: an old header with an old key undoes a rotation.

        Of each kind only when one of that epoch or a newer one is there: the last one never goes.

        :param only: ``recovery`` or ``header``, as each kind counts its own epochs.
        """
        for purpose in (only,) if only else (RECOVERY, HEADER):
            found = self._heads(replace(context, purpose=str(purpose)))
            if found and found[0].epoch >= epoch:
                for head in found:
                    if head.epoch < epoch:
                        _remove(head.path)

    def forget(self, context: KeyContext) -> None:
        """Removes all records of a volume, for its crypto-erase; does nothing without any."""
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
        """Of every volume of the cluster that has a record, with an empty purpose."""
        found = set()
        for path in sorted(self._folder.glob("[!.]*/[!.]*/[!.]*")):
            context = record_file.read_head(path).context
            folder = self._volume_folder(context)
            if path.parent != folder:
                raise RecordError(
                    f"key backup {path} belongs to the {context}: move it to {folder}"
                )
            if context.cluster == cluster:
                found.add(replace(context, purpose=""))
        return sorted(found, key=str)

    def rewrap(self, context: KeyContext) -> int:
        """Wraps what is not under the present recipients or KMS key anew; how many those were.

        Each file is replaced at once, so whenever this ends it can be run again.
        """
        changed = 0
        for head in self._all(context):
            if self._custody.is_current(head.wrapped):
                continue
            wrapped = self._custody.rotate(head.wrapped, head.context)
            self._prove(wrapped, head)
            with self._locked(context), reported(head.path):
                present, body = record_file.read(head.path)
                if present != head:
                    raise RecordError(
                        f"key backup {head.path} changed during the rewrap: run it again when no "
                        "other run is changing keys"
                    )
                files.write(head.path, replace(head, wrapped=wrapped).line() + body)
            changed += 1
        return changed

    def _prove(self, wrapped: WrappedKey, head: Head) -> None:
        """:raises CustodyError: unless it opens, to the key that the record has."""
        # Operators may hand over to recipients of whom they are none.
        with suppress(WrappedForOthers):
            keys = [self._custody.unwrap(item, head.context) for item in (wrapped, head.wrapped)]
            if keys[0] != keys[1]:
                raise CustodyError(
                    f"rewrapping the {head.context} produced a different key, so {head.path} was "
                    "left unchanged: check the custody settings and the key service, and keep "
                    "the old wrapping key"
                )

    def is_current(self, context: KeyContext) -> bool:
        """Whether `rewrap` would change nothing; asks nobody."""
        return all(self._custody.is_current(head.wrapped) for head in self._all(context))

    def _all(self, context: KeyContext) -> Iterator[Head]:
        """Looks at header backups only when the recovery keys are done with."""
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
        """Of one kind, newest first."""
        folder = self._volume_folder(context)
        paths: list[Path] = []
        with reported(folder), suppress(FileNotFoundError):
            paths = [path for path in folder.iterdir() if not path.name.startswith(".")]
        found = []
        for path in paths:
            match = record_file.NAME.fullmatch(path.name)
            if not match:
                raise record_file.damaged(path)
            if match[1] == context.purpose:
                head = record_file.read_head(path)
                _same(head, context)
                found.append(head)
        return sorted(found, key=lambda head: head.epoch, reverse=True)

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
        record_file.check(head)
        if announce:
            announce(head, hashlib.sha256(content).hexdigest())
        path = self._volume_folder(head.context) / head.file_name
        with reported(path):
            _make_folders(path.parent)
        with self._locked(head.context), reported(path):
            self._refuse_older(head.context, head.epoch)
            _sweep(path.parent)
            files.write(path, content)
        return replace(head, path=path)

    @contextmanager
    def _locked(self, context: KeyContext) -> Iterator[None]:
        """Against another process; nothing inside may wait for a person or a service."""
        folder = self._volume_folder(context)
        with ExitStack() as stack:
            with reported(folder):
                stack.enter_context(files.locked(folder))
            yield


def _remove(path: Path) -> None:
    with reported(path):
        path.unlink(missing_ok=True)
        files.sync_folder(path.parent)


def _sweep(folder: Path) -> None:
    """Removes what a killed run left half written; only while the folder is locked."""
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
    """Makes it and what is missing above, 0700, on the disk when this returns."""
    missing = [item for item in (folder, *folder.parents) if not item.exists()]
    for item in reversed(missing):
        item.mkdir(mode=0o700, exist_ok=True)
        files.sync_folder(item.parent)
