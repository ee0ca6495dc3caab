"""Reads the state of a cluster's migration to KRaft from ZooKeeper, and removes it for a rollback.

Runs on hosts, as root: ``python3 -I -c THIS QUESTION STEP``, see `engine.bundler`. QUESTION
is JSON, see `services.kafka_node.Ensemble`. STEP is one of:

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

from strongbox.protocol.bootstrap import Ask, first_answer
from strongbox.protocol.zookeeper_api import (
    END_OF_SESSION,
    ZOOKEEPER_SESSION,
    children,
    content,
    delete_node,
    deleted,
    node_children,
    node_content,
)

_CONTROLLER, _MIGRATION, _SETTINGS = "controller", "migration", "config/brokers"
# Marks a password in a broker's dynamic configuration.
_PASSWORD = "encryptedPassword"  # noqa: S105


class Nodes:
    """The znodes of one Kafka cluster, accessed through an open ZooKeeper session."""

    def __init__(self, ask: Ask, chroot: str) -> None:
        self._ask, self._chroot = ask, chroot

    def read(self, name: str) -> dict[str, Any]:
        found = json.loads(content(self._ask(node_content(f"{self._chroot}/{name}"))) or b"{}")
        return found if isinstance(found, dict) else {}

    def below(self, name: str) -> list[str]:
        return children(self._ask(node_children(f"{self._chroot}/{name}")))

    def delete(self, name: str) -> None:
        deleted(self._ask(delete_node(f"{self._chroot}/{name}")))

    @property
    def copied(self) -> bool:
        return int(self.read(_MIGRATION).get("kraft_metadata_offset", -1)) > 0

    @property
    def decides(self) -> bool:
        return int(self.read(_CONTROLLER).get("kraftControllerEpoch", -1)) >= 0


def look(nodes: Nodes) -> str:
    return json.dumps({
        "left": bool(nodes.read(_MIGRATION)) or nodes.decides,
        "copied": nodes.copied,
        "decides": nodes.decides,
        "epoch": int(nodes.read(_MIGRATION).get("kraft_metadata_epoch", -1)),
        "brokers": sorted(map(int, nodes.below("brokers/ids"))),
        "passwords": [
            name
            for name in sorted(nodes.below(_SETTINGS))
            if _PASSWORD in str(nodes.read(f"{_SETTINGS}/{name}"))
        ],
    })  # fmt: skip


def identify(nodes: Nodes) -> str:
    """Return the cluster ID for new controllers; exit if the metadata was already migrated."""
    if nodes.copied:
        sys.exit(
            "ZooKeeper's metadata was already migrated to KRaft controllers, and new controllers "
            "would erase it: restore the data of a majority of the controllers or, if the brokers "
            "are still connected to ZooKeeper, roll back first: deploys/migrate_to_kraft.py --data "
            "migrate_rollback=True"
        )
    return str(nodes.read("cluster/id")["id"])


def leave(nodes: Nodes) -> str:
    # In this order, so that a controller that comes back finds no migration to continue.
    nodes.delete(_MIGRATION)
    if nodes.decides:
        nodes.delete(_CONTROLLER)
    return ""


def main(question: dict[str, Any], step: str) -> None:
    def run_in_session(ask: Ask) -> str:
        ask(ZOOKEEPER_SESSION)
        output = {"look": look, "id": identify, "leave": leave}[step](
            Nodes(ask, question["chroot"])
        )
        ask(END_OF_SESSION)
        return output

    try:
        print(first_answer(question, run_in_session))
    except OSError as error:
        sys.exit(str(error))


if __name__ == "__main__":
    main(json.loads(sys.argv[1]), sys.argv[2])
