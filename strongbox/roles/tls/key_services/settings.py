"""Settings for connecting to a key service that holds CA keys.

Endpoints and libraries come only from these settings, never from the CA directory.
"""

from __future__ import annotations

import re
from collections.abc import Sequence
from functools import cache
from itertools import combinations
from typing import Annotated, Any, Self

from pydantic import BeforeValidator, Field, model_validator

from strongbox.engine.settings import Settings
from strongbox.operator_io.secret_source import parse_command_setting
from strongbox.roles.custody.aws_regions import REGION
from strongbox.roles.custody.vault.settings import ADDRESS
from strongbox.roles.tls.key_services.key_service_base import KeyService

#: The key that selects each kind of service, and the keys that go with it.
KINDS = {
    "pkcs11": ("token", "pin_file", "pin_command"),
    "vault": ("address", "ca_file", "token_file", "role_id", "secret_id_file", "approle"),
    "aws_kms": ("endpoint",),
}
_MOUNT = re.compile(r"\w[\w.-]*(/\w[\w.-]*)*", re.ASCII)
_ENDPOINT = re.compile(r"(https://[a-z0-9.:-]+/?|http://127\.0\.0\.1:[0-9]+/?)?")


class KeyServiceSettings(Settings):
    """The connection settings of an HSM, Vault's transit engine or AWS KMS."""

    pkcs11: str = Field(
        default="",
        description="Absolute path of the HSM's PKCS#11 library. Set one of `pkcs11`, `vault` and "
        "`aws_kms`.",
    )
    token: str = Field(default="", description="Label of the PKCS#11 token.")
    pin_file: str = Field(default="", description="File with the token's user PIN, mode 0600.")
    pin_command: Annotated[tuple[str, ...], BeforeValidator(parse_command_setting)] = Field(
        default=(), description="Command that prints the PIN, used instead of `pin_file`."
    )
    vault: str = Field(default="", description="Mount path of a Vault or OpenBao transit engine.")
    address: str = Field(default="", description="URL of Vault, as https://HOST:PORT.")
    ca_file: str = Field(
        default="",
        description="File with the CA certificates that verify Vault's TLS certificate. Default: "
        "the system's trust store.",
    )
    token_file: str = Field(
        default="~/.vault-token",
        description="File with the Vault token, used unless `role_id` is set.",
    )
    role_id: str = Field(default="", description="Role ID for AppRole authentication.")
    secret_id_file: str = Field(default="", description="File with the AppRole's secret ID.")
    approle: str = Field(default="auth/approle", description="Path of the AppRole auth method.")
    aws_kms: str = Field(default="", description="Region of AWS KMS.")
    endpoint: str = Field(
        default="", description="URL of a KMS endpoint to use instead of the regional one."
    )

    @property
    def kind(self) -> str:
        return next(kind for kind in KINDS if getattr(self, kind))

    @model_validator(mode="before")
    @classmethod
    def _reject_inline_hsm_pin(cls, data: Any) -> Any:
        if isinstance(data, dict) and "pin" in data:
            raise ValueError("'pin' is not a setting: set 'pin_file' or 'pin_command'")
        return data

    @model_validator(mode="after")
    def _require_exactly_one_service(self) -> Self:
        """Validate that exactly one kind of key service is selected, with the fields that
        it needs.
        """
        if sum(bool(getattr(self, kind)) for kind in KINDS) != 1:
            raise ValueError("set exactly one of 'pkcs11', 'vault' and 'aws_kms'")
        if foreign := sorted(self.model_fields_set - {*KINDS, *KINDS[self.kind]}):
            raise ValueError(f"{foreign[0]!r} does not apply to {self.kind!r}: remove it")
        if self.pkcs11 and not (self.pkcs11.startswith("/") and self.token):
            raise ValueError("set 'pkcs11' to the library's absolute path, and 'token' to a label")
        if self.pkcs11 and bool(self.pin_file) == bool(self.pin_command):
            raise ValueError("set either 'pin_file' or 'pin_command'")
        if self.vault and not _MOUNT.fullmatch(self.vault):
            raise ValueError("'vault' must be the mount path of a transit engine, such as kafka-ca")
        if self.vault and not ADDRESS.fullmatch(self.address):
            raise ValueError("'address' must be https://HOST:PORT, without a path")
        if bool(self.role_id) != bool(self.secret_id_file):
            raise ValueError("set both 'role_id' and 'secret_id_file', or none")
        if self.aws_kms and not REGION.fullmatch(self.aws_kms):
            raise ValueError("'aws_kms' must be a region, such as eu-central-1")
        if not _ENDPOINT.fullmatch(self.endpoint):
            raise ValueError("'endpoint' must be an https URL without path or credentials")
        return self


def reject_shared_credentials(declared: Sequence[KeyServiceSettings]) -> None:
    """Raise ValueError if a PKCS#11 token is declared twice, or two Vault servers would be sent the
    same secret.
    """
    for one, other in combinations(declared, 2):
        if one.pkcs11 and (one.pkcs11, one.token) == (other.pkcs11, other.token):
            raise ValueError(
                f"the PKCS#11 token {one.token!r} is declared twice, so a wrong PIN would be tried "
                "twice: remove it from tls_ca_old_key_services"
            )
        secrets = {item.secret_id_file or item.token_file for item in (one, other)}
        addresses = {item.address.rstrip("/") for item in (one, other)}
        if one.vault and other.vault and len(addresses) > len(secrets):
            raise ValueError(
                f"{one.address} and {other.address} would both be sent the secret in "
                f"{secrets.pop()}: set another 'token_file' or 'secret_id_file' in "
                "tls_ca_old_key_services"
            )


@cache
def get_key_service_client(settings: KeyServiceSettings) -> KeyService:
    """Return the client for a key service. There is one per process, so that a failed login is not
    repeated.
    """
    from strongbox.roles.tls.key_services import aws_kms, pkcs11, vault

    if settings.pkcs11:
        return pkcs11.Pkcs11KeyService(settings)
    return (
        vault.VaultTransitKeyService(settings)
        if settings.vault
        else aws_kms.AwsKmsKeyService(settings)
    )
