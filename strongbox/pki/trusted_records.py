"""Authenticates the records in ``issued/`` with the trust anchor, and suspends renewals.

A record decides whether a bundle is renewed without a person naming it, and for how long. So the
anchor lists the digest of each record that strongbox wrote, and the bundles that were revoked.
"""

from __future__ import annotations

import hashlib
import json
from collections.abc import Iterable
from dataclasses import dataclass
from pathlib import Path

from strongbox.pki import issued_client_certs, trust_anchor
from strongbox.pki.issued_client_certs import ClientIdentity
from strongbox.pki.keystores import certificate_fingerprint

_RECORDS, _SUSPENDED = "records", "suspended"
_COMPLETE = ("complete", _RECORDS)


def _hash_record(identity: ClientIdentity) -> str:
    """Return a record's digest. The output folder has its own entry, as it differs by clone."""
    recorded = identity.options
    certificates = [
        certificate_fingerprint(certificate)
        for certificate in (identity.certificate, *identity.trusts)
    ]
    options = [
        recorded.location,
        recorded.days,
        recorded.compression,
        recorded.mechanism,
        recorded.delivery,
    ]
    if recorded.role:
        options += [recorded.key, recorded.role]
    elif recorded.key:
        options.append(recorded.key)
    return hashlib.sha256(json.dumps([certificates, options]).encode()).hexdigest()


@dataclass(frozen=True)
class TrustedRecords:
    """The records in a cluster's CA directory, with what its anchor says of them."""

    folder: Path
    anchor: Path

    @classmethod
    def locate(cls, folder: Path, trust_dir: str | None) -> TrustedRecords:
        return cls(folder, trust_anchor.locate_anchor(folder, trust_dir))

    @property
    def is_complete(self) -> bool:
        """Whether `strongbox ca init` or `strongbox ca sign` has listed all records."""
        return bool(trust_anchor.read_list(self.anchor, *_COMPLETE))

    def mark_complete(self) -> None:
        trust_anchor.write_list(self.anchor, *_COMPLETE, ["yes"])

    def is_listed(self, identity: ClientIdentity) -> bool:
        return _hash_record(identity) in self._read_digests(identity.bundle_name)

    def find_problem(self, identity: ClientIdentity) -> str:
        """Return a phrase that says why a record is refused; empty if it is accepted."""
        if self.is_listed(identity):
            return ""
        if self._read_digests(identity.bundle_name):
            return f"is not the one that {self.anchor} lists"
        if self.is_complete:
            return f"is not listed in {self.anchor}"
        return (
            f"is not listed in {self.anchor} (convert the records of an earlier release with "
            f"`{trust_anchor.SIGN}`)"
        )

    def list_bundle_names(self) -> set[str]:
        """Return the bundles that the anchor lists."""
        return trust_anchor.list_subjects(self.anchor, _RECORDS)

    def list_missing(self) -> list[str]:
        """Return the listed bundles whose record is gone."""
        present = issued_client_certs.load_issued_cert_records(self.folder)
        return sorted(self.list_bundle_names() - {entry.bundle_name for entry in present})

    def describe_changes(self) -> list[str]:
        """Return a line for each record that was added, changed or deleted behind the anchor."""
        issued = self.folder / issued_client_certs.FOLDER
        lines = [
            f"the record of {record.bundle_name} in {issued} {problem}: {trust_anchor.REMEDY}"
            for record in issued_client_certs.load_issued_cert_records(self.folder)
            if (problem := self.find_problem(record))
        ]
        return lines + [
            f"{self.anchor} lists a record of {name}, which {issued} no longer has: "
            f"{trust_anchor.REMEDY}"
            for name in self.list_missing()
        ]

    def save(self, identity: ClientIdentity) -> None:
        """Write a record. Both digests are listed meanwhile, so that a kill leaves a valid one."""
        name = identity.bundle_name
        digests = {*self._read_digests(name), _hash_record(identity)}
        trust_anchor.write_list(self.anchor, _RECORDS, name, digests)
        issued_client_certs.save_issued_cert_record(self.folder, identity)
        self.accept(identity)

    def accept(self, identity: ClientIdentity) -> None:
        """List this record in place of its bundle's earlier ones."""
        digest = _hash_record(identity)
        trust_anchor.write_list(self.anchor, _RECORDS, identity.bundle_name, [digest])

    def delete(self, name: str, operator: bool, listener: str | None = None) -> None:
        """Delete a client's records, so that none is accepted if it is put back.

        :param listener: None for all listeners.
        """
        deleted = issued_client_certs.list_recorded_bundles(self.folder, name, operator, listener)
        if listener is None:
            principal = issued_client_certs.format_client_principal(name, operator)
            deleted |= self.list_bundles_of(principal)
        issued_client_certs.delete_issued_cert_records(self.folder, name, operator, listener)
        self.drop(deleted)

    def drop(self, bundle_names: Iterable[str]) -> None:
        for name in bundle_names:
            trust_anchor.write_list(self.anchor, _RECORDS, name, ())

    def list_bundles_of(self, principal: str, declared: Iterable[str] = ()) -> set[str]:
        """Return a principal's bundles among those that are listed or *declared*."""
        names = (*self.list_bundle_names(), *declared)
        return {name for name in names if name.partition("/")[0] == principal}

    def is_suspended(self, bundle_name: str) -> bool:
        return bool(trust_anchor.read_list(self.anchor, _SUSPENDED, bundle_name))

    def suspend(self, bundle_names: Iterable[str]) -> None:
        """Keep bundles from being renewed, except by name."""
        for name in bundle_names:
            trust_anchor.write_list(self.anchor, _SUSPENDED, name, ["yes"])

    def resume(self, bundle_name: str) -> None:
        trust_anchor.write_list(self.anchor, _SUSPENDED, bundle_name, ())

    def _read_digests(self, bundle_name: str) -> set[str]:
        return trust_anchor.read_list(self.anchor, _RECORDS, bundle_name)
