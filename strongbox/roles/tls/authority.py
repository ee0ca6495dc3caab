"""The cluster's certificate authorities, kept on the operator's machine.

``<folder>/<authority>-g<generation>.crt`` is the certificate in PEM, and ``….key.age`` its
PKCS#8 key, encrypted to a passphrase with age (scrypt), in ASCII armour. Both may be committed.
A key in an HSM or key service has ``….key.json`` instead: see `key_services.reference`.
Certificates are read without the passphrase; a key is opened only when something is issued.
Nothing here is authenticated by loading it: see `manifest`.

A generation that replaces another goes through stages, and the certificate's file name says which
(`Stage`). The name only ever follows what was seen on the hosts, so one that is behind, as after a
restore, catches up in the next run of ``deploys/rotate_certs.py``. Only what hosts no longer trust
is not taken for in use again: such a folder is refused.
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

from strongbox.roles.common.errors import OperatorError
from strongbox.roles.common.text import decode, trim
from strongbox.roles.tls import keys
from strongbox.roles.tls.key_services import reference
from strongbox.roles.tls.key_services.reference import KeyReference
from strongbox.roles.tls.key_services.service import KeyServiceError
from strongbox.roles.tls.keys import PrivateKey
from strongbox.roles.tls.leaf import (
    AuthorityName,
    Leaf,
    LeafError,
    LeafSpec,
    authority_subject,
    issue,
)
from strongbox.roles.tls.passphrase import Passphrase, is_available, read
from strongbox.roles.tls.settings import TlsSettings

_KEY_SUFFIX = ".key.age"
_LABEL = "strongbox CA key with manifest: "
_TOO_SLOW, _ATTEMPTS = "Excessive work", 20


class Stage(Enum):
    """How far a generation has come; the value is what its certificate's file name ends in."""

    #: Hosts are being taught to trust it. It issues nothing.
    ANNOUNCED = ".announced.crt"
    #: Every host trusts it, so clients get certificates of it; servers not yet, as there are
    #: clients that do not trust it.
    OFFERED = ".offered.crt"
    #: It issues everything, if it is the newest of that stage.
    ISSUING = ".crt"
    #: No certificate of it is in use: nobody trusts it any more. Kept to know its certificates by.
    RETIRED = ".retired.crt"


_CERTIFICATE = re.compile(
    r"(cluster|zookeeper|clients)-g([1-9][0-9]*)"
    f"({'|'.join(re.escape(stage.value) for stage in Stage)})"
)


class AuthorityError(OperatorError):
    """An authority that cannot be used; the message is one line with what to do."""


class AuthorityMissing(AuthorityError):
    """A certificate or key file is not there."""


class WrongPassphrase(AuthorityError):
    """The passphrase does not open the key."""


class KeyFileRefusedError(AuthorityError):
    """A CA's key is a file, though the settings allow only key services."""


class AlreadyThere(AuthorityError):
    """Nothing to make: authorities are never overwritten."""


#: Its former kinds, for deploys that import them.
AuthorityDamaged = AuthorityExpired = AuthorityNotYetValid = KeyDoesNotMatch = AuthorityError


@dataclass(frozen=True)
class Authority:
    name: AuthorityName
    generation: int
    certificate: x509.Certificate
    key_path: Path
    stage: Stage = Stage.ISSUING
    reference: KeyReference | None = None

    @property
    def id(self) -> str:
        """As in ``cluster-g2``."""
        return f"{self.name}-g{self.generation}"

    @property
    def path(self) -> Path:
        """Of its certificate."""
        return self.key_path.with_name(f"{self.name}-g{self.generation}{self.stage.value}")

    def valid(self, now: datetime.datetime) -> Authority:
        """This one, when it can issue."""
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
    """By authority. Only whoever needs one that is not there knows that it should be."""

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
    """All generations of the authorities of a cluster, oldest first.

    One with controllers needs none for ZooKeeper.
    """

    cluster: str
    folder: Path
    generations: Mapping[AuthorityName, tuple[Authority, ...]]

    def current(self, name: AuthorityName, now: datetime.datetime) -> Authority:
        """The generation that issues to hosts."""
        return self.newest(name, Stage.ISSUING).valid(now)

    def expired(self, name: AuthorityName, now: datetime.datetime) -> bool:
        """Whether the generation that issues to hosts has ended."""
        return now > self.newest(name, Stage.ISSUING).certificate.not_valid_after_utc

    def for_clients(self, name: AuthorityName, now: datetime.datetime) -> Authority:
        """The generation that issues to applications and operators: they change first."""
        return self.newest(name, Stage.ISSUING, Stage.OFFERED).valid(now)

    def newest(self, name: AuthorityName, *stages: Stage) -> Authority:
        """The last generation that is at one of these stages."""
        return [item for item in self.generations[name] if item.stage in stages][-1]

    def generation(self, name: AuthorityName, number: int) -> Authority:
        return next(item for item in self.generations[name] if item.generation == number)

    def successor(self, name: AuthorityName) -> Authority | None:
        """The generation that is to replace the current one, while it does not issue to hosts."""
        newest = self.generations[name][-1]
        return newest if newest.stage in (Stage.ANNOUNCED, Stage.OFFERED) else None

    def successors(self, name: AuthorityName) -> tuple[x509.Certificate, ...]:
        """As `successor`, to be known by."""
        newer = self.successor(name)
        return (newer.certificate,) if newer else ()

    def replaced(self, name: AuthorityName) -> tuple[Authority, ...]:
        """Generations that are trusted still, though a newer one issues everything."""
        return tuple(item for item in self.generations[name] if item.stage is Stage.ISSUING)[:-1]

    def replacing(self, name: AuthorityName) -> bool:
        """Whether one generation is taking the place of another."""
        return bool(self.successor(name) or self.replaced(name))

    def replaced_since(self, name: AuthorityName, moment: datetime.datetime) -> bool:
        """Whether the newest generation took the place of another after that moment."""
        newest = self.generations[name][-1]
        return newest.generation > 1 and newest.certificate.not_valid_before_utc > moment

    def all(self) -> Iterator[Authority]:
        return chain.from_iterable(self.generations.values())

    def known(self) -> tuple[x509.Certificate, ...]:
        """Every generation of all three, expired and retired ones too."""
        return tuple(item.certificate for item in self.all())

    def retired(self) -> tuple[x509.Certificate, ...]:
        """Generations that nobody trusts any more, of all three."""
        return tuple(item.certificate for item in self.all() if item.stage is Stage.RETIRED)

    def trusted(self, name: AuthorityName, now: datetime.datetime) -> tuple[x509.Certificate, ...]:
        """What truststores hold: every generation that is in use or will be and has not expired,
        newest first."""
        return tuple(
            authority.certificate
            for authority in reversed(self.generations[name])
            if authority.stage is not Stage.RETIRED
            and now <= authority.certificate.not_valid_after_utc
        )


def folder_of(authority_dir: str | Path, cluster: str) -> Path:
    return Path(authority_dir) / cluster


def load(authority_dir: str | Path, cluster: str) -> Authorities:
    """Reads the certificates; needs no passphrase.

    That of ZooKeeper may be missing altogether, until somebody needs it.
    """
    folder = folder_of(authority_dir, cluster)
    found: dict[AuthorityName, dict[int, Authority]] = {name: {} for name in AuthorityName}
    for name, generation, stage, path in certificate_files(folder):
        certificate = _read_certificate(path, cluster, name, generation)
        if generation in found[name]:
            raise AuthorityError(
                f"{path} and {found[name][generation].path.name} are the same CA: remove the one "
                "at the earlier stage of rotation (in order: .announced.crt, .offered.crt, .crt, "
                ".retired.crt)"
            )
        key_path = key_path_of(folder, name, generation)
        held = reference.read(key_path, cluster) if key_path.suffix == ".json" else None
        found[name][generation] = Authority(name, generation, certificate, key_path, stage, held)
    if not found[AuthorityName.ZOOKEEPER] and any(found.values()):
        del found[AuthorityName.ZOOKEEPER]
    missing = [
        name
        for name, items in found.items()
        if not any(item.stage is Stage.ISSUING for item in items.values())
    ]
    if missing:
        which = "no CAs" if len(missing) == len(found) else f"no {missing[0]} CA"
        raise _missing(which, folder)
    ordered = {name: tuple(items[key] for key in sorted(items)) for name, items in found.items()}
    authorities = Authorities(cluster, folder, _Generations(folder, ordered))
    for name in ordered:
        for authority in (authorities.newest(name, Stage.ISSUING), authorities.successor(name)):
            if authority is not None and not authority.key_path.exists():
                raise AuthorityMissing(f"{authority.key_path} is missing: restore it from a backup")
    return authorities


def certificate_files(folder: Path) -> Iterator[tuple[AuthorityName, int, Stage, Path]]:
    """:raises AuthorityError: when the folder cannot be read."""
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
    held = folder / f"{name}-g{generation}{reference.SUFFIX}"
    return held if held.exists() else folder / f"{name}-g{generation}{_KEY_SUFFIX}"


def _read_certificate(
    path: Path, cluster: str, name: AuthorityName, generation: int
) -> x509.Certificate:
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
    wanted = authority_subject(cluster, name, generation)
    if certificate.subject != wanted or not constraints.ca:
        raise AuthorityError(
            f"{path} is the certificate of {certificate.subject.rfc4514_string()}, not of the CA "
            f"{wanted.rfc4514_string()}: restore the right one from a backup"
        )
    return certificate


class Keyring:
    """Opens the authorities' keys on first use and keeps them for this process.

    Opening takes one to two seconds, as scrypt is meant to. Safe for threads and greenlets: the
    others wait while one opens a key.
    """

    def __init__(
        self, passphrase: Callable[[], Passphrase], settings: TlsSettings | None = None
    ) -> None:
        self.service = settings.ca_key_service if settings else None
        self.services = settings.ca_key_services if settings else ()
        # Otherwise whoever knows a former passphrase could add a CA, and have it proven.
        self._accepts_files = not (settings and self.service) or settings.ca_old_key_files
        self._read = passphrase
        self._lock = RLock()
        self._passphrase: Passphrase | None = None
        # Or why one cannot be opened: every host of a run asks, and to find out takes seconds.
        self._keys: dict[Path, PrivateKey | OperatorError] = {}
        self._labels: dict[Path, str] = {}

    @classmethod
    def of(cls, settings: TlsSettings) -> Keyring:
        return cls(lambda: read(settings.passphrase_source), settings)

    def passphrase(self) -> Passphrase:
        """:raises SecretError: when it cannot be read."""
        with self._lock:
            self._passphrase = self._passphrase or self._read()
            return self._passphrase

    def key(self, authority: Authority) -> PrivateKey:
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
        """Return the key's `key_label`; empty if the key is older than manifests."""
        self.key(authority)
        return self._labels.get(authority.key_path, "")

    def issue(
        self,
        spec: LeafSpec,
        authority: Authority,
        lifetime: datetime.timedelta,
        now: datetime.datetime,
    ) -> Leaf:
        """A new leaf from *authority*, which must be the one that *spec* names."""
        if authority.name is not spec.authority:
            raise LeafError(
                f"a certificate of {spec.authority} was requested from the CA {authority.name}: "
                "this is a bug in strongbox, please report it"
            )
        issuer = authority.valid(now).certificate
        return issue(spec, issuer, self.key(authority), lifetime, now)


def can_open_keys(settings: TlsSettings) -> bool:
    """Whether a key service or the passphrase is there to be asked. Contacts nothing."""
    return bool(settings.ca_key_services) or is_available(settings.passphrase_source)


def key_label(cluster: str, name: AuthorityName, generation: int) -> str:
    """Return the line that is encrypted with a CA key, before its PEM, from data format 5 on."""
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
        # age tells them apart only by this text.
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
    *others, last = passphrase.readings
    for reading in others:
        with suppress(pyrage.DecryptError):
            return _decrypt_with(data, reading)
    return _decrypt_with(data, last)


def _decrypt_with(data: bytes, words: str) -> bytes:
    """age first measures how fast this machine is, and refuses what would take long. One that is
    busy for a moment is measured as slow."""
    for left in reversed(range(_ATTEMPTS)):
        try:
            return bytes(pyrage.passphrase.decrypt(data, words))
        except pyrage.DecryptError as error:
            if _TOO_SLOW not in str(error) or not left:
                raise
        time.sleep(1)
    raise AssertionError("no attempt was made to decrypt the CA key: this is a bug in strongbox")
