"""Describes a lab for ``python -m lab info``."""

from __future__ import annotations

import shlex
from typing import Any

from lab import network
from lab.driver import HostDriver
from lab.state import DOMAIN, INVENTORY, USER, Lab

#: The listener of each client bundle.
CLIENTS = {"admin": "INTERNAL", "demo": "CLIENT"}


def describe(lab: Lab, drive: HostDriver) -> dict[str, Any]:
    """Return the lab's description, for JSON. Paths are absolute."""
    hosts = lab.hosts()
    return {
        "name": lab.name,
        "driver": {"name": drive.name, "own_kernel": drive.own_kernel},
        "pace": lab.pace,
        "namespace": lab.namespace,
        "namespace_exists": network.exists(lab),
        "network": {
            "subnet": str(lab.gateway.network),
            "bridge": network.BRIDGE,
            "bridge_address": str(lab.gateway.ip),
            "domain": DOMAIN,
        },
        # Command prefixes that enter the lab's network, without and with its host names.
        "enter": shlex.join(network.inside(lab)),
        "enter_with_names": shlex.join(network.inside_with_names(lab)),
        "hosts": [
            {
                "name": host.name,
                "fqdn": host.fqdn,
                "address": host.address,
                "role": host.role,
                "groups": host.groups,
                "running": drive.is_running(host),
                "disks": [
                    {"name": disk.name, "image": str(disk.image), "link": disk.link}
                    for disk in lab.disks(host)
                ],
            }
            for host in hosts
        ],
        "ssh": {
            "user": USER,
            "port": 22,
            "key": str(lab.key),
            "known_hosts": str(lab.known_hosts),
        },
        "listeners": listeners() if hosts and network.exists(lab) else {},
        "clients": {
            name: {
                "folder": str(lab.clients / name),
                "exists": (lab.clients / name).is_dir(),
                "listener": listener,
                "files": {file.name: str(file) for file in sorted((lab.clients / name).glob("*"))},
            }
            for name, listener in CLIENTS.items()
        },
        "authorities": str(lab.ca_dir),
        "etc_hosts": str(lab.etc_hosts),
    }


def listeners() -> dict[str, str]:
    """Return the servers of each declared listener; none if the declaration is invalid."""
    # These imports are slow, and no other command needs them.
    from strongbox.engine.settings import SettingsError
    from strongbox.inventory.loader import read_cluster
    from strongbox.wiring.host_context import listener_addresses

    try:
        cluster = read_cluster(INVENTORY)
    except SettingsError:
        return {}
    names = ("CLIENT", "INTERNAL", "zookeeper", "CONTROLLER", "CONNECT")
    return {name: ",".join(found) for name in names if (found := listener_addresses(cluster, name))}
