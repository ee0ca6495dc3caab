"""Clusters to verify, for several test files."""

import hashlib
import tarfile
from itertools import product

from strongbox.compliance import controls
from strongbox.inventory.cluster import RawInventoryHost, build_cluster
from strongbox.workflows.verify import verification_inputs

RECIPIENT = "age1ql3z7hjy54pw3hyww5ayyfg7zqgvc7w3j2elw8zmrj2kg5sfn9aqmcac8p"
DISK = {"device": "/dev/disk/by-id/main", "min_gib": 1.0, "max_gib": 2.0}
EBS = DISK | {"device": "/dev/disk/by-id/ebs", "encryption": "ebs", "ebs_volume": "vol-01234567"}
#: Every optional check is on.
STRICT = {
    "volumes_unencrypted": False,
    "volumes_layout": {"main": DISK},
    "custody_recipients": [RECIPIENT],
    "custody_try_days": 30,
    "patch_within_days": 30,
    "evidence_cryptoperiod_days": {"machine": 365},
    "redaction_log_days": 30,
    "hardening_time_servers": ["ntp.example.test"],
    "messages_topics": {"orders": {"keys": ["age:a"], "writers": ["shop"], "readers": []}},
    "messages_age_recipients": {"a": [RECIPIENT]},
    "audit_siem": "relp://siem.test:2514",
    "metrics_port": 9100,
    "access_complete": ["topics"],
    "evidence_requirements": [*controls.FRAMEWORKS],
}

IDS = {"zookeepers": "zookeeper_id", "controllers": "controller_id", "brokers": "kafka_broker_id"}


def hosts(*arguments, **settings):
    return verification_inputs.build_expected_hosts(declare(*arguments, **settings))


def declare(folder, groups=("zookeepers", "brokers"), **settings):
    """Return a cluster with three hosts in each group."""
    archive = folder / "kafka.tgz"
    with tarfile.open(archive, "w:gz") as packed:
        for jar in ("kafka-clients-3.9.2", "zookeeper-3.8.6"):
            packed.addfile(tarfile.TarInfo(f"k/libs/{jar}.jar"))
    shared = {
        "common_cluster": "payments",
        "custody_records_dir": str(folder / "custody"),
        "tls_ca_dir": str(folder / "ca"),
    }
    for role in ("kafka", "zookeeper"):
        shared[f"{role}_archive"] = str(archive)
        shared[f"{role}_archive_sha512"] = hashlib.sha512(archive.read_bytes()).hexdigest()
    declared = {}
    for number, (group, at) in enumerate(product(groups, (1, 2, 3)), 1):
        own = {"common_hostname": f"{group}{at}", "common_addresses": [f"192.0.2.{number}"]}
        own |= {IDS[group]: number} if group in IDS else {}
        declared[f"{group}{at}"] = RawInventoryHost([group], shared | STRICT | own | settings)
    return build_cluster(declared)
