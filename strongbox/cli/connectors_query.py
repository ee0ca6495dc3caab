"""Lists, pauses, resumes and restarts connectors through the first Connect worker that responds."""

from __future__ import annotations

import json
from collections.abc import Sequence
from typing import Any

from strongbox.engine.operations import ask_program
from strongbox.engine.settings import SettingsError
from strongbox.operator_io.errors import OperatorError
from strongbox.roles.connectors.operations import command
from strongbox.runtime.adhoc_queries import Unanswered, opened
from strongbox.wiring.connectors import questions


def ask(inventory: str, step: str, names: Sequence[str] = ()) -> dict[str, Any]:
    """Run a connector action on the first Connect worker that responds, and return its response.

    :param step: ``look`` to list the connectors, or ``pause``, ``resume`` or ``restart`` for
        `names`.
    :raises OperatorError: if there are no workers, none responds, or the action is refused.
    """
    with opened(inventory) as hosts:
        workers = questions(hosts.cluster)
        if not workers:
            raise SettingsError(
                "the inventory has no Kafka Connect workers: see `strongbox help connect`"
            )
        request = json.dumps({"names": names})
        try:
            _, response = hosts.ask_first(
                workers, lambda host: ask_program(host, command(workers[host.name], step), request)
            )
        except Unanswered as reason:
            raise OperatorError(str(reason)) from None
        if "refused" in response:
            raise OperatorError(response["refused"])
        return response
