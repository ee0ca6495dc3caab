"""A cluster with access settings, for several test files."""

from __future__ import annotations

from typing import Any

from strongbox.inventory.cluster import Cluster, RawInventoryHost, build_cluster


def cluster(**more: Any) -> Cluster:
    shared = {"common_cluster": "a", "volumes_unencrypted": True, **more}
    return build_cluster({
        "zk": RawInventoryHost(["zookeepers"], {
            "zookeeper_id": 1, "zookeeper_archive": "a", "common_hostname": "zk", **shared,
        }),
        **{
            f"kafka{number}": RawInventoryHost(["brokers"], {
                "kafka_broker_id": number, "kafka_archive": "a",
                "common_hostname": f"kafka{number}", **shared,
            })
            for number in (1, 2, 3)
        },
    })  # fmt: skip
