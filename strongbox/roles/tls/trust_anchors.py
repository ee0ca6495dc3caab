"""Authenticates the CA directory against the CAs that a host already trusts."""

from __future__ import annotations

import datetime
from collections.abc import Mapping

from cryptography import x509

from strongbox.roles.tls.certificates import HostCertificates
from strongbox.roles.tls.pki import manifest
from strongbox.roles.tls.pki.authority import Authorities, Authority, Keyring
from strongbox.roles.tls.pki.manifest import Manifest, ManifestError
from strongbox.roles.tls.store_diff import StoreObservation, signed_by

Seen = Mapping[str, StoreObservation]


def manifests(
    certificates: HostCertificates, seen: Seen, authorities: Authorities, now: datetime.datetime
) -> list[tuple[Manifest, list[x509.Certificate]]]:
    """Return the manifest of each CA that the host uses, with the host's trust anchors for it.

    Raises ManifestError if the directory is inconsistent, has lost a manifest, or would make the
    host trust a generation again that it has dropped.
    """
    by_ca = {name: manifest.load(authorities, name, now) for name in authorities.generations}
    unsigned = [item for item in by_ca.values() if not item.signed]
    if unsigned and any(store.ca_signed for store in seen.values()):
        raise manifest.removed(unsigned[0].path)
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
        _refuse_older(by_ca[name], trusted)
        # The issuer of a host's certificate is an anchor too, should its truststore be lost.
        leaves = [store.leaf for store in ca_stores if store.leaf]
        issuers = [
            entry for entry in generations if any(signed_by(x, entry.certificate) for x in leaves)
        ]
        anchored.append((by_ca[name], [item.certificate for item in (*trusted, *issuers)]))
    return anchored


def _refuse_older(found: Manifest, trusted: list[Authority]) -> None:
    """Raise ManifestError if the directory trusts an old CA generation that the host has dropped.

    Signatures cannot detect this: a manifest from before the retirement is still validly signed.
    """
    for ca in found.trusted if trusted else ():
        if ca not in trusted and ca.generation < trusted[-1].generation:
            raise ManifestError(
                f"{ca.path} is not retired in the CA directory, but the host has replaced it "
                f"with the newer CA generation g{trusted[-1].generation}: get the newest copy of "
                "the CA directory (git pull)"
            )


def prove(
    certificates: HostCertificates,
    seen: Seen,
    authorities: Authorities,
    now: datetime.datetime,
    keyring: Keyring,
) -> None:
    """Authenticate each CA that the host uses, against the host's trust anchors or else the CA's
    key.

    Raises an OperatorError if a CA cannot be authenticated.
    """
    for ca_manifest, anchors in manifests(certificates, seen, authorities, now):
        ca_manifest.prove(keyring, anchors)
