"""A cluster with several services on each host, for several test files."""

import io
import tarfile

from strongbox.inventory.cluster import RawInventoryHost, build_cluster

KRAFT = ("controllers", "brokers")


def declare_shared(folder, groups=KRAFT, hosts=3, **settings):
    """Return a cluster whose hosts, node1 and so on, are each in all these groups."""
    release = "3.9.2" if "zookeepers" in groups else "4.4.0"
    archive = folder / f"kafka_2.13-{release}.tgz"
    with tarfile.open(archive, "w:gz") as packed:
        for jar in (f"kafka_2.13-{release}", *["zookeeper-3.8.6"] * (release < "4")):
            packed.addfile(tarfile.TarInfo(f"k/libs/{jar}.jar"), io.BytesIO())
    shared = {"common_cluster": "payments", "volumes_unencrypted": True}
    for role in ("kafka", "zookeeper"):
        shared |= {f"{role}_archive": str(archive), f"{role}_archive_sha512": "0" * 128}

    def declare(number):
        own = {
            "common_hostname": f"node{number}.test",
            "common_addresses": [f"192.0.2.{number}"],
            "kafka_broker_id": number,
            "zookeeper_id": number,
            "controller_id": 1000 + number,
        }
        return RawInventoryHost(groups, shared | own | settings)

    return build_cluster({f"node{number}": declare(number) for number in range(1, hosts + 1)})
