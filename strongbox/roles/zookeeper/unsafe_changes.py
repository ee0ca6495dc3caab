"""Detects changes to ports, server IDs and membership that a running ensemble cannot survive.

Pure: compares the declaration with the files on the hosts. A file does not prove what the process
was started with, so a server that runs with the declared configuration is never reported.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping

from strongbox.roles.zookeeper.host.server_probe import ObservedZookeeper
from strongbox.roles.zookeeper.restart_safety import ServerMode, ServerState
from strongbox.roles.zookeeper.settings import ZookeeperSettings

_STOP = (
    "stop the brokers (sudo systemctl stop kafka) and then ZooKeeper on all members "
    "(sudo systemctl stop zookeeper), and run again"
)


def find_unsafe_ensemble_changes(
    seen: Mapping[str, ObservedZookeeper],
    declared: Mapping[str, ZookeeperSettings],
    states: Mapping[str, ServerState],
    skipped: Collection[int] = (),
) -> list[str]:
    """Return one message per declared change that is unsafe while any ZooKeeper server runs.

    If all servers are stopped, anything may change: they find each other through the new files.

    :param skipped: the IDs of further declared servers, which this run skips.
    """
    if not any(item.running for item in seen.values()):
        return []
    # The leader runs with the declared IDs and ports, so servers that differ are being corrected to
    # match it.
    if any(state.role is ServerMode.LEADER and state.as_declared for state in states.values()):
        return []
    differing = {name: item for name, item in sorted(seen.items()) if not states[name].as_declared}
    messages = _find_changed_ports(differing, declared)
    for name, item in differing.items():
        new, old = declared[name].id, item.id
        if item.has_data and old not in (None, new):
            messages.append(
                f"{name}: zookeeper_id is {new}, but the host has the data of server {old}, and "
                f"the other servers would not count its vote. Set it back to {old}. To renumber "
                f"the servers, {_STOP}. If the data is from another ensemble, stop ZooKeeper on "
                "this host and remove version-2 from its data folder: it then syncs from the other "
                "servers"
            )
    return messages + _find_removed_members(seen, differing, declared, skipped)


def _find_changed_ports(
    observed_by_host: Mapping[str, ObservedZookeeper], declared: Mapping[str, ZookeeperSettings]
) -> list[str]:
    """Return one message per changed port, naming the servers whose zoo.cfg has the old value."""
    changed: dict[tuple[str, int, int], set[str]] = {}
    for name, observed in observed_by_host.items():
        pairs = [("client_port", observed.client_port)]
        for peer in observed.peers.values():
            pairs += [("quorum_port", peer.quorum_port), ("election_port", peer.election_port)]
        for key, present in pairs:
            new = getattr(declared[name], key)
            if present is not None and present != new:
                changed.setdefault((key, new, present), set()).add(name)
    return [
        f"{', '.join(sorted(names))}: zookeeper_{key} is {new}, but zoo.cfg has {present}: members "
        "on different ports cannot reach each other, so a port cannot change while any member is "
        f"running. Set it back, or {_STOP}"
        for (key, new, present), names in sorted(changed.items())
    ]


def _find_removed_members(
    observed: Mapping[str, ObservedZookeeper],
    differing: Mapping[str, ObservedZookeeper],
    declared: Mapping[str, ZookeeperSettings],
    skipped: Collection[int],
) -> list[str]:
    """Return one message per server that is still in zoo.cfg, but no longer in the inventory."""
    configured_peers = {
        number: peer for item in differing.values() for number, peer in item.peers.items()
    }
    new = sorted(
        name
        for name, item in declared.items()
        if configured_peers and item.id not in configured_peers
    )
    # A server whose ID was changed in place gets its own message in `find_unsafe_ensemble_changes`.
    present_ids = {item.id for item in declared.values()} | {
        item.id for item in observed.values() if item.has_data
    }
    messages = []
    for number, peer in sorted(configured_peers.items()):
        if number in present_ids or number in skipped:
            continue
        if new:
            messages.append(
                f"{new[0]}: zookeeper_id is {declared[new[0]].id}, but the ensemble still has "
                f"server {number} ({peer.hostname}), which is not in the inventory, so a new "
                "server would not become a voter. To replace a lost server, give the new host its "
                f"zookeeper_id ({number}) and an empty data folder; the old server must never "
                "start again"
            )
        else:
            messages.append(
                f"server {number} ({peer.hostname}) is not in the inventory, but is a member of "
                "the running ensemble. Put it back. To shrink the ensemble, "
                f"{_STOP.removesuffix(', and run again')}, disable it on the servers that leave "
                "(sudo systemctl disable --now zookeeper), and run again"
            )
    return messages
