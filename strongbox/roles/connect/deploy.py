"""Deploy steps for Connect workers: configure all, start stopped ones, then restart in turn."""

from __future__ import annotations

from pyinfra.api.exceptions import OperationError

from strongbox.engine.current_host import is_host_in_limit
from strongbox.engine.file_operations import ensure_files_and_folders
from strongbox.roles.connect.files import ConnectHost
from strongbox.roles.connect.operations import CONNECT, Workers
from strongbox.services.lifecycle import HostPredicate

configure, reload_on_current_host = CONNECT.configure, CONNECT.reload_certs_on_current_host
restart_all, reload_certificates = CONNECT.restart_all, CONNECT.reload_certificates


def roll_workers(workers: Workers, stores_due: HostPredicate) -> None:
    """Start stopped Connect workers, then restart outdated ones. Call on every host."""
    for name, observed in CONNECT.observe_all(workers).items():
        node = workers[name]
        if node.skipped and is_host_in_limit(name) and CONNECT.needs_restart(observed, node):
            raise OperationError(
                f"{name}: this run would restart it, but a worker restarts only while all others "
                f"are healthy, and {', '.join(node.skipped)} is skipped: postpone the change that "
                "needs the restart, or bring that host back. Nothing was changed"
            )
    start_stopped_workers(workers, lambda _: False, restart_follows=True)
    CONNECT.rolling_restart(workers, stores_due)


def block_revoked_operators(node: ConnectHost) -> None:
    """Give an installed worker the revocations of operators that it lacks."""
    *revocations, _access_list = node.operators.render_access_files()
    if revocations:
        ensure_files_and_folders(name="Kafka Connect: revoked operators", wanted=revocations)


def start_stopped_workers(
    workers: Workers, closed: HostPredicate, *, restart_follows: bool = False
) -> None:
    """Start the stopped Connect workers, in any order, as they keep no data. Call on every host."""
    CONNECT.start_stopped(workers, (), closed, restart_follows=restart_follows)
