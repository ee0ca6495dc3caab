"""The program with which earlier releases asked ZooKeeper about a migration. Runs on hosts."""

from __future__ import annotations

import json
import sys
from dataclasses import asdict
from typing import Any

from strongbox.engine.host.probe_helpers import CallError
from strongbox.protocol.any_server_query import ServerConnection
from strongbox.services.host.zookeeper_migration_state import (
    ClusterZnodes,
    ZookeeperClient,
    delete_kraft_znodes,
    read_cluster_id,
    read_migration_state,
    run_zookeeper_session,
)


def report_migration_state(nodes: ClusterZnodes) -> str:
    return json.dumps(asdict(read_migration_state(nodes)))


def main(question: dict[str, Any], step: str) -> None:
    client = ZookeeperClient(ServerConnection.of(question), question["chroot"])
    steps = {"look": report_migration_state, "id": read_cluster_id, "leave": delete_kraft_znodes}
    try:
        print(run_zookeeper_session(client, steps[step]) or "")
    except CallError as error:
        sys.exit(str(error))


if __name__ == "__main__":
    main(json.loads(sys.argv[1]), sys.argv[2])
