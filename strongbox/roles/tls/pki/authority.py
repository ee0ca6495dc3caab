"""Loads the cluster's certificate authorities (CAs) from the CA directory, and opens their keys.

The directory is on the operator's machine. ``<folder>/<CA>-g<generation>.crt`` is a CA's
certificate in PEM, and ``….key.age`` its PKCS#8 key, encrypted to a passphrase with age (scrypt),
in ASCII armour. Both may be committed. A key in an HSM or key service has ``….key.json`` instead:
see `key_services.reference`. Reading certificates needs no passphrase; a key is opened only when it
is needed. Loading does not authenticate the directory: see `manifest`.

During a CA rotation a generation passes through stages (`Stage`), recorded in the suffix of its
certificate's file name. The suffix only follows the state observed on the hosts, so an outdated
one, as after a restore, catches up in the next run of ``deploys/rotate_certs.py``. The exception is
a generation that hosts no longer trust: a directory that has it in use is refused.
"""

from __future__ import annotations

import datetime
import re
import time
from collections.abc import Callable, Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass
from enum import Enum
from itertools import chain
from pathlib import Path
from threading import RLock

import pyrage
from cryptography import x509
from cryptography.exceptions import InvalidSignature

from strongbox.operator_io.errors import OperatorError
from strongbox.operator_io.text import decode, trim
from strongbox.roles.tls.key_services import reference
from strongbox.roles.tls.key_services.reference import KeyReference
from strongbox.roles.tls.key_services.service import KeyServiceError
from strongbox.roles.tls.pki import keys
from strongbox.roles.tls.pki.keys import PrivateKey
from strongbox.roles.tls.pki.passphrase import Passphrase, is_available, read
from strongbox.roles.tls.pki.profiles import (
    AuthorityName,
    Leaf,
    LeafError,
    LeafSpec,
    authority_subject,
    issue,
)
from strongbox.roles.tls.settings import TlsSettings

_KEY_SUFFIX = ".key.age"
_LABEL = "strongbox CA key with manifest: "
_TOO_SLOW, _ATTEMPTS = "Excessive work", 20


class Stage(Enum):
    """The stage of a CA generation in a rotation. The value is its certificate file's suffix."""

    #: Being added to the hosts' truststores. It issues nothing yet.
    ANNOUNCED = ".announced.crt"
    #: Trusted by every host, so it issues client certificates. It issues no server certificates
    #: yet, as some clients do not trust it.
    OFFERED = ".offered.crt"
    #: The newest generation at this stage issues all certificates.
    ISSUING = ".crt"
    #: None of its certificates is in use, and it is no longer trusted. Kept to recognise the
    #: certificates that it issued.
    RETIRED = ".retired.crt"


_CERTIFICATE = re.compile(
    r"(cluster|zookeeper|clients)-g([1-9][0-9]*)"
    f"({'|'.join(re.escape(stage.value) for stage in Stage)})"
)


class AuthorityError(OperatorError):
    """A CA cannot be used. The message is one line that includes the fix."""


class AuthorityMissing(AuthorityError):
    """A CA's certificate or key file does not exist."""


class WrongPassphrase(AuthorityError):
    """The passphrase does not decrypt a CA key."""


class KeyFileRefusedError(AuthorityError):
    """A CA's key is a file, though the settings allow only key services."""


class AlreadyThere(AuthorityError):
    """The CAs to be created already exist. They are never overwritten."""


#: Former subclasses, kept as aliases for deploys that import them.
AuthorityDamaged = AuthorityExpired = AuthorityNotYetValid = KeyDoesNotMatch = AuthorityError


@dataclass(frozen=True)
class Authority:
    """One generation of a CA: its certificate, the location of its key, and its rotation stage."""

    name: AuthorityName
    generation: int
    certificate: x509.Certificate
    key_path: Path
    stage: Stage = Stage.ISSUING
    reference: KeyReference | None = None

    @property
    def id(self) -> str:
        """The CA's name with its generation, such as ``cluster-g2``."""
        return f"{self.name}-g{self.generation}"

    @property
    def path(self) -> Path:
        """The path of the CA's certificate file, whose suffix depends on the rotation stage."""
        return self.key_path.with_name(f"{self.name}-g{self.generation}{self.stage.value}")

    def valid(self, now: datetime.datetime) -> Authority:
        """Return this CA, or raise `AuthorityError` if its certificate is expired or not
        yet valid.
        """
        end, start = self.certificate.not_valid_after_utc, self.certificate.not_valid_before_utc
        if now > end:
            raise AuthorityError(
                f"CA {self.name} g{self.generation} expired on {end:%Y-%m-%d %H:%M} UTC: nothing "
                "it signed is accepted any more. Replace it with pyinfra INVENTORY "
                "deploys/rotate_certs.py --data rotate=recover"
            )
        if now < start:
            raise AuthorityError(
                f"CA {self.name} g{self.generation} is not valid before {start:%Y-%m-%d %H:%M} "
                f"UTC, but this machine's clock says {now:%Y-%m-%d %H:%M %Z}: correct the clock, "
                "or wait until then"
            )
        return self


class _Generations(dict[AuthorityName, tuple["Authority", ...]]):
    """Maps a CA's name to its generations, and raises `AuthorityMissing` for an absent CA.

    The error is raised on lookup, because only the caller knows whether the cluster needs that CA.
    """

    def __init__(self, folder: Path, found: Mapping[AuthorityName, tuple[Authority, ...]]) -> None:
        super().__init__(found)
        self.folder = folder

    def __missing__(self, name: AuthorityName) -> tuple[Authority, ...]:
        raise _missing(f"no {name} CA", self.folder)


def _missing(which: str, folder: Path) -> AuthorityMissing:
    return AuthorityMissing(
        f"{which} in {folder}: restore the CA directory from Git or a backup, or correct "
        "tls_ca_dir; for a new cluster only, create the CAs with `strongbox ca init`"
    )


@dataclass(frozen=True)
class Authorities:
    """All generations of each of a cluster's CAs, oldest first.

    A KRaft cluster needs no ``zookeeper`` CA.
    """

    cluster: str
    folder: Path
    generations: Mapping[AuthorityName, tuple[Authority, ...]]

    def current(self, name: AuthorityName, now: datetime.datetime) -> Authority:
        """Return the CA generation that issues host certificates. Raise if it is not valid at
        *now*.
        """
        return self.newest(name, Stage.ISSUING).valid(now)

    def expired(self, name: AuthorityName, now: datetime.datetime) -> bool:
        """Return whether the CA generation that issues host certificates has expired."""
        return now > self.newest(name, Stage.ISSUING).certificate.not_valid_after_utc

    def for_clients(self, name: AuthorityName, now: datetime.datetime) -> Authority:
        """Return the CA generation that issues certificates to applications and operators.

        In a rotation they switch to the new generation before the hosts do.
        """
        return self.newest(name, Stage.ISSUING, Stage.OFFERED).valid(now)

    def newest(self, name: AuthorityName, *stages: Stage) -> Authority:
        """Return the CA's newest generation that is at one of the given rotation stages."""
        return [item for item in self.generations[name] if item.stage in stages][-1]

    def generation(self, name: AuthorityName, number: int) -> Authority:
        return next(item for item in self.generations[name] if item.generation == number)

    def successor(self, name: AuthorityName) -> Authority | None:
        """Return the CA's next generation while it is announced or offered; otherwise None."""
        newest = self.generations[name][-1]
        return newest if newest.stage in (Stage.ANNOUNCED, Stage.OFFERED) else None

    def successors(self, name: AuthorityName) -> tuple[x509.Certificate, ...]:
        """Return the certificate of the CA's pending next generation as a tuple, empty if there is
        none.
        """
        newer = self.successor(name)
        return (newer.certificate,) if newer else ()

    def replaced(self, name: AuthorityName) -> tuple[Authority, ...]:
        """Return the CA's generations that are still trusted, though a newer one issues all
        certificates.
        """
        return tuple(item for item in self.generations[name] if item.stage is Stage.ISSUING)[:-1]

    def replacing(self, name: AuthorityName) -> bool:
        """Return whether a rotation of the CA is in progress."""
        return bool(self.successor(name) or self.replaced(name))

    def replaced_since(self, name: AuthorityName, moment: datetime.datetime) -> bool:
        """Return whether a rotation created the CA's newest generation after *moment*."""
        newest = self.generations[name][-1]
        return newest.generation > 1 and newest.certificate.not_valid_before_utc > moment

    def all(self) -> Iterator[Authority]:
        return chain.from_iterable(self.generations.values())

    def known(self) -> tuple[x509.Certificate, ...]:
        """Return the certificate of every generation of every CA, including expired and retired
        ones.
        """
        return tuple(item.certificate for item in self.all())

    def retired(self) -> tuple[x509.Certificate, ...]:
        """Return the certificates of the retired generations of every CA."""
        return tuple(item.certificate for item in self.all() if item.stage is Stage.RETIRED)

    def trusted(self, name: AuthorityName, now: datetime.datetime) -> tuple[x509.Certificate, ...]:
        """Return the CA's certificates for truststores: neither retired nor expired,
        newest first.
        """
        return tuple(
            authority.certificate
            for authority in reversed(self.generations[name])
            if authority.stage is not Stage.RETIRED
            and now <= authority.certificate.not_valid_after_utc
        )


def folder_of(authority_dir: str | Path, cluster: str) -> Path:
    return Path(authority_dir) / cluster


def load(authority_dir: str | Path, cluster: str) -> Authorities:
    """Read the certificates of a cluster's CAs from the CA directory. Needs no passphrase.

    A missing ``zookeeper`` CA is an error only once it is looked up.
    """
    folder = folder_of(authority_dir, cluster)
    by_name: dict[AuthorityName, dict[int, Authority]] = {name: {} for name in AuthorityName}
    for name, generation, stage, path in certificate_files(folder):
        certificate = _read_certificate(path, cluster, name, generation)
        if generation in by_name[name]:
            raise AuthorityError(
                f"{path} and {by_name[name][generation].path.name} are the same CA: remove the one "
                "at the earlier stage of rotation (in order: .announced.crt, .offered.crt, .crt, "
                ".retired.crt)"
            )
        key_path = key_path_of(folder, name, generation)
        key_reference = reference.read(key_path, cluster) if key_path.suffix == ".json" else None
        by_name[name][generation] = Authority(
            name, generation, certificate, key_path, stage, key_reference
        )
    if not by_name[AuthorityName.ZOOKEEPER] and any(by_name.values()):
        del by_name[AuthorityName.ZOOKEEPER]
    missing = [
        name
        for name, generations in by_name.items()
        if not any(item.stage is Stage.ISSUING for item in generations.values())
    ]
    if missing:
        which = "no CAs" if len(missing) == len(by_name) else f"no {missing[0]} CA"
        raise _missing(which, folder)
    ordered = {
        name: tuple(generations[key] for key in sorted(generations))
        for name, generations in by_name.items()
    }
    authorities = Authorities(cluster, folder, _Generations(folder, ordered))
    for name in ordered:
        for authority in (authorities.newest(name, Stage.ISSUING), authorities.successor(name)):
            if authority is not None and not authority.key_path.exists():
                raise AuthorityMissing(f"{authority.key_path} is missing: restore it from a backup")
    return authorities


def certificate_files(folder: Path) -> Iterator[tuple[AuthorityName, int, Stage, Path]]:
    """Yield the CA name, generation, stage and path of each CA certificate file in the folder.

    :raises AuthorityError: if the folder cannot be read.
    """
    try:
        paths = sorted(folder.iterdir())
    except FileNotFoundError:
        return
    except OSError as error:
        raise AuthorityError(
            f"{folder}: {error.strerror}: make this CA directory readable, or correct tls_ca_dir"
        ) from None
    for path in paths:
        match = _CERTIFICATE.fullmatch(path.name)
        if match:
            yield AuthorityName(match[1]), int(match[2]), Stage(match[3]), path


def key_path_of(folder: Path, name: AuthorityName, generation: int) -> Path:
    """Return the path of a generation's key reference if it has one, else of its key file."""
    reference_path = folder / f"{name}-g{generation}{reference.SUFFIX}"
    return (
        reference_path if reference_path.exists() else folder / f"{name}-g{generation}{_KEY_SUFFIX}"
    )


def _read_certificate(
    path: Path, cluster: str, name: AuthorityName, generation: int
) -> x509.Certificate:
    """Read a CA certificate, and check that it is self-signed and has the expected subject."""
    try:
        text = decode(path.read_bytes(), "replace")
        certificate = x509.load_pem_x509_certificate(text.encode())
        certificate.verify_directly_issued_by(certificate)
        constraints = certificate.extensions.get_extension_for_class(x509.BasicConstraints).value
        certificate.extensions.get_extension_for_class(x509.SubjectKeyIdentifier)
    except OSError as error:
        raise AuthorityError(
            f"{path}: {error.strerror}: make this file of the CA directory readable, or restore "
            "it from a backup"
        ) from None
    except (ValueError, TypeError, InvalidSignature, x509.ExtensionNotFound):
        raise AuthorityError(
            f"{path} is damaged or is not a CA certificate: restore it from a backup"
        ) from None
    expected_subject = authority_subject(cluster, name, generation)
    if certificate.subject != expected_subject or not constraints.ca:
        raise AuthorityError(
            f"{path} is the certificate of {certificate.subject.rfc4514_string()}, not of the CA "
            f"{expected_subject.rfc4514_string()}: restore the right one from a backup"
        )
    return certificate


class Keyring:
    """Opens CA private keys on first use, and caches them in memory.

    Decrypting a key takes one to two seconds, by scrypt's design. Safe for threads and greenlets:
    other callers wait while one opens a key.
    """

    def __init__(
        self, passphrase: Callable[[], Passphrase], settings: TlsSettings | None = None
    ) -> None:
        self.service = settings.ca_key_service if settings else None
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
    def of(cls, settings: TlsSettings) -> Keyring:
        return cls(lambda: read(settings.passphrase_source), settings)

    def passphrase(self) -> Passphrase:
        """Return the CA passphrase, reading it on first use.

        :raises SecretError: if it cannot be read.
        """
        with self._lock:
            self._passphrase = self._passphrase or self._read()
            return self._passphrase

    def key(self, authority: Authority) -> PrivateKey:
        """Return the CA's private key, opened on first use and checked against the CA's
        certificate.
        """
        path = authority.key_path
        with self._lock:
            if path not in self._keys:
                try:
                    self._keys[path], self._labels[path] = self._open(authority)
                except (WrongPassphrase, KeyServiceError) as error:
                    self._keys[path] = error
            key = self._keys[path]
            if isinstance(key, OperatorError):
                raise type(key)(str(key))
            if keys.spki_sha256(key) != keys.spki_sha256(authority.certificate):
                raise AuthorityError(
                    f"{path} is not the key of its certificate {authority.path.name}: restore both "
                    "from the same backup"
                )
            return key

    def _open(self, authority: Authority) -> tuple[PrivateKey, str]:
        path = authority.key_path
        if authority.reference:
            key = authority.reference.open(self.services, authority.certificate.public_key())
            return key, key_label(path.parent.name, authority.name, authority.generation)
        if not self._accepts_files:
            raise KeyFileRefusedError(
                f"{path} is a key file, but tls_ca_key_service is set: if you are moving this CA "
                "to the key service, set tls_ca_old_key_files = True until it is retired. If the "
                "move is complete, find out who changed the CA directory"
            )
        return open_labelled(path, self.passphrase())

    def label(self, authority: Authority) -> str:
        """Open the CA's key and return its `key_label`, which is empty for keys that predate
        manifests.
        """
        self.key(authority)
        return self._labels.get(authority.key_path, "")

    def issue(
        self,
        spec: LeafSpec,
        authority: Authority,
        lifetime: datetime.timedelta,
        now: datetime.datetime,
    ) -> Leaf:
        """Issue a leaf certificate with a new key from *authority*, which must be the CA that
        *spec* names.
        """
        if authority.name is not spec.authority:
            raise LeafError(
                f"a certificate of {spec.authority} was requested from the CA {authority.name}: "
                "this is a bug in strongbox, please report it"
            )
        issuer = authority.valid(now).certificate
        return issue(spec, issuer, self.key(authority), lifetime, now)


def can_open_keys(settings: TlsSettings) -> bool:
    """Return whether a key service is declared or the passphrase is available. Contacts nothing."""
    return bool(settings.ca_key_services) or is_available(settings.passphrase_source)


def key_label(cluster: str, name: AuthorityName, generation: int) -> str:
    """Return the line that ties a key to its cluster, CA and generation.

    From data format 5 on, this line is encrypted together with the key, ahead of its PEM.
    """
    return f"{_LABEL}{cluster} {name} g{generation}"


def open_key(path: Path, passphrase: Passphrase) -> PrivateKey:
    return open_labelled(path, passphrase)[0]


def open_labelled(path: Path, passphrase: Passphrase) -> tuple[PrivateKey, str]:
    """Decrypt a CA key, and return it with its `key_label`, which is empty if it has none."""
    try:
        data = path.read_bytes()
    except FileNotFoundError:
        raise AuthorityMissing(f"{path} is missing: restore it from a backup") from None
    except OSError as error:
        raise AuthorityError(
            f"{path}: {error.strerror}: make this file of the CA directory readable, or restore "
            "it from a backup"
        ) from None
    try:
        if not data.startswith(b"age-encryption.org/"):
            data = trim(decode(data)).encode()
        pem = _decrypt(data, passphrase)
        line = pem.partition(b"\n")[0].decode(errors="replace").strip()
        return keys.from_pem(pem), line if line.startswith(_LABEL) else ""
    except pyrage.DecryptError as error:
        # Only this text distinguishes a wrong passphrase from age's other errors.
        if str(error) == "Decryption failed":
            raise WrongPassphrase(
                f"the passphrase does not decrypt {path}: supply the passphrase of this cluster's "
                "CA keys (see `strongbox help certificates`)"
            ) from None
        if _TOO_SLOW in str(error):
            raise AuthorityError(
                f"{path} was encrypted on a machine much faster than this one is now, so age "
                "refuses its scrypt work factor: run this again when this machine is less busy"
            ) from None
        raise AuthorityError(f"{path} is damaged: restore it from a backup") from None
    except ValueError:
        raise AuthorityError(f"{path} holds no usable key: restore it from a backup") from None


def _decrypt(data: bytes, passphrase: Passphrase) -> bytes:
    """Decrypt age data, trying each variant of the passphrase in turn."""
    *others, last = passphrase.readings
    for variant in others:
        with suppress(pyrage.DecryptError):
            return _decrypt_with(data, variant)
    return _decrypt_with(data, last)


def _decrypt_with(data: bytes, words: str) -> bytes:
    """Decrypt age data with a passphrase, retrying while age rejects the scrypt work factor.

    age benchmarks the machine and refuses work that would take too long. A briefly busy machine
    measures as slow.
    """
    for attempts_left in reversed(range(_ATTEMPTS)):
        try:
            return bytes(pyrage.passphrase.decrypt(data, words))
        except pyrage.DecryptError as error:
            if _TOO_SLOW not in str(error) or not attempts_left:
                raise
        time.sleep(1)
    raise AssertionError("no attempt was made to decrypt the CA key: this is a bug in strongbox")
