"""Checks of TLS and authentication on a host's ports, from the other hosts' port scans. Pure."""

from __future__ import annotations

import datetime
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from typing import NamedTuple

from cryptography import x509
from cryptography.exceptions import InvalidSignature, UnsupportedAlgorithm

from strongbox.compliance.check_types import (
    CheckResult,
    InspectionError,
    collect_checks_from_modules,
    define_check,
)
from strongbox.engine.tls_port_spec import LOGIN, Listener
from strongbox.operator_io.text import count_with_noun
from strongbox.protocol.tls_hello import HYBRID_GROUPS
from strongbox.workflows.verify.check_definition import CheckFunction, join_truncated
from strongbox.workflows.verify.host.port_scan_types import Attempt, PortScan, UnreachablePort
from strongbox.workflows.verify.model import ExpectedHost

_CIPHERS = {
    "TLS_AES_256_GCM_SHA384", "TLS_AES_128_GCM_SHA256", "TLS_CHACHA20_POLY1305_SHA256",
    *(f"ECDHE-{key}-{cipher}" for key in ("ECDSA", "RSA")
      for cipher in ("AES256-GCM-SHA384", "AES128-GCM-SHA256", "CHACHA20-POLY1305")),
}  # fmt: skip
_NO_HANDSHAKE = (
    "no handshake was completed: see the results of wire.open and wire.version for this port"
)
_SCANNED_LOCALLY = (
    "the cluster has one host, which scanned its own ports: the network path to them was not tested"
)
_STAYS_CLASSICAL = (
    "not covered, and classical: SSH to the hosts, keys wrapped with age, certificates and "
    "signatures"
)


@dataclass(frozen=True)
class ScannedPort:
    """A declared port with the results of the other hosts' scans of it.

    :param answers: the scan results by scanning host.
    :param now: the time of the evaluation.
    """

    listener: Listener
    answers: Mapping[str, PortScan | UnreachablePort]
    now: datetime.datetime

    @property
    def connected_scans_by_host(self) -> dict[str, PortScan]:
        """The scan results of the hosts that could connect to the port, by host name."""
        return {name: item for name, item in self.answers.items() if isinstance(item, PortScan)}


@define_check("wire.open", "Every declared port is reachable from another host", "CM-6")
def _check_ports_reachable(declared: ExpectedHost, ports: Sequence[ScannedPort]) -> CheckResult:
    findings = []
    for port in ports:
        if not port.answers:
            raise InspectionError(
                "no other host could probe the ports: check that at least one other host of the "
                "inventory is reachable over SSH, and within --limit"
            )
        if not port.connected_scans_by_host and not port.listener.optional:
            reasons = {it.absent for it in port.answers.values() if isinstance(it, UnreachablePort)}
            findings.append(f"port {port.listener.port}: {', '.join(sorted(reasons))}")
    reached_counts = [
        (port.listener.port, len(port.connected_scans_by_host))
        for port in ports
        if port.connected_scans_by_host
    ]
    return CheckResult(
        findings,
        "; ".join(
            f"port {port} reached from {count_with_noun(count, 'host')}"
            for port, count in reached_counts
        ),
        exemptions=[_SCANNED_LOCALLY] if declared.is_only_host else (),
    )


class PortObservation(NamedTuple):
    """The result of one host's scan of a declared port on another host."""

    declared: ExpectedHost
    port: ScannedPort
    answer: PortScan


PortCheckFunction = Callable[[PortObservation], Iterator[str]]


def _apply_check_to_each_scan(
    describe_pass: Callable[[PortScan], str], about: Callable[[Listener], bool] = lambda _: True
) -> Callable[[PortCheckFunction], CheckFunction]:
    """Return a decorator that turns a function that checks one port scan into a check of all scans
    of a host's ports.

    Each deviation is reported once, with the hosts that saw it.

    :param describe_pass: returns a scan's evidence for a pass; empty if that test was not run.
    :param about: selects the listeners that the check applies to.
    """

    def decorate(check_scan: PortCheckFunction) -> CheckFunction:
        def check_all_scans(declared: ExpectedHost, ports: Sequence[ScannedPort]) -> CheckResult:
            findings: dict[str, list[str]] = {}
            evidence: list[str] = []
            unknown: list[str] = []
            for port in filter(lambda port: about(port.listener), ports):
                number, observations, errors = port.listener.port, [], []
                for name, answer in port.connected_scans_by_host.items():
                    try:
                        for line in check_scan(PortObservation(declared, port, answer)):
                            findings.setdefault(f"port {number} {line}", []).append(name)
                        observations += [text] if (text := describe_pass(answer)) else []
                    except InspectionError as error:
                        errors.append(f"port {number}: {error}")
                    except Exception:  # a certificate can be malformed
                        errors.append(f"port {number}: the probe result from {name} is invalid")
                unknown += dict.fromkeys(errors)
                if observations:
                    text = ", ".join(sorted(set(observations)))
                    source = count_with_noun(len(observations), "host")
                    source = "the host itself" if declared.is_only_host else source
                    evidence.append(f"port {number} from {source}: {text}")
                elif not errors and (port.connected_scans_by_host or not port.listener.optional):
                    unknown.append(f"port {number}: no other host could test it")
            return CheckResult(
                [
                    f"{line} (seen from {join_truncated(names, shown=3)})"
                    for line, names in findings.items()
                ],
                "; ".join(evidence),
                unknown,
            )

        return check_all_scans

    return decorate


@define_check(
    "wire.plaintext",
    "No declared port answers without TLS",
    "PCI 2.2.7", "PCI 4.2.1", "PCI 8.3.2", "164.312(e)(1)", "164.312(e)(2)(ii)", "SC-8", "SC-8(1)",
)  # fmt: skip
@_apply_check_to_each_scan(lambda answer: answer.plain.why if answer.plain else "")
def _check_plaintext_rejected(at: PortObservation) -> Iterator[str]:
    if at.answer.plain and not _was_client_rejected(at.answer.plain, "a plaintext request"):
        yield "answers in plaintext"


@define_check(
    "wire.version",
    "Every declared port accepts only the declared TLS versions, and none below 1.2",
    "PCI 4.2.1", "164.312(e)(2)(ii)", "SC-8(1)", "SC-13",
)  # fmt: skip
@_apply_check_to_each_scan(
    lambda answer: (answer.met.version or "none") if answer.sent_hellos else ""
)
def _check_tls_versions(at: PortObservation) -> Iterator[str]:
    old = at.answer.old
    if old:
        yield f"accepts {old}"
    version = at.answer.met.version
    if version == "" and at.port.listener.hybrid and not old:
        raise InspectionError(
            f"no handshake ({at.answer.met.why}): the probing host needs OpenSSL 3.5"
        )
    if version == "":
        yield f"does not accept TLS 1.2 or 1.3: {at.answer.met.why}"
    elif version and version not in at.port.listener.protocols and version != old:
        yield f"negotiates {version}"
    if version is None or (at.answer.sent_hellos and old is None):
        raise InspectionError(
            "no response to a TLS ClientHello in time: check the service's load and any firewall "
            "in between, then run again"
        )


def classify_scanned_key_exchange(answer: PortScan) -> str:
    """Classify a port's key exchange as "classical", "offers hybrid" or "hybrid only".

    The result is empty if the port named no group. The preferred group does not show that others
    are rejected: only a classical ClientHello does.
    """
    if not (group := answer.group):
        return ""
    if group not in HYBRID_GROUPS.values():
        return "classical"
    return "hybrid only" if answer.classical == "" else "offers hybrid"


def _describe_key_exchange(answer: PortScan) -> str:
    if kind := classify_scanned_key_exchange(answer):
        return f"key exchange: {kind}, {answer.group}"
    return "key exchange: classical" if answer.met.version == "TLSv1.2" else ""


def _describe_negotiated_cipher(answer: PortScan) -> str:
    exchange = _describe_key_exchange(answer)
    return f"{answer.met.cipher}{f' ({exchange})' if exchange else ''}"


@define_check(
    "wire.cipher",
    "Every declared port uses ciphers with forward secrecy and authenticated encryption",
    "PCI 4.2.1", "164.312(e)(2)(ii)", "SC-8(1)", "SC-13",
)  # fmt: skip
@_apply_check_to_each_scan(
    lambda answer: _describe_negotiated_cipher(answer) if answer.sent_hellos else ""
)
def _check_cipher_suites(at: PortObservation) -> Iterator[str]:
    if at.answer.weak:
        yield "accepts ciphers without forward secrecy or authenticated encryption"
    cipher = at.answer.met.cipher
    if not cipher:
        raise InspectionError(_NO_HANDSHAKE)
    if cipher not in _CIPHERS:
        yield f"negotiates {cipher}"
    if at.answer.sent_hellos and at.answer.weak is None:
        raise InspectionError(
            "no response to a ClientHello with weak ciphers in time: check the service's load and "
            "any firewall in between, then run again"
        )


@_apply_check_to_each_scan(
    lambda answer: _describe_key_exchange(answer) if answer.sent_hellos else "",
    lambda listener: listener.hybrid,
)
def _check_classical_kex_rejected(at: PortObservation) -> Iterator[str]:
    if not at.answer.sent_hellos:
        return
    kind = classify_scanned_key_exchange(at.answer)
    accepted = at.answer.group if kind == "classical" else at.answer.classical
    if accepted := accepted or at.answer.old:
        yield (
            f"answers a classical ClientHello with {accepted}: remove any override that "
            "kafka.settings reports, and run `strongbox run site`"
        )
    elif kind != "hybrid only":
        raise InspectionError(
            "a ClientHello that tests its key exchange got neither a ServerHello nor an alert: "
            "check the broker's load and connection limits, and any proxy, then run again"
        )


@define_check(
    "wire.hybrid",
    "Ports that are declared hybrid accept only hybrid ML-KEM key exchange",
    "SC-8(1)", "SC-13", where=lambda declared: any(item.hybrid for item in declared.listeners),
)  # fmt: skip
def _check_hybrid_key_exchange(declared: ExpectedHost, ports: Sequence[ScannedPort]) -> CheckResult:
    result = _check_classical_kex_rejected(declared, ports)
    return (
        replace(result, evidence=f"{result.evidence}; {_STAYS_CLASSICAL}")
        if result.evidence
        else result
    )


def _parse_presented_certificate(answer: PortScan) -> x509.Certificate:
    """Return the certificate that a port presented in a scan.

    :raises InspectionError: if it presented none, or one that cannot be parsed.
    """
    if not answer.met.certificate:
        raise InspectionError(_NO_HANDSHAKE)
    try:
        return x509.load_der_x509_certificate(answer.met.certificate)
    except ValueError:
        raise InspectionError(
            "the presented certificate cannot be parsed: inspect it with openssl s_client"
        ) from None


@define_check(
    "wire.issuer",
    "Every declared port presents a certificate that chains to the expected CA",
    "PCI 4.2.1", "164.312(d)", "IA-3", "IA-9", "SC-17",
)  # fmt: skip
@_apply_check_to_each_scan(
    lambda answer: _parse_presented_certificate(answer).issuer.rfc4514_string()
)
def _check_certificate_issuer(at: PortObservation) -> Iterator[str]:
    if at.port.listener.ca_name in at.declared.external_roots:
        yield from _check_external_ca_chain(at)
        return
    issuers = at.declared.issuers.get(at.port.listener.ca_name)
    if not issuers:
        raise InspectionError(
            f"the certificate of CA {at.port.listener.ca_name} is not readable on the "
            "operator's machine: get the current CA directory from version control"
        )
    leaf = _parse_presented_certificate(at.answer)
    for issuer in issuers:
        with suppress(ValueError, TypeError, InvalidSignature, UnsupportedAlgorithm):
            leaf.verify_directly_issued_by(issuer)
            break
    else:
        yield f"presents a certificate issued by {leaf.issuer.rfc4514_string()}"
        return
    if at.port.listener.ca_name in at.declared.company_roots:
        yield from _check_chain_validates(at, "the company's root")


def _check_external_ca_chain(at: PortObservation) -> Iterator[str]:
    """Yield a finding if the port's certificate chain does not lead to the external CA's roots.

    The scanning host validates the chain, because only it sees the intermediate CAs.
    """
    if not at.declared.external_roots[at.port.listener.ca_name]:
        raise InspectionError(
            "external/trusted.pem in the CA directory has no valid root certificate: restore it "
            "from version control, or see `strongbox help external-ca`"
        )
    yield from _check_chain_validates(at, "external/trusted.pem")


def _check_chain_validates(at: PortObservation, roots: str) -> Iterator[str]:
    issuer, reason = (
        _parse_presented_certificate(at.answer).issuer.rfc4514_string(),
        at.answer.untrusted,
    )
    if reason is None:
        raise InspectionError(
            "no handshake was completed to validate the certificate chain: see the results of "
            "wire.open and wire.version for this port"
        )
    if reason:
        yield (
            f"presents a certificate issued by {issuer}, whose chain does not validate against "
            f"{roots}: {reason}"
        )


@define_check(
    "wire.name",
    "The certificate of every declared port has the name that clients verify as a SAN",
    "PCI 4.2.1", "164.312(d)", "IA-3", "IA-9",
)  # fmt: skip
@_apply_check_to_each_scan(
    lambda answer: _parse_presented_certificate(answer).subject.rfc4514_string()
)
def _check_certificate_sans(at: PortObservation) -> Iterator[str]:
    leaf = _parse_presented_certificate(at.answer)
    try:
        sans = leaf.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
        names = sans.get_values_for_type(x509.DNSName)
        addresses = [*map(str, sans.get_values_for_type(x509.IPAddress))]
    except x509.ExtensionNotFound:
        names, addresses = [], []
    listener, presented = at.port.listener, {name.lower() for name in (*names, *addresses)}
    advertised = listener.reached.rpartition(":")[0]
    if (listener.server_name or at.declared.hostname).lower() not in presented:
        yield f"presents a certificate for {', '.join(names) or 'no DNS name'}"
    elif advertised and advertised.lower() not in presented:
        yield f"presents a certificate without its advertised name {advertised}"


@define_check(
    "wire.expiry",
    "The certificate of every declared port is valid, and not yet due for renewal",
    "PCI 4.2.1", "SC-12", "SC-17",
)  # fmt: skip
@_apply_check_to_each_scan(
    lambda answer: f"until {_parse_presented_certificate(answer).not_valid_after_utc:%Y-%m-%d}"
)
def _check_certificate_expiry(at: PortObservation) -> Iterator[str]:
    leaf = _parse_presented_certificate(at.answer)
    start, end = leaf.not_valid_before_utc, leaf.not_valid_after_utc
    if at.port.now < start:
        yield f"presents a certificate that is not valid before {start:%Y-%m-%d %H:%M} UTC"
    elif at.port.now > end:
        yield f"presents a certificate that expired on {end:%Y-%m-%d %H:%M} UTC"
    elif end - at.port.now < (end - start) * at.declared.renew_fraction:
        yield f"presents a certificate that expires on {end:%Y-%m-%d}: renewal is due"


def _was_client_rejected(answer: Attempt, what: str) -> bool:
    """Return whether the port rejected a connection attempt.

    :param what: describes the attempt, for the error.
    :raises InspectionError: if the port neither accepted nor rejected it.
    """
    if answer.let_in is None:
        raise InspectionError(
            f"the service neither accepted nor rejected {what}: {answer.why}; check its log, "
            "then run again"
        )
    return not answer.let_in


def _has_mtls_port(declared: ExpectedHost) -> bool:
    return any(item.certificate for item in declared.listeners)


@define_check(
    "wire.certificate",
    "Ports that require mTLS reject clients without a certificate",
    "PCI 7.3.3", "164.312(a)(1)", "164.312(d)", "AC-3", "IA-3", where=_has_mtls_port,
)  # fmt: skip
@_apply_check_to_each_scan(lambda answer: answer.met.why, lambda listener: listener.certificate)
def _check_client_cert_required(at: PortObservation) -> Iterator[str]:
    if not _was_client_rejected(at.answer.met, "a client without a certificate"):
        yield "accepts clients without a certificate"


@define_check(
    "wire.password",
    "Ports that require a password or token reject unauthenticated clients",
    "PCI 7.3.3", "164.312(a)(1)", "164.312(d)", "AC-3",
    where=lambda declared: any(item.protocol == LOGIN for item in declared.listeners),
)  # fmt: skip
@_apply_check_to_each_scan(
    lambda answer: answer.met.why, lambda listener: listener.protocol == LOGIN
)
def _check_login_required(at: PortObservation) -> Iterator[str]:
    if not _was_client_rejected(at.answer.met, "an unauthenticated client"):
        yield "accepts unauthenticated clients"


@define_check(
    "wire.authority",
    "Ports that require mTLS reject a certificate from a CA that is not declared for them",
    "PCI 7.3.3", "164.312(a)(1)", "164.312(d)", "AC-3", "IA-3", where=_has_mtls_port,
)  # fmt: skip
@_apply_check_to_each_scan(
    lambda answer: answer.other.why if answer.other else "",
    lambda listener: listener.certificate,
)
def _check_other_ca_rejected(at: PortObservation) -> Iterator[str]:
    other = at.answer.other
    if other and not _was_client_rejected(other, "a certificate from another CA"):
        yield f"accepts a client certificate from another CA ({other.ca_name})"


CHECKS = collect_checks_from_modules(vars())
