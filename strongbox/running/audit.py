"""Asks hosts for their audit records."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import asdict
from typing import Any, TypeVar

# Patches the standard library for gevent, so it comes before what opens connections.
import pyinfra_cli  # noqa: F401

from strongbox.roles.audit.host.chain import Checked, Checkpoints
from strongbox.roles.audit.host.search import Found, Wanted, check_folders, search
from strongbox.roles.common.readings import question
from strongbox.running.hosts import Unanswered, opened
from strongbox.site.audit import folders, idle

T = TypeVar("T", Found, Checked)


def found(inventory: str, wanted: Wanted, most: int) -> Mapping[str, Found | Unanswered]:
    """The newest that each host has, by its name."""
    return _ask(inventory, search, asdict(wanted), most, blank=Found([], 0))


def checked(inventory: str, checkpoints: Checkpoints) -> Mapping[str, Checked | Unanswered]:
    return _ask(inventory, check_folders, checkpoints, blank=Checked([], 0))


def _ask(
    inventory: str, function: Callable[..., T], *arguments: Any, blank: T
) -> Mapping[str, T | Unanswered]:
    with opened(inventory) as hosts:
        places = folders(hosts.cluster)

        def ask(host: Any) -> T:
            answer = question(function, places[host.name], *arguments, blank=blank).of(host)
            if answer is None:
                raise Unanswered(
                    "the host did not respond: check that SSH and sudo work there, then run again"
                )
            return answer

        answers, waiting = hosts.ask_all(places, ask), idle(hosts.cluster)
        return {
            name: item
            for name, item in answers.items()
            if name not in waiting or isinstance(item, Exception) or item.empty != places[name]
        }
