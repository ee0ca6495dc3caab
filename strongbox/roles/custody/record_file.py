"""The two kinds of record files: how they are written and read, and what makes one unusable.

``recovery-EPOCH.json`` is one JSON object. ``header-EPOCH.sealed`` begins with one as its first
line, and the rest is the volume's header, compressed (zlib) and then sealed with AES-256-GCM. Both
objects have ``format``, ``context``, ``uuid``, ``epoch`` and a wrapped key's three fields; that of
a sealed header also has ``nonce`` (base64) and ``sha256`` (of the header). All of them but the
wrapped key are authenticated in a sealed header, so its key can be wrapped anew in place.
"""

from __future__ import annotations

import base64
import hashlib
import json
import os
import re
import zlib
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any

from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers.aead import AESGCM

from strongbox.roles.common.errors import OperatorError
from strongbox.roles.custody.protocol import CustodyError, KeyContext, WrappedKey

FORMAT = 1
RECOVERY, HEADER = "recovery", "header"
NAME = re.compile(r"(recovery|header)-[1-9][0-9]{0,8}\.(json|sealed)")
LONGEST_HEADER = 64 * 1024 * 1024  # bytes; LUKS2 makes 16 MiB, and 4 MiB at most are metadata
_LONGEST_HEAD = 128 * 1024
_LONGEST_FILE = LONGEST_HEADER + 1024 * 1024
_AES_KEY = 32
_UUID = re.compile(r"[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}")


class RecordError(OperatorError):
    """A record that cannot be used or kept; one line with the file and what to do."""


@contextmanager
def reported(path: Path) -> Iterator[None]:
    """Has the system's errors name the record or folder."""
    try:
        yield
    except OSError as error:
        raise RecordError(
            f"key backup {path}: {error.strerror}: check that path, its permissions and the free "
            "space in custody_records_dir"
        ) from None


@dataclass(frozen=True)
class Head:
    """What a record says of itself.

    :param uuid: of the volume's LUKS header.
    :param epoch: counts key changes from 1.
    :param nonce: with `sha256` (hex), of a sealed header only.
    """

    context: KeyContext
    uuid: str
    epoch: int
    wrapped: WrappedKey
    nonce: bytes = b""
    sha256: str = ""
    path: Path = field(default=Path(), compare=False)

    @property
    def file_name(self) -> str:
        kind = self.context.purpose
        return f"{kind}-{self.epoch}.{'json' if kind == RECOVERY else 'sealed'}"

    def line(self) -> bytes:
        return json.dumps(self._authenticated() | self.wrapped.as_dict()).encode() + b"\n"

    def authenticated(self) -> bytes:
        """What AES-GCM protects beside the header itself."""
        return json.dumps(self._authenticated(), sort_keys=True).encode()

    def _authenticated(self) -> dict[str, Any]:
        head = {
            "format": FORMAT,
            "context": self.context.as_dict(),
            "uuid": self.uuid,
            "epoch": self.epoch,
        }
        if self.context.purpose == HEADER:
            head |= {"nonce": base64.b64encode(self.nonce).decode(), "sha256": self.sha256}
        return head


def check(head: Head) -> None:
    """:raises RecordError: for what no record may have."""
    if head.epoch < 1:
        raise RecordError(
            f"epoch {head.epoch} of the {head.context}: epochs count from 1 (the epoch is the "
            "key's generation number), so its key backup was not written; this is a bug in "
            "strongbox: report it"
        )
    if not _UUID.fullmatch(head.uuid):
        raise RecordError(
            f"{head.uuid!r} is not the UUID of a LUKS header ({head.context}), so its key backup "
            "was not written; this is a bug in strongbox: report it"
        )


def seal(header: bytes, key: bytes, head: Head) -> tuple[Head, bytes]:
    """A header backup as the content of its file, and the complete head of it.

    :param key: fresh for this one; its first 32 bytes are used.
    """
    if not 0 < len(header) <= LONGEST_HEADER:
        raise RecordError(
            f"the header backup has {len(header)} bytes ({head.context}): it must not be empty or "
            f"larger than {LONGEST_HEADER >> 20} MiB. It was not saved: check the size of the "
            "header with `cryptsetup luksDump` on the host"
        )
    head = replace(head, nonce=os.urandom(12), sha256=hashlib.sha256(header).hexdigest())
    cipher = AESGCM(key[:_AES_KEY])
    body = cipher.encrypt(head.nonce, zlib.compress(header, 6), head.authenticated())
    return head, head.line() + body


def unseal(head: Head, body: bytes, key: bytes) -> bytes:
    """:raises RecordError: when anything about it was changed."""
    try:
        data = AESGCM(key[:_AES_KEY]).decrypt(head.nonce, body, head.authenticated())
        expand = zlib.decompressobj()
        header = expand.decompress(data, LONGEST_HEADER)
    except (InvalidTag, ValueError, zlib.error):
        raise damaged(head.path) from None
    if not expand.eof or hashlib.sha256(header).hexdigest() != head.sha256:
        raise damaged(head.path)
    return header


def read(path: Path, body_limit: int = _LONGEST_FILE) -> tuple[Head, bytes]:
    """A record's head and what follows it.

    :param body_limit: bytes of the latter to read.
    """
    with reported(path):
        descriptor = os.open(path, os.O_RDONLY | os.O_CLOEXEC | os.O_NOFOLLOW | os.O_NONBLOCK)
        with os.fdopen(descriptor, "rb") as file:
            line = file.readline(_LONGEST_HEAD)
            body = file.read(body_limit)
    try:
        head = replace(_head(json.loads(line)), path=path)
        check(head)
        if path.name != head.file_name or bool(body) != (head.context.purpose == HEADER):
            raise ValueError
    except (ValueError, TypeError, KeyError, RecordError, CustodyError, RecursionError):
        raise damaged(path) from None
    return head, body


def read_head(path: Path) -> Head:
    """:raises RecordError: as `read`."""
    return read(path, 1)[0]


def _head(data: Any) -> Head:
    context, epoch, uuid = KeyContext.from_dict(data["context"]), data["epoch"], data["uuid"]
    if data["format"] != FORMAT or type(epoch) is not int or not isinstance(uuid, str):
        raise ValueError
    head = Head(context, uuid, epoch, WrappedKey.from_dict(data))
    if context.purpose == RECOVERY:
        return head
    if context.purpose != HEADER:
        raise ValueError
    nonce = base64.b64decode(data["nonce"], validate=True)
    return replace(head, nonce=nonce, sha256=str(data["sha256"]))


def damaged(path: Path) -> RecordError:
    return RecordError(
        f"key backup {path} is damaged or was not written by strongbox: restore it from version "
        "control or a backup, or move it away"
    )
