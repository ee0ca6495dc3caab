"""Converts the scan of a host's TLS ports into cryptographic inventory entries. Pure.

`host/cipher_suites.py` does the scan.
"""

from __future__ import annotations

from collections.abc import Collection, Sequence

from strongbox.compliance.crypto_assets import Algorithm, AssetListing, KeyExchange, ProtocolAsset
from strongbox.engine.tls_port_spec import Listener
from strongbox.protocol.tls_hello import HYBRID_GROUPS
from strongbox.workflows.verify.host.cipher_suites import TlsSupport, VersionSupport
from strongbox.workflows.verify.model import ExpectedHost

_PURPOSES = {"quorum": "ZooKeeper quorum", "zookeeper": "ZooKeeper clients", "https": "HTTPS"}


def classify_key_exchange(versions: Collection[str], groups: Collection[str]) -> KeyExchange:
    """Return whether a port accepts only classical key exchange, also post-quantum hybrid groups,
    or only those.

    :param groups: the accepted groups of TLS 1.3. Older versions have no hybrid groups.
    """
    hybrid = {*groups} & {*HYBRID_GROUPS.values()}
    if not hybrid:
        return KeyExchange.CLASSICAL
    is_only = hybrid == {*groups} and {*versions} == {"1.3"}
    return KeyExchange.HYBRID_ONLY if is_only else KeyExchange.OFFERS_HYBRID


def list_tls_inventory_entries(declared: ExpectedHost, ports: Sequence[TlsSupport]) -> AssetListing:
    """Return an inventory entry for each TLS version that each of the host's ports accepts.

    A port that could not be probed is listed with its declared versions.
    """
    listing = AssetListing()
    for listener, port in zip(declared.listeners, ports, strict=True):
        listing += _list_tls_entries_of_port(declared.name, listener, port)
    return listing


def _list_tls_entries_of_port(host: str, listener: Listener, port: TlsSupport) -> AssetListing:
    if port.absent and listener.optional:
        return AssetListing()
    unprobed = {
        protocol.removeprefix("TLSv"): VersionSupport(suites=[], groups=[])
        for protocol in listener.protocols
    }
    groups = [group for version in port.versions.values() for group in version.groups]
    assets = tuple(
        ProtocolAsset(
            id=f"tls-{name}-{host}:{listener.port}",
            name=f"TLS {name}",
            purpose=_PURPOSES.get(listener.protocol, f"listener {listener.name}".strip()),
            place=f"port {listener.port}",
            is_observed=bool(port.versions),
            family="tls",
            version=name,
            suites=tuple(version.suites),
            groups=tuple(
                Algorithm(group, "kem" if group in HYBRID_GROUPS.values() else "key-agree")
                for group in version.groups
            ),
            key_exchange=classify_key_exchange(port.versions, groups) if port.versions else None,
        )
        for name, version in (port.versions or unprobed).items()
    )
    reason = port.absent or port.error or "the probe result is invalid"
    gaps = () if port.versions else (f"port {listener.port} could not be probed: {reason}",)
    return AssetListing(assets, gaps)
