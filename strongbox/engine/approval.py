"""Holds a run to the destructive changes that the operator has approved.

1. While pyinfra plans, each destructive change is recorded.
2. A token, or ``yes`` on a terminal, approves that list. An option on the command line approves the
   changes whose target it names. If a change is left over, the run stops before it has made any.
3. During the execution, each operation reports its changes before its first command. A destructive
   one that the plan lacked needs an approval of its own.

``-y``, an answer from a pipe and the settings in files approve nothing destructive.
"""

from __future__ import annotations

import base64
import hashlib
import json
import sys
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass, field, replace

from pyinfra import inventory, state
from pyinfra.api.exceptions import OperationError, PyinfraError

from strongbox.engine.run_options import get_run_options, is_essential_run, list_option_values
from strongbox.engine.run_state import get_run_state
from strongbox.operator_io.approving_command import TOKEN_SETTING, format_approving_command
from strongbox.operator_io.change import Change
from strongbox.operator_io.text import escape_unprintable

_TOKEN_LENGTH = 20  # 100 bits
#: Takes destructive changes that the plan lacked. Returns why the run must stop, or "" to go on.
UnplannedHandler = Callable[[Sequence[Change]], str]


@dataclass
class _Approval:
    """Changes are kept by their identity, which includes their host.

    :param planned: the plan's destructive and notable changes.
    :param postponed: what an unattended renewal has left undone.
    :param ask: set if the operator is at a terminal.
    """

    planned: dict[str, Change] = field(default_factory=dict)
    approved: set[str] = field(default_factory=set)
    postponed: dict[str, Change] = field(default_factory=dict)
    ask: UnplannedHandler | None = None
    refusal: str = ""


def _get_approval() -> _Approval:
    return get_run_state().get_part(_Approval)


def record_or_require_approval(host_name: str, changes: Iterable[Change]) -> None:
    """Add changes to the plan or, during the execution, check them against it.

    :raises OperationError: if a destructive change is about to be made without an approval.
    """
    named = [
        _prefix_with_host(host_name, change)
        for change in changes
        if change.is_destructive or change.is_notable
    ]
    if not named:
        return
    if state.is_executing:
        _require_approval_of_unplanned([change for change in named if change.is_destructive])
    _get_approval().planned.update({change.identity: change for change in named})


def _prefix_with_host(host_name: str, change: Change) -> Change:
    if change.is_cluster_wide:
        return change
    return replace(change, text=f"{host_name}: {change.text}")


def _require_approval_of_unplanned(changes: Sequence[Change]) -> None:
    approval = _get_approval()
    unplanned = [change for change in changes if change.identity not in approval.approved]
    if not unplanned:
        return
    if not _is_approved_on_command_line(unplanned):
        # Other hosts reach this point too, and must not ask again.
        approval.refusal = approval.refusal or (approval.ask or _refuse_unplanned)(unplanned)
        if approval.refusal:
            raise OperationError(approval.refusal)
    approval.approved.update(change.identity for change in unplanned)


def _refuse_unplanned(changes: Sequence[Change]) -> str:
    # The next plan may lack them again, so the tokens that this run needed are kept.
    tokens = _list_given_tokens()
    if not tokens and list_destructive_changes():  # beside a token, options approve nothing
        tokens = [compute_plan_token()]
    tokens.append(compute_token(_name_cluster(), changes))
    problem = "the run ended before destructive changes that its plan lacked"
    return _format_refusal(problem, changes, tokens)


def _list_given_tokens() -> list[str]:
    return list_option_values(TOKEN_SETTING)


def _is_approved_on_command_line(changes: Sequence[Change]) -> bool:
    """A run with tokens is bound to them alone, as they stand for a plan that was reviewed."""
    if tokens := _list_given_tokens():
        return compute_token(_name_cluster(), changes) in tokens
    return all(it.is_routine or any(map(_is_given, it.approved_by)) for it in changes)


def _is_given(option: str) -> bool:
    setting, _, target = option.partition("=")
    values = list_option_values(setting)
    return target in values if target else bool(values)


def list_notable_changes() -> list[Change]:
    """Return the plan's changes that are repeated above the prompt, sorted."""
    planned = _get_approval().planned
    return [planned[identity] for identity in sorted(planned)]


def list_destructive_changes() -> list[Change]:
    return [change for change in list_notable_changes() if change.is_destructive]


def _is_decided_on_terminal() -> bool:
    return not (get_run_options().yes or _list_given_tokens()) and sys.stdin.isatty()


def is_plan_refused() -> bool:
    """Return whether the plan lacks an approval, which no prompt will ask for either."""
    changes = list_destructive_changes()
    if not changes or _is_decided_on_terminal():
        return False
    return not _is_approved_on_command_line(changes)


def bind_to_plan(ask: UnplannedHandler) -> None:
    """Approve the plan's destructive changes, and no others. Call it before the run's prompt.

    :param ask: is used if the operator is at a terminal.
    :raises PyinfraError: if the plan is refused.
    """
    approval, changes = _get_approval(), list_destructive_changes()
    if is_plan_refused():
        problem = "nothing was changed, as destructive changes need their own approval"
        if _list_given_tokens():
            problem = (
                "nothing was changed, as the plan's destructive changes, taken together, are not "
                "the approved ones"
            )
        raise PyinfraError(_format_refusal(problem, changes, [compute_plan_token()]))
    approval.approved.update(change.identity for change in changes)
    approval.ask = ask if _is_decided_on_terminal() else None


def is_unattended_essential_run() -> bool:
    """Return whether this is an unlock or a renewal for which nobody can approve anything."""
    if not is_essential_run() or get_run_options().dry:
        return False
    return not (_is_decided_on_terminal() or _list_given_tokens())


def postpone_if_unattended(what: str) -> bool:
    """Return whether to leave a destructive change undone, so that it stops no routine renewal.

    The run then ends with `describe_postponed_changes`.

    :param what: as for `warn_of_destructive_change`.
    """
    if not is_unattended_essential_run():
        return False
    if state.is_executing:
        change = Change(what, is_destructive=True, is_cluster_wide=True)
        _get_approval().postponed[change.identity] = change
    return True


def describe_postponed_changes() -> list[str]:
    """Return what the run has left undone, with the command that does it."""
    changes = [*_get_approval().postponed.values()]
    if not changes:
        return []
    problem = "the renewal left these changes undone, as they need their own approval"
    return [_format_refusal(problem, changes, [compute_token(_name_cluster(), changes)])]


def _format_refusal(problem: str, changes: Sequence[Change], tokens: Sequence[str]) -> str:
    lines = [line for change in changes for line in (change.former, str(change)) if line]
    fix = f"To approve them, run: {format_approving_command(tokens)}"
    return "\n    ".join([f"{problem}:", *map(escape_unprintable, lines), fix])


def list_texts_approved_for_host(changes: Iterable[Change]) -> list[str]:
    """Return the identities of what a host that reads the state again may destroy.

    :param changes: those that the operation has just reported.
    """
    return [change.identity for change in changes if change.is_destructive]


def _name_cluster() -> str:
    """Return the cluster's name or, for single roles, those of all hosts."""
    names = {str(host.data.get("common_cluster", "")) for host in inventory}
    return ",".join(sorted(names - {""}))


def compute_plan_token() -> str:
    return compute_token(_name_cluster(), list_destructive_changes())


def compute_token(cluster: str, changes: Iterable[Change]) -> str:
    """Return the token that approves exactly these changes on this cluster."""
    content = json.dumps([cluster, sorted({change.identity for change in changes})])
    digest = hashlib.sha256(content.encode()).digest()
    return base64.b32encode(digest).decode().lower()[:_TOKEN_LENGTH]
