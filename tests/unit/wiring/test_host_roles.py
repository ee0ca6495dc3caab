"""The input of the host-wide roles on a host with several services."""

import json
from dataclasses import replace
from types import SimpleNamespace

import pytest

from strongbox.engine.file_plan import ManagedFile
from strongbox.roles.audit import files as audit_files
from strongbox.roles.audit.role import AuditHostRole
from strongbox.roles.hardening import role as hardening_role
from strongbox.system.distros import DISTROS
from strongbox.wiring import get_host_context, host_roles
from strongbox.wiring.audit_log_dirs import audit_dirs_by_host, optional_audit_dirs
from strongbox.workflows.verify.role_checks import list_forbidden_keys
from strongbox.workflows.verify.verification_inputs import build_expected_hosts
from tests.support.inventory.shared_hosts import declare_shared
from tests.support.verification.outcomes import DISK, RECIPIENT

BASE = "/srv/strongbox"
MIGRATING = ("zookeepers", "controllers", "brokers")
WITH_WORKER = ("controllers", "brokers", "connect")


def build_host(folder, groups=WITH_WORKER, **settings):
    beside = {"connect_beside_broker": True} if "connect" in groups else {}
    cluster = declare_shared(folder, groups, metrics_port=9100, **beside, **settings)
    return get_host_context(cluster, "node1")


def read_files(here):
    files = (item for item in here.managed_files_and_dirs if isinstance(item, ManagedFile))
    return {item.path.rpartition("/")[2]: item.content.decode() for item in files}


def list_values(unit, directive):
    lines = (line.partition("=") for line in unit.splitlines())
    return {word for name, _, value in lines if name == directive for word in value.split()}


@pytest.mark.parametrize("groups", [WITH_WORKER, MIGRATING])
@pytest.mark.parametrize("helper", ["host-audit", "host-metrics"])
def test_audit_and_metrics_units_hide_each_services_folder_and_do_not_stop_with_it(
    tmp_path, groups, helper
):
    here = build_host(tmp_path, groups)
    unit, services = read_files(here)[f"{helper}.service"], {*here.node.units}
    assert list_values(unit, "SupplementaryGroups") - {"systemd-journal"} == services
    assert list_values(unit, "TemporaryFileSystem") == {f"{BASE}/{it}:ro" for it in services}
    assert list_values(unit, "InaccessiblePaths") == {f"-/etc/strongbox/{it}" for it in services}
    assert list_values(unit, "WantedBy") == {f"{it}.service" for it in services}
    assert not list_values(unit, "PartOf")
    bound = list_values(unit, "BindReadOnlyPaths")
    assert {path.rpartition("/")[2] for path in bound} <= {
        "audit", "metrics", "metrics-disks", "exporter", "data", "logs",
    }  # fmt: skip
    # A unit does not start if a folder that it binds is missing.
    created = {item.path for item in here.host_prerequisites.directories}
    assert {path for path in bound if not path.startswith("-")} <= created


def test_forwarder_reads_all_audit_logs_and_each_retention_job_only_its_services_logs(tmp_path):
    files = read_files(build_host(tmp_path))
    folders = {
        name: [*json.loads(text)["folders"]]
        for name, text in files.items()
        if "-audit" in name and name.endswith(".json")
    }
    assert folders == {
        "host-audit.json": ["kafka", "kafka-controller", "kafka-connect", "host"],
        "host-audit-kafka.json": ["kafka", "host"],
        "host-audit-kafka-controller.json": ["kafka-controller"],
        "host-audit-kafka-connect.json": ["kafka-connect"],
    }
    assert list_values(files["host-audit-keep.service"], "Wants") == {
        "host-audit-keep@kafka-controller.service", "host-audit-keep@kafka-connect.service",
    }  # fmt: skip
    assert list_values(files["host-audit-keep@.service"], "User") == {"%i"}


def test_moved_controllers_audit_log_is_still_read_and_its_retention_job_is_removed(tmp_path):
    shared = build_host(tmp_path, ("controllers", "brokers"))
    before = {item.path for item in shared.get_role(AuditHostRole).files}
    cluster = shared.cluster
    for name, node in cluster.nodes.items():
        cluster.nodes[name] = replace(node, other_services=())
    cluster = replace(cluster)
    role = get_host_context(cluster, "node1").get_role(AuditHostRole)
    left = before - {item.path for item in role.files}
    assert left and left <= {*audit_files.unused_paths(role.host)}
    assert f"{BASE}/kafka-controller/audit" in optional_audit_dirs(cluster, "node1")


def test_idle_controller_is_neither_verified_nor_monitored_but_its_host_is(tmp_path):
    here = build_host(tmp_path, MIGRATING)
    expected = build_expected_hosts(here.cluster)["node1"]
    assert [item.unit for item in expected.services] == ["kafka", "zookeeper"]
    assert not [item for item in expected.managed if item.path.endswith("controller.service")]
    ports = {item.port for item in expected.listeners}
    assert {2182, 9093, 9100} <= ports and 9096 not in ports
    assert expected.identities["zookeeper"].keystore.startswith(f"{BASE}/kafka/")
    assert "include=kafka[.]service|zookeeper[.]service" in read_files(here)["host-metrics.service"]
    log = f"{BASE}/kafka-controller/audit"
    assert log in {*audit_dirs_by_host(here.cluster)["node1"]} & {
        *optional_audit_dirs(here.cluster, "node1")
    }


def test_shared_host_runs_each_check_once_and_reports_the_weaker_settings_of_every_service(
    tmp_path,
):
    expected = build_expected_hosts(build_host(tmp_path).cluster)["node1"]
    ids = [item.check.id for item in expected.role_checks]
    assert len(ids) == len({*ids}) and {"connect.rest", "kafka.metadata"} <= {*ids}
    assert [line for line in expected.weaker if line.startswith("connect_beside_broker")]


def test_stores_belong_to_the_service_in_whose_folder_they_are_also_with_a_connector(tmp_path):
    connector = {"class": "org.example.Source", "produces": ["numbers"]}
    certificates = build_host(tmp_path, connectors={"numbers": connector}).certificates
    stores = certificates.list_service_stores()
    assert f"{BASE}/kafka-connect/tls/connector-numbers" in stores
    for base in stores:
        unit = base.split("/")[3]
        assert certificates.get_owner(base) == unit
        assert base in certificates.list_service_stores(unit)


def test_report_of_one_host_says_that_it_has_no_redundancy(tmp_path):
    one = {"kafka_default_replication_factor": 1, "kafka_min_insync_replicas": 1}
    expected = build_expected_hosts(declare_shared(tmp_path, hosts=1, **one))["node1"]
    assert expected.is_only_host and "has no redundancy" in "".join(expected.weaker)


@pytest.mark.parametrize("groups", [WITH_WORKER, MIGRATING], ids=["worker", "idle controller"])
def test_key_isolation_check_lists_the_keys_of_all_other_services_for_each_account(
    tmp_path, groups
):
    here = build_host(tmp_path, groups)
    services = {*here.node.units}
    owners = {
        account: {path.split("/")[3] for path in paths if "/tls/" in path}
        for account, paths in list_forbidden_keys(here).items()
    }
    assert owners == {it: services - {it} for it in (*services, "host-audit", "host-metrics")}


def test_hardening_covers_every_service(tmp_path, monkeypatch):
    monkeypatch.setattr(hardening_role, "host_distro", lambda _: DISTROS["ubuntu 24.04"])
    here = build_host(tmp_path)
    assert {item.unit for item in here.hardening.services} == {*here.node.units}
    writable = {path for item in here.hardening.services for path in item.folders}
    assert not writable & {item.path for item in here.hardening.other_directories()}
    (needrestart,) = (it for it in here.managed_files_and_dirs if "needrestart/conf.d/" in it.path)
    assert needrestart.content.count(b"override_rc") == 3


def test_volumes_are_released_by_stopping_dependent_services_first(tmp_path):
    assert host_roles.list_units_using_volumes(build_host(tmp_path)) == [
        "kafka-connect", "kafka", "kafka-controller", "host-audit", "host-metrics",
    ]  # fmt: skip
    assert "kafka-controller" not in host_roles.list_units_using_volumes(
        build_host(tmp_path, MIGRATING)
    )


@pytest.mark.parametrize(
    ("hosts", "volumes", "is_warned"),
    [(3, ["main"], True), (3, ["main", "data"], False), (1, ["main"], False)],
)
def test_controller_data_on_the_same_volume_as_partitions_gives_a_warning(
    tmp_path, monkeypatch, hosts, volumes, is_warned
):
    warnings = []
    monkeypatch.setattr(host_roles, "logger", SimpleNamespace(warning=warnings.append))
    cluster = declare_shared(
        tmp_path, hosts=hosts, volumes_unencrypted=False, custody_recipients=[RECIPIENT],
        volumes_layout={name: DISK | {"device": f"/dev/disk/by-id/{name}"} for name in volumes},
        kafka_default_replication_factor=hosts, kafka_min_insync_replicas=min(hosts, 2),
    )  # fmt: skip
    role = get_host_context(cluster, "node1").get_role(host_roles.SuitabilityHostRole)
    role.warn_of_shared_main_volume()
    assert ["would stop kafka-controller" in line for line in warnings] == [True] * is_warned


def test_key_isolation_check_tries_the_exporters_key_as_every_other_account(tmp_path):
    key = "/srv/strongbox/kafka/exporter/exporter.pem"
    forbidden = list_forbidden_keys(build_host(tmp_path))
    assert [it for it, paths in forbidden.items() if key not in paths] == ["host-metrics"]
