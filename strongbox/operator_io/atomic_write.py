"""Writes files atomically, and locks folders, on the operator's machine."""

from __future__ import annotations

import fcntl
import os
import secrets
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from strongbox.operator_io.confirmation import confirm_before_change


def write_atomically(path: Path, data: bytes, mode: int = 0o600) -> None:
    """Create or replace a file atomically, and sync it to disk.

    A killed process leaves the old file, and perhaps a temporary ``.NAME.…`` beside it.
    """
    with _synced_temp_file(path, data, mode) as temporary:
        temporary.replace(path)
    sync_folder(path.parent)


def create_atomically(path: Path, data: bytes, mode: int = 0o600) -> None:
    """Create a file atomically and sync it to disk, but never replace an existing one.

    :raises FileExistsError: if the path exists.
    """
    with _synced_temp_file(path, data, mode) as temporary:
        # A link, unlike a rename, never replaces an existing file.
        os.link(temporary, path)
    sync_folder(path.parent)


@contextmanager
def _synced_temp_file(path: Path, data: bytes, mode: int) -> Iterator[Path]:
    confirm_before_change()
    temporary = path.with_name(f".{path.name}.{secrets.token_hex(8)}")
    try:
        descriptor = os.open(temporary, os.O_WRONLY | os.O_CREAT | os.O_EXCL | os.O_CLOEXEC, mode)
        with os.fdopen(descriptor, "wb") as file:
            os.fchmod(descriptor, mode)
            file.write(data)
            file.flush()
            os.fsync(descriptor)
        yield temporary
    finally:
        temporary.unlink(missing_ok=True)


def sync_folder(folder: Path) -> None:
    """Sync a folder, so that new, renamed and removed entries survive a power cut."""
    descriptor = os.open(folder, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
    try:
        os.fsync(descriptor)
    finally:
        os.close(descriptor)


@contextmanager
def lock_folder(folder: Path, busy: Exception | None = None) -> Iterator[None]:
    """Hold an exclusive lock on a folder against other processes.

    :param busy: raised if another process has the lock; without it, this waits.
    """
    descriptor = os.open(folder, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
    try:
        try:
            fcntl.flock(descriptor, fcntl.LOCK_EX | (fcntl.LOCK_NB if busy else 0))
        except BlockingIOError as error:
            raise busy or error from None
        yield
    finally:
        # Explicitly, as gevent, under which pyinfra runs, closes a folder's descriptor later.
        fcntl.flock(descriptor, fcntl.LOCK_UN)
        os.close(descriptor)
