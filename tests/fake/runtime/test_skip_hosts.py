"""skip_hosts: what works without a host, what is refused, and how the host catches up."""

import datetime
import json
import time
from dataclasses import replace

import pytest

from strongbox.roles.tls.host.keystore_probe import HostStoresReport
from strongbox.roles.volumes.host.block_device import MountPoint, ObservedVolumes
from strongbox.roles.volumes.names import luks_uuid
from tests.fake.conftest import PROJECT, ended
from tests.support.disks.volumes import DEVICE, EBS
from tests.support.hosts.call_replies import answer
from tests.support.pki.tls import CLUSTER
from tests.support.recorded import connectors, recorded_certificates
from tests.support.recorded.batches import PATCH, REBOOT, ROLL, cluster
from tests.support.recorded.connectors import workers
from tests.support.recorded.recorded_certificates import Recorded
from tests.support.roles.volumes.plan import EBS_READY

__all__ = ["cluster", "workers"]
ROTATE, VERIFY = "deploys/rotate_certs.py", "deploys/verify.py"
DEAD = {"ssh_hostname": "127.0.0.1", "ssh_port": 1}
RENEW_ALL = ("--data", "rotate=leaf")


def skip(*names):
    return "--data", f"skip_hosts={','.join(f'@fake/{name}' for name in names)}"


@pytest.mark.parametrize(
    ("deploy", "advice"),
    [
        *(
            (name, "To skip hosts that stay down: --data skip_hosts=kafka1")
            for name in ("site", "access", "patch_hosts", "rotate_certs", "unlock", "try_keys")
        ),
        ("move_partitions", "--data move_off=HOST"),
        ("rotate_volume_keys", "command again. `strongbox run rotate-volume-keys"),
    ],
)
def test_unreachable_host_error_suggests_skip_hosts_or_says_why_it_cannot_help(
    inventory, pyinfra, deploy, advice
):
    inventory.move("kafka1", **DEAD)
    ended(pyinfra(inventory, f"deploys/{deploy}.py", "--dry"), 1, "cannot be reached", advice)


def test_refusal_does_not_mention_skipping_if_that_is_impossible_and_was_not_asked_for(
    inventory, pyinfra
):
    del inventory.groups["zookeepers"][1:]
    inventory.move("zk1", **DEAD)
    output = ended(pyinfra(inventory, "deploys/access.py", "--dry"), 1, "zk1 cannot be reached")
    assert output.endswith("run the same command again\n")


def test_suggested_skip_hosts_value_keeps_the_hosts_already_skipped(inventory, pyinfra):
    inventory.move("kafka1", **DEAD)
    result = pyinfra(inventory, "deploys/access.py", "-y", *skip("zk1"))
    ended(result, 1, "--data skip_hosts=@fake/zk1,kafka1")


@pytest.mark.parametrize(
    ("deploy", "options", "reason"),
    [
        ("adopt", skip("zk1"), "misses a phase of the takeover"),
        ("migrate_to_kraft", skip("zk1"), "misses a phase of the migration"),
        ("access", skip("zk1", "zk2"), "without a majority"),
        ("site", skip("kafka1", "kafka2", "kafka3"), "no broker would be left"),
        ("unlock", skip("zk1", "zk2", "zk3", "kafka1", "kafka2", "kafka3"), "no host would be"),
        ("site", skip("kafka9"), "skip_hosts: there is no host '@fake/kafka9': correct its number"),
        ("site", skip("kafak1"), "skip_hosts: there is no host '@fake/kafak1': did you mean"),
        ("heap_dump", (*skip("zk1"), "--data", "hardening_heap_dump=zk1.fake.test"), "to work on"),
        ("restore_header", (*skip("zk1"), "--data", "volumes_restore=zk1.fake.test/a"), "work on"),
    ],
)
def test_unsupported_use_of_skip_hosts_is_refused_before_connecting(
    inventory, pyinfra, deploy, options, reason
):
    result = pyinfra(inventory, f"deploys/{deploy}.py", "-y", *options)
    ended(result, 1, "no host was contacted", reason)


@pytest.mark.parametrize(
    ("deploy", "target", "selection"),
    [
        ("heap_dump", "hardening_heap_dump=zk1.fake.test", "--limit=brokers"),
        ("restore_header", "volumes_restore=zk1.fake.test/a", "--exclude=@fake/zk1"),
    ],
)
def test_selection_that_leaves_out_the_target_of_a_deploy_is_refused(
    inventory, pyinfra, deploy, target, selection
):
    result = pyinfra(inventory, f"deploys/{deploy}.py", "-y", "--data", target, selection)
    ended(result, 1, "no host was contacted", "@fake/zk1 is the host that", "leaves it out")


def test_verify_says_that_it_skips_no_host(inventory, pyinfra, tmp_path):
    inventory.everywhere(evidence_dir=str(tmp_path / "evidence"))
    for options, is_warned in (((), False), (skip("kafka1"), True)):
        result = pyinfra(inventory, "deploys/verify.py", "-y", *options)
        assert ("a verification skips no host" in result.stderr) == is_warned


def test_site_needs_all_hosts_during_a_migration(inventory, pyinfra):
    archive = {key: it for key, it in inventory.data("kafka1").items() if "archive" in key}
    controller = {"controller_id": 9, "common_hostname": "c1.fake.test", **archive}
    inventory.groups["controllers"] = [("@fake/c1", controller)]
    deploy = "deploys/site.py"
    ended(pyinfra(inventory, deploy, "-y", *skip("zk1")), 1, "during a migration or takeover")


@pytest.mark.parametrize("name", ["rotate_volume_keys", "erase_volumes", "ebs", "ebs_reencrypt"])
def test_included_deploy_that_needs_all_hosts_refuses_skip_hosts(cluster, name):
    code = f"from pyinfra import local\nlocal.include('{PROJECT}/deploys/{name}.py')\n"
    ended(cluster.run("-y", *skip("kafka1"), deploy=code), 1, "needs all hosts", "@fake/kafka1")


def test_skip_hosts_is_refused_on_a_first_installation(cluster):
    cluster.state["new"] = True
    result = cluster.run("-y", *skip("kafka1"), deploy=ROLL)
    ended(result, 1, "a first installation needs all hosts")
    assert cluster.state["events"] == []


def test_restart_check_counts_a_skipped_broker_as_down_even_if_it_is_in_sync(cluster):
    output = ended(cluster.run("-y", *skip("kafka1")), 1, "and the skipped @fake/kafka1, t-0")
    assert "Nothing was changed" in output and "to do next" not in output
    assert cluster.rounds() == []


def test_brokers_that_share_no_partition_with_the_skipped_one_restart(cluster):
    cluster.state["outdated"] = ["kafka1", "kafka4"]
    output = ended(cluster.run("-y", *skip("kafka1"), deploy=ROLL), 0, "counted as down")
    assert cluster.rounds() == [[4]]
    *_, heading, step = output.splitlines()
    assert heading == "to do next:"
    assert step.startswith("    when @fake/kafka1 is back: strongbox run unlock -i /")
    assert "&&" not in step


def test_patching_proceeds_with_a_skipped_host_where_the_health_check_allows(cluster):
    options = ("-y", *REBOOT, *skip("kafka1"), "--limit", "@fake/zk2")
    output = ended(cluster.run(*options, deploy=PATCH), 0)
    assert cluster.rounds("zk") == [[2]]
    assert "&& strongbox run patch-hosts -i " in output.splitlines()[-1]


def test_skipped_zookeeper_server_does_not_count_towards_the_quorum(cluster):
    impatient = f"from strongbox.services import lifecycle\nlifecycle.SETTLES_S = 0\n{PATCH}"
    result = cluster.run("-y", *REBOOT, *skip("zk3"), "--limit", "@fake/zk2", deploy=impatient)
    ended(result, 1, "1 would be left, 2 of 3 are needed")
    assert cluster.rounds("zk") == []


def test_site_does_not_take_a_skipped_zookeeper_server_for_a_removed_one(cluster):
    deploy = (
        "from pyinfra import host\n"
        "from strongbox.roles.zookeeper.deploy import start_and_roll_zookeepers as roll\n"
        "from strongbox.runtime.deploy_startup import begin_deploy\n"
        "from strongbox.wiring import get_host_context\n"
        "ensemble = get_host_context(begin_deploy(), host.name).ensemble\n"
        "roll(ensemble, lambda: True, lambda _: False, lambda *_: '')\n"
    )
    ended(cluster.run("-y", *skip("zk3"), deploy=deploy), 0, "nothing changed")


def test_connectors_are_applied_through_the_other_workers(inventory, pyinfra, workers):
    connectors.answer(inventory, changes=["+ shop-db"])
    del inventory.data("connect1")["fake_responses"]
    inventory.data("kafka1")["fake_responses"] = {"probe_properties_file": answer({})}
    ended(pyinfra(inventory, "deploys/connectors.py", "--dry"), 1)
    result = pyinfra(inventory, "deploys/connectors.py", "--dry", *skip("connect1"))
    ended(result, 0, "+ shop-db", "skipped, and counted as down: @fake/connect1")
    result = pyinfra(inventory, "deploys/connectors.py", "-y", *skip("connect1", "connect2"))
    ended(result, 1, "no Connect worker would be left")


def test_a_worker_does_not_restart_while_another_is_skipped(inventory, pyinfra, workers, tmp_path):
    deploy = tmp_path / "roll.py"
    deploy.write_text(
        "from pyinfra import host\n"
        "from strongbox.engine.run_state import get_run_state\n"
        "from strongbox.roles.connect.deploy import roll_workers\n"
        "from strongbox.wiring import get_host_context\n"
        "roll_workers(get_host_context(get_run_state().cluster, host.name).workers, bool)\n"
    )
    inventory.data("connect2")["fake_responses"] = {"probe_worker": answer({"running": True})}
    result = pyinfra(inventory, str(deploy), "-y", *skip("connect1"))
    ended(result, 1, "@fake/connect1 is skipped", "Nothing was changed")


def test_drift_is_unknown_while_a_host_is_skipped(inventory, pyinfra, tmp_path):
    deploy = tmp_path / "nothing.py"
    deploy.write_text("")
    drift = ("-m", "strongbox", "drift")
    ended(pyinfra(inventory, str(deploy), before=drift), 0, "in sync")
    inventory.data("zk2")["skip_hosts"] = ["@fake/zk1"]
    ended(pyinfra(inventory, str(deploy), before=drift), 1, "@fake/zk1 was skipped")


@pytest.fixture
def recorded(inventory, tmp_path):
    """All certificates are two days old."""
    made = Recorded(inventory, tmp_path / "ca")
    for host, base in [*made.leaves]:
        made.issue(host, base, age=datetime.timedelta(days=2))
    return made


def record(recorded, monkeypatch, *missed):
    """Set the hosts' replies. The ZooKeeper hosts report the lines *missed* as missed renewals."""

    def report(stores, files, bases):
        return HostStoresReport(
            stores, files, bases, () if "zookeeper/" not in bases[0] else missed
        )

    monkeypatch.setattr(recorded_certificates, "HostStoresReport", report)
    recorded.record()
    for host in recorded.hosts:
        recorded.inventory.data(host.removeprefix("@fake/"))["fake_responses"] |= {
            "server_probe.probe_zookeeper": answer({}),
            "broker_probe.probe_broker": answer({}),
        }


def renewed(output):
    return sorted(
        line.split()[1:3] for line in output.splitlines() if line.split()[:1] == ["issue"]
    )


def test_renewal_missed_by_a_skipped_host_is_announced_and_not_repeated_on_the_others(
    recorded, pyinfra, monkeypatch
):
    record(recorded, monkeypatch)
    options = (ROTATE, "--dry", *RENEW_ALL, *skip("kafka1"))
    ended(pyinfra(recorded.inventory, *options), 0, "@fake/kafka1 must get new keys too")
    for host, base in [*recorded.leaves]:
        recorded.issue(host, base)
    cutoff = int(time.time()) - 3600
    lines = [f"kafka1.fake.test {ca} {cutoff}" for ca in ("cluster", "clients", "zookeeper")]
    record(recorded, monkeypatch, *lines)
    ended(pyinfra(recorded.inventory, *options), 0, "nothing would change")


def test_renewal_is_recorded_for_hosts_that_an_interrupted_run_does_not_reach(
    recorded, pyinfra, monkeypatch
):
    record(recorded, monkeypatch)
    result = pyinfra(recorded.inventory, ROTATE, "--dry", *RENEW_ALL)
    ended(result, 0, "all hosts must get new keys")


def test_ordinary_rotation_renews_a_certificate_that_a_skipped_host_missed(
    recorded, pyinfra, monkeypatch
):
    day = 86_400
    record(
        recorded, monkeypatch,
        f"kafka1.fake.test clients {int(time.time()) - day}",
        f"kafka2.fake.test clients {int(time.time()) - 3 * day}",  # renewed since then
        f"kafka3.fake.test clients {int(time.time()) + day}",
        "damaged",
    )  # fmt: skip
    output = ended(pyinfra(recorded.inventory, ROTATE, "--dry"), 0, "renewal was requested")
    assert renewed(output) == [["@fake/kafka1", "client"]]


def test_ca_rotation_refuses_skip_hosts_but_accepts_rotate_without(recorded, pyinfra, monkeypatch):
    record(recorded, monkeypatch)
    options = (ROTATE, "--dry", "--data", "rotate=ca")
    refused = pyinfra(recorded.inventory, *options, *skip("kafka1"))
    ended(refused, 1, "replacing a CA needs all hosts", "--data rotate_without=@fake/kafka1")
    for host in recorded.hosts:
        answers = recorded.inventory.data(host.removeprefix("@fake/"))["fake_responses"]
        answers["openssl_calls.make_handshakes"] = answer([{"certificate": "", "accepts": []}] * 2)
    ended(pyinfra(recorded.inventory, *options, "--data", "rotate_without=@fake/kafka1"), 0)


def lock(inventory, cluster_name, running=False):
    """Give kafka1 a volume that is not mounted."""
    main = {"device": DEVICE, "min_gib": 9.0, "max_gib": 11.0, "encryption": "ebs"}
    uuid = luks_uuid(cluster_name, "kafka1.fake.test", "main")
    disk = replace(EBS_READY, uuid=uuid, mounted=(), mount_point=MountPoint(), exclusive=True)
    data = inventory.data("kafka1")
    data.update(volumes_unencrypted=False, volumes_layout={"main": main | {"ebs_volume": EBS}})
    data["fake_responses"] = data.get("fake_responses", {}) | {
        "volume_status_probe.probe_volumes": answer(
            ObservedVolumes({"main": disk}, frozenset({EBS}))
        ),
        "broker_probe.probe_broker": answer({"running": running}),
    }


def findings(inventory, pyinfra, tmp_path, *options):
    inventory.all["evidence_dir"] = str(tmp_path / "evidence")
    result = pyinfra(inventory, VERIFY, "--json", *options)
    assert result.returncode == 1, result.stderr
    answers = [
        (claim["id"], item)
        for claim in json.loads(result.stdout)["claims"]
        for item in claim["answers"]
    ]
    return [(id, it["host"], *it["evidence"]) for id, it in answers if it["outcome"] == "finding"]


def test_verify_reports_an_unreachable_host_and_a_locked_volume_as_one_finding_each(
    inventory, pyinfra, tmp_path
):
    lock(inventory, "fake")
    inventory.move("kafka2", **DEAD)
    unlock = "run strongbox run unlock"
    expected = [
        (
            "host.available",
            "@fake/kafka1",
            f"locked: volume main: {unlock} --skip-hosts kafka2",
        ),
        (
            "host.available",
            "kafka2",
            f"it cannot be reached over SSH: bring it back, then {unlock}",
        ),
    ]
    assert findings(inventory, pyinfra, tmp_path) == expected
    assert findings(inventory, pyinfra, tmp_path, *skip("kafka1")) == expected, "it hides nothing"


def test_verify_inspects_a_running_service_even_if_its_volume_is_not_mounted(
    inventory, pyinfra, tmp_path
):
    lock(inventory, "fake", running=True)
    assert findings(inventory, pyinfra, tmp_path) == []


def test_certs_suggests_unlock_for_a_locked_host(recorded, pyinfra):
    for key in [key for key in recorded.leaves if key[0] == "@fake/kafka1"]:
        del recorded.leaves[key]
    recorded.record()
    lock(recorded.inventory, CLUSTER)
    result = pyinfra(recorded.inventory, before=("-m", "strongbox", "certs"))
    output = ended(result, 1, "@fake/kafka1: locked: volume main: run `strongbox run unlock -i /")
    assert "run site" not in output


def test_dynamic_broker_config_is_drift_with_a_removal_command_but_is_not_removed(cluster):
    override = [["unclean.leader.election.enable", "true", False]]
    cluster.state |= {"outdated": [], "dynamic": {"kafka1": override, "kafka2": override}}
    plan = json.loads(cluster.run("--dry", "--json").stdout)["plan"]
    assert [item["hosts_with_change"] for item in plan if item["hosts_with_change"]] == [
        ["@fake/kafka1", "@fake/kafka2"]
    ]
    summary, heading, step = ended(cluster.run("-y"), 0).splitlines()[-3:]
    assert summary.startswith("nothing changed") and heading == "to do next:"
    assert step.endswith("--entity-default --delete-config unclean.leader.election.enable")


def test_undeclared_dynamic_config_is_drift(cluster):
    retention = [["log.retention.ms", "7200000", False]]
    cluster.state |= {"outdated": [], "dynamic": {"kafka1": retention, "kafka2": retention}}
    result = cluster.run("--dry", "--json")
    plan = json.loads(result.stdout)["plan"]
    lines = [line for line in result.stderr.splitlines() if "at run time" in line]
    assert lines and all(it.endswith("--delete-config log.retention.ms") for it in lines)
    changed = [host for item in plan for host in item["hosts_with_change"]]
    assert changed == ["@fake/kafka1", "@fake/kafka2"]
    heading, step = ended(cluster.run("-y"), 0).splitlines()[-2:]
    assert heading == "to do next:" and step.endswith("--delete-config log.retention.ms")


@pytest.mark.parametrize("limit", [("--limit", "@fake/kafka2"), ("--exclude", "kafka1")])
def test_unreachable_host_outside_the_limit_is_refused_with_a_skip_hosts_hint(
    inventory, pyinfra, limit
):
    inventory.move("kafka1", **DEAD)
    result = pyinfra(inventory, "deploys/access.py", "-y", *limit)
    ended(result, 1, "kafka1 cannot be reached (", "--data skip_hosts=kafka1")
