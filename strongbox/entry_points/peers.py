"""Reads the volumes of the inventory's other hosts, which can show that the folder is outdated."""

from __future__ import annotations

from collections.abc import Collection
from dataclasses import replace
from typing import Any

from gevent.pool import Pool
from pyinfra import host, inventory, logger
from pyinfra.api.exceptions import OperationError, PyinfraError

from strongbox.engine.operations import once_per_run
from strongbox.engine.settings import SettingsError
from strongbox.entry_points.session import connect_to_peer, list_excluded_hosts
from strongbox.inventory.cluster import Cluster
from strongbox.inventory.role_hosts import CLUSTER_KEY, load_role_host
from strongbox.roles.volumes.facts import make_volumes_probe
from strongbox.roles.volumes.files import VolumesHost
from strongbox.roles.volumes.host.block_device import ObservedVolumes
from strongbox.roles.volumes.keys.header_authentication import list_header_backups
from strongbox.wiring.host_context import volumes_by_host

_AT_ONCE = 8


def observe_peers(
    cluster: Cluster, layout: object, needs_all: bool
) -> list[tuple[VolumesHost, ObservedVolumes]]:
    """Return the volumes of the cluster's hosts, also outside ``--limit``, as they are found.

    :param layout: the entry point's argument, if any. Hosts outside ``--limit`` never make that
        call, so each host with the cluster's name may have such volumes.
    :param needs_all: refuse, and not only warn, if a host with volumes cannot be read, unless
        ``--exclude`` names it.
    """
    declared = volumes_by_host(cluster)
    assumed = _assume_volumes(cluster.name, layout, declared) if layout else {}
    peers = {name: it for name, it in sorted((declared | assumed).items()) if it.luks_volumes}
    if peers.keys() <= {host.name}:
        return []
    names, excluded = [*peers], list_excluded_hosts()
    targets = [(inventory.get_host(name), peers[name]) for name in names]
    answers = Pool(_AT_ONCE).map(lambda target: _observe(*target), targets)
    found = []
    for name, answer in zip(names, answers, strict=True):
        volumes = peers[name]
        if isinstance(answer, ObservedVolumes):
            found.append((volumes, answer))
            continue
        problem = f"{name} may have newer keys than this folder, and cannot be read ({answer})"
        if needs_all and name not in excluded and (name in declared or _has_key_backups(volumes)):
            raise OperationError(
                f"{problem}: fix that, or run `git pull` and add --exclude {name}. Nothing was "
                "changed"
            )
        _warn_once(problem)
    return found


def _assume_volumes(cluster: str, layout: object, known: Collection[str]) -> dict[str, VolumesHost]:
    """Return the layout's volumes for the other hosts, found by UUID as their disks differ."""
    assumed = {}
    peer: Any
    for peer in inventory:
        if peer.name in known or peer.data.get(CLUSTER_KEY) != cluster:
            continue
        data = peer.data.dict() | {"volumes_layout": layout}
        try:
            node = load_role_host(peer.name, data, ("volumes", "custody"))
        except SettingsError:  # the role cannot be applied to it
            continue
        volumes = volumes_by_host(Cluster({peer.name: node}))[peer.name]
        by_uuid = {
            it.volume: node.volumes.layout[it.volume].model_copy(
                update={"device": f"/dev/disk/by-uuid/{it.uuid}"}
            )
            for it in volumes.luks_volumes
        }
        settings = node.volumes.model_copy(update={"layout": {**node.volumes.layout, **by_uuid}})
        assumed[peer.name] = replace(volumes, settings=settings)
    return assumed


def _observe(peer: Any, volumes: VolumesHost) -> ObservedVolumes | str:
    """Return what a host has, or why it cannot be read."""
    try:
        connect_to_peer(peer)
        # Not as a fact, which would run with the project's own defaults for sudo.
        observed: ObservedVolumes = make_volumes_probe(volumes).call.run_on(peer)
    except PyinfraError as error:
        return str(error).removeprefix(f"{peer.name}: ")
    return observed


def _has_key_backups(volumes: VolumesHost) -> bool:
    return any(list_header_backups(it, volumes.key_backup_store) for it in volumes.luks_volumes)


def _warn_once(text: str) -> None:
    once_per_run(text, lambda: logger.warning(text))
