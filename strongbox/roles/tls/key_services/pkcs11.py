"""CA keys in an HSM, through PKCS#11."""

from __future__ import annotations

import hashlib
import shlex
from collections.abc import Callable
from importlib import import_module
from threading import RLock
from typing import TYPE_CHECKING, Any, TypeVar

from cryptography.hazmat.primitives.asymmetric.utils import encode_dss_signature
from cryptography.hazmat.primitives.serialization import load_der_public_key

from strongbox.roles.common import secret_source
from strongbox.roles.common.errors import OperatorError
from strongbox.roles.tls.key_services.service import (
    KeyInfo,
    KeyServiceAwayError,
    KeyServiceError,
    missing,
)
from strongbox.roles.tls.keys import KeyType

if TYPE_CHECKING:
    from strongbox.roles.tls.key_services.settings import KeyServiceSettings

T = TypeVar("T")
_SHA256_INFO = bytes.fromhex("3031300d060960864801650304020105000420")  # RFC 8017, 9.2


def _library() -> Any:
    try:
        return import_module("pkcs11")
    except ImportError:
        raise KeyServiceError(
            "CA keys in an HSM need python-pkcs11: run pip install 'kafka-strongbox[pkcs11]'"
        ) from None


def _id(name: str) -> bytes:
    return hashlib.sha256(name.encode()).digest()[:16]


class Token:
    def __init__(self, settings: KeyServiceSettings) -> None:
        self._settings = settings
        self._lock = RLock()
        self._session: Any = None
        self._refusal: OperatorError | None = None

    def __str__(self) -> str:
        return f"the PKCS#11 token {self._settings.token!r}"

    def find(self, name: str) -> KeyInfo | None:
        def describe(p11: Any) -> KeyInfo | None:
            private = self._object(p11.ObjectClass.PRIVATE_KEY, name)
            if private is None:
                return None
            wanted = {
                "NEVER_EXTRACTABLE": "is or was exportable",
                "ALWAYS_SENSITIVE": "is or was readable",
                "LOCAL": "was imported",
            }
            exposure = tuple(text for it, text in wanted.items() if not private[p11.Attribute[it]])
            public = self._object(p11.ObjectClass.PUBLIC_KEY, name)
            encode = {
                p11.KeyType.RSA: p11.util.rsa.encode_rsa_public_key,
                p11.KeyType.EC: p11.util.ec.encode_ec_public_key,
            }.get(private.key_type)
            if public is None or encode is None:
                return KeyInfo(None, exposure)
            return KeyInfo(load_der_public_key(encode(public)), exposure)

        return self._run(describe)

    def create(self, name: str, key_type: KeyType) -> None:
        def generate(p11: Any) -> None:
            if self._object(p11.ObjectClass.PRIVATE_KEY, name):  # created before a session closed
                return
            attribute = p11.Attribute
            how = {
                "label": name, "id": _id(name), "store": True,
                "capabilities": p11.MechanismFlag.SIGN | p11.MechanismFlag.VERIFY,
                "private_template": {attribute.SENSITIVE: True, attribute.EXTRACTABLE: False},
            }  # fmt: skip
            if key_type is KeyType.RSA_3072:
                self._session.generate_keypair(p11.KeyType.RSA, 3072, **how)
                return
            curve = {attribute.EC_PARAMS: p11.util.ec.encode_named_curve_parameters("secp256r1")}
            self._session.generate_keypair(p11.KeyType.EC, public_template=curve, **how)

        self._run(generate)

    def sign(self, name: str, data: bytes, is_rsa: bool) -> bytes:
        def sign_digest(p11: Any) -> bytes:
            key = self._object(p11.ObjectClass.PRIVATE_KEY, name)
            if key is None:
                raise missing(self, name)
            digest = hashlib.sha256(data).digest()
            if is_rsa:
                return bytes(key.sign(_SHA256_INFO + digest, mechanism=p11.Mechanism.RSA_PKCS))
            raw = key.sign(digest, mechanism=p11.Mechanism.ECDSA)  # r and s, not DER
            half = len(raw) // 2
            return encode_dss_signature(int.from_bytes(raw[:half]), int.from_bytes(raw[half:]))

        return self._run(sign_digest)

    def destroy_command(self, name: str) -> str:
        return shlex.join([
            "pkcs11-tool", "--module", self._settings.pkcs11, "--token-label", self._settings.token,
            "--login", "--delete-object", "--type", "privkey", "--id", _id(name).hex(),
        ])  # fmt: skip

    def policy(self, cluster: str) -> str:
        return (
            f"# PKCS#11 has no policies: give {cluster} {self} for itself.\n"
            "# To sign: C_Sign with CKM_ECDSA, or CKM_RSA_PKCS for RSA.\n"
            "# To create keys: CKM_EC_KEY_PAIR_GEN, or CKM_RSA_PKCS_KEY_PAIR_GEN for RSA."
        )

    def _object(self, kind: Any, name: str) -> Any:
        try:
            return self._session.get_key(kind, id=_id(name))
        except _library().NoSuchKey:
            return None

    def _run(self, work: Callable[[Any], T]) -> T:
        p11 = _library()
        with self._lock:
            try:
                try:
                    self._session = self._session or self._log_in(p11)
                    return work(p11)
                except (p11.SessionClosed, p11.SessionHandleInvalid):  # HSMs close idle sessions
                    self._session = None
                    self._session = self._log_in(p11)
                    return work(p11)
            except p11.PKCS11Error as error:
                raise KeyServiceAwayError(
                    f"{self} failed ({type(error).__name__}): check the HSM's log, then run again"
                ) from None

    def _log_in(self, p11: Any) -> Any:
        # Tokens lock after a few wrong PINs, and every host of a run asks.
        if self._refusal:
            raise self._refusal
        try:
            return self._open(p11)
        except OperatorError as error:
            self._refusal = error
            raise

    def _open(self, p11: Any) -> Any:
        settings = self._settings
        try:
            token = p11.lib(settings.pkcs11).get_token(token_label=settings.token)
        except (RuntimeError, OSError) as error:
            raise KeyServiceAwayError(
                f"{self} is not available through {settings.pkcs11} ({type(error).__name__}): "
                "check the library's path, the token's label and the connection to the HSM"
            ) from None
        if token.flags & (p11.TokenFlag.USER_PIN_FINAL_TRY | p11.TokenFlag.USER_PIN_LOCKED):
            raise KeyServiceError(
                f"{self} is locked, or one more wrong PIN would lock it, so no PIN was tried: log "
                "in with the HSM's own tools, or have the PIN reset"
            )
        pin = secret_source.text("PKCS#11 PIN", settings.pin_file, settings.pin_command)
        try:
            return token.open(rw=True, user_pin=pin)
        except p11.PKCS11Error as error:
            raise KeyServiceError(
                f"{self} refuses the login ({type(error).__name__}): correct the PIN before you "
                "run again, as a token locks after a few wrong ones"
            ) from None
