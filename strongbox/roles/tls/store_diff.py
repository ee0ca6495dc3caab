"""Compares the observed contents of a keystore and its truststore with the desired ones. Pure.

A private key appears here only as the SHA-256 digest of its public key.
"""

from __future__ import annotations

import datetime
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from enum import Enum
from typing import TypeVar

from cryptography import x509
from cryptography.exceptions import InvalidSignature, UnsupportedAlgorithm
from cryptography.x509.oid import ExtendedKeyUsageOID

from strongbox.roles.tls.pki import keys, keystores
from strongbox.roles.tls.pki.external_ca import (
    SERVER_PROFILE,
    Chain,
    External,
    ExternalError,
    ca_powers,
)
from strongbox.roles.tls.pki.keystores import fingerprints
from strongbox.roles.tls.pki.profiles import CLOCK_SKEW, LeafSpec, expiry, key_usage

E = TypeVar("E", bound=x509.ExtensionType)


class Reason(Enum):
    """A reason to rewrite a keystore or truststore."""

    MISSING = "there is no keystore"
    UNREADABLE = "the keystore cannot be read"
    KEY_MISMATCH = "the private key does not match the certificate"
    WRONG_ISSUER = "another CA or generation issued it"
    FOREIGN = "no CA in the CA directory issued it"
    CHAIN_CHANGED = "the certificate chain differs"
    SUBJECT_CHANGED = "the subject changes"
    NAMES_CHANGED = "the SANs change"
    USAGE_CHANGED = "the key usages change"
    KEY_TYPE_CHANGED = "the key type changes"
    EXPIRED = "it has expired"
    NOT_YET_VALID = "it is not valid yet"
    DUE = "its renewal is due"
    FORCED = "renewal was requested"
    UNTRUSTED = "applications would refuse it"
    IS_CA = "it is a CA certificate"
    SIGNED = "its signed certificate has arrived"
    TRUST_MISSING = "there is no readable truststore"
    TRUST_CHANGED = "the trusted CAs change"
    LEFT_OVER = "files of the other store type remain"


# Reasons to renew early. They do not disqualify a certificate that an external CA has just signed.
IN_TIME = {Reason.DUE, Reason.FORCED}


@dataclass(frozen=True)
class Finding:
    """One difference between the observed and the desired contents of a store."""

    reason: Reason
    detail: str = ""

    def __str__(self) -> str:
        return f"{self.reason.value} ({self.detail})" if self.detail else self.reason.value


@dataclass(frozen=True)
class StoreObservation:
    """The observed contents of one keystore and its truststore on a host.

    :param keystore: whether a keystore of the declared type exists.
    :param chain: the keystore's certificates; empty if it cannot be read.
    :param key_spki_sha256: digest of the private key's public key; empty if the key cannot be read.
    :param truststore: whether a truststore of the declared type exists.
    :param trusted: the truststore's certificates; empty if it is missing or cannot be read.
    :param left_over: whether files of the other store type exist.
    :param new_spki_sha256: digest of the key generated for a CSR to an external CA; empty if none.
    :param ca_signed: whether the host has recorded that the CA directory is signed.
    """

    keystore: bool = False
    chain: Chain = ()
    key_spki_sha256: str = ""
    truststore: bool = False
    trusted: Chain = ()
    left_over: bool = False
    new_spki_sha256: str = ""
    ca_signed: bool = False

    @property
    def asked(self) -> str:
        """The digest of the key that awaits an external CA's certificate; empty if none, or already
        in the keystore.
        """
        return "" if self.new_spki_sha256 == self.key_spki_sha256 else self.new_spki_sha256

    @property
    def leaf(self) -> x509.Certificate | None:
        """The keystore's own certificate, or None if there is no readable one."""
        return next(iter(self.chain), None)


@dataclass(frozen=True)
class StoreWanted:
    """The desired contents of one keystore and its truststore.

    :param issuer: the certificate of the CA's issuing generation.
    :param known: the certificates of all generations of all the cluster's CAs.
    :param trusted: the desired contents of the truststore.
    :param successors: newer generations of the CA. A certificate from one of them is kept, even if
        the operator's CA directory is behind.
    :param renew_before: certificates issued before this time are renewed even if they are in order.
    :param external: set if an external CA issues the certificate, instead of ``issuer``.
    """

    spec: LeafSpec
    issuer: x509.Certificate
    known: tuple[x509.Certificate, ...]
    trusted: tuple[x509.Certificate, ...]
    lifetime: datetime.timedelta
    renew_fraction: float
    successors: tuple[x509.Certificate, ...] = ()
    renew_before: datetime.datetime | None = None
    external: External | None = None

    @property
    def trusts_outside(self) -> bool:
        """Whether the truststore holds external CAs instead of the cluster's own CA."""
        return self.issuer not in self.trusted


def leaf_findings(
    seen: StoreObservation, wanted: StoreWanted, now: datetime.datetime
) -> list[Finding]:
    """Return the differences between a keystore's key and certificate and the desired ones."""
    if not seen.keystore:
        return [Finding(Reason.MISSING)]
    try:
        leaf, *chain = seen.chain
        findings = list(_differences(leaf, chain, wanted, now))
    # Extensions are parsed lazily, so a malformed certificate can fail during the comparison.
    except (ValueError, UnsupportedAlgorithm, x509.DuplicateExtension):
        return [Finding(Reason.UNREADABLE)]
    if seen.key_spki_sha256 != keys.spki_sha256(leaf):
        detail = "" if seen.key_spki_sha256 else "the key cannot be read"
        findings.insert(0, Finding(Reason.KEY_MISMATCH, detail))
    return findings


def _differences(
    leaf: x509.Certificate,
    chain: Sequence[x509.Certificate],
    wanted: StoreWanted,
    now: datetime.datetime,
) -> Iterator[Finding]:
    if wanted.external:
        yield from _differences_outside(leaf, chain, wanted, wanted.external, now)
        return
    spec, issuer = wanted.spec, wanted.issuer
    if not any(signed_by(leaf, item) for item in (issuer, *wanted.successors)):
        # Only an externally signed certificate comes with a chain of CAs that are not in the CA
        # directory.
        if any(signed_by(leaf, item) for item in (*wanted.known, *chain)):
            yield Finding(Reason.WRONG_ISSUER, _change(leaf.issuer, issuer.subject))
        else:
            yield Finding(Reason.FOREIGN, leaf.issuer.rfc4514_string())
    if chain:
        yield Finding(Reason.CHAIN_CHANGED, f"{len(chain)} more than expected")
    if leaf.subject != spec.subject:
        yield Finding(Reason.SUBJECT_CHANGED, _change(leaf.subject, spec.subject))
    have, want = _names(leaf), {text_of(item) for item in spec.general_names}
    if have != want:
        yield Finding(Reason.NAMES_CHANGED, _set_change(have, want))
    if _usages(leaf) != set(spec.usages) or not _is_plain_leaf(leaf, spec):
        yield Finding(
            Reason.USAGE_CHANGED, f"{_usage_text(_usages(leaf))} -> {_usage_text(set(spec.usages))}"
        )
    key_type = keys.type_of(leaf.public_key())
    if key_type is not spec.key_type:
        yield Finding(Reason.KEY_TYPE_CHANGED, f"{key_type or 'another'} -> {spec.key_type}")
    yield from _time_findings(leaf, wanted, now)


def _differences_outside(
    leaf: x509.Certificate,
    chain: Sequence[x509.Certificate],
    wanted: StoreWanted,
    external: External,
    now: datetime.datetime,
) -> Iterator[Finding]:
    """Yield the problems of a certificate that an external CA is to issue.

    The subject and any additional SANs are ignored: external CAs set them freely, and nothing
    relies on them.
    """
    problems = list(_time_findings(leaf, wanted, now))
    if any(signed_by(leaf, item) for item in wanted.known):
        problems.append(
            Finding(Reason.WRONG_ISSUER, f"{leaf.issuer.rfc4514_string()} -> external CA")
        )
    if missing := {text_of(item) for item in external.needed(wanted.spec)} - _names(leaf):
        problems.append(Finding(Reason.NAMES_CHANGED, _set_change(set(), missing)))
    if missing_usages := set(wanted.spec.usages) - _usages(leaf):
        problems.append(Finding(Reason.USAGE_CHANGED, f"+{_usage_text(missing_usages)}"))
    elif not _signs(leaf):
        problems.append(Finding(Reason.USAGE_CHANGED, "+digitalSignature"))
    if capabilities := ca_powers(leaf):
        problems.append(Finding(Reason.IS_CA, f"{capabilities}; {SERVER_PROFILE}"))
    yield from problems
    if {item.reason for item in problems} <= IN_TIME:
        try:
            external.verified((leaf, *chain), now)
        except ExternalError as error:
            yield Finding(Reason.UNTRUSTED, str(error))


def _time_findings(
    leaf: x509.Certificate, wanted: StoreWanted, now: datetime.datetime
) -> Iterator[Finding]:
    start, end = leaf.not_valid_before_utc, leaf.not_valid_after_utc
    if now < start:
        yield Finding(Reason.NOT_YET_VALID, f"from {minute(start)} on")
    if now > end:
        yield Finding(Reason.EXPIRED, minute(end))
        return
    due = now > renewed_from(leaf, wanted.renew_fraction)
    # Shortly before the CA expires, a new certificate would expire no later than this one.
    if due and (wanted.external or expiry(wanted.issuer, wanted.lifetime, now) > end):
        yield Finding(Reason.DUE, f"{(end - now).days} days left, until {minute(end)}")
    elif wanted.renew_before:
        # Each external CA backdates by another amount, so its certificates count from their start.
        issued = start if wanted.external else issued_at(leaf)
        if issued < wanted.renew_before:
            yield Finding(Reason.FORCED)


def trust_findings(seen: StoreObservation, wanted: StoreWanted) -> Iterator[Finding]:
    have = seen.trusted
    if not have:
        yield Finding(Reason.TRUST_MISSING)
        return
    # By fingerprint: PKCS#12 files differ in their salt each time they are written.
    if fingerprints(have) != fingerprints(wanted.trusted):
        before = {certificate.subject.rfc4514_string() for certificate in have}
        after = {certificate.subject.rfc4514_string() for certificate in wanted.trusted}
        detail = _set_change(before, after) if before != after else "same subjects, different keys"
        yield Finding(Reason.TRUST_CHANGED, detail)


def issued_at(leaf: x509.Certificate) -> datetime.datetime:
    """Return when a host certificate was issued: its notBefore plus the backdating for
    clock skew.
    """
    return leaf.not_valid_before_utc + CLOCK_SKEW


def renewed_from(certificate: x509.Certificate, fraction: float) -> datetime.datetime:
    """Return the time from which less than *fraction* of the certificate's lifetime remains."""
    end = certificate.not_valid_after_utc
    return end - (end - certificate.not_valid_before_utc) * fraction


def signed_by(leaf: x509.Certificate, issuer: x509.Certificate) -> bool:
    try:
        leaf.verify_directly_issued_by(issuer)
    except (ValueError, TypeError, InvalidSignature, UnsupportedAlgorithm):
        return False
    return True


def _extension(certificate: x509.Certificate, kind: type[E]) -> E | None:
    try:
        return certificate.extensions.get_extension_for_class(kind).value
    except x509.ExtensionNotFound:
        return None


def _is_plain_leaf(leaf: x509.Certificate, spec: LeafSpec) -> bool:
    """Return whether the certificate is CA:FALSE and has exactly the key usage that strongbox
    issues.
    """
    basic = _extension(leaf, x509.BasicConstraints)
    # A wrong key type is reported separately, so compare with the usage for the actual key type.
    own_type = keys.type_of(leaf.public_key()) or spec.key_type
    plain = basic is not None and not basic.ca
    return plain and _extension(leaf, x509.KeyUsage) == key_usage(own_type)


def _signs(leaf: x509.Certificate) -> bool:
    """Return whether the key usage allows signatures, as TLS 1.3 requires. No extension allows
    everything.
    """
    usage = _extension(leaf, x509.KeyUsage)
    return usage is None or usage.digital_signature


def _usages(certificate: x509.Certificate) -> set[x509.ObjectIdentifier]:
    return set(_extension(certificate, x509.ExtendedKeyUsage) or ())


def _names(certificate: x509.Certificate) -> set[str]:
    return {text_of(item) for item in _extension(certificate, x509.SubjectAlternativeName) or ()}


_KINDS: dict[type[x509.GeneralName], str] = {x509.DNSName: "DNS", x509.IPAddress: "IP"}


def text_of(item: x509.GeneralName) -> str:
    return f"{_KINDS.get(type(item), type(item).__name__)}:{item.value}"


_USAGE_NAMES = {
    ExtendedKeyUsageOID.SERVER_AUTH: "serverAuth",
    ExtendedKeyUsageOID.CLIENT_AUTH: "clientAuth",
}


def _usage_text(usages: set[x509.ObjectIdentifier]) -> str:
    names = (_USAGE_NAMES.get(usage, usage.dotted_string) for usage in usages)
    return "+".join(sorted(names, reverse=True)) or "none"


def _change(before: x509.Name, after: x509.Name) -> str:
    return f"{before.rfc4514_string()} -> {after.rfc4514_string()}"


def _set_change(before: set[str], after: set[str]) -> str:
    signs = [f"+{item}" for item in sorted(after - before)]
    signs += [f"-{item}" for item in sorted(before - after)]
    return " ".join(signs)


def minute(moment: datetime.datetime) -> str:
    return f"{moment:%Y-%m-%d %H:%M} UTC"


def summary(certificate: x509.Certificate) -> list[str]:
    """Return a certificate's subject, issuer, SANs, usages, key type, expiry, serial and
    fingerprint as lines for a diff.
    """
    return [
        f"subject {certificate.subject.rfc4514_string()}",
        f"issuer {certificate.issuer.rfc4514_string()}",
        f"SANs {' '.join(sorted(_names(certificate))) or 'none'}",
        f"usages {_usage_text(_usages(certificate))}",
        f"key {keys.type_of(certificate.public_key()) or 'another type'}",
        f"expires {minute(certificate.not_valid_after_utc)}",
        f"serial {certificate.serial_number:040x}",
        f"sha256 {keystores.fingerprint(certificate)}",
    ]


def wanted_summary(wanted: StoreWanted, now: datetime.datetime) -> list[str]:
    """Return diff lines for the certificate that would be issued now, which has no serial or
    fingerprint yet.
    """
    spec = wanted.spec
    return [
        f"subject {spec.subject.rfc4514_string()}",
        f"issuer {wanted.issuer.subject.rfc4514_string()}",
        f"SANs {' '.join(sorted(text_of(item) for item in spec.general_names)) or 'none'}",
        f"usages {_usage_text(set(spec.usages))}",
        f"key {spec.key_type}",
        f"expires {minute(expiry(wanted.issuer, wanted.lifetime, now))}",
        "serial (new)",
        "sha256 (new)",
    ]


def trust_summary(certificates: Sequence[x509.Certificate]) -> list[str]:
    """Return one diff line for each trusted CA, sorted."""
    return sorted(
        f"trusts {item.subject.rfc4514_string()} until {minute(item.not_valid_after_utc)} "
        f"sha256 {keystores.fingerprint(item)}"
        for item in certificates
    )
