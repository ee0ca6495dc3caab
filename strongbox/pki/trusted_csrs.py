"""Authenticates the CSRs that wait for an external CA or a company's PKI.

A run compares a CSR with the host's key. A person who submits one cannot, and a replaced CSR would
get someone else the certificate of a broker or a CA.
"""

from __future__ import annotations

import hashlib
from pathlib import Path

from cryptography import x509
from cryptography.exceptions import UnsupportedAlgorithm

from strongbox.operator_io.limited_read import read_file
from strongbox.pki import external_ca, trust_anchor
from strongbox.pki.cluster_cas import ClusterCas
from strongbox.pki.trust_anchor import TrustError

_KIND = "requests"


def _hash_csr(request: bytes) -> str:
    return hashlib.sha256(request.replace(b"\r\n", b"\n")).hexdigest()


def list_csr(path: Path, request: bytes, trust_dir: str | None) -> None:
    """List a CSR that is about to be saved as *path*."""
    anchor = trust_anchor.locate_anchor(path.parent.parent, trust_dir)
    trust_anchor.write_list(anchor, _KIND, path.name, [_hash_csr(request)])


def is_csr_changed(path: Path, request: bytes, trust_dir: str | None) -> bool:
    """Return whether the anchor lists another CSR for *path* than *request*."""
    anchor = trust_anchor.locate_anchor(path.parent.parent, trust_dir)
    listed = trust_anchor.read_list(anchor, _KIND, path.name)
    return bool(listed) and _hash_csr(request) not in listed


def require_own_ca_requests(folder: Path, cas: ClusterCas) -> None:
    """Raise TrustError for a CSR in *folder* that none of the authenticated CAs has signed."""
    keys = [ca.public_key() for ca in cas.all_certificates()]
    for path in sorted(folder.glob("[!.]*.csr")):
        try:
            request = x509.load_pem_x509_csr(read_file(path))
            is_own = request.is_signature_valid and request.public_key() in keys
        except OSError, ValueError, UnsupportedAlgorithm:
            is_own = False
        if not is_own:
            raise TrustError(
                f"{path} is no request of this cluster's CAs, so do not submit it: find out who "
                "changed it. Then delete it, and run `strongbox ca request`"
            )


def require_listed_csrs(folder: Path, anchor: Path) -> list[Path]:
    """Raise TrustError for a CSR that was replaced.

    :return: the unanswered CSRs for which nothing is listed, as for those of earlier releases.
    """
    unlisted = []
    for path in sorted((folder / external_ca.FOLDER).glob("[!.]*.csr")):
        try:
            digest = _hash_csr(read_file(path))
        except OSError as error:
            raise TrustError(f"{path}: {error.strerror}: make it a readable file") from None
        listed = trust_anchor.read_list(anchor, _KIND, path.name)
        if listed and digest not in listed:
            raise TrustError(
                f"{path} is not the CSR that {anchor} lists, so do not submit it: find out who "
                "changed it. Then restore it from Git, or delete it and run `strongbox run site`"
            )
        if not listed and not path.with_suffix(".crt").exists():
            unlisted.append(path)
    return unlisted
