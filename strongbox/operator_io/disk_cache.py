"""Keeps results that every run would compute again, such as compiled templates. Never secrets.

Some of them are code, so they are stored with the package's bytecode: whoever can change them can
change strongbox anyway. If that folder is read-only, nothing is stored.
"""

from __future__ import annotations

import hashlib
import marshal
import os
import sys
from collections.abc import Callable
from contextlib import suppress
from importlib.util import MAGIC_NUMBER, cache_from_source
from pathlib import Path
from typing import Any

_PACKAGE = Path(__file__).parents[1]
_FOLDER = Path(cache_from_source(str(_PACKAGE / "__init__.py"))).parent
_DIGEST_BYTES = 32


def load_or_compute[T](name: str, inputs: object, compute: Callable[[], T]) -> T:
    """Return the stored result if it is intact and from the same inputs, or else a new one.

    :param name: only the last result with this name is kept.
    :param inputs: everything that the result depends on. It is compared by its repr.
    :param compute: returns built-in types that `marshal` supports. None is not reused.
    """
    result: T | None = _load(name, inputs)
    if result is None:
        result = compute()
        _store(name, inputs, result)
    return result


def load_or_derive[T](name: str, compute: Callable[[], T]) -> T:
    """As `load_or_compute`, for a result that depends only on strongbox's own files.

    That saves imports. A change is noticed as for bytecode: by a file's time and size.
    """
    return load_or_compute(name, (_list_file_versions(), sys.flags.optimize), compute)


def _list_file_versions() -> list[tuple[str, int, int]]:
    versions = []
    for folder, subfolders, names in os.walk(_PACKAGE):
        subfolders[:] = [name for name in subfolders if name != "__pycache__"]
        for path in (f"{folder}/{name}" for name in names):
            with suppress(FileNotFoundError):  # such as an editor's lock, a link to nothing
                status = os.stat(path)  # noqa: PTH116
                versions.append((path, status.st_mtime_ns, status.st_size))
    return sorted(versions)


def _locate(name: str) -> Path:
    return _FOLDER / f"{hashlib.sha256(ascii(name).encode()).hexdigest()[:32]}.cache"


def _compute_digest(name: str, inputs: object, content: bytes) -> bytes:
    key = MAGIC_NUMBER + hashlib.sha256(ascii((name, inputs)).encode()).digest()
    return hashlib.sha256(key + content).digest()


def _load(name: str, inputs: object) -> Any:
    with suppress(OSError):
        stored = _locate(name).read_bytes()
        digest, content = stored[:_DIGEST_BYTES], stored[_DIGEST_BYTES:]
        if digest == _compute_digest(name, inputs, content):
            return marshal.loads(content)
    return None


def _store(name: str, inputs: object, result: Any) -> None:
    content = marshal.dumps(result)
    # The digest also reveals a write that was interrupted, or mixed with another process's.
    with suppress(OSError):
        _FOLDER.mkdir(0o755, exist_ok=True)
        flags = os.O_WRONLY | os.O_CREAT | os.O_TRUNC | os.O_NOFOLLOW
        with os.fdopen(os.open(_locate(name), flags, 0o644), "wb") as target:
            target.write(_compute_digest(name, inputs, content) + content)
