"""Authenticates the CA directory, and compares it with what a host knows of it."""

from __future__ import annotations

import datetime
from collections.abc import Mapping
from pathlib import Path

from strongbox.pki import anchor_conversions
from strongbox.pki.ca_directory import CaDirectory, UnconvertedDirectoryError
from strongbox.pki.certificate_profiles import CaName
from strongbox.pki.cluster_cas import CaKeyring, CertificateAuthority, ClusterCas
from strongbox.pki.trust_anchor import SIGN, TrustAnchor, TrustError
from strongbox.roles.tls.keystore_diff import ObservedStore
from strongbox.roles.tls.store_specs import HostCertificates

ObservedStoresByPath = Mapping[str, ObservedStore]


def authenticate_host_cas(
    certificates: HostCertificates,
    observed: ObservedStoresByPath,
    cas: ClusterCas,
    now: datetime.datetime,
) -> TrustAnchor:
    """Check the directory against its trust anchor and a host's stores, and return the anchor.

    :raises TrustError: if the CA directory is inconsistent, has no anchor, or is older than the one
        that the host knows.
    """
    directory = CaDirectory(cas, CaKeyring.from_settings(certificates.settings), now)
    try:
        anchor = directory.authenticate()
    except UnconvertedDirectoryError:
        markers = (store.ca_marker for store in observed.values())
        if any(map(anchor_conversions.is_marker_of_anchor, markers)):
            raise directory.make_missing_anchor_error() from None
        raise
    reject_outdated_conversion(anchor.path, certificates.name, observed)
    for name in dict.fromkeys(store.spec.ca_name for store in certificates.stores.values()):
        on_host = [
            certificate
            for base, store in certificates.stores.items()
            if store.spec.ca_name is name
            for certificate in observed[base].trusted
        ]
        trusted = [ca for ca in cas.generations[name] if ca.certificate in on_host]
        _reject_dropped_cas(directory, name, trusted)
    return anchor


def reject_outdated_conversion(anchor: Path, host: str, observed: ObservedStoresByPath) -> None:
    """Raise if the anchor was made from an older CA directory than the one that a host has seen."""
    conversions = anchor_conversions.read_conversions(anchor)
    if any(conversions.is_older_than(store.ca_marker) for store in observed.values()):
        raise TrustError(
            f"{anchor} was converted from an older CA directory than the one that {host} has "
            "seen, so it may trust retired CAs: find out who put that directory back, and restore "
            "it and the anchor from the newest commit or backup. Only if they are lost, run "
            f"`{SIGN} --anchor-lost`"
        )


def _reject_dropped_cas(
    directory: CaDirectory, name: CaName, trusted: list[CertificateAuthority]
) -> None:
    """Raise if the directory trusts a CA that the host has dropped, as an outdated clone does."""
    desired = directory.cas.trusted_certificates(name, directory.now)
    if not trusted:
        return
    for ca in directory.cas.generations[name]:
        if (
            ca.certificate in desired
            and ca not in trusted
            and ca.generation < trusted[-1].generation
        ):
            raise TrustError(
                f"{ca.path} is not retired in the CA directory, but the host has replaced it "
                f"with the newer CA generation g{trusted[-1].generation}: get the newest copy of "
                "the CA directory (git pull)"
            )
