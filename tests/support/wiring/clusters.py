"""Sample clusters, for several test files."""

import io
import tarfile

from strongbox.inventory.cluster import RawInventoryHost, build_cluster

ID_SETTINGS = {
    "zookeepers": "zookeeper_id",
    "controllers": "controller_id",
    "brokers": "kafka_broker_id",
}
UNLOCK_AT_BOOT = {
    "volumes_layout": {"main": {"device": "/dev/disk/by-id/a", "min_gib": 9, "max_gib": 11}},
    "volumes_unlock": "boot",
    "custody_kind": "aws-kms",
    "custody_kms_key": "arn:aws:kms:eu-central-1:123456789012:key/"
    "1234abcd-12ab-34cd-56ef-1234567890ab",
}
# For each cluster: its Kafka release, its host groups, and the settings of all its hosts.
CLUSTERS = {
    "zookeeper": ("3.9.2", ("zookeepers", "brokers"), {"volumes_unencrypted": True}),
    "kraft": ("4.4.0", ("controllers", "brokers", "connect"), UNLOCK_AT_BOOT),
}


def declare_cluster(folder, release, groups, settings):
    """Return a cluster with three hosts in each group."""
    archive = folder / f"kafka-{release}.tgz"
    with tarfile.open(archive, "w:gz") as packed:
        for jar in (f"kafka_2.13-{release}", *["zookeeper-3.8.6"] * (release < "4")):
            packed.addfile(tarfile.TarInfo(f"k/libs/{jar}.jar"), io.BytesIO())
    shared = {"common_cluster": "payments", "metrics_port": 9100, **settings}
    for role in {"kafka", "zookeeper" if "zookeepers" in groups else "kafka"}:
        shared |= {f"{role}_archive": str(archive), f"{role}_archive_sha512": "0" * 128}
    hosts = {}
    for index, group in enumerate(groups):
        for number in (1, 2, 3):
            own = {
                "common_hostname": f"{group}{number}",
                "common_addresses": [f"192.0.2.{10 * index + number}"],
            }
            if group in ID_SETTINGS:
                own[ID_SETTINGS[group]] = 100 * index + number
            hosts[f"{group}{number}"] = RawInventoryHost([group], shared | own)
    return build_cluster(hosts)
