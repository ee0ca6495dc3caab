"""Notifies writers and readers in the child process after a fork."""

from __future__ import annotations

import os
from typing import Protocol
from weakref import WeakSet


class Forked(Protocol):
    def after_fork(self) -> None:
        """Reset the state inherited from the parent, whose threads may have held locks."""


_all: WeakSet[Forked] = WeakSet()


def watch(item: Forked) -> None:
    """Register an object to be notified in each child process."""
    _all.add(item)


def _notify_all() -> None:
    for item in list(_all):
        item.after_fork()


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_notify_all)
