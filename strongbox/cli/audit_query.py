"""Searches and verifies the audit logs on the hosts, for ``strongbox audit``."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import asdict
from typing import Any, TypeVar

# Import first: it monkey-patches the standard library for gevent, which must precede any module
# that opens connections.
import pyinfra_cli  # noqa: F401

from strongbox.engine.fact_cache import question
from strongbox.roles.audit.host.chain import Checked, Checkpoints
from strongbox.roles.audit.host.search import Found, Wanted, check_folders, search
from strongbox.runtime.adhoc_queries import Unanswered, opened
from strongbox.wiring.audit import folders, idle

T = TypeVar("T", Found, Checked)


def found(inventory: str, wanted: Wanted, most: int) -> Mapping[str, Found | Unanswered]:
    """Return the newest `most` audit events that match `wanted` on each host, by host name."""
    return _ask(inventory, search, asdict(wanted), most, blank=Found([], 0))


def checked(inventory: str, checkpoints: Checkpoints) -> Mapping[str, Checked | Unanswered]:
    """Verify the audit log's hash chains on each host, and return the results by host name."""
    return _ask(inventory, check_folders, checkpoints, blank=Checked([], 0))


def _ask(
    inventory: str, function: Callable[..., T], *arguments: Any, blank: T
) -> Mapping[str, T | Unanswered]:
    """Run the probe `function` on each host's audit folders, and return its result or error by
    host.

    Idle controllers that have no audit events are left out.
    """
    with opened(inventory) as hosts:
        audit_folders = folders(hosts.cluster)

        def probe_host(host: Any) -> T:
            answer = question(function, audit_folders[host.name], *arguments, blank=blank).of(host)
            if answer is None:
                raise Unanswered(
                    "the host did not respond: check that SSH and sudo work there, then run again"
                )
            return answer

        answers, idle_hosts = hosts.ask_all(audit_folders, probe_host), idle(hosts.cluster)
        return {
            name: result
            for name, result in answers.items()
            if name not in idle_hosts
            or isinstance(result, Exception)
            or result.empty != audit_folders[name]
        }
