"""Authenticates a CA directory of data formats 1 to 5, until it is converted. Writes nothing.

In format 5, each CA has a manifest: a `SignedStatement` with the CA's generations and the entries
of `trust_anchor`. The issuing generation, unless its key is lost, and its successor both sign it.
It is proven by a CA that a host already trusts, or by opening a CA key. Earlier formats have no
manifests, so each of their CAs needs such a proof of its own.
"""

from __future__ import annotations

import datetime
from collections.abc import Collection
from dataclasses import dataclass
from functools import cached_property
from pathlib import Path

from cryptography import x509

from strongbox.operator_io.text import abbreviate
from strongbox.roles.tls.key_services.key_service_base import (
    KeyMissingError,
    get_key_service_of_key,
)
from strongbox.roles.tls.pki import (
    ca_signed_statement,
    keystores,
    private_keys,
    trust_anchor,
)
from strongbox.roles.tls.pki.ca_signed_statement import SignedStatement
from strongbox.roles.tls.pki.certificate_profiles import CaName
from strongbox.roles.tls.pki.cluster_cas import (
    CaError,
    CaKeyring,
    CertificateAuthority,
    ClusterCas,
    KeyFileRefusedError,
    RotationStage,
    format_ca_key_binding_label,
)
from strongbox.roles.tls.pki.trust_anchor import REMEDY, RESTORE, Entries, TrustError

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

    authorities: ClusterCas
    name: CaName
    now: datetime.datetime
    signed: SignedStatement | None

    @property
    def path(self) -> Path:
        return manifest_path(self.authorities.folder, self.name)

    @property
    def generations(self) -> tuple[CertificateAuthority, ...]:
        return self.authorities.generations[self.name]

    @property
    def trusted_generations(self) -> list[CertificateAuthority]:
        """The CA's generations that belong in truststores."""
        certificates = self.authorities.trusted_certificates(self.name, self.now)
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
        successor = self.authorities.get_pending_successor(self.name)
        issuing = self.authorities.get_newest_at_rotation_stage(self.name, RotationStage.ISSUING)
        if successor and issuing in self.lost_key_generations:
            return [successor]
        return [issuing, successor] if successor else [issuing]

    @cached_property
    def external_root_and_writer_entries(self) -> dict[str, str]:
        """The manifest entries for external root CAs and producers' public signing keys.

        Neither the CA passphrase nor a host's truststore can prove these genuine.
        """
        if self.name is not CaName.CLIENTS:
            return {}
        return trust_anchor.list_root_and_writer_entries(self.authorities.folder, self.now)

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
        return own | lost | self.external_root_and_writer_entries

    def describe_unsigned_entries(self, entries: Entries) -> list[str]:
        """Return the descriptions of the given entries that the signed manifest lacks."""
        signed = self.signed.entries if self.signed else frozenset()
        return list(dict.fromkeys(text for entry, text in entries.items() if entry not in signed))

    def require_listed(self, entries: Entries) -> None:
        """Raise TrustError if there is a manifest and it lacks one of the entries."""
        if self.signed and (unsigned := self.describe_unsigned_entries(entries)):
            raise TrustError(f"{self.path} has no signature for {abbreviate(unsigned)}: {REMEDY}")

    def list_unauthenticated_generations(
        self, anchors: Collection[x509.Certificate] = ()
    ) -> list[CertificateAuthority]:
        """Return the manifest's CA generations that no trusted certificate vouches for. Opening
        their private keys must prove them genuine.

        :param anchors: CA certificates that are already trusted. Only the newest among them vouches
            for others, as the key of an older one may have leaked.
        """
        if not self.signed:
            needed = (
                self.trusted_generations
                if anchors
                else [*self.trusted_generations, *self.generations_that_must_sign]
            )
            return [ca for ca in dict.fromkeys(needed) if ca.certificate not in anchors]
        anchored = [ca for ca in self.generations if ca.certificate in anchors]
        if anchored and self.signed.is_signed_by(anchored[-1].certificate):
            return []
        # Only a generation that signed the manifest can authenticate it. Prefer the one that issues
        # client certificates, as bundles need its key anyway.
        offered = [
            ca for ca in self.generations_that_must_sign if ca.stage is not RotationStage.ANNOUNCED
        ]
        return (offered or self.generations_that_must_sign)[-1:]

    def authenticate(
        self, keyring: CaKeyring, anchors: Collection[x509.Certificate] = ()
    ) -> CaManifest:
        """Authenticate and return this manifest, opening CA keys where the trust anchors do not
        suffice.
        """
        for item in self.list_unauthenticated_generations(anchors):
            self.authenticate_generation(item, keyring)
            if not self.signed and keyring.get_key_binding_label(item):
                raise make_missing_manifest_error(self.path)
        return self

    def authenticate_generation(self, item: CertificateAuthority, keyring: CaKeyring) -> None:
        """Raise unless the passphrase or a key service yields a key that was created for this CA
        generation.
        """
        try:
            label = keyring.get_key_binding_label(item)
        except KeyMissingError as error:
            if not self.lost_key_generations:
                raise
            raise KeyMissingError(
                f"{error}. If it was lost before the hosts trusted {item.id}, first restore the CA "
                "directory from Git as it was before this rotation"
            ) from None
        except KeyFileRefusedError:
            raise
        except CaError as error:
            raise type(error)(
                f"{error}. {item.path.name} is not trusted until its key can be decrypted. If the "
                f"passphrase is correct and no file was lost, {RESTORE}"
            ) from None
        if label not in (
            "",
            format_ca_key_binding_label(self.authorities.cluster, self.name, item.generation),
        ):
            raise TrustError(f"{item.key_path} is a copy of another CA's key: {RESTORE}")
        # Otherwise anyone who once had the PIN could import a key of their own, and use it later.
        service = get_key_service_of_key(keyring.get_private_key(item))
        if service and service.has_one_role and item.reference:
            info = service.find(item.reference.name)
            if info and info.exposure:
                raise TrustError(
                    f"the key {item.reference.name} in {service} {' and '.join(info.exposure)}, "
                    f"so it does not prove {item.path.name}: {RESTORE}. If that CA is yours, "
                    "replace it like a lost key (`strongbox help ca-keys`)"
                )


def make_missing_manifest_error(path: Path) -> TrustError:
    return TrustError(f"{path} is missing, though this CA directory was signed: {REMEDY}")


def read_ca_manifest(authorities: ClusterCas, name: CaName, now: datetime.datetime) -> CaManifest:
    """Read a CA's manifest and verify its signatures, without comparing it with the directory."""
    path, previous = (
        manifest_path(authorities.folder, name),
        backup_manifest_path(authorities.folder, name),
    )
    try:
        return _read_and_verify_manifest(path, authorities, name, now)
    except TrustError:
        if not (previous.exists() and _has_lost_key_entry(path)):
            raise
        return _read_and_verify_manifest(previous, authorities, name, now)


def _has_lost_key_entry(path: Path) -> bool:
    try:
        return any(
            entry.startswith(_LOST)
            for entry in ca_signed_statement.parse_signed_statement(path.read_bytes()).entries
        )
    except (OSError, ValueError):
        return False


def _read_and_verify_manifest(
    path: Path, authorities: ClusterCas, name: CaName, now: datetime.datetime
) -> CaManifest:
    try:
        signed = ca_signed_statement.parse_signed_statement(path.read_bytes())
    except FileNotFoundError:
        return CaManifest(authorities, name, now, None)
    except OSError as error:
        raise TrustError(
            f"{path}: {error.strerror}: make this CA manifest readable, or restore it from Git or "
            "a backup"
        ) from None
    except ValueError:
        raise TrustError(f"{path} is damaged: {REMEDY}") from None
    if signed.type != format_manifest_type(authorities.cluster, name):
        raise TrustError(f"{path} is of type {signed.type!r}, not this CA's manifest: {REMEDY}")
    manifest = CaManifest(authorities, name, now, signed)
    for signer in manifest.generations_that_must_sign:
        if not signed.is_signed_by(signer.certificate):
            raise TrustError(
                f"{path} and {signer.path.name} do not match (the manifest is not signed by that "
                f"CA): {REMEDY}"
            )
    return manifest


def load_manifest_covering_ca_dir(
    authorities: ClusterCas, name: CaName, now: datetime.datetime
) -> CaManifest:
    """Read a CA's manifest, and raise TrustError unless it covers the directory. Needs no
    passphrase.

    This uses no trust anchor: call `CaManifest.authenticate` before trusting the result.
    """
    reject_inconsistent_ca_stages(authorities, name)
    manifest = read_ca_manifest(authorities, name, now)
    if manifest.signed:
        manifest.require_listed(manifest.required_entries)
    return manifest


def reject_inconsistent_ca_stages(authorities: ClusterCas, name: CaName) -> None:
    """Raise TrustError if a CA's generations have keys or stages that no rotation can
    produce.
    """
    issuing, newest = (
        authorities.get_newest_at_rotation_stage(name, RotationStage.ISSUING),
        authorities.generations[name][-1],
    )
    by_key: dict[str, CertificateAuthority] = {}
    for ca in authorities.generations[name]:
        first = by_key.setdefault(private_keys.spki_sha256(ca.certificate), ca)
        if first is not ca:
            raise TrustError(
                f"{ca.path} has the same key as {first.path.name}, which no CA rotation "
                f"produces: {RESTORE}"
            )
        if ca.stage in (RotationStage.ANNOUNCED, RotationStage.OFFERED) and ca is not newest:
            raise TrustError(
                f"{ca.path} is marked as the next CA but is older than {newest.path.name}, "
                f"which no CA rotation produces: {RESTORE}"
            )
        if ca.stage is RotationStage.RETIRED and ca.generation > issuing.generation:
            raise TrustError(
                f"{ca.path} is newer than the issuing CA {issuing.path.name} but is marked as "
                f"retired, which no CA rotation produces: {RESTORE}"
            )


def format_manifest_type(cluster: str, name: CaName) -> str:
    return f"manifest of the {name} CA of {cluster}"
