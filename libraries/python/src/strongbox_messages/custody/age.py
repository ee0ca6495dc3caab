"""The key provider ``age``: writers have recipients, readers an identity. It needs no service."""

from __future__ import annotations

import hashlib
import os
from collections.abc import Mapping, Sequence
from pathlib import Path

import pyrage
from pyrage import x25519

from strongbox_messages import secret_file
from strongbox_messages.custody import age_file
from strongbox_messages.custody.protocol import DamagedError, DataKey, WrongIdentityError
from strongbox_messages.errors import SettingsError
from strongbox_messages.session import DATA_KEY
from strongbox_messages.session_header import SessionHeader


class Age:
    """Wraps data keys to age recipients, and unwraps them with identities.

    :param recipients: key id -> ``age1…``, for writers.
    :param identity_file: lines with ``AGE-SECRET-KEY-1…``, for readers.
    :raises SettingsError: for an invalid recipient or identity.
    """

    def __init__(
        self, recipients: Mapping[str, Sequence[str]], identity_file: Path | None = None
    ) -> None:
        self._recipients = {key_id: _recipients(key_id, of) for key_id, of in recipients.items()}
        self._versions = {key_id: version(of) for key_id, of in recipients.items()}
        self._identities = _identities(identity_file) if identity_file else []

    def new_key(self, key_id: str, domain: str, topic: str) -> DataKey:
        key = os.urandom(DATA_KEY)
        sealed = pyrage.encrypt(key, self._recipients[key_id])
        return DataKey(key, self._versions[key_id], sealed)

    def unwrap(self, header: SessionHeader) -> bytes:
        what = f"age key {header.key_id} ({header.key_version})"
        try:
            if age_file.is_well_formed(header.wrapped):
                return bytes(pyrage.decrypt(header.wrapped, self._identities))
        except pyrage.DecryptError as error:
            # Only this text distinguishes a wrong identity from a damaged file.
            if str(error) == "No matching keys found":
                raise WrongIdentityError(
                    f"{what}: no identity matches the recipients of the data key: add the "
                    "identity of one of them to strongbox.age.identity.file and restart"
                ) from None
        raise DamagedError(
            f"{what}: the wrapped data key is damaged, so the record cannot be decrypted: have "
            "its producer send it again"
        )


def version(recipients: Sequence[str]) -> str:
    """Return a hash of the set of recipients, regardless of order and duplicates."""
    return hashlib.sha256("\n".join(sorted(set(recipients))).encode()).hexdigest()[:16]


def _recipients(key_id: str, texts: Sequence[str]) -> list[x25519.Recipient]:
    try:
        return [x25519.Recipient.from_str(text) for text in texts]
    except pyrage.RecipientError:
        raise SettingsError(
            f"strongbox.age.recipients.{key_id} contains an invalid age recipient: copy each "
            "public key (age1…) again"
        ) from None


def _identities(path: Path) -> list[x25519.Identity]:
    lines = secret_file.read(path, "age identity").split("\n")
    try:
        found = [x25519.Identity.from_str(line) for line in lines if line and line[0] != "#"]
    except pyrage.IdentityError:
        found = []
    if not found:
        raise SettingsError(
            f"age identity {path} is not valid: it must contain only AGE-SECRET-KEY-1… lines and "
            "comments (#)"
        )
    return found


def create_identity(path: Path) -> str:
    """Write a new identity that only its owner can read, and return its recipient.

    :raises OSError: when the file exists or cannot be written.
    """
    identity = x25519.Identity.generate()
    recipient = str(identity.to_public())
    secret_file.create(path, f"# public key: {recipient}\n{identity}\n".encode())
    return recipient
