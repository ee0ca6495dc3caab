"""The check that no key is older than its cryptoperiod. Pure."""

from __future__ import annotations

import datetime
from collections.abc import Iterable, Mapping

from strongbox.compliance.check_types import CheckResult, PassEvidence
from strongbox.compliance.crypto_assets import Asset, AssetListing, KeyAsset, KeyKind
from strongbox.compliance.cryptoperiods import DATES_SETTING, SETTING, Cryptoperiods, is_in_future
from strongbox.operator_io.text import count_with_noun

#: For each key with `KeyAsset.is_creation_date_forgeable`, by its id: the day of the first report
#: that listed it.
FirstListed = Mapping[str, datetime.date]


def check_key_ages(
    listing: AssetListing, periods: Cryptoperiods, first_listed: FirstListed, today: datetime.date
) -> CheckResult:
    """Check that no key is older than its cryptoperiod.

    A key of unknown age never passes. It fails once reports have listed it for longer than its
    cryptoperiod.
    """
    keys = [asset for asset in listing.assets if isinstance(asset, KeyAsset) and asset.kind]
    findings, unknown = [], [*listing.gaps]
    ages: dict[str, list[int]] = {}
    for key in filter(periods.max_age_days, keys):
        created = periods.creation_date(key)
        listed = first_listed.get(key.id) if key.is_creation_date_forgeable else None
        if problem := _describe_age_problem(key, created, listed, periods.max_age_days(key), today):
            findings.append(f"{key.name} {problem}")
        elif key.date_error:
            unknown.append(f"{key.name} is of unknown age: {key.date_error}")
        elif created is None:
            unknown.append(
                f"{key.name} is of unknown age: declare the date of {key.id} in {DATES_SETTING}, "
                f"or rotate it: {key.rotation}"
            )
        else:
            label = f"{key.kind}" if key.created else f"{key.kind} (declared date)"
            ages.setdefault(label, []).append(max((today - created).days, 0))
    summary = "; ".join(
        f"{label}: {count_with_noun(len(days), 'key')}, at most "
        f"{count_with_noun(max(days), 'day')} old"
        for label, days in ages.items()
    )
    unlimited = dict.fromkeys(
        str(key.kind)
        for key in keys
        if KeyKind(str(key.kind)).needs_cryptoperiod and not periods.max_age_days(key)
    )
    exemptions = [f"{SETTING} has no {kind!r}" for kind in unlimited]
    return CheckResult(
        findings, PassEvidence(sum(map(len, ages.values())), summary), unknown, exemptions
    )


def _describe_age_problem(
    key: KeyAsset,
    created: datetime.date | None,
    listed: datetime.date | None,
    limit: int,
    today: datetime.date,
) -> str:
    """Return why a key is too old or its date is implausible; empty if neither is so."""
    exceeded = f"and its cryptoperiod is {count_with_noun(limit, 'day')}. Rotate it: {key.rotation}"
    if created is None:
        is_old = listed and (today - listed).days > limit
        return f"has been in reports since {listed}, {exceeded}" if is_old else ""
    if listed and created > listed:
        source = key.date_file if key.created else DATES_SETTING
        return (
            f"is dated {created} in {source}, but the report of {listed} already lists it: "
            f"correct the date of {key.id}"
        )
    if is_in_future(created, today):
        fix = f"correct the date of {key.id} in {DATES_SETTING}"
        if key.created:
            fix = f"correct this machine's clock; if that is right, rotate the key: {key.rotation}"
        return f"is dated {created}, which is in the future: {fix}"
    return f"was created on {created}, {exceeded}" if (today - created).days > limit else ""


def render_rotation_due_metrics(assets: Iterable[Asset], periods: Cryptoperiods) -> str:
    """Return, for Prometheus, when the first key of each kind is due for rotation."""
    days: dict[str, list[datetime.date]] = {}
    for key in assets:
        if isinstance(key, KeyAsset) and (day := periods.rotation_due_date(key)):
            days.setdefault(str(key.kind), []).append(day)
    return "".join(
        f'strongbox_key_rotation_timestamp_seconds{{kind="{kind}"}} '
        f"{_utc_midnight_timestamp(min(due))}\n"
        for kind, due in sorted(days.items())
    )


def _utc_midnight_timestamp(day: datetime.date) -> int:
    return int(datetime.datetime.combine(day, datetime.time(), datetime.UTC).timestamp())
