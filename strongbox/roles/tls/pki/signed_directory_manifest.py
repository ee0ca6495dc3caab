"""Detects tampering with the CA directory, through one signed manifest for each CA.

``<CA>.manifest.json`` is a `SignedStatement`. It lists the CA's generations (each rotation creates
one, a new key and certificate), which of them are not retired, and the folders to which client
bundles may be written. The manifest of the ``clients`` CA also lists external root CAs and the
public keys of producers that sign messages. The issuing generation and its successor both sign the
manifest, so each generation vouches for the next.

If a generation's private key is lost, the manifest lists it as lost, and the successor signs alone.
No CA that a host trusts vouches for that signature, so authentication then needs the successor's
private key.

The directory may hold less than its manifest lists, never more. So an entry is signed before its
file is written and dropped after the file is gone, and a killed command leaves a valid directory.

A valid signature only shows that the directory is consistent. The trust anchor is outside it: a CA
that a host already trusts, or a CA key that the passphrase decrypts. A directory from an older
release (data formats 1 to 4) has no manifests until it is first signed; each of its CAs then needs
a trust anchor of its own.
"""

from __future__ import annotations

import datetime
from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass
from functools import cached_property
from pathlib import Path

from cryptography import x509

from strongbox.operator_io import atomic_write
from strongbox.operator_io.text import abbreviate
from strongbox.roles.tls.key_services.key_service_base import (
    KeyMissingError,
    get_key_service_of_key,
)
from strongbox.roles.tls.pki import (
    ca_signed_statement,
    external_ca,
    issued_client_certs,
    keystores,
    private_keys,
    producer_public_keys,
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
from strongbox.roles.tls.pki.issued_client_certs import ClientIdentity
from strongbox.roles.tls.pki.private_keys import PrivateKey

SIGN = "strongbox ca sign -i INVENTORY"
_RESTORE = "find out who changed the CA directory, and restore it from Git or a backup"
_REMEDY = f"{_RESTORE}. If the change is yours, run `{SIGN}`"
_OUTPUT, _TRUSTED, _LOST = "output ", "trusted ", "lost "

#: Entries of a manifest, each with a description for the operator.
Entries = Mapping[str, str]


class ManifestError(CaError):
    """The CA directory failed authentication."""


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


def make_message_writer_key_entry(writer: str, key: str) -> dict[str, str]:
    """Return the line that records a producer's public signing key, given in base64 DER, in a CA's
    signed manifest.
    """
    path = producer_public_keys.writer_public_keys_path(Path(issued_client_certs.FOLDER), writer)
    return {f"writer {writer} {key}": f"the key ending in {key[-14:]} in {path}"}


def make_bundle_folder_entry(identity: ClientIdentity, out: str) -> dict[str, str]:
    """Return, with its description, the line of a CA's signed manifest that permits a renewal to
    write a client's private key to the folder *out*.

    The default folder is always permitted, so the result is then empty.
    """
    if not out or out == ("metrics" if identity.is_prometheus else "clients"):
        return {}
    who = f"{identity.principal}/{identity.listener}" if identity.listener else identity.principal
    return {f"{_OUTPUT}{who} {out}": f"the output folder {out!r} of {who}"}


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
    def external_root_certificates(self) -> external_ca.Chain:
        """The external root CA certificates that go into the truststores of this CA's clients."""
        if self.name is not CaName.CLIENTS:
            return ()
        return external_ca.read_external_roots(self.authorities.folder, self.now)

    @cached_property
    def external_root_and_writer_entries(self) -> dict[str, str]:
        """The manifest entries for external root CAs and producers' public signing keys.

        Neither the CA passphrase nor a host's truststore can prove these genuine.
        """
        entries = {}
        for root in self.external_root_certificates:
            digest = keystores.certificate_fingerprint(root)
            entries[f"root {digest}"] = (
                f"the root {root.subject.rfc4514_string()!r} (sha256 {digest}) in "
                f"{external_ca.FOLDER}/{external_ca.ROOTS}"
            )
        issued = self.authorities.folder / issued_client_certs.FOLDER
        for writer in (
            producer_public_keys.list_writers_with_public_keys(issued)
            if self.name is CaName.CLIENTS
            else ()
        ):
            for key in producer_public_keys.load_writer_public_keys(issued, writer):
                entries |= make_message_writer_key_entry(
                    writer, producer_public_keys.encode_writer_public_key(key)
                )
        return entries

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
            _make_lost_key_entry(it): f"the loss of the key of {it.id}"
            for it in self.lost_key_generations
        }
        return own | lost | self.external_root_and_writer_entries

    def load_bundle_folder_entries(self) -> dict[str, str]:
        """Return a manifest entry for each folder to which a client's certificate bundle was
        written, as recorded in ``issued/``.
        """
        records = issued_client_certs.load_issued_cert_records(self.authorities.folder)
        issued = [identity for identity in records if identity.ca_name is self.name]
        return dict(
            pair
            for identity in issued
            for pair in make_bundle_folder_entry(identity, identity.told.out).items()
        )

    def describe_unsigned_entries(self, entries: Entries) -> list[str]:
        """Return the descriptions of the given entries that the signed manifest lacks."""
        signed = self.signed.entries if self.signed else frozenset()
        return list(dict.fromkeys(text for entry, text in entries.items() if entry not in signed))

    def require_entries_signed(self, entries: Entries) -> None:
        """Raise ManifestError if there is a manifest and it lacks one of the entries."""
        if self.signed and (unsigned := self.describe_unsigned_entries(entries)):
            raise ManifestError(
                f"{self.path} has no signature for {abbreviate(unsigned)}: {_REMEDY}"
            )

    @property
    def still_trusts_retired_ca(self) -> bool:
        entries = self.signed.entries if self.signed else frozenset()
        return any(entry.startswith(_TRUSTED) for entry in entries - self.required_entries.keys())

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
                f"passphrase is correct and no file was lost, {_RESTORE}"
            ) from None
        if label not in (
            "",
            format_ca_key_binding_label(self.authorities.cluster, self.name, item.generation),
        ):
            raise ManifestError(f"{item.key_path} is a copy of another CA's key: {_RESTORE}")
        # Otherwise anyone who once had the PIN could import a key of their own, and use it later.
        service = get_key_service_of_key(keyring.get_private_key(item))
        if service and service.has_one_role and item.reference:
            info = service.find(item.reference.name)
            if info and info.exposure:
                raise ManifestError(
                    f"the key {item.reference.name} in {service} {' and '.join(info.exposure)}, "
                    f"so it does not prove {item.path.name}: {_RESTORE}. If that CA is yours, "
                    "replace it like a lost key (`strongbox help ca-keys`)"
                )

    def sign_and_write(self, entries: Iterable[str], signers: Iterable[PrivateKey]) -> None:
        write_ca_manifest(
            self.authorities.folder, self.authorities.cluster, self.name, entries, signers
        )


def make_missing_manifest_error(path: Path) -> ManifestError:
    return ManifestError(f"{path} is missing, though this CA directory was signed: {_REMEDY}")


def read_ca_manifest(authorities: ClusterCas, name: CaName, now: datetime.datetime) -> CaManifest:
    """Read a CA's manifest and verify its signatures, without comparing it with the directory."""
    path, previous = (
        manifest_path(authorities.folder, name),
        backup_manifest_path(authorities.folder, name),
    )
    try:
        return _read_and_verify_manifest(path, authorities, name, now)
    except ManifestError:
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
        raise ManifestError(
            f"{path}: {error.strerror}: make this CA manifest readable, or restore it from Git or "
            "a backup"
        ) from None
    except ValueError:
        raise ManifestError(f"{path} is damaged: {_REMEDY}") from None
    if signed.type != _manifest_type_label(authorities.cluster, name):
        raise ManifestError(f"{path} is of type {signed.type!r}, not this CA's manifest: {_REMEDY}")
    manifest = CaManifest(authorities, name, now, signed)
    for signer in manifest.generations_that_must_sign:
        if not signed.is_signed_by(signer.certificate):
            raise ManifestError(
                f"{path} and {signer.path.name} do not match (the manifest is not signed by that "
                f"CA): {_REMEDY}"
            )
    return manifest


def load_manifest_covering_ca_dir(
    authorities: ClusterCas, name: CaName, now: datetime.datetime
) -> CaManifest:
    """Read a CA's manifest, and raise ManifestError unless it covers the directory. Needs no
    passphrase.

    This uses no trust anchor: call `CaManifest.authenticate` before trusting the result.
    """
    reject_inconsistent_ca_stages(authorities, name)
    manifest = read_ca_manifest(authorities, name, now)
    if manifest.signed:
        manifest.require_entries_signed(manifest.required_entries)
    return manifest


def reject_inconsistent_ca_stages(authorities: ClusterCas, name: CaName) -> None:
    """Raise ManifestError if a CA's generations have keys or stages that no rotation can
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
            raise ManifestError(
                f"{ca.path} has the same key as {first.path.name}, which no CA rotation "
                f"produces: {_RESTORE}"
            )
        if ca.stage in (RotationStage.ANNOUNCED, RotationStage.OFFERED) and ca is not newest:
            raise ManifestError(
                f"{ca.path} is marked as the next CA but is older than {newest.path.name}, "
                f"which no CA rotation produces: {_RESTORE}"
            )
        if ca.stage is RotationStage.RETIRED and ca.generation > issuing.generation:
            raise ManifestError(
                f"{ca.path} is newer than the issuing CA {issuing.path.name} but is marked as "
                f"retired, which no CA rotation produces: {_RESTORE}"
            )


def update_ca_manifest(
    authorities: ClusterCas,
    name: CaName,
    keyring: CaKeyring,
    now: datetime.datetime,
    added: Iterable[str] = (),
    successor: PrivateKey | None = None,
) -> None:
    """Sign a CA's manifest again, with the *added* entries and without those whose files are gone.

    If the CA has no manifest yet, one is created. It accepts, unverified, the external root CAs,
    producers' signing keys and client bundle folders that the CA directory names.

    :param successor: the private key of a CA generation that is being created, which signs too.
    """
    # Without the lock, two concurrent commands would each drop the entry that the other adds.
    with atomic_write.lock_folder(
        authorities.folder, _make_concurrent_signing_error(authorities.folder)
    ):
        manifest = load_manifest_covering_ca_dir(authorities, name, now).authenticate(keyring)
        outputs: Iterable[str]
        if manifest.signed:
            outputs = [entry for entry in manifest.signed.entries if entry.startswith(_OUTPUT)]
            if successor:  # only those that the rotation lists for review
                outputs = manifest.load_bundle_folder_entries().keys() & outputs
        else:
            outputs = manifest.load_bundle_folder_entries()
        signers = [
            *map(keyring.get_private_key, manifest.generations_that_must_sign),
            *([successor] if successor else []),
        ]
        manifest.sign_and_write([*manifest.required_entries, *outputs, *added], signers)


def record_lost_ca_keys(
    found: CaManifest, lost: Iterable[CertificateAuthority], added: Entries, key: PrivateKey
) -> None:
    """Record in a CA's verified manifest that the private keys of the *lost* CA generations are
    gone.

    Only *key*, the private key of the replacement CA, signs the result.
    """
    folder = found.authorities.folder
    outputs = set(found.load_bundle_folder_entries())
    with atomic_write.lock_folder(folder, _make_concurrent_signing_error(folder)):
        if read_ca_manifest(found.authorities, found.name, found.now).signed != found.signed:
            raise _make_concurrent_signing_error(folder)
        if found.signed:
            outputs &= found.signed.entries
            atomic_write.write_atomically(
                backup_manifest_path(folder, found.name), found.signed.encode(), 0o644
            )
        found.sign_and_write(
            [*found.required_entries, *outputs, *map(_make_lost_key_entry, lost), *added], [key]
        )


def _make_concurrent_signing_error(folder: Path) -> ManifestError:
    return ManifestError(f"another command is signing {folder}: run this again")


def add_manifest_entries(
    authorities: ClusterCas,
    name: CaName,
    keyring: CaKeyring,
    now: datetime.datetime,
    entries: Entries,
) -> None:
    """Add entries to a CA's signed manifest and sign it again, unless it has them already.

    Does nothing if there is no manifest. Only a deploy may create the first one, as only the hosts
    can show that none existed and was deleted.
    """
    manifest = load_manifest_covering_ca_dir(authorities, name, now) if entries else None
    if manifest and manifest.signed and manifest.describe_unsigned_entries(entries):
        update_ca_manifest(authorities, name, keyring, now, entries)


def write_ca_manifest(
    folder: Path,
    cluster: str,
    name: CaName,
    entries: Iterable[str],
    signers: Iterable[PrivateKey],
) -> None:
    """Replace a manifest atomically with one that lists exactly these entries."""
    signed = SignedStatement(
        _manifest_type_label(cluster, name), frozenset(entries)
    ).with_signatures_replaced(signers)
    path = manifest_path(folder, name)
    try:
        atomic_write.write_atomically(path, signed.encode(), 0o644)
    except OSError as error:
        raise ManifestError(
            f"{path}: {error.strerror}: check permissions and free space in the CA directory, "
            "then run the same command again to finish"
        ) from None


def _manifest_type_label(cluster: str, name: CaName) -> str:
    return f"manifest of the {name} CA of {cluster}"
