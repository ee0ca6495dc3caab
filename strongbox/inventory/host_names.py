"""Lets the settings that name a host by its DNS name take its name in the inventory too."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace

from strongbox.engine.settings import RoleSettings
from strongbox.inventory.cluster import Cluster
from strongbox.roles.volumes.settings import split_wipe_confirmations

# The character that follows the host's name in each setting.
_VOLUME_SETTINGS = {
    "wipe_confirm": ":",
    "keyslot_confirm": "/",
    "header_confirm": "/",
    "reencrypt_confirm": "/",
    "restore": "/",
}
_HARDENING_SETTINGS = {"heap_dump": "/"}


def expand_host_names(cluster: Cluster) -> Cluster:
    """Return the cluster with values such as ``kafka1/main`` as ``kafka1.example.com/main``."""
    volumes = {name: node.volumes_host for name, node in cluster.nodes.items()}
    hostnames = {name: node.common.hostname for name, node in cluster.nodes.items()}
    nodes = {
        name: replace(
            node,
            volumes=_expand(node.volumes, _VOLUME_SETTINGS, volumes),
            hardening=_expand(node.hardening, _HARDENING_SETTINGS, hostnames),
        )
        for name, node in cluster.nodes.items()
    }
    return replace(cluster, nodes=nodes)


def _expand[S: RoleSettings](
    settings: S, separators: Mapping[str, str], full_names: Mapping[str, str]
) -> S:
    def expand(value: str, separator: str) -> str:
        host, *rest = value.partition(separator)
        # A full name keeps its meaning, even if it is another host's name in the inventory.
        return (
            value if host in full_names.values() else "".join([full_names.get(host, host), *rest])
        )

    changes = {}
    for field, separator in separators.items():
        if value := getattr(settings, field):
            items = split_wipe_confirmations(value) if field == "wipe_confirm" else value.split(",")
            changes[field] = ",".join(expand(item, separator) for item in items)
    return settings.model_copy(update=changes) if changes else settings
