"""Measure what a CRL with 100,000 serials costs a broker, per request and per full handshake.

    python -m bench.revocation [--rounds 80] [--messages 5000] [--handshakes 30] [--serials 100000]

Starts one Kafka 4 broker on loopback, without a lab. In turns, clients use a listener with Kafka's
own TLS engine while the list is empty, and one with strongbox's while it has the CRL. Each request
has one 1 KiB message, which is the worst case for a check on every read and write.
"""

from __future__ import annotations

import argparse
import datetime
import os
import statistics
import subprocess
import sys
import tempfile
from pathlib import Path

from confluent_kafka import Producer
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec

from bench.handshake import CLASSICAL, CLIENT, broker
from bench.own_lab import broker_us, measure_in_turns
from strongbox.engine.host.path_probes import sha256_of_file
from strongbox.pki.external_crls import convert_listener_crls
from strongbox.protocol.polling import poll
from strongbox.roles.tls.host.revocation_file import extend_host_revocations

_LISTENERS = {"Kafka's": "STOCK", "strongbox's, with the CRL": "COMPANY"}


def _make_crl(folder: Path, count: int) -> list[str]:
    now = datetime.datetime.now(datetime.UTC)
    own = x509.load_pem_x509_certificate((folder / "trusted.pem").read_bytes())
    key = serialization.load_pem_private_key((folder / "key.pem").read_bytes(), None)
    assert isinstance(key, ec.EllipticCurvePrivateKey)
    serials = [x509.random_serial_number() for _ in range(count)]
    revoked = [x509.RevokedCertificateBuilder(it, now).build() for it in serials]
    builder = x509.CertificateRevocationListBuilder(own.subject, now, now, [], revoked)
    crl = builder.sign(key, hashes.SHA256()).public_bytes(serialization.Encoding.DER)
    (folder / "crl").write_bytes(crl)
    return convert_listener_crls("COMPANY", [str(folder / "crl")], [own], now)


def _install(folder: Path, crls: list[str]) -> None:
    file = folder / "revoked"
    file.unlink(missing_ok=True)
    extend_host_revocations([], crls, [], str(file))
    for _ in poll(120, 0.2):
        if (folder / "revocations").read_text() == sha256_of_file(str(file)):
            return
    raise SystemExit("the broker did not load the list")


def _produce(folder: Path, port: int, messages: int) -> None:
    failures = []
    producer = Producer({
        "bootstrap.servers": f"localhost:{port}", "security.protocol": "ssl",
        "broker.address.family": "v4", "ssl.ca.location": str(folder / "trusted.pem"),
        "ssl.certificate.location": str(folder / "trusted.pem"),
        "ssl.key.location": str(folder / "key.pem"), "batch.num.messages": 1, "linger.ms": 0,
        "queue.buffering.max.messages": messages, "delivery.report.only.error": True,
    })  # fmt: skip
    for _ in range(messages):
        producer.produce("bench", bytes(1024), on_delivery=lambda error, _: failures.append(error))
    if producer.flush(600) or any(failures):
        raise SystemExit(f"not all messages were stored: {failures[:1]}")


def compare(java: str, rounds: int, messages: int, handshakes: int, serials: int) -> str:
    taken: dict[str, list[dict[str, float]]] = {variant: [] for variant in _LISTENERS}
    classes = {"COMPANY": "RenewedTls", "STOCK": "", "CONTROLLER": ""}
    with tempfile.TemporaryDirectory() as name:
        folder = Path(name)
        keystore = folder / "company-outside.pem"  # CRLs apply to listeners with such a name
        keystore.symlink_to("identity.pem")
        more = {
            "inter.broker.listener.name": "STOCK",
            "listener.name.company.ssl.keystore.location": keystore,
        }
        with broker(java, folder, classes, more) as (pid, ports):
            crls = _make_crl(folder, serials)

            def used_us() -> float:
                script = f"cat /proc/{pid}/task/*/stat 2>/dev/null"
                return broker_us(lambda _: subprocess.getoutput(script))

            def measure(variant: str) -> dict[str, float]:
                port = ports[_LISTENERS[variant]]
                _install(folder, crls if port == ports["COMPANY"] else [])
                start = used_us()
                _produce(folder, port, messages)
                middle = used_us()
                arguments = [CLASSICAL, str(port), str(handshakes), name]
                subprocess.run([sys.executable, "-c", CLIENT, *arguments], check=True)
                taken[variant].append({
                    "CPU µs per request": (middle - start) / messages,
                    "CPU µs per handshake": (used_us() - middle) / handshakes,
                })  # fmt: skip
                return taken[variant][-1]

            for variant in [*taken] * 2:  # two rounds for the JIT compiler
                measure(variant)
            lines = [measure_in_turns("TLS engine", [*taken], rounds, measure), ""]
    pairs = [*zip(*taken.values(), strict=True)][2:]
    for column in pairs[0][0]:
        extra = [ours[column] / stock[column] - 1 for stock, ours in pairs]
        spread = f"{min(extra):+.1%} to {max(extra):+.1%}"
        lines.append(f"{column}, by round: {statistics.median(extra):+.1%} ({spread})")
    return "\n".join([*lines, f"{serials:,} serials; load average {os.getloadavg()[0]:.1f}"])


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--java", default="java")
    parser.add_argument("--rounds", type=int, default=80)
    parser.add_argument("--messages", type=int, default=5000)
    parser.add_argument("--handshakes", type=int, default=30)
    parser.add_argument("--serials", type=int, default=100_000)
    print(compare(**vars(parser.parse_args())))


if __name__ == "__main__":
    main()
