"""Interprets ``--limit`` and ``--exclude``."""

from __future__ import annotations

from collections.abc import Iterable
from fnmatch import fnmatch
from typing import Any


def match_hosts(inventory: Any, patterns: Iterable[str]) -> set[str]:
    """Return the names of the hosts that pyinfra selects for groups, names and wildcards."""
    return {
        host.name
        for pattern in patterns
        for host in inventory.groups.get(pattern, inventory)
        if pattern in inventory.groups or fnmatch(host.name, pattern)
    }
