"""Lists who has a copy of the cluster's metadata, for a restore from snapshots."""

from __future__ import annotations

from strongbox.roles.zookeeper.operations import list_skipped_servers
from strongbox.services.host.metadata_logs import MetadataCopy
from strongbox.services.restored_metadata import RestoredQuorum
from strongbox.wiring.host_context import HostContext


def list_restored_quorums(here: HostContext) -> list[RestoredQuorum]:
    """Return the ZooKeeper ensemble and the KRaft quorum; during a migration, both."""
    quorums = []
    if here.ensemble:
        servers = {
            name: MetadataCopy(node.layout.service, node.layout.data, is_zookeeper=True)
            for name, node in here.ensemble.items()
        }
        size = len(next(iter(here.ensemble.values())).members)
        skipped = {*list_skipped_servers(here.ensemble).values()}
        quorums.append(RestoredQuorum("ZooKeeper", size, skipped, servers))
    # In a takeover, the newest copy may be that of a voter which is not in the inventory.
    if here.controllers and not any(
        controller.quorum.with_others for controller in here.controllers.values()
    ):
        controllers = {
            name: MetadataCopy(node.layout.service, node.layout.data)
            for name, node in here.controllers.items()
        }
        brokers = {
            name: MetadataCopy(node.layout.service, node.log_dirs[0], is_voter=False)
            for name, node in here.brokers.items()
        }
        first = next(iter(here.controllers.values()))
        size, skipped = len(first.declared), {*first.skipped.values()}
        quorums.append(RestoredQuorum("Kafka controller", size, skipped, controllers, brokers))
    return quorums
