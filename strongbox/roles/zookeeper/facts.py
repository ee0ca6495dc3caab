"""Builds the probe for the state of a ZooKeeper server."""

from __future__ import annotations

from strongbox.engine.fact_cache import Question, question
from strongbox.roles.zookeeper.files import ZookeeperHost
from strongbox.roles.zookeeper.host.member import Peer as Peer
from strongbox.roles.zookeeper.host.member import SeenMember as SeenMember
from strongbox.roles.zookeeper.host.member import member


def member_question(node: ZookeeperHost) -> Question[SeenMember]:
    """Return the probe for a server's unit state, files, and ``srvr`` and ``mntr`` output."""
    layout = node.layout
    return question(
        member,
        layout.service,
        [*node.store_files],
        f"{layout.config}/zoo.cfg",
        layout.data,
        (node.common.hostname, node.settings.client_port, node.store.password),
        blank=SeenMember(askable=False),
    )
