"""The state of the KRaft quorum as the dictionary that earlier releases returned."""

from __future__ import annotations

from dataclasses import asdict
from typing import Any

from strongbox.roles.controller.host.controller_probes import observe_quorum_in_time


def query_quorum_with_timeout(quorum: dict[str, Any]) -> dict[str, Any]:
    return asdict(observe_quorum_in_time(quorum))
