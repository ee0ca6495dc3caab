"""Interprets ``--limit`` and ``--exclude``, and refuses a selection that would be ignored."""

from __future__ import annotations

import re
import shlex
from collections.abc import Iterable, Mapping
from fnmatch import fnmatch
from typing import Any

from strongbox.operator_io.text import abbreviate
lazy from strongbox.operator_io.errors import OperatorError

_HOST_LISTS = ("skip_hosts", "rotate_without", "move_off")


def match_hosts(inventory: Any, patterns: Iterable[str]) -> set[str]:
    """Return the names of the hosts that pyinfra selects for groups, names and wildcards."""
    return {
        host.name
        for pattern in patterns
        for host in inventory.groups.get(pattern, inventory)
        if pattern in inventory.groups or fnmatch(host.name, pattern)
    }


def split_patterns(value: str) -> list[str]:
    """Split a list at its commas, except those in a wildcard such as ``kafka[1,2]``."""
    return [it.strip() for it in re.split(r",(?![^\[]*\])", value) if it.strip()] or [value]


def validate_selection(inventory: Any, options: Mapping[str, Any]) -> None:
    """Raise for a selection of hosts of which pyinfra would ignore a part, or that leaves none.

    :param options: those of pyinfra's command line.
    """
    limit, exclude = options.get("limit") or (), options.get("exclude") or ()
    for flag, patterns in (("--limit", limit), ("--exclude", exclude)):
        for pattern in patterns:
            if pattern not in inventory.groups and not match_hosts(inventory, [pattern]):
                raise OperatorError(
                    f"{flag} {shlex.quote(pattern)} matches no host, so nothing was changed: "
                    f"{_suggest_fix(inventory, flag, pattern)}"
                )
    if not match_hosts(inventory, limit or ["*"]) - match_hosts(inventory, exclude):
        raise OperatorError("--limit and --exclude leave no host: select at least one")
    for key in _HOST_LISTS:
        if len({it for it in options.get("data") or () if it.startswith(f"{key}=")}) > 1:
            raise OperatorError(
                f"--data {key} is given twice, and only the last would count: give it once, as "
                f"--data {key}=HOST,HOST"
            )


def _suggest_fix(inventory: Any, flag: str, pattern: str) -> str:
    parts = [word for item in split_patterns(pattern) for word in item.split()]
    if parts and all(match_hosts(inventory, [part]) for part in parts):
        return f"write {shlex.join(word for part in parts for word in (flag, part))}"
    return f"name one group or host of the inventory ({abbreviate(sorted(inventory.hosts))})"
