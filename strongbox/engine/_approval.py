"""Holds a run to the destructive changes that the operator has approved.

1. While pyinfra plans, each destructive change is recorded.
2. A token or an answer on a terminal approves that list, and binds the run to it.
3. During the execution, each operation reports its changes before its first command. A destructive
   one that is not on the list stops the run, unless the operator confirms it too.

A run with ``-y`` alone, or with an answer from a pipe, is not bound.
"""

from __future__ import annotations

import base64
import hashlib
import json
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass, field, replace

from pyinfra import state
from pyinfra.api.exceptions import OperationError

from strongbox.operator_io._change import Change

_TOKEN_LENGTH = 20  # 100 bits
#: Takes destructive changes that the plan lacked. Returns why the run must stop, or "" to go on.
UnplannedHandler = Callable[[Sequence[Change]], str]


@dataclass
class _Approval:
    """:param planned: the plan's destructive and notable changes, by their text with the host."""

    planned: dict[str, Change] = field(default_factory=dict)
    handle_unplanned: UnplannedHandler | None = None
    refusal: str = ""


def _get_approval() -> _Approval:
    approval: _Approval = state.__dict__.setdefault("_strongbox_approval", _Approval())
    return approval


def record_or_require_approval(host_name: str, changes: Iterable[Change]) -> None:
    """Add changes to the plan or, during the execution, check them against it.

    :raises OperationError: if the run is bound, and a destructive change is not approved.
    """
    approval = _get_approval()
    named = [
        _prefix_with_host(host_name, change)
        for change in changes
        if change.is_destructive or change.is_notable
    ]
    if state.is_executing and approval.handle_unplanned:
        approved = {change.text for change in list_destructive_changes()}
        unplanned = [it for it in named if it.is_destructive and it.text not in approved]
        if unplanned:
            # Other hosts reach this point too, and must not ask again.
            approval.refusal = approval.refusal or approval.handle_unplanned(unplanned)
            if approval.refusal:
                raise OperationError(approval.refusal)
    approval.planned.update({change.text: change for change in named})


def _prefix_with_host(host_name: str, change: Change) -> Change:
    if change.is_cluster_wide:
        return change
    return replace(change, text=f"{host_name}: {change.text}")


def list_notable_changes() -> list[Change]:
    """Return the plan's changes that are repeated above the prompt, sorted."""
    planned = _get_approval().planned
    return [planned[text] for text in sorted(planned)]


def list_destructive_changes() -> list[Change]:
    return [change for change in list_notable_changes() if change.is_destructive]


def bind_to_plan(handle_unplanned: UnplannedHandler) -> None:
    """Approve the plan's destructive changes, and no others."""
    _get_approval().handle_unplanned = handle_unplanned


def is_bound() -> bool:
    return _get_approval().handle_unplanned is not None


def list_texts_approved_for_host(changes: Iterable[Change]) -> list[str] | None:
    """Return what a host that reads the state again may destroy; None if the run is not bound.

    :param changes: those that the operation has just reported.
    """
    if not is_bound():
        return None
    return [change.text for change in changes if change.is_destructive]


def compute_token(cluster: str, changes: Iterable[Change]) -> str:
    """Return the token that approves exactly these changes on this cluster."""
    content = json.dumps([cluster, sorted({change.text for change in changes})])
    digest = hashlib.sha256(content.encode()).digest()
    return base64.b32encode(digest).decode().lower()[:_TOKEN_LENGTH]
