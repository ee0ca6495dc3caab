"""The settings with which the operator's machine reaches Vault or OpenBao, and logs in.

Volumes, CA keys, the external signer and message keys all use these names and this code.
"""

from __future__ import annotations

import re
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

from pydantic import BeforeValidator, Field

from strongbox.custody.backend_base import (
    read_pem_certificates_file,
    read_secret_from_file_or_command,
)
from strongbox.custody.protocol import CustodyError
from strongbox.engine.settings import Settings
from strongbox.operator_io.secret_source import parse_command_setting

if TYPE_CHECKING:
    from strongbox.custody.vault.client import AppRoleCredentials, VaultClient

ADDRESS = re.compile(r"https://([A-Za-z0-9.-]+|\[[0-9a-f:]+\])(:[0-9]{1,5})?/?")
#: A namespace or a mount, with or without the slashes that Vault shows around it.
PATH = re.compile(r"/?\w[\w.-]*(/\w[\w.-]*)*/?", re.ASCII)
DEFAULT_TOKEN_FILE = "~/.vault-token"  # noqa: S105


def join_vault_path(*parts: str) -> str:
    """Join parts of a path, such as a namespace and a key. Empty parts are left out."""
    return "/".join(filter(None, (part.strip("/") for part in parts)))


_TOKEN = r"(hv)?[sbr]\.[\w.-]{20,}"  # noqa: S105


def read_vault_token(file: str, otherwise: str, command: tuple[str, ...] = ()) -> str:
    """Return the operator's Vault token from a command or a file.

    :param otherwise: an alternative to `vault login`, for the error message.
    :raises CustodyError: if there is no readable token.
    """
    # VAULT_TOKEN is neither read nor removed from the environment: other commands may need it.
    if not command and not Path(file).expanduser().exists():
        if re.fullmatch(_TOKEN, file):
            raise CustodyError(
                "the Vault token's file is set to what looks like the token itself: put the token "
                "into a file of mode 0600, and give its path"
            )
        raise CustodyError(
            f"there is no Vault token in {file}: log in with `vault login`, or {otherwise} "
            "(VAULT_TOKEN is not read)"
        )
    return read_secret_from_file_or_command("Vault token", file, command, word=True)


class VaultConnection(Settings):
    """A Vault server, a namespace in it, and a login by token or AppRole."""

    address: str = Field(default="", description="URL of Vault or OpenBao, as https://HOST:PORT.")
    namespace: str = Field(
        default="",
        description="Vault namespace of the engine and of AppRole, such as `admin` in HCP Vault.",
    )
    ca_file: str = Field(
        default="",
        description="File on the operator's machine with the CA certificates that verify Vault's "
        "TLS certificate. Default: the system's trust store.",
    )
    token_file: str = Field(
        default=DEFAULT_TOKEN_FILE,
        description="File on the operator's machine with the Vault token, mode 0600. The default "
        "is the file that `vault login` writes.",
    )
    token_command: Annotated[tuple[str, ...], BeforeValidator(parse_command_setting)] = Field(
        default=(),
        description="Command that prints the Vault token, used instead of the file. It runs "
        "without a shell, and only when Vault has to be contacted.",
    )
    role_id: str = Field(
        default="", description="Role ID for AppRole authentication, used instead of a token."
    )
    secret_id_file: str = Field(
        default="",
        description="File on the operator's machine with the AppRole's secret ID, mode 0600.",
    )
    approle: str = Field(
        default="approle",
        description="Mount path of the AppRole auth method, with or without `auth/`.",
    )

    def check_connection(self, prefix: str = "") -> None:
        """Raise ValueError if a setting is malformed, or the login is ambiguous or incomplete.

        :param prefix: what precedes the fields' names in the settings, such as ``custody_vault_``.
        """

        def name(field: str) -> str:
            return f"{prefix}{field}" if prefix else repr(field)

        if self.address and not ADDRESS.fullmatch(self.address):
            raise ValueError(f"{name('address')}: must be https://HOST:PORT, without a path")
        if self.namespace.strip("/") and not PATH.fullmatch(self.namespace):
            raise ValueError(f"{name('namespace')}: must be a namespace path, such as team/kafka")
        # Earlier releases took an empty one in a dictionary, as long as it was not used.
        if (self.approle or self.role_id or prefix) and not PATH.fullmatch(self.approle):
            raise ValueError(f"{name('approle')}: must be the path of a mount, such as approle")
        if bool(self.role_id) != bool(self.secret_id_file):
            raise ValueError(
                f"{name('role_id')} and {name('secret_id_file')}: set both to log in with "
                "AppRole, or neither to use a token"
            )
        if self.role_id and self.token_command:
            raise ValueError(
                f"{name('role_id')} and {name('token_command')}: set only one, as they are two "
                "ways to log in to Vault"
            )

    @property
    def approle_location(self) -> tuple[str, str]:
        """The namespace of the AppRole auth method, and its name below ``auth/``.

        Written as ``NAMESPACE/auth/NAME``, it is in that namespace instead of the engine's.
        """
        parts = re.fullmatch(r"(?:(?:(.+?)/)??auth/)?(.+)", self.approle.strip("/"))
        assert parts
        return (parts[1] or self.namespace).strip("/"), parts[2]

    @property
    def approle_path(self) -> str:
        namespace, name = self.approle_location
        return join_vault_path(namespace, "auth", name)

    def namespaced(self, path: str) -> str:
        """Prefix a path with the namespace, which Vault accepts in place of a header."""
        return join_vault_path(self.namespace, path)

    def render_exports(self) -> str:
        """Return the shell lines that point the `vault` command at this server and namespace."""
        namespace = self.namespace.strip("/")
        line = f"export VAULT_ADDR={self.address}"
        return f"{line}\nexport VAULT_NAMESPACE={namespace}" if namespace else line

    def make_client(
        self, prefix: str, *, alternative: str = "", former_approle_path: str = ""
    ) -> VaultClient:
        """Return a client that logs in when it is first used.

        :param prefix: what precedes the fields' names in error messages.
        :param alternative: what to suggest besides `vault login`, if not ``token_command``.
        :param former_approle_path: as ``former_mount`` of `AppRoleCredentials`.
        :raises CustodyError: if the file with the CA certificates cannot be read.
        """
        from strongbox.custody.vault.client import VaultClient

        otherwise = alternative or f"set {prefix}token_command"
        login = partial(self._read_credentials, otherwise, former_approle_path)
        ca = read_pem_certificates_file(self.ca_file, f"{prefix}ca_file")
        return VaultClient(self.address.rstrip("/"), login, ca, prefix)

    def _read_credentials(self, otherwise: str, former_path: str) -> str | AppRoleCredentials:
        from strongbox.custody.vault import client

        if not self.role_id:
            return read_vault_token(self.token_file, otherwise, self.token_command)
        file = self.secret_id_file
        secret_id = client.check_approle_secret_id(
            read_secret_from_file_or_command("Vault secret id", file), file
        )
        return client.AppRoleCredentials(self.approle_path, self.role_id, secret_id, former_path)
