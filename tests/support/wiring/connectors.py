"""A cluster with connectors, for several test files."""

from strongbox.inventory.cluster import RawInventoryHost, build_cluster


def cluster(own=None, **more):
    """Return a cluster with two Connect workers. `own` has settings by host name."""
    shared = {
        "common_cluster": "a", "volumes_unencrypted": True, "kafka_archive": "a",
        "kafka_default_replication_factor": 1, "kafka_min_insync_replicas": 1,
        "kafka_allow_acks_from_one_replica": True, "kafka_allow_unsafe_restart": True, **more,
    }  # fmt: skip
    hosts = {
        "zk": (["zookeepers"], {"zookeeper_id": 1, "zookeeper_archive": "a"}),
        "kafka1": (["brokers"], {"kafka_broker_id": 1}),
        "connect1": (["connect"], {}),
        "connect2": (["connect"], {}),
    }
    return build_cluster(
        {
            name: RawInventoryHost(
                groups, {"common_hostname": name, **shared, **data, **(own or {}).get(name, {})}
            )
            for name, (groups, data) in hosts.items()
        }
    )
