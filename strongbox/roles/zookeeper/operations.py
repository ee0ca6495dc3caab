"""The ZooKeeper-specific steps of starts and restarts, and their health check."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import replace

from strongbox.roles.zookeeper import restart_safety
from strongbox.roles.zookeeper.facts import make_zookeeper_probe
from strongbox.roles.zookeeper.files import (
    ZookeeperHost,
    expected_start_digests,
    readiness_check_command,
    render_zookeeper_files,
)
from strongbox.roles.zookeeper.host.server_probe import ObservedZookeeper
from strongbox.services.lifecycle import ServiceLifecycle

Ensemble = Mapping[str, ZookeeperHost]


def derive_server_states(
    seen: Mapping[str, ObservedZookeeper], ensemble: Ensemble
) -> dict[str, restart_safety.ServerState]:
    """Return each server's role and sync state, by host, from the probe results."""
    return {
        name: _derive_server_state(item, ZOOKEEPER.needs_restart(item, ensemble[name]))
        for name, item in seen.items()
    }


def _derive_server_state(observed: ObservedZookeeper, outdated: bool) -> restart_safety.ServerState:
    if not observed.running:
        return restart_safety.DOWN
    return replace(restart_safety.parse_server_state(observed.answer), as_declared=not outdated)


def list_skipped_servers(ensemble: Ensemble) -> dict[int, str]:
    """Return the host name of each declared server that this run skips, by ID."""
    present = {node.common.hostname for node in ensemble.values()}
    members = next(iter(ensemble.values())).members
    return {number: hostname for number, hostname in members.items() if hostname not in present}


def count_skipped_servers_as_down(
    states: Mapping[str, restart_safety.ServerState], ensemble: Ensemble
) -> dict[str, restart_safety.ServerState]:
    """Return the states of all declared servers, given those of this run."""
    return {**dict.fromkeys(list_skipped_servers(ensemble).values(), restart_safety.DOWN), **states}


def find_zookeeper_stop_blockers(names: Iterable[str], ensemble: Ensemble) -> list[str]:
    """Probe the ensemble now, and return a message for each named server that cannot stop
    safely.
    """
    observed = {
        member: ZOOKEEPER.observe_host_state(member, ensemble, now=True) for member in ensemble
    }
    states = count_skipped_servers_as_down(derive_server_states(observed, ensemble), ensemble)
    return [
        str(refusal)
        for name in names
        if (refusal := restart_safety.find_quorum_risk_of_stopping(states, name))
    ]


def _find_leader_host(ensemble: Ensemble) -> str | None:
    observed = {name: ZOOKEEPER.observe_host_state(name, ensemble) for name in ensemble}
    leads = (restart_safety.ServerMode.LEADER, restart_safety.ServerMode.STANDALONE)
    states = derive_server_states(observed, ensemble)
    return next((name for name, item in states.items() if item.role in leads), None)


ZOOKEEPER: ServiceLifecycle[ZookeeperHost, ObservedZookeeper] = ServiceLifecycle(
    "ZooKeeper",
    render_files=render_zookeeper_files,
    expected_start_digests=expected_start_digests,
    make_probe=make_zookeeper_probe,
    ready=readiness_check_command,
    explain_unsafe_stop=lambda name, ensemble: "".join(
        find_zookeeper_stop_blockers([name], ensemble)
    ),
    leader=_find_leader_host,
    choose_start_action=lambda observed, outdated: restart_safety.choose_start_action(
        _derive_server_state(observed, outdated), observed.enabled
    ),
    has_declared_port=lambda observed, node: (
        observed.client_port in (None, node.settings.client_port)
    ),
    reloads_keystores=False,
    without_data="the remaining servers",
)
# Deploys import these from here.
require_safe_to_stop, observe = ZOOKEEPER.require_safe_to_stop, ZOOKEEPER.observe_host_state
