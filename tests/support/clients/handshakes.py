"""Repeats TLS handshakes between the hosts during a test."""

from __future__ import annotations

import json
import shlex
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field

from tests.support.cluster.lab_cluster import Cluster
from tests.support.execution.speed import HANGS_S

# Uses the stores on disk, as a newly started process would. Prints a line for each handshake, empty
# for a success, and makes a last round when its standard input ends.
_TRY = """
import json, os, select, socket, ssl, sys

def shake(name, port, store):
    made = ssl.create_default_context(cafile=store + "-trust.pem")
    made.minimum_version = ssl.TLSVersion.TLSv1_3
    # Read once, as a rotation may replace the file between its certificate and its key.
    with open(store + ".pem", "rb") as file, open(os.memfd_create("own"), "wb", 0) as own:
        own.write(file.read())
        made.load_cert_chain(f"/proc/self/fd/{own.fileno()}")
    with socket.create_connection((name, port), patience) as raw:
        with made.wrap_socket(raw, server_hostname=name) as peer:
            # A server that refuses a certificate says so only after the handshake.
            peer.settimeout(0.3)
            try:
                peer.recv(1)
            except TimeoutError:
                return ""
    return "closed"

patience, peers = json.loads(sys.argv[1])
is_last = False
while not is_last:
    is_last = bool(select.select([sys.stdin], [], [], 2)[0])
    for name, port, store in peers:
        try:
            problem = shake(name, port, store)
        except OSError as error:
            problem = str(error)
        print(problem and f"{name}:{port} {problem}")
"""


@dataclass
class Handshakes:
    good: int = 0
    refused: list[str] = field(default_factory=list)


def _peers(cluster: Cluster, host: str) -> list[tuple[str, int, str]]:
    """Return the name and port of each peer of this host, with the store to connect with."""
    if host in cluster.zookeepers:
        store = "/srv/strongbox/zookeeper/tls/server"
        return [(f"{item}.lab.test", 2182, store) for item in cluster.zookeepers if item != host]
    if host in cluster.controllers:
        store = "/srv/strongbox/kafka-controller/tls/controller"
        return [(f"{item}.lab.test", 9096, store) for item in cluster.controllers]
    tls = "/srv/strongbox/kafka/tls"
    return [
        *((f"{item}.lab.test", 9096, f"{tls}/internal") for item in cluster.controllers),
        *((f"{item}.lab.test", 2182, f"{tls}/zookeeper") for item in cluster.zookeepers),
        *((f"{item}.lab.test", 9093, f"{tls}/internal") for item in cluster.brokers),
    ]


@contextmanager
def going_on(cluster: Cluster) -> Iterator[Handshakes]:
    """The results are filled in after the block."""
    found, running = Handshakes(), {}
    for host in cluster.hosts:
        request = json.dumps([HANGS_S, _peers(cluster, host)])
        running[host] = subprocess.Popen(
            cluster.connected(host, f"sudo python3 -c {shlex.quote(_TRY)} {shlex.quote(request)}"),
            stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True,
        )  # fmt: skip
    try:
        yield found
    finally:
        for process in running.values():
            assert process.stdin is not None
            process.stdin.close()
        for host, process in running.items():
            assert process.stdout is not None
            for line in process.stdout.read().splitlines():
                if line:
                    found.refused.append(f"{host} -> {line}")
                else:
                    found.good += 1
            process.wait()
