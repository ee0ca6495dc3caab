"""The one function with which earlier releases listed and controlled connectors."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

from strongbox.cli.connectors_rest_calls import fetch_connector_summaries, request_connector_action


def run_connector_action(inventory: str, step: str, names: Sequence[str] = ()) -> dict[str, Any]:
    if step == "look":
        return {"connectors": [it.to_json_object() for it in fetch_connector_summaries(inventory)]}
    request_connector_action(inventory, step, names)
    return {}
