"""Write a Java heap dump of one host's service.

The dump contains keys and messages in clear text. It is therefore stored on the encrypted volume,
is readable only by root, and is deleted after hardening_heap_dump_minutes. See `strongbox help
hardening`.

Examples:
    strongbox run heap-dump kafka1
    strongbox run heap-dump kafka1/kafka-controller
"""

from functools import partial

from pyinfra import host

from strongbox.engine.commands import Commands
from strongbox.engine.deploy_needs import DeployNeeds
from strongbox.roles.hardening import deploy as hardening
from strongbox.runtime.deploy_startup import begin_deploy
from strongbox.services.awaited_services import require_services_checked
from strongbox.system.archive_spec import ArchiveNeed
from strongbox.wiring import HostContext, get_host_context
from strongbox.wiring.host_context import hardening_by_host, make_safe_to_stop_check

NEEDS = DeployNeeds(
    archive=ArchiveNeed.DIGEST,
    find_target=lambda cluster: cluster.any_host.hardening.heap_dump.partition("/")[0],
)


def heap_dump() -> None:
    cluster = begin_deploy()
    node = cluster.nodes[host.name]
    unit = node.hardening.heap_dump.partition("/")[2] or node.unit
    hardening.dump_heap(
        hardening_by_host(cluster),
        make_safe_to_stop_check(cluster, host.name, unit),
        partial(_wait_until_serving, get_host_context(cluster, host.name), unit),
    )
    require_services_checked(name="Check that the service was waited for")


def _wait_until_serving(context: HostContext, unit: str) -> Commands:
    for item in context.services:
        if item.node.unit == unit:
            yield from item.service.lifecycle.wait_after_pause(item.hosts_of_same_service)
