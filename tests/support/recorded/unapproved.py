"""Recorded hosts that log their commands, for tests that a run changes nothing."""

import hashlib
import tarfile
from dataclasses import replace

from pyrage.x25519 import Identity

from strongbox.engine.file_plan import PathKind, PathState
from strongbox.engine.host.probe_dispatcher import END
from strongbox.roles.ebs.host.disk_probe import NvmeDisk, ObservedHostDisks
from strongbox.roles.hardening.host.heap_dump_readiness_probe import HeapDumpState
from strongbox.roles.volumes.header_digest_check import pin_of
from strongbox.roles.volumes.host.block_device import ObservedVolumes
from strongbox.roles.volumes.luks2_header import HeaderCopy, LuksHeader
from strongbox.roles.volumes.names import luks_uuid
from strongbox.services.host.zookeeper_migration_state import ZookeeperMigrationState
from tests.fake.conftest import PROJECT
from tests.support.aws.simulated import REGION
from tests.support.disks.volumes import DEVICE, METADATA, with_luks
from tests.support.hosts.call_replies import answer
from tests.support.pki.tls import CLUSTER
from tests.support.recorded import access as access_support
from tests.support.recorded import connectors as connectors_support
from tests.support.recorded.recorded_certificates import Recorded
from tests.support.recorded.revocations import JOINS
from tests.support.recorded.unlock import STOPPED

LOG_COMMANDS = """
from pyinfra.connectors.fake import FakeConnector

def log(self, command, *arguments, run=FakeConnector.run_shell_command, **options):
    calls = getattr(options.get("_stdin"), "asked", ())
    names = [it.arguments[0] if "run_shell" in str(it) else it.function.__name__ for it in calls]
    with open("../commands", "a") as file:
        file.writelines(f"{it}\\0" for it in names or [command])
    return run(self, command, *arguments, **options)

FakeConnector.run_shell_command, FakeConnector.put_file = log, None
"""
# All that a host may be asked before the approval, besides functions that are named probe_*.
READING_CALLS = {
    "compare_access", "compare_connectors", "confirm_access", "count_lost_peers",
    "enumerate_local_ports", "find_pending_updates", "find_wrong_permission_files", "inspect_host",
    "inspect_java", "is_forwarder_current", "is_running_but_java_missing", "list_access",
    "read_clock", "read_partition_state", "scan_peer_ports",
    "list_enabled_services", "prefetch_access", "read_broker_members", "compare_credentials",
    "confirm_credentials", "is_stopped_and_disabled", "make_handshakes",
}  # fmt: skip
READING_SCRIPTS = {"dpkg-query": [END], "--print-uris": [END], "getent passwd": [END], "date +": []}
HOST = "kafka1.fake.test"


class Site:
    """New hosts. The method that is named after a deploy prepares it, and returns its setting."""

    def __init__(self, inventory, folder, request):
        self.inventory, self.folder, self.request = inventory, folder, request
        archive = folder.with_name("kafka_2.13-3.9.2.tgz")
        with tarfile.open(archive, "w:gz") as tar:
            for jar in ("kafka_2.13-3.9.2", "zookeeper-3.8.4"):
                tar.addfile(tarfile.TarInfo(f"kafka/libs/{jar}.jar"))
        digest = hashlib.sha512(archive.read_bytes()).hexdigest()
        self.software = {"kafka_archive": str(archive), "kafka_archive_sha512": digest}
        inventory.everywhere(
            **self.software, zookeeper_archive=str(archive), zookeeper_archive_sha512=digest
        )
        self.hosts = Recorded(inventory, folder / "ca")
        self.variables = self.hosts.seal_keys()
        (folder / "config.py").write_text((PROJECT / "config.py").read_text() + LOG_COMMANDS)

    def reply(self, replies):
        """Give all hosts these replies, for the commands that have none yet."""
        for members in self.inventory.groups.values():
            for _, data in members:
                for text, reply in replies.items():
                    data.setdefault("fake_responses", {}).setdefault(text, reply)

    def read_folder(self):
        return {it: it.is_file() and it.read_bytes() for it in self.folder.rglob("*")}

    def list_commands(self):
        """Return what the hosts were sent since the last call."""
        log = self.folder.with_name("commands")
        log.touch()
        commands = log.read_text().split("\0")[:-1]
        log.unlink()
        return commands

    def add_volume(self, **changes):
        uuid = luks_uuid(CLUSTER, HOST, "main")
        disk, copy = with_luks(uuid=uuid), HeaderCopy(1, uuid, "strongbox-main", METADATA)
        pins = {uuid: pin_of(METADATA).to_json()}
        header = LuksHeader(True, copy, copy, frozenset({uuid}), pins=pins)
        header = replace(header, **changes)
        self.reply(
            {".probe_volumes": answer(ObservedVolumes({"main": replace(disk, header=header)}))}
        )
        self.declare_volume()

    def declare_volume(self, **more):
        self.inventory.everywhere(custody_recipients=[str(Identity.generate().to_public())])
        main = {"device": DEVICE, "min_gib": 7, "max_gib": 11, **more}
        self.inventory.data("kafka1").update(
            volumes_unencrypted=False, volumes_layout={"main": main}
        )

    def access(self, changes=("+ shop: Read topic orders",)):
        access_support.answer(self.inventory, changes=changes)
        unit = {"/etc/systemd/system/kafka.service": PathState(PathKind.FILE)}
        self.reply({".probe_paths": answer(unit)})

    def adopt(self):
        del self.inventory.groups["zookeepers"]
        self.inventory.everywhere(kafka_joins=JOINS)

    def connectors(self):
        self.request.getfixturevalue("workers")
        self.inventory.everywhere(common_cluster=CLUSTER, tls_ca_dir=str(self.folder / "ca"))
        connectors_support.answer(self.inventory, kept=(1, 2))

    def ebs(self):
        self.cloud = self.request.getfixturevalue("cloud")
        self.variables |= self.cloud.environment()
        self.instance = self.cloud.launch()
        self.inventory.all["ebs_key_users"] = [self.cloud.provisioner.arn]
        self.inventory.data("kafka1").update(
            ebs_instance=self.instance["InstanceId"],
            ebs_region=REGION,
            ebs_volumes={"main": {"size_gib": 8}},
        )
        self.cloud.calls.clear()

    def ebs_reencrypt(self):
        self.ebs()
        ec2, zone = self.cloud.admin("ec2"), self.instance["Placement"]["AvailabilityZone"]
        old = ec2.create_volume(AvailabilityZone=zone, Size=8, VolumeType="gp3")["VolumeId"]
        tags = {"cluster": CLUSTER, "host": HOST, "volume": "main"}.items()
        ec2.create_tags(
            Resources=[old], Tags=[{"Key": f"strongbox:{k}", "Value": v} for k, v in tags]
        )
        ec2.attach_volume(VolumeId=old, InstanceId=self.instance["InstanceId"], Device="/dev/sdf")
        self.cloud.calls.clear()
        self.declare_volume(encryption="ebs", ebs_volume=old)
        disk = NvmeDisk("nvme0n1", old.replace("-", ""), "Amazon Elastic Block Store")
        seen = ObservedHostDisks([disk], {"/srv/strongbox": "/dev/nvme0n1"}, True, {})
        self.reply({".probe_host_disks": answer(seen), ".is_broker_ready": answer(True)})

    def erase_volumes(self):
        self.add_volume()
        return f"volumes_erase_confirm={luks_uuid(CLUSTER, HOST, 'main')}"

    def heap_dump(self):
        seen = HeapDumpState(7, 2, dump=False, free_kib=9, process_kib=1, exposed="")
        self.reply({".probe_heap_dump_state": answer(seen)})
        return f"hardening_heap_dump={HOST}"

    def migrate_to_kraft(self):
        known = ZookeeperMigrationState(False, False, False, [1, 2, 3])
        self.reply({".probe_migration_state": answer(known)})
        self.inventory.groups["controllers"] = [
            (f"@fake/c{it}", {"controller_id": it, "common_hostname": f"c{it}.fake.test"})
            for it in (11, 12, 13)
        ]
        self.inventory.everywhere(
            **self.software, common_cluster=CLUSTER, tls_ca_dir=str(self.folder / "ca")
        )

    def move_partitions(self):
        return "move_cancel=true"

    def patch_hosts(self):
        self.unlock()
        self.reply({".find_pending_updates": answer({"packages": ["vim"]})})

    def reencrypt_volumes(self):
        self.add_volume(holders=("dm-0",))
        return f"volumes_reencrypt_confirm={HOST}/main"

    def restore_header(self):
        self.add_volume(first=None)
        return f"volumes_restore={HOST}/main"

    def rotate_certs(self):
        self.unlock()
        return "rotate=ca"

    def unlock(self):
        self.hosts.record()
        units = (f"/etc/systemd/system/{it}.service" for it in ("kafka", "zookeeper"))
        self.reply(
            STOPPED | {".probe_paths": answer(dict.fromkeys(units, PathState(PathKind.FILE)))}
        )

    site = declare_volume
    rotate_volume_keys = try_keys = add_volume
    verify = unlock


def select_changing(commands):
    """Return the commands that a host must not be sent before the approval."""
    return [
        it
        for it in commands
        if it not in READING_CALLS
        if not it.startswith("probe_") and not any(text in it for text in READING_SCRIPTS)
    ]
