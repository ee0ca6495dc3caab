"""Lists in the trust anchor which clients keep their own key, and which keys are revoked.

Servers revoke certificates, not keys, and a CSR can bring a revoked key back. The records in
``issued/`` cannot prevent that alone: they expire, and any writer of the CA directory can delete
them. They are read too, but only ever add a refusal.
"""

from __future__ import annotations

import datetime
import hashlib
import re
from collections.abc import Collection, Iterable, Iterator
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat

from strongbox.pki import issued_client_certs, trust_anchor
from strongbox.pki.host.revocation_entry import RevocationEntry
from strongbox.pki.issued_client_certs import ClientIdentity, IssuedRecordError
from strongbox.pki.private_keys import PublicKey, spki_sha256
from strongbox.pki.revoked_certificates import (
    identify_certificate,
    list_known_revocations,
)
from strongbox.pki.trust_anchor import TrustError

_OWN, _CERTIFIED, _REVOKED = "own-key", "certified-keys", "revoked-keys"
_LINE = re.compile(r"([0-9a-f]{64}) ([0-9a-f]+) ([0-9]{1,10}) ([0-9]{1,10}) (.+)")


def hash_public_key(key: PublicKey) -> str:
    """Return the digest that `spki_sha256` gives for the key's certificate."""
    der = key.public_bytes(Encoding.DER, PublicFormat.SubjectPublicKeyInfo)
    return hashlib.sha256(der).hexdigest()


@dataclass(frozen=True, order=True)
class CertifiedKey:
    """A client's certificate, with the digest of its key. Times are epoch seconds."""

    principal: str
    key: str
    serial: str
    issued: int
    expires: int
    subject: str

    @classmethod
    def from_record(cls, record: ClientIdentity) -> CertifiedKey:
        certificate = record.certificate
        subject, serial, issued = identify_certificate(certificate)
        expires = int(certificate.not_valid_after_utc.timestamp())
        return cls(record.principal, spki_sha256(certificate), serial, issued, expires, subject)

    def is_revoked(self, entries: Iterable[RevocationEntry | None]) -> bool:
        return any(
            entry and entry.revokes(self.subject, self.serial, self.issued) for entry in entries
        )


@dataclass(frozen=True)
class ClientKeys:
    """What a cluster's CA directory and its trust anchor say of the clients' keys."""

    folder: Path
    anchor: Path

    @classmethod
    def locate(cls, folder: Path, trust_dir: str | None) -> ClientKeys:
        return cls(folder, trust_anchor.locate_anchor(folder, trust_dir))

    def list_own_key_bundles(self) -> set[str]:
        """Return the bundles for which no key may be generated, whatever their records say."""
        return trust_anchor.list_subjects(self.anchor, _OWN)

    def locate_own_key_entry(self, bundle_name: str) -> Path:
        return trust_anchor.locate_list(self.anchor, _OWN, bundle_name)

    def add_own_key(self, record: ClientIdentity) -> None:
        """List a certificate for a CSR, before anyone gets it."""
        trust_anchor.write_list(self.anchor, _OWN, record.bundle_name, ["yes"])
        certified = CertifiedKey.from_record(record)
        line = (
            f"{certified.key} {certified.serial} {certified.issued} {certified.expires} "
            f"{certified.subject}"
        )
        self._extend(_CERTIFIED, record.principal, {line})

    def allow_generated_key(self, bundle_name: str) -> None:
        trust_anchor.write_list(self.anchor, _OWN, bundle_name, ())

    def list_certified(self, now: datetime.datetime) -> list[CertifiedKey]:
        """Return every certificate for a CSR, and the recorded ones for generated keys."""
        found = set(self._read_certified())
        with suppress(IssuedRecordError):  # a damaged record must not delay a revocation
            records = (
                *issued_client_certs.load_issued_cert_records(self.folder),
                *issued_client_certs.load_superseded_certificates(self.folder, now),
            )
            found |= {
                CertifiedKey.from_record(record) for record in records if record.has_certificate
            }
        return sorted(found)

    def list_first_certifications(self) -> dict[str, datetime.date]:
        """Return the day on which each key from a CSR was first certified."""
        newest_first = sorted(self._read_certified(), key=lambda certified: -certified.issued)
        return {
            certified.key: datetime.datetime.fromtimestamp(certified.issued, datetime.UTC).date()
            for certified in newest_first
        }

    def revoke_by_name(self, principal: str) -> None:
        """List all of a principal's keys as revoked."""
        certified = self.list_certified(datetime.datetime.now(datetime.UTC))
        self._extend(
            _REVOKED,
            principal,
            {record.key for record in certified if record.principal == principal},
        )

    def revoke_by_entries(
        self,
        principal: str,
        entries: Collection[RevocationEntry],
        now: datetime.datetime,
        *,
        dry: bool = False,
    ) -> tuple[bool, list[str]]:
        """List the keys of a principal's revoked certificates.

        :return: whether it has any, and a line for each valid certificate with one of these keys.
        """
        certified = self.list_certified(now)
        keys = {
            record.key
            for record in certified
            if record.principal == principal and record.is_revoked(entries)
        }
        if not dry:
            self._extend(_REVOKED, principal, keys)
        return bool(keys), [
            f"certificate {record.serial} of {record.principal} has the key of a revoked one, "
            "and stays valid: if it is in use, renew it with a CSR for a new key. Then run "
            f"`strongbox revoke -i INVENTORY {record.principal} --serial 0x{record.serial}`"
            for record in certified
            if record.key in keys
            and record.expires >= now.timestamp()
            and not record.is_revoked(entries)
        ]

    def find_revoked_owner(self, key: str, blocked: Collection[str], now: datetime.datetime) -> str:
        """Return the principal under which a key was revoked; empty if it was not.

        :param blocked: the principals that are revoked by name.
        """
        for principal in sorted(trust_anchor.list_subjects(self.anchor, _REVOKED)):
            if key in trust_anchor.read_list(self.anchor, _REVOKED, principal):
                return principal
        # Revocations by earlier releases, and those that were merged from the hosts.
        entries = list_known_revocations(self.folder, self.anchor)
        for record in self.list_certified(now):
            if record.key == key and (record.principal in blocked or record.is_revoked(entries)):
                return record.principal
        return ""

    def _extend(self, kind: str, principal: str, lines: set[str]) -> None:
        listed = trust_anchor.read_list(self.anchor, kind, principal)
        trust_anchor.write_list(self.anchor, kind, principal, listed | lines)

    def _read_certified(self) -> Iterator[CertifiedKey]:
        for principal in trust_anchor.list_subjects(self.anchor, _CERTIFIED):
            for line in trust_anchor.read_list(self.anchor, _CERTIFIED, principal):
                if not (match := _LINE.fullmatch(line)):
                    file = trust_anchor.locate_list(self.anchor, _CERTIFIED, principal)
                    raise TrustError(f"{file} is damaged: restore it from Git")
                yield CertifiedKey(
                    principal, match[1], match[2], int(match[3]), int(match[4]), match[5]
                )
