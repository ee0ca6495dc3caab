"""Cluster settings, for several test files."""

from strongbox.inventory.cluster import RawInventoryHost, build_cluster


def cluster(own=None, **settings):
    """Return a cluster of a controller and three brokers. `own` has settings by host name."""
    shared = {
        "common_cluster": "a", "volumes_unencrypted": True, "kafka_archive": "a",
        "kafka_archive_sha512": "0" * 128, "rotate": "ca", **settings,
    }  # fmt: skip
    hosts = {"controller": ("controllers", {"controller_id": 9})}
    hosts |= {f"kafka{number}": ("brokers", {"kafka_broker_id": number}) for number in (1, 2, 3)}
    own = own or {}
    return build_cluster(
        {
            name: RawInventoryHost(
                [group], {"common_hostname": name} | shared | data | own.get(name, {})
            )
            for name, (group, data) in hosts.items()
        }
    )
