"""Converts the clients' records in ``issued/``."""

from __future__ import annotations

import os
from collections.abc import Iterable
from pathlib import Path

from strongbox.pki import issued_client_certs, revoked_certificates
from strongbox.pki.issued_client_certs import ClientIdentity
from strongbox.roles.access import revocation_list


def move_absolute_paths_out_of_records(folder: Path) -> None:
    """Rewrite the records of data formats 1 to 5 that name an output folder on this machine."""
    for identity in issued_client_certs.load_issued_cert_records(folder):
        if identity.options.out.startswith("/") and os.path.isdir(identity.options.out):  # noqa: PTH112
            issued_client_certs.save_issued_cert_record(folder, identity)


def list_revoked_bundles(
    folder: Path, anchor: Path, records: Iterable[ClientIdentity]
) -> list[str]:
    """Return the bundles that are revoked. Before data format 8, nothing suspended them."""
    principals = revocation_list.load(folder, anchor).principals
    entries = revoked_certificates.list_known_revocations(folder, anchor)
    return [
        record.bundle_name
        for record in records
        if record.principal in principals
        or revoked_certificates.is_certificate_revoked(record.certificate, entries)
    ]
