"""Owners and modes of all files and folders that a run creates on a host."""

import pytest

from strongbox.engine.file_plan import ManagedFile
from strongbox.inventory.cluster import RawInventoryHost, build_cluster
from strongbox.roles.hardening import files as hardening_files
from strongbox.roles.kafka import files as kafka_files
from strongbox.roles.volumes import files as volumes_files
from strongbox.roles.volumes.boot import files as boot_files
from strongbox.roles.zookeeper import files as zookeeper_files
from strongbox.wiring import get_host_context

# Paths that may be world-readable, because they hold no data or secrets: units (which systemd shows
# to everyone anyway), kernel settings, programs and parent folders.
OPEN = (
    "/etc/systemd/", "/etc/sysctl.d", "/etc/strongbox", "/usr/local/",
)  # fmt: skip
KMS = "arn:aws:kms:eu-central-1:111122223333:key/12345678-1234-1234-1234-123456789012"


@pytest.fixture
def made(tmp_path):
    """Return the files and folders of a ZooKeeper host and a broker that unlock volumes at boot."""
    archive = tmp_path / "kafka.tgz"
    archive.touch()
    disk = {"device": "/dev/disk/by-id/main", "min_gib": 1.0, "max_gib": 2.0}

    def declared(role, group, **more):
        common = {
            "common_cluster": "payments",
            "common_hostname": f"{role}.example.test",
            "volumes_layout": {"main": disk},
            "volumes_unlock": "boot",
            "custody_kind": "aws-kms",
            "custody_kms_key": KMS,
            f"{role}_archive": str(archive),
            f"{role}_archive_sha512": "0" * 128,
        }
        return RawInventoryHost([group], common | more)

    cluster = build_cluster(
        {
            "zk": declared("zookeeper", "zookeepers", zookeeper_id=1),
            **{
                f"kafka{number}": declared(
                    "kafka", "brokers", kafka_broker_id=number,
                    common_hostname=f"kafka{number}.example.test",
                )
                for number in (1, 2, 3)
            },
        }
    )  # fmt: skip
    zookeeper, broker = get_host_context(cluster, "zk"), get_host_context(cluster, "kafka1")
    assert zookeeper.zookeeper and broker.broker and broker.boot_unlock_config
    return [
        *zookeeper_files.render_zookeeper_files(zookeeper.zookeeper),
        *kafka_files.render_broker_files(broker.broker),
        *volumes_files.render_mount_check_files(broker.volumes),
        *boot_files.render_boot_unlock_files(broker.boot_unlock_config),
        *hardening_files.render_hardening_files(broker.hardening.settings),
    ]


def test_only_non_secret_paths_are_world_readable(made):
    readable = [item.path for item in made if int(item.mode, 8) & 0o007]
    assert len(readable) > 10
    assert [path for path in readable if not path.startswith(OPEN)] == []
    files = [item.path for item in made if isinstance(item, ManagedFile) and item.path in readable]
    assert [path for path in files if path.startswith("/etc/strongbox")] == []


def test_no_path_is_world_writable_setuid_setgid_or_sticky(made):
    assert [item.path for item in made if int(item.mode, 8) & 0o7022] == []
