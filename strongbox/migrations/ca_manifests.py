"""Authenticates a CA of data formats 1 to 5. Writes nothing.

In format 5, each CA has a manifest: a `SignedStatement` with the CA's generations and the entries
of `trust_anchor`. The issuing generation, unless its key is lost, and its successor both sign it,
so opening their keys proves all that it lists. Earlier formats have no manifests, so each of their
generations needs that proof of its own.
"""

from __future__ import annotations

import datetime
from dataclasses import dataclass
from pathlib import Path

from strongbox.migrations.signed_statement import SignedStatement, parse_signed_statement
from strongbox.operator_io.limited_read import read_file
from strongbox.operator_io.text import abbreviate
from strongbox.pki import ca_key_proof, keystores, private_keys, trust_anchor
from strongbox.pki.certificate_profiles import CaName
from strongbox.pki.cluster_cas import (
    CaKeyring,
    CertificateAuthority,
    ClusterCas,
    RotationStage,
)
from strongbox.pki.key_services.key_service_base import KeyMissingError
from strongbox.pki.trust_anchor import RESTORE, SIGN, TrustError

_REMEDY = f"{RESTORE}. Only if no intact copy is left, run `{SIGN} --anchor-lost`"
_TRUSTED, _LOST = "trusted ", "lost "


def manifest_path(folder: Path, name: CaName) -> Path:
    return folder / f"{name}.manifest.json"


def backup_manifest_path(folder: Path, name: CaName) -> Path:
    """Return the path of the copy of a CA's previous manifest.

    When a CA with a lost key is replaced, this copy stays valid until the new CA certificate is
    written.
    """
    return folder / f"{name}.manifest.previous.json"


def _make_lost_key_entry(item: CertificateAuthority) -> str:
    return f"{_LOST}g{item.generation} {private_keys.spki_sha256(item.certificate)}"


def make_ca_generation_entries(item: CertificateAuthority) -> dict[str, str]:
    """Return the lines that record one CA certificate and its key in the CA's signed manifest, each
    with a description for messages.
    """
    digest = private_keys.spki_sha256(item.certificate)
    described = f"{item.path.name} (sha256 {keystores.certificate_fingerprint(item.certificate)})"
    entries = {f"generation g{item.generation} {digest}": described}
    if key_reference := item.reference:
        entries[f"key g{item.generation} {key_reference.kind} {key_reference.name}"] = (
            item.key_path.name
        )
    if item.stage is not RotationStage.RETIRED:
        entries[f"{_TRUSTED}g{item.generation} {digest}"] = described
    return entries


@dataclass(frozen=True)
class CaManifest:
    """One CA's manifest (the signed list of its valid files in the CA directory), with the files
    that are actually there.

    ``signed`` is None if the CA has no manifest file.
    """

    cas: ClusterCas
    name: CaName
    now: datetime.datetime
    signed: SignedStatement | None

    @property
    def path(self) -> Path:
        return manifest_path(self.cas.folder, self.name)

    @property
    def generations(self) -> tuple[CertificateAuthority, ...]:
        return self.cas.generations[self.name]

    @property
    def trusted_generations(self) -> list[CertificateAuthority]:
        """The CA's generations that belong in truststores."""
        certificates = self.cas.trusted_certificates(self.name, self.now)
        return [item for item in self.generations if item.certificate in certificates]

    @property
    def lost_key_generations(self) -> list[CertificateAuthority]:
        """The generations in use whose keys are recorded as lost."""
        entries = self.signed.entries if self.signed else frozenset()
        used = [item for item in self.generations if item.stage is not RotationStage.RETIRED]
        return [item for item in used if _make_lost_key_entry(item) in entries]

    @property
    def generations_that_must_sign(self) -> list[CertificateAuthority]:
        """The CA generations that must sign: the issuing one, unless its key is lost, and any
        successor.
        """
        successor = self.cas.get_pending_successor(self.name)
        issuing = self.cas.get_newest_at_rotation_stage(self.name, RotationStage.ISSUING)
        if successor and issuing in self.lost_key_generations:
            return [successor]
        return [issuing, successor] if successor else [issuing]

    @property
    def required_entries(self) -> dict[str, str]:
        """The entries that the manifest must have to cover the files now in the CA directory."""
        # An expired generation is not listed as trusted: nothing authenticates it, and its key
        # could be given a new certificate.
        own = {
            entry: text
            for item in self.generations
            for entry, text in make_ca_generation_entries(item).items()
            if item in self.trusted_generations or not entry.startswith(_TRUSTED)
        }
        lost = {
            _make_lost_key_entry(ca): f"the loss of the key of {ca.id}"
            for ca in self.lost_key_generations
        }
        if self.name is not CaName.CLIENTS:
            return own | lost
        folder = self.cas.folder
        return own | lost | trust_anchor.list_root_and_writer_entries(folder, self.now)

    def authenticate(self, keyring: CaKeyring) -> None:
        """Raise unless the manifest covers the CA's files, and the CA's keys prove it."""
        if not self.signed:
            proven = ca_key_proof.prove_ca_by_keys(self.cas, self.name, keyring, self.now)
            if any(map(keyring.get_key_binding_label, proven)):  # labels came with the manifests
                raise TrustError(
                    f"{self.path} is missing, though this CA directory was signed: {_REMEDY}"
                )
            return
        required, signed = self.required_entries, self.signed.entries
        if unsigned := dict.fromkeys(required[entry] for entry in required if entry not in signed):
            raise TrustError(
                f"{self.path} has no signature for {abbreviate([*unsigned])}: {_REMEDY}"
            )
        try:
            for signer in self.generations_that_must_sign:
                ca_key_proof.prove_generation_by_key(signer, self.cas.cluster, keyring)
        except KeyMissingError as error:
            raise KeyMissingError(
                f"{error}. If it is lost, replace it with the release that wrote this CA directory"
            ) from None


def load_manifest(cas: ClusterCas, name: CaName, now: datetime.datetime) -> CaManifest:
    """Read a CA's manifest and verify its signatures, without comparing it with the directory."""
    path, previous = (
        manifest_path(cas.folder, name),
        backup_manifest_path(cas.folder, name),
    )
    try:
        return _read_and_verify_manifest(path, cas, name, now)
    except TrustError:
        if not (previous.exists() and _has_lost_key_entry(path)):
            raise
        return _read_and_verify_manifest(previous, cas, name, now)


def _has_lost_key_entry(path: Path) -> bool:
    try:
        return any(
            entry.startswith(_LOST) for entry in parse_signed_statement(read_file(path)).entries
        )
    except OSError, ValueError:
        return False


def _read_and_verify_manifest(
    path: Path, cas: ClusterCas, name: CaName, now: datetime.datetime
) -> CaManifest:
    try:
        signed = parse_signed_statement(read_file(path))
    except FileNotFoundError:
        return CaManifest(cas, name, now, None)
    except OSError as error:
        raise TrustError(
            f"{path}: {error.strerror}: make this CA manifest readable, or restore it from Git or "
            "a backup"
        ) from None
    except ValueError:
        raise TrustError(f"{path} is damaged: {_REMEDY}") from None
    if signed.type != format_manifest_type(cas.cluster, name):
        raise TrustError(f"{path} is of type {signed.type!r}, not this CA's manifest: {_REMEDY}")
    manifest = CaManifest(cas, name, now, signed)
    for signer in manifest.generations_that_must_sign:
        if not signed.is_signed_by(signer.certificate):
            raise TrustError(
                f"{path} and {signer.path.name} do not match (the manifest is not signed by that "
                f"CA): {_REMEDY}"
            )
    return manifest


def format_manifest_type(cluster: str, name: CaName) -> str:
    return f"manifest of the {name} CA of {cluster}"
