"""The program with which earlier releases reconciled connectors. Runs on hosts."""

from __future__ import annotations

import json
import sys
from collections.abc import Collection, Mapping
from dataclasses import astuple
from typing import Any

from strongbox.engine.host.probe_helpers import CallError
from strongbox.roles.connectors.host.reconcile import (
    ConnectorDiff,
    ConnectorFindings,
    apply_connectors,
    compare_connectors,
    control_connectors,
    diff_connectors,
    list_connectors,
    summarize_connector,
    verify_connectors,
)
from strongbox.roles.connectors.host.retrying_rest_client import (
    RetryingRestClient,
    WorkerConnection,
)
from strongbox.roles.connectors.plan import DesiredConnectors, ObservedConnector

DIFF_KEYS = ("changes", "refused", "others", "rest", "kept")


def to_former_dict(result: ConnectorDiff | ConnectorFindings) -> dict[str, Any]:
    is_diff = isinstance(result, ConnectorDiff)
    keys = DIFF_KEYS if is_diff else ("connectors", "properties", "deviations", "clear")
    values = astuple(result)
    return {key: values[index] for index, key in enumerate(keys)}


def diff_and_validate_connectors(
    rest: RetryingRestClient,
    wanted: DesiredConnectors,
    secrets: Mapping[str, Mapping[str, str]],
    unjudged: Collection[str] = (),
) -> dict[str, Any]:
    return to_former_dict(diff_connectors(rest, wanted, secrets, unjudged))


def summarize_connectors(
    found: Mapping[str, ObservedConnector], living: Collection[str]
) -> list[dict[str, Any]]:
    return [
        summarize_connector(name, found[name], living).to_json_object() for name in sorted(found)
    ]


def main(question: WorkerConnection, step: str, holder: str = "") -> None:
    sent = json.loads(sys.stdin.read() or "{}")
    secrets, unjudged = sent.get("secrets", {}), sent.get("unjudged", ())
    wanted = DesiredConnectors(
        sent.get("connectors", {}), sent.get("complete", False), sent.get("places", {})
    )
    try:
        if step == "change":
            return apply_connectors(question, wanted, secrets, holder)
        if step == "compare":
            answer = to_former_dict(compare_connectors(question, wanted, secrets, unjudged))
        elif step == "look":
            answer = {"connectors": [it.to_json_object() for it in list_connectors(question)]}
        elif step == "verify":
            answer = to_former_dict(verify_connectors(question, wanted))
        else:
            refused = control_connectors(question, step, sent["names"])
            answer = {"refused": refused} if refused else {}
    except CallError as error:
        if step == "change":
            sys.exit(str(error))
        answer = {"problem": str(error)}
    print(json.dumps(answer))


if __name__ == "__main__":
    main(WorkerConnection(**json.loads(sys.argv[1])), *sys.argv[2:])
