"""Deploy steps for Connect workers: configure all, start stopped ones, then restart in turn."""

from __future__ import annotations

from strongbox.roles.connect.operations import CONNECT, Workers
from strongbox.services.lifecycle import OfHost

configure, reload_on_current_host = CONNECT.configure, CONNECT.reload_certs_on_current_host
restart_all, reload_certificates = CONNECT.restart_all, CONNECT.reload_certificates


def roll_workers(workers: Workers, stores_due: OfHost) -> None:
    """Start stopped Connect workers, then restart outdated ones. Call on every host."""
    start_stopped_workers(workers, lambda _: False)
    CONNECT.rolling_restart(workers, stores_due)


def start_stopped_workers(workers: Workers, closed: OfHost) -> None:
    """Start the stopped Connect workers, in any order, as they keep no data. Call on every host."""
    CONNECT.start_stopped(workers, (), closed)
