"""Authenticates the CA directory, with one signed manifest for each CA.

``<CA>.manifest.json`` is a `Statement` that lists the CA's generations, which of them are not
retired, and the output folders of its bundles. The manifest of ``clients`` also lists external
roots and writers' public keys. It is signed by the issuing generation and by its successor, so each
generation signs the next.

A generation whose key is lost cannot sign its successor. The manifest then lists it as lost, and
the successor signs alone. No host's trust anchor covers that signature, so authentication then
needs the successor's private key.

The directory may hold less than its manifest lists, never more. So an entry is signed before its
file is written and dropped after the file is gone, and a killed command leaves a valid directory.

A valid signature only shows that the directory is consistent. The trust anchor is outside it: a CA
that a host already trusts, or a CA key that the passphrase decrypts. A directory of data formats 1
to 4 has no manifests until it is adopted (signed for the first time); each of its CAs then needs an
anchor of its own.
"""

from __future__ import annotations

import datetime
from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass
from functools import cached_property
from pathlib import Path

from cryptography import x509

from strongbox.operator_io import atomic_write
from strongbox.operator_io.text import few
from strongbox.roles.tls.key_services.service import KeyMissingError, service_of
from strongbox.roles.tls.pki import (
    external_ca,
    issued_certificates,
    keys,
    keystores,
    signed_statement,
    writer_keys,
)
from strongbox.roles.tls.pki.authority import (
    Authorities,
    Authority,
    AuthorityError,
    KeyFileRefusedError,
    Keyring,
    Stage,
    key_label,
)
from strongbox.roles.tls.pki.issued_certificates import Identity
from strongbox.roles.tls.pki.keys import PrivateKey
from strongbox.roles.tls.pki.profiles import AuthorityName
from strongbox.roles.tls.pki.signed_statement import Statement

SIGN = "strongbox ca sign -i INVENTORY"
_RESTORE = "find out who changed the CA directory, and restore it from Git or a backup"
_REMEDY = f"{_RESTORE}. If the change is yours, run `{SIGN}`"
_OUTPUT, _TRUSTED, _LOST = "output ", "trusted ", "lost "

#: Entries of a manifest, each with a description for the operator.
Entries = Mapping[str, str]


class ManifestError(AuthorityError):
    """The CA directory failed authentication."""


def path_of(folder: Path, name: AuthorityName) -> Path:
    return folder / f"{name}.manifest.json"


def previous_path_of(folder: Path, name: AuthorityName) -> Path:
    """Return the path of the backup manifest, valid until the successor of a lost CA key has its
    certificate.
    """
    return folder / f"{name}.manifest.previous.json"


def _lost_entry(item: Authority) -> str:
    return f"{_LOST}g{item.generation} {keys.spki_sha256(item.certificate)}"


def generation_entries(item: Authority) -> dict[str, str]:
    """Return the manifest entries for one CA generation, each with its description."""
    digest = keys.spki_sha256(item.certificate)
    described = f"{item.path.name} (sha256 {keystores.fingerprint(item.certificate)})"
    entries = {f"generation g{item.generation} {digest}": described}
    if key_reference := item.reference:
        entries[f"key g{item.generation} {key_reference.kind} {key_reference.name}"] = (
            item.key_path.name
        )
    if item.stage is not Stage.RETIRED:
        entries[f"{_TRUSTED}g{item.generation} {digest}"] = described
    return entries


def writer_entry(writer: str, key: str) -> dict[str, str]:
    """Return the manifest entry for a message writer's public key, given as
    `writer_keys.as_text`.
    """
    path = writer_keys.path_of(Path(issued_certificates.FOLDER), writer)
    return {f"writer {writer} {key}": f"the key ending in {key[-14:]} in {path}"}


def output_entry(identity: Identity, out: str) -> dict[str, str]:
    """Return the manifest entry that lets a renewal write a client's private key below *out*.

    The default folder needs no entry, so the result is then empty.
    """
    if not out or out == ("metrics" if identity.is_prometheus else "clients"):
        return {}
    who = f"{identity.principal}/{identity.listener}" if identity.listener else identity.principal
    return {f"{_OUTPUT}{who} {out}": f"the output folder {out!r} of {who}"}


@dataclass(frozen=True)
class Manifest:
    """One CA's manifest, together with the directory contents that it must cover.

    ``signed`` is None if the CA has no manifest file.
    """

    authorities: Authorities
    name: AuthorityName
    now: datetime.datetime
    signed: Statement | None

    @property
    def path(self) -> Path:
        return path_of(self.authorities.folder, self.name)

    @property
    def generations(self) -> tuple[Authority, ...]:
        return self.authorities.generations[self.name]

    @property
    def trusted(self) -> list[Authority]:
        """The CA's generations that belong in truststores."""
        certificates = self.authorities.trusted(self.name, self.now)
        return [item for item in self.generations if item.certificate in certificates]

    @property
    def lost(self) -> list[Authority]:
        """The generations in use whose keys are recorded as lost."""
        entries = self.signed.entries if self.signed else frozenset()
        used = [item for item in self.generations if item.stage is not Stage.RETIRED]
        return [item for item in used if _lost_entry(item) in entries]

    @property
    def signers(self) -> list[Authority]:
        """The CA generations that must sign: the issuing one, unless its key is lost, and any
        successor.
        """
        successor = self.authorities.successor(self.name)
        issuing = self.authorities.newest(self.name, Stage.ISSUING)
        if successor and issuing in self.lost:
            return [successor]
        return [issuing, successor] if successor else [issuing]

    @cached_property
    def roots(self) -> external_ca.Chain:
        """The external roots that this CA's bundles trust."""
        if self.name is not AuthorityName.CLIENTS:
            return ()
        return external_ca.roots(self.authorities.folder, self.now)

    @cached_property
    def foreign_keys(self) -> dict[str, str]:
        """The entries for external roots and writers' keys, which no passphrase or truststore can
        authenticate.
        """
        entries = {}
        for root in self.roots:
            digest = keystores.fingerprint(root)
            entries[f"root {digest}"] = (
                f"the root {root.subject.rfc4514_string()!r} (sha256 {digest}) in "
                f"{external_ca.FOLDER}/{external_ca.ROOTS}"
            )
        issued = self.authorities.folder / issued_certificates.FOLDER
        for writer in writer_keys.writers(issued) if self.name is AuthorityName.CLIENTS else ():
            for key in writer_keys.load(issued, writer):
                entries |= writer_entry(writer, writer_keys.as_text(key))
        return entries

    @property
    def contents(self) -> dict[str, str]:
        """The entries that the manifest must have to cover the files now in the CA directory."""
        # An expired generation is not listed as trusted: nothing authenticates it, and its key
        # could be given a new certificate.
        own = {
            entry: text
            for item in self.generations
            for entry, text in generation_entries(item).items()
            if item in self.trusted or not entry.startswith(_TRUSTED)
        }
        lost = {_lost_entry(it): f"the loss of the key of {it.id}" for it in self.lost}
        return own | lost | self.foreign_keys

    def outputs(self) -> dict[str, str]:
        """Return the manifest entries for the bundle output folders named by the records in
        ``issued/``.
        """
        records = issued_certificates.load(self.authorities.folder)
        issued = [identity for identity in records if identity.authority is self.name]
        return dict(
            pair
            for identity in issued
            for pair in output_entry(identity, identity.told.out).items()
        )

    def unsigned(self, entries: Entries) -> list[str]:
        """Return the descriptions of the given entries that the signed manifest lacks."""
        signed = self.signed.entries if self.signed else frozenset()
        return list(dict.fromkeys(text for entry, text in entries.items() if entry not in signed))

    def require(self, entries: Entries) -> None:
        """Raise ManifestError if there is a manifest and it lacks one of the entries."""
        if self.signed and (unsigned := self.unsigned(entries)):
            raise ManifestError(f"{self.path} has no signature for {few(unsigned)}: {_REMEDY}")

    @property
    def lists_retired_as_trusted(self) -> bool:
        entries = self.signed.entries if self.signed else frozenset()
        return any(entry.startswith(_TRUSTED) for entry in entries - self.contents.keys())

    def unproven(self, anchors: Collection[x509.Certificate] = ()) -> list[Authority]:
        """Return the CA generations whose private keys must be opened to authenticate this
        manifest.

        :param anchors: CA certificates that are already trusted. Only the newest generation among
            them vouches for others, as the key of an older one may have leaked.
        """
        if not self.signed:
            needed = self.trusted if anchors else [*self.trusted, *self.signers]
            return [ca for ca in dict.fromkeys(needed) if ca.certificate not in anchors]
        anchored = [ca for ca in self.generations if ca.certificate in anchors]
        if anchored and self.signed.is_signed_by(anchored[-1].certificate):
            return []
        # Only a generation that signed the manifest can authenticate it. Prefer the one that issues
        # client certificates, as bundles need its key anyway.
        offered = [ca for ca in self.signers if ca.stage is not Stage.ANNOUNCED]
        return (offered or self.signers)[-1:]

    def prove(self, keyring: Keyring, anchors: Collection[x509.Certificate] = ()) -> Manifest:
        """Authenticate and return this manifest, opening CA keys where the trust anchors do not
        suffice.
        """
        for item in self.unproven(anchors):
            self.prove_key(item, keyring)
            if not self.signed and keyring.label(item):
                raise removed(self.path)
        return self

    def prove_key(self, item: Authority, keyring: Keyring) -> None:
        """Raise unless the passphrase or a key service yields a key that was created for this CA
        generation.
        """
        try:
            label = keyring.label(item)
        except KeyMissingError as error:
            if not self.lost:
                raise
            raise KeyMissingError(
                f"{error}. If it was lost before the hosts trusted {item.id}, first restore the CA "
                "directory from Git as it was before this rotation"
            ) from None
        except KeyFileRefusedError:
            raise
        except AuthorityError as error:
            raise type(error)(
                f"{error}. {item.path.name} is not trusted until its key can be decrypted. If the "
                f"passphrase is correct and no file was lost, {_RESTORE}"
            ) from None
        if label not in ("", key_label(self.authorities.cluster, self.name, item.generation)):
            raise ManifestError(f"{item.key_path} is a copy of another CA's key: {_RESTORE}")
        # Otherwise anyone who once had the PIN could import a key of their own, and use it later.
        service = service_of(keyring.key(item))
        if service and service.has_one_role and item.reference:
            info = service.find(item.reference.name)
            if info and info.exposure:
                raise ManifestError(
                    f"the key {item.reference.name} in {service} {' and '.join(info.exposure)}, "
                    f"so it does not prove {item.path.name}: {_RESTORE}. If that CA is yours, "
                    "replace it like a lost key (`strongbox help ca-keys`)"
                )

    def write(self, entries: Iterable[str], signers: Iterable[PrivateKey]) -> None:
        write(self.authorities.folder, self.authorities.cluster, self.name, entries, signers)


def removed(path: Path) -> ManifestError:
    return ManifestError(f"{path} is missing, though this CA directory was signed: {_REMEDY}")


def read(authorities: Authorities, name: AuthorityName, now: datetime.datetime) -> Manifest:
    """Read a CA's manifest and verify its signatures, without comparing it with the directory."""
    path, previous = path_of(authorities.folder, name), previous_path_of(authorities.folder, name)
    try:
        return _read(path, authorities, name, now)
    except ManifestError:
        if not (previous.exists() and _records_loss(path)):
            raise
        return _read(previous, authorities, name, now)


def _records_loss(path: Path) -> bool:
    try:
        return any(
            entry.startswith(_LOST) for entry in signed_statement.parse(path.read_bytes()).entries
        )
    except (OSError, ValueError):
        return False


def _read(
    path: Path, authorities: Authorities, name: AuthorityName, now: datetime.datetime
) -> Manifest:
    try:
        signed = signed_statement.parse(path.read_bytes())
    except FileNotFoundError:
        return Manifest(authorities, name, now, None)
    except OSError as error:
        raise ManifestError(
            f"{path}: {error.strerror}: make this CA manifest readable, or restore it from Git or "
            "a backup"
        ) from None
    except ValueError:
        raise ManifestError(f"{path} is damaged: {_REMEDY}") from None
    if signed.type != _label(authorities.cluster, name):
        raise ManifestError(f"{path} is of type {signed.type!r}, not this CA's manifest: {_REMEDY}")
    manifest = Manifest(authorities, name, now, signed)
    for signer in manifest.signers:
        if not signed.is_signed_by(signer.certificate):
            raise ManifestError(
                f"{path} and {signer.path.name} do not match (the manifest is not signed by that "
                f"CA): {_REMEDY}"
            )
    return manifest


def load(authorities: Authorities, name: AuthorityName, now: datetime.datetime) -> Manifest:
    """Read a CA's manifest, and raise ManifestError unless it covers the directory. Needs no
    passphrase.

    This uses no trust anchor: call `Manifest.prove` before trusting the result.
    """
    refuse_reversed_rotation(authorities, name)
    manifest = read(authorities, name, now)
    if manifest.signed:
        manifest.require(manifest.contents)
    return manifest


def refuse_reversed_rotation(authorities: Authorities, name: AuthorityName) -> None:
    """Raise ManifestError if a CA's generations have keys or stages that no rotation can
    produce.
    """
    issuing, newest = authorities.newest(name, Stage.ISSUING), authorities.generations[name][-1]
    by_key: dict[str, Authority] = {}
    for ca in authorities.generations[name]:
        first = by_key.setdefault(keys.spki_sha256(ca.certificate), ca)
        if first is not ca:
            raise ManifestError(
                f"{ca.path} has the same key as {first.path.name}, which no CA rotation "
                f"produces: {_RESTORE}"
            )
        if ca.stage in (Stage.ANNOUNCED, Stage.OFFERED) and ca is not newest:
            raise ManifestError(
                f"{ca.path} is marked as the next CA but is older than {newest.path.name}, "
                f"which no CA rotation produces: {_RESTORE}"
            )
        if ca.stage is Stage.RETIRED and ca.generation > issuing.generation:
            raise ManifestError(
                f"{ca.path} is newer than the issuing CA {issuing.path.name} but is marked as "
                f"retired, which no CA rotation produces: {_RESTORE}"
            )


def update(
    authorities: Authorities,
    name: AuthorityName,
    keyring: Keyring,
    now: datetime.datetime,
    added: Iterable[str] = (),
    successor: PrivateKey | None = None,
) -> None:
    """Sign a manifest again, with the *added* entries and without those whose files are gone.

    If the CA has no manifest yet, one is created, which takes `Manifest.foreign_keys` and
    `Manifest.outputs` on trust.

    :param successor: the key of a generation that is being created, which signs too.
    """
    # Without the lock, two concurrent commands would each drop the entry that the other adds.
    with atomic_write.locked(authorities.folder, _busy(authorities.folder)):
        manifest = load(authorities, name, now).prove(keyring)
        outputs: Iterable[str]
        if manifest.signed:
            outputs = [entry for entry in manifest.signed.entries if entry.startswith(_OUTPUT)]
            if successor:  # only those that the rotation lists for review
                outputs = manifest.outputs().keys() & outputs
        else:
            outputs = manifest.outputs()
        signers = [*map(keyring.key, manifest.signers), *([successor] if successor else [])]
        manifest.write([*manifest.contents, *outputs, *added], signers)


def record_loss(
    found: Manifest, lost: Iterable[Authority], added: Entries, key: PrivateKey
) -> None:
    """Add the *lost* CA generations to an authenticated manifest, and sign it with the successor's
    *key* alone.
    """
    folder = found.authorities.folder
    outputs = set(found.outputs())
    with atomic_write.locked(folder, _busy(folder)):
        if read(found.authorities, found.name, found.now).signed != found.signed:
            raise _busy(folder)
        if found.signed:
            outputs &= found.signed.entries
            atomic_write.write(previous_path_of(folder, found.name), found.signed.encode(), 0o644)
        found.write([*found.contents, *outputs, *map(_lost_entry, lost), *added], [key])


def _busy(folder: Path) -> ManifestError:
    return ManifestError(f"another command is signing {folder}: run this again")


def add(
    authorities: Authorities,
    name: AuthorityName,
    keyring: Keyring,
    now: datetime.datetime,
    entries: Entries,
) -> None:
    """Add entries to a CA's manifest and sign it again, unless it has them already.

    Does nothing if there is no manifest: only hosts can show that the directory was never signed,
    so a deploy must create the first one.
    """
    manifest = load(authorities, name, now) if entries else None
    if manifest and manifest.signed and manifest.unsigned(entries):
        update(authorities, name, keyring, now, entries)


def write(
    folder: Path,
    cluster: str,
    name: AuthorityName,
    entries: Iterable[str],
    signers: Iterable[PrivateKey],
) -> None:
    """Replace a manifest atomically with one that lists exactly these entries."""
    signed = Statement(_label(cluster, name), frozenset(entries)).signed_with(signers)
    path = path_of(folder, name)
    try:
        atomic_write.write(path, signed.encode(), 0o644)
    except OSError as error:
        raise ManifestError(
            f"{path}: {error.strerror}: check permissions and free space in the CA directory, "
            "then run the same command again to finish"
        ) from None


def _label(cluster: str, name: AuthorityName) -> str:
    return f"manifest of the {name} CA of {cluster}"
