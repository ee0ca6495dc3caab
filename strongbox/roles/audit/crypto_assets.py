"""Lists the SIEM connection and its client certificate for the cryptographic inventory."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace

from strongbox.compliance.crypto_assets import Asset, KeyKind, ProtocolAsset
from strongbox.roles.audit import files
from strongbox.roles.audit.files import AuditHost
from strongbox.roles.tls.crypto_assets import make_cert_inventory_entry


def list_siem_assets(name: str, host: AuditHost, key_protection: str) -> Iterator[Asset]:
    """Yield a host's connection to the SIEM, and the client certificate that the operator gave."""
    settings = host.settings
    if not settings.siem:
        return
    yield ProtocolAsset(
        id=f"tls-siem-{name}",
        name="TLS",
        purpose="audit events",
        place=f"outbound to {settings.siem}",
        is_observed=False,
        family="tls",
    )
    if settings.identity:  # otherwise its certificate is in one of the host's keystores
        asset = make_cert_inventory_entry(
            files.load_siem_client_certificate(host),
            name="SIEM client certificate",
            purpose="mTLS to the SIEM",
            place=files.siem_client_key_and_cert_path(host),
            protection=key_protection,
        )
        rotation = (
            "put a new key and certificate into the file that audit_identity names, then run "
            "`strongbox run site`"
        )
        # It is read from the operator's file, not from the host's copy.
        yield replace(asset, is_observed=False, kind=KeyKind.CERTIFICATE, rotation=rotation)
