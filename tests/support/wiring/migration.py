"""A cluster in a phase of the KRaft migration, for several test files."""

import hashlib
import tarfile

from strongbox.inventory.cluster import RawInventoryHost, build_cluster


def declare(folder, groups, *jars, **settings):
    """Return a cluster with three hosts in each group. The settings apply to all hosts."""
    archive = folder / "kafka.tgz"
    with tarfile.open(archive, "w:gz") as packed:
        for jar in jars or ("kafka-clients-3.9.2", "zookeeper-3.8.6"):
            packed.addfile(tarfile.TarInfo(f"k/libs/{jar}.jar"))
    shared = {"common_cluster": "payments", "volumes_unencrypted": True}
    for role in ("kafka", "zookeeper"):
        shared |= {
            f"{role}_archive": str(archive),
            f"{role}_archive_sha512": hashlib.sha512(archive.read_bytes()).hexdigest(),
        }
    keys = {"zookeepers": "zookeeper_id", "controllers": "controller_id",
            "brokers": "kafka_broker_id"}  # fmt: skip
    hosts = {}
    for base, group in enumerate(groups):
        for number in (1, 2, 3):
            own = {
                keys[group]: 100 * base + number,
                "common_hostname": f"{group}{number}",
                "common_addresses": [f"192.0.2.{10 * base + number}"],
            }
            hosts[f"{group}{number}"] = RawInventoryHost([group], shared | own | settings)
    return build_cluster(hosts)
