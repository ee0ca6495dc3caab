"""Holds back the first change of a run that nobody has confirmed.

A run without ``-y`` whose plan shows no change does not ask, yet executes its steps, as some of
them check the cluster. A step may then find work after all.
"""

from __future__ import annotations

from collections.abc import Callable

_PENDING: list[Callable[[], None]] = []


def require_confirmation(ask: Callable[[], None]) -> None:
    """Have *ask* called before the next change, and before each further one while it raises."""
    _PENDING[:] = [ask]


def confirm_before_change() -> None:
    """Ask the operator for a pending confirmation. Call it before a command runs or a local file
    changes.
    """
    for ask in _PENDING:
        ask()
    _PENDING.clear()
