"""Compares the observed contents of a keystore and its truststore with the desired ones. Pure.

A private key appears here only as the SHA-256 digest of its public key.
"""

from __future__ import annotations

import datetime
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from enum import Enum

from cryptography import x509
from cryptography.exceptions import InvalidSignature, UnsupportedAlgorithm
from cryptography.hazmat.primitives.asymmetric import ec, rsa
from cryptography.x509.oid import ExtendedKeyUsageOID

from strongbox.operator_io.text import escape_unprintable
from strongbox.pki import keystores, private_keys
from strongbox.pki.certificate_profiles import (
    CLOCK_SKEW,
    LeafSpec,
    build_key_usage,
    compute_leaf_expiry,
    infer_backdating,
)
from strongbox.pki.external_ca import (
    SERVER_PROFILE,
    Chain,
    ExternalCaError,
    ExternalCaExchange,
    describe_cert_signing_extensions,
)
from strongbox.pki.keystores import certificate_fingerprints
from strongbox.roles.tls.renewal_due import renewal_due_time


class StoreChangeReason(Enum):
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
    REVOKED = "it is revoked"


# Reasons to renew early. They do not disqualify a certificate that an external CA has just signed.
EARLY_RENEWAL_REASONS = {StoreChangeReason.DUE, StoreChangeReason.FORCED}


@dataclass(frozen=True)
class StoreDifference:
    """One difference between the observed and the desired contents of a store."""

    reason: StoreChangeReason
    detail: str = ""

    def __str__(self) -> str:
        return f"{self.reason.value} ({self.detail})" if self.detail else self.reason.value


@dataclass(frozen=True)
class ObservedStore:
    """The observed contents of one keystore and its truststore on a host.

    :param keystore: whether a keystore exists in the declared format (PEM or PKCS#12).
    :param chain: the keystore's certificates; empty if it cannot be read.
    :param key_spki_sha256: digest of the private key's public key; empty if the key cannot be read.
    :param truststore: whether a truststore exists in the declared format.
    :param trusted: the truststore's certificates; empty if it is missing or cannot be read.
    :param left_over: whether files in the other format exist.
    :param new_spki_sha256: digest of the key generated for a CSR to an external CA; empty if none.
    :param ca_marker: what the host has recorded of the CA directory: see `anchor_conversions`.
    :param abandoned_key: whether an interrupted run left a key that it had generated.
    """

    keystore: bool = False
    chain: Chain = ()
    key_spki_sha256: str = ""
    truststore: bool = False
    trusted: Chain = ()
    left_over: bool = False
    new_spki_sha256: str = ""
    ca_marker: str | None = None
    abandoned_key: bool = False

    @property
    def key_awaiting_cert_sha256(self) -> str:
        """The digest of the key that awaits an external CA's certificate; empty if none, or already
        in the keystore.
        """
        return "" if self.new_spki_sha256 == self.key_spki_sha256 else self.new_spki_sha256

    @property
    def leaf_certificate(self) -> x509.Certificate | None:
        """The keystore's own certificate, or None if there is no readable one."""
        return next(iter(self.chain), None)


@dataclass(frozen=True)
class DesiredStore:
    """The desired contents of one keystore and its truststore.

    :param issuer: the CA certificate that currently issues host certificates.
    :param known: all current and former certificates of the cluster's CAs.
    :param trusted: the desired contents of the truststore.
    :param successors: the CA certificates that a rotation has created to replace ``issuer``. A host
        certificate from one of them is kept, even if the operator's CA directory does not show it
        as issuing yet.
    :param renew_before: certificates issued before this time are renewed even if they are in order.
    :param external: set if an external CA issues the certificate, instead of ``issuer``.
    :param chains: by CA certificate, its chain to a company's root, with that root.
    """

    spec: LeafSpec
    issuer: x509.Certificate
    known: tuple[x509.Certificate, ...]
    trusted: tuple[x509.Certificate, ...]
    lifetime: datetime.timedelta
    renew_fraction: float
    successors: tuple[x509.Certificate, ...] = ()
    renew_before: datetime.datetime | None = None
    external: ExternalCaExchange | None = None
    chains: Mapping[x509.Certificate, Chain] = field(default_factory=dict, hash=False)

    def get_intermediates(self, issuer: x509.Certificate) -> Chain:
        """Return what follows a certificate from that CA in the keystore."""
        return self.chains.get(issuer, ())[:-1]

    @property
    def trusts_external_cas(self) -> bool:
        """Whether the truststore holds external CAs instead of the cluster's own CA."""
        return self.issuer not in self.trusted


def compare_keystore(
    observed: ObservedStore, desired: DesiredStore, now: datetime.datetime
) -> list[StoreDifference]:
    """Return the differences between a keystore's key and certificate and the desired ones."""
    if not observed.keystore:
        return [StoreDifference(StoreChangeReason.MISSING)]
    try:
        leaf, *chain = observed.chain
        findings = list(_compare_certificate(leaf, chain, desired, now))
    # Extensions are parsed lazily, so a malformed certificate can fail during the comparison.
    except ValueError, UnsupportedAlgorithm, x509.DuplicateExtension:
        return [StoreDifference(StoreChangeReason.UNREADABLE)]
    if observed.key_spki_sha256 != private_keys.spki_sha256(leaf):
        detail = "" if observed.key_spki_sha256 else "the key cannot be read"
        findings.insert(0, StoreDifference(StoreChangeReason.KEY_MISMATCH, detail))
    return findings


def _compare_certificate(
    leaf: x509.Certificate,
    chain: Sequence[x509.Certificate],
    desired: DesiredStore,
    now: datetime.datetime,
) -> Iterator[StoreDifference]:
    if desired.external:
        yield from _compare_external_certificate(leaf, chain, desired, desired.external, now)
        return
    spec, issuer = desired.spec, desired.issuer
    signer = next((ca for ca in (issuer, *desired.successors) if is_issued_by(leaf, ca)), None)
    if not signer:
        # Only an externally signed certificate comes with a chain of CAs that are not in the CA
        # directory.
        if any(is_issued_by(leaf, item) for item in (*desired.known, *chain)):
            yield StoreDifference(
                StoreChangeReason.WRONG_ISSUER, _format_dn_change(leaf.issuer, issuer.subject)
            )
        else:
            yield StoreDifference(StoreChangeReason.FOREIGN, leaf.issuer.rfc4514_string())
    if tuple(chain) != desired.get_intermediates(signer or issuer):
        path = desired.chains.get(signer or issuer)
        yield StoreDifference(
            StoreChangeReason.CHAIN_CHANGED,
            f"new {summarize_chain(path)}" if path else f"{len(chain)} more than expected",
        )
    if leaf.subject != spec.subject:
        yield StoreDifference(
            StoreChangeReason.SUBJECT_CHANGED, _format_dn_change(leaf.subject, spec.subject)
        )
    present_sans, declared_sans = (
        _formatted_sans(leaf),
        {format_san(item) for item in spec.subject_alt_names},
    )
    if present_sans != declared_sans:
        yield StoreDifference(
            StoreChangeReason.NAMES_CHANGED, _format_set_change(present_sans, declared_sans)
        )
    if _extended_key_usages(leaf) != set(spec.usages) or not _has_leaf_constraints(leaf, spec):
        yield StoreDifference(
            StoreChangeReason.USAGE_CHANGED,
            f"{_format_key_usages(_extended_key_usages(leaf))} -> "
            f"{_format_key_usages(set(spec.usages))}",
        )
    key_type = private_keys.detect_key_type(leaf.public_key())
    if key_type is not spec.key_type:
        yield StoreDifference(
            StoreChangeReason.KEY_TYPE_CHANGED, f"{key_type or 'another'} -> {spec.key_type}"
        )
    yield from _check_validity_and_renewal(leaf, desired, now)


def _compare_external_certificate(
    leaf: x509.Certificate,
    chain: Sequence[x509.Certificate],
    desired: DesiredStore,
    external: ExternalCaExchange,
    now: datetime.datetime,
) -> Iterator[StoreDifference]:
    """Yield the problems of a certificate that an external CA is to issue.

    The subject and any additional SANs are ignored: external CAs set them freely, and nothing
    relies on them.
    """
    problems = list(_check_validity_and_renewal(leaf, desired, now))
    if any(is_issued_by(leaf, item) for item in desired.known):
        problems.append(
            StoreDifference(
                StoreChangeReason.WRONG_ISSUER, f"{leaf.issuer.rfc4514_string()} -> external CA"
            )
        )
    if missing := {
        format_san(item) for item in external.required_sans(desired.spec)
    } - _formatted_sans(leaf):
        problems.append(
            StoreDifference(StoreChangeReason.NAMES_CHANGED, _format_set_change(set(), missing))
        )
    if missing_usages := set(desired.spec.usages) - _extended_key_usages(leaf):
        problems.append(
            StoreDifference(
                StoreChangeReason.USAGE_CHANGED, f"+{_format_key_usages(missing_usages)}"
            )
        )
    elif not _allows_digital_signature(leaf):
        problems.append(StoreDifference(StoreChangeReason.USAGE_CHANGED, "+digitalSignature"))
    if capabilities := describe_cert_signing_extensions(leaf):
        problems.append(
            StoreDifference(StoreChangeReason.IS_CA, f"{capabilities}; {SERVER_PROFILE}")
        )
    yield from problems
    if {item.reason for item in problems} <= EARLY_RENEWAL_REASONS:
        try:
            external.verify_chain((leaf, *chain), now)
        except ExternalCaError as error:
            yield StoreDifference(StoreChangeReason.UNTRUSTED, str(error))


def _check_validity_and_renewal(
    leaf: x509.Certificate, desired: DesiredStore, now: datetime.datetime
) -> Iterator[StoreDifference]:
    start, end = leaf.not_valid_before_utc, leaf.not_valid_after_utc
    if now < start:
        yield StoreDifference(
            StoreChangeReason.NOT_YET_VALID, f"from {format_certificate_time(start)} on"
        )
    if now > end:
        yield StoreDifference(StoreChangeReason.EXPIRED, format_certificate_time(end))
        return
    due = now > renewal_due_time(leaf, desired.renew_fraction)
    # Shortly before the CA expires, a new certificate would expire no later than this one.
    if due and (
        desired.external or compute_leaf_expiry(desired.issuer, desired.lifetime, now) > end
    ):
        yield StoreDifference(
            StoreChangeReason.DUE,
            f"{(end - now).days} days left, until {format_certificate_time(end)}",
        )
    elif is_issued_before(
        leaf, desired.renew_before, bool(desired.external), desired.spec.backdated
    ):
        yield StoreDifference(StoreChangeReason.FORCED)


def compare_truststore(observed: ObservedStore, desired: DesiredStore) -> Iterator[StoreDifference]:
    present = observed.trusted
    if not present:
        yield StoreDifference(StoreChangeReason.TRUST_MISSING)
        return
    # By fingerprint: PKCS#12 files differ in their salt each time they are written.
    if certificate_fingerprints(present) != certificate_fingerprints(desired.trusted):
        before = {certificate.subject.rfc4514_string() for certificate in present}
        after = {certificate.subject.rfc4514_string() for certificate in desired.trusted}
        detail = (
            _format_set_change(before, after)
            if before != after
            else "same subjects, different keys"
        )
        yield StoreDifference(StoreChangeReason.TRUST_CHANGED, detail)


def is_issued_before(
    leaf: x509.Certificate,
    cutoff: datetime.datetime | None,
    is_external: bool,
    backdated: datetime.timedelta = CLOCK_SKEW,
) -> bool:
    """Return whether a forced renewal with this cutoff, if any, replaces a host certificate.

    :param backdated: as in its profile. Connect's client certificates are backdated further.
    """
    # Each external CA backdates by another amount, so its certificates count from their start.
    issued = leaf.not_valid_before_utc if is_external else certificate_issue_time(leaf, backdated)
    return cutoff is not None and issued < cutoff


def certificate_issue_time(
    leaf: x509.Certificate, backdated: datetime.timedelta = CLOCK_SKEW
) -> datetime.datetime:
    """Return when a host certificate was issued: its notBefore plus its backdating, which is at
    least that for clock skew.

    :param backdated: as in its profile.
    """
    start = leaf.not_valid_before_utc
    validity_s = int((leaf.not_valid_after_utc - start).total_seconds())
    return start + max(CLOCK_SKEW, infer_backdating(validity_s, backdated))


def is_issued_by(leaf: x509.Certificate, issuer: x509.Certificate) -> bool:
    try:
        leaf.verify_directly_issued_by(issuer)
    except ValueError, TypeError, InvalidSignature, UnsupportedAlgorithm:
        return False
    return True


def find_extension[E: x509.ExtensionType](certificate: x509.Certificate, kind: type[E]) -> E | None:
    try:
        return certificate.extensions.get_extension_for_class(kind).value
    except x509.ExtensionNotFound:
        return None


def _has_leaf_constraints(leaf: x509.Certificate, spec: LeafSpec) -> bool:
    """Return whether the certificate is CA:FALSE and has exactly the key usage that strongbox
    issues.
    """
    basic = find_extension(leaf, x509.BasicConstraints)
    # A wrong key type is reported separately, so compare with the usage for the actual key type.
    own_type = private_keys.detect_key_type(leaf.public_key()) or spec.key_type
    plain = basic is not None and not basic.ca
    return plain and find_extension(leaf, x509.KeyUsage) == build_key_usage(own_type)


def _allows_digital_signature(leaf: x509.Certificate) -> bool:
    """Return whether the key usage allows signatures, as TLS 1.3 requires. No extension allows
    everything.
    """
    usage = find_extension(leaf, x509.KeyUsage)
    return usage is None or usage.digital_signature


def _extended_key_usages(certificate: x509.Certificate) -> set[x509.ObjectIdentifier]:
    return set(find_extension(certificate, x509.ExtendedKeyUsage) or ())


def list_undeclared_sans(certificate: x509.Certificate, spec: LeafSpec) -> list[str]:
    undeclared = _formatted_sans(certificate) - {*map(format_san, spec.subject_alt_names)}
    return sorted(map(escape_unprintable, undeclared))


def _formatted_sans(certificate: x509.Certificate) -> set[str]:
    return {
        format_san(item) for item in find_extension(certificate, x509.SubjectAlternativeName) or ()
    }


_KINDS: dict[type[x509.GeneralName], str] = {x509.DNSName: "DNS", x509.IPAddress: "IP"}


def format_san(item: x509.GeneralName) -> str:
    return f"{_KINDS.get(type(item), type(item).__name__)}:{item.value}"


_USAGE_NAMES = {
    ExtendedKeyUsageOID.SERVER_AUTH: "serverAuth",
    ExtendedKeyUsageOID.CLIENT_AUTH: "clientAuth",
}


def _format_key_usages(usages: set[x509.ObjectIdentifier]) -> str:
    names = (_USAGE_NAMES.get(usage, usage.dotted_string) for usage in usages)
    return "+".join(sorted(names, reverse=True)) or "none"


def _format_dn_change(before: x509.Name, after: x509.Name) -> str:
    return f"{before.rfc4514_string()} -> {after.rfc4514_string()}"


def _format_set_change(before: set[str], after: set[str]) -> str:
    signs = [f"+{item}" for item in sorted(after - before)]
    signs += [f"-{item}" for item in sorted(before - after)]
    return " ".join(signs)


def format_certificate_time(moment: datetime.datetime) -> str:
    return f"{moment:%Y-%m-%d %H:%M} UTC"


def summarize_certificate(certificate: x509.Certificate) -> list[str]:
    """Return a certificate's subject, issuer, SANs, usages, key type, expiry, serial and
    fingerprint as lines for a diff.
    """
    return [
        f"subject {certificate.subject.rfc4514_string()}",
        f"issuer {certificate.issuer.rfc4514_string()}",
        f"SANs {' '.join(sorted(_formatted_sans(certificate))) or 'none'}",
        f"usages {_format_key_usages(_extended_key_usages(certificate))}",
        f"key {_describe_key(certificate)}",
        f"expires {format_certificate_time(certificate.not_valid_after_utc)}",
        f"serial {certificate.serial_number:040x}",
        f"sha256 {keystores.certificate_fingerprint(certificate)}",
    ]


def summarize_desired_certificate(desired: DesiredStore, now: datetime.datetime) -> list[str]:
    """Return diff lines for the certificate that would be issued now, which has no serial or
    fingerprint yet.
    """
    spec = desired.spec
    return [
        f"subject {spec.subject.rfc4514_string()}",
        f"issuer {desired.issuer.subject.rfc4514_string()}",
        f"SANs {' '.join(sorted(format_san(item) for item in spec.subject_alt_names)) or 'none'}",
        f"usages {_format_key_usages(set(spec.usages))}",
        f"key {spec.key_type}",
        "expires "
        f"{format_certificate_time(compute_leaf_expiry(desired.issuer, desired.lifetime, now))}",
        "serial (new)",
        "sha256 (new)",
    ]


def summarize_chain(chain: Chain) -> str:
    """Name a chain's root and earliest expiry."""
    root, end = chain[-1].subject.rfc4514_string(), min(ca.not_valid_after_utc for ca in chain)
    return f"chain to {escape_unprintable(root)} until {format_certificate_time(end)}"


def summarize_truststore(certificates: Sequence[x509.Certificate]) -> list[str]:
    """Return one diff line for each trusted CA, sorted."""
    return sorted(
        f"trusts {item.subject.rfc4514_string()} until "
        f"{format_certificate_time(item.not_valid_after_utc)} sha256 "
        f"{keystores.certificate_fingerprint(item)}"
        for item in certificates
    )


def _describe_key(certificate: x509.Certificate) -> str:
    """Name the key's type, also one that only an application's CSR can have."""
    key = certificate.public_key()
    if isinstance(key, rsa.RSAPublicKey):
        return f"rsa-{key.key_size}"
    if isinstance(key, ec.EllipticCurvePublicKey) and key.curve.name == f"secp{key.key_size}r1":
        return f"ec-p{key.key_size}"
    return "another type"
