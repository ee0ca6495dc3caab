"""Functions that the tests of host calls run on a host."""

from __future__ import annotations

import time
from dataclasses import dataclass
from enum import Enum
from typing import NamedTuple

from strongbox.engine.host.probe_helpers import CallError


class BusyError(CallError):
    pass


class Colour(Enum):
    RED = "red"


class Point(NamedTuple):
    x: int
    y: int


@dataclass(frozen=True)
class Order:
    key: bytes
    colour: Colour
    points: tuple[Point, ...]
    groups: dict[int, frozenset[str]]
    text: str


def echo(order: Order) -> Order:
    print("not part of the reply", order, flush=True)
    assert order.colour is Colour.RED and order.points[0].y == 2 and order.groups[3] & {"a"}
    return order


def fail(message: str) -> None:
    raise BusyError(message)


def sleep(seconds: int) -> None:
    time.sleep(seconds)


def repeat(text: str, count: int) -> str:
    return text * count
