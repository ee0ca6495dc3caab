"""Settings for wrapping volume keys with Vault, and the loading of the operator's Vault
credentials.
"""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, ClassVar, Self

from pydantic import BeforeValidator, Field, model_validator

from strongbox.operator_io.secret_source import parse_command_setting
from strongbox.roles.custody.backend_base import (
    BootUnwrapConfig,
    CustodyBackendSettings,
    list_boot_unwrap_modules,
    read_secret_from_file_or_command,
)
from strongbox.roles.custody.protocol import Custody, CustodyError

if TYPE_CHECKING:
    from strongbox.roles.custody.vault.client import AppRoleCredentials

ADDRESS = re.compile(r"https://([A-Za-z0-9.-]+|\[[0-9a-f:]+\])(:[0-9]{1,5})?/?")
_PATH = r"[A-Za-z0-9_][A-Za-z0-9_.-]*(/[A-Za-z0-9_][A-Za-z0-9_.-]*)"
_KEY = re.compile(rf"((?!.*/keys/){_PATH}+)?")
_NAMESPACE = re.compile(_PATH + "*/?")


def read_vault_token(file: str, otherwise: str, command: tuple[str, ...] = ()) -> str:
    """Return the operator's Vault token from a command or a file.

    :param otherwise: an alternative to `vault login`, for the error message.
    :raises CustodyError: if there is no readable token.
    """
    # VAULT_TOKEN is neither read nor removed from the environment: other commands may need it.
    if not command and not Path(file).expanduser().exists():
        raise CustodyError(
            f"there is no Vault token in {file}: log in with `vault login`, or {otherwise} "
            "(VAULT_TOKEN is not read)"
        )
    return read_secret_from_file_or_command("Vault token", file, command, word=True)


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

    vault_address: str = Field(
        default="", description="With `vault`: URL of Vault or OpenBao, as https://HOST:PORT."
    )
    vault_namespace: str = Field(
        default="",
        description="Vault namespace of the transit engine and of AppRole, if namespaces are used.",
    )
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
    vault_ca_file: str = Field(
        default="",
        description="File on the operator's machine with the CA certificates that verify Vault's "
        "TLS certificate. Default: the system's trust store.",
    )
    vault_token_file: str = Field(
        default="~/.vault-token",
        description="File on the operator's machine with the Vault token, mode 0600. The default "
        "is the file that `vault login` writes.",
    )
    vault_token_command: Annotated[tuple[str, ...], BeforeValidator(parse_command_setting)] = Field(
        default=(),
        description="Command that prints the Vault token, used instead of the file. It runs "
        "without a shell, and only when Vault has to be contacted.",
    )
    vault_role_id: str = Field(
        default="", description="Role ID for AppRole authentication, used instead of a token."
    )
    vault_secret_id_file: str = Field(
        default="",
        description="File on the operator's machine with the AppRole's secret ID, mode 0600.",
    )
    vault_approle: str = Field(
        default="approle", description="Mount path of the AppRole auth method."
    )

    @model_validator(mode="after")
    def _validate_vault_settings(self) -> Self:
        self.check_setting_matches_pattern(
            "vault_address", ADDRESS, "https://HOST:PORT, without a path"
        )
        self.check_setting_matches_pattern(
            "vault_namespace", _NAMESPACE, "a namespace path, such as team/kafka"
        )
        if not _NAMESPACE.fullmatch(self.vault_approle):
            raise ValueError("custody_vault_approle: must be the path of a mount, such as approle")
        for field in ("vault_key", "vault_old_keys"):
            self.check_setting_matches_pattern(field, _KEY, "MOUNT/NAME, such as transit/kafka")
        if bool(self.vault_role_id) != bool(self.vault_secret_id_file):
            raise ValueError(
                "custody_vault_role_id and custody_vault_secret_id_file: set both to log in with "
                "AppRole, or neither to use a token"
            )
        if self.vault_role_id and self.vault_token_command:
            raise ValueError(
                "custody_vault_role_id and custody_vault_token_command: set only one, as they are "
                "two ways to log in to Vault"
            )
        if self.vault_old_keys and not self.vault_address:
            raise ValueError("custody_vault_address: is required with custody_vault_old_keys")
        return self

    def create_key_wrapper(self) -> Custody:
        from strongbox.roles.custody.vault.client import VaultClient
        from strongbox.roles.custody.vault.custody import VaultCustody

        client = VaultClient(
            self.vault_address.rstrip("/"),
            self._read_credentials,
            self.read_certificate_setting("vault_ca_file"),
        )
        key = self._namespaced_path(self.vault_key) if self.vault_key else ""
        return VaultCustody(client, key, self.vault_old_keys, self.vault_min_version)

    def boot_unwrap_config(self, cluster: str, host: str, imds: str) -> BootUnwrapConfig | None:
        from strongbox.roles.custody.vault import policy

        return BootUnwrapConfig(
            scheme=VaultSettings.SCHEME,
            modules=list_boot_unwrap_modules("vault.custody", "vault.client", "https"),
            settings={
                "address": self.vault_address.rstrip("/"),
                "ca": self.read_certificate_setting("vault_ca_file"),
                "keys": [self._namespaced_path(self.vault_key), *self.vault_old_keys],
                "mount": self._namespaced_path(f"auth/{self.vault_approle}"),
                "role_id": policy.vault_role_name(cluster, host),
            },
        )

    def render_key_service_setup(self, cluster: str, hosts: Sequence[str]) -> str:
        from strongbox.roles.custody.vault import policy

        return policy.render_vault_setup(cluster, hosts, self)

    def _namespaced_path(self, path: str) -> str:
        """Prefix a path with the Vault namespace, which Vault accepts instead of a namespace
        header.
        """
        return "/".join(filter(None, (self.vault_namespace.strip("/"), path.strip("/"))))

    def _read_credentials(self) -> str | AppRoleCredentials:
        from strongbox.roles.custody.vault import client

        if not self.vault_role_id:
            otherwise = "set custody_vault_token_command"
            return read_vault_token(self.vault_token_file, otherwise, self.vault_token_command)
        file = self.vault_secret_id_file
        secret_id = client.check_approle_secret_id(
            read_secret_from_file_or_command("Vault secret id", file), file
        )
        mount = self._namespaced_path(f"auth/{self.vault_approle}")
        return client.AppRoleCredentials(mount, self.vault_role_id, secret_id)
