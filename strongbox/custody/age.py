"""Custody ``local``: wraps keys with age, so that any one of the recipients can unwrap them.

The encrypted payload is JSON, ``{"context": {…}, "key": base64}``. age has no associated data, so
the key's context is stored inside the payload and compared after decryption.
"""

from __future__ import annotations

import base64
import hashlib
import json
import re
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from threading import RLock
from typing import Annotated, Any, ClassVar, Self

import pyrage
from pydantic import AfterValidator, BeforeValidator, Field, WrapValidator, model_validator
from pyrage import x25519

from strongbox.compliance.crypto_assets import KeyAsset
from strongbox.compliance.cryptoperiods import DATES_SETTING
from strongbox.custody import age_identity, backend_support
from strongbox.custody.age_identity import AgeIdentities
from strongbox.custody.backend_base import CustodyBackendSettings
from strongbox.custody.key_inventory_entries import (
    FORMER_WRAPPING_KEY,
    InventoryKeyUse,
    make_age_key_entry,
)
from strongbox.custody.protocol import (
    Custody,
    CustodyError,
    KeyContext,
    WrappedForOthers,
    WrappedKey,
)
from strongbox.engine.settings import Names
from strongbox.operator_io.secret_source import SecretSource, parse_command_setting

SCHEME = "age"
_RECIPIENT = re.compile(r"age1[02-9ac-hj-np-z]{58}")
_HOLDER = re.compile(r"\w[\w .,'@()/+-]{0,63}")


def _validate_recipients(values: tuple[str, ...]) -> tuple[str, ...]:
    """Return the age recipients sorted and deduplicated; raise ValueError for an invalid one."""
    for number, value in enumerate(values, 1):
        if value.startswith("AGE-SECRET-KEY"):
            raise ValueError(
                "contains an age identity (a private key): list only recipients, which are public "
                "and start with age1"
            )
        if value.startswith("age1pq1"):
            raise ValueError(
                "contains a post-quantum recipient, which is not supported: create another "
                f"identity with `{age_identity.CREATE_IDENTITY_COMMAND}` or `age-keygen -pq=false`"
            )
        if not _RECIPIENT.fullmatch(value):
            raise ValueError(
                f"must be age recipients (age1 and 58 more characters), but entry {number} is not: "
                "copy it from the `# public key:` line of its identity file, or create one with "
                f"`{age_identity.CREATE_IDENTITY_COMMAND}`"
            )
    return tuple(sorted(set(values)))


def compute_recipients_digest(recipients: Iterable[str]) -> str:
    """Return the key ID of keys that are wrapped to these recipients."""
    digest = hashlib.sha256("\n".join(sorted(recipients)).encode()).hexdigest()
    return f"sha256:{digest[:32]}"


class _NamedRecipients(tuple[str, ...]):
    """Age recipients that were declared with names. The names affect no key and no digest."""

    by_holder: Mapping[str, str]


def _accept_holder_names(
    value: object, validate: Callable[[object], tuple[str, ...]]
) -> tuple[str, ...]:
    """Validate a list of recipients, or a dictionary of them by their holders' names."""
    if isinstance(value, _NamedRecipients):
        value = value.by_holder
    if not isinstance(value, dict):
        return validate(value)
    for number, (holder, recipient) in enumerate(value.items(), 1):
        # Neither is quoted in the message, as one may be a private key.
        is_name = isinstance(holder, str) and _HOLDER.fullmatch(holder)
        is_key = is_name and (_RECIPIENT.search(holder) or "AGE-SECRET-KEY" in holder.upper())
        if not is_name or is_key or not isinstance(recipient, str):
            raise ValueError(
                f'entry {number} must be a name and one recipient, such as "anna": "age1…". A name '
                "has up to 64 letters, digits, spaces and .,'@()/+-"
            )
    recipients = _NamedRecipients(validate(tuple(value.values())))
    recipients.by_holder = dict(value)
    return recipients


Recipients = Annotated[
    Names, AfterValidator(_validate_recipients), WrapValidator(_accept_holder_names)
]


def get_named_recipients(recipients: Recipients) -> Mapping[str, str]:
    """Return each recipient by its holder's name; empty if the setting is a plain list."""
    return recipients.by_holder if isinstance(recipients, _NamedRecipients) else {}


def list_holder_names(recipients: Recipients, recipient: str) -> tuple[str, ...]:
    """Return the names under which a setting lists one of its recipients."""
    named = get_named_recipients(recipients)
    return tuple(holder for holder in named if named[holder] == recipient)


class AgeSettings(CustodyBackendSettings):
    """Settings for wrapping volume keys with age: the recipients (public keys), and where the
    operator's private key is read from.
    """

    KIND: ClassVar[str] = "local"
    SCHEME: ClassVar[str] = SCHEME
    NEEDS: ClassVar[Mapping[str, str]] = {
        "recipients": (
            "is empty, so nobody could unlock the volumes: list the age recipients "
            f"(`{age_identity.CREATE_IDENTITY_COMMAND}` creates one)"
        )
    }
    KEEP: ClassVar[tuple[str, ...]] = ("identity_file", "identity_command")

    recipients: Recipients = Field(
        default=(),
        strict=False,
        description="With `local`: the age recipients (public keys, age1…) to which keys are "
        "wrapped, one for each operator or safe that must be able to unlock the volumes alone. As "
        'a dictionary such as `{"anna": "age1…"}`, it names the holders in reports.',
    )
    identity_file: str = Field(
        default="",
        description="File on the operator's machine with the age identity (private key) that "
        "unwraps keys, mode 0600. Start the path with ~/ to give each operator their own.",
    )
    identity_command: Annotated[tuple[str, ...], BeforeValidator(parse_command_setting)] = Field(
        default=(),
        description="Command that prints the age identity, as a list of words or a string, such "
        "as `pass show kafka/age`. It runs without a shell, and only when a key has to be "
        "unwrapped.",
    )

    @model_validator(mode="after")
    def _check_one_identity_source(self) -> Self:
        if self.identity_file and self.identity_command:
            raise ValueError(
                "custody_identity_file and custody_identity_command: set only one of them"
            )
        return self

    def create_key_wrapper(self) -> Custody:
        return AgeCustody(self.recipients, SecretSource(self.identity_file, self.identity_command))

    def list_current_keys(self, use: InventoryKeyUse) -> Iterator[KeyAsset]:
        rotation = (
            f"create an identity with `{age_identity.CREATE_IDENTITY_COMMAND}`, replace the "
            f"recipient in custody_recipients, add the new one to {DATES_SETTING}, then run "
            "`strongbox run rotate-volume-keys --volumes-rotate all` with both the old and the "
            "new identity in custody_identity_file"
        )
        for recipient in self.recipients:
            names = self.name_holders(recipient)
            yield make_age_key_entry(use, recipient, names, "custody_recipients", rotation)

    def name_holders(self, recipient: str) -> tuple[str, ...]:
        """Return who holds a recipient's identity; nobody if the settings do not say.

        The only recipient is that of the identity with which the operator unlocks.
        """
        if names := list_holder_names(self.recipients, recipient):
            return names
        if self.recipients != (recipient,):
            return ()
        if self.identity_file:
            return (f"the operator who has {self.identity_file}",)
        return (
            ("the operator who can run custody_identity_command",) if self.identity_command else ()
        )

    def list_former_keys(self) -> Iterator[KeyAsset]:
        if self.kind != AgeSettings.KIND and (self.identity_file or self.identity_command):
            yield from AgeSettings.list_current_keys(self, FORMER_WRAPPING_KEY)


class AgeCustody(Custody):
    """Wraps keys to age recipients and unwraps them with the operator's age identity.

    :param recipients: public keys (``age1…``). Without any, wrapping fails.
    :param source: the file or command that supplies the identity. It is read once, at the first
        unwrap.
    """

    def __init__(self, recipients: Sequence[str], source: SecretSource) -> None:
        self._recipients = tuple(sorted(set(recipients)))
        self._source = source
        self._lock = RLock()
        self._identities: AgeIdentities | CustodyError | None = None

    def __repr__(self) -> str:
        return f"AgeCustody({self.describe()})"

    @property
    def recipients_digest(self) -> str:
        """A digest that identifies the set of recipients, regardless of their order."""
        return compute_recipients_digest(self._recipients)

    def wrap(self, key: bytes, context: KeyContext) -> WrappedKey:
        backend_support.check_key_length(key, context)
        if not self._recipients:
            raise CustodyError(
                "custody_recipients is empty, so nobody could unwrap the keys: list the age "
                f"recipients (`{age_identity.CREATE_IDENTITY_COMMAND}` creates one)"
            )
        content = {
            "context": context.as_dict(),
            "key": base64.b64encode(key).decode(),
            "recipients": self.recipients_digest,
        }
        recipients = []
        for recipient in self._recipients:
            try:
                recipients.append(x25519.Recipient.from_str(recipient))
            except pyrage.RecipientError:
                raise CustodyError(
                    f"custody_recipients: {recipient} has a wrong checksum: copy it again from the "
                    "`# public key:` line of its identity file"
                ) from None
        ciphertext = pyrage.encrypt(json.dumps(content).encode(), recipients)
        return WrappedKey(SCHEME, self.recipients_digest, base64.b64encode(ciphertext).decode())

    def unwrap(self, wrapped: WrappedKey, context: KeyContext) -> bytes:
        return _extract_key_from_payload(self._decrypt(wrapped, context), context)

    def _decrypt(self, wrapped: WrappedKey, context: KeyContext) -> bytes:
        backend_support.check_wrapping_scheme(wrapped, SCHEME, context)
        ciphertext = backend_support.decode_ciphertext(wrapped, context)
        identities = self._load_identities()
        try:
            return bytes(pyrage.decrypt(ciphertext, identities.opened))
        except pyrage.DecryptError as error:
            # Only this text distinguishes a wrong identity from a damaged ciphertext.
            if str(error) == "No matching keys found":
                raise self._wrong_identity_error(identities, wrapped, context) from None
            raise backend_support.damaged_key_error(context) from None

    def is_current(self, wrapped: WrappedKey) -> bool:
        return (wrapped.scheme, wrapped.key_id) == (SCHEME, self.recipients_digest)

    def needs_rewrap(self, wrapped: WrappedKey, context: KeyContext) -> bool:
        if not self.is_current(wrapped):
            return True
        # Anyone can change the label, but not its copy that is encrypted with the key.
        try:
            content = self._decrypt(wrapped, context)
        except WrappedForOthers:
            return False  # after a handover to other recipients, only they can tell
        _extract_key_from_payload(content, context)
        return bool(json.loads(content).get("recipients") != self.recipients_digest)

    def describe(self) -> str:
        if not self._recipients:
            return "local: no age recipients"
        return (
            f"local: any one of {len(self._recipients)} age recipients "
            f"({', '.join(self._recipients)})"
        )

    def holders(self) -> tuple[str, ...]:
        return self._recipients

    def opened_as(self) -> tuple[str, ...]:
        own_recipients = self._load_identities().recipients
        return tuple(item for item in self._recipients if item in own_recipients)

    def _load_identities(self) -> AgeIdentities:
        # Cache a failure too, or the source would prompt again for every volume of every host.
        with self._lock:
            if self._identities is None:
                try:
                    self._identities = age_identity.load_age_identities(self._source)
                except CustodyError as error:
                    self._identities = error
            if isinstance(self._identities, CustodyError):
                only_wraps = not (self._source.file or self._source.command)
                raise (WrappedForOthers if only_wraps else CustodyError)(str(self._identities))
            return self._identities

    def _wrong_identity_error(
        self, identities: AgeIdentities, wrapped: WrappedKey, context: KeyContext
    ) -> CustodyError:
        """Return the error that explains why none of the age identities decrypts a wrapped key."""
        own_recipients = ", ".join(identities.recipients)
        label = f"the age identity from {self._source} ({own_recipients})"
        if not set(identities.recipients) & set(self._recipients):
            return WrappedForOthers(
                f"{label} is not in custody_recipients and cannot unwrap the {context}: use the "
                "identity of a listed recipient"
            )
        if not self.is_current(wrapped):
            return CustodyError(
                f"the {context} was wrapped before {label} was added to custody_recipients: an "
                "existing operator must run `strongbox custody rewrap -i INVENTORY` for the key "
                "backups, and `strongbox run rotate-volume-keys` for the volumes"
            )
        return backend_support.damaged_key_error(context)


def _extract_key_from_payload(content: bytes, context: KeyContext) -> bytes:
    """Return the key in a decrypted age payload, after checking that it has the expected
    context.
    """
    try:
        data: Any = json.loads(content)
        actual = KeyContext.from_dict(data["context"])
        key = base64.b64decode(data["key"], validate=True)
    except ValueError, TypeError, KeyError:
        raise CustodyError(
            f"the wrapped {context} was not created by strongbox: restore the key backup or the "
            "LUKS header (strongbox help volume-keys)"
        ) from None
    if actual != context:
        raise CustodyError(
            f"expected the {context}, but the wrapped key is the {actual}: restore the key backup "
            "or the LUKS header (strongbox help volume-keys)"
        )
    return backend_support.check_key_length(key, context)
