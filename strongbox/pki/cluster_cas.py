"""Loads the cluster's certificate authorities (CAs) from the CA directory, and opens their keys.

The directory is on the operator's machine. ``<folder>/<CA>-g<generation>.crt`` is a CA's
certificate in PEM, and ``….key.age`` its PKCS#8 key, encrypted to a passphrase with age (scrypt),
in ASCII armour. Both may be committed. A key in an HSM or key service has ``….key.json`` instead:
see `key_services.reference`. Reading certificates needs no passphrase; a key is opened only when it
is needed. Loading does not authenticate the directory: see `ca_directory`.

``chains/<CA>-g<generation>.<number>.crt`` is a chain from that CA to a company's root, in PEM. The
one with the highest number is current. Earlier ones stay, to tell an outdated host from an outdated
directory.

During a CA rotation a generation passes through stages (`RotationStage`), recorded in the suffix of
its certificate's file name. The suffix only follows the state observed on the hosts, so an outdated
one, as after a restore, catches up in the next run of ``deploys/rotate_certs.py``. The exception is
a generation that hosts no longer trust: a directory that has it in use is refused.
"""

from __future__ import annotations

import datetime
import re
import time
from collections.abc import Callable, Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from enum import Enum
from functools import lru_cache
from itertools import chain
from pathlib import Path
from threading import RLock

import pyrage
from cryptography import x509
from cryptography.exceptions import InvalidSignature, UnsupportedAlgorithm

from strongbox.operator_io.errors import OperatorError
from strongbox.operator_io.limited_read import read_file
from strongbox.operator_io.progress import waiting_for
from strongbox.operator_io.text import decode_text, strip_invisible
from strongbox.pki import keystores, private_keys
from strongbox.pki.ca_passphrase import (
    Passphrase,
    read_ca_passphrase,
)
from strongbox.pki.certificate_profiles import (
    CaName,
    CertificateIssueError,
    IssuedLeaf,
    LeafSpec,
    build_ca_subject,
    issue_leaf_certificate,
    issue_leaf_for_key,
)
from strongbox.pki.key_services import ca_key_reference
from strongbox.pki.key_services.ca_key_reference import KeyReference
from strongbox.pki.key_services.key_service_base import KeyServiceError
from strongbox.pki.private_keys import PrivateKey, PublicKey
from strongbox.pki.settings import TlsSettings

CHAINS_FOLDER = "chains"
_KEY_SUFFIX = ".key.age"
_LABEL = "strongbox CA key with manifest: "
_TOO_SLOW, _ATTEMPTS = "Excessive work", 20


class RotationStage(Enum):
    """The stage of a CA generation in a rotation. The value is its certificate file's suffix."""

    #: Being added to the hosts' truststores. It issues nothing yet.
    ANNOUNCED = ".announced.crt"
    #: Trusted by every host, so it issues client certificates. It issues no server certificates
    #: yet, as some clients do not trust it.
    OFFERED = ".offered.crt"
    #: The newest generation at this stage issues all certificates.
    ISSUING = ".crt"
    #: None of its certificates is in use, so it is dropped from the truststores. Kept to recognise
    #: the certificates that it issued.
    RETIRED = ".retired.crt"


_CERTIFICATE = re.compile(
    r"(cluster|zookeeper|clients)-g([1-9][0-9]*)"
    f"({'|'.join(re.escape(stage.value) for stage in RotationStage)})"
)


class CaError(OperatorError):
    """A CA cannot be used. The message is one line that includes the fix."""


class CaMissingError(CaError):
    """A CA's certificate or key file does not exist."""


class WrongPassphraseError(CaError):
    """The passphrase does not decrypt a CA key."""


class KeyFileRefusedError(CaError):
    """A CA's key is a file, though the settings allow only key services."""


class CaExistsError(CaError):
    """The CAs to be created already exist. They are never overwritten."""


@dataclass(frozen=True)
class CertificateAuthority:
    """One generation of a CA: its certificate, the location of its key, and its rotation stage.

    :param chains: the imported chains to a company's root, each with that root, by their number.
    """

    name: CaName
    generation: int
    certificate: x509.Certificate
    key_path: Path
    stage: RotationStage = RotationStage.ISSUING
    reference: KeyReference | None = None
    chains: Mapping[int, tuple[x509.Certificate, ...]] = field(default_factory=dict, compare=False)

    @property
    def chain(self) -> tuple[x509.Certificate, ...]:
        """The current chain to a company's root, with that root; empty if there is none."""
        return self.chains[max(self.chains)] if self.chains else ()

    def get_chain_path(self, number: int) -> Path:
        return self.key_path.parent / CHAINS_FOLDER / f"{self.id}.{number}.crt"

    @property
    def id(self) -> str:
        """The CA's name with its generation, such as ``cluster-g2``."""
        return f"{self.name}-g{self.generation}"

    @property
    def path(self) -> Path:
        """The path of the CA's certificate file, whose suffix depends on the rotation stage."""
        return self.key_path.with_name(f"{self.name}-g{self.generation}{self.stage.value}")

    def require_within_validity(self, now: datetime.datetime) -> CertificateAuthority:
        """Return this CA, or raise `CaError` if its certificate is expired or not
        yet valid.
        """
        end, start = self.certificate.not_valid_after_utc, self.certificate.not_valid_before_utc
        if now > end:
            raise CaError(
                f"CA {self.name} g{self.generation} expired on {end:%Y-%m-%d %H:%M} UTC: nothing "
                "it signed is accepted any more. Replace it with strongbox run rotate-certs "
                "--rotate recover"
            )
        if now < start:
            raise CaError(
                f"CA {self.name} g{self.generation} is not valid before {start:%Y-%m-%d %H:%M} "
                f"UTC, but this machine's clock says {now:%Y-%m-%d %H:%M %Z}: correct the clock, "
                "or wait until then"
            )
        return self


class _GenerationsByCa(dict[CaName, tuple["CertificateAuthority", ...]]):
    """Maps a CA's name to its generations, and raises `CaMissingError` for an absent CA.

    The error is raised on lookup, because only the caller knows whether the cluster needs that CA.
    """

    def __init__(
        self, folder: Path, found: Mapping[CaName, tuple[CertificateAuthority, ...]]
    ) -> None:
        super().__init__(found)
        self.folder = folder

    def __missing__(self, name: CaName) -> tuple[CertificateAuthority, ...]:
        raise _make_missing_ca_error(f"no {name} CA", self.folder)


def _make_missing_ca_error(which: str, folder: Path) -> CaMissingError:
    return CaMissingError(
        f"{which} in {folder}: restore the CA directory from Git or a backup, or correct "
        "tls_ca_dir; for a new cluster only, create the CAs with `strongbox ca init`"
    )


@dataclass(frozen=True)
class ClusterCas:
    """All generations of each of a cluster's CAs, oldest first.

    A KRaft cluster needs no ``zookeeper`` CA.

    :param discontinued: the generations of a ``zookeeper`` CA that was retired without a successor.
        They are not in *generations*.
    """

    cluster: str
    folder: Path
    generations: Mapping[CaName, tuple[CertificateAuthority, ...]]
    discontinued: tuple[CertificateAuthority, ...] = ()

    def get_host_cert_issuer(self, name: CaName, now: datetime.datetime) -> CertificateAuthority:
        """Return the CA generation that issues host certificates. Raise if it is not valid at
        *now*.
        """
        return self.get_newest_at_rotation_stage(
            name, RotationStage.ISSUING
        ).require_within_validity(now)

    def is_issuer_expired(self, name: CaName, now: datetime.datetime) -> bool:
        """Return whether the CA generation that issues host certificates has expired."""
        return (
            now
            > self.get_newest_at_rotation_stage(
                name, RotationStage.ISSUING
            ).certificate.not_valid_after_utc
        )

    def get_client_cert_issuer(self, name: CaName, now: datetime.datetime) -> CertificateAuthority:
        """Return the CA generation that issues certificates to applications and operators.

        In a rotation they switch to the new generation before the hosts do.
        """
        return self.get_newest_at_rotation_stage(
            name, RotationStage.ISSUING, RotationStage.OFFERED
        ).require_within_validity(now)

    def get_newest_at_rotation_stage(
        self, name: CaName, *stages: RotationStage
    ) -> CertificateAuthority:
        """Return the CA's newest generation that is at one of the given rotation stages."""
        return [item for item in self.generations[name] if item.stage in stages][-1]

    def get_generation(self, name: CaName, number: int) -> CertificateAuthority:
        return next(item for item in self.generations[name] if item.generation == number)

    def get_pending_successor(self, name: CaName) -> CertificateAuthority | None:
        """Return the new CA generation of a rotation in progress, if it does not issue host
        certificates yet; otherwise None.
        """
        newest = self.generations[name][-1]
        return newest if newest.stage in (RotationStage.ANNOUNCED, RotationStage.OFFERED) else None

    def get_successor_certificates(self, name: CaName) -> tuple[x509.Certificate, ...]:
        """Return the new CA certificate of a rotation in progress as a 1-tuple, if it does not
        issue host certificates yet; otherwise ``()``.
        """
        newer = self.get_pending_successor(name)
        return (newer.certificate,) if newer else ()

    def list_superseded_generations(self, name: CaName) -> tuple[CertificateAuthority, ...]:
        """Return the CA's generations that are still trusted, though a newer one issues all
        certificates.
        """
        return tuple(
            item for item in self.generations[name] if item.stage is RotationStage.ISSUING
        )[:-1]

    def is_rotating(self, name: CaName) -> bool:
        """Return whether a rotation of the CA is in progress."""
        return bool(self.get_pending_successor(name) or self.list_superseded_generations(name))

    def was_rotated_since(self, name: CaName, moment: datetime.datetime) -> bool:
        """Return whether a rotation created the CA's newest generation after *moment*."""
        newest = self.generations[name][-1]
        return newest.generation > 1 and newest.certificate.not_valid_before_utc > moment

    def all_generations(self) -> Iterator[CertificateAuthority]:
        return chain(*self.generations.values(), self.discontinued)

    def all_certificates(self) -> tuple[x509.Certificate, ...]:
        """Return the certificate of every generation of every CA, including expired and retired
        ones.
        """
        return tuple(item.certificate for item in self.all_generations())

    def retired_certificates(self) -> tuple[x509.Certificate, ...]:
        """Return the certificates of the retired generations of every CA."""
        return tuple(
            item.certificate
            for item in self.all_generations()
            if item.stage is RotationStage.RETIRED
        )

    def trusted_certificates(
        self, name: CaName, now: datetime.datetime
    ) -> tuple[x509.Certificate, ...]:
        """Return the CA's certificates for truststores: neither retired nor expired,
        newest first.
        """
        return tuple(
            ca.certificate
            for ca in reversed(self.generations[name])
            if ca.stage is not RotationStage.RETIRED and now <= ca.certificate.not_valid_after_utc
        )


def cluster_ca_folder(ca_dir: str | Path, cluster: str) -> Path:
    return Path(ca_dir) / cluster


def load_cluster_cas(ca_dir: str | Path, cluster: str, partial: bool = False) -> ClusterCas:
    """Read the certificates of a cluster's CAs from the CA directory. Needs no passphrase.

    A missing or retired ``zookeeper`` CA is an error only once it is looked up.

    :param partial: the same for the other CAs, which are being created.
    """
    folder = cluster_ca_folder(ca_dir, cluster)
    by_name = _read_ca_generations(folder, cluster)

    # A cluster without ZooKeeper never had that CA, or has retired it.
    discontinued: tuple[CertificateAuthority, ...] = ()
    zookeeper_stages = {ca.stage for ca in by_name[CaName.ZOOKEEPER]}
    if zookeeper_stages <= {RotationStage.RETIRED} and any(by_name.values()):
        discontinued = by_name.pop(CaName.ZOOKEEPER)
    if partial:
        by_name = {name: generations for name, generations in by_name.items() if generations}

    _require_issuing_generations(folder, by_name)
    cas = ClusterCas(cluster, folder, _GenerationsByCa(folder, by_name), discontinued)
    for name in by_name:
        _require_key_files(cas, name)
    return cas


def _read_ca_generations(
    folder: Path, cluster: str
) -> dict[CaName, tuple[CertificateAuthority, ...]]:
    """Return the generations of every CA, oldest first. A CA without files has none."""
    by_name: dict[CaName, dict[int, CertificateAuthority]] = {name: {} for name in CaName}
    for name, generation, stage, path in list_ca_certificate_files(folder):
        certificate = _read_ca_certificate(path, cluster, name, generation)
        if generation in by_name[name]:
            raise CaError(
                f"{path} and {by_name[name][generation].path.name} are the same CA: remove the one "
                "at the earlier stage of rotation (in order: .announced.crt, .offered.crt, .crt, "
                ".retired.crt)"
            )
        key_path = find_ca_key_path(folder, name, generation)
        key_reference = (
            ca_key_reference.read_key_reference(key_path, cluster)
            if key_path.suffix == ".json"
            else None
        )
        chains = _read_chains(folder / CHAINS_FOLDER, f"{name}-g{generation}", certificate)
        by_name[name][generation] = CertificateAuthority(
            name, generation, certificate, key_path, stage, key_reference, chains
        )
    return {
        name: tuple(generations[number] for number in sorted(generations))
        for name, generations in by_name.items()
    }


def _require_issuing_generations(
    folder: Path, by_name: Mapping[CaName, tuple[CertificateAuthority, ...]]
) -> None:
    missing = [
        name
        for name, generations in by_name.items()
        if not any(ca.stage is RotationStage.ISSUING for ca in generations)
    ]
    if missing:
        which = "no CAs" if len(missing) == len(by_name) else f"no {missing[0]} CA"
        raise _make_missing_ca_error(which, folder)


def _require_key_files(cas: ClusterCas, name: CaName) -> None:
    """Raise unless the generations that issue now or next have their key files."""
    issuing = cas.get_newest_at_rotation_stage(name, RotationStage.ISSUING)
    successor = cas.get_pending_successor(name)
    for ca in (issuing, successor):
        if ca is not None and not ca.key_path.exists():
            raise CaMissingError(f"{ca.key_path} is missing: restore it from a backup")


def list_ca_certificate_files(folder: Path) -> Iterator[tuple[CaName, int, RotationStage, Path]]:
    """Yield the CA name, generation, stage and path of each CA certificate file in the folder.

    :raises CaError: if the folder cannot be read.
    """
    try:
        paths = sorted(folder.iterdir())
    except FileNotFoundError:
        return
    except OSError as error:
        raise CaError(
            f"{folder}: {error.strerror}: make this CA directory readable, or correct tls_ca_dir"
        ) from None
    for path in paths:
        match = _CERTIFICATE.fullmatch(path.name)
        if match:
            yield CaName(match[1]), int(match[2]), RotationStage(match[3]), path


def find_ca_key_path(folder: Path, name: CaName, generation: int) -> Path:
    """Return the path of a CA's ``.key.json`` file, which names a key in a key service, or else of
    its encrypted key file.
    """
    reference_path = folder / f"{name}-g{generation}{ca_key_reference.SUFFIX}"
    return (
        reference_path if reference_path.exists() else folder / f"{name}-g{generation}{_KEY_SUFFIX}"
    )


@lru_cache(maxsize=64)  # a run reads the CA directory several times for each host
def _parse_self_signed(content: bytes) -> x509.Certificate:
    certificate = x509.load_pem_x509_certificate(decode_text(content, "replace").encode())
    certificate.verify_directly_issued_by(certificate)
    return certificate


def _read_ca_certificate(
    path: Path, cluster: str, name: CaName, generation: int
) -> x509.Certificate:
    """Read a CA certificate, and check that it is self-signed and has the expected subject."""
    try:
        certificate = _parse_self_signed(read_file(path))
        constraints = certificate.extensions.get_extension_for_class(x509.BasicConstraints).value
        certificate.extensions.get_extension_for_class(x509.SubjectKeyIdentifier)
    except OSError as error:
        raise CaError(
            f"{path}: {error.strerror}: make this file of the CA directory readable, or restore "
            "it from a backup"
        ) from None
    except ValueError, TypeError, InvalidSignature, x509.ExtensionNotFound:
        raise CaError(
            f"{path} is damaged or is not a CA certificate: restore it from a backup"
        ) from None
    expected_subject = build_ca_subject(cluster, name, generation)
    if certificate.subject != expected_subject or not constraints.ca:
        raise CaError(
            f"{path} is the certificate of {certificate.subject.rfc4514_string()}, not of the CA "
            f"{expected_subject.rfc4514_string()}: restore the right one from a backup"
        )
    return certificate


def _read_chains(
    folder: Path, ca_id: str, own: x509.Certificate
) -> dict[int, tuple[x509.Certificate, ...]]:
    chains, path = {}, folder
    try:
        if not folder.exists():
            return {}
        for path in folder.iterdir():
            if match := re.fullmatch(rf"{ca_id}\.([1-9][0-9]*)\.crt", path.name):
                found = chains[int(match[1])] = keystores.parse_pem_certificates(read_file(path))
                if len(found) < 2 or found[0].public_key() != own.public_key():
                    raise CaError(f"{path} is not a chain of {ca_id}: restore it from Git")
    except OSError as error:
        raise CaError(f"{path}: {error.strerror}: make it readable") from None
    except keystores.StoreError, ValueError, UnsupportedAlgorithm:
        raise CaError(f"{path} is damaged: restore it from Git or a backup") from None
    return chains


class CaKeyring:
    """Opens CA private keys on first use, and caches them in memory.

    Decrypting a key takes one to two seconds, by scrypt's design. Safe for threads and greenlets:
    other callers wait while one opens a key.
    """

    def __init__(
        self, passphrase: Callable[[], Passphrase], settings: TlsSettings | None = None
    ) -> None:
        self.service = settings.ca_key_service if settings else None
        self.trust_dir = settings.trust_dir if settings else None
        self.services = settings.ca_key_services if settings else ()
        # With a key service, key files are refused by default: anyone who knows a former passphrase
        # could otherwise add a CA that passes authentication.
        self._accepts_files = not (settings and self.service) or settings.ca_old_key_files
        self._read = passphrase
        self._lock = RLock()
        self._passphrase: Passphrase | None = None
        # Failures are cached too: every host of a run requests the key, and an attempt takes
        # seconds.
        self._keys: dict[Path, PrivateKey | OperatorError] = {}
        self._labels: dict[Path, str] = {}

    @classmethod
    def from_settings(cls, settings: TlsSettings) -> CaKeyring:
        return cls(lambda: read_ca_passphrase(settings.passphrase_source), settings)

    def get_passphrase(self) -> Passphrase:
        """Return the CA passphrase, reading it on first use.

        :raises SecretError: if it cannot be read.
        """
        with self._lock:
            self._passphrase = self._passphrase or self._read()
            return self._passphrase

    def get_private_key(self, ca: CertificateAuthority) -> PrivateKey:
        """Return the CA's private key, opened on first use and checked against the CA's
        certificate.
        """
        path = ca.key_path
        with self._lock:
            if path not in self._keys:
                try:
                    self._keys[path], self._labels[path] = self._open_key_with_label(ca)
                except (WrongPassphraseError, KeyServiceError) as error:
                    self._keys[path] = error
            key = self._keys[path]
            if isinstance(key, OperatorError):
                raise type(key)(str(key))
            if private_keys.spki_sha256(key) != private_keys.spki_sha256(ca.certificate):
                raise CaError(
                    f"{path} is not the key of its certificate {ca.path.name}: restore both "
                    "from the same backup"
                )
            return key

    def _open_key_with_label(self, ca: CertificateAuthority) -> tuple[PrivateKey, str]:
        path = ca.key_path
        if ca.reference:
            key = ca.reference.open_verified_signing_key(self.services, ca.certificate.public_key())
            return key, format_ca_key_binding_label(path.parent.name, ca.name, ca.generation)
        if not self._accepts_files:
            raise KeyFileRefusedError(
                f"{path} is a key file, but tls_ca_key_service is set: if you are moving this CA "
                "to the key service, set tls_ca_old_key_files = True until it is retired. If the "
                "move is complete, find out who changed the CA directory"
            )
        return decrypt_ca_key_with_label(path, self.get_passphrase())

    def get_key_binding_label(self, ca: CertificateAuthority) -> str:
        """Open a CA's private key, and return the label that ties it to its cluster, CA and CA
        generation; empty for keys of older releases.
        """
        self.get_private_key(ca)
        return self._labels.get(ca.key_path, "")

    def issue_certificate(
        self,
        spec: LeafSpec,
        ca: CertificateAuthority,
        lifetime: datetime.timedelta,
        now: datetime.datetime,
    ) -> IssuedLeaf:
        """Issue a leaf certificate with a new key from *ca*, which must be the CA that
        *spec* names.
        """
        issuer = _require_issuer(spec, ca, now)
        return issue_leaf_certificate(spec, issuer, self.get_private_key(ca), lifetime, now)

    def issue_certificate_for_key(
        self,
        spec: LeafSpec,
        public_key: PublicKey,
        ca: CertificateAuthority,
        lifetime: datetime.timedelta,
        now: datetime.datetime,
    ) -> x509.Certificate:
        """Like `issue_certificate`, but for a given key, whose type and size the caller checks."""
        issuer = _require_issuer(spec, ca, now)
        issuer_key = self.get_private_key(ca)
        return issue_leaf_for_key(spec, public_key, issuer, issuer_key, lifetime, now)


def _require_issuer(
    spec: LeafSpec, ca: CertificateAuthority, now: datetime.datetime
) -> x509.Certificate:
    """Return a CA's certificate, if that CA may issue *spec* now."""
    if ca.name is not spec.ca_name:
        raise CertificateIssueError(
            f"a certificate of {spec.ca_name} was requested from the CA {ca.name}: "
            "this is a bug in strongbox, please report it"
        )
    return ca.require_within_validity(now).certificate


def format_ca_key_binding_label(cluster: str, name: CaName, generation: int) -> str:
    """Return the label that ties a CA private key to its cluster, CA and CA generation.

    The label is encrypted together with the key, ahead of its PEM, in CA directories of data format
    5 and later.
    """
    return f"{_LABEL}{cluster} {name} g{generation}"


def decrypt_ca_key(path: Path, passphrase: Passphrase) -> PrivateKey:
    return decrypt_ca_key_with_label(path, passphrase)[0]


def decrypt_ca_key_with_label(path: Path, passphrase: Passphrase) -> tuple[PrivateKey, str]:
    """Decrypt a CA key file, and return the key and the label that names its cluster, CA and CA
    generation; the label may be empty.
    """
    try:
        data = read_file(path)
    except FileNotFoundError:
        raise CaMissingError(f"{path} is missing: restore it from a backup") from None
    except OSError as error:
        raise CaError(
            f"{path}: {error.strerror}: make this file of the CA directory readable, or restore "
            "it from a backup"
        ) from None
    try:
        if not data.startswith(b"age-encryption.org/"):
            data = strip_invisible(decode_text(data)).encode()
        pem = _decrypt_with_passphrase_variants(data, passphrase)
        line = pem.partition(b"\n")[0].decode(errors="replace").strip()
        return private_keys.private_key_from_pem(pem), line if line.startswith(_LABEL) else ""
    except pyrage.DecryptError as error:
        # Only this text distinguishes a wrong passphrase from age's other errors.
        if str(error) == "Decryption failed":
            raise WrongPassphraseError(
                f"the passphrase does not decrypt {path}: supply the passphrase of this cluster's "
                "CA keys (see `strongbox help certificates`)"
            ) from None
        if _TOO_SLOW in str(error):
            raise CaError(
                f"{path} was encrypted on a machine much faster than this one is now, so age "
                "refuses its scrypt work factor: run this again when this machine is less busy"
            ) from None
        raise CaError(f"{path} is damaged: restore it from a backup") from None
    except ValueError:
        raise CaError(f"{path} holds no usable key: restore it from a backup") from None


def _decrypt_with_passphrase_variants(data: bytes, passphrase: Passphrase) -> bytes:
    """Decrypt age data, trying the passphrase both trimmed and with the surrounding whitespace that
    earlier releases kept.
    """
    *others, last = passphrase.readings
    for variant in others:
        with suppress(pyrage.DecryptError):
            return _decrypt_with_retries(data, variant)
    return _decrypt_with_retries(data, last)


def _decrypt_with_retries(data: bytes, words: str) -> bytes:
    """Decrypt age data with a passphrase, retrying while age rejects the scrypt work factor.

    age benchmarks the machine and refuses work that would take too long. A briefly busy machine
    measures as slow.
    """
    for attempts_left in reversed(range(_ATTEMPTS)):
        try:
            with waiting_for("a CA key to be decrypted"):
                return bytes(pyrage.passphrase.decrypt(data, words))
        except pyrage.DecryptError as error:
            if _TOO_SLOW not in str(error) or not attempts_left:
                raise
        time.sleep(1)
    raise AssertionError("no attempt was made to decrypt the CA key: this is a bug in strongbox")
