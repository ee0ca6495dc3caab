"""The revoked certificates of hosts and connectors, in the trust anchor's ``revoked/NAME.list``.

Hosts enforce these entries like those of clients (`host.revocation_file`). But only the anchor
supplies them: if hosts' copies counted, one compromised broker could revoke all others.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable
from pathlib import Path

from strongbox.pki import trust_anchor
from strongbox.pki.host.revocation_entry import RevocationEntry, parse_revocation_entry

KIND = "revoked"
#: The OUs of a host's own certificates that a Kafka port could accept, or that could pass as one.
UNITS = ("brokers", "controllers", "workers", "metrics", "audit")
#: Stands in a ``before`` entry that keeps no certificate. No CA issues this serial.
NO_SERIAL = "0"


def list_own_subjects(cluster: str, hostname: str) -> list[str]:
    """Return the subjects that a host of this name may have had, whichever services it ran."""
    return [f"CN={hostname},OU={unit},O={cluster}" for unit in UNITS]


def select_whole_hosts(cluster: str, subjects: Collection[str]) -> set[str]:
    """Return the hosts of which all own subjects are among *subjects*."""
    names = {subject.partition(",")[0].removeprefix("CN=") for subject in subjects}
    return {
        name
        for name in names
        if all(subject in subjects for subject in list_own_subjects(cluster, name))
    }


def load_revoked_hosts(anchor: Path) -> dict[str, list[RevocationEntry | None]]:
    """Return the entries by host or connector, with None for an invalid line or unreadable file.

    Neither stops the other entries, nor a run that starts the cluster.
    """
    listed: dict[str, list[RevocationEntry | None]] = {}
    for name in sorted(trust_anchor.list_subjects(anchor, KIND)):
        try:
            lines = trust_anchor.read_list(anchor, KIND, name)
            listed[name] = [*map(parse_revocation_entry, lines)]
        except trust_anchor.TrustError:
            listed[name] = [None]
    return listed


def add_revoked_host(anchor: Path, name: str, entries: Iterable[RevocationEntry]) -> None:
    lines = trust_anchor.read_list(anchor, KIND, name).union(map(str, entries))
    trust_anchor.write_list(anchor, KIND, name, lines)
