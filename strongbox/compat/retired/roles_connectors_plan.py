"""Chooses a secret's version from the dictionaries that earlier releases used."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping

from strongbox.roles.connectors.plan import SecretVersions, plan_secret_version


def choose_secret_version(kept: Iterable[Mapping[str, Collection[int]]]) -> int:
    return plan_secret_version([SecretVersions([*it["all"]], [*it["same"]]) for it in kept])
