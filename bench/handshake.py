"""Measure a broker's CPU time for a full mTLS handshake, with X25519 and with X25519MLKEM768.

    python -m bench.handshake [--java JAVA] [--python PYTHON] [--rounds 5] [--handshakes 200]

Starts one Kafka 4 broker on loopback, without a lab, and uses its default and its hybrid-only
listener in turns. JAVA needs ML-KEM and PYTHON needs OpenSSL 3.5, as on Debian 13.
"""

from __future__ import annotations

import argparse
import os
import socket
import statistics
import subprocess
import tempfile
import time
from collections.abc import Iterator, Mapping
from contextlib import ExitStack, contextmanager
from pathlib import Path

from bench.own_lab import broker_us, measure_in_turns, say
from lab import fetch
from lab.dist.__main__ import KAFKA_4
from lab.state import PROJECT, current

CLASSICAL, HYBRID = "X25519", "X25519MLKEM768"
_SOURCES = PROJECT / "strongbox/java/kafka/tls"
_CLASSES = {"ANY": "RenewedTls", "HYBRID": "HybridTls$OfPeers", "CONTROLLER": "HybridTls$OfPeers"}
_STARTS_S = 600
_CERTIFICATE = (
    "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=localhost "
    "-addext subjectAltName=DNS:localhost -keyout key.pem -out trusted.pem 2>/dev/null; "
    "cat key.pem trusted.pem >identity.pem"
)
CLIENT = """\
import socket, ssl, struct, sys
group, port, count, folder = sys.argv[1:]
tls = ssl.create_default_context(cafile=f"{folder}/trusted.pem")
tls.load_cert_chain(f"{folder}/identity.pem")
if group == "X25519":  # by default, OpenSSL 3.5 sends a key share for X25519MLKEM768
    tls.set_ecdh_curve(group)
for _ in range(int(count)):
    with socket.create_connection(("127.0.0.1", int(port)), 120) as raw:
        raw.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        with tls.wrap_socket(raw, server_hostname="localhost") as secure:
            secure.sendall(struct.pack(">ihhih", 11, 18, 0, 1, 1) + b"b")  # ApiVersions
            assert secure.recv(4096)
"""


def _properties(
    folder: Path, ports: dict[str, int], classes: Mapping[str, str], more: Mapping[str, object]
) -> str:
    listeners = ",".join(f"{name}://localhost:{port}" for name, port in ports.items())
    settings = {
        "process.roles": "broker,controller", "node.id": 1, "log.dirs": folder / "data",
        "controller.quorum.voters": f"1@localhost:{ports['CONTROLLER']}",
        "controller.listener.names": "CONTROLLER", "inter.broker.listener.name": "HYBRID",
        "listeners": listeners, "advertised.listeners": listeners,
        "listener.security.protocol.map": ",".join(f"{name}:SSL" for name in ports),
        "offsets.topic.replication.factor": 1, "offsets.topic.num.partitions": 1,
        "ssl.client.auth": "required",
        "ssl.keystore.type": "PEM", "ssl.keystore.location": folder / "identity.pem",
        "ssl.truststore.type": "PEM", "ssl.truststore.location": folder / "trusted.pem",
    }  # fmt: skip
    for name, factory in classes.items():
        if not factory:
            continue
        settings[f"listener.name.{name.lower()}.ssl.engine.factory.class"] = f"strongbox.{factory}"
    return "".join(f"{key}={value}\n" for key, value in {**settings, **more}.items())


@contextmanager
def broker(
    java: str,
    folder: Path,
    classes: Mapping[str, str] = _CLASSES,
    more: Mapping[str, object] | None = None,
) -> Iterator[tuple[int, dict[str, int]]]:
    """Run a broker with its controller in a folder. Yields its process ID and its ports.

    :param classes: strongbox's TLS engine factory for each listener; empty for Kafka's own.
    :param more: further properties.
    """
    with ExitStack() as held:
        free = {
            name: held.enter_context(socket.create_server(("127.0.0.1", 0))) for name in classes
        }
        ports = {name: server.getsockname()[1] for name, server in free.items()}
    config, log = folder / "server.properties", folder / "log"
    config.write_text(_properties(folder, ports, classes, more or {}))
    path = ["-cp", f"{folder}:{folder}/libs/*"]
    quick = [java, "-XX:TieredStopAtLevel=1"]
    archive = fetch.kafka(current().archives, say, KAFKA_4)
    subprocess.run(["tar", "-xf", archive, "--strip-components=1"], cwd=folder, check=True)
    jars = ":".join(map(str, folder.glob("libs/*.jar")))
    for command in (
        ["sh", "-c", _CERTIFICATE],
        [*quick, "-m", "jdk.compiler/com.sun.tools.javac.Main", "-proc:none", "-cp", jars, "-d", folder,
         *_SOURCES.glob("*.java")],
        [*quick, *path, "kafka.tools.StorageTool", "format", "-t", "MkU3OEVBNTcwNTJENDM2Qk", "-c", config],
    ):  # fmt: skip
        subprocess.run(command, cwd=folder, check=True, stdout=subprocess.DEVNULL)
    options = ["-Xmx1g", "-Dlog4j2.level=INFO", f"-Dstrongbox.revoked={folder}/revoked"]
    command = [java, *options, *path, "kafka.Kafka", config]
    variables = os.environ | {"RUNTIME_DIRECTORY": str(folder)}
    with (
        log.open("w") as out,
        subprocess.Popen(command, env=variables, stdout=out, stderr=out) as process,
    ):
        try:
            deadline = time.monotonic() + _STARTS_S
            while "Kafka Server started" not in log.read_text():
                if process.poll() is not None or time.monotonic() > deadline:
                    raise SystemExit(f"the broker did not start:\n{log.read_text()[-3000:]}")
                time.sleep(1)
            yield process.pid, ports
        finally:
            process.kill()


def compare(java: str, python: str, rounds: int, handshakes: int) -> str:
    taken: dict[str, list[float]] = {CLASSICAL: [], HYBRID: []}
    with tempfile.TemporaryDirectory() as folder, broker(java, Path(folder)) as (pid, ports):

        def used_us() -> float:
            script = f"cat /proc/{pid}/task/*/stat 2>/dev/null"
            return broker_us(lambda _: subprocess.getoutput(script))

        def measure(group: str) -> dict[str, float]:
            port, before = ports["HYBRID" if group == HYBRID else "ANY"], used_us()
            arguments = [python, "-c", CLIENT, group, str(port), str(handshakes), folder]
            subprocess.run(arguments, check=True)
            taken[group].append((used_us() - before) / handshakes / 1000)
            return {"Broker CPU time per handshake, ms": taken[group][-1]}

        for group in taken:  # a round for the JIT compiler
            measure(group)
        table = measure_in_turns("Key exchange", [*taken], rounds, measure)
    ratios = [hybrid / classical for classical, hybrid in zip(*taken.values(), strict=True)][1:]
    return (
        f"{table}\n\nHybrid to classical, by round: {statistics.median(ratios):.2f} "
        f"({min(ratios):.2f} to {max(ratios):.2f}); load average {os.getloadavg()[0]:.1f}"
    )


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--java", default="java")
    parser.add_argument("--python", default="python3")
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--handshakes", type=int, default=200)
    print(compare(**vars(parser.parse_args())))


if __name__ == "__main__":
    main()
