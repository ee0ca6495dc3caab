"""Authenticates the CA directory against the CAs that a host already trusts."""

from __future__ import annotations

import datetime
from collections.abc import Mapping

from cryptography import x509

from strongbox.roles.tls.keystore_diff import ObservedStore, is_issued_by
from strongbox.roles.tls.pki import signed_directory_manifest
from strongbox.roles.tls.pki.cluster_cas import CaKeyring, CertificateAuthority, ClusterCas
from strongbox.roles.tls.pki.signed_directory_manifest import CaManifest, ManifestError
from strongbox.roles.tls.store_specs import HostCertificates

ObservedStoresByPath = Mapping[str, ObservedStore]


def load_manifests_with_anchors(
    certificates: HostCertificates,
    seen: ObservedStoresByPath,
    authorities: ClusterCas,
    now: datetime.datetime,
) -> list[tuple[CaManifest, list[x509.Certificate]]]:
    """Return, for each CA that the host uses, its signed manifest and the CA certificates on the
    host that can verify it.

    :raises ManifestError: if the CA directory is inconsistent, has lost a manifest, or would make
        the host trust an old CA certificate that it has already dropped.
    """
    by_ca = {
        name: signed_directory_manifest.load_manifest_covering_ca_dir(authorities, name, now)
        for name in authorities.generations
    }
    unsigned = [item for item in by_ca.values() if not item.signed]
    if unsigned and any(store.ca_signed for store in seen.values()):
        raise signed_directory_manifest.make_missing_manifest_error(unsigned[0].path)
    anchored = []
    for name in dict.fromkeys(store.spec.authority for store in certificates.stores.values()):
        generations = authorities.generations[name]
        ca_stores = [
            seen[base]
            for base, entry in certificates.stores.items()
            if entry.spec.authority is name
        ]
        trusted = [
            item for item in generations if any(item.certificate in s.trusted for s in ca_stores)
        ]
        _reject_rolled_back_manifest(by_ca[name], trusted)
        # The issuer of a host's certificate is an anchor too, should its truststore be lost.
        leaves = [store.leaf_certificate for store in ca_stores if store.leaf_certificate]
        issuers = [
            entry
            for entry in generations
            if any(is_issued_by(x, entry.certificate) for x in leaves)
        ]
        anchored.append((by_ca[name], [item.certificate for item in (*trusted, *issuers)]))
    return anchored


def _reject_rolled_back_manifest(found: CaManifest, trusted: list[CertificateAuthority]) -> None:
    """Raise ManifestError if the CA directory was rolled back: it trusts an old CA certificate that
    the host has already dropped.

    Signatures cannot detect this, as a manifest from before that CA was retired is still validly
    signed.
    """
    for ca in found.trusted_generations if trusted else ():
        if ca not in trusted and ca.generation < trusted[-1].generation:
            raise ManifestError(
                f"{ca.path} is not retired in the CA directory, but the host has replaced it "
                f"with the newer CA generation g{trusted[-1].generation}: get the newest copy of "
                "the CA directory (git pull)"
            )


def authenticate_host_cas(
    certificates: HostCertificates,
    seen: ObservedStoresByPath,
    authorities: ClusterCas,
    now: datetime.datetime,
    keyring: CaKeyring,
) -> None:
    """Verify that each CA that the host uses is genuine in the CA directory, or raise
    OperatorError.

    The proof is a CA certificate that the host already trusts, or else opening the CA's private
    key.
    """
    for ca_manifest, anchors in load_manifests_with_anchors(certificates, seen, authorities, now):
        ca_manifest.authenticate(keyring, anchors)
