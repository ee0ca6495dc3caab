"""Update the packages of all hosts, including Java, with a rolling restart.

Handles one host at a time, and only when it is safe to stop. A host is rebooted if it does not run
its newest kernel, or if --patch-reboot is set; its volumes are then unlocked again. See `strongbox
help restarts`. With kafka_restart_batch, brokers that share no partition are patched together.
A host with several services is patched once and alone, when all of them are safe to stop.

Examples:
    strongbox run patch-hosts
    strongbox run patch-hosts --patch-reboot
"""

from functools import partial
from itertools import groupby

from pyinfra import host

from strongbox.deploys import unlock
from strongbox.engine.commands import Commands
from strongbox.engine.deploy_needs import DeployNeeds
from strongbox.roles.kafka import deploy as kafka
from strongbox.roles.kafka.operations import KAFKA
from strongbox.roles.kafka.settings import KafkaSettings
from strongbox.roles.patches.operations import (
    PatchTarget,
    check_patching_is_safe,
    install_updates,
    install_updates_in_batch,
)
from strongbox.roles.volumes import deploy as volumes
from strongbox.roles.volumes.keys.operations import verify_volumes_can_reopen
from strongbox.roles.volumes.operations import ensure_volumes_mounted
from strongbox.runtime.deploy_startup import begin_deploy
from strongbox.runtime.membership_steps import find_drained_brokers
from strongbox.services.lifecycle import ensure_service_started, loop_with_barriers
from strongbox.services.restart_batch_executor import BatchSchedule
from strongbox.system.archive_spec import ArchiveNeed
from strongbox.wiring import HostContext, get_host_context
from strongbox.wiring.departed_services import require_declared_services
from strongbox.wiring.host_context import hosts_in_restart_order, make_safe_to_stop_check

NEEDS = DeployNeeds(archive=ArchiveNeed.DIGEST, repeat_after_skip=True)


def patch_hosts() -> None:
    cluster = begin_deploy()
    context = get_host_context(cluster, host.name)
    require_declared_services(context)
    unlock(reports_missed_work=False)  # type: ignore[operator]
    node = PatchTarget(
        unit=context.service.unit,
        java=context.java,
        reboot=cluster.any_host.patch.reboot,
        gate=make_safe_to_stop_check(cluster, host.name),
        check=partial(kafka.check_broker_restartable, context.brokers, host.name),
        opens=partial(verify_volumes_can_reopen, context.volumes),
        start_order=[item.node.unit for item in context.active_services],
    )
    drained = find_drained_brokers(cluster)
    if host.name not in drained:
        check_patching_is_safe(node)
    order = [name for name in hosts_in_restart_order(cluster) if name not in drained]
    # A batch must not hold two members of a quorum, or two workers, so shared hosts are in none.
    brokers = [name for name in order if cluster.nodes[name].units == (KafkaSettings.unit,)]
    rounds = KAFKA.get_restart_batch_schedule(context.brokers, brokers, "patch")
    groups = groupby(order, key=lambda name: rounds if name in brokers else None)
    for batches, names in host.loop(groups):  # type: ignore[no-untyped-call]
        if batches:
            _patch_brokers_in_batches(batches, context, node)
        else:
            _patch_hosts_one_at_a_time([*names], context, node)


def _patch_hosts_one_at_a_time(names: list[str], context: HostContext, node: PatchTarget) -> None:
    for name in loop_with_barriers(names, lambda name: f"{name} is up to date"):
        if host.name == name:
            install_updates(name=f"Packages on {name}", node=node)
            volumes.unlock_volumes(context.volumes)
            for item in host.loop(context.services):  # type: ignore[no-untyped-call]
                if not item.is_idle:
                    item.service.lifecycle.start_on_current_host(item.hosts_of_same_service)


def _patch_brokers_in_batches(
    rounds: BatchSchedule, context: HostContext, node: PatchTarget
) -> None:
    def resume() -> Commands:
        if not context.volumes.settings.unencrypted:
            yield from ensure_volumes_mounted._inner(volumes=context.volumes, set_up=False)
        yield from ensure_service_started._inner(
            service=context.service.lifecycle, hosts=context.hosts_of_same_service
        )

    for step in loop_with_barriers(
        rounds.steps, lambda step: f"{rounds.step_label(step)} is up to date"
    ):
        if host.name in context.brokers:
            install_updates_in_batch(
                name=f"Packages on brokers, {rounds.step_label(step)}",
                node=node,
                rounds=rounds,
                step=step,
                resume=resume,
                _parallel=rounds.parallelism,
            )
