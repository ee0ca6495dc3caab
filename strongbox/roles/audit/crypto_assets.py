"""Lists the SIEM connection and its client certificate for the cryptographic inventory."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace

from strongbox.compliance.crypto_assets import Asset, KeyKind, ProtocolAsset
from strongbox.engine.host_role import HostRole
from strongbox.roles.audit import files
from strongbox.roles.audit.role import AuditRole
from strongbox.roles.tls.crypto_assets import make_cert_inventory_entry


class SiemAssetsRole(HostRole):
    @property
    def crypto_assets(self) -> Iterator[Asset]:
        settings = self.here.node.audit
        if not settings.siem:
            return
        yield ProtocolAsset(
            id=f"tls-siem-{self.here.name}",
            name="TLS",
            purpose="audit events",
            place=f"outbound to {settings.siem}",
            is_observed=False,
            family="tls",
        )
        if settings.identity:  # otherwise its certificate is in one of the host's keystores
            host = self.here.get_role(AuditRole).host
            asset = make_cert_inventory_entry(
                files.load_siem_client_certificate(host), "SIEM client certificate",
                "mTLS to the SIEM",
                files.siem_client_key_and_cert_path(host), self.here.key_file_protection_text,
            )  # fmt: skip
            rotation = (
                "put a new key and certificate into the file that audit_identity names, then run "
                "`pyinfra INVENTORY deploys/site.py`"
            )
            # It is read from the operator's file, not from the host's copy.
            yield replace(asset, is_observed=False, kind=KeyKind.CERTIFICATE, rotation=rotation)
