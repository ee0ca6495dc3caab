"""Reads, writes and validates the two key backup file formats: recovery keys and LUKS headers.

``recovery-EPOCH.json`` is one JSON object. ``header-EPOCH.sealed`` has such an object as its first
line, followed by the volume's LUKS header, compressed (zlib) and then encrypted with AES-256-GCM.
Both objects have ``format``, ``context``, ``uuid``, ``epoch`` and a wrapped key's three fields; a
header backup's also has ``nonce`` (base64) and ``sha256`` (of the header). A header backup
authenticates all fields except the wrapped key, so that its key can be rewrapped in place.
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

from strongbox.custody.protocol import CustodyError, KeyContext, WrappedKey
from strongbox.operator_io.errors import OperatorError

FORMAT = 1
RECOVERY, HEADER = "recovery", "header"
NAME = re.compile(r"(recovery|header)-[1-9][0-9]{0,8}\.(json|sealed)")
# bytes; a default LUKS2 header has 16 MiB, at most 4 MiB of it metadata
LONGEST_HEADER = 64 * 1024 * 1024
_LONGEST_HEAD = 128 * 1024
_LONGEST_FILE = LONGEST_HEADER + 1024 * 1024
_AES_KEY = 32
_UUID = re.compile(r"[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}")


class KeyBackupError(OperatorError):
    """A key backup cannot be read or written. The one-line message names the file and the fix."""


@contextmanager
def translate_backup_os_errors(path: Path) -> Iterator[None]:
    """Re-raise an OSError as a `KeyBackupError` that names the key backup or its folder."""
    try:
        yield
    except OSError as error:
        raise KeyBackupError(
            f"key backup {path}: {error.strerror}: check that path, its permissions and the free "
            "space in custody_records_dir"
        ) from None


@dataclass(frozen=True)
class KeyBackupMetadata:
    """The first line of a key backup file: its context, LUKS UUID, epoch and wrapped key.

    :param uuid: the UUID of the volume's LUKS header.
    :param epoch: counts key changes, from 1.
    :param nonce: like `sha256` (hex), set only for a header backup.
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

    def to_json_line(self) -> bytes:
        return json.dumps(self._authenticated_fields() | self.wrapped.as_dict()).encode() + b"\n"

    def associated_data(self) -> bytes:
        """Return the metadata that AES-GCM authenticates along with the encrypted LUKS header."""
        return json.dumps(self._authenticated_fields(), sort_keys=True).encode()

    def _authenticated_fields(self) -> dict[str, Any]:
        head = {
            "format": FORMAT,
            "context": self.context.as_dict(),
            "uuid": self.uuid,
            "epoch": self.epoch,
        }
        if self.context.purpose == HEADER:
            head |= {"nonce": base64.b64encode(self.nonce).decode(), "sha256": self.sha256}
        return head


def check_backup_metadata(head: KeyBackupMetadata) -> None:
    """Raise `KeyBackupError` if a key backup's epoch (key rotation counter) or LUKS UUID is
    invalid.
    """
    if head.epoch < 1:
        raise KeyBackupError(
            f"epoch {head.epoch} of the {head.context}: epochs count from 1 (the epoch is the "
            "key's generation number), so its key backup was not written; this is a bug in "
            "strongbox: report it"
        )
    if not _UUID.fullmatch(head.uuid):
        raise KeyBackupError(
            f"{head.uuid!r} is not the UUID of a LUKS header ({head.context}), so its key backup "
            "was not written; this is a bug in strongbox: report it"
        )


def encrypt_header_backup(
    header: bytes, key: bytes, head: KeyBackupMetadata
) -> tuple[KeyBackupMetadata, bytes]:
    """Compress and encrypt a LUKS header; return the completed metadata and the file's content.

    :param key: a new key for this backup only. Its first 32 bytes are used.
    """
    if not 0 < len(header) <= LONGEST_HEADER:
        raise KeyBackupError(
            f"the header backup has {len(header)} bytes ({head.context}): it must not be empty or "
            f"larger than {LONGEST_HEADER >> 20} MiB. It was not saved: check the size of the "
            "header with `cryptsetup luksDump` on the host"
        )
    head = replace(head, nonce=os.urandom(12), sha256=hashlib.sha256(header).hexdigest())
    cipher = AESGCM(key[:_AES_KEY])
    body = cipher.encrypt(head.nonce, zlib.compress(header, 6), head.associated_data())
    return head, head.to_json_line() + body


def decrypt_header_backup(head: KeyBackupMetadata, body: bytes, key: bytes) -> bytes:
    """Return the LUKS header in a header backup; raise `KeyBackupError` if the backup was
    modified.
    """
    try:
        data = AESGCM(key[:_AES_KEY]).decrypt(head.nonce, body, head.associated_data())
        decompressor = zlib.decompressobj()
        header = decompressor.decompress(data, LONGEST_HEADER)
    except InvalidTag, ValueError, zlib.error:
        raise damaged_backup_error(head.path) from None
    if not decompressor.eof or hashlib.sha256(header).hexdigest() != head.sha256:
        raise damaged_backup_error(head.path)
    return header


def read_key_backup(path: Path, body_limit: int = _LONGEST_FILE) -> tuple[KeyBackupMetadata, bytes]:
    """Return a key backup file's validated metadata and the bytes that follow it.

    :param body_limit: the maximum number of bytes to read after the metadata.
    """
    with translate_backup_os_errors(path):
        descriptor = os.open(path, os.O_RDONLY | os.O_CLOEXEC | os.O_NOFOLLOW | os.O_NONBLOCK)
        with os.fdopen(descriptor, "rb") as file:
            line = file.readline(_LONGEST_HEAD)
            body = file.read(body_limit)
    try:
        metadata = replace(_parse_metadata(json.loads(line)), path=path)
        check_backup_metadata(metadata)
        if path.name != metadata.file_name or bool(body) != (metadata.context.purpose == HEADER):
            raise ValueError
    except ValueError, TypeError, KeyError, KeyBackupError, CustodyError, RecursionError:
        raise damaged_backup_error(path) from None
    return metadata, body


def read_backup_metadata(path: Path) -> KeyBackupMetadata:
    """Return a key backup file's metadata; raise `KeyBackupError` if it is unreadable or
    damaged.
    """
    return read_key_backup(path, 1)[0]


def _parse_metadata(data: Any) -> KeyBackupMetadata:
    context, epoch, uuid = KeyContext.from_dict(data["context"]), data["epoch"], data["uuid"]
    if data["format"] != FORMAT or type(epoch) is not int or not isinstance(uuid, str):
        raise ValueError
    metadata = KeyBackupMetadata(context, uuid, epoch, WrappedKey.from_dict(data))
    if context.purpose == RECOVERY:
        return metadata
    if context.purpose != HEADER:
        raise ValueError
    nonce = base64.b64decode(data["nonce"], validate=True)
    return replace(metadata, nonce=nonce, sha256=str(data["sha256"]))


def damaged_backup_error(path: Path) -> KeyBackupError:
    return KeyBackupError(
        f"key backup {path} is damaged or was not written by strongbox: restore it from version "
        "control or a backup, or move it away"
    )
