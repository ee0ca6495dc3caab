"""Suggests a known name for an unknown one, and converts the value if their units differ. Pure.

Whoever follows a suggestion from ``retention.days`` to ``retention.ms`` must not keep the number.
"""

from __future__ import annotations

import difflib
import re
from collections.abc import Iterable
from fractions import Fraction
from functools import cache
from typing import NamedTuple


class _Unit(NamedTuple):
    name: str
    measures: str
    size: int


_DAY_MS = 86_400_000
_UNITS = {
    spelling: unit
    for unit, spellings in (
        (_Unit("milliseconds", "time", 1), "ms msec millis"),
        (_Unit("seconds", "time", 1000), "s sec secs"),
        (_Unit("minutes", "time", 60_000), "mins"),
        (_Unit("hours", "time", 3_600_000), "h hr hrs"),
        (_Unit("days", "time", _DAY_MS), "d"),
        (_Unit("weeks", "time", 7 * _DAY_MS), "w"),
        # The longest that they can be, so that a retention is never shorter than was meant.
        (_Unit("months", "time", 31 * _DAY_MS), ""),
        (_Unit("years", "time", 366 * _DAY_MS), "y"),
        (_Unit("bytes", "size", 1), "b"),
        (_Unit("KiB", "size", 1 << 10), "k kb ki kilobytes"),
        (_Unit("MiB", "size", 1 << 20), "mb mi megabytes"),
        (_Unit("GiB", "size", 1 << 30), "g gb gi gigabytes"),
        (_Unit("TiB", "size", 1 << 40), "t tb ti terabytes"),
        (_Unit("messages", "records", 1), ""),
    )
    for spelling in (unit.name.lower(), unit.name.lower().rstrip("s"), *spellings.split())
    if spelling != "message"  # as in message.timestamp.type
}
# In a name, "min" is a minimum.
_AMBIGUOUS_UNITS = {"time": {"m": "minutes", "min": "minutes"}, "size": {"m": "mib"}}
_AMOUNT = re.compile(r"(-?\d{1,19}(?:\.\d{1,9})?) ?([A-Za-z]*)")


@cache
def _split_unit(name: str) -> tuple[str, _Unit | None]:
    """Return a name in lower case without the word that names its unit, and that unit."""
    words = re.split(r"[._ -]|(?<=[a-z])(?=[A-Z])", name)
    words = [word.lower() for word in words]
    for index in reversed(range(1, len(words))):
        is_last = index == len(words) - 1
        word = "minutes" if is_last and words[index] == "min" else words[index]
        if word in _UNITS and (is_last or re.fullmatch(r".+s|.i?b|byte", word)):  # not second_port
            return ".".join(words[:index] + words[index + 1 :]), _UNITS[word]
    return ".".join(words), None


def _convert(value: object, given: _Unit | None, wanted: _Unit) -> str:
    """Return a number in the unit *wanted*; empty if that is not possible.

    :param given: the value's unit, unless it ends in one, as ``7d`` does.
    """
    if not (found := _AMOUNT.fullmatch(str(value))):
        return ""
    if found[2] == "M" and wanted.measures == "time":  # months, minutes or millions
        return ""
    if suffix := found[2].lower():
        given = _UNITS.get(_AMBIGUOUS_UNITS.get(wanted.measures, {}).get(suffix, suffix))
    if given is None or given.measures != wanted.measures:
        return ""
    if (amount := Fraction(found[1])) < 0:  # Kafka's "no limit"
        return "-1"
    converted = amount * given.size / wanted.size
    return str(converted) if converted.denominator == 1 else ""


def suggest_number(name: str, value: object) -> str:
    """Return advice such as ``: write 10000 (milliseconds)`` for a value such as ``10s``.

    It is empty if the name has no unit.
    """
    if not (unit := _split_unit(name)[1]) or unit.measures == "records":
        return ""
    number = _convert(value, None, unit)
    return f": write {number} ({unit.name})" if number else f": its unit is {unit.name}"


def find_close_name(name: str, known: Iterable[str], cutoff: float = 0.6) -> str:
    """Return the known name that was most likely meant; empty if there is none.

    It never measures something else, such as bytes for a time.
    """
    stem, unit = _split_unit(name)
    if unit is None and stem.endswith(".size"):
        unit = _UNITS["bytes"]
    stems = {
        other: other_stem
        for other in known
        for other_stem, other_unit in [_split_unit(other)]
        if not (unit and other_unit) or unit.measures == other_unit.measures
    }
    # A name that differs only in its unit comes before one that is spelt more alike.
    candidates = [other for other in stems if stems[other] == stem]
    close = difflib.get_close_matches(name, candidates or stems, 1, 0 if candidates else cutoff)
    return close[0] if close else ""


@cache  # every host has the same unknown keys
def _is_alike_after_prefix(name: str, other: str) -> bool:
    """Return whether two settings have more in common than their role's prefix."""
    rest, other_rest = (_split_unit(it)[0].partition(".")[2] for it in (name, other))
    words, other_words = {*rest.split(".")}, {*other_rest.split(".")}
    if not rest or not other_rest or words <= other_words or other_words <= words:
        return True
    return difflib.SequenceMatcher(None, rest, other_rest).ratio() >= 0.6


def format_suggestion(name: str, value: object, meant: str) -> str:
    """Return ``did you mean 'MEANT'?``, with the value that it needs if its unit is another."""
    given, expected = _split_unit(name)[1], _split_unit(meant)[1]
    suggestion = f"did you mean {meant!r}?"
    if expected is None or expected == given:
        return suggestion
    number = _convert(value, given, expected)
    return f"{suggestion} Its unit is {expected.name}" + (f": write {number}" if number else "")
