"""Verifies the CRLs of a listener's external CAs, and converts them for `host.revocation_file`."""

from __future__ import annotations

import base64
import datetime
import hashlib
import json
import re
from collections.abc import Collection, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path

from cryptography import x509
from cryptography.exceptions import UnsupportedAlgorithm

from strongbox.operator_io.errors import OperatorError
from strongbox.operator_io.limited_read import FileTooLargeError, read_file
from strongbox.operator_io.text import decode_text
from strongbox.pki.certificate_profiles import CLOCK_SKEW
from strongbox.pki.external_ca import is_signed_by_another_key

_MAX_ENTRIES = 250_000
_MAX_SERIAL_DIGITS = 64
# A CA's new key may revoke what its former key signed. But a short serial may be from a counter
# that started again.
_MAX_COUNTER_DIGITS = 8
_NEVER = 253402300799  # RFC 5280's date for "no expiry"
_PEM = re.compile(r"-----BEGIN X509 CRL-----([^-]*)-----END X509 CRL-----")
_CERTIFICATE_PEM = re.compile(r"-----BEGIN CERTIFICATE-----([^-]*)-----END CERTIFICATE-----")
_GET_COMPLETE = "get the CA's complete, current CRL in DER or PEM"
_REMOVED = x509.ReasonFlags.remove_from_crl
_PARSING_ERRORS = (
    ValueError,
    x509.InvalidVersion,
    x509.DuplicateExtension,
    x509.UnsupportedGeneralNameType,
)


class CrlError(OperatorError):
    """A listener's CRLs cannot be used. The message is one line with the fix."""


@dataclass
class ListenerCrls:
    """A listener's verified CRLs.

    :param lines: a ``crl`` line for each CA.
    :param lacking_deltas: a message for each CRL that announces deltas, if none is declared.
    :param ignored: a message for each CRL of a CA that the listener does not have.
    :param revocations: a message for each of the listener's CAs that a CRL revokes.
    :param locked_out: the `format_crl_key` of those CAs, and of the CAs below them. They have no
        line, so brokers refuse their clients.
    """

    lines: list[str] = field(default_factory=list)
    lacking_deltas: list[str] = field(default_factory=list)
    ignored: list[str] = field(default_factory=list)
    revocations: list[str] = field(default_factory=list)
    locked_out: set[str] = field(default_factory=set)


@dataclass(frozen=True)
class _Crl:
    """A CRL, and the file that has it. Times are epoch seconds."""

    file: str
    crl: x509.CertificateRevocationList

    def find_extension[E: x509.ExtensionType](self, kind: type[E]) -> E | None:
        return _find_extension(self.crl, kind)

    @property
    def this_update(self) -> int:
        return int(self.crl.last_update_utc.timestamp())

    @property
    def next_update(self) -> int:
        return int(self.crl.next_update_utc.timestamp()) if self.crl.next_update_utc else _NEVER

    @property
    def number(self) -> int:
        extension = self.find_extension(x509.CRLNumber)
        return extension.crl_number if extension else 0

    @property
    def rank(self) -> tuple[int, int]:
        return self.this_update, self.number

    @property
    def base_number(self) -> int | None:
        """The lowest number of a CRL that this delta completes; None for a complete CRL."""
        extension = self.find_extension(x509.DeltaCRLIndicator)
        return extension.crl_number if extension else None

    @property
    def key_id(self) -> bytes:
        return _find_issuer_key_id(self.crl)

    @property
    def urls(self) -> list[str]:
        """The URLs of its issuing distribution point."""
        scope = self.find_extension(x509.IssuingDistributionPoint)
        return _list_urls(scope.full_name or ()) if scope else []

    @property
    def is_for_end_entities(self) -> bool:
        scope = self.find_extension(x509.IssuingDistributionPoint)
        return bool(scope and scope.only_contains_user_certs)

    def is_included_in(self, base: _Crl) -> bool:
        """Whether a complete CRL has everything that this delta has."""
        return self.this_update <= base.this_update and self.number <= base.number


def format_crl_key(listener: str, ca: x509.Certificate) -> str:
    """Return ``LISTENER CA_ID``, which stays the same when the CA's certificate is renewed."""
    key = x509.SubjectKeyIdentifier.from_public_key(ca.public_key()).digest
    return f"{listener} {hashlib.sha256(ca.subject.public_bytes() + key).hexdigest()[:32]}"


def convert_listener_crls(
    listener: str, files: Sequence[str], cas: Sequence[x509.Certificate], now: datetime.datetime
) -> list[str]:
    """Return a ``crl`` line for the newest CRL of each CA. A stale CRL is accepted."""
    return verify_listener_crls(listener, files, cas, now).lines


def verify_listener_crls(
    listener: str,
    files: Sequence[str],
    cas: Sequence[x509.Certificate],
    now: datetime.datetime,
    complete_urls: Collection[str] = (),
) -> ListenerCrls:
    """Return each CA's newest complete CRL, with its newest delta applied. Stale ones are accepted.

    :param complete_urls: the distribution points that are declared not to be partitions.
    """
    # 1. Group the CRLs by the CA that has signed them.
    by_ca: dict[str, list[_Crl]] = {}
    signers: dict[str, x509.Certificate] = {}
    surplus: list[_Crl] = []
    for item in _read_newest_first(files):
        ca = _find_signer(item, cas)
        if not ca:
            surplus.append(item)
            continue
        if flaw := _find_flaw(item, now, listener, complete_urls):
            raise CrlError(f"{item.file} {flaw}")
        key = format_crl_key(listener, ca)
        by_ca.setdefault(key, []).append(item)
        signers[key] = ca

    # 2. Make one line of each CA's newest complete CRL and delta.
    result = ListenerCrls()
    lines: dict[str, str] = {}
    revoked: list[x509.Certificate] = []
    entry_count = 0
    for key, items in by_ca.items():
        base, delta = _select_base_and_delta(items)
        parts = [base, delta] if delta and not delta.is_included_in(base) else [base]
        entry_count += sum(len(part.crl) for part in parts)
        _refuse_too_many_entries(listener, entry_count, base)
        serials = _merge_serials(parts)
        for ca in cas:
            if _is_revoked_by(ca, signers[key], serials):
                revoked.append(ca)
                result.revocations.append(
                    f"{_join_files(parts)} revokes the CA {_describe_ca(ca, cas)}: remove that "
                    f"from the 'issuers' of {listener}, and its CRL from 'crl'"
                )
        # An included delta counts too: if its file is never renewed, later ones are being missed.
        due = min(base.next_update, delta.next_update) if delta else base.next_update
        lines[key] = _format_line(key, signers[key], parts, due, serials)
        if not delta:
            result.lacking_deltas += _describe_lacking_delta(listener, base)

    # 3. Leave out the revoked CAs. Brokers check nothing on a listener without any CRL.
    valid = _select_valid_cas(cas, revoked)
    valid_keys = {format_crl_key(listener, ca) for ca in valid}
    result.locked_out = {format_crl_key(listener, ca) for ca in cas} - valid_keys
    result.lines = [line for key, line in lines.items() if key in valid_keys]
    if revoked and not result.lines:
        raise CrlError(result.revocations[0])

    # 4. Every other CA needs a CRL. Those of unknown CAs are ignored.
    _require_crl_of_each_ca(listener, valid, by_ca.keys(), surplus, now)
    for item in surplus:
        _reject_surplus_that_lists_a_ca(listener, item, cas)
        result.ignored.append(f"{_describe_surplus(item, cas)}, so {listener} ignores that CRL")
    return result


def _read_newest_first(files: Sequence[str]) -> list[_Crl]:
    found = [_Crl(file, crl) for file in files for crl in _read_crls(file)]
    return sorted(found, key=lambda crl: crl.rank, reverse=True)


def _refuse_too_many_entries(listener: str, count: int, last: _Crl) -> None:
    if count > _MAX_ENTRIES:
        raise CrlError(
            f"{last.file}: the CRLs of {listener} have more than {_MAX_ENTRIES:,} entries: "
            "have the CA drop expired ones, or use an issuing CA of its own for Kafka's clients"
        )


def _select_valid_cas(
    cas: Sequence[x509.Certificate], revoked: Collection[x509.Certificate]
) -> list[x509.Certificate]:
    """Return the CAs that are not revoked, and that do not depend on a revoked one."""
    valid = [ca for ca in cas if ca not in revoked]
    orphans = [
        ca
        for ca in valid
        if any(_is_issued_by(ca, parent) for parent in revoked)
        and not any(_is_issued_by(ca, parent) for parent in valid)
    ]
    return _select_valid_cas(valid, orphans) if orphans else valid


def _is_issued_by(certificate: x509.Certificate, ca: x509.Certificate) -> bool:
    return certificate.issuer == ca.subject and not is_signed_by_another_key(certificate, ca)


def _describe_lacking_delta(listener: str, base: _Crl) -> list[str]:
    """Return a message if a complete CRL, for which no delta is declared, announces deltas."""
    announced = base.find_extension(x509.FreshestCRL)
    if not announced:
        return []
    urls = _list_urls([name for point in announced for name in point.full_name or ()])
    source = f" from {urls[0]!r}" if urls else ""
    return [
        f"{base.file} announces delta CRLs, but {listener} has none, so a revocation arrives only "
        f"with the next complete CRL: download the delta{source} too, and add its file to 'crl' in "
        "kafka_listeners"
    ]


def _require_crl_of_each_ca(
    listener: str,
    cas: Sequence[x509.Certificate],
    keys: Collection[str],
    surplus: Sequence[_Crl],
    now: datetime.datetime,
) -> None:
    # Brokers check nothing on a listener without any CRL, so expired CAs then need one too.
    for ca in [ca for ca in cas if now <= ca.not_valid_after_utc or not keys]:
        if format_crl_key(listener, ca) in keys:
            continue
        lack = f"{listener} has no CRL of {_describe_ca(ca, cas)}"
        if renewed := [crl for crl in surplus if crl.crl.issuer == ca.subject]:
            raise CrlError(
                f"{lack}, as {_describe_surplus(renewed[0], cas)}: if the CA was renewed, add its "
                "new certificate there, and name a CRL of each key in 'crl'"
            )
        if any(
            other.subject == ca.subject and format_crl_key(listener, other) in keys for other in cas
        ):
            raise CrlError(
                f"{lack}, only of that CA's other key: add the last CRL that this key signed to "
                "'crl', even if it is stale, or remove the certificate from 'issuers' if no "
                "client needs it"
            )
        cause = f" ({_describe_surplus(surplus[0], cas)})" if surplus else ""
        raise CrlError(
            f"{lack}{cause}: add its file to 'crl' in kafka_listeners, or keep only the CAs that "
            "sign clients in 'issuers'"
        )


def _reject_surplus_that_lists_a_ca(
    listener: str, item: _Crl, cas: Sequence[x509.Certificate]
) -> None:
    """A root's CRL cannot be verified without the root, but is too serious to ignore."""
    for ca in cas:
        if ca.issuer != item.crl.issuer or _has_other_key_id(item, _find_issuer_key_id(ca)):
            continue
        entry = item.crl.get_revoked_certificate_by_serial_number(abs(ca.serial_number))
        if entry is not None and _read_reason(item, entry) is not _REMOVED:
            raise CrlError(
                f"{item.file} lists the CA {_describe_ca(ca, cas)} as revoked, but its signer is "
                f"not in the 'issuers' of {listener}: ask your PKI team, then remove that CA from "
                "'issuers', or this CRL from 'crl'"
            )


def _select_base_and_delta(items: Sequence[_Crl]) -> tuple[_Crl, _Crl | None]:
    """Return the newest complete CRL and the newest delta, if they fit (RFC 5280, 5.2.4).

    :param items: those of one CA, the newest first.
    """
    base = next((crl for crl in items if crl.base_number is None), None)
    delta = next((crl for crl in items if crl.base_number is not None), None)
    if not base:
        raise CrlError(
            f"{items[0].file} is a delta CRL without its base: add the CA's complete CRL to 'crl' "
            "in kafka_listeners"
        )
    for other in items:
        # A delta may have a URL of its own. Two complete CRLs with different URLs are partitions.
        is_partition = base.urls and other.urls and {*base.urls}.isdisjoint(other.urls)
        if is_partition and other.base_number is None:
            raise CrlError(
                f"{_join_files([base, other])}: one CA's CRLs name different distribution points, "
                f"so they may be partitions: {_GET_COMPLETE}, and name only that in 'crl'"
            )
    if not delta or delta.is_included_in(base):
        return base, delta
    if not (base.find_extension(x509.CRLNumber) and delta.find_extension(x509.CRLNumber)):
        raise CrlError(
            f"{_join_files([base, delta])}: a delta CRL and its base must both have a CRL number: "
            "name only the complete CRL in 'crl'"
        )
    if (delta.base_number or 0) > base.number:
        raise CrlError(
            f"{delta.file} is a delta to the CRL number {delta.base_number}, but {base.file} has "
            f"the number {base.number}: download the current complete CRL too"
        )
    if delta.is_for_end_entities and not base.is_for_end_entities:
        raise CrlError(
            f"{delta.file} is a delta CRL with a narrower scope than {base.file}: get the delta "
            "that belongs to that CRL"
        )
    return base, delta


def _merge_serials(parts: Sequence[_Crl]) -> set[str]:
    """Return the serials that a complete CRL, and a delta after it, leave revoked."""
    reasons: dict[str, x509.ReasonFlags | None] = {}
    for item in parts:
        for entry in item.crl:
            serial, reason = f"{entry.serial_number:x}", _read_reason(item, entry)
            if len(serial) > _MAX_SERIAL_DIGITS:
                raise CrlError(
                    f"{item.file} has a serial number of {len(serial)} digits: {_GET_COMPLETE}"
                )
            if item.base_number is None or reason is not _REMOVED:
                reasons[serial] = reason
            # Any other revocation is final, and is removed only as its certificate has expired.
            elif reasons.get(serial) in (None, x509.ReasonFlags.certificate_hold):
                reasons.pop(serial, None)
    return {*reasons}


def _read_reason(item: _Crl, entry: x509.RevokedCertificate) -> x509.ReasonFlags | None:
    """Return an entry's reason code. Raise if an extension may change what the entry means."""
    try:
        extensions = entry.extensions
    except _PARSING_ERRORS:  # such as an unassigned reason code: it stays revoked
        return x509.ReasonFlags.unspecified
    reason = None
    for extension in extensions:
        value = extension.value
        if isinstance(value, x509.CRLReason):
            reason = value.reason
        elif isinstance(value, x509.CertificateIssuer):
            if value.get_values_for_type(x509.DirectoryName) != [item.crl.issuer]:
                raise CrlError(f"{item.file} is an indirect CRL: {_GET_COMPLETE}")
        elif extension.critical and isinstance(value, x509.UnrecognizedExtension):
            raise CrlError(
                f"{item.file} has an entry with the unknown critical extension "
                f"{extension.oid.dotted_string}: ask your PKI team for a CRL without it"
            )
    return reason


def _format_line(
    key: str, ca: x509.Certificate, parts: Sequence[_Crl], due: int, serials: set[str]
) -> str:
    """The line has its delta's time and number, so hosts refuse an older delta, or none."""
    width = max(map(len, serials), default=1)
    fields = (
        "crl",
        key,
        base64.b64encode(ca.subject.public_bytes()).decode(),
        max(part.this_update for part in parts),
        max(part.number for part in parts),
        due,
        width,
        "".join(sorted(serial.rjust(width, "0") for serial in serials)),
    )
    return " ".join(map(str, fields))


def _is_revoked_by(other: x509.Certificate, ca: x509.Certificate, serials: set[str]) -> bool:
    """Whether a CA's CRL revokes a certificate, by the rule of RevokedCertificates.java."""
    serial = f"{other.serial_number:x}"
    if other.issuer != ca.subject or serial not in serials:
        return False
    return len(serial) > _MAX_COUNTER_DIGITS or not is_signed_by_another_key(other, ca)


def _read_crls(file: str) -> list[x509.CertificateRevocationList]:
    try:
        data = read_file(Path(file).expanduser())
    except FileTooLargeError as error:
        raise CrlError(f"{file}: {error.strerror}: have the CA drop expired entries") from None
    except OSError as error:
        raise CrlError(f"{file}: {error.strerror}: {_GET_COMPLETE}, and save it there") from None
    with suppress(*_PARSING_ERRORS):
        return [_parse_crl(data)]
    is_json = False
    with suppress(*_PARSING_ERRORS):
        text = decode_text(data, "replace")
        is_json = text.lstrip().startswith(("{", "["))
        blocks = _PEM.findall(text)
        if is_json:  # Vault's API has PEM in a string
            blocks = [json.loads(f'"{block}"') for block in blocks]
        if not blocks and "-BEGIN CERTIFICATE-" in text:
            with suppress(*_PARSING_ERRORS):  # certutil -encode labels any file so
                labelled = _CERTIFICATE_PEM.findall(text)
                if len(labelled) == text.count("-BEGIN CERTIFICATE-"):
                    return [_parse_crl(base64.b64decode(block)) for block in labelled]
            raise CrlError(f"{file} is a certificate, not a version 2 CRL: {_GET_COMPLETE}")
        if len(blocks) == text.count("-BEGIN X509 CRL-"):
            return [_parse_crl(base64.b64decode(block)) for block in blocks or [text]]
    if is_json:
        raise CrlError(f"{file} is JSON without a CRL in PEM: {_GET_COMPLETE}")
    raise CrlError(
        f"{file} is not a version 2 CRL, is cut short, or joins DER with another CRL, which needs "
        f"a file of its own: {_GET_COMPLETE}"
    )


def _parse_crl(der: bytes) -> x509.CertificateRevocationList:
    crl = x509.load_der_x509_crl(der)
    _ = crl.issuer, crl.extensions  # parsed on first use
    return crl


def _find_signer(item: _Crl, cas: Sequence[x509.Certificate]) -> x509.Certificate | None:
    """Return the CA whose key has signed a CRL, or None if the CRL says that it is from another."""
    named = [ca for ca in cas if ca.subject == item.crl.issuer]
    issuer = item.crl.issuer.rfc4514_string()
    if signers := [ca for ca in named if _has_signed(ca, item.crl)]:
        for ca in signers:
            usage = _find_extension(ca, x509.KeyUsage)
            if not usage or usage.crl_sign:
                return ca
        raise CrlError(
            f"{item.file} is signed by {issuer}, whose certificate lacks the key usage cRLSign: "
            "ask your PKI team for a certificate of that CA with it, and put that into 'issuers'"
        )
    if all(_has_other_key_id(item, _find_key_id(ca)) for ca in named):
        return None
    if algorithm := _name_unsupported_algorithm(item.crl):
        raise CrlError(
            f"{item.file} is signed with {algorithm}, which is not accepted: have {issuer} sign "
            "its CRLs with SHA-256 or stronger, and RSA or ECDSA"
        )
    is_key_named = any(item.key_id and item.key_id == _find_key_id(ca) for ca in named)
    renewal = "" if is_key_named else "if that CA has a new key, add it to 'issuers'; otherwise "
    raise CrlError(
        f"{item.file} has no valid signature of {issuer}: {renewal}find out who changed it, and "
        f"{_GET_COMPLETE}"
    )


def _has_signed(ca: x509.Certificate, crl: x509.CertificateRevocationList) -> bool:
    with suppress(TypeError, ValueError, UnsupportedAlgorithm):
        return crl.is_signature_valid(ca.public_key())  # type: ignore[arg-type]
    return False


def _name_unsupported_algorithm(crl: x509.CertificateRevocationList) -> str:
    try:
        digest = crl.signature_hash_algorithm
    except UnsupportedAlgorithm:
        return f"the algorithm {crl.signature_algorithm_oid.dotted_string}"
    return {"sha1": "SHA-1", "md5": "MD5"}.get(digest.name, "") if digest else ""


def _find_flaw(
    item: _Crl, now: datetime.datetime, listener: str, complete_urls: Collection[str]
) -> str:
    """Return why a CRL may not list all that its CA has revoked, and the fix; empty if it does."""
    dated = item.crl.last_update_utc
    if dated > now + CLOCK_SKEW:  # it would outrank the CRLs until then
        return (
            f"is dated {dated:%Y-%m-%d %H:%M} UTC, ahead of this machine's clock: {_GET_COMPLETE}"
        )
    for extension in item.crl.extensions:
        if extension.critical and isinstance(extension.value, x509.UnrecognizedExtension):
            oid = extension.oid.dotted_string
            return f"has the unknown critical extension {oid}: {_GET_COMPLETE}"
    if not (scope := item.find_extension(x509.IssuingDistributionPoint)):
        return ""
    if scope.indirect_crl:
        return f"is an indirect CRL: {_GET_COMPLETE}"
    if (
        scope.relative_name
        or scope.only_some_reasons
        or scope.only_contains_ca_certs
        or scope.only_contains_attribute_certs
        or (scope.full_name and not item.urls)
    ):
        return (
            "may be partitioned, as its issuing distribution point limits its scope: "
            f"{_GET_COMPLETE}"
        )
    if item.urls and not any(url in complete_urls for url in item.urls):
        return (
            f"may be partitioned, as it names the distribution point {item.urls[0]!r}: if it "
            f"covers all of the CA's clients, as step-ca's does, add that URL to "
            f"'complete_crl_urls' of {listener} in kafka_listeners; otherwise {_GET_COMPLETE}"
        )
    return ""


def _describe_surplus(item: _Crl, cas: Sequence[x509.Certificate]) -> str:
    signer = repr(item.crl.issuer.rfc4514_string())
    if any(ca.subject == item.crl.issuer for ca in cas):
        signer = f"another key of {signer} ({item.key_id.hex()[:40]})"
    return f"{item.file} has a CRL from {signer}, which is not in the listener's 'issuers'"


def _describe_ca(ca: x509.Certificate, cas: Sequence[x509.Certificate]) -> str:
    name = ca.subject.rfc4514_string()
    has_namesake = any(other.subject == ca.subject and other != ca for other in cas)
    return f"{name} (serial {ca.serial_number:x})" if has_namesake else name


def _has_other_key_id(item: _Crl, key_id: bytes) -> bool:
    """Key identifiers prove nothing, so they only explain why a CRL is not used."""
    return bool(item.key_id and key_id and item.key_id != key_id)


def _find_key_id(ca: x509.Certificate) -> bytes:
    extension = _find_extension(ca, x509.SubjectKeyIdentifier)
    return extension.digest if extension else b""


def _find_issuer_key_id(signed: x509.Certificate | x509.CertificateRevocationList) -> bytes:
    extension = _find_extension(signed, x509.AuthorityKeyIdentifier)
    return (extension.key_identifier or b"") if extension else b""


def _find_extension[E: x509.ExtensionType](
    signed: x509.Certificate | x509.CertificateRevocationList, kind: type[E]
) -> E | None:
    return next(
        (extension.value for extension in signed.extensions if isinstance(extension.value, kind)),
        None,
    )


def _list_urls(names: Sequence[x509.GeneralName]) -> list[str]:
    """Return the URLs among some names, with those for HTTP first."""
    urls = (name.value for name in names if isinstance(name, x509.UniformResourceIdentifier))
    return sorted(urls, key=lambda url: not url.startswith("http"))


def _join_files(items: Sequence[_Crl]) -> str:
    return " with ".join(dict.fromkeys(str(crl.file) for crl in items))
