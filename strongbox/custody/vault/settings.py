"""Settings for wrapping volume keys with Vault."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping, Sequence
from typing import TYPE_CHECKING, Annotated, Any, ClassVar, Self

from pydantic import BeforeValidator, Field, model_validator

from strongbox.compliance.crypto_assets import KeyAsset
from strongbox.custody.backend_base import (
    BootUnwrapConfig,
    CustodyBackendSettings,
    KeyServiceEndpoint,
    list_boot_unwrap_modules,
)
from strongbox.custody.key_inventory_entries import (
    FORMER_WRAPPING_KEY,
    InventoryKeyUse,
    make_vault_key_entry,
)
from strongbox.custody.protocol import Custody
from strongbox.custody.vault.connection import ADDRESS, VaultConnection, read_vault_token
from strongbox.operator_io.secret_source import parse_command_setting

if TYPE_CHECKING:
    from strongbox.custody.vault.client import VaultClient

__all__ = ["ADDRESS", "VaultSettings", "read_vault_token"]

_PREFIX = "custody_vault_"
_KEY = re.compile(r"((?!.*/keys/)\w[\w.-]*(/\w[\w.-]*)+)?", re.ASCII)


def _connection_field(name: str) -> Any:
    """Return a field with the default and description of `VaultConnection`'s."""
    field = VaultConnection.model_fields[name]
    return Field(default=field.default, description=field.description)


class VaultSettings(CustodyBackendSettings):
    """Settings for wrapping volume keys with Vault: the server, the transit keys and the operator's
    login.
    """

    KIND: ClassVar[str] = "vault"
    SCHEME: ClassVar[str] = "vault"
    NEEDS: ClassVar[Mapping[str, str]] = dict.fromkeys(
        ("vault_address", "vault_key"), "is required with custody_kind = 'vault'"
    )
    KEEP: ClassVar[tuple[str, ...]] = ("vault_old_keys",)

    vault_address: str = _connection_field("address")
    vault_namespace: str = _connection_field("namespace")
    vault_key: str = Field(
        default="",
        description="With `vault`: key of the transit engine, as MOUNT/NAME, such as "
        "`transit/kafka`.",
    )
    vault_old_keys: tuple[str, ...] = Field(
        default=(),
        strict=False,
        description="Previous transit keys on the same server, each prefixed with its namespace. "
        "They are used only to unwrap.",
    )
    vault_min_version: int = Field(
        default=1,
        ge=1,
        description="Oldest acceptable version of custody_vault_key: keys that an older version "
        "wrapped are wrapped again. Use it when you raise the key's min_decryption_version.",
    )
    vault_ca_file: str = _connection_field("ca_file")
    vault_token_file: str = _connection_field("token_file")
    vault_token_command: Annotated[tuple[str, ...], BeforeValidator(parse_command_setting)] = (
        _connection_field("token_command")
    )
    vault_role_id: str = _connection_field("role_id")
    vault_secret_id_file: str = _connection_field("secret_id_file")
    vault_approle: str = _connection_field("approle")

    @model_validator(mode="after")
    def _validate_vault_settings(self) -> Self:
        self.vault_connection.check_connection(_PREFIX)
        for field in ("vault_key", "vault_old_keys"):
            self.check_setting_matches_pattern(field, _KEY, "MOUNT/NAME, such as transit/kafka")
        if self.vault_old_keys and not self.vault_address:
            raise ValueError("custody_vault_address: is required with custody_vault_old_keys")
        return self

    @property
    def vault_connection(self) -> VaultConnection:
        values = {name: getattr(self, f"vault_{name}") for name in VaultConnection.model_fields}
        return VaultConnection.model_construct(**values)

    @property
    def vault_key_path(self) -> str:
        """The path of the Vault transit key that wraps volume keys (``custody_vault_key``),
        prefixed with the Vault namespace.
        """
        return self.vault_connection.namespaced(self.vault_key)

    def vault_client(self) -> VaultClient:
        """Return a Vault client that logs in as the operator when it is first used."""
        return self.vault_connection.make_client(
            _PREFIX, former_approle_path=self._former_approle_path()
        )

    def create_key_wrapper(self) -> Custody:
        from strongbox.custody.vault.custody import VaultCustody

        key = self.vault_key_path if self.vault_key else ""
        return VaultCustody(self.vault_client(), key, self.vault_old_keys, self.vault_min_version)

    def list_endpoints(self) -> Iterator[KeyServiceEndpoint]:
        if self.kind == VaultSettings.KIND or self.vault_old_keys:
            yield KeyServiceEndpoint("Vault", self.vault_address, "Vault login")

    def list_current_keys(self, use: InventoryKeyUse) -> Iterator[KeyAsset]:
        yield make_vault_key_entry(use, self.vault_key_path, self.vault_address, self.vault_client)

    def list_former_keys(self) -> Iterator[KeyAsset]:
        for key in self.vault_old_keys:
            yield make_vault_key_entry(
                FORMER_WRAPPING_KEY, key, self.vault_address, self.vault_client
            )

    def boot_unwrap_config(self, cluster: str, host: str, imds: str) -> BootUnwrapConfig | None:
        from strongbox.custody.vault import policy

        former = self._former_approle_path()
        return BootUnwrapConfig(
            scheme=VaultSettings.SCHEME,
            modules=list_boot_unwrap_modules("vault.custody", "vault.client", "https"),
            settings={
                "address": self.vault_address.rstrip("/"),
                "ca": self.read_certificate_setting("vault_ca_file"),
                "keys": [self.vault_key_path, *self.vault_old_keys],
                "mount": self.vault_connection.approle_path,
                "role_id": policy.vault_role_name(cluster, host),
                **({"former_mount": former} if former else {}),
            },
        )

    def render_key_service_setup(self, cluster: str, hosts: Sequence[str]) -> str:
        from strongbox.custody.vault import policy

        return policy.render_vault_setup(cluster, hosts, self)

    def describe_host_revocation(self, cluster: str, host: str) -> str:
        from strongbox.custody.vault import policy

        return f"have Vault's administrator run `{policy.render_revocation(cluster, host, self)}`"

    def _former_approle_path(self) -> str:
        """Return where earlier releases logged in and had AppRole mounted, if that differs: they
        took ``auth/approle`` to mean ``auth/auth/approle``.
        """
        former = self.vault_connection.namespaced(f"auth/{self.vault_approle.strip('/')}")
        return "" if former == self.vault_connection.approle_path else former
