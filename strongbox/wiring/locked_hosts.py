"""Finds the hosts that wait for deploys/unlock.py."""

from __future__ import annotations

from collections.abc import Collection

from pyinfra import host
from pyinfra.api.exceptions import PyinfraError

from strongbox.engine.current_host import is_host_in_limit
from strongbox.engine.fact_cache import get_cached_or_query
from strongbox.engine.operations import once_per_run
from strongbox.roles.volumes.host.block_device import ObservedVolumes
from strongbox.roles.volumes.operations import make_volume_state_probe, plan_or_refuse_volumes
from strongbox.roles.volumes.plan import needs_unlocking
from strongbox.wiring.host_context import HostContext


def list_locked_volumes(here: HostContext, observed: ObservedVolumes) -> list[str]:
    """Return the host's volumes that are intact, and only need to be opened and mounted."""
    plans = plan_or_refuse_volumes(here.volumes, observed).items()
    return [name for name, plan in plans if not isinstance(plan, str) and needs_unlocking(plan)]


def find_locked_hosts(here: HostContext, unreachable: Collection[str]) -> dict[str, list[str]]:
    """Return the locked volumes of each host of the run whose service is down. Call on every host.

    A service that runs without its volumes may write to a plain disk, so its host is not listed,
    and a verification inspects it in full.
    """

    def find_once(name: str) -> list[str]:
        if name in unreachable or not is_host_in_limit(name):
            return []
        return once_per_run(
            f"locked volumes of {name}", lambda: _find_locked(here.cluster_context.hosts[name])
        )

    find_once(host.name)  # hosts do this in parallel; then one of them combines the results
    return once_per_run(
        "locked hosts",
        lambda: {name: found for name in here.cluster.nodes if (found := find_once(name))},
    )


def _find_locked(context: HostContext) -> list[str]:
    if context.volumes.settings.unencrypted:
        return []
    try:
        observed = get_cached_or_query(make_volume_state_probe(context.volumes), context.name)
        if not (locked := list_locked_volumes(context, observed) if observed else []):
            return []
        is_running = any(item.observe_service().running for item in context.services)
    except PyinfraError:  # the host's checks report that
        return []
    return [] if is_running else locked
