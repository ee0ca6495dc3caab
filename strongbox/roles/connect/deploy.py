"""Deploy steps for Connect workers: configure all, start stopped ones, then restart in turn."""

from __future__ import annotations

from strongbox.roles.connect.operations import CONNECT, Workers
from strongbox.services.lifecycle import OfHost

configure, use_stores = CONNECT.configure, CONNECT.use_stores
restart_all, take_over = CONNECT.restart_all, CONNECT.take_over


def roll(workers: Workers, stores_due: OfHost) -> None:
    """Start stopped Connect workers, then restart outdated ones. Call on every host."""
    start_down(workers, lambda _: False)
    CONNECT.roll(workers, stores_due)


def start_down(workers: Workers, closed: OfHost) -> None:
    """Start the stopped Connect workers, in any order, as they keep no data. Call on every host."""
    CONNECT.start_down(workers, (), closed)
