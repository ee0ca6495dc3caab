"""Reassign partitions to balance brokers, racks and disks.

Run it after adding brokers. --move-off drains a broker and removes it from the cluster, whether or
not it still runs. --move-cancel cancels the reassignments in progress. See
`strongbox help scaling`.

Examples:
    strongbox run move-partitions
    strongbox run move-partitions --move-off kafka3
    strongbox run move-partitions --move-cancel
"""

from strongbox.engine.deploy_needs import DeployNeeds
from strongbox.engine.operations import once_per_run
from strongbox.roles.moves.deploy import move_partitions_and_drain
from strongbox.runtime.deploy_startup import begin_deploy
from strongbox.wiring.access import build_broker_connections
from strongbox.wiring.desired_placement import reassignment_placement

NEEDS = DeployNeeds(
    all_hosts="replicas cannot be copied to a broker that is down; to remove one for good, use "
    "--data move_off=HOST",
    removes_brokers=True,
)


def move_partitions() -> None:
    cluster = begin_deploy()
    move_partitions_and_drain(
        once_per_run("wanted partitions", lambda: reassignment_placement(cluster)),
        build_broker_connections(cluster),
        cluster.any_host.move.cancel,
    )
