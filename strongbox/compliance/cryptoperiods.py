"""The maximum age of each kind of key, and when a key is due for rotation. Pure."""

from __future__ import annotations

import datetime
from collections.abc import Mapping
from dataclasses import dataclass, field, replace

from strongbox.compliance.crypto_assets import KeyAsset

SETTING, DATES_SETTING = "evidence_cryptoperiod_days", "evidence_key_dates"
#: A key is due this long before its cryptoperiod ends, or for the last quarter of a short one.
WARNING_DAYS = 30
# Around midnight, clocks that are in step can still be on different days.
_CLOCK_TOLERANCE = datetime.timedelta(days=1)


def today_utc() -> datetime.date:
    return datetime.datetime.now(datetime.UTC).date()


def is_in_future(day: datetime.date, now: datetime.date) -> bool:
    return day > now + _CLOCK_TOLERANCE


@dataclass(frozen=True)
class Cryptoperiods:
    """The declared maximum ages of keys, and the creation dates declared for keys without a
    recorded one.

    :param days: the maximum age, by `KeyKind`.
    :param dates: declared creation dates, by `KeyAsset.id`.
    """

    days: Mapping[str, int] = field(default_factory=dict)
    dates: Mapping[str, datetime.date] = field(default_factory=dict)

    def max_age_days(self, key: KeyAsset) -> int:
        """Return the key's maximum age in days, or 0 if it has none."""
        return self.days.get(key.kind, 0) if key.kind else 0

    def creation_date(self, key: KeyAsset) -> datetime.date | None:
        """Return the key's recorded creation date, or else the declared one."""
        return key.created or (None if key.date_error else self.dates.get(key.id))

    def drop_dates_after_first_report(
        self, first_listed: Mapping[str, datetime.date]
    ) -> Cryptoperiods:
        """Return a copy without disproved key creation dates: those later than the first compliance
        report that listed the key.
        """
        dates = {key: day for key, day in self.dates.items() if day <= first_listed.get(key, day)}
        return replace(self, dates=dates)

    def last_valid_day(self, key: KeyAsset) -> datetime.date | None:
        """Return the last day of the key's cryptoperiod, if it has one and its age is known."""
        created, limit = self.creation_date(key), self.max_age_days(key)
        return created + datetime.timedelta(days=limit) if created and limit else None

    def rotation_due_date(self, key: KeyAsset) -> datetime.date | None:
        last_day = self.last_valid_day(key)
        warning = datetime.timedelta(days=min(WARNING_DAYS, self.max_age_days(key) // 4))
        return last_day - warning if last_day else None

    def is_rotation_due(self, key: KeyAsset, now: datetime.date) -> bool:
        """Whether a key should be rotated now, because of its age or because its creation date is
        not reliably known.
        """
        created, due_from = self.creation_date(key), self.rotation_due_date(key)
        if created is None or due_from is None:
            return bool(self.max_age_days(key))
        return now >= due_from or is_in_future(created, now)
