"""Refuses a host that says that it is locked while the cluster still reaches its services.

A locked host runs no service. So the run is then talking to another machine than the cluster is.
"""

from __future__ import annotations

import shlex
from contextlib import suppress

from pyinfra import host, inventory

from strongbox.engine.call_format import HostCallError
from strongbox.engine.host_calls import host_call
from strongbox.engine.host_identity import CONFIRM_SETTING, Proof, get_pin
from strongbox.engine.run_options import SessionError
from strongbox.inventory.cluster import Cluster
from strongbox.wiring.host.live_ports import list_live_ports
from strongbox.wiring.host_context import get_host_context


def refuse_live_hosts(cluster: Cluster) -> None:
    """Stop the run if the current host has not proved its pin, and another host sees it serve."""
    pin = get_pin(inventory.get_host(host.name))
    if not pin or pin.proof not in (Proof.CONSOLE, Proof.SSH_KEY):
        return
    node = cluster.nodes[host.name]
    listeners = get_host_context(cluster, host.name).listeners
    ports = sorted({listener.port for listener in listeners} - {node.metrics.port})
    call = host_call(list_live_ports, node.common.hostname, ports)
    for witness in _choose_witnesses(cluster):
        with suppress(HostCallError):
            if live := sorted({*call.run_on(inventory.get_host(witness))}.intersection(ports)):
                option = shlex.quote(f"{CONFIRM_SETTING}={pin.format_confirmation(host.name)}")
                raise SessionError(
                    f"{host.name}: it says that it is locked, but {witness} reaches a service at "
                    f"{node.common.hostname}:{live[0]}, so a copy of its root disk may be posing "
                    "as it: follow `strongbox help host-identity`. Nothing was changed\n    Only "
                    "if you know that this machine replaces the running one, repeat the command "
                    f"with --data {option}"
                )


def _has_proved_its_pin(name: str) -> bool:
    pin = get_pin(inventory.get_host(name))
    return bool(pin and pin.proof is Proof.PIN)


def _choose_witnesses(cluster: Cluster) -> list[str]:
    """Return one host of each kind, as a firewall may open a port to only some kinds."""
    witnesses = []
    for group in (
        cluster.brokers,
        cluster.controllers,
        cluster.zookeepers,
        cluster.connect_workers,
    ):
        present = sorted(group.keys() - cluster.excluded_down_hosts)
        witnesses += [*filter(_has_proved_its_pin, present)][:1]
    return [*dict.fromkeys(witnesses)]
