"""Builds the probe that reports the state of a host's declared volumes."""

from __future__ import annotations

from strongbox.engine.fact_cache import HostQuery, make_probe_query
from strongbox.roles.volumes.files import VolumesHost
from strongbox.roles.volumes.host.block_device import ObservedVolumes
from strongbox.roles.volumes.host.volume_status_probe import probe_volumes


def make_volumes_probe(of: VolumesHost) -> HostQuery[ObservedVolumes]:
    """Return the probe for each volume's device, its content and use, its open mapping and its
    mount point.
    """
    targets = [
        (item.name, item.settings.device, item.mapping, item.mount) for item in of.desired_volumes
    ]
    return make_probe_query(probe_volumes, targets, on_new_host=ObservedVolumes({}, blind=True))
