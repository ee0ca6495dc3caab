"""Probes a ZooKeeper server's process, files and quorum status. Runs on the host."""

from __future__ import annotations

import re
import socket
from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import NamedTuple

from strongbox.engine.host.probe_helpers import read_file_lines
from strongbox.protocol.connection import load_truststore, make_tls_client_context
from strongbox.services.host.service_state import ServiceState, read_common_service_state

# A healthy server answers well within this time.
_SERVER_RESPONSE_S = 5.0
# mntr prints hundreds of counters; these show the leader and the synced followers.
_ZOOKEEPER_STATUS_LINES = re.compile(
    "Zookeeper version|Mode|This ZooKeeper"
    "|zk_(server_state|peer_state|synced_|quorum_size|pending_syncs)"
)


class EnsemblePeer(NamedTuple):
    """A ``server.N`` line of zoo.cfg."""

    hostname: str
    quorum_port: int
    election_port: int


@dataclass(frozen=True)
class ObservedZookeeper(ServiceState):
    """The observed state of a ZooKeeper server's systemd unit and files.

    ``answer`` is its output for ``srvr`` and ``mntr``. ``id`` comes from myid; ``client_port`` and
    ``peers`` (all members by ID) come from zoo.cfg. ``has_data`` is whether the server was ever in
    a quorum or has a transaction log.
    """

    answer: str = ""
    id: int | None = None
    client_port: int | None = None
    peers: Mapping[int, EnsemblePeer] = field(default_factory=dict)


def probe_zookeeper(
    unit: str, stores: list[str], configuration: str, data: str, asked: tuple[str, int, str]
) -> ObservedZookeeper:
    """Return the state of this host's ZooKeeper server.

    :param stores: the paths of the keystore and the truststore, in that order.
    :param configuration: the path of zoo.cfg.
    :param asked: the server's host name and port, and the path of the keystore password file, if
        any.
    """
    unit_fields = read_common_service_state(unit, [data], stores)
    answer = query_zookeeper_status(*asked, *stores) if unit_fields["running"] else ""
    text = "\n".join(read_file_lines(configuration))
    client_port = re.search(r"^secureClientPort=(\d+)$", text, re.MULTILINE)
    servers = re.findall(r"^server\.(\d+)=(.+?):(\d+):(\d+)", text, re.MULTILINE)
    myid = "".join(read_file_lines(f"{data}/myid"))
    epoch = read_file_lines(f"{data}/version-2/currentEpoch")
    # A server that only ever ran standalone stays at epoch 0, but has transactions.
    has_log = any(Path(data, "version-2").glob("log.*"))
    return ObservedZookeeper(
        **unit_fields,
        has_data=has_log or epoch not in ([], ["0"]),
        silent=unit_fields["running"] and not answer,
        answer=answer,
        id=int(myid) if myid.isdecimal() else None,
        client_port=int(client_port[1]) if client_port else None,
        peers={
            int(server[0]): EnsemblePeer(server[1], int(server[2]), int(server[3]))
            for server in servers
        },
    )


def query_zookeeper_status(
    name: str, port: int, password: str, keystore: str, truststore: str
) -> str:
    """Send ``srvr`` and ``mntr`` over verified TLS, and return the lines about the quorum.

    After a connection error, the lines received until then are returned.
    """
    output = ""
    try:
        tls = make_tls_client_context(keystore, password)
        load_truststore(tls, truststore, password)
        for word in (b"srvr\n", b"mntr\n"):
            raw = socket.create_connection((name, port), _SERVER_RESPONSE_S)
            with raw, tls.wrap_socket(raw, server_hostname=name) as secure:
                secure.sendall(word)
                while chunk := secure.recv(1 << 16):
                    output += chunk.decode(errors="replace")
    except OSError:
        pass  # use the output received so far
    return "\n".join(line for line in output.splitlines() if _ZOOKEEPER_STATUS_LINES.match(line))
