"""Reads the state of a cluster's migration to KRaft from ZooKeeper, and removes it for a rollback.

Runs on hosts, with the brokers' ZooKeeper certificate.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Any

from strongbox.engine.host.probe_helpers import CallError
from strongbox.protocol.any_server_query import Answer, ServerConnection, query_any_server
from strongbox.protocol.kafka_api import Transport
from strongbox.protocol.zookeeper_api import (
    END_OF_SESSION,
    ZOOKEEPER_SESSION,
    check_znode_deleted,
    parse_znode_children,
    parse_znode_data,
    znode_children_request,
    znode_data_request,
    znode_delete_request,
)

_CONTROLLER, _MIGRATION, _SETTINGS = "controller", "migration", "config/brokers"
# Marks a password in a broker's dynamic configuration.
_PASSWORD = "encryptedPassword"  # noqa: S105


@dataclass(frozen=True)
class ZookeeperMigrationState:
    """The state of the migration to KRaft, as stored in ZooKeeper.

    :param left: KRaft controllers have stored any state there.
    :param copied: ZooKeeper's metadata has been copied to the controllers.
    :param decides: a KRaft controller is the cluster's active controller.
    :param brokers: the IDs of the brokers that are connected to ZooKeeper.
    :param passwords: the brokers whose dynamic configuration contains a password.
    :param epoch: the controller epoch of the last write; each active controller has its own.
    """

    left: bool
    copied: bool
    decides: bool
    brokers: Sequence[int]
    passwords: Sequence[str] = ()
    epoch: int = -1


@dataclass(frozen=True)
class ZookeeperClient:
    """How a host reaches a cluster's znodes.

    :param chroot: the cluster's root znode.
    """

    connection: ServerConnection
    chroot: str


class ClusterZnodes:
    """The znodes of one Kafka cluster, accessed through an open ZooKeeper session."""

    def __init__(self, ask: Transport, chroot: str) -> None:
        self._ask, self._chroot = ask, chroot

    def read_json(self, name: str) -> dict[str, Any]:
        found = json.loads(
            parse_znode_data(self._ask(znode_data_request(f"{self._chroot}/{name}"))) or b"{}"
        )
        return found if isinstance(found, dict) else {}

    def list_children(self, name: str) -> list[str]:
        return parse_znode_children(self._ask(znode_children_request(f"{self._chroot}/{name}")))

    def delete(self, name: str) -> None:
        check_znode_deleted(self._ask(znode_delete_request(f"{self._chroot}/{name}")))

    @property
    def is_metadata_migrated(self) -> bool:
        return int(self.read_json(_MIGRATION).get("kraft_metadata_offset", -1)) > 0

    @property
    def has_kraft_controller(self) -> bool:
        return int(self.read_json(_CONTROLLER).get("kraftControllerEpoch", -1)) >= 0


def read_migration_state(nodes: ClusterZnodes) -> ZookeeperMigrationState:
    return ZookeeperMigrationState(
        left=bool(nodes.read_json(_MIGRATION)) or nodes.has_kraft_controller,
        copied=nodes.is_metadata_migrated,
        decides=nodes.has_kraft_controller,
        epoch=int(nodes.read_json(_MIGRATION).get("kraft_metadata_epoch", -1)),
        brokers=sorted(map(int, nodes.list_children("brokers/ids"))),
        passwords=[
            name
            for name in sorted(nodes.list_children(_SETTINGS))
            if _PASSWORD in str(nodes.read_json(f"{_SETTINGS}/{name}"))
        ],
    )


def read_cluster_id(nodes: ClusterZnodes) -> str:
    """Return the cluster ID for new controllers, unless the metadata was already migrated."""
    if nodes.is_metadata_migrated:
        raise CallError(
            "ZooKeeper's metadata was already migrated to KRaft controllers, and new controllers "
            "would erase it: restore the data of a majority of the controllers or, if the brokers "
            "are still connected to ZooKeeper, roll back first: `strongbox run migrate-to-kraft "
            "--migrate-rollback`"
        )
    return str(nodes.read_json("cluster/id")["id"])


def delete_kraft_znodes(nodes: ClusterZnodes) -> None:
    # In this order, so that a controller that comes back finds no migration to continue.
    nodes.delete(_MIGRATION)
    if nodes.has_kraft_controller:
        nodes.delete(_CONTROLLER)


def run_zookeeper_session(
    client: ZookeeperClient, act: Callable[[ClusterZnodes], Answer]
) -> Answer:
    """Call *act* in a session with the first server that responds, and return its result.

    :raises CallError: if none does.
    """

    def run_in_session(ask: Transport) -> Answer:
        ask(ZOOKEEPER_SESSION)
        result = act(ClusterZnodes(ask, client.chroot))
        ask(END_OF_SESSION)
        return result

    try:
        return query_any_server(client.connection, run_in_session)
    except OSError as error:
        raise CallError(str(error)) from None


def probe_migration_state(client: ZookeeperClient) -> ZookeeperMigrationState:
    return run_zookeeper_session(client, read_migration_state)


def delete_migration_state(client: ZookeeperClient) -> None:
    """Delete the KRaft controllers' state, so that a broker becomes the controller again."""
    run_zookeeper_session(client, delete_kraft_znodes)
