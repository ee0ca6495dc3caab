"""Custody ``kmip``: wraps keys under an AES key that never leaves the KMIP server.

Not every server supports associated data, so there are two layers. The server encrypts a random
inner key, which encrypts the real key locally with AES-256-GCM, bound to its context. The server's
layer has no padding, because its padding errors would be a decryption oracle for anyone who can
modify a disk.

Hosts run this module too, so it imports only the standard library, cryptography and the modules
that are shipped with it.
"""

from __future__ import annotations

import base64
import datetime
import json
import secrets
import ssl
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from threading import RLock
from typing import Any

from cryptography import x509
from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers.aead import AESGCM

from strongbox.custody import backend_support
from strongbox.custody.kmip import wire
from strongbox.custody.kmip.wire import KmipClient, KmipKeyAttributes, Operation
from strongbox.custody.protocol import (
    Custody,
    CustodyAway,
    CustodyError,
    KeyContext,
    WrappedKey,
)
from strongbox.protocol.connection import in_memory_pem_path

SCHEME = "kmip"
_FORMAT = 1
_INNER, _IV, _NONCE, _SEAL = 32, 16, 12, 16  # bytes
_HEAD = 1 + _IV + _INNER + _NONCE

_SYMMETRIC_KEY, _AES = 2, 3
_ENCRYPT, _DECRYPT = 4, 8
_ACTIVE = 2
_STATES = {1: "is not active yet", 3: "is deactivated", 4: "is compromised"}
_DESTROYED = (5, 6)
_MISSING_OR_DENIED = (
    "the key does not exist, or the user of custody_kmip_certificate lacks permission for this "
    "operation: compare its permissions with `strongbox custody policy -i INVENTORY`"
)
_NO_CBC = "the KMIP server does not support AES-CBC without padding: ask its vendor"
#: KMIP Result Reason -> explanation.
_REASONS = {
    0x03: "the KMIP server has no user for custody_kmip_certificate: register it there",
    0x05: "the KMIP server does not support this operation: KMIP 1.2 or later is required",
    **dict.fromkeys((0x01, 0x0C, 0x37, 0x39), _MISSING_OR_DENIED),
    **dict.fromkeys((0x07, 0x24, 0x3E), _NO_CBC),
}


def make_kmip_tls_context(
    ca: str,
    certificate: str,
    private_key: str,
    where: str = "custody_kmip_certificate and custody_kmip_private_key",
) -> ssl.SSLContext:
    """Return a mutual TLS context with the KMIP client certificate, for `KmipCustody`.

    :param ca: the server's CA certificates. Like *certificate* and *private_key*, PEM text.
    :param where: the source of the certificate and private key, for error messages.
    """
    context = backend_support.make_key_service_tls_context(ca, "custody_kmip_ca_file")
    try:
        parsed = x509.load_pem_x509_certificate(certificate.encode())
    except ValueError:
        raise CustodyError(
            f"{where}: no PEM certificate found: it must hold the KMIP client certificate"
        ) from None
    # Depending on its version, cryptography on a host supports only one of these attributes.
    expiry = getattr(parsed, "not_valid_after_utc", None) or parsed.not_valid_after.replace(
        tzinfo=datetime.timezone.utc
    )
    if expiry < datetime.datetime.now(datetime.timezone.utc):
        raise CustodyError(
            f"{where}: the certificate expired on {expiry:%Y-%m-%d}: get a new one from the KMIP "
            "server's administrator"
        )
    try:
        with (
            in_memory_pem_path(certificate.encode()) as certificate_path,
            in_memory_pem_path(private_key.encode()) as key_path,
        ):
            # Without a password argument, OpenSSL would prompt on the terminal.
            context.load_cert_chain(certificate_path, key_path, password="")
    except OSError:  # includes ssl.SSLError
        raise CustodyError(
            f"{where}: the private key is missing, is not unencrypted PEM, or does not match the "
            "certificate: supply the KMIP client certificate's own key, in PEM and without a "
            "passphrase"
        ) from None
    return context


class KmipCustody(Custody):
    """Wraps and unwraps keys with an AES key on a KMIP server.

    :param servers: HOST or HOST:PORT of each server. All must hold the same keys.
    :param key: the unique ID or name of the wrapping key.
    :param context: creates the TLS context (see `make_kmip_tls_context`). It is called when a key
        is first needed.
    """

    def __init__(
        self,
        servers: Sequence[str],
        key: str,
        old_keys: Sequence[str],
        context: Callable[[], ssl.SSLContext],
    ) -> None:
        self._key, self._old_keys = key, tuple(old_keys)
        self._servers = tuple(servers)
        self._client = KmipClient([wire.parse_kmip_server(item) for item in servers], context)
        self._lock = RLock()
        self._ids: dict[str, str] = {}
        self._fit: set[str] = set()

    def __repr__(self) -> str:
        return f"KmipCustody({self._key})"

    def wrap(self, key: bytes, context: KeyContext) -> WrappedKey:
        backend_support.check_key_length(key, context)
        if not self._key:
            raise CustodyError(
                "custody_kmip_key is not set: set it to the unique id of the key that wraps the "
                "volumes' keys"
            )
        key_id = self._resolve_key_id(self._key, context)
        self._check_key_usable(key_id, context)
        inner, iv = secrets.token_bytes(_INNER), secrets.token_bytes(_IV)
        wrapped = self._encrypt_or_decrypt(Operation.ENCRYPT, key_id, iv, inner, context)
        head = bytes([_FORMAT]) + iv + wrapped + secrets.token_bytes(_NONCE)
        sealed = AESGCM(inner).encrypt(head[-_NONCE:], key, _build_associated_data(head, context))
        key_label = key_id if key_id == self._key else f"{self._key}={key_id}"
        return WrappedKey(SCHEME, key_label, base64.b64encode(head + sealed).decode())

    def unwrap(self, wrapped: WrappedKey, context: KeyContext) -> bytes:
        backend_support.check_wrapping_scheme(wrapped, SCHEME, context)
        key_id, blob = (
            self._find_wrapping_key_id(wrapped, context),
            backend_support.decode_ciphertext(wrapped, context),
        )
        if blob[:1] != bytes([_FORMAT]) or len(blob) < _HEAD + _SEAL:
            raise backend_support.damaged_key_error(context)
        head, sealed = blob[:_HEAD], blob[_HEAD:]
        iv, inner = head[1 : 1 + _IV], head[1 + _IV : -_NONCE]
        inner_key = self._encrypt_or_decrypt(Operation.DECRYPT, key_id, iv, inner, context)
        try:
            key = AESGCM(inner_key).decrypt(
                head[-_NONCE:], sealed, _build_associated_data(head, context)
            )
        except InvalidTag:
            raise CustodyError(
                f"the wrapped key does not belong to the {context}, or is damaged: check that the "
                "disk is this host's and that common_cluster and common_hostname are unchanged; "
                "if so, restore the key backup or the LUKS header (strongbox help volume-keys)"
            ) from None
        return backend_support.check_key_length(key, context)

    def try_out(self, context: KeyContext) -> None:
        """Test whether the KMIP server would unwrap keys for a cluster, host and volume, without
        needing a wrapped key.

        :raises CustodyError: if it would not.
        """
        # Without padding, the server decrypts any data of the right length.
        key_id, iv, inner = self._resolve_key_id(self._key, context), bytes(_IV), bytes(_INNER)
        self._encrypt_or_decrypt(Operation.DECRYPT, key_id, iv, inner, context)

    def fetch_key_creation_date(self) -> datetime.date:
        """Return the day (UTC) on which the wrapping key was created.

        :raises CustodyError: if the KMIP server does not report it.
        """
        context = KeyContext("any cluster", "any host", "any", "volume")  # only for messages
        key_id = self._resolve_key_id(self._key, context)
        with self._translate_errors("Get Attributes", key_id, context):
            seconds = self._client.get_creation_time(key_id)
        return datetime.datetime.fromtimestamp(seconds, datetime.timezone.utc).date()

    def _encrypt_or_decrypt(
        self, operation: Operation, key_id: str, iv: bytes, inner: bytes, context: KeyContext
    ) -> bytes:
        """Have the KMIP server encrypt or decrypt the random intermediate key, which locally
        encrypts the key being wrapped.
        """
        with self._translate_errors(operation.name.title(), key_id, context):
            result = self._client.encrypt_or_decrypt(operation, key_id, iv, inner)
            if len(result) != _INNER or result == inner:
                raise wire.KmipError(_NO_CBC)
            return result

    def is_current(self, wrapped: WrappedKey) -> bool:
        named = set(wrapped.key_id.split("="))
        # A server that rotates a key moves its name to the new key.
        return wrapped.scheme == SCHEME and self._key in named and not named & {*self._old_keys}

    def needs_rewrap(self, wrapped: WrappedKey, context: KeyContext) -> bool:
        if not self.is_current(wrapped):
            return True
        # The name in the label may be forged or have moved. Only the ID is used to unwrap.
        return wrapped.key_id.rpartition("=")[2] != self._resolve_key_id(self._key, context)

    def describe(self) -> str:
        return f"kmip: whoever may decrypt with key {self._key} of {', '.join(self._servers)}"

    def _find_wrapping_key_id(self, wrapped: WrappedKey, context: KeyContext) -> str:
        """Return the unique ID of the KMIP key that wrapped a key; raise unless the settings list
        it.
        """
        configured = [key for key in (self._key, *self._old_keys) if key]
        key_id = wrapped.key_id.rpartition("=")[2]
        if key_id in configured or any(
            self._resolve_key_id(key, context) == key_id for key in configured
        ):
            return key_id
        raise backend_support.unknown_wrapping_key_error(
            context, f"KMIP key {key_id}", "custody_kmip_key", self._key
        )

    def _resolve_key_id(self, key: str, context: KeyContext) -> str:
        """Return the unique ID of a KMIP key, given its ID or its name."""
        with self._lock:
            if key not in self._ids:
                with self._translate_errors("Locate", key, context):
                    matches = {
                        located
                        for located in self._client.locate_by_name(key)
                        if wire.KEY.fullmatch(located)
                    }
                    # Look it up as an ID too: a key could be named after another key's ID.
                    with suppress(wire.KmipRefusedError):
                        matches.add(self._client.get_attributes(key).unique_id)
                if not matches:
                    raise CustodyError(f"KMIP key {key} for the {context}: {_MISSING_OR_DENIED}")
                if len(matches) > 1:
                    raise CustodyError(
                        f"several KMIP keys are named {key}: replace the name in custody_kmip_key "
                        "or custody_kmip_old_keys with the unique id of the right one "
                        f"({', '.join(sorted(matches))})"
                    )
                self._ids[key] = matches.pop()
            return self._ids[key]

    def _check_key_usable(self, key_id: str, context: KeyContext) -> None:
        """Raise `CustodyError` unless the KMIP key is an active AES-256 key that encrypts and
        decrypts.

        Called before wrapping, because a server may encrypt with a key that it will not decrypt
        with.
        """
        with self._lock:
            if key_id in self._fit:
                return
            with self._translate_errors("Get Attributes", key_id, context):
                problem = _describe_key_problem(
                    self._client.get_attributes(key_id), _ENCRYPT | _DECRYPT
                )
            if problem:
                raise CustodyError(f"KMIP key {key_id} {problem}")
            self._fit.add(key_id)

    @contextmanager
    def _translate_errors(self, action: str, key: str, context: KeyContext) -> Iterator[None]:
        """Re-raise KMIP client errors as `CustodyError`, naming the action and the key."""
        subject = f"{action} with KMIP key {key} for the {context}"
        try:
            yield
        except wire.KmipUnavailableError as error:
            raise CustodyAway(
                f"{subject}: {error}: check the network and custody_kmip_servers, then run it again"
            ) from None
        except wire.KmipRefusedError as error:
            usage = _DECRYPT if action == "Decrypt" else _ENCRYPT | _DECRYPT
            raise CustodyError(f"{subject}: {self._explain_refusal(error, key, usage)}") from None
        except wire.KmipError as error:
            raise CustodyError(f"{subject}: {error}") from None

    def _explain_refusal(self, error: wire.KmipRefusedError, key: str, usage: int) -> str:
        # Servers give different reasons for an unusable key, but all report its state alike.
        with suppress(wire.KmipError):
            if problem := _describe_key_problem(self._client.get_attributes(key), usage):
                return f"the key {problem}"
        return _REASONS.get(
            error.reason, f"the KMIP server {error}: look for the request in the server's log"
        )


def at_boot(settings: Mapping[str, Any], identity: str) -> KmipCustody:
    """Create the KMIP client with which a host unwraps its own LUKS keys at boot.

    :param identity: the path of the file with the host's client certificate and private key.
    """
    key, *old_keys = settings["keys"]
    credential = backend_support.read_credential_file(identity, "identity")
    context = make_kmip_tls_context(settings["ca"], credential, credential, f"identity {identity}")
    return KmipCustody(settings["servers"], key, old_keys, lambda: context)


def _build_associated_data(head: bytes, context: KeyContext) -> bytes:
    return head + json.dumps(context.as_dict(), sort_keys=True).encode()


def _describe_key_problem(found: KmipKeyAttributes, usage: int) -> str:
    """Return why a KMIP key is unfit for *usage* and how to fix that, or "" if it is usable."""
    if found.state in _DESTROYED:
        return (
            "is destroyed: volumes whose keys it wrapped can be opened only with a printed "
            "recovery key"
        )
    if found.state != _ACTIVE:
        problem = _STATES.get(found.state, "is in an unknown state on the KMIP server")
        if usage == _DECRYPT:
            return f"{problem}: have it activated, or use a printed recovery key"
        return (
            f"{problem}: activate it, or set custody_kmip_key to another key and add this one to "
            "custody_kmip_old_keys"
        )
    if (found.object_type, found.algorithm, found.length) != (_SYMMETRIC_KEY, _AES, 256):
        return "is not an AES-256 key: create one, and set custody_kmip_key to it"
    if found.usage & usage != usage:
        return "is not allowed to both encrypt and decrypt: allow both in its usage mask"
    return ""
