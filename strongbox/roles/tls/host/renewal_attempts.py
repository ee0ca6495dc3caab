"""Records on a host when a renewal last reached it, whether or not a certificate was due."""

from __future__ import annotations

from pathlib import Path

_FILE = "/var/lib/strongbox-renewal-attempt"


def record_renewal_attempt() -> None:
    Path(_FILE).touch(0o644)


def read_renewal_attempt() -> int:
    """Return its time in seconds since 1970; 0 if there was none."""
    try:
        return int(Path(_FILE).stat().st_mtime)
    except OSError:
        return 0
