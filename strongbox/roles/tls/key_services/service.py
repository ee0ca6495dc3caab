"""The interface of a key service, and a CA key that signs through one."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Any, Protocol, cast

from cryptography.exceptions import InvalidSignature
from cryptography.hazmat.primitives.asymmetric import ec, rsa
from cryptography.hazmat.primitives.asymmetric.types import PublicKeyTypes

from strongbox.roles.common.errors import OperatorError
from strongbox.roles.tls.keys import KeyType, PrivateKey

POLICY = "compare the permissions with `strongbox ca policy -i INVENTORY`"


class KeyServiceError(OperatorError):
    """A key service did not do what was asked. The message is one line with the fix."""


class KeyServiceAwayError(KeyServiceError):
    """The service did not answer, so a request may or may not have been carried out."""


@dataclass(frozen=True)
class KeyInfo:
    """What a service reports of a key. ``exposure`` lists why a copy may exist outside it."""

    public_key: PublicKeyTypes | None
    exposure: tuple[str, ...]


class KeyService(Protocol):
    """Holds keys by name. ``str()`` says where. Methods raise `KeyServiceError`."""

    def find(self, name: str) -> KeyInfo | None:
        """Describe a key without using it; None if it does not exist."""

    def create(self, name: str, key_type: KeyType) -> None:
        """Generate a key that cannot be exported."""

    def sign(self, name: str, data: bytes, is_rsa: bool) -> bytes:
        """Sign with SHA-256: ECDSA in DER, or RSA PKCS#1 v1.5."""

    def destroy_command(self, name: str) -> str:
        """Return the shell command with which an administrator destroys a key."""

    def policy(self, cluster: str) -> str:
        """Return the least permissions that a cluster needs."""


def name_prefix(cluster: str) -> str:
    """Return what the names of a cluster's keys begin with. No cluster name has an underscore."""
    return f"strongbox_{cluster}_"


def missing(service: KeyService, name: str) -> KeyServiceError:
    return KeyServiceError(
        f"{service} has no key {name}: restore the key, or declare the service that has it in "
        "tls_ca_old_key_services. If it is lost, see `strongbox help ca-keys`"
    )


class _RemoteKey:
    def __init__(self, service: KeyService, name: str, public_key: Any) -> None:
        self._service, self._name, self._public_key = service, name, public_key

    def public_key(self) -> Any:
        return self._public_key

    def sign(self, data: bytes, *algorithm: Any) -> bytes:
        signature = self._service.sign(self._name, data, isinstance(self, _RemoteRsaKey))
        # The certificate builder would accept another key's signature.
        try:
            self._public_key.verify(signature, data, *algorithm)
        except InvalidSignature:
            raise KeyServiceError(
                f"the signature of {self._name} in {self._service} does not match the CA "
                "certificate: find out who replaced the key or the certificate, and restore it"
            ) from None
        return signature


# Registered, not derived: a later release of cryptography may add abstract methods.
@ec.EllipticCurvePrivateKey.register
class _RemoteEcKey(_RemoteKey): ...


@rsa.RSAPrivateKey.register
class _RemoteRsaKey(_RemoteKey): ...


def remote_key(service: KeyService, name: str, public_key: PublicKeyTypes) -> PrivateKey:
    """Return a key that only signs, and verifies each signature with *public_key*."""
    kind = _RemoteRsaKey if isinstance(public_key, rsa.RSAPublicKey) else _RemoteEcKey
    return cast(PrivateKey, kind(service, name, public_key))
