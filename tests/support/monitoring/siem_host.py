"""A SIEM on one host of the lab, to which another sends its audit events."""

from __future__ import annotations

import shlex
import sys
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

from tests.support.cluster.lab_cluster import Cluster
from tests.support.local import siem

PORT = 2514
OUT = "/run/siem"


@dataclass(frozen=True)
class Siem:
    """
    :ivar given: the options of a run that configure the sender.
    """

    cluster: Cluster
    host: str
    sender: str
    given: Sequence[str]

    def arrived(self, what: str = "") -> str:
        """Return the received events that contain the text."""
        return self.cluster.ssh(self.host, f"grep -F -- {shlex.quote(what)} {OUT} || :")


@contextmanager
def received(cluster: Cluster, folder: Path) -> Iterator[Siem]:
    """The first broker sends to the last one during the block."""
    sender, receiver = cluster.brokers[0], cluster.brokers[-1]
    store = "/srv/strongbox/kafka/tls/internal"  # its certificate names the host
    cluster.ssh(
        receiver,
        "cat >/run/siem.py; systemd-run --quiet --unit siem python3 /run/siem.py relp "
        f"{PORT} {store}.pem {store}-trust.pem {OUT} 0.0.0.0",
        stdin=Path(siem.__file__).read_text(),
    )
    authority = folder / "cluster.pem"
    found = cluster.lab.ca_dir.glob("*/cluster-g*[0-9].crt")
    authority.write_text("".join(file.read_text() for file in found))
    name = next(host["fqdn"] for host in cluster.info["hosts"] if host["name"] == receiver)
    search = [sys.executable, "-m", "lab", "--name", cluster.lab.name, "ssh", receiver]
    settings = {
        "audit_siem": f"relp://{name}:{PORT}",
        "audit_siem_ca_file": authority,
        "audit_found": f"{' '.join(search)} 'sudo grep -o {{id}} {OUT}'",
    }
    given = [word for item in settings.items() for word in ("--data", "=".join(map(str, item)))]
    try:
        cluster.site("--limit", sender, *given)
        yield Siem(cluster, receiver, sender, given)
    finally:
        cluster.ssh(receiver, "systemctl stop siem")
        cluster.site("--limit", sender)
