"""Changes that would break the ensemble are refused, and its faults are noticed."""

from __future__ import annotations

from pathlib import Path

from lab.state import PROJECT
from tests.support.cluster.fencing import issue_bundle_to_revoke
from tests.support.cluster.lab_cluster import INVENTORY, SITE, WAYS, Cluster
from tests.support.cluster.run_results import failure_output
from tests.support.cluster.topologies import ZOOKEEPER, on
from tests.support.execution.thorough import takes_long
from tests.support.monitoring.prometheus import programs as programs
from tests.support.monitoring.prometheus import watching
from tests.support.verification.deviations import IN_PROCESSES, ON_DISK
from tests.support.verification.verify_runs import check

pytestmark = [takes_long, on(ZOOKEEPER)]
PID = "$(systemctl show -p MainPID --value zookeeper)"
FILES = "cat /etc/strongbox/zookeeper/zoo.cfg /srv/strongbox/zookeeper/data/myid"


def states(cluster: Cluster) -> dict[str, str]:
    files = {host: cluster.ssh(host, FILES) for host in cluster.zookeepers}
    return {**cluster.pids(), **{f"files of {host}": text for host, text in files.items()}}


def test_healthy_cluster_has_data_for_every_panel_and_no_alert(
    cluster: Cluster, programs: Path
) -> None:
    with watching(cluster, programs) as prometheus:
        prometheus.tells_all()


def test_port_change_on_a_running_ensemble_is_refused(cluster: Cluster) -> None:
    before = states(cluster)
    ports = {"client_port": 7000, "quorum_port": 7001, "election_port": 7002}
    data = [word for name, port in ports.items() for word in ("--data", f"zookeeper_{name}={port}")]
    for how in WAYS:
        output = failure_output(cluster.pyinfra(how, *data))
        for name, port in ports.items():
            assert f"zk1, zk2, zk3: zookeeper_{name} is {port}, but zoo.cfg has" in output
        assert "Nothing was changed." in output
    assert states(cluster) == before


def test_id_change_of_a_server_with_data_is_refused(cluster: Cluster, tmp_path: Path) -> None:
    before = states(cluster)
    text = (PROJECT / INVENTORY).read_text()
    changed = text.replace(
        "identifier: base + item.number",
        "identifier: 4 if item.name == 'zk1' else base + item.number",
    )
    assert changed != text
    # group_data/lab.py applies to an inventory of this name.
    inventory = tmp_path / Path(INVENTORY).name
    inventory.write_text(changed)
    for how in WAYS:
        output = failure_output(cluster.python("-m", "pyinfra", str(inventory), SITE, how))
        assert "zk1: zookeeper_id is 4, but the host has the data of server 1" in output
    assert states(cluster) == before


def test_manually_changed_myid_is_restored_without_restarting_other_servers(
    cluster: Cluster,
) -> None:
    """With a wrong ID the server has no vote, so restarting it is safe."""
    others = ["zk1", "zk2"]
    before = cluster.pids(others)
    cluster.ssh(
        "zk3",
        "echo 4 >/srv/strongbox/zookeeper/data/myid; "
        "sed -i s/^server.3=/server.4=/ /etc/strongbox/zookeeper/zoo.cfg; "
        "systemctl restart zookeeper",
    )
    result = cluster.pyinfra("-y")
    assert result.returncode == 0, (result.stdout + result.stderr)[-3000:]
    assert cluster.ssh("zk3", "cat /srv/strongbox/zookeeper/data/myid") == "3\n"
    assert cluster.pids(others) == before
    cluster.assert_in_step()


def test_frozen_server_is_drift_and_is_waited_for(cluster: Cluster) -> None:
    cluster.ssh("zk2", f"kill -STOP {PID}")
    try:
        drift = cluster.drift()
        assert drift.returncode == 2, drift.stderr[-3000:]
        assert "zk2" in drift.stdout
        output = failure_output(cluster.pyinfra("-y", "--data", "zookeeper_start_timeout_s=10"))
        assert "wait for ZooKeeper: it is running, but not ready" in output
        assert "zk2: zookeeper did not come back within" in output
        assert "zookeeper_start_timeout_s is 10" in output
    finally:
        cluster.ssh("zk2", f"kill -CONT {PID}")
    assert cluster.pyinfra("-y").returncode == 0
    cluster.assert_in_step()


def test_missing_deny_acls_of_a_revoked_client_are_restored(
    cluster: Cluster, tmp_path: Path
) -> None:
    revoke = issue_bundle_to_revoke(cluster, tmp_path)
    listing = ("acls", "--list", "--principal", f"User:{revoke[-1]}")
    cluster.python(*revoke).check_returncode()
    file = cluster.lab.ca_dir.parent / "ca-trust/lab/revoked-clients/principals.list"
    listed = file.read_text()
    cluster.python(*revoke, "--lift").check_returncode()
    file.write_text(listed)
    restored = cluster.pyinfra("-y")
    assert restored.returncode == 0, restored.stderr
    assert f"restore the DENY ACLs of {revoke[-1]}" in restored.stdout + restored.stderr
    assert cluster.kafka(*listing).count("DENY") == 4
    cluster.python(*revoke, "--lift").check_returncode()
    assert "DENY" not in cluster.kafka(*listing)


def test_each_deviation_that_kafkas_tools_make_is_reported_by_its_check(cluster: Cluster) -> None:
    check(cluster, [it for it in ON_DISK if it.is_slow and it.needs_zookeeper])


def test_deviations_in_running_servers_are_reported_although_their_files_are_correct(
    cluster: Cluster,
) -> None:
    check(cluster, [it for it in IN_PROCESSES if it.needs_zookeeper])
