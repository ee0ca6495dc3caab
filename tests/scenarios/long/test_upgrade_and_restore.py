"""One host with LUKS, ZooKeeper and Connect is upgraded from 16005834. Then it goes back: to its
snapshots, from KRaft to ZooKeeper, and finally to running without strongbox.

It unlocks at boot through Vault. `tests.support.scenarios.long.storage` describes its disks.
"""

import json
import shutil

import pytest

from lab import lifecycle
from tests.support.cluster.lab_cluster import INVENTORY
from tests.support.execution.speed import until
from tests.support.execution.thorough import takes_long
from tests.support.scenarios import kraft as support
from tests.support.scenarios import revocation
from tests.support.scenarios.long import storage
from tests.support.scenarios.long.connector import declare_connector
from tests.support.scenarios.long.own_ca import OwnCas
from tests.support.scenarios.long.release import release
from tests.support.scenarios.long.snapshot import restore_snapshot, take_snapshot
from tests.support.scenarios.scenario import LEDGER
from tests.support.scenarios.vault import in_lab, issue_host_credential, openbao
from tests.support.scenarios.zookeeper import (
    observe_clients,
    read_strongbox_version,
    up_with_release,
    upgrade_folder,
)

__all__ = ["in_lab", "openbao", "release"]
pytestmark = [pytest.mark.own_kernel, takes_long]
_RELEASE, _HOST = "16005834", "kafka1"
_SIZE = ("--driver", "uml", "--brokers", "1", "--shared-zookeepers", "1", "--data-disks", "2")
_WORKER = ("--shared-workers", "1")
_UNITS = ("zookeeper", "kafka", "kafka-connect")


def _read_pids(cluster):
    return {*cluster.ssh(_HOST, f"systemctl show -P MainPID {' '.join(_UNITS)}").split()}


def _reboot_and_check_clients(cluster):
    storage.reboot_unattended(cluster, _HOST, storage.DEVICES)
    until(lambda: LEDGER in support.topics(cluster), "its metadata, which arrives later", 3)
    assert observe_clients(cluster) == cluster.state["clients"]


@pytest.mark.no_ledger
def test_prepare_the_host(cluster):
    up_with_release(cluster, _RELEASE, *_SIZE, *_WORKER)
    storage.prepare_host(cluster, _HOST)
    cluster.ssh(_HOST, storage.CREATE_THIN_VOLUME)


def test_last_release_installs_the_cluster(cluster, release, openbao, in_lab):
    cluster.declare(volumes_layout=storage.LAYOUT)
    cluster.declare("connect", connect_beside_broker=True)
    issue_host_credential(release, openbao, in_lab, _HOST)
    release.install()
    assert f"+g{_RELEASE[:7]}" in read_strongbox_version(cluster)
    cluster.check_ledger("consumed")
    cluster.state["clients"] = observe_clients(cluster, commit=True)


def test_upgrade_strongbox_under_load(cluster, openbao):
    """No message is lost, every check passes, and nothing drifts."""
    before = _read_pids(cluster)
    upgrade_folder(cluster)
    cluster.strongbox("run", "site", "--dry", "--diff")
    with cluster.loses_nothing():
        cluster.strongbox("run", "site", "-y")
        cluster.strongbox("run", "access", "-y")
    assert _read_pids(cluster).isdisjoint({"0", *before})
    assert observe_clients(cluster) == cluster.state["clients"]
    assert read_strongbox_version(cluster) in cluster.strongbox("--version").split()
    cluster.assert_verified()
    readiness = cluster.python("-m", "strongbox", "readiness")
    assert readiness.returncode == 2, readiness.stderr  # a lab lacks protections
    for deploy in ("site", "access"):
        cluster.strongbox("drift", INVENTORY, f"deploys/{deploy}.py")
    cluster.strongbox("status")
    _reboot_and_check_clients(cluster)


def test_add_a_connector(cluster, openbao):
    declare_connector(cluster)
    for deploy in ("site", "access", "connectors"):
        cluster.strongbox("run", deploy, "-y")
    support.assert_connector_continues(cluster)
    cluster.state["clients"] = observe_clients(cluster)  # with the connector's ACLs


def test_remove_each_path_of_the_multipath_device(cluster, openbao):
    for path in storage.PATHS:
        cluster.ssh(_HOST, f"multipathd del path {path}")
        assert storage.list_paths(cluster, _HOST) == {*storage.PATHS} - {path}
        cluster.check_ledger(f"without-{path}")
        cluster.ssh(_HOST, f"sync -f /srv/strongbox-data1 && multipathd add path {path}")


def test_take_snapshots(cluster, openbao):
    """One at a time while the connector writes, and ZooKeeper's last."""
    cluster.state["flushed"] = {
        "ledger": json.loads(json.dumps(cluster.state["ledger"])),
        "numbers": len(support.records(cluster, "numbers")),
    }
    cluster.ssh(_HOST, "sync")
    host = cluster.lab.host(_HOST)
    for disk in reversed(cluster.lab.disks(host)):
        take_snapshot(cluster, host, disk)
    cluster.deploy("rotate_volume_keys", volumes_rotate="machine")


@pytest.mark.no_ledger
def test_new_host_gets_the_snapshots(cluster):
    host = cluster.lab.host(_HOST)
    cluster.hang_up()
    lifecycle.driver(cluster.lab).destroy(host)
    for disk in cluster.lab.disks(host):
        restore_snapshot(cluster, host, disk)
    cluster.resize(*_SIZE, *_WORKER)
    storage.prepare_host(cluster, _HOST)
    cluster.ssh(_HOST, "test ! -e /etc/strongbox")
    cluster.state["ledger"] = cluster.state["flushed"]["ledger"]


def test_restore_the_cluster(cluster, openbao, in_lab):
    issue_host_credential(cluster, openbao, in_lab, _HOST)
    cluster.strongbox("run", "unlock", "-y", "--volumes-snapshot-confirm", "lab")
    assert cluster.ssh(_HOST, "mountpoint -q /srv/strongbox && ! pgrep java") == ""
    for deploy in ("site", "access"):
        cluster.strongbox("run", deploy, "-y")
    cluster.deploy("rotate_certs", rotate="leaf", rotate_again_after_minutes=0)
    cluster.strongbox("run", "connectors", "-y")
    cluster.strongbox("run", "verify", "--audit-reset", _HOST, "--audit-reset-reason", "restored")
    shutil.rmtree(cluster.lab.folder / "vault/secrets")


def _wait_for_the_connector(cluster):
    """Like `assert_connector_continues`, but the snapshots may have cut a transaction in two."""
    before, flushed = support.records(cluster, "numbers"), cluster.state["flushed"]["numbers"]
    assert [*map(int, before[:flushed])] == [*range(1, flushed + 1)]
    until(lambda: len(support.records(cluster, "numbers")) > len(before), "the connector", 3)
    assert min(map(int, support.records(cluster, "numbers")[flushed:])) > flushed


def test_restored_cluster_has_the_offsets_and_the_connector(cluster, openbao):
    """The last step reboots this host."""
    assert observe_clients(cluster) == cluster.state["clients"]
    _wait_for_the_connector(cluster)


def _read_mode(cluster):
    """Return whether the broker uses ZooKeeper, and whether the controller runs."""
    pid = cluster.ssh(_HOST, "systemctl show -P MainPID kafka").strip()
    connections = cluster.ssh(_HOST, "ss -Htnp state established dport = :2182")
    return f"pid={pid}," in connections, bool(cluster.ssh(_HOST, "ss -Hltn sport = :9096"))


def test_migrate_to_kraft(cluster, openbao):
    cluster.resize(*_SIZE, *_WORKER, "--shared-controllers", "1")
    for _ in range(3):
        cluster.strongbox("run", "migrate-to-kraft", "-y")
    assert _read_mode(cluster) == (False, True)
    support.declare_more(cluster, access_topics={"meanwhile": {"partitions": 1}})
    cluster.deploy("access")


def test_roll_back_the_migration(cluster, openbao):
    with cluster.loses_nothing():
        for has_controller in (True, False):
            output = cluster.deploy("migrate_to_kraft", migrate_rollback=True)
            assert _read_mode(cluster) == (True, has_controller)
    assert "after this run: ZooKeeper keeps the metadata" in output
    assert cluster.ssh(_HOST, "find /srv/*/kafka-controller -name '__cluster_metadata*'") == ""


def test_remove_the_controller(cluster, openbao):
    cluster.resize(*_SIZE, *_WORKER, "--shared-controllers", "0")
    cluster.deploy("site")
    assert cluster.ssh(_HOST, "find /etc/systemd/system -name 'kafka-controller*'") == ""
    assert "meanwhile" in support.topics(cluster)
    assert observe_clients(cluster) == cluster.state["clients"]
    cluster.assert_verified()
    cluster.assert_in_step()


def test_prepare_to_run_without_strongbox(cluster, openbao):
    """Step 2 of "Keep Kafka without strongbox". No later step has a cluster folder."""
    cluster.strongbox("revoke", "demo")
    cluster.deploy("rotate_certs", rotate="leaf", rotate_again_after_minutes=0)
    cluster.strongbox("revoke", "demo", "--lift")
    cluster.strongbox("clients", "renew", "--all")
    cluster.folder.rename(cluster.folder.with_name("archived"))


def test_keep_kafka_without_strongbox(cluster, openbao, tmp_path):
    cluster.ssh(
        _HOST, "echo socket.listen.backlog.size=77 >>/etc/strongbox/kafka/server.properties"
    )
    former = shutil.copy(cluster.lab.clients / "demo/keystore.pem", tmp_path)
    own = OwnCas(cluster, _HOST, tmp_path / "stores")
    own.write_truststores(with_former=True)
    own.write_keystores()
    cluster.check_ledger("both-cas")
    assert revocation.can_connect(cluster, _HOST, 9094, former)
    own.write_truststores(with_former=False)
    _reboot_and_check_clients(cluster)
    _wait_for_the_connector(cluster)
    assert cluster.ssh(_HOST, "ss -Hltn sport = :9094").split()[2] == "77"
    for port in (2182, 8083, 9093, 9094, 9100):
        assert "Own CA" in cluster.served_certificate(_HOST, port).issuer.rfc4514_string()
    assert not revocation.can_connect(cluster, _HOST, 9094, former)
    assert LEDGER in cluster.kafka("topics", "--list")
    assert cluster.ssh(_HOST, "systemctl --failed --no-legend") == ""
