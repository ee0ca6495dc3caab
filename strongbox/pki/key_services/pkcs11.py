"""Key service that keeps CA keys in an HSM, through PKCS#11."""

from __future__ import annotations

import hashlib
import shlex
from collections.abc import Callable
from importlib import import_module
from pathlib import Path
from threading import RLock
from typing import Any
from urllib.parse import quote

from cryptography.hazmat.primitives.asymmetric.utils import encode_dss_signature
from cryptography.hazmat.primitives.serialization import load_der_public_key

from strongbox.operator_io.errors import OperatorError
from strongbox.pki.key_services import pkcs11_pin, pkcs11_uri
from strongbox.pki.key_services.key_service_base import (
    KeyInfo,
    KeyServiceError,
    KeyServiceUnavailableError,
    make_key_missing_error,
)
from strongbox.pki.key_services.settings_model import KeyServiceSettings
from strongbox.pki.private_keys import KeyType

_SHA256_INFO = bytes.fromhex("3031300d060960864801650304020105000420")  # RFC 8017, 9.2
_LOGIN_FIXES = {
    **dict.fromkeys(
        ("PinIncorrect", "PinInvalid", "PinLenRange"),
        "correct the PIN before you run again, as a token locks after a few wrong ones",
    ),
    "PinExpired": "change the PIN with the HSM's own tools",
    "PinLocked": "have the PIN reset",
    "UserPinNotInitialized": "set a user PIN with the HSM's own tools, or choose another token",
}


def _import_pkcs11() -> Any:
    try:
        return import_module("pkcs11")
    except ImportError:
        raise KeyServiceError(
            "CA keys in an HSM need python-pkcs11: run pip install python-pkcs11, or install this "
            "version's requirements.lock, which pins it (strongbox help upgrade-strongbox)"
        ) from None


def _derive_object_id(name: str) -> bytes:
    return hashlib.sha256(name.encode()).digest()[:16]


def _serial(token: Any) -> str:
    return quote(token.serial.rstrip(b" \0"), safe="")


class Pkcs11KeyService:
    """The `KeyService` that creates CA keys in a PKCS#11 token and signs with them."""

    has_one_role = True

    def __init__(self, settings: KeyServiceSettings) -> None:
        self._hsm = settings.hsm
        self._lock = RLock()
        self._session: Any = None
        self._refusal: OperatorError | None = None

    def __str__(self) -> str:
        return f"the PKCS#11 token {self._hsm}"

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
                "label": name,
                "id": _derive_object_id(name),
                "store": True,
                "capabilities": p11.MechanismFlag.SIGN | p11.MechanismFlag.VERIFY,
                "private_template": {attribute.SENSITIVE: True, attribute.EXTRACTABLE: False},
            }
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
            "pkcs11-tool", "--module", self._hsm.library, *self._select_token_for_tool(),
            "--login", "--delete-object", "--type", "privkey", "--id",
            _derive_object_id(name).hex(),
        ])  # fmt: skip

    def _select_token_for_tool(self) -> tuple[str, str]:
        """Return the option with which pkcs11-tool, which takes no URI, finds the token."""
        if self._hsm.selectors.keys() == {"token"}:
            return "--token-label", self._hsm.selectors["token"]
        try:
            with self._lock:
                return "--slot", str(self._find_hsm_token(_import_pkcs11()).slot.slot_id)
        except OperatorError:
            return "--slot", self._hsm.selectors.get("slot-id", "SLOT_ID")

    def policy(self, cluster: str) -> str:
        return (
            f"# PKCS#11 has no policies: the PIN allows everything in {self}, so use\n"
            f"# that token only for the cluster {cluster}. It must allow these mechanisms.\n"
            "# To sign: C_Sign with CKM_ECDSA, or CKM_RSA_PKCS for RSA.\n"
            "# To create keys: CKM_EC_KEY_PAIR_GEN, or CKM_RSA_PKCS_KEY_PAIR_GEN for RSA.\n"
            "# Keys have 16-byte IDs. On a YubiHSM those need put-opaque and get-opaque too.\n"
            "# On an nShield, use a softcard (in load-sharing mode) or a card set, not the module."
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

    def _run_in_session[T](self, work: Callable[[Any], T]) -> T:
        """Call *work* with a logged-in session, and retry once if the HSM has closed the
        session.
        """
        p11 = _import_pkcs11()
        with self._lock:
            try:
                try:
                    self._session = self._session or self._log_in(p11)
                    self._check_session_is_open(p11)
                    return work(p11)
                except p11.SessionClosed, p11.SessionHandleInvalid:  # HSMs close idle sessions
                    self._session = None
                    self._session = self._log_in(p11)
                    return work(p11)
            except p11.PKCS11Error as error:
                raise KeyServiceUnavailableError(
                    f"{self} failed ({type(error).__name__}): check the HSM's log, then run again"
                ) from None

    def _check_session_is_open(self, p11: Any) -> None:
        # A search in a closed session would fail too, but prints a traceback later. Any other
        # failure means only that the token, or this user, gets no random numbers.
        try:
            self._session.generate_random(64)
        except p11.PKCS11Error as error:
            if isinstance(error, p11.SessionClosed | p11.SessionHandleInvalid):
                raise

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
        path = self._hsm.library
        if not Path(path).is_file():
            raise KeyServiceUnavailableError(
                f"the library {path} for {self} does not exist: install the HSM's client, or "
                "correct 'pkcs11'"
            )
        try:
            library = p11.lib(path)
            # An empty slot can report a token that is not initialized, and has no label.
            tokens = [
                token
                for token in library.get_tokens()
                if token.label or token.flags & p11.TokenFlag.TOKEN_INITIALIZED
            ]
        except (RuntimeError, OSError) as error:
            raise KeyServiceUnavailableError(
                f"{self} is not available through {path} ({type(error).__name__}): check the "
                "configuration of the HSM's client, and the connection to the HSM"
            ) from None
        matches = [
            token
            for token in tokens
            if all(
                pkcs11_uri.SELECTORS[name](library, token).rstrip(pkcs11_uri.PADDING) == value
                for name, value in self._hsm.selectors.items()
            )
        ]
        if len(matches) == 1:
            return matches[0]
        if matches:
            uris = (
                f"pkcs11:serial={_serial(token)};slot-id={token.slot.slot_id}" for token in matches
            )
            raise KeyServiceError(
                f"{self} matches several tokens of {path}, so no PIN was tried: set 'token' to the "
                f"URI of one ({', '.join(uris)}), without slot-id if their serials differ"
            )
        by_label = self._hsm.selectors.keys() == {"token"}
        found = (
            f"{item.label!r}" + ("" if by_label else f" with serial {_serial(item)}")
            for item in tokens
        )
        raise KeyServiceUnavailableError(
            f"{self} is not among the tokens of {path} ({', '.join(found) or 'none'}): correct "
            "'token', or check the connection to the HSM"
        )

    def _open_session(self, p11: Any) -> Any:
        token = self._find_hsm_token(p11)
        if token.flags & (p11.TokenFlag.USER_PIN_FINAL_TRY | p11.TokenFlag.USER_PIN_LOCKED):
            raise KeyServiceError(
                f"{self} is locked, or one more wrong PIN would lock it, so no PIN was tried: log "
                "in with the HSM's own tools, or have the PIN reset"
            )
        limits = pkcs11_pin.read_pin_limits(self._hsm.library, token.slot.slot_id)
        pin = pkcs11_pin.read_pin(self._hsm.pin, *limits)
        try:
            return token.open(rw=True, user_pin=pin)
        except p11.PKCS11Error as error:
            reason = type(error).__name__
            fix = _LOGIN_FIXES.get(
                reason,
                "check the HSM's log, and that this token takes a user login and is writable",
            )
            raise KeyServiceError(f"{self} refuses the login ({reason}): {fix}") from None
