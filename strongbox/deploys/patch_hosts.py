"""Update the packages of all hosts, including Java, with a rolling restart.

Handles one host at a time, and only when it is safe to stop. A host is rebooted if it does not run
its newest kernel, or if patch_reboot is set; its volumes are then unlocked again. See `strongbox
help restarts`. With kafka_restart_batch, brokers that share no partition are patched together.

Examples:
    pyinfra INVENTORY deploys/patch_hosts.py
    pyinfra INVENTORY deploys/patch_hosts.py --data patch_reboot=True
"""

from functools import partial
from itertools import groupby

from pyinfra import host

from strongbox.deploys import unlock
from strongbox.engine.operations import Commands
from strongbox.roles.kafka import deploy as kafka
from strongbox.roles.kafka.operations import KAFKA
from strongbox.roles.patches.operations import PatchedHost, patch, patched, patched_in_batch
from strongbox.roles.volumes import deploy as volumes
from strongbox.roles.volumes.keys.operations import opened_again
from strongbox.roles.volumes.operations import mounted_volumes
from strongbox.runtime.session import begin
from strongbox.services.lifecycle import start, turn_by_turn
from strongbox.services.restart_rounds import Rounds
from strongbox.wiring import HostSite, in_turn, site, spared


def patch_hosts() -> None:
    cluster = begin()
    unlock()  # type: ignore[operator]
    host_site = site(cluster, host.name)
    node = PatchedHost(
        unit=host_site.service.unit,
        java=host_site.java,
        reboot=cluster.shared.patch.reboot,
        gate=spared(cluster, host.name),
        check=partial(kafka.refuse_what_never_can, host_site.brokers, host.name),
        opens=partial(opened_again, host_site.keys),
    )
    patch(node)
    order = in_turn(cluster)
    brokers = [name for name in order if name in host_site.brokers]
    rounds = KAFKA.rounds(host_site.brokers, brokers, "patch")
    groups = groupby(order, key=lambda name: rounds if name in host_site.brokers else None)
    for batches, names in host.loop(groups):  # type: ignore[no-untyped-call]
        if batches:
            _in_batches(batches, host_site, node)
        else:
            _one_at_a_time([*names], host_site, node)


def _one_at_a_time(names: list[str], here: HostSite, node: PatchedHost) -> None:
    for name in turn_by_turn(names, lambda name: f"{name} is up to date"):
        if host.name == name:
            patched(name=f"Packages on {name}", node=node)
            volumes.unlock(here.volumes)
            if host.name not in here.idle:
                here.service.life.start_here(here.peers)


def _in_batches(rounds: Rounds, here: HostSite, node: PatchedHost) -> None:
    def resume() -> Commands:
        if not here.volumes.settings.unencrypted:
            yield from mounted_volumes._inner(volumes=here.volumes, set_up=False)
        yield from start._inner(service=here.service.life, hosts=here.peers)

    for step in turn_by_turn(rounds.steps, lambda step: f"{rounds.label(step)} is up to date"):
        if host.name in here.brokers:
            patched_in_batch(
                name=f"Packages on brokers, {rounds.label(step)}",
                node=node,
                rounds=rounds,
                step=step,
                resume=resume,
                _parallel=rounds.parallel,
            )
