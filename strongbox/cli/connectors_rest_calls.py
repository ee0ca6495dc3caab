"""Lists, pauses, resumes and restarts connectors through the first Connect worker that responds."""

from __future__ import annotations

import json
from collections.abc import Sequence
from typing import Any

from strongbox.engine.operations import run_and_parse_json
from strongbox.engine.settings import SettingsError
from strongbox.operator_io.errors import OperatorError
from strongbox.roles.connectors.operations import reconcile_script_command
from strongbox.runtime.cli_host_queries import NoResponseError, open_inventory_connections
from strongbox.wiring.connectors import rest_connection_by_worker


def run_connector_action(inventory: str, step: str, names: Sequence[str] = ()) -> dict[str, Any]:
    """Run a connector action on the first Connect worker that responds, and return its response.

    :param step: ``look`` to list the connectors, or ``pause``, ``resume`` or ``restart`` for
        `names`.
    :raises OperatorError: if there are no workers, none responds, or the action is refused.
    """
    with open_inventory_connections(inventory) as hosts:
        workers = rest_connection_by_worker(hosts.cluster)
        if not workers:
            raise SettingsError(
                "the inventory has no Kafka Connect workers: see `strongbox help connect`"
            )
        request = json.dumps({"names": names})
        try:
            _, response = hosts.query_first_available(
                workers,
                lambda host: run_and_parse_json(
                    host, reconcile_script_command(workers[host.name], step), request
                ),
            )
        except NoResponseError as reason:
            raise OperatorError(str(reason)) from None
        if "refused" in response:
            raise OperatorError(response["refused"])
        return response
