"""Secrets of the machines' cluster, kept in the lab's folder: it is for tests only."""

from __future__ import annotations

import secrets

from lab.state import Lab
from strongbox.custody import age_identity
from strongbox.operator_io import atomic_write


def create(lab: Lab) -> None:
    """Create the CA passphrase and the operator's age identity, unless they exist."""
    lab.folder.mkdir(mode=0o700, parents=True, exist_ok=True)
    if not lab.passphrase.exists():
        atomic_write.write_atomically(lab.passphrase, f"{secrets.token_urlsafe(32)}\n".encode())
    if not lab.identity.exists():
        age_identity.create_age_identity(lab.identity)
