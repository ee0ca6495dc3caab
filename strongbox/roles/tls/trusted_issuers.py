"""Authenticates the file that a listener names in ``issuers`` with the trust anchor.

The inventory names the file, but not its content. A deploy lists its CAs at their first use. From
then on only `strongbox ca sign` adds one, and each deploy drops those that the file has lost.
"""

from __future__ import annotations

import datetime
import os
from collections.abc import Collection, Iterable, Mapping
from pathlib import Path

from cryptography import x509

from strongbox.operator_io.text import abbreviate
from strongbox.pki import external_ca, trust_anchor
from strongbox.pki.cluster_cas import cluster_ca_folder
from strongbox.pki.external_ca import Chain
from strongbox.pki.keystores import certificate_fingerprint
from strongbox.pki.trust_anchor import SIGN, TrustError
from strongbox.roles.tls.keystore_diff import ObservedStore
from strongbox.roles.tls.store_specs import HostCertificates

_KIND = "issuers"


def locate_anchor(certificates: HostCertificates) -> Path:
    settings = certificates.settings
    folder = cluster_ca_folder(settings.ca_dir, certificates.cluster)
    return trust_anchor.locate_anchor(folder, settings.trust_dir)


def _name_file(file: str) -> str:
    """Return a name that is the same in every clone, also if the inventory computes the path."""
    path = Path(os.path.normpath(file))
    return str(path.relative_to(Path.cwd()) if path.is_relative_to(Path.cwd()) else path)


def read_listed(anchor: Path, file: str) -> set[str]:
    """Return the digests of the CAs that a file may hold; empty before its first use."""
    return trust_anchor.read_list(anchor, _KIND, _name_file(file))


def write_listed(anchor: Path, file: str, digests: Iterable[str]) -> None:
    trust_anchor.write_list(anchor, _KIND, _name_file(file), digests)


def read_issuers_in_use(file: str, now: datetime.datetime) -> Chain:
    """Return the CAs of a file that belong in a truststore: the unexpired ones, or else all."""
    cas = external_ca.read_external_client_cas(file)
    return tuple(ca for ca in cas if now <= ca.not_valid_after_utc) or cas


def describe_issuers(file: str, cas: Iterable[x509.Certificate]) -> dict[str, str]:
    """Return a description of each CA for the operator, by its digest."""
    return {
        digest: f"the CA {ca.subject.rfc4514_string()!r} (sha256 {digest}) in {file}"
        for ca in cas
        if (digest := certificate_fingerprint(ca))
    }


def reject_unlisted(
    anchor: Path, file: str, cas: Iterable[x509.Certificate], known: Collection[str]
) -> None:
    """Raise TrustError for CAs whose digest is not *known*. If none is, this is the first use."""
    entries = describe_issuers(file, cas)
    if known and (unlisted := [text for entry, text in entries.items() if entry not in known]):
        raise TrustError(
            f"{anchor} does not list {abbreviate(unlisted)}: find out who changed that file, and "
            f"restore it from Git. If the change is yours, run `{SIGN}`"
        )


def require_listed(
    certificates: HostCertificates,
    base: str,
    cas: Iterable[x509.Certificate],
    on_host: Iterable[x509.Certificate],
) -> None:
    """Raise TrustError unless a listener's truststore may get these CAs.

    :param on_host: what it holds now, which stands in for a list that earlier releases lack.
    """
    anchor, file = locate_anchor(certificates), certificates.stores[base].issuers
    known = read_listed(anchor, file) or {*map(certificate_fingerprint, on_host)}
    reject_unlisted(anchor, file, cas, known)


def require_listed_issuers(
    certificates: HostCertificates, observed: Mapping[str, ObservedStore], now: datetime.datetime
) -> None:
    """Raise OperatorError if a listener of the host would trust a CA that nobody has accepted."""
    for base, store in certificates.stores.items():
        if store.issuers:
            cas = read_issuers_in_use(store.issuers, now)
            require_listed(certificates, base, cas, observed[base].trusted)
