"""Probes a host's keystores and truststores, its clock, and the certificates that its ports
present.

The ports may present something other than the files on disk. No private key leaves the host.
"""

from __future__ import annotations

import base64
import hashlib
import re
import shlex
import time
from collections.abc import Mapping, Sequence
from dataclasses import asdict, dataclass

import gevent
from cryptography import x509
from pyinfra import inventory
from pyinfra.api.command import QuoteString, StringCommand
from typing_extensions import override

from strongbox.compat.arguments import formerly
from strongbox.engine.fact_cache import Question, question, read
from strongbox.engine.facts import END, Fact, marked, shell_words
from strongbox.engine.listener import Listener
from strongbox.engine.operations import known
from strongbox.engine.plan import PathState
from strongbox.roles.tls.certificates import HostCertificates
from strongbox.roles.tls.host.stores import AskedStore, StoresThere, StoreThere, stores
from strongbox.roles.tls.pki import keystores
from strongbox.roles.tls.pki.external_ca import Chain
from strongbox.roles.tls.pki.keystores import StoreError, StorePaths, StoreType
from strongbox.roles.tls.pki.profiles import LeafSpec
from strongbox.roles.tls.store_diff import StoreObservation, text_of

_ANSWER_S, _AGAIN_S = 5, 0.3  # a port's handshake timeout, and the pause between polls


@dataclass(frozen=True)
class HostStores:
    """The contents of a host's stores by base path, and the owner and mode of each existing file.

    ``unused`` has the base paths of undeclared stores in the same directories.
    """

    stores: Mapping[str, StoreObservation]
    files: Mapping[str, PathState]
    unused: Sequence[str] = ()


def read_stores(there: StoresThere) -> HostStores:
    """Parse the PEM text in a host's report on its stores into certificates and key digests."""
    observed = {
        base: StoreObservation(
            keystore=report.keystore,
            chain=certificates(report.chain.encode()),
            key_spki_sha256=_spki_sha256(report.key),
            truststore=report.truststore,
            trusted=certificates(report.trusted.encode()),
            left_over=report.left_over,
            new_spki_sha256=_spki_sha256(report.new_key),
            ca_signed=report.ca_signed,
        )
        for base, report in there.stores.items()
    }
    return HostStores(observed, there.files, [base for base in there.all if base not in observed])


def certificates(pem: bytes) -> Chain:
    """Parse PEM certificates. Return an empty tuple if there are none or one is damaged."""
    try:
        return keystores.read_pem(pem)
    except StoreError:
        return ()


def _spki_sha256(pem: str) -> str:
    """Return the SHA-256 digest of a PEM public key from openssl; empty if openssl
    printed no key.
    """
    body = re.sub("-----(BEGIN|END) PUBLIC KEY-----", "", pem).strip()
    return hashlib.sha256(base64.b64decode(body)).hexdigest() if body else ""


class ClockAhead(Fact[float]):
    """Fact: the seconds by which a host's clock is ahead of the operator's machine, negative if
    behind.

    Any difference that the query's round trip could explain is not counted.
    """

    @override
    def command(self) -> StringCommand:
        self.asked = time.time()
        return StringCommand(f"date +%s.%N; echo {END}")

    def read(self, lines: list[str]) -> float:
        clock = float(lines[0])
        return max(0.0, clock - time.time()) + min(0.0, clock - self.asked)


CLOCK: Question[float] = Question(ClockAhead, {})


def stores_question(certificates: HostCertificates) -> Question[StoresThere]:
    """Build the probe for the certificates, trusted CAs and public keys in a host's stores."""
    queries = {base: asdict(_asked(certificates, base)) for base in certificates.stores}
    return question(
        stores, queries, blank=StoresThere(dict.fromkeys(queries, StoreThere()), {}, [])
    )


def _asked(certificates: HostCertificates, base: str) -> AskedStore:
    paths = certificates.paths(base)
    (other,) = (
        keystores.paths(base, store_type)
        for store_type in StoreType
        if store_type is not certificates.type_of(base)
    )
    return AskedStore(
        paths.keystore, paths.truststore, paths.password, keystores.new_key(base), [*other.all()]
    )


@formerly("name", "certificates")
def look(certificates: HostCertificates) -> HostStores:
    """Read the host's keystores and truststores now, bypassing the cache."""
    name = certificates.name
    return read_stores(known(read(stores_question(certificates), name), f"the keystores on {name}"))


class SigningRequest(Fact[bytes]):
    """Fact: a PKCS#10 CSR in PEM, which the host creates and signs with a store's new key."""

    @override
    def command(self, base: str, spec: LeafSpec) -> StringCommand:
        names = map(text_of, spec.general_names)
        argv = [
            "openssl", "req", "-new", "-sha256", "-key", keystores.new_key(base),
            "-subj", f"/O={spec.organization}/OU={spec.unit}/CN={spec.common_name}",
            "-addext", f"subjectAltName={','.join(names)}",
            "-addext", "keyUsage=critical,digitalSignature",
            "-addext", "extendedKeyUsage=serverAuth",
        ]  # fmt: skip
        return StringCommand(*shell_words(argv), "| base64 -w0; echo; echo", END)

    def read(self, lines: list[str]) -> bytes | None:
        return base64.b64decode("".join(lines)) or None


@dataclass(frozen=True)
class Served:
    """The result of a TLS handshake with one port.

    ``leaf`` is the presented certificate, None if the handshake did not complete. ``accepts`` has
    the RFC 2253 names of the CAs that the port accepts for client certificates, and is empty if it
    requests none.
    """

    leaf: x509.Certificate | None
    accepts: frozenset[str] = frozenset()


# In TLS 1.3 a server lists the CAs that it accepts, from the truststore that it has loaded.
_ASK = r"""
ask() { # port, then what identifies the asker
p=$1; shift
said=$(timeout "$patience" openssl s_client -connect "$name:$p" -servername "$name" "$@" \
  -nameopt esc_2253,utf8,sep_comma_plus,oid -no-CAfile -no-CApath -no-CAstore \
  </dev/null 2>/dev/null)
printf 'leaf %s ' "$p"; printf '%s\n' "$said" |
  sed -n '/-BEGIN CERTIFICATE-/,/-END CERTIFICATE-/p' | base64 -w0; echo
printf '%s\n' "$said" | sed -n 's/^[0-9]*[.][0-9.]*=/accepts '"$p"' &/p'
}"""


def _words(name: str) -> tuple[str, ...]:
    """Reduce a CA's distinguished name to the sorted words of its values, for comparison.

    Programs differ in how they name, escape and order the attributes.
    """
    return tuple(sorted(re.findall(r"\w+", re.sub(r"(^|(?<!\\)[,+])[\w.]+=", " ", name))))


class ServedState(Fact[dict[int, Served]]):
    """Fact: the certificate that each port presents and the CAs that it accepts, from ``openssl
    s_client``.
    """

    @override
    def command(
        self, hostname: str, ports: Sequence[tuple[int, StorePaths | None]]
    ) -> StringCommand:
        """Build the shell script that makes a TLS handshake with each port.

        + ports: each port with the keystore to present to it, or None
        """
        calls = [part for port, keystore in ports for part in (f"\nask {port}", *_shown(keystore))]
        return StringCommand(
            f"patience={_ANSWER_S}; name={shlex.quote(hostname)}", _ASK, *calls, f"\necho {END}"
        )

    def read(self, lines: list[str]) -> dict[int, Served]:
        handshakes = {}
        for line in marked(lines, "leaf"):
            port, _, pem = line.partition(" ")
            chain = certificates(base64.b64decode(pem))
            accepts = marked(lines, f"accepts {port}")
            handshakes[int(port)] = Served(next(iter(chain), None), frozenset(accepts))
        return handshakes


def _shown(store: StorePaths | None) -> list[QuoteString]:
    if store is None:
        return []
    password = ["-pass", f"file:{store.password}"] if store.password else []
    return shell_words(["-cert", store.keystore, "-key", store.keystore, *password])


def differences(served: Mapping[int, Served], at: Listener, disk: StoreObservation) -> str:
    """Describe how a port's certificate or accepted CAs differ from the store on disk; empty if
    they match.
    """
    handshake = served.get(at.port)
    if handshake is None or handshake.leaf is None:
        return "" if at.optional else f"port {at.port} does not answer"
    if disk.leaf is None or not disk.trusted:
        return f"port {at.port} presents a certificate whose files cannot be read"
    if handshake.leaf != disk.leaf:
        return f"port {at.port} presents a different certificate from the one on disk"
    names = {_words(item.subject.rfc4514_string()) for item in disk.trusted}
    if handshake.accepts and {*map(_words, handshake.accepts)} != names:
        return f"port {at.port} trusts different CAs from those on disk"
    return ""


def served_question(
    certificates: HostCertificates, identified: bool = True
) -> Question[dict[int, Served]]:
    """Build the probe that makes a TLS handshake with each of the host's listeners.

    :param identified: whether to present the host's client certificates, which only the host itself
        can do.
    """
    ports = [
        (listener.port, certificates.paths(base) if listener.for_peers and identified else None)
        for base, listener in certificates.listeners
    ]
    return Question(ServedState, {"hostname": certificates.hostname, "ports": ports})


@formerly("name", "certificates", "asker")
def served(certificates: HostCertificates, *, asker: str = "") -> dict[int, Served]:
    """Return the result of a new TLS handshake with each of the host's listeners, by port.

    :param asker: another host to connect from, without a client certificate, if this one is
        unreachable over SSH.
    """
    probe, name = served_question(certificates, identified=not asker), certificates.name
    handshakes = inventory.get_host(asker or name).get_fact(probe.fact, **probe.arguments)
    return known(handshakes, f"the certificates on the ports of {name}")


@formerly("name", "certificates", "patience_s")
def differs_from_disk(certificates: HostCertificates, *, patience_s: float = 0) -> str:
    """Return the first difference between the TLS state of the host's ports and its stores on disk;
    empty if none.

    :param patience_s: how long to wait for the ports to match.
    """
    disk = look(certificates).stores
    deadline = time.monotonic() + patience_s
    while True:
        handshakes = served(certificates)
        mismatches = (
            differences(handshakes, listener, disk[base])
            for base, listener in certificates.listeners
        )
        mismatch = next(filter(None, mismatches), "")
        if not mismatch or time.monotonic() > deadline:
            return mismatch
        gevent.sleep(_AGAIN_S)
