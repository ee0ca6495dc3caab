"""Move brokers to encrypted EBS volumes.

Handles one broker at a time, and only when it is safe to stop and a trial has shown that AWS allows
each step. Other services on its host stop with it. The old volume is kept until a separate run
names it in --ebs-delete-old. See `strongbox help aws`.

Examples:
    strongbox run ebs-reencrypt
    strongbox run ebs-reencrypt --ebs-delete-old vol-0123456789abcdef0
"""

from functools import partial

from pyinfra import host

from strongbox.engine.commands import Commands
from strongbox.engine.deploy_needs import DeployNeeds
from strongbox.roles.ebs.deploy import reencrypt_ebs_volumes
from strongbox.roles.ebs.operations import BrokerControl
from strongbox.roles.kafka.operations import KAFKA
from strongbox.roles.kafka.shell_commands import make_in_sync_call
from strongbox.runtime.deploy_startup import begin_deploy
from strongbox.system.archive_spec import ArchiveNeed
from strongbox.wiring import HostContext, get_host_context
from strongbox.wiring.host_context import build_ebs_hosts, make_safe_to_stop_check

NEEDS = DeployNeeds(
    archive=ArchiveNeed.DIGEST,
    all_hosts="it changes volumes in AWS, and must first see which of them each host uses",
)


def ebs_reencrypt() -> None:
    cluster = begin_deploy()
    brokers = get_host_context(cluster, host.name).brokers
    reencrypt_ebs_volumes(
        build_ebs_hosts(cluster),
        {
            name: BrokerControl(
                unit="kafka",
                gate=make_safe_to_stop_check(cluster, name),
                come_up=partial(_start_services, get_host_context(cluster, name)),
                in_sync=make_in_sync_call(node),
            )
            for name, node in brokers.items()
        },
        cluster.nodes[host.name].ebs.delete_old,
        partial(KAFKA.leader, brokers),
    )


def _start_services(context: HostContext) -> Commands:
    for item in context.active_services:
        yield from item.service.lifecycle.start_and_wait(item.service_role_input, "start")
