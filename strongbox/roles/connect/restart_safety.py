"""Decides whether a Connect worker may restart. Pure."""

from __future__ import annotations

from collections.abc import Mapping
from enum import Enum

from strongbox.engine.file_plan import NodeRefusal


class WorkerRefusalReason(Enum):
    """Why a worker may not be restarted now."""

    OTHERS_ILL = "another worker, which would take over its tasks, is not healthy"


def find_worker_restart_refusal(target: str, ill: Mapping[str, str]) -> NodeRefusal | None:
    """Refuse the restart of the worker *target* if another worker is unhealthy; else return None.

    :param ill: the error message of each unhealthy other worker.
    """
    if not ill:
        return None
    details = "; ".join(f"{server}: {reason}" for server, reason in sorted(ill.items()))
    remedy = "fix that worker (sudo systemctl status kafka-connect), or remove it"
    return NodeRefusal(
        target, WorkerRefusalReason.OTHERS_ILL, f"{details}: {remedy} from the group connect"
    )
