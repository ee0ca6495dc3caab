"""What an operation needs to know about the host it runs on, and how it fails there."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from pyinfra import host, inventory, logger, state
from pyinfra.api.exceptions import OperationError
from pyinfra.context import ctx_inventory

from strongbox.engine.fact_cache import (
    HostQuery,
    peek_cached_result,
    query_fresh_before_change,
)
from strongbox.engine.run_state import get_connection_state
from strongbox.system.distros import Distro, explain_unsupported_hosts, find_distro


def is_host_in_limit(name: str) -> bool:
    """Return whether the run may change a host. It reads all hosts, but ``--limit`` excludes some
    from changes.
    """
    return bool(state.is_host_in_limit(inventory.get_host(name)))


def host_error(reason: str) -> OperationError:
    """Return an error that names the current host. Raising it stops the whole run."""
    return OperationError(f"{host.name}: {reason}")


def require_fact[T](value: T | None, what: str) -> T:
    """Return a fact's value, or stop the run if it could not be read: unknown is not absent."""
    if value is None:
        raise host_error(
            f"{what} could not be read, so nothing was changed here; see the error above"
        )
    return value


def read_cached_or_recheck[T](query: HostQuery[T], what: str, due: Callable[[T], bool]) -> T:
    """Return the cached result of a query to the current host; if it shows that a change is needed,
    query the host again to be sure.

    :param what: describes the query in an error message.
    :param due: returns whether a result means that the host needs a change.
    """
    cached = peek_cached_result(query)
    return (
        require_fact(query_fresh_before_change(query), what)
        if cached is None or due(cached)
        else cached
    )


def host_distro(name: str = "") -> Distro:
    """Return the distribution that a host reported when the run began.

    A host that was never asked, such as a recorded one in tests, counts as Debian.

    :param name: the host; by default the current one.
    :raises OperationError: if it is unsupported, naming all unsupported hosts of the run.
    """
    is_run = ctx_inventory.get() is not None  # type: ignore[no-untyped-call]
    if distro := find_distro(
        _reported_os_release(inventory.get_host(name) if name and is_run else host)
    ):
        return distro
    others = {
        other.name: _reported_os_release(other)
        for other in inventory
        if is_host_in_limit(other.name)
    }
    raise OperationError("\n    ".join(explain_unsupported_hosts(others)))


def _reported_os_release(of: Any) -> str:
    return get_connection_state(of).os_release or "debian 12"


def is_host_lock_lost(of: Any) -> bool:
    """Whether the process that holds the host's lock for this run has ended."""
    lock = get_connection_state(of).lock
    return lock is not None and (lock.channel.closed or lock.channel.exit_status_ready())


def fail_operation(state: Any, host: Any, why: str) -> bool:
    """Log a reason and fail the operation on this host. For use in a FunctionCommand.

    pyinfra passes *state* and *host* only to functions whose arguments have these names.
    """
    host.log(why, logger.error)
    return False


def lock_holder_pid(of: Any) -> str:
    """Return the PID of the host's process that holds this run's lock, or an empty string.

    It lives as long as the run's connection. Without a terminal, nothing else tells a command on
    the host that its run has ended.
    """
    return get_connection_state(of).lock_holder_pid
