"""The trust anchor's copy of the clients' revocations, in ``revoked-clients/``.

After a restore onto new hosts, only the folder knows a revocation, and more people can delete a
line in the CA directory than here. The lists there stay, as earlier releases read only those.
"""

from __future__ import annotations

from collections.abc import Iterable
from pathlib import Path

from strongbox.roles.tls.pki import trust_anchor

KIND = "revoked-clients"
#: The lists: the lines of ``revoked-certificates.txt``, and those of ``revoked.txt``.
CERTIFICATES, PRINCIPALS = "certificates", "principals"


def read_anchored_revocations(anchor: Path, name: str) -> set[str]:
    return trust_anchor.read_list(anchor, KIND, name)


def update_anchored_revocations(
    anchor: Path, name: str, add: Iterable[str] = (), remove: Iterable[str] = ()
) -> bool:
    """Change a list, and return whether that was necessary."""
    before = read_anchored_revocations(anchor, name)
    if (after := before.union(add).difference(remove)) != before:
        trust_anchor.write_list(anchor, KIND, name, after)
    return after != before
