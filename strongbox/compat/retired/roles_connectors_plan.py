"""Chooses a secret's version from the dictionaries that earlier releases used."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping

from strongbox.operator_io._change import list_unmarked_lines
from strongbox.roles.connectors.plan import (
    Config,
    SecretVersions,
    _list_config_changes,
    plan_secret_version,
)


def format_config_diff(name: str, there: Config, new: Config) -> list[str]:
    """Return a ``-`` and a ``+`` line for each changed property of a connector, with secrets
    masked.
    """
    return list_unmarked_lines(_list_config_changes(name, there, new))


def choose_secret_version(kept: Iterable[Mapping[str, Collection[int]]]) -> int:
    return plan_secret_version([SecretVersions([*it["all"]], [*it["same"]]) for it in kept])
