"""Tracks the services that this run has stopped or started, and has not yet seen ready."""

from __future__ import annotations

from collections.abc import Iterable

from pyinfra import host, state
from pyinfra.api.exceptions import OperationError
from pyinfra.api.operation import operation

from strongbox.engine.commands import Command, Commands
from strongbox.engine.operations import once_per_run
from strongbox.services.java_service import JavaServiceHost


def hosts_awaiting_readiness(unit: str = "") -> set[str]:
    """Return the hosts on which this run has stopped a service, and has not seen it ready since.

    Such a service must be waited for even if it answers: systemd may have started it at boot, or
    ``--retry`` may be repeating a failed wait, while a broker is still outside its ISRs.

    :param unit: the service; by default, the next one that is started on the host.
    """
    return once_per_run(f"hosts awaiting {unit}", set[str])


def is_awaited(node: JavaServiceHost) -> bool:
    """Return whether this run has stopped the service on this host, and not seen it ready since."""
    return host.name in hosts_awaiting_readiness(node.layout.service) | hosts_awaiting_readiness()


def track_until_ready(node: JavaServiceHost, commands: Iterable[Command]) -> Commands:
    """Yield the commands. This host awaits readiness until the last of them has succeeded."""
    if state.is_executing:
        hosts_awaiting_readiness(node.layout.service).add(host.name)
    yield from commands
    for unit in (node.layout.service, ""):
        hosts_awaiting_readiness(unit).discard(host.name)


def get_unchecked_services() -> dict[str, set[str]]:
    """Return the hosts on which this run has not waited for a service, by its title."""
    return once_per_run("services not waited for", dict)


@operation()
def require_services_checked() -> Commands:
    """Fail if this run could not wait for one of this host's services. Call it last, so that the
    other services are started all the same.
    """
    titles = [title for title, names in get_unchecked_services().items() if host.name in names]
    if titles:
        raise OperationError(
            f"{host.name}: it is unknown whether {' and '.join(titles)} can serve, as the "
            "declared ports or keystores are not on the hosts yet: run `strongbox run site`"
        )
    yield from ()
