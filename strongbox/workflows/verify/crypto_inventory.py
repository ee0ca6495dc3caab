"""The cryptographic inventory of a cluster, as the report shows and stores it. Pure."""

from __future__ import annotations

import datetime
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import asdict, dataclass, field, fields, replace
from typing import Any, NamedTuple

from strongbox.compliance.crypto_assets import (
    Algorithm,
    Asset,
    AssetListing,
    CertificateAsset,
    KeyAsset,
    KeyExchange,
    ProtectedData,
    ProtocolAsset,
)
from strongbox.compliance.cryptoperiods import DATES_SETTING, Cryptoperiods
from strongbox.operator_io.text import abbreviate, count_with_noun
from strongbox.workflows.verify.key_age import FirstListed

# As stored in report.json.
_TYPE_NAMES = {KeyAsset: "key", CertificateAsset: "certificate", ProtocolAsset: "protocol"}


class InventoryEntry(NamedTuple):
    """A cryptographic asset and its host.

    :param host: empty for an asset that is not on a host.
    """

    asset: Asset
    host: str

    @property
    def location(self) -> str:
        return f"{self.host}: {self.asset.place}" if self.host else self.asset.place


class KeyRow(NamedTuple):
    """A key or certificate in one of the report's tables."""

    name: str
    purpose: str
    place: str
    algorithm: str
    protection: str
    age: str
    date_error: str
    ends: str
    is_overdue: bool
    source: str


class ProtocolRow(NamedTuple):
    """A row in the report's table of protocols."""

    name: str
    purpose: str
    place: str
    suites: tuple[str, ...]
    groups: tuple[str, ...]
    key_exchange: str
    source: str


@dataclass(frozen=True)
class CryptoInventory:
    """The keys, certificates and protocols of a cluster on one day.

    :param gaps: each reason why assets could not be listed, with the affected hosts.
    :param first_listed: the day on which a report first listed each key. Keys that are gone stay in
        it, so that a key that returns does not count as new.
    :param data: each kind of data, with its keys and who has access.
    """

    today: datetime.date = datetime.date.min
    entries: Sequence[InventoryEntry] = ()
    gaps: Mapping[str, Sequence[str]] = field(default_factory=dict)
    periods: Cryptoperiods = field(default_factory=Cryptoperiods)
    first_listed: FirstListed = field(default_factory=dict)
    data: Sequence[ProtectedData] = ()

    @staticmethod
    def from_listings(
        listings: Mapping[str, AssetListing],
        periods: Cryptoperiods,
        first_listed: FirstListed,
        today: datetime.date,
        clean: Callable[[str], str],
    ) -> CryptoInventory:
        """Merge the hosts' asset listings into one inventory.

        :param listings: by host name.
        :param clean: escapes text that came from a host.
        """
        entries: dict[InventoryEntry, None] = {}
        gaps: dict[str, list[str]] = {}
        for host, listing in sorted(listings.items()):
            for asset in listing.assets:
                entries[
                    InventoryEntry(_escape_strings(asset, clean), host if asset.is_on_host else "")
                ] = None
            for gap in dict.fromkeys(listing.gaps):
                gaps.setdefault(clean(gap), []).append(host)
        undated = {
            key.id: today
            for key, _ in entries
            if isinstance(key, KeyAsset) and key.kind and key.is_creation_date_forgeable
        }
        data = _merge_data((item for it in listings.values() for item in it.data), clean)
        return CryptoInventory(today, [*entries], gaps, periods, {**undated, **first_listed}, data)

    @property
    def ignored_key_date_warnings(self) -> list[str]:
        """A warning for each key creation date in the settings that is ignored: it matches no key,
        or the key's date is recorded or must come from its key service.

        Empty if some keys could not be listed, as the date might belong to one of them.
        """
        if self.gaps:
            return []
        lines = []
        for key_id in self.periods.dates:
            keys = [
                asset
                for asset, _ in self.entries
                if isinstance(asset, KeyAsset) and asset.id == key_id
            ]
            if not keys:
                problem = "matches no key: correct the ID, or remove the entry"
            elif all(key.created for key in keys):
                problem = "has a recorded date: remove the entry"
            elif all(key.created or key.date_error for key in keys):
                problem = "takes its date from its key service: remove the entry"
            else:
                continue
            lines.append(f"{DATES_SETTING}: {key_id} {problem}")
        return lines

    @property
    def key_rows(self) -> dict[KeyRow, list[str]]:
        """The rows of the keys and certificates, each with the hosts that hold it."""
        return _group_hosts_by_row(
            (self._build_key_row(asset), host)
            for asset, host in self.entries
            if isinstance(asset, KeyAsset)
        )

    def _build_key_row(self, key: KeyAsset) -> KeyRow:
        last_day = self.periods.last_valid_day(key)
        deadlines = [f"cryptoperiod until {last_day}"] if last_day else []
        algorithm = key.algorithm.name
        if isinstance(key, CertificateAsset):
            deadlines.append(f"expires {key.not_after:%Y-%m-%d}")
            algorithm += f", signed with {key.signature.name}"
        elif key.bits:
            algorithm += f", {key.bits}-bit key"
        return KeyRow(
            name=key.name,
            purpose=key.purpose,
            place=key.place,
            algorithm=algorithm,
            protection=key.protection,
            age=self._format_key_age(key),
            date_error=self._explain_unknown_age(key),
            ends=", ".join(deadlines),
            is_overdue=bool(last_day and last_day < self.today),
            source=_label_observed_or_declared(key),
        )

    def _format_key_age(self, key: KeyAsset) -> str:
        if created := self.periods.creation_date(key):
            days = (self.today - created).days
            age = count_with_noun(days, "day") if days >= 0 else "in the future"
            return f"{age} ({created}{'' if key.created else ', declared'})"
        listed = self.first_listed.get(key.id, self.today)
        return f"unknown, in reports since {listed}" if listed < self.today else "unknown"

    def _explain_unknown_age(self, key: KeyAsset) -> str:
        if not key.kind or self.periods.creation_date(key):
            return ""
        return key.date_error or f"{DATES_SETTING} has no date for it"

    @property
    def protocol_rows(self) -> dict[ProtocolRow, list[str]]:
        return _group_hosts_by_row(
            (
                ProtocolRow(
                    name=asset.name,
                    purpose=asset.purpose,
                    place=asset.place,
                    suites=asset.suites,
                    groups=tuple(group.name for group in asset.groups),
                    key_exchange=asset.key_exchange or "unknown",
                    source=_label_observed_or_declared(asset),
                ),
                host,
            )
            for asset, host in self.entries
            if isinstance(asset, ProtocolAsset)
        )

    @property
    def quantum_vulnerable_assets(self) -> dict[str, str]:
        """The assets that rely on classical (not post-quantum) public-key cryptography, by use."""
        by_use: dict[str, dict[str, None]] = {}

        def add(use: str, what: str) -> None:
            by_use.setdefault(use, {})[what] = None

        for asset, _ in self.entries:
            if isinstance(asset, ProtocolAsset):
                what = "SSH" if asset.family == "ssh" else asset.place
                if asset.key_exchange is KeyExchange.CLASSICAL:
                    add("Key exchange", what)
                elif asset.key_exchange is KeyExchange.OFFERS_HYBRID:
                    add("Key exchange, if the client does not choose hybrid", what)
                elif asset.key_exchange is None:
                    add("Key exchange, not known to be hybrid", what)
            elif isinstance(asset, KeyAsset) and asset.algorithm.is_classical_public_key:
                if asset.algorithm.primitive != "signature":
                    add(f"Key wrapping with {asset.algorithm.name}", asset.name)
                else:
                    is_certificate = isinstance(asset, CertificateAsset)
                    add("Signatures", "X.509 certificates" if is_certificate else asset.name)
        return {use: abbreviate([*names], 12) for use, names in sorted(by_use.items())}

    def as_data(self) -> dict[str, object]:
        return {
            "complete": not self.gaps,
            "gaps": [{"reason": gap, "hosts": hosts} for gap, hosts in self.gaps.items()],
            "cryptoperiod_days": self.periods.days,
            "data": [*map(asdict, self.data)],
            "assets": [self._serialize_entry(entry) for entry in self.entries],
            "first_listed": {key: str(day) for key, day in sorted(self.first_listed.items())},
        }

    def _serialize_entry(self, entry: InventoryEntry) -> dict[str, object]:
        asset = entry.asset
        data = {"type": _TYPE_NAMES[type(asset)], "host": entry.host, **asdict(asset)}
        del data["is_on_host"]
        data.pop("date_file", None)
        data.pop("keeps_id", None)
        data["observed"] = data.pop("is_observed")
        if isinstance(asset, KeyAsset):
            data["declared_date"] = None if asset.created else self.periods.creation_date(asset)
            data["cryptoperiod_until"] = self.periods.last_valid_day(asset)
        return {
            name: value.isoformat() if isinstance(value, datetime.date) else value
            for name, value in data.items()
        }


def _merge_data(items: Iterable[ProtectedData], clean: Callable[[str], str]) -> list[ProtectedData]:
    """Return one entry for each kind of data that several hosts list, with escaped text."""

    def unite(*parts: Iterable[str]) -> tuple[str, ...]:
        return (*dict.fromkeys(text for part in parts for text in part),)

    merged: dict[str, ProtectedData] = {}
    for item in items:
        before = merged.get(item.name, ProtectedData("", (), {}))
        access = {
            relation: unite(before.access.get(relation, ()), map(clean, names))
            for relation, names in item.access.items()
        }
        merged[item.name] = ProtectedData(
            name=clean(item.name),
            keys=unite(before.keys, map(clean, item.keys)),
            access={**before.access, **access},
            encryption=clean(item.encryption),
            topics=unite(before.topics, map(clean, item.topics)),
        )
    return [*merged.values()]


def _label_observed_or_declared(asset: Asset) -> str:
    return "observed" if asset.is_observed else "declared"


def _group_hosts_by_row[T](rows: Iterable[tuple[T, str]]) -> dict[T, list[str]]:
    hosts: dict[T, list[str]] = {}
    for row, host in rows:
        names = hosts.setdefault(row, [])
        if host and host not in names:
            names.append(host)
    return hosts


def _escape_strings(value: Any, clean: Callable[[str], str]) -> Any:
    """Return a copy of a key, certificate or protocol entry with the escaping function *clean*
    applied to all its strings.
    """
    if isinstance(value, Asset | Algorithm):
        changes = {it.name: _escape_strings(getattr(value, it.name), clean) for it in fields(value)}
        return replace(value, **changes)
    if isinstance(value, tuple):
        return tuple(_escape_strings(item, clean) for item in value)
    return clean(value) if type(value) is str else value
