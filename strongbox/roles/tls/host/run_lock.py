"""Finds a deploy in progress, for a command that takes no lock itself."""

from __future__ import annotations

import fcntl
from pathlib import Path


def is_locked(file: str) -> bool:
    """A run that only waits for copied data does not count: see `engine.run_session.TURN_LOCK`."""
    return _is_held_exclusively(file) or _is_held_exclusively(f"{file}.turn")


def _is_held_exclusively(file: str) -> bool:
    try:
        with Path(file).open("rb") as lock:
            fcntl.flock(lock, fcntl.LOCK_SH | fcntl.LOCK_NB)
    except FileNotFoundError:
        return False
    except BlockingIOError:
        return True
    return False
