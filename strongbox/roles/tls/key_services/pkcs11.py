"""Key service that keeps CA keys in an HSM, through PKCS#11."""

from __future__ import annotations

import hashlib
import shlex
from collections.abc import Callable
from contextlib import suppress
from importlib import import_module
from pathlib import Path
from threading import RLock
from typing import TYPE_CHECKING, Any, TypeVar

from cryptography.hazmat.primitives.asymmetric.utils import encode_dss_signature
from cryptography.hazmat.primitives.serialization import load_der_public_key

from strongbox.operator_io import secret_source
from strongbox.operator_io.errors import OperatorError
from strongbox.roles.tls.key_services.key_service_base import (
    KeyInfo,
    KeyServiceError,
    KeyServiceUnavailableError,
    make_key_missing_error,
)
from strongbox.roles.tls.pki.private_keys import KeyType

if TYPE_CHECKING:
    from strongbox.roles.tls.key_services.settings import KeyServiceSettings

T = TypeVar("T")
_SHA256_INFO = bytes.fromhex("3031300d060960864801650304020105000420")  # RFC 8017, 9.2


def _import_pkcs11() -> Any:
    try:
        return import_module("pkcs11")
    except ImportError:
        raise KeyServiceError(
            "CA keys in an HSM need python-pkcs11: run pip install python-pkcs11, and add it to "
            "requirements.txt"
        ) from None


def _derive_object_id(name: str) -> bytes:
    return hashlib.sha256(name.encode()).digest()[:16]


class Pkcs11KeyService:
    """The `KeyService` that creates CA keys in a PKCS#11 token and signs with them."""

    has_one_role = True

    def __init__(self, settings: KeyServiceSettings) -> None:
        self._settings = settings
        self._lock = RLock()
        self._session: Any = None
        self._refusal: OperatorError | None = None

    def __str__(self) -> str:
        return f"the PKCS#11 token {self._settings.token!r}"

    def find(self, name: str) -> KeyInfo | None:
        def describe(p11: Any) -> KeyInfo | None:
            private = self._find_key_object(p11.ObjectClass.PRIVATE_KEY, name)
            if private is None:
                return None
            required = {
                "NEVER_EXTRACTABLE": "is or was exportable",
                "ALWAYS_SENSITIVE": "is or was readable",
                "LOCAL": "was imported",
            }
            exposure = tuple(
                text
                for attribute, text in required.items()
                if not private[p11.Attribute[attribute]]
            )
            public = self._find_key_object(p11.ObjectClass.PUBLIC_KEY, name)
            encode = {
                p11.KeyType.RSA: p11.util.rsa.encode_rsa_public_key,
                p11.KeyType.EC: p11.util.ec.encode_ec_public_key,
            }.get(private.key_type)
            if public is None or encode is None:
                return KeyInfo(None, exposure)
            return KeyInfo(load_der_public_key(encode(public)), exposure)

        return self._run_in_session(describe)

    def names(self, prefix: str) -> list[str]:
        def labels(p11: Any) -> list[str]:
            found = self._session.get_objects({p11.Attribute.CLASS: p11.ObjectClass.PRIVATE_KEY})
            return [key.label for key in list(found) if key.label.startswith(prefix)]

        return self._run_in_session(labels)

    def create(self, name: str, key_type: KeyType) -> None:
        def generate(p11: Any) -> None:
            if self._find_key_object(p11.ObjectClass.PRIVATE_KEY, name):  # created before a retry
                return
            attribute = p11.Attribute
            arguments = {
                "label": name, "id": _derive_object_id(name), "store": True,
                "capabilities": p11.MechanismFlag.SIGN | p11.MechanismFlag.VERIFY,
                "private_template": {attribute.SENSITIVE: True, attribute.EXTRACTABLE: False},
            }  # fmt: skip
            if key_type is KeyType.RSA_3072:
                self._session.generate_keypair(p11.KeyType.RSA, 3072, **arguments)
                return
            curve = {attribute.EC_PARAMS: p11.util.ec.encode_named_curve_parameters("secp256r1")}
            self._session.generate_keypair(p11.KeyType.EC, public_template=curve, **arguments)

        self._run_in_session(generate)

    def sign(self, name: str, data: bytes, is_rsa: bool) -> bytes:
        def sign_digest(p11: Any) -> bytes:
            key = self._find_key_object(p11.ObjectClass.PRIVATE_KEY, name)
            if key is None:
                raise make_key_missing_error(self, name)
            digest = hashlib.sha256(data).digest()
            if is_rsa:
                return bytes(key.sign(_SHA256_INFO + digest, mechanism=p11.Mechanism.RSA_PKCS))
            raw = key.sign(digest, mechanism=p11.Mechanism.ECDSA)  # r and s, not DER
            half = len(raw) // 2
            return encode_dss_signature(int.from_bytes(raw[:half]), int.from_bytes(raw[half:]))

        return self._run_in_session(sign_digest)

    def destroy_command(self, name: str, unfinished: bool = False) -> str:
        return shlex.join([
            "pkcs11-tool", "--module", self._settings.pkcs11, "--token-label", self._settings.token,
            "--login", "--delete-object", "--type", "privkey", "--id",
            _derive_object_id(name).hex(),
        ])  # fmt: skip

    def policy(self, cluster: str) -> str:
        return (
            f"# PKCS#11 has no policies: the PIN allows everything in {self}, so use\n"
            f"# that token only for the cluster {cluster}. It must allow these mechanisms.\n"
            "# To sign: C_Sign with CKM_ECDSA, or CKM_RSA_PKCS for RSA.\n"
            "# To create keys: CKM_EC_KEY_PAIR_GEN, or CKM_RSA_PKCS_KEY_PAIR_GEN for RSA."
        )

    def _find_key_object(self, kind: Any, name: str) -> Any:
        # Match the label too, so that only keys that `names` lists can be used. Avoid `get_key`: on
        # several matches it leaves its search open, which blocks the session.
        attribute = _import_pkcs11().Attribute
        template = {
            attribute.CLASS: kind,
            attribute.ID: _derive_object_id(name),
            attribute.LABEL: name,
        }
        matches = list(self._session.get_objects(template))
        if len(matches) > 1:
            raise KeyServiceError(
                f"{self} has several keys named {name}: find out who added one, and remove it "
                "with the HSM's own tools"
            )
        return matches[0] if matches else None

    def _run_in_session(self, work: Callable[[Any], T]) -> T:
        """Call *work* with a logged-in session, and retry once if the HSM has closed the
        session.
        """
        p11 = _import_pkcs11()
        with self._lock:
            try:
                try:
                    self._session = self._session or self._log_in(p11)
                    # A search in a closed session would fail too, but prints a traceback later.
                    with suppress(p11.RandomNoRNG, p11.FunctionNotSupported):
                        self._session.generate_random(64)
                    return work(p11)
                except (p11.SessionClosed, p11.SessionHandleInvalid):  # HSMs close idle sessions
                    self._session = None
                    self._session = self._log_in(p11)
                    return work(p11)
            except p11.PKCS11Error as error:
                raise KeyServiceUnavailableError(
                    f"{self} failed ({type(error).__name__}): check the HSM's log, then run again"
                ) from None

    def _log_in(self, p11: Any) -> Any:
        # A failed login is not repeated: tokens lock after a few wrong PINs, and every host of a
        # run needs the key.
        if self._refusal:
            raise self._refusal
        try:
            return self._open_session(p11)
        except OperatorError as error:
            self._refusal = error
            raise

    def _find_hsm_token(self, p11: Any) -> Any:
        path = self._settings.pkcs11
        if not Path(path).is_file():
            raise KeyServiceUnavailableError(
                f"the library {path} for {self} does not exist: install the HSM's client, or "
                "correct 'pkcs11'"
            )
        try:
            library = p11.lib(path)
            with suppress(p11.NoSuchToken):
                return library.get_token(token_label=self._settings.token)
            labels = ", ".join(repr(item.label) for item in library.get_tokens() if item.label)
        except (RuntimeError, OSError) as error:
            raise KeyServiceUnavailableError(
                f"{self} is not available through {path} ({type(error).__name__}): check the "
                "configuration of the HSM's client, and the connection to the HSM"
            ) from None
        raise KeyServiceUnavailableError(
            f"{self} is not among the tokens of {path} ({labels or 'none'}): correct 'token', or "
            "check the connection to the HSM"
        )

    def _open_session(self, p11: Any) -> Any:
        settings, token = self._settings, self._find_hsm_token(p11)
        if token.flags & (p11.TokenFlag.USER_PIN_FINAL_TRY | p11.TokenFlag.USER_PIN_LOCKED):
            raise KeyServiceError(
                f"{self} is locked, or one more wrong PIN would lock it, so no PIN was tried: log "
                "in with the HSM's own tools, or have the PIN reset"
            )
        pin = secret_source.read_secret_text("PKCS#11 PIN", settings.pin_file, settings.pin_command)
        try:
            return token.open(rw=True, user_pin=pin)
        except p11.PKCS11Error as error:
            raise KeyServiceError(
                f"{self} refuses the login ({type(error).__name__}): correct the PIN before you "
                "run again, as a token locks after a few wrong ones"
            ) from None
