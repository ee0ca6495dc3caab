"""Files with secrets: made for their owner only, and not read when everyone can."""

from __future__ import annotations

import os
from pathlib import Path

from strongbox_messages.errors import SettingsError
from strongbox_messages.text import decode

_HAS_MODES = os.name == "posix"  # Windows says of each file that everyone can read it
_LONGEST = 64 * 1024  # bytes; more is the wrong file


def read(path: Path, what: str) -> str:
    """Its text, of which only ASCII counts.

    :raises SettingsError: when it cannot be read, or others can read it.
    """
    try:
        with path.open("rb") as file:
            mode = os.fstat(file.fileno()).st_mode
            data = file.read(_LONGEST + 1)
    except OSError as error:
        raise SettingsError(
            f"{what} {path}: {error.strerror}: make the file readable for this process, or "
            "correct its path in the settings"
        ) from None
    if _HAS_MODES and mode & 0o007:
        raise SettingsError(f"{what} {path} is world-readable: run chmod o= {path}")
    if len(data) > _LONGEST:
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
