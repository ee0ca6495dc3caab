"""Moves the clients' revocations from the CA directory to the trust anchor.

Until then they are read where they are, so that a forgotten step lifts none.
"""

from __future__ import annotations

from pathlib import Path

from strongbox.pki import revoked_certificates, revoked_clients
from strongbox.roles.access import revocation_list


def describe_moves(folder: Path, anchor: Path) -> list[str]:
    """Return a description of each revocation that the trust anchor lacks."""
    principals = revocation_list.load(folder, anchor).principals
    certificates = revoked_certificates.load_revoked_certificates(folder).values()
    lists = {
        revoked_clients.PRINCIPALS: {*principals},
        revoked_clients.CERTIFICATES: {str(entry) for entry in certificates if entry},
    }
    return [
        f"the revocation {line}"
        for name, lines in lists.items()
        for line in sorted(lines - revoked_clients.read_anchored_revocations(anchor, name))
    ]


def move_revocations(folder: Path, anchor: Path) -> None:
    """Add the entries to the anchor, then delete their files.

    A list with an invalid line stays, as deploys report that line.
    """
    listed = revocation_list.load(folder, anchor)
    if listed.invalid:
        principals = revoked_clients.PRINCIPALS
        revoked_clients.write_anchored_revocations(anchor, principals, listed.principals)
    else:
        revocation_list.update(folder, anchor)
    entries = revoked_certificates.load_revoked_certificates(folder).values()
    revoked_certificates.add_revoked_certificates(anchor, filter(None, entries))
    if all(entries):
        (folder / revoked_certificates.FILE).unlink(missing_ok=True)


def has_lists_in_ca_directory(folder: Path) -> bool:
    names = (revocation_list.FILE, revoked_certificates.FILE)
    return any((folder / name).exists() for name in names)
