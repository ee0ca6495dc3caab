"""Reads a host's clock."""

from __future__ import annotations

import time
from dataclasses import dataclass


@dataclass(frozen=True)
class ClockReading:
    """:param seconds: since 1970."""

    seconds: float

    def __post_init__(self) -> None:
        if not abs(self.seconds) < 1e11:
            raise ValueError("the time is out of range")


def read_clock() -> ClockReading:
    return ClockReading(time.time())
