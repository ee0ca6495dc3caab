"""Settings for wrapping volume keys with a KMIP server, and setup instructions for its
administrator.
"""

from __future__ import annotations

import json
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from typing import TYPE_CHECKING, ClassVar, Self

from pydantic import Field, model_validator

from strongbox.compliance.crypto_assets import KeyAsset
from strongbox.custody.backend_base import (
    BootUnwrapConfig,
    CustodyBackendSettings,
    KeyServiceEndpoint,
    list_boot_unwrap_modules,
    read_secret_from_file_or_command,
)
from strongbox.custody.key_inventory_entries import (
    FORMER_WRAPPING_KEY,
    InventoryKeyUse,
    make_key_service_key_entry,
)
from strongbox.custody.protocol import Custody
from strongbox.system.distros import PackageNeed

if TYPE_CHECKING:
    import ssl

_SETUP_INSTRUCTIONS = """\
Create the following on the KMIP server (the terms are CipherTrust Manager's):

1. Groups {groups}.
2. Users, each in no other group that may use keys:{users}
3. For each user a KMIP client: a client profile with "Username Location in Certificate" CN, a
   registration token for one client, and the registered client. The certificate's CN is the user.
4. A certificate for the KMIP interface that is valid for {servers}. The one that CipherTrust
   Manager generates has another name. Replacing it interrupts the connections of all clients.
5. Key {key}: AES, 256 bits, usage mask Encrypt and Decrypt (12), active, not exportable, and with
   these permissions only:
{permissions}"""


class KmipSettings(CustodyBackendSettings):
    """Settings for wrapping volume keys with KMIP: the servers, the keys and the operator's client
    certificate.
    """

    KIND: ClassVar[str] = "kmip"
    SCHEME: ClassVar[str] = "kmip"
    # Once a key is set, `_validate_kmip_settings` requires the other settings.
    NEEDS: ClassVar[Mapping[str, str]] = {"kmip_key": "is required with custody_kind = 'kmip'"}
    KEEP: ClassVar[tuple[str, ...]] = ("kmip_old_keys",)

    kmip_servers: tuple[str, ...] = Field(
        default=(),
        strict=False,
        description="With `kmip`: the servers of the key manager, each as HOST or HOST:PORT "
        "(default port 5696). They are tried in order.",
    )
    kmip_key: str = Field(
        default="",
        description="With `kmip`: unique ID or name of the AES key in the key manager. Unlike an "
        "ID, a name can later refer to another key.",
    )
    kmip_old_keys: tuple[str, ...] = Field(
        default=(),
        strict=False,
        description="IDs or names of previous keys, which are used only to unwrap. List the old "
        "key here when you change custody_kmip_key.",
    )
    kmip_ca_file: str = Field(
        default="",
        description="PEM file on the operator's machine with the CA that issued the certificates "
        "of the KMIP servers.",
    )
    kmip_certificate: str = Field(
        default="",
        description="PEM file on the operator's machine with the client certificate that "
        "authenticates the operator to the key manager. Start the path with ~/ to give each "
        "operator their own.",
    )
    kmip_private_key: str = Field(
        default="",
        description="PEM file on the operator's machine with the unencrypted private key of "
        "custody_kmip_certificate, mode 0600.",
    )

    @model_validator(mode="after")
    def _validate_kmip_settings(self) -> Self:
        if not (self.kmip_servers or self.kmip_key or self.kmip_old_keys):
            return self
        from strongbox.custody.kmip import wire

        for server in self.kmip_servers:
            try:
                wire.parse_kmip_server(server)
            except ValueError as error:
                raise ValueError(f"custody_kmip_servers: {error}") from None
        for field in ("kmip_key", "kmip_old_keys"):
            self.check_setting_matches_pattern(
                field, wire.KEY, "a unique id or a name, without '='"
            )
        for field in ("kmip_servers", "kmip_ca_file", "kmip_certificate", "kmip_private_key"):
            if not getattr(self, field):
                raise ValueError(
                    f"{self.full_key(field)}: is required to connect to the KMIP server"
                )
        return self

    def create_key_wrapper(self) -> Custody:
        from strongbox.custody.kmip.custody import KmipCustody

        return KmipCustody(
            self.kmip_servers, self.kmip_key, self.kmip_old_keys, self._make_tls_context
        )

    def list_endpoints(self) -> Iterator[KeyServiceEndpoint]:
        from strongbox.custody.kmip.wire import parse_kmip_server

        for server in self.kmip_servers:
            host, port = parse_kmip_server(server)
            url = f"kmip://[{host}]:{port}" if ":" in host else f"kmip://{host}:{port}"
            yield KeyServiceEndpoint(
                "KMIP server", url, "client certificate", f"KMIP server {server}"
            )

    def list_current_keys(self, use: InventoryKeyUse) -> Iterator[KeyAsset]:
        from strongbox.custody.kmip.custody import KmipCustody

        def fetch_key_date(key: KeyAsset) -> KeyAsset:
            custody = KmipSettings.create_key_wrapper(self)
            assert isinstance(custody, KmipCustody)
            return replace(key, created=custody.fetch_key_creation_date())

        rotation = (
            "create a key on the KMIP server, set custody_kmip_key to it, add the old one to "
            "custody_kmip_old_keys, then run `strongbox custody rewrap -i INVENTORY` and "
            "`strongbox run rotate-volume-keys`"
        )
        yield make_key_service_key_entry(
            use, self.kmip_key, self._describe_kmip_servers(), rotation, fetch_key_date
        )

    def list_former_keys(self) -> Iterator[KeyAsset]:
        for key in self.kmip_old_keys:
            yield make_key_service_key_entry(
                FORMER_WRAPPING_KEY, key, self._describe_kmip_servers(), ""
            )

    def _describe_kmip_servers(self) -> str:
        return f"KMIP server {', '.join(self.kmip_servers)}"

    def boot_unwrap_config(self, cluster: str, host: str, imds: str) -> BootUnwrapConfig | None:
        return BootUnwrapConfig(
            scheme=KmipSettings.SCHEME,
            modules=(
                *list_boot_unwrap_modules("kmip.custody", "kmip.wire"),
                "strongbox.protocol.connection",
            ),
            settings={
                "servers": self.kmip_servers,
                "ca": self.read_certificate_setting("kmip_ca_file"),
                "keys": [self.kmip_key, *self.kmip_old_keys],
            },
            packages=(PackageNeed.CRYPTOGRAPHY,),
        )

    def render_key_service_setup(self, cluster: str, hosts: Sequence[str]) -> str:
        operators, host_group = f"strongbox-{cluster}-operators", f"strongbox-{cluster}-hosts"
        groups = [operators, host_group] if hosts else [operators]
        users = "".join(f"\n   - {host}: in {host_group}" for host in hosts)
        grants = dict.fromkeys(("ReadKey", "UseKey", "DecryptWithKey"), groups)
        return _SETUP_INSTRUCTIONS.format(
            key=self.kmip_key,
            groups=" and ".join(groups),
            users=f"\n   - one for each operator: in {operators}{users}",
            servers=", ".join(self.kmip_servers),
            permissions=json.dumps(grants | {"EncryptWithKey": [operators]}, indent=2),
        )

    def describe_host_revocation(self, cluster: str, host: str) -> str:
        return (
            f"on the KMIP server, revoke the client certificate of {host}, and delete its user "
            f"from the group strongbox-{cluster}-hosts"
        )

    def _make_tls_context(self) -> ssl.SSLContext:
        from strongbox.custody.kmip import custody

        private_key = read_secret_from_file_or_command(
            "KMIP private key", self.kmip_private_key, errors="replace"
        )
        return custody.make_kmip_tls_context(
            self.read_certificate_setting("kmip_ca_file"),
            self.read_certificate_setting("kmip_certificate", "your KMIP client certificate"),
            private_key,
            f"{self.kmip_certificate} and {self.kmip_private_key}",
        )
