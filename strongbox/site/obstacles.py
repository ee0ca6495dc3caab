"""What stands in the way of a run: all of it, on all of its hosts, in one message."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial

from pyinfra import host, inventory
from pyinfra.api.exceptions import OperationError
from pyinfra.context import ctx_host

from strongbox.declared.cluster import Cluster
from strongbox.roles.common.operations import in_run, once
from strongbox.roles.volumes.operations import refuse_while_locked
from strongbox.site import key_exchange
from strongbox.site.hosts import site

_UNCHANGED = "Nothing was changed."


def refuse_obstacles(cluster: Cluster) -> None:
    """Called by every host while the run is planned."""
    _of(cluster, host.name)  # at the same time as the others; then one puts the answers together
    if found := once("obstacles", lambda: _everywhere(cluster)):
        raise OperationError("\n    ".join([*found, _UNCHANGED]))


def _everywhere(cluster: Cluster) -> list[str]:
    names = sorted(filter(in_run, cluster.nodes))
    found = [line for name in names for line in _of(cluster, name)]
    found += _refused(partial(key_exchange.refuse_lockouts, site(cluster, host.name)))
    return found + _refused(partial(refuse_while_locked, site(cluster, host.name).all_volumes))


def _of(cluster: Cluster, name: str) -> list[str]:
    return once(f"obstacles of {name}", lambda: _look(cluster, name))


def _look(cluster: Cluster, name: str) -> list[str]:
    with ctx_host.use(inventory.get_host(name)):
        return [line for check in site(cluster, name).obstacles for line in _refused(check)]


def _refused(check: Callable[[], object]) -> list[str]:
    try:
        check()
    except OperationError as error:
        return [line for line in str(error).split("\n    ") if line != _UNCHANGED]
    return []
