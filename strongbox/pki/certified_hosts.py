"""The certificates that each host was given, in the trust anchor's ``certified/HOSTNAME.list``.

A host's lines outlive its place in the inventory, and so show what is left to revoke:

    holds SUBJECT       it was given a certificate of this subject
    pending SUBJECT     a run was about to give it its first one
    replaced SUBJECT    a host or disk that it has replaced was given one
    exposed CA_ID       it has left with a certificate for ZooKeeper, which checks no revocations

The lines have no serials, so a renewal changes nothing here.
"""

from __future__ import annotations

from collections.abc import Collection
from dataclasses import dataclass, field, fields
from pathlib import Path

from strongbox.pki import trust_anchor

KIND = "certified"
#: Stands for the subjects of all certificates from the ``zookeeper`` CA.
ZOOKEEPER = "zookeeper"


@dataclass
class CertifiedHost:
    """A host's lines, by their first word."""

    holds: set[str] = field(default_factory=set)
    replaced: set[str] = field(default_factory=set)
    exposed: set[str] = field(default_factory=set)
    pending: set[str] = field(default_factory=set)

    def list_unrevoked(self, declared: Collection[str]) -> set[str]:
        """Return the subjects to revoke, given those that the host is declared to have."""
        return self.replaced | (self.holds | self.pending).difference(declared)


def load_certified_host(anchor: Path, hostname: str) -> CertifiedHost:
    lines = [line.partition(" ") for line in trust_anchor.read_list(anchor, KIND, hostname)]
    return CertifiedHost(
        *(
            {value for word, _, value in lines if word == field.name}
            for field in fields(CertifiedHost)
        )
    )


def load_certified_hosts(anchor: Path) -> dict[str, CertifiedHost]:
    names = sorted(trust_anchor.list_subjects(anchor, KIND))
    return {name: load_certified_host(anchor, name) for name in names}


def save_certified_host(anchor: Path, hostname: str, host: CertifiedHost) -> None:
    lines = [f"{word} {value}" for word, values in vars(host).items() for value in values]
    trust_anchor.write_list(anchor, KIND, hostname, lines)
