"""Lists, pauses, resumes and restarts connectors through the first Connect worker that responds."""

from __future__ import annotations

from collections.abc import Callable, Sequence

from strongbox.engine.call_format import NoResponseError
from strongbox.engine.host_calls import HostCall, host_call
from strongbox.engine.settings import SettingsError
from strongbox.operator_io.errors import OperatorError
from strongbox.roles.connectors.host.reconcile import (
    ConnectorSummary,
    control_connectors,
    list_connectors,
)
from strongbox.roles.connectors.host.retrying_rest_client import WorkerConnection
from strongbox.roles.connectors.operations import REST_LIMIT_S
from strongbox.runtime.cli_host_queries import open_inventory_connections
from strongbox.wiring.connectors import rest_connection_by_worker


def fetch_connector_summaries(inventory: str) -> list[ConnectorSummary]:
    """Return the status of all connectors.

    :raises OperatorError: if there are no workers, or none responds.
    """
    return _call_any_worker(inventory, lambda worker: host_call(list_connectors, worker))


def request_connector_action(inventory: str, action: str, names: Sequence[str]) -> None:
    """Pause, resume or restart the named connectors.

    :raises OperatorError: if there are no workers, none responds, or the action is refused.
    """
    if refusal := _call_any_worker(
        inventory, lambda worker: host_call(control_connectors, worker, action, names)
    ):
        raise OperatorError(refusal)


def _call_any_worker[T](inventory: str, make_call: Callable[[WorkerConnection], HostCall[T]]) -> T:
    with open_inventory_connections(inventory) as hosts:
        workers = rest_connection_by_worker(hosts.cluster)
        if not workers:
            raise SettingsError(
                "the inventory has no Kafka Connect workers: see `strongbox help connect`"
            )
        try:
            return hosts.query_first_available(
                workers,
                lambda host: make_call(workers[host.name]).within(REST_LIMIT_S).run_on(host),
            )[1]
        except NoResponseError as reason:
            raise OperatorError(str(reason)) from None
