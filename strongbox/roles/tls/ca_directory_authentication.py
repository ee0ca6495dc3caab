"""Authenticates the CA directory, and compares it with what a host knows of it."""

from __future__ import annotations

import datetime
from collections.abc import Mapping

from cryptography import x509

from strongbox.roles.tls.keystore_diff import ObservedStore, is_issued_by
from strongbox.roles.tls.pki import signed_directory_manifest
from strongbox.roles.tls.pki.ca_directory import CaDirectory
from strongbox.roles.tls.pki.certificate_profiles import CaName
from strongbox.roles.tls.pki.cluster_cas import CaKeyring, CertificateAuthority, ClusterCas
from strongbox.roles.tls.pki.signed_directory_manifest import CaManifest
from strongbox.roles.tls.pki.trust_anchor import TrustError
from strongbox.roles.tls.store_specs import HostCertificates

ObservedStoresByPath = Mapping[str, ObservedStore]


def load_manifests_with_anchors(
    certificates: HostCertificates,
    observed: ObservedStoresByPath,
    authorities: ClusterCas,
    now: datetime.datetime,
) -> list[tuple[CaManifest, list[x509.Certificate]]]:
    """Check the directory against its trust anchor. Without one, return the manifest of each CA
    that the host uses, and the CA certificates on the host that can prove it.

    :raises TrustError: if the CA directory is inconsistent, has lost its anchor or a manifest, or
        would make the host trust an old CA certificate that it has already dropped.
    """
    directory = CaDirectory(authorities, CaKeyring.from_settings(certificates.settings), now)
    by_ca = {}
    if not directory.read_anchor():
        reject_earlier_format(directory, observed)
        load = signed_directory_manifest.load_manifest_covering_ca_dir
        by_ca = {name: load(authorities, name, now) for name in authorities.generations}
    anchored = []
    for name in dict.fromkeys(store.spec.authority for store in certificates.stores.values()):
        generations = authorities.generations[name]
        ca_stores = [
            observed[base]
            for base, entry in certificates.stores.items()
            if entry.spec.authority is name
        ]
        trusted = [
            item for item in generations if any(item.certificate in s.trusted for s in ca_stores)
        ]
        _reject_dropped_cas(directory, name, trusted)
        if not by_ca:
            continue
        # The issuer of a host's certificate is an anchor too, should its truststore be lost.
        leaves = [store.leaf_certificate for store in ca_stores if store.leaf_certificate]
        issuers = [
            entry
            for entry in generations
            if any(is_issued_by(x, entry.certificate) for x in leaves)
        ]
        anchored.append((by_ca[name], [item.certificate for item in (*trusted, *issuers)]))
    return anchored


def reject_earlier_format(directory: CaDirectory, observed: ObservedStoresByPath) -> None:
    """For a directory without an anchor, raise if a host's marker is of a later data format."""
    if any(store.ca_anchored for store in observed.values()):
        raise directory.make_missing_anchor_error()
    if not any(store.ca_signed for store in observed.values()):
        return
    for name in directory.cas.generations:
        path = signed_directory_manifest.manifest_path(directory.cas.folder, name)
        if not path.exists():
            raise signed_directory_manifest.make_missing_manifest_error(path)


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


def authenticate_host_cas(
    certificates: HostCertificates,
    observed: ObservedStoresByPath,
    authorities: ClusterCas,
    now: datetime.datetime,
    keyring: CaKeyring,
) -> None:
    """Verify that each CA that the host uses is genuine, or raise OperatorError."""
    for ca_manifest, anchors in load_manifests_with_anchors(
        certificates, observed, authorities, now
    ):
        ca_manifest.authenticate(keyring, anchors)
