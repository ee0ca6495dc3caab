"""The clients' revocations, in the trust anchor's ``revoked-clients/``.

After a restore onto new hosts, only the folder knows a revocation, and more people can delete a
line in the CA directory than here.
"""

from __future__ import annotations

from collections.abc import Iterable
from pathlib import Path

from strongbox.pki import trust_anchor

KIND = "revoked-clients"
#: The lists: see `revoked_certificates` and `roles.access.revocation_list`.
CERTIFICATES, PRINCIPALS = "certificates", "principals"


def read_anchored_revocations(anchor: Path, name: str) -> set[str]:
    return trust_anchor.read_list(anchor, KIND, name)


def write_anchored_revocations(anchor: Path, name: str, lines: Iterable[str]) -> None:
    trust_anchor.write_list(anchor, KIND, name, lines)


def locate_anchored_revocations(anchor: Path, name: str) -> Path:
    return trust_anchor.locate_list(anchor, KIND, name)
