"""Creates and loads age identities (private keys) on the operator's machine, never printing them.

The file format is age-keygen's: ``AGE-SECRET-KEY-1…`` lines and ``#`` comments. If a file has
several identities, all are tried.
"""

from __future__ import annotations

import re
from collections.abc import Sequence
from pathlib import Path

from pyrage import IdentityError, x25519

from strongbox.custody.backend_base import read_secret_from_file_or_command
from strongbox.custody.protocol import CustodyError
from strongbox.operator_io import atomic_write
from strongbox.operator_io.secret_source import SecretSource
from strongbox.operator_io.text import strip_invisible

CREATE_IDENTITY_COMMAND = "strongbox custody init --identity FILE"
_IDENTITY = re.compile(r"AGE-SECRET-KEY-1[02-9AC-HJ-NP-Z]{58}")


class AgeIdentities:
    """Loaded age identities (private keys). The repr shows only their public keys."""

    def __init__(self, opened: Sequence[x25519.Identity]) -> None:
        self.opened = list(opened)

    @property
    def recipients(self) -> tuple[str, ...]:
        """The public keys of the identities."""
        return tuple(str(item.to_public()) for item in self.opened)

    def __repr__(self) -> str:
        return f"Identities({', '.join(self.recipients)})"


def load_age_identities(source: SecretSource) -> AgeIdentities:
    """Load the age identities from the configured file or command.

    :raises CustodyError: if none is configured, other users can read the file, or the content is
        not an age identity.
    """
    if not (source.file or source.command):
        raise CustodyError(
            "no age identity to unwrap keys with: set custody_identity_file or "
            "custody_identity_command"
        )
    text = read_secret_from_file_or_command(
        "age identity", source.file, source.command, errors="replace"
    )
    lines = [strip_invisible(line) for line in text.splitlines()]
    key_lines = [line for line in lines if line and not line.startswith("#")]
    if not key_lines:
        raise CustodyError(
            f"age identity from {source} is empty: check custody_identity_file or "
            "custody_identity_command"
        )
    if any(line.startswith("AGE-SECRET-KEY-PQ-") for line in key_lines):
        raise CustodyError(
            f"age identity from {source} is post-quantum, which is not supported: create another "
            f"with `{CREATE_IDENTITY_COMMAND}` or `age-keygen -pq=false`"
        )
    if not all(_IDENTITY.fullmatch(line) for line in key_lines):
        raise CustodyError(
            f"age identity from {source} is not valid: it must contain only AGE-SECRET-KEY-1… "
            f"lines and comments (#) (`{CREATE_IDENTITY_COMMAND}` creates one)"
        )
    try:
        return AgeIdentities([x25519.Identity.from_str(line) for line in key_lines])
    except IdentityError:
        raise CustodyError(
            f"age identity from {source} is damaged: its checksum is wrong; restore it from a "
            "backup"
        ) from None


def create_age_identity(path: Path) -> str:
    """Write a new age identity to a file with mode 0600, and return its recipient (public key)."""
    identity = x25519.Identity.generate()
    recipient = str(identity.to_public())
    text = f"# public key: {recipient}\n{identity}\n"
    try:
        if not path.parent.exists():
            path.parent.mkdir(mode=0o700, parents=True)
        atomic_write.create_atomically(path, text.encode())
    except FileExistsError:
        raise CustodyError(
            f"{path} exists: an identity is never overwritten, because the keys wrapped for it "
            "would be lost; choose another file"
        ) from None
    except OSError as error:
        raise CustodyError(
            f"{path}: {error.strerror}; the age identity could not be written: choose a file in a "
            "writable directory"
        ) from None
    return recipient
