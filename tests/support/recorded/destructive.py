"""Recorded hosts on which a run has one kind of destructive change to make."""

import datetime
from dataclasses import replace

from strongbox.engine.file_plan import PathKind, PathState
from strongbox.pki import certified_hosts, keystores, revoked_hosts, trust_anchor
from strongbox.pki.certificate_profiles import CaName
from strongbox.pki.host.revocation_entry import RevocationEntry
from strongbox.protocol.kafka_api import Acl, ObservedQuorum, QuorumReplica
from strongbox.roles.access.acl_format import _list_access_changes
from strongbox.roles.access.plan import (
    DesiredAccess,
    ExistingTopic,
    ObservedAccess,
    Topic,
    plan_access_changes,
)
from strongbox.roles.connectors import plan as connector_plan
from strongbox.roles.ebs.host.disk_probe import NvmeDisk, ObservedHostDisks
from strongbox.roles.kafka.host.scram_users import ScramDiff
from strongbox.roles.volumes.host.block_device import ObservedVolumes
from strongbox.services.host.metadata_logs import ObservedLog
from tests.fake.conftest import PROJECT
from tests.support.disks.volumes import EMPTY, SERIAL
from tests.support.hosts.call_replies import answer
from tests.support.pki.tls import CLUSTER, make_authority
from tests.support.recorded import connectors
from tests.support.recorded.inventory import controllers
from tests.support.recorded.recorded_certificates import NOW, YEAR, Recorded
from tests.support.recorded.unapproved import HOST, Site

# Recorded hosts cannot complete deploys/site.py, so a short deploy calls the step in question.
_SHORT_DEPLOY = """\
from dataclasses import replace
from importlib import import_module
from pyinfra import host
from pyinfra.operations import server
from strongbox.roles.adoption.plan import AdoptionStatus, Phase
from strongbox.roles.audit.role import AuditHostRole
from strongbox.roles.controller import deploy as controller
from strongbox.roles.kafka import deploy as kafka
from strongbox.roles.migration.plan import MigrationPhase, MigrationStatus, ZookeeperMigrationState
from strongbox.roles.moves import deploy as moves, executor
from strongbox.roles.tls.rotation import deploy as rotation, expiry_recovery
from strongbox.roles.volumes.operations import ensure_volumes_mounted
from strongbox.runtime.deploy_startup import begin_deploy
from strongbox.wiring import departed_services, get_host_context
from strongbox.wiring.host_context import build_rotation_hosts
from strongbox.wiring.access import build_broker_connections
from strongbox.wiring.prechecks.retention_precheck import announce_lower_limits

def work(*_, **__):
    server.shell(name="the work", commands=["do-the-work"])

cluster = begin_deploy()
here = get_host_context(cluster, host.name)
quorum = here.broker.quorum if host.name == "@fake/kafka1" else None
"""
_MIGRATE = """\
deploy = import_module("strongbox.deploys.migrate_to_kraft")
known = ZookeeperMigrationState(True, True, True, [])
status = MigrationStatus(cluster.name, MigrationPhase.KRAFT, known, [], [1, 2, 3])
deploy.observe_migration_status = lambda *_: status
deploy.site = deploy.migration.wait_for_migration_phase = work
deploy.migrate_to_kraft()
"""
_ADOPT = """\
deploy = import_module("strongbox.deploys.adopt")
deploy.observe_adoption_status = lambda *_: AdoptionStatus(True, [1], configured=Phase.ALONE)
deploy._run_phase_after_partition_move = work
deploy.adopt()
"""
# Single steps of deploys/rotate_certs.py, as the others wait for the services.
_ROTATE = """\
from strongbox.services.host.service_state import ServiceState
loaded = ServiceState(running=True, enabled=True, started_with={"stores": "x"}, stores="x")
hosts = replace(build_rotation_hosts(cluster), service=lambda _: loaded)
"""
_RETIRE_CA = f"""{_ROTATE}
plan = rotation.plan_cert_rotation(hosts)
rotation.run_advance_ca_stages_step(hosts, rotation.RotationStep.TRUST, plan)
"""
_RETIRE_UNUSED_CA = f"""{_ROTATE}
rotation.run_create_cas_step(hosts, rotation.plan_cert_rotation(hosts))
"""
_RECOVER = f"""{_ROTATE}
expiry_recovery.plan_expiry_recovery(hosts, lambda: False)
expiry_recovery.replace_expired_cas_and_stores(hosts)
"""
_UNREGISTER = """\
executor.admin_client.fetch_registered_brokers = lambda _: {1, 2, 3}
executor.retry_broker_request = lambda request: request()
wanted = moves.DesiredPlacement({3: "kafka3"}, draining=[3])
moves.unregister_removed_brokers(wanted, build_broker_connections(cluster))
"""
_INSTALL_AUDIT = """\
from strongbox.engine.file_plan import PathKind, PathState
from strongbox.roles.audit import deploy as audit
audit.get_path_states = lambda paths: dict.fromkeys(paths, PathState(PathKind.FILE))
audit.ensure_files_and_folders = work
here.get_role(AuditHostRole).install()
"""
_FILE = PathState(PathKind.FILE)


def _select_deploy(name, *settings):
    return [str(PROJECT / f"deploys/{name}.py"), *(f"--data={it}" for it in settings)]


class DestructiveSite(Site):
    """The method that is named after a kind of change prepares it, and returns the arguments."""

    cloud = None

    def list_aws_changes(self):
        """Return the changing calls that AWS got since the last call."""
        if not self.cloud:
            return []
        changes = self.cloud.changes
        self.cloud.calls.clear()
        return changes

    def _write_deploy(self, steps, *settings):
        path = self.folder.with_name("steps.py")
        self.reply({".probe_properties_file": answer({})})
        path.write_text(_SHORT_DEPLOY + steps)
        return [str(path), *(f"--data={it}" for it in settings)]

    def _change_access(self, found, wanted, shortening=()):
        changes = _list_access_changes(plan_access_changes(found, wanted), found, dict(shortening))
        self.access(changes)
        return _select_deploy("access")

    def deleted_acl(self):
        acl = Acl("TOPIC", "orders", "LITERAL", "User:shop", "*", "READ", True)
        found = ObservedAccess(acls=frozenset({acl}))
        return self._change_access(found, DesiredAccess(complete=frozenset({"acls"})))

    def deleted_topic(self):
        found = ObservedAccess({"orders": ExistingTopic([[1, 2, 3]])})
        return self._change_access(found, DesiredAccess(delete=frozenset({"orders"})))

    def shorter_topic_retention(self):
        found = ObservedAccess({"orders": ExistingTopic([[1, 2, 3]], {"retention.ms": "9"})})
        wanted = DesiredAccess({"orders": Topic(settings={"retention.ms": "5"})})
        return self._change_access(found, wanted, {"orders": ["retention.ms"]})

    def shorter_broker_retention(self):
        broker = {"has_data": True, "with_partitions": ["/srv/strongbox/kafka/data"]}
        self.reply({".probe_broker": answer(broker)})
        self.reply({".probe_properties_file": answer({"log.retention.hours": "720"})})
        return self._write_deploy("announce_lower_limits(here)\nwork()")

    def smaller_service_logs(self):
        return self.fewer_service_logs(
            {"log4j.appender.file.MaxBackupIndex": "10", "log4j.appender.file.MaxFileSize": "500MB"}
        )

    def fewer_service_logs(self, rotation=None):
        paths = {f"/etc/strongbox/{it}/log4j.properties": _FILE for it in ("kafka", "zookeeper")}
        rotation = rotation or {"appender.file.files": "40", "appender.file.size": "1MB"}
        self.reply({".probe_paths": answer(paths), ".probe_properties_file": answer(rotation)})
        return self._write_deploy("announce_lower_limits(here)\nwork()")

    def shorter_audit_retention(self):
        self.inventory.everywhere(audit_keep_days=3)
        self.reply({".probe_audit_limits": answer({"days": 365, "gib": 10})})
        return self._write_deploy(_INSTALL_AUDIT)

    def smaller_audit_log(self):
        self.reply({".probe_audit_limits": answer({"days": 365, "gib": 50})})
        return self._write_deploy(_INSTALL_AUDIT)

    def deleted_connector(self):
        self.connectors()
        found = {"old": connector_plan.ObservedConnector({})}
        wanted = connector_plan.DesiredConnectors()
        steps = connector_plan.plan_connector_steps(found, wanted)
        pending = connector_plan._list_connector_changes(steps, found, wanted)
        lines = connector_plan.format_connector_steps(steps, found, wanted)
        connectors.answer(self.inventory, changes=lines, pending=pending)
        return _select_deploy("connectors")

    def removed_scram_credential(self):
        listeners = {"PARTNERS": {"port": 9095, "auth": "scram"}}
        self.inventory.everywhere(kafka_listeners=listeners)
        self.reply({".compare_credentials": answer(ScramDiff([], [("ann", "SCRAM-SHA-512")]))})
        return self._write_deploy("kafka.set_scram_passwords(here.brokers)")

    def wiped_disk(self):
        self.declare_volume()
        disk = replace(EMPTY, blkid=0, type="xfs", signatures=("0x0 xfs",))
        self.reply({".probe_volumes": answer(ObservedVolumes({"main": disk}))})
        steps = "if host.name == '@fake/kafka1': ensure_volumes_mounted(volumes=here.volumes)"
        return self._write_deploy(steps, f"volumes_wipe_confirm={HOST}:{SERIAL}")

    def removed_keyslot(self):
        self.add_volume()
        self.reply({".write_rotation_requests": answer(None)})
        return _select_deploy("rotate_volume_keys")

    deleted_key_backups = removed_keyslot

    def erased_volume(self):
        return _select_deploy("erase_volumes", self.erase_volumes())

    def discarded_volume_key(self):
        return _select_deploy("reencrypt_volumes", self.reencrypt_volumes())

    def replaced_header(self):
        self.add_volume()
        return self.deleted_metadata_copy()

    def deleted_metadata_copy(self):
        self.inventory.everywhere(hardening_kernel_unprotected=True)
        for name, end in (("zk1", 5), ("zk2", 4), ("zk3", 9)):
            replies = self.inventory.data(name).setdefault("fake_responses", {})
            replies[".probe_metadata_log"] = answer(ObservedLog((1, end)))
        self.reply({".probe_properties_file": answer({}), ".begin_restore": answer(None)})
        folders = ("/etc/needrestart", "/etc/needrestart/conf.d")
        self.reply({".probe_paths": answer(dict.fromkeys(folders, PathState(PathKind.ABSENT)))})
        return _select_deploy("unlock", f"volumes_snapshot_confirm={CLUSTER}")

    def deleted_departed_service(self):
        folders = ["/srv/strongbox/kafka-connect", "/etc/strongbox/kafka-connect/beside-broker"]
        paths = dict.fromkeys(folders, PathState(PathKind.DIRECTORY))
        self.inventory.data("kafka1")["fake_responses"] = {".probe_paths": answer(paths)}
        self.reply({".probe_paths": answer({}), ".is_stopped_and_disabled": answer(True)})
        return self._write_deploy("departed_services.remove_departed_services(here)")

    def unregistered_broker(self):
        return self._write_deploy(_UNREGISTER)

    def _create_ebs_volume(self, key, is_attached, **tags):
        ec2, zone = self.cloud.admin("ec2"), self.instance["Placement"]["AvailabilityZone"]
        volume = ec2.create_volume(
            AvailabilityZone=zone, Size=8, VolumeType="gp3", Iops=3000, Throughput=125,
            Encrypted=True, KmsKeyId=key,
        )["VolumeId"]  # fmt: skip
        tags |= {"cluster": CLUSTER, "host": HOST, "volume": "main"}
        ec2.create_tags(
            Resources=[volume],
            Tags=[{"Key": f"strongbox:{name}", "Value": value} for name, value in tags.items()],
        )
        if is_attached:
            instance = self.instance["InstanceId"]
            ec2.attach_volume(VolumeId=volume, InstanceId=instance, Device="/dev/sdf")
            disk = NvmeDisk("nvme0n1", volume.replace("-", ""), "Amazon Elastic Block Store")
            self.reply({".probe_host_disks": answer(ObservedHostDisks([disk], {}, False, {}))})
        return volume

    def _create_kms_key(self):
        self.ebs()
        key = self.cloud.admin("kms").create_key()["KeyMetadata"]["Arn"]
        self.cloud.admin("kms").enable_key_rotation(KeyId=key)
        self.inventory.all["ebs_kms_key"] = key
        return key

    def deleted_ebs_volume(self):
        key = self._create_kms_key()
        old = self._create_ebs_volume(key, False, state="replaced")
        self._create_ebs_volume(key, True, **{"copy-of": old})
        return _select_deploy("ebs_reencrypt", f"ebs_delete_old={old}")

    def enlarged_ebs_volume(self):
        self._create_ebs_volume(self._create_kms_key(), True)
        self.inventory.data("kafka1").update(ebs_volumes={"main": {"size_gib": 20}}, ebs_wait_s=10)
        paths = {"/etc/strongbox": PathState(PathKind.DIRECTORY, "root", "root", "755")}
        paths["/etc/strongbox/ebs-verified"] = PathState(PathKind.ABSENT)
        self.reply({".probe_paths": answer(paths)})
        return _select_deploy("ebs")

    def emptied_controller(self):
        self.migrate_to_kraft()
        self.inventory.data("c11")["fake_responses"] = {
            ".probe_controller": answer({"has_data": True})
        }
        self.reply({".probe_controller": answer({})})
        return self._write_deploy("controller.stop_and_wipe_controllers(here.idle_controllers)")

    def _use_kraft(self, *voters):
        """:param voters: those that a static quorum reports."""
        controllers(11, 12, 13)(self.inventory)
        archive = self.inventory.archive.with_name("kafka_2.13-4.4.0.tgz")
        self.inventory.everywhere(
            kafka_archive=str(self.inventory.archive.rename(archive)),
            common_cluster=CLUSTER,
            tls_ca_dir=str(self.folder / "ca"),
        )
        if voters:
            replicas = [QuorumReplica(it, "0" * 32, 1) for it in voters]
            self.reply({".probe_quorum": answer(ObservedQuorum(voters[0], replicas, []))})

    def upgraded_kraft_version(self):
        self._use_kraft(91)
        return self._write_deploy("controller.prepare_quorum_for_new_voters(quorum, [11], [], 1)")

    def removed_voters(self):
        self._use_kraft(11, 91)
        self.reply({".require_kafka_4_4_controllers": answer(None)})
        return self._write_deploy("controller.remove_quorum_voters(quorum, [11], [91])")

    def _issue_from_new_ca(self, generation, days, age):
        """Write a ``clients`` CA, and give the hosts certificates from it."""
        hosts = self.hosts
        made, key = make_authority(CaName.CLIENTS, generation, days, NOW - age)
        path = hosts.authorities.folder / made.path.name
        path.write_bytes(keystores.encode_pem_certificates([made.certificate]))
        older = hosts.authorities.generations[CaName.CLIENTS][: generation - 1]
        hosts.authorities.generations[CaName.CLIENTS] = (made, *older)  # the first one issues
        hosts.keyring._keys[made.key_path] = key
        hosts.seal_keys()
        hosts.list_cas()
        for host, base in hosts.leaves:
            if hosts.hosts[host].stores[base].spec.ca_name is CaName.CLIENTS:
                hosts.issue(host, base, age=age)
        hosts.record()

    def retired_ca(self):
        self._issue_from_new_ca(2, 3650, datetime.timedelta(0))
        return self._write_deploy(_RETIRE_CA)

    def retired_zookeeper_ca(self):
        self._use_kraft()
        self.hosts = Recorded(self.inventory, self.folder / "kraft-ca")
        self.hosts.seal_keys()
        self.hosts.record()
        return self._write_deploy(_RETIRE_UNUSED_CA)

    def replaced_expired_ca(self):
        self._issue_from_new_ca(1, 400, 2 * YEAR)
        return self._write_deploy(_RECOVER, "rotate=recover")

    def retired_zookeeper_ca_in_recovery(self):
        self.retired_zookeeper_ca()
        return self.replaced_expired_ca()

    def readmitted_host(self):
        cas = self.hosts.authorities
        anchor = trust_anchor.locate_anchor(cas.folder, None)
        trust_anchor.write_anchor(anchor, trust_anchor.list_required_entries(cas, NOW))
        member = certified_hosts.CertifiedHost({f"CN={HOST},OU=brokers,O={CLUSTER}"})
        certified_hosts.save_certified_host(anchor, HOST, member)
        entries = [
            RevocationEntry(it, "", int((NOW - YEAR).timestamp()), (revoked_hosts.NO_SERIAL,))
            for it in revoked_hosts.list_own_subjects(CLUSTER, "kafka3.fake.test")
        ]
        revoked_hosts.add_revoked_host(anchor, "kafka3.fake.test", entries)
        self.unlock()
        return self._write_deploy("from strongbox.deploys import site\nwork()")

    def finalised_migration(self):
        self.migrate_to_kraft()
        return self._write_deploy(_MIGRATE, f"migrate_finalise={CLUSTER}")

    def finalised_takeover(self):
        self.adopt()
        return self._write_deploy(_ADOPT, f"adopt_finalise={CLUSTER}")
