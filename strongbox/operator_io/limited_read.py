"""Reads a file on the operator's machine, up to a stated size."""

from __future__ import annotations

import os
from pathlib import Path

from strongbox.operator_io.errors import OperatorError

MIB = 1 << 20
#: For every file that has no limit of its own. docs/limitations.md lists them.
DEFAULT_LIMIT = 32 * MIB
#: For a report's files, which grow with the hosts and declarations.
REPORT_LIMIT = 256 * MIB


class FileTooLargeError(OperatorError, OSError):
    """A file exceeds its limit. Callers treat it like any other file that cannot be read."""

    strerror: str

    def __init__(self, path: Path, limit: int) -> None:
        size = f"{limit // MIB} MiB" if limit >= MIB else f"{limit // 1024} KiB"
        super().__init__(f"{path} is larger than {size}: check that it is the right file")
        self.strerror = f"it is larger than {size}"


def read_file(path: Path, limit: int = DEFAULT_LIMIT) -> bytes:
    """Return the content of a file or pipe.

    :raises OSError: as `open` does, or `FileTooLargeError` above *limit* bytes.
    """
    with path.open("rb") as file:
        if os.fstat(file.fileno()).st_size > limit:
            raise FileTooLargeError(path, limit)
        content = bytearray()
        while chunk := file.read(64 * 1024):  # a pipe or device has no size
            content += chunk
            if len(content) > limit:
                raise FileTooLargeError(path, limit)
    return bytes(content)
