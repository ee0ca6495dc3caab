"""Probes a host's keystores and truststores, and the certificates on its ports.

The ports may present something other than the files on disk. No private key leaves the host.
"""

from __future__ import annotations

import base64
import hashlib
import re
from collections.abc import Mapping, Sequence
from dataclasses import asdict, dataclass
from typing import Any, override

import gevent
from cryptography import x509
from pyinfra import inventory

from strongbox.engine.call_format import HostCallError
from strongbox.engine.current_host import require_fact
from strongbox.engine.fact_cache import (
    HostQuery,
    make_call_query,
    make_probe_query,
    query_fresh_before_change,
)
from strongbox.engine.file_plan import PathState
from strongbox.engine.host_calls import HostCall, host_call
from strongbox.engine.probes import Probe
from strongbox.engine.tls_port_spec import Listener
from strongbox.pki import keystores
from strongbox.pki.certificate_profiles import LeafSpec
from strongbox.pki.external_ca import Chain
from strongbox.pki.keystores import StoreError, StorePaths, StoreType
from strongbox.protocol.polling import poll
from strongbox.roles.tls.host.certificate_uses import CertificateUse
from strongbox.roles.tls.host.keystore_probe import (
    HostStoresReport,
    StoreQuery,
    StoreReport,
    probe_stores,
)
from strongbox.roles.tls.host.openssl_calls import (
    HandshakeReport,
    HandshakeTarget,
    create_csr,
    make_handshakes,
)
from strongbox.roles.tls.keystore_diff import ObservedStore, format_san
from strongbox.roles.tls.store_specs import HostCertificates

_POLL_INTERVAL_S = 0.3


@dataclass(frozen=True)
class ObservedHostStores:
    """The contents of a host's keystores and truststores, and the owner and mode of each of their
    files.

    Each pair is identified by its base path, the file path without a suffix. ``unused`` lists pairs
    in the same directories that are no longer declared. ``uses`` are the clients' certificates.
    """

    stores: Mapping[str, ObservedStore]
    files: Mapping[str, PathState]
    unused: Sequence[str] = ()
    uses: tuple[CertificateUse, ...] = ()

    def list_abandoned_keys(self) -> list[str]:
        """Return the base paths of the stores beside which an interrupted run left a new key."""
        return [base for base, store in self.stores.items() if store.abandoned_key]


def parse_host_keystore_report(there: HostStoresReport) -> ObservedHostStores:
    """Parse the PEM text in a host's report on its stores into certificates and key digests."""
    observed = {
        base: ObservedStore(
            keystore=report.keystore,
            chain=parse_pem_or_empty(report.chain.encode()),
            key_spki_sha256=_spki_sha256(report.key),
            truststore=report.truststore,
            trusted=parse_pem_or_empty(report.trusted.encode()),
            left_over=report.left_over,
            new_spki_sha256=_spki_sha256(report.new_key),
            ca_marker=report.ca_marker,
            abandoned_key=report.abandoned_key,
        )
        for base, report in there.stores.items()
    }
    return ObservedHostStores(
        observed, there.files, [base for base in there.all if base not in observed], there.uses
    )


def parse_pem_or_empty(pem: bytes) -> Chain:
    """Parse PEM certificates. Return an empty tuple if there are none or one is damaged."""
    try:
        return keystores.parse_pem_certificates(pem)
    except StoreError:
        return ()


def _spki_sha256(pem: str) -> str:
    """Return the SHA-256 digest of a PEM public key from openssl; empty if openssl
    printed no key.
    """
    body = re.sub("-----(BEGIN|END) PUBLIC KEY-----", "", pem).strip()
    return hashlib.sha256(base64.b64decode(body)).hexdigest() if body else ""


def make_keystores_probe(certificates: HostCertificates) -> HostQuery[HostStoresReport]:
    """Build the probe for the certificates, trusted CAs and public keys in a host's stores."""
    queries = {
        base: asdict(_make_keystore_probe_input(certificates, base)) for base in certificates.stores
    }
    return make_probe_query(
        probe_stores,
        queries,
        on_new_host=HostStoresReport(dict.fromkeys(queries, StoreReport()), {}, []),
    )


def _make_keystore_probe_input(certificates: HostCertificates, base: str) -> StoreQuery:
    paths = certificates.get_store_paths(base)
    (other,) = (
        keystores.build_store_paths(base, store_type)
        for store_type in StoreType
        if store_type is not certificates.get_store_type(base)
    )
    return StoreQuery(
        paths.keystore,
        paths.truststore,
        paths.password,
        keystores.key_awaiting_cert_path(base),
        [*other.all_paths()],
        keystores.next_key_path(base),
    )


def fetch_keystores_uncached(certificates: HostCertificates) -> ObservedHostStores:
    """Read the host's keystores and truststores now, bypassing the cache."""
    name = certificates.name
    return parse_host_keystore_report(
        require_fact(
            query_fresh_before_change(make_keystores_probe(certificates), name),
            f"the keystores on {name}",
        )
    )


def make_csr_call(base: str, spec: LeafSpec) -> HostCall[bytes]:
    """Return the call that creates a CSR for the newly generated private key of a keystore."""
    return host_call(
        create_csr,
        keystores.key_awaiting_cert_path(base),
        f"/O={spec.organization}/OU={spec.unit}/CN={spec.common_name}",
        [*map(format_san, spec.subject_alt_names)],
    )


@dataclass(frozen=True)
class PortHandshake:
    """The result of a TLS handshake with one port.

    ``leaf`` is the presented certificate, None if the handshake did not complete. ``accepts`` has
    the RFC 2253 names of the CAs that the port accepts for client certificates, and is empty if it
    requests none.
    """

    leaf: x509.Certificate | None
    accepts: frozenset[str] = frozenset()


def _normalize_ca_name(name: str) -> tuple[str, ...]:
    """Reduce a CA's distinguished name to the sorted words of its values, for comparison.

    Programs differ in how they name, escape and order the attributes.
    """
    return tuple(sorted(re.findall(r"\w+", re.sub(r"(^|(?<!\\)[,+])[\w.]+=", " ", name))))


def make_handshakes_call(
    hostname: str, ports: Sequence[tuple[int, StorePaths | None]]
) -> HostCall[list[HandshakeReport]]:
    """Return the call that makes a TLS handshake with each port.

    :param ports: each port with the keystore to present to it, or None.
    """
    targets = [
        HandshakeTarget(port, store.keystore, store.password) if store else HandshakeTarget(port)
        for port, store in ports
    ]
    return host_call(make_handshakes, hostname, targets)


def parse_handshake_reports(
    targets: Sequence[HandshakeTarget], reports: Sequence[HandshakeReport]
) -> dict[int, PortHandshake] | HostCallError:
    """Return a host's reports by the port that each was requested for."""
    if len(reports) != len(targets):
        return HostCallError(f"it reported on {len(reports)} ports instead of {len(targets)}")
    return {
        target.port: PortHandshake(
            next(iter(parse_pem_or_empty(report.certificate.encode(errors="replace"))), None),
            frozenset(report.accepts),
        )
        for target, report in zip(targets, reports, strict=True)
    }


class _HandshakeProbe(Probe[Any]):
    """Has the result of `parse_handshake_reports`."""

    @override
    def parse_result(self, line: str) -> Any:
        result = super().parse_result(line)
        if isinstance(result, list):
            return parse_handshake_reports(self.arguments[1], result)
        return result


def describe_served_cert_mismatch(
    served: Mapping[int, PortHandshake], at: Listener, disk: ObservedStore
) -> str:
    """Describe how a port's certificate or accepted CAs differ from the store on disk; empty if
    they match.
    """
    handshake = served.get(at.port)
    if handshake is None or handshake.leaf is None:
        return "" if at.optional else f"port {at.port} does not answer"
    if disk.leaf_certificate is None or not disk.trusted:
        return f"port {at.port} presents a certificate whose files cannot be read"
    if handshake.leaf != disk.leaf_certificate:
        return f"port {at.port} presents a different certificate from the one on disk"
    names = {_normalize_ca_name(item.subject.rfc4514_string()) for item in disk.trusted}
    if handshake.accepts and {*map(_normalize_ca_name, handshake.accepts)} != names:
        return f"port {at.port} trusts different CAs from those on disk"
    return ""


def make_handshake_probe(
    certificates: HostCertificates, identified: bool = True
) -> HostQuery[dict[int, PortHandshake]]:
    """Build the probe that makes a TLS handshake with each of the host's listeners.

    :param identified: whether to present the host's client certificates, which only the host itself
        can do.
    """
    ports = [
        (
            listener.port,
            certificates.get_store_paths(base) if listener.for_peers and identified else None,
        )
        for base, listener in certificates.listeners
    ]
    call = make_handshakes_call(certificates.hostname, ports)
    # A new host serves nothing, but it cannot tell what another host serves.
    probe = _HandshakeProbe(call.function, call.arguments, {} if identified else None)
    return make_call_query(probe)


def fetch_port_handshakes(
    certificates: HostCertificates, *, asker: str = ""
) -> dict[int, PortHandshake]:
    """Return the result of a new TLS handshake with each of the host's listeners, by port.

    :param asker: another host to connect from, without a client certificate, if this one is
        unreachable over SSH.
    """
    probe, name = make_handshake_probe(certificates, identified=not asker), certificates.name
    handshakes = probe.run_on(inventory.get_host(asker or name))
    return require_fact(handshakes, f"the certificates on the ports of {name}")


def find_served_cert_mismatch(certificates: HostCertificates, *, patience_s: float = 0) -> str:
    """Return the first difference between the TLS state of the host's ports and its stores on disk;
    empty if none.

    :param patience_s: how long to wait for the ports to match.
    """
    disk = fetch_keystores_uncached(certificates).stores
    for _ in poll(patience_s, _POLL_INTERVAL_S, gevent.sleep):
        handshakes = fetch_port_handshakes(certificates)
        mismatches = (
            describe_served_cert_mismatch(handshakes, listener, disk[base])
            for base, listener in certificates.listeners
        )
        if not (mismatch := next(filter(None, mismatches), "")):
            break
    return mismatch
