"""Recognises a destructive change by its line. `operator_io._change.Change` has replaced this."""

from __future__ import annotations

from collections.abc import Sequence

from strongbox.operator_io._change import DESTRUCTIVE_MARK

DESTRUCTIVE = DESTRUCTIVE_MARK


def shorten_changes(lines: Sequence[str], most: int) -> list[str]:
    """Return the first lines of a plan's step, and all that are destructive."""
    if len(lines) <= most + 1:  # to say that one is left out would take a line too
        return [*lines]
    return [line for at, line in enumerate(lines) if at < most or line.endswith(DESTRUCTIVE)]
