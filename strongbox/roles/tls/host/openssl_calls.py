"""Creates a CSR, and makes TLS handshakes, with the host's openssl. No private key leaves it."""

from __future__ import annotations

import re
import subprocess
from dataclasses import dataclass

from strongbox.engine.host.probe_helpers import CallError

_HANDSHAKE_TIMEOUT_S = 5


def create_csr(key: str, subject: str, names: list[str]) -> bytes:
    """Return a PKCS#10 CSR in PEM for a server certificate.

    :param key: the path of the private key.
    :param names: the SANs, as openssl writes them.
    """
    # The host's openssl.cnf could add extensions, for which the CSR would be refused.
    command = [
        "openssl", "req", "-config", "/dev/null", "-new", "-sha256", "-key", key, "-subj", subject,
        "-addext", f"subjectAltName={','.join(names)}",
        "-addext", "keyUsage=critical,digitalSignature",
        "-addext", "extendedKeyUsage=serverAuth",
    ]  # fmt: skip
    done = subprocess.run(command, capture_output=True, check=False)
    if done.returncode:
        why = done.stderr.decode(errors="replace").strip().partition("\n")[0]
        raise CallError(f"no CSR could be created for {key}: {why}")
    return done.stdout


@dataclass(frozen=True)
class HandshakeTarget:
    """A port, and the paths of the keystore to present to it and of its password file, if any."""

    port: int
    keystore: str = ""
    password: str = ""


@dataclass(frozen=True)
class HandshakeReport:
    """A port's certificate in PEM, and the names of the CAs that it accepts; empty if none."""

    certificate: str
    accepts: list[str]


def make_handshakes(hostname: str, targets: list[HandshakeTarget]) -> list[HandshakeReport]:
    """Make a TLS handshake with each port, and return the results in the same order."""
    return [_make_handshake(hostname, target) for target in targets]


def _make_handshake(hostname: str, target: HandshakeTarget) -> HandshakeReport:
    command = [
        "timeout", str(_HANDSHAKE_TIMEOUT_S), "openssl", "s_client",
        "-connect", f"{hostname}:{target.port}", "-servername", hostname,
        "-nameopt", "esc_2253,utf8,sep_comma_plus,oid", "-no-CAfile", "-no-CApath", "-no-CAstore",
        *(("-cert", target.keystore, "-key", target.keystore) if target.keystore else ()),
        *(("-pass", f"file:{target.password}") if target.password else ()),
    ]  # fmt: skip
    done = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, check=False)
    output = done.stdout.decode(errors="replace")
    leaf = re.search(r"-+BEGIN CERTIFICATE-.*?-END CERTIFICATE-+\n", output, re.S)
    # In TLS 1.3 a server lists the CAs that it accepts, from the truststore that it has loaded.
    return HandshakeReport(leaf[0] if leaf else "", re.findall(r"^\d*\.[\d.]*=.*", output, re.M))
