"""Validates the kafka_rack setting."""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping

from strongbox.operator_io.text import abbreviate


def validate_rack_name(value: str) -> str:
    if not re.fullmatch(r"[A-Za-z0-9._/:-]{0,100}", value):
        raise ValueError(
            f"{value[:40]!r} is not a rack name: use up to 100 letters, digits and the characters "
            ". _ / : -, as in eu-central-1a"
        )
    return value


def report_different_spellings(racks: Iterable[str]) -> list[str]:
    """Return a message for each name that differs from another only in case.

    Kafka takes them for two racks, so it could put two replicas into one.
    """
    spellings: dict[str, str] = {}
    messages = []
    for rack in dict.fromkeys(racks):
        if (first := spellings.setdefault(rack.lower(), rack)) != rack:
            messages.append(f"{first!r} and {rack!r} would be two racks: spell them alike")
    return messages


def report_brokers_without_rack(racks: Mapping[str, str]) -> list[str]:
    """Return a message that names the brokers without a rack; an empty list if all have one.

    :param racks: by host; an empty string for none.
    """
    if not (without := [name for name, rack in racks.items() if not rack]):
        return []
    return [
        f"{abbreviate(without)}: kafka_rack is not set, but other brokers have it, so Kafka could "
        "not spread replicas over racks: set it on all brokers or on none"
    ]
