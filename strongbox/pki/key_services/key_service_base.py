"""Defines the interface of a key service, and private key objects that sign through one."""

from __future__ import annotations

import secrets
from dataclasses import dataclass
from typing import Any, Protocol, cast

from cryptography.exceptions import InvalidSignature
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec, padding, rsa
from cryptography.hazmat.primitives.asymmetric.types import PublicKeyTypes

from strongbox.operator_io.errors import OperatorError
from strongbox.pki.private_keys import KeyType, PrivateKey

POLICY = "compare the permissions with `strongbox ca policy -i INVENTORY`"


class KeyServiceError(OperatorError):
    """A request to a key service failed. The message is one line with the fix."""


class KeyServiceUnavailableError(KeyServiceError):
    """The key service did not respond, so a request may or may not have been carried out."""


class KeyMissingError(KeyServiceError):
    """The key service has no key with the requested name."""


class KeyMismatchError(KeyServiceError):
    """The key in the key service does not match the CA certificate."""


@dataclass(frozen=True)
class KeyInfo:
    """A key's public key and status, as a key service reports them.

    :param exposure: reasons why a copy may exist outside the service.
    :param unusable: why the key cannot sign at present, with the fix.
    """

    public_key: PublicKeyTypes | None
    exposure: tuple[str, ...]
    unusable: str = ""


class KeyService(Protocol):
    """Interface to an HSM, Vault or KMS that holds named CA keys and signs with them.

    ``str()`` describes the service for messages. Methods raise `KeyServiceError`.
    """

    #: Whether the credential that signs can also import keys and replace public keys, as a PIN can.
    has_one_role: bool

    def find(self, name: str) -> KeyInfo | None:
        """Describe a key without using it; None if it does not exist."""

    def names(self, prefix: str) -> list[str]:
        """List the keys whose names begin with *prefix*, except those being destroyed."""

    def create(self, name: str, key_type: KeyType) -> None:
        """Generate a key that cannot be exported."""

    def sign(self, name: str, data: bytes, is_rsa: bool) -> bytes:
        """Sign *data* with the named key and SHA-256. Return an ECDSA signature in DER, or RSA
        PKCS#1 v1.5.
        """

    def destroy_command(self, name: str, unfinished: bool = False) -> str:
        """Return the shell command with which an administrator destroys a key.

        :param unfinished: whether the key's creation may have been interrupted.
        """

    def policy(self, cluster: str) -> str:
        """Return the text of the least-privilege policies that a cluster needs in this service."""


def ca_key_name_prefix(cluster: str) -> str:
    """Return the prefix of a cluster's key names. It is unambiguous, as no cluster name has an
    underscore.
    """
    return f"strongbox_{cluster}_"


def make_key_missing_error(service: KeyService, name: str) -> KeyServiceError:
    return KeyMissingError(
        f"{service} has no key {name}: restore the key, or declare the service that has it in "
        "tls_ca_old_key_services. If it is lost, see `strongbox help ca-keys`"
    )


class _RemoteKey:
    """A private key object that signs through a key service, and verifies each signature."""

    def __init__(self, service: KeyService, name: str, public_key: Any) -> None:
        self.service, self._name, self._public_key = service, name, public_key

    def public_key(self) -> Any:
        return self._public_key

    def sign(self, data: bytes, *algorithm: Any) -> bytes:
        signature = self.service.sign(self._name, data, isinstance(self, _RemoteRsaKey))
        # The certificate builder would accept another key's signature.
        try:
            self._public_key.verify(signature, data, *algorithm)
        except InvalidSignature:
            raise KeyMismatchError(
                f"the signature of {self._name} in {self.service} does not match the CA "
                "certificate: find out who replaced the key or the certificate, and restore it"
            ) from None
        return signature


# Registered, not derived: a later release of cryptography may add abstract methods.
@ec.EllipticCurvePrivateKey.register
class _RemoteEcKey(_RemoteKey): ...


@rsa.RSAPrivateKey.register
class _RemoteRsaKey(_RemoteKey): ...


def make_remote_signing_key(
    service: KeyService, name: str, public_key: PublicKeyTypes
) -> PrivateKey:
    """Return a private key object that signs through the service, and verifies each signature with
    *public_key*.
    """
    kind = _RemoteRsaKey if isinstance(public_key, rsa.RSAPublicKey) else _RemoteEcKey
    return cast(PrivateKey, kind(service, name, public_key))


def make_verified_remote_key(
    service: KeyService, name: str, public_key: PublicKeyTypes
) -> PrivateKey:
    """Return a key that signs through the service, after a test signature has shown that it matches
    *public_key*.
    """
    is_rsa = isinstance(public_key, rsa.RSAPublicKey)
    algorithm = (padding.PKCS1v15(), hashes.SHA256()) if is_rsa else (ec.ECDSA(hashes.SHA256()),)
    key = make_remote_signing_key(service, name, public_key)
    key.sign(b"strongbox key test\n" + secrets.token_bytes(16), *algorithm)
    return key


def get_key_service_of_key(key: PrivateKey) -> KeyService | None:
    """Return the service that signs for *key*, or None if the key is in memory."""
    remote: object = key
    return remote.service if isinstance(remote, _RemoteKey) else None
