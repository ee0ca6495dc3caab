"""The entries of the cryptographic inventory: keys, certificates and protocols. Pure.

Each role lists its own in its ``crypto_assets.py``. An entry never holds key material, or anything
against which a guess of a secret could be tested.
"""

from __future__ import annotations

import datetime
import hashlib
from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass
from enum import StrEnum

from pyinfra.api.exceptions import PyinfraError

from strongbox.compliance.check_types import InspectionError
from strongbox.operator_io.errors import OperatorError


class KeyKind(StrEnum):
    """The kinds of key that can have a cryptoperiod, as ``evidence_cryptoperiod_days`` has them."""

    MACHINE = "machine"
    RECOVERY = "recovery"
    VOLUME = "volume"
    WRAPPING = "wrapping"
    EBS = "ebs"
    MESSAGE = "message"
    SIGNING = "signing"
    CERTIFICATE = "certificate"
    CA = "ca"
    PASSWORD = "password"  # noqa: S105
    SSH = "ssh"

    @property
    def needs_cryptoperiod(self) -> bool:
        """Whether a policy is incomplete without this kind. The others authenticate a login."""
        return self not in (KeyKind.PASSWORD, KeyKind.SSH)


class KeyExchange(StrEnum):
    """Whether a port accepts key exchange groups that combine ECDH with ML-KEM."""

    CLASSICAL = "classical"
    OFFERS_HYBRID = "offers hybrid"
    HYBRID_ONLY = "hybrid only"


@dataclass(frozen=True)
class Algorithm:
    """A cryptographic algorithm in the inventory.

    :param primitive: as CycloneDX names it, such as ``signature`` or ``block-cipher``.
    """

    name: str
    primitive: str

    @property
    def is_classical_public_key(self) -> bool:
        return self.primitive in ("signature", "key-agree", "pke")


AES_256 = Algorithm("AES-256", "block-cipher")
AES_256_GCM = Algorithm("AES-256-GCM", "ae")
AES_256_XTS = Algorithm("AES-256-XTS", "block-cipher")


@dataclass(frozen=True, kw_only=True)
class Asset:
    """An entry of the cryptographic inventory: a key, certificate or protocol.

    :param id: the same in every report, for as long as it is the same asset.
    :param place: where it is stored or used; without the host's name, so that rows can be merged.
    :param is_on_host: False for an asset on the operator's machine, in a key service or with
        applications.
    :param is_observed: it was read from a host, a key service or a file, and not only declared.
    """

    id: str
    name: str
    purpose: str
    place: str
    is_on_host: bool = True
    is_observed: bool = True


@dataclass(frozen=True, kw_only=True)
class KeyAsset(Asset):
    """A key or password in the cryptographic inventory.

    :param holders: who can use it without another key of the inventory, as far as that is known.
    :param material: its CycloneDX type: ``secret-key``, ``private-key``, ``password``, …
    :param kind: selects its maximum age; None for a key without one, such as a key that only
        decrypts.
    :param created: the day (UTC) on which the key material was created, if that was recorded.
    :param date_error: why the key service gave no creation date. Such a key keeps its id when it is
        rotated, so neither a declared date nor an earlier report can establish its age.
    :param date_file: the file from which *created* was read, if that file is unsigned and could be
        edited.
    :param rotation: the command or instructions for replacing the key.
    :param keeps_id: it has the same id after a rotation, as a password does, from which no id may
        be derived. Earlier reports then say nothing about its age.
    """

    algorithm: Algorithm
    protection: str
    holders: tuple[str, ...] = ()
    bits: int = 0
    material: str = "secret-key"
    kind: KeyKind | None = None
    created: datetime.date | None = None
    date_error: str = ""
    date_file: str = ""
    rotation: str = ""
    keeps_id: bool = False

    @property
    def is_creation_date_forgeable(self) -> bool:
        """Whether editing a setting or an unsigned file could make the key look newer than it is.

        Only earlier compliance reports that list the key can expose such an edit.
        """
        is_unsigned = self.created is None or bool(self.date_file)
        return is_unsigned and not (self.date_error or self.keeps_id)


@dataclass(frozen=True, kw_only=True)
class CertificateAsset(KeyAsset):
    """An X.509 certificate with its key pair."""

    subject: str
    issuer: str
    not_before: datetime.datetime
    not_after: datetime.datetime
    signature: Algorithm


@dataclass(frozen=True, kw_only=True)
class ProtocolAsset(Asset):
    """One version of a protocol on one port.

    :param family: ``tls``, ``ssh``, ``other`` or ``unknown``, as in CycloneDX.
    :param key_exchange: of the whole port; None if it is not known.
    """

    family: str
    version: str = ""
    suites: tuple[str, ...] = ()
    groups: tuple[Algorithm, ...] = ()
    key_exchange: KeyExchange | None = None


@dataclass(frozen=True)
class ProtectedData:
    """A kind of data, with the keys that protect it and those who have access to it.

    :param keys: the `Asset.name` of each key; none if the data has no encryption of its own.
    :param access: names or descriptions, by their relation to the data, such as ``readers``.
    :param encryption: how it is encrypted, in a few words.
    :param topics: the names of its topics, of which *name* may omit some.
    """

    name: str
    keys: tuple[str, ...]
    access: Mapping[str, tuple[str, ...]]
    encryption: str = ""
    topics: tuple[str, ...] = ()


@dataclass(frozen=True)
class AssetListing:
    """Entries of the cryptographic inventory, with the gaps in it.

    :param gaps: one line for each thing that could not be listed.
    :param data: what the keys protect.
    """

    assets: tuple[Asset, ...] = ()
    gaps: tuple[str, ...] = ()
    data: tuple[ProtectedData, ...] = ()

    def __add__(self, other: AssetListing) -> AssetListing:
        return AssetListing(
            (*self.assets, *other.assets), (*self.gaps, *other.gaps), (*self.data, *other.data)
        )


def collect_assets(source: Callable[[], Iterable[Asset]]) -> AssetListing:
    """Collect the keys, certificates and protocols that *source* yields.

    If it raises an error, return those yielded so far, with the error as a note that the list is
    incomplete.
    """
    assets: list[Asset] = []
    try:
        for asset in source():
            assets.append(asset)
    except (InspectionError, OperatorError, PyinfraError) as error:
        return AssetListing(tuple(assets), (str(error),))
    except Exception as error:  # unexpected output of a host must not end the verification
        gap = f"some keys could not be listed ({type(error).__name__}: {error})"
        return AssetListing(tuple(assets), (gap[:300],))
    return AssetListing(tuple(assets))


def chain_asset_generators(*sources: Iterable[Asset]) -> Iterator[Asset]:
    """Chain generators so that one that fails does not hide the keys of the others.

    :raises InspectionError: at the end, with the reasons of all that failed.
    """
    reasons = []
    for source in sources:
        try:
            yield from source
        except InspectionError as error:
            reasons.append(str(error))
    if reasons:
        raise InspectionError("; ".join(reasons))


def make_asset_id(kind: str, identity: str) -> str:
    """Return a key's inventory ID, such as ``volume-3f2a…``: its kind and a hash of the non-secret
    text that identifies it.
    """
    return f"{kind}-{hashlib.sha256(identity.encode()).hexdigest()[:16]}"
