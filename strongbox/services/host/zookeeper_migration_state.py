"""Reads the state of a cluster's migration to KRaft from ZooKeeper, and removes it for a rollback.

Runs on hosts, as root: ``python3 -I -c THIS QUESTION STEP``, see `engine.bundler`. QUESTION is
JSON, see `services.broker_controller_common.ZookeeperAccess`. STEP is one of:

- ``look``: print one line of JSON. It says whether KRaft controllers have ``left`` any state in
  ZooKeeper, whether they have ``copied`` the metadata, whether one of them ``decides`` (is the
  brokers' controller), the KRaft ``epoch`` of the latest metadata written there, the IDs of the
  connected ``brokers``, and which brokers have dynamically set ``passwords``.
- ``id``: print the cluster ID for a new quorum; fail if the metadata was already migrated.
- ``leave``: delete the KRaft controllers' state, so that a broker becomes the controller again.
"""

from __future__ import annotations

import json
import sys
from typing import Any

from strongbox.protocol.any_server_query import Transport, query_any_server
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


def report_migration_state(nodes: ClusterZnodes) -> str:
    return json.dumps({
        "left": bool(nodes.read_json(_MIGRATION)) or nodes.has_kraft_controller,
        "copied": nodes.is_metadata_migrated,
        "decides": nodes.has_kraft_controller,
        "epoch": int(nodes.read_json(_MIGRATION).get("kraft_metadata_epoch", -1)),
        "brokers": sorted(map(int, nodes.list_children("brokers/ids"))),
        "passwords": [
            name
            for name in sorted(nodes.list_children(_SETTINGS))
            if _PASSWORD in str(nodes.read_json(f"{_SETTINGS}/{name}"))
        ],
    })  # fmt: skip


def read_cluster_id(nodes: ClusterZnodes) -> str:
    """Return the cluster ID for new controllers; exit if the metadata was already migrated."""
    if nodes.is_metadata_migrated:
        sys.exit(
            "ZooKeeper's metadata was already migrated to KRaft controllers, and new controllers "
            "would erase it: restore the data of a majority of the controllers or, if the brokers "
            "are still connected to ZooKeeper, roll back first: deploys/migrate_to_kraft.py --data "
            "migrate_rollback=True"
        )
    return str(nodes.read_json("cluster/id")["id"])


def delete_kraft_znodes(nodes: ClusterZnodes) -> str:
    # In this order, so that a controller that comes back finds no migration to continue.
    nodes.delete(_MIGRATION)
    if nodes.has_kraft_controller:
        nodes.delete(_CONTROLLER)
    return ""


def main(question: dict[str, Any], step: str) -> None:
    def run_in_session(ask: Transport) -> str:
        ask(ZOOKEEPER_SESSION)
        output = {
            "look": report_migration_state,
            "id": read_cluster_id,
            "leave": delete_kraft_znodes,
        }[step](ClusterZnodes(ask, question["chroot"]))
        ask(END_OF_SESSION)
        return output

    try:
        print(query_any_server(question, run_in_session))
    except OSError as error:
        sys.exit(str(error))


if __name__ == "__main__":
    main(json.loads(sys.argv[1]), sys.argv[2])
