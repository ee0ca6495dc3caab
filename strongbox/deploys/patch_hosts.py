"""Update the packages of all hosts, including Java, with a rolling restart.

Handles one host at a time, and only when it is safe to stop. A host is rebooted if it does not run
its newest kernel, or if patch_reboot is set; its volumes are then unlocked again. See `strongbox
help restarts`.

Examples:
    pyinfra INVENTORY deploys/patch_hosts.py
    pyinfra INVENTORY deploys/patch_hosts.py --data patch_reboot=True
"""

from functools import partial

from pyinfra import host

from strongbox.deploys import unlock
from strongbox.roles.common.lifecycle import turn_by_turn
from strongbox.roles.kafka import deploy as kafka
from strongbox.roles.patches.operations import PatchedHost, patch, patched
from strongbox.roles.volumes import deploy as volumes
from strongbox.roles.volumes.keys.operations import opened_again
from strongbox.running.session import begin
from strongbox.site import in_turn, site, spared


def patch_hosts() -> None:
    cluster = begin()
    unlock()  # type: ignore[operator]
    here = site(cluster, host.name)
    node = PatchedHost(
        unit=here.service.unit,
        java=here.java,
        reboot=cluster.shared.patch.reboot,
        gate=spared(cluster, host.name),
        check=partial(kafka.refuse_what_never_can, here.brokers, host.name),
        opens=partial(opened_again, here.keys),
    )
    patch(node)
    for name in turn_by_turn(in_turn(cluster), lambda name: f"{name} is up to date"):
        if host.name == name:
            patched(name=f"Packages on {name}", node=node)
            volumes.unlock(here.volumes)
            if host.name not in here.idle:
                here.service.life.start_here(here.peers)
