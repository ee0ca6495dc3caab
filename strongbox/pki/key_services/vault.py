"""Key service that keeps CA keys in the transit engine of Vault or OpenBao."""

from __future__ import annotations

import base64
from collections.abc import Mapping
from functools import cached_property
from typing import Any

from cryptography.hazmat.primitives.serialization import load_pem_public_key

from strongbox.custody.protocol import CustodyAway, CustodyError
from strongbox.custody.vault import client
from strongbox.custody.vault.policy import IF_NAMES_FREE, render_policy_name_check
from strongbox.pki.key_services.key_service_base import (
    POLICY,
    KeyInfo,
    KeyServiceError,
    KeyServiceUnavailableError,
    ca_key_name_prefix,
    make_key_missing_error,
)
from strongbox.pki.key_services.settings_model import KeyServiceSettings
from strongbox.pki.private_keys import KeyType

_SETTING = "tls_ca_key_service."
# The CA certificate is for the key's first version, even after the key is rotated in Vault.
_VERSION = "1"
_EXPOSURE = {
    "exportable": "is exportable",
    "allow_plaintext_backup": "allows plaintext backups",
    "imported_key": "was imported",
    # A backup contains the private key, and its flags can be edited before it is restored.
    "restore_info": "was restored from a backup",
}
_ROTATED = "was rotated in Vault, which hides whether it was imported"


class VaultTransitKeyService:
    """The `KeyService` that creates CA keys in Vault's transit engine and signs with them."""

    has_one_role = False

    def __init__(self, settings: KeyServiceSettings) -> None:
        self._settings, self._mount = settings, settings.vault.strip("/")
        self._namespace = settings.namespace.strip("/")

    def __str__(self) -> str:
        engine = self._settings.namespaced(self._mount)
        return f"the transit engine {engine!r} of {self._settings.address}"

    def find(self, name: str) -> KeyInfo | None:
        response = self._call_vault("keys", name)
        if response is None:
            return None
        exposure = tuple(text for flag, text in _EXPOSURE.items() if response.get(flag))
        if str(response.get("latest_version")) != _VERSION:
            exposure += (_ROTATED,)
        try:
            public_key = load_pem_public_key(response["keys"][_VERSION]["public_key"].encode())
        except KeyError, TypeError, ValueError:
            return KeyInfo(None, exposure)
        unusable = self._describe_soft_deletion(name) if response.get("soft_deleted") else ""
        return KeyInfo(public_key, exposure, unusable)

    def names(self, prefix: str) -> list[str]:
        response = self._call_vault("keys", "") or {}
        return [name for name in map(str, response.get("keys") or ()) if name.startswith(prefix)]

    def create(self, name: str, key_type: KeyType) -> None:
        body = {"type": "rsa-3072" if key_type is KeyType.RSA_3072 else "ecdsa-p256"}
        if self._call_vault("keys", name, body) is None:
            fix = "see `strongbox ca policy -i INVENTORY`"
            if "/" in self._mount and not self._namespace:
                fix = f"if 'vault' begins with a namespace, move that to 'namespace', and {fix}"
            raise KeyServiceError(f"{self} does not exist: {fix}")

    def sign(self, name: str, data: bytes, is_rsa: bool) -> bytes:
        # Send the data, not a digest, so that Vault's audit log can show what was signed. The
        # algorithm is set because Vault defaults to RSA-PSS.
        body = {
            "input": base64.b64encode(data).decode(),
            "key_version": _VERSION,
            "signature_algorithm": "pkcs1v15",
        }
        response = self._call_vault("sign", f"{name}/sha2-256", body)
        if response is None:
            raise make_key_missing_error(self, name)
        try:
            return base64.b64decode(str(response.get("signature")).rpartition(":")[2])
        except ValueError:
            return b""  # fails verification

    def destroy_command(self, name: str, unfinished: bool = False) -> str:
        where = f"{self._command_options()} {self._mount}/keys/{name}"
        return f"vault write {where}/config deletion_allowed=true && vault delete {where}"

    def policy(self, cluster: str) -> str:
        mount, names = self._mount, f"{ca_key_name_prefix(cluster)}*"
        own = {
            f"strongbox-{cluster}-ca-{use}": [[f'"{mount}/{action}/{names}"']]
            for use, action in (("sign", "sign"), ("read", "keys"), ("create", "keys"))
        }
        return f"""\
# For an administrator of Vault; bao takes the same commands.
{self._settings.render_exports()}
vault secrets enable -path={mount} transit  # a mount for this cluster's CA keys only
# Makes the audit log show each certificate that is signed (base64, not hashed).
vault secrets tune -audit-non-hmac-request-keys=input {mount}

{render_policy_name_check(own)}

# To issue and renew certificates: operators, and the renewal timer.
{IF_NAMES_FREE}vault policy write strongbox-{cluster}-ca-sign - <<'END'
path "{mount}/sign/{names}" {{
  capabilities = ["update"]
  allowed_parameters = {{
    "input" = []
    "key_version" = []
    "signature_algorithm" = []
  }}
}}
END

# For verifications.
{IF_NAMES_FREE}vault policy write strongbox-{cluster}-ca-read - <<'END'
path "{mount}/keys/{names}" {{
  capabilities = ["read"]
}}
path "{mount}/keys/" {{
  capabilities = ["list"]
}}
END

# For `strongbox ca init` and rotate=ca, together with the policy to sign.
{IF_NAMES_FREE}vault policy write strongbox-{cluster}-ca-create - <<'END'
path "{mount}/keys/{names}" {{
  capabilities = ["read", "update"]
  allowed_parameters = {{
    "type" = ["ecdsa-p256", "rsa-3072"]
  }}
}}
END"""

    def _describe_soft_deletion(self, name: str) -> str:
        """Return the problem and the fix for a key that OpenBao has soft-deleted."""
        path = f"{self._mount}/keys/{name}/soft-delete-restore"
        return f"is soft-deleted: run `vault write {self._command_options()} -f {path}`"

    def _command_options(self) -> str:
        namespace = f" -namespace={self._namespace}" if self._namespace else ""
        return f"-address={self._settings.address}{namespace}"

    def _call_vault(
        self, action: str, name: str, body: Mapping[str, str] | None = None
    ) -> dict[str, Any] | None:
        """Send a request to the transit engine, and return the response, or None if the key or
        mount does not exist.
        """
        path = f"{self._settings.namespaced(self._mount)}/{action}/{name}"
        try:
            return self._client.send_request(path, body)
        except (client.VaultError, client.VaultInternalError) as error:
            if "minimum encryption" in error.text:
                raise KeyServiceError(
                    f"{self} no longer signs with version {_VERSION} at {path}: set the key's "
                    "min_encryption_version to 0"
                ) from None
            if "soft-deleted" in error.text:
                key = name.partition("/")[0]
                raise KeyServiceError(
                    f"the key {key} in {self} {self._describe_soft_deletion(key)}"
                ) from None
            if isinstance(error, client.VaultInternalError):
                raise KeyServiceUnavailableError(f"{self}: {error}") from None
            if error.status == 404 or "key not found" in error.text:
                return None
            fix = POLICY if error.status == 403 else "check Vault's log"
            raise KeyServiceError(f"{self} refuses {path} ({error}): {fix}") from None
        except CustodyAway as error:
            raise KeyServiceUnavailableError(f"{self}: {error}") from None
        except CustodyError as error:
            raise KeyServiceError(f"{self}: {error}") from None

    @cached_property
    def _client(self) -> client.VaultClient:
        return self._settings.make_client(_SETTING)
