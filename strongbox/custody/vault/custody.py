"""Custody ``vault``: wraps keys under a transit key, which never leaves Vault or OpenBao.

A key's `KeyContext` is sent as associated data. Vault therefore refuses to unwrap under any other
context, policies can restrict a host to its own keys, and the audit log shows which key was
requested. Hosts run this module too, so it needs only the standard library.
"""

from __future__ import annotations

import base64
import json
import re
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from typing import Any

from strongbox.custody import backend_support
from strongbox.custody.protocol import (
    Custody,
    CustodyError,
    KeyContext,
    LoginRefused,
    WrappedKey,
)
from strongbox.custody.vault.client import (
    AppRoleCredentials,
    VaultClient,
    VaultError,
    check_approle_secret_id,
)

SCHEME = "vault"
_CIPHERTEXT = re.compile(r"vault:v([1-9][0-9]{0,8}):[A-Za-z0-9+/]+={0,2}")
# No key decrypts this. Vault checks that the key exists and may be used before it tries to.
_DUMMY_CIPHERTEXT = f"vault:v1:{base64.b64encode(bytes(12 + 16)).decode()}"


class _DecryptionFailedError(CustodyError):
    """The transit key exists and may be used, but does not decrypt this ciphertext."""


def encode_associated_data(context: KeyContext) -> str:
    """Return a key's context as JSON, for Vault's ``associated_data`` parameter.

    The volume is the last field, so that a policy can match all the others by prefix.
    """
    return json.dumps(context.as_dict(), sort_keys=True, separators=(",", ":"))


class VaultCustody(Custody):
    """Wraps and unwraps keys with a key of Vault's transit engine.

    Vault's endpoints for generating and rewrapping keys are not used, as they take no associated
    data.

    :param key: the transit key, as NAMESPACE/MOUNT/NAME, or MOUNT/NAME without namespaces.
    :param old_keys: previous transit keys, which only unwrap.
    :param min_version: keys that an older version of the transit key wrapped are due for
        rewrapping.
    """

    def __init__(
        self, client: VaultClient, key: str, old_keys: Sequence[str] = (), min_version: int = 1
    ) -> None:
        self._client = client
        self._key, self._old_keys = key, frozenset(old_keys)
        self._min_version = min_version
        self._binds = False

    def __repr__(self) -> str:
        return f"VaultCustody({self._key})"

    def wrap(self, key: bytes, context: KeyContext) -> WrappedKey:
        plaintext = base64.b64encode(backend_support.check_key_length(key, context)).decode()
        if not self._binds:
            # Check that the key exists: encrypting would create it, if the token is allowed to.
            self.try_out(context)
        ciphertext = self._call_transit(
            "encrypt", self._key, context, "ciphertext", plaintext=plaintext
        )
        match = _CIPHERTEXT.fullmatch(ciphertext)
        if not match:
            raise self._unexpected_response_error("encrypt")
        if int(match[1]) < self._min_version:
            raise CustodyError(
                f"the newest version of key {self._key} of {self._client.address} is {match[1]}, "
                f"older than custody_vault_min_version ({self._min_version}): rotate the key, or "
                "lower that setting"
            )
        self._check_associated_data_enforced(ciphertext, context)
        wrapped = base64.b64encode(ciphertext.encode()).decode()
        return WrappedKey(SCHEME, self._key, wrapped)

    def unwrap(self, wrapped: WrappedKey, context: KeyContext) -> bytes:
        backend_support.check_wrapping_scheme(wrapped, SCHEME, context)
        if wrapped.key_id not in {self._key, *self._old_keys}:
            under = f"Vault key {wrapped.key_id}"
            raise backend_support.unknown_wrapping_key_error(
                context, under, "custody_vault_key", self._key
            )
        ciphertext = backend_support.decode_ciphertext(wrapped, context).decode("ascii", "replace")
        if not _CIPHERTEXT.fullmatch(ciphertext):
            raise backend_support.damaged_key_error(context)
        plaintext = self._call_transit(
            "decrypt", wrapped.key_id, context, "plaintext", ciphertext=ciphertext
        )
        try:
            return backend_support.check_key_length(
                base64.b64decode(plaintext, validate=True), context
            )
        except ValueError:
            raise self._unexpected_response_error("decrypt") from None

    def try_out(self, context: KeyContext) -> None:
        """Test whether Vault would unwrap keys for a cluster, host and volume, without needing a
        wrapped key.

        :raises CustodyError: if it would not.
        """
        with suppress(_DecryptionFailedError):
            self._call_transit(
                "decrypt", self._key, context, "plaintext", ciphertext=_DUMMY_CIPHERTEXT
            )
            raise self._unexpected_response_error("decrypt")

    def is_current(self, wrapped: WrappedKey) -> bool:
        if (wrapped.scheme, wrapped.key_id) != (SCHEME, self._key):
            return False
        try:
            match = _CIPHERTEXT.fullmatch(base64.b64decode(wrapped.ciphertext).decode())
        except ValueError:
            return False
        return match is not None and int(match[1]) >= self._min_version

    def describe(self) -> str:
        return f"vault: whoever {self._client.address} lets use key {self._key}"

    def _call_transit(
        self, action: str, key: str, context: KeyContext, wanted: str, **body: str
    ) -> str:
        """Call the transit engine's encrypt or decrypt endpoint; return the response field
        *wanted*.
        """
        mount, _, name = key.rpartition("/")
        data = base64.b64encode(encode_associated_data(context).encode()).decode()
        subject = f"{action} with key {key} of {self._client.address} for the {context}"
        try:
            value = self._client.send_request(
                f"{mount}/{action}/{name}", body | {"associated_data": data}
            ).get(wanted)
        except VaultError as refusal:
            raise _translate_vault_error(refusal, subject, key, context) from None
        except LoginRefused:
            raise
        except CustodyError as error:
            raise type(error)(f"{subject}: {error}") from None
        if not isinstance(value, str):
            raise self._unexpected_response_error(action)
        return value

    def _check_associated_data_enforced(self, ciphertext: str, context: KeyContext) -> None:
        """Raise `CustodyError` if Vault decrypts a ciphertext under the wrong context.

        Vault before 1.13 silently ignores associated data, which would let every host unwrap every
        key.
        """
        if self._binds:
            return
        other = replace(context, purpose="proof")
        try:
            self._call_transit("decrypt", self._key, other, "plaintext", ciphertext=ciphertext)
        except _DecryptionFailedError:
            self._binds = True
            return
        raise CustodyError(
            f"{self._client.address} ignores associated data, so wrapped keys would not be bound "
            "to their host and volume: it must be Vault 1.13 or later, or OpenBao"
        )

    def _unexpected_response_error(self, action: str) -> CustodyError:
        return CustodyError(
            f"{action}: the response from {self._client.address} is not that of a transit engine: "
            "correct custody_vault_address and custody_vault_key"
        )


def _translate_vault_error(
    refusal: VaultError, what: str, key: str, context: KeyContext
) -> CustodyError:
    """Convert a refusal by the transit engine into a `CustodyError` that names the fix."""
    mount, _, name = key.rpartition("/")
    if "message authentication failed" in refusal.text:
        return _DecryptionFailedError(
            f"{what}: the ciphertext does not belong to the {context}, or is damaged: restore the "
            "key backup or the LUKS header (strongbox help volume-keys)"
        )
    if "(too old)" in refusal.text:
        return _DecryptionFailedError(
            f"{what}: it was wrapped by a key version below min_decryption_version: lower that "
            "until all keys are rewrapped; if the version was trimmed, only a printed recovery key "
            "opens the volume"
        )
    remedies = {
        "encryption key not found": (
            "there is no such key: correct custody_vault_key, or have it created with the "
            "commands from `strongbox custody policy -i INVENTORY` (if the key was deleted, use a "
            "printed recovery key)"
        ),
        "soft-deleted key": (
            "the key is soft-deleted, and can be restored: bao write -f "
            f"{mount}/keys/{name}/soft-delete-restore"
        ),
        "version is too new": "it was wrapped by a version of the key that this server does not "
        "have: correct custody_vault_address, or restore the server from a newer backup",
        "invalid ciphertext": (
            "the ciphertext is damaged: restore the key backup or the LUKS header (strongbox help "
            "volume-keys)"
        ),
        "key derivation": "the key uses key derivation: create one with derived=false",
        "not supported for key type": "the key must be of type aes256-gcm96",
        "non-AEAD cipher": "the key must be of type aes256-gcm96",
    }
    for text, remedy in remedies.items():
        if text in refusal.text:
            return CustodyError(f"{what}: {remedy}")
    by_status = {
        403: (
            "the token's policies do not allow this, or there is no such key: compare the "
            "policies with `strongbox custody policy -i INVENTORY` (strongbox help custody)"
        ),
        404: (
            "there is no transit engine at that path: correct custody_vault_key and "
            "custody_vault_namespace"
        ),
    }
    reason = by_status.get(
        refusal.status,
        f"Vault refuses the request ({refusal}): look for the request in Vault's audit log",
    )
    return CustodyError(f"{what}: {reason}")


def at_boot(settings: Mapping[str, Any], identity: str) -> VaultCustody:
    """Create the Vault client with which a host unwraps its own LUKS keys at boot.

    :param identity: the path of the file with the secret ID of the host's AppRole.
    """
    credential = check_approle_secret_id(
        backend_support.read_credential_file(identity, "identity"),
        f"identity {identity}",
    )
    role = AppRoleCredentials(
        settings["mount"], settings["role_id"], credential, settings.get("former_mount", "")
    )
    client = VaultClient(settings["address"], lambda: role, settings["ca"])
    key, *old_keys = settings["keys"]
    return VaultCustody(client, key, old_keys)
