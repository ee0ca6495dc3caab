"""Runs the prechecks of all hosts before any change, and reports all failures in one error."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial

from pyinfra import host, inventory
from pyinfra.api.exceptions import OperationError
from pyinfra.context import ctx_host

from strongbox.engine.operations import in_run, once
from strongbox.inventory.cluster import Cluster
from strongbox.roles.volumes.operations import refuse_while_locked
from strongbox.wiring import key_exchange
from strongbox.wiring.hosts import site

_UNCHANGED = "Nothing was changed."


def refuse_obstacles(cluster: Cluster) -> None:
    """Raise one OperationError that lists the failed prechecks of all hosts in the run.

    Call on every host while the run is planned.
    """
    _of(cluster, host.name)  # hosts do this in parallel; then one of them combines the results
    if failures := once("obstacles", lambda: _everywhere(cluster)):
        raise OperationError("\n    ".join([*failures, _UNCHANGED]))


def _everywhere(cluster: Cluster) -> list[str]:
    """Return the error lines of all hosts' prechecks and of the cluster-wide ones."""
    names = sorted(filter(in_run, cluster.nodes))
    failures = [line for name in names for line in _of(cluster, name)]
    failures += _refused(partial(key_exchange.refuse_lockouts, site(cluster, host.name)))
    return failures + _refused(partial(refuse_while_locked, site(cluster, host.name).all_volumes))


def _of(cluster: Cluster, name: str) -> list[str]:
    return once(f"obstacles of {name}", lambda: _look(cluster, name))


def _look(cluster: Cluster, name: str) -> list[str]:
    """Run one host's prechecks and return their error lines."""
    with ctx_host.use(inventory.get_host(name)):
        return [line for check in site(cluster, name).obstacles for line in _refused(check)]


def _refused(check: Callable[[], object]) -> list[str]:
    """Run a precheck and return the lines of its OperationError; empty if it passes."""
    try:
        check()
    except OperationError as error:
        return [line for line in str(error).split("\n    ") if line != _UNCHANGED]
    return []
