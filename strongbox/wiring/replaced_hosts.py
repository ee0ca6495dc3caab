"""Finds the hosts that have taken over existing volumes, and have nothing installed yet."""

from __future__ import annotations

from pyinfra import host

from strongbox.engine.current_host import is_host_in_limit
from strongbox.engine.file_plan import PathKind
from strongbox.engine.operations import once_per_run
from strongbox.engine.path_queries import get_path_states
from strongbox.roles.volumes.operations import has_volume_with_data
from strongbox.wiring.host_context import HostContext


def find_replaced_hosts(here: HostContext) -> list[str]:
    """Return this run's hosts that have volumes with data, but not all their services' units.

    Call on every host while the run is planned.
    """

    def is_replaced(name: str) -> bool:
        if not has_volume_with_data(name, here.volumes_of_all_hosts):
            return False
        other = here.cluster_context.hosts[name]
        # A controller that waits for a migration has no unit, so another service must tell.
        services = [item for item in other.services if not item.is_idle] or [other]
        units = [f"/etc/systemd/system/{item.node.unit}.service" for item in services]
        states = get_path_states(units, name=name)
        return any(states[unit].kind is PathKind.ABSENT for unit in units)

    is_replaced(host.name)  # hosts do this in parallel; then one of them combines the results
    names = sorted(here.cluster.nodes.keys() - {*here.cluster.excluded_down_hosts})
    return once_per_run(
        "replaced hosts", lambda: [*filter(is_replaced, filter(is_host_in_limit, names))]
    )
