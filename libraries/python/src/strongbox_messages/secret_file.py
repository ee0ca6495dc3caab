"""Writes secret files for their owner only, and refuses to read world-readable ones."""

from __future__ import annotations

import os
from pathlib import Path

from strongbox_messages.errors import SettingsError
from strongbox_messages.text import decode

_HAS_MODES = os.name == "posix"  # Windows reports every file as world-readable
_MAX_BYTES = 64 * 1024  # bytes; a larger file is the wrong one


def read(path: Path, what: str) -> str:
    """Return the file's text; only its ASCII characters matter.

    :raises SettingsError: when it cannot be read, or is world-readable.
    """
    try:
        with path.open("rb") as file:
            mode = os.fstat(file.fileno()).st_mode
            data = file.read(_MAX_BYTES + 1)
    except OSError as error:
        raise SettingsError(
            f"{what} {path}: {error.strerror}: make the file readable for this process, or "
            "correct its path in the settings"
        ) from None
    if _HAS_MODES and mode & 0o007:
        raise SettingsError(f"{what} {path} is world-readable: run chmod o= {path}")
    if len(data) > _MAX_BYTES:
        raise SettingsError(f"{what} {path} is too large for a key or token file: check the path")
    try:
        return decode(data, "replace")
    except ValueError as error:
        raise SettingsError(f"{what} {path} {error}") from None


def create(path: Path, data: bytes) -> None:
    """
    :raises OSError: when the file exists or cannot be written.
    """
    descriptor = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600)
    with os.fdopen(descriptor, "wb") as file:
        file.write(data)
