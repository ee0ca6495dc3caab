"""A cluster with three KRaft controllers: faults, CA rotation and changes of the quorum."""

from __future__ import annotations

import re
from pathlib import Path

import pytest

from lab.state import PROJECT
from strongbox.services.restart_order import ONE_AT_A_TIME
from tests.support.clients.oversized_records import assert_rejects_oversized_record
from tests.support.cluster.kraft_quorum import DATA, EMPTY, cut_off_from_quorum, followers
from tests.support.cluster.lab_cluster import INVENTORY, SITE, Cluster
from tests.support.cluster.run_results import changed, failure_output, nothing_lost, serves
from tests.support.cluster.server_restarts import restarted
from tests.support.cluster.topologies import lab_beside, provisioned
from tests.support.execution.speed import until
from tests.support.execution.thorough import takes_long
from tests.support.pki.certificate_rotation import AT_ONCE, ROTATE, renew_identities, rotate
from tests.support.verification.verify_runs import answers, verify

pytestmark = takes_long
THREE = f"""\
import runpy
_lab = runpy.run_path({str(PROJECT / INVENTORY)!r})
controllers, brokers = _lab["controllers"][:3], _lab["brokers"]
"""
NO_LEADER = "NotLeaderOrFollowerException"


@pytest.fixture(scope="module")
def kraft(ready):
    """Three brokers, as min.insync.replicas cannot be changed with fewer."""
    size = ("--controllers", "3", "--brokers", "3")
    yield from provisioned(lab_beside("r"), ready, "--driver", "nspawn", *size)


def active(cluster: Cluster) -> str:
    """Return the host of the active controller."""
    output = cluster.ssh("kafka1", "kafka-cli metadata-quorum describe --status")
    (line,) = [line for line in output.splitlines() if line.startswith("LeaderId")]
    return f"controller{int(line.split()[1]) - 1000}"


def try_to_remove_voter(cluster: Cluster, command: str) -> bool:
    """Try to remove a voter. The command may fail only because there is no leader yet."""
    output = cluster.ssh("kafka1", f"{command} 2>&1; echo $?")
    is_done = output.splitlines()[-1] == "0"
    assert is_done or NO_LEADER in output, output
    return is_done


def test_an_oversized_record_is_rejected(kraft: Cluster) -> None:
    assert_rejects_oversized_record(kraft)


def test_verify_reports_a_broker_that_lags_behind_the_metadata_log(kraft: Cluster) -> None:
    """Such a broker keeps serving clients with outdated metadata (KAFKA-20025)."""
    behind = "kafka-cli metadata-quorum describe --replication | awk '$1 == 3 && $4 > 9'"
    with cut_off_from_quorum(kraft, "kafka3"):
        until(lambda: kraft.ssh("kafka1", behind, check=False), "a broker that lacks metadata")
        report, _ = verify(kraft)
    findings = answers(report, "finding").items()
    assert {host: lines for (check, host), lines in findings if check == "kafka.metadata"} == {
        "kafka3": [f"the node lags behind the metadata log: restart kafka, {ONE_AT_A_TIME}"]
    }
    assert not [claim for claim in report["claims"] if "zookeeper" in claim["id"]]


def test_controllers_are_not_started_when_a_majority_has_lost_its_data(kraft: Cluster) -> None:
    kept = f"systemctl stop kafka-controller; mv {DATA} {DATA}.kept; install -d -m 700 "
    kept += f"-o kafka-controller -g kafka-controller {DATA}"
    # The active controller stays: it reports itself as the leader for a few more seconds.
    lost = sorted({"controller1", "controller2", "controller3"} - {active(kraft)})
    kraft.everywhere(kept, lost)
    try:
        message = failure_output(kraft.pyinfra("-y"))
        assert "not started, as a majority of the controllers has lost its data" in message
        assert set(kraft.everywhere(f"ls -A {DATA}", lost).values()) == {""}
    finally:
        kraft.everywhere(f"rmdir {DATA}; mv {DATA}.kept {DATA}", lost)
        kraft.site()


def test_controller_with_a_lost_disk_rejoins_the_quorum_in_one_run(kraft: Cluster) -> None:
    before = followers(kraft)
    kraft.ssh("controller2", EMPTY)
    kraft.site()
    after = followers(kraft)
    assert after.keys() == before.keys() == {1001, 1002, 1003}
    assert [node for node in after if after[node] != before[node]] == [1002]
    serves(kraft, "after-a-lost-disk")


def test_cas_are_rotated_under_load_without_restart(kraft: Cluster, tmp_path: Path) -> None:
    before = kraft.pids()
    with kraft.under_load("replaced", tmp_path / "first", rate=20) as report:
        failure_output(kraft.pyinfra("-y", "--data", "rotate=ca", *AT_ONCE, deploy=ROTATE))
    nothing_lost(report)
    renew_identities(kraft)
    with kraft.under_load("replaced", tmp_path / "second", rate=20) as report:
        rotate(kraft)
    nothing_lost(report)
    assert kraft.pids() == before
    # A broker that has lost its connection to the controllers would miss a new topic.
    kraft.kafka("topics", "--create", "--topic", "new", "--partitions", "3")
    assert all(kraft.everywhere("ls -d /srv/strongbox/kafka/data/new-*", kraft.brokers).values())


def test_two_controllers_join_the_quorum(kraft: Cluster) -> None:
    kraft.resize("--controllers", "5")
    kraft.site()
    assert followers(kraft).keys() == {1001, 1002, 1003, 1004, 1005}


def test_two_controllers_leave_the_quorum_with_the_printed_commands(
    kraft: Cluster, tmp_path: Path
) -> None:
    """The active controller is among them."""
    while (leads := active(kraft)) not in ("controller4", "controller5"):
        kraft.ssh(leads, "systemctl restart kafka-controller")
    three = tmp_path / "lab.py"  # this name selects group_data/lab.py
    three.write_text(THREE)
    configured = "cat /etc/strongbox/kafka*/*.properties"
    before = kraft.everywhere(configured)
    for number in (1004, 1005):
        message = failure_output(kraft.python("-m", "pyinfra", str(three), SITE, "-y"))
        stop, remove = re.findall(r"sudo ((?:systemctl|kafka-cli) [\w -]*)", message)
        assert str(number) in remove and "Nothing was changed" in message
        kraft.ssh(f"controller{number - 1000}", stop)
        assert NO_LEADER in message
        until(lambda remove=remove: try_to_remove_voter(kraft, remove), "an active controller")
        assert number not in followers(kraft)
    assert kraft.everywhere(configured) == before
    kraft.hang_up("controller4", "controller5")
    kraft.resize("--controllers", "3")


def test_rolling_restart_does_controllers_before_brokers_and_loses_no_message(
    kraft: Cluster, tmp_path: Path
) -> None:
    """The same run removes the two controllers from every configuration."""
    last = active(kraft)
    with kraft.under_load("rolled", tmp_path / "done", rate=20) as report:
        found = kraft.site(
            "--data", "controller_heap=200m", "--data", "kafka_heap=390m",
            "--data", "kafka_min_insync_replicas=1",
            "--data", "kafka_allow_acks_from_one_replica=True",
        )  # fmt: skip
    nothing_lost(report)
    assert followers(kraft).keys() == {1001, 1002, 1003}
    brokers = ("--describe", "--entity-type", "brokers", "--entity-default")
    assert "min.insync.replicas=1 " in kraft.kafka("configs", *brokers)
    order = restarted(changed(found))
    assert sorted(order) == sorted(kraft.hosts)
    assert order[2] == last and order[3:] == kraft.brokers
