"""Restarts and patching in batches, on simulated brokers in three racks."""

import re
import signal

import pytest

from tests.fake.conftest import ended
from tests.support.recorded.batches import PATCH, REBOOT
from tests.support.recorded.batches import cluster as cluster

RACKS = [[1, 4], [2, 5], [3, 6]]
SINGLY = [[number] for number in range(1, 7)]


def shown(output):
    """Return the broker numbers of each batch in a run's output."""
    found = re.findall(r"batch \d+(?: of \d+)? \[(.*?)\]", output)
    return [[*map(int, re.findall(r"\d+", names))] for names in found]


def test_twelve_brokers_restart_in_three_batches_then_the_controller_as_the_dry_run_shows(cluster):
    cluster.grow(12)
    cluster.state["controller"] = 2
    expected = [[1, 4, 7, 10], [5, 8, 11], [3, 6, 9, 12], [2]]
    dry = shown(ended(cluster.run("--dry"), 0, "Kafka: restart batch 4 of 4", ", 12 restarts, 0 "))
    assert sorted(dry[:3]) == sorted(expected[:3]) and dry[3:] == expected[3:]
    assert cluster.rounds() == []
    assert shown(ended(cluster.run("-y"), 0, ", 12 restarts, 0 ")) == cluster.rounds() == dry
    # One query confirms a batch and one checks it, however many brokers it has.
    assert re.search(r"ready \w+ ask ask( stop \w+){3}", " ".join(cluster.state["events"]))
    ended(cluster.run("-y"), 0, "nothing changed")


def test_by_default_brokers_restart_one_at_a_time(cluster):
    del cluster.inventory.all["kafka_restart_batch"]
    output = ended(cluster.run("-y"), 0, "Kafka: restart 6 of 6 [@fake/kafka6]")
    assert cluster.rounds() == SINGLY
    assert "batch" not in output.split("\n", 2)[2]


def test_batches_follow_replica_placement_rather_than_rack_labels(cluster):
    for number in range(1, 7):
        cluster.inventory.data(f"kafka{number}")["kafka_rack"] = "aabbcc"[number - 1]
    ended(cluster.run("-y"), 0)
    assert cluster.rounds() == RACKS


def test_no_more_than_half_of_the_brokers_stop_even_without_partitions(cluster):
    cluster.state["partitions"] = []
    ended(cluster.run("-y"), 0)
    assert cluster.rounds() == [[1, 2, 3], [4, 5, 6]]


def test_batch_size_is_limited_by_pyinfras_parallel_option(cluster):
    cluster.state["partitions"] = []
    ended(cluster.run("-y", "--parallel", "2"), 0, "add --parallel 3")
    assert cluster.rounds() == [[1, 2], [3, 4], [5, 6]]


def test_first_rack_assignment_warns_of_brokers_still_running_without_a_rack(cluster):
    cluster.inventory.all["kafka_rack"] = "a"
    cluster.state["racks"] = [[number, "a" * (number < 6)] for number in range(1, 7)]
    ended(cluster.run("--dry"), 0, "@fake/kafka6: running without the declared rack")


def test_allow_unsafe_restart_disables_batches(cluster):
    unsafe = ("--data", "kafka_allow_unsafe_restart=True")
    ended(cluster.run("-y", *unsafe), 0, "one host at a time in this run, as kafka_allow_unsafe")
    assert cluster.rounds() == SINGLY


def test_unreadable_replica_placement_falls_back_to_one_broker_at_a_time(cluster):
    cluster.state["mute"] = True
    output = ended(cluster.run("--dry"), 0, "placement of replicas could not be read", "6 of 6")
    assert shown(output) == []


def test_a_topic_with_one_replica_is_refused_before_anything_stops(cluster):
    cluster.state["partitions"] = cluster.with_topic([6], 1)
    ended(cluster.run("-y"), 1, "kafka6: not restarted", "new-0", "Nothing was changed")
    assert cluster.rounds() == []


@pytest.mark.parametrize(
    ("change", "message"),
    [({"behind": ["kafka1"]}, "holds up its whole batch"), ({"mute": True}, "timed out")],
)
def test_batch_is_not_stopped_if_replicas_lag_or_their_state_is_unknown(cluster, change, message):
    cluster.state["after"] = {"kafka1": change}
    ended(cluster.run("-y"), 1, "not restarted", message)
    assert cluster.rounds() == RACKS[:1]


def test_one_broker_needed_for_min_isr_blocks_its_whole_batch(cluster):
    """Only kafka4 has the topic in the first batch, and its ISR is at min.insync.replicas."""
    cluster.state["partitions"] = cluster.with_topic([4, 2, 3, 99], 3)
    cluster.state["behind"] = ["kafka99"]
    ended(cluster.run("-y"), 1, "kafka4: not restarted", "new-0", "min.insync.replicas 3")
    assert cluster.rounds() == []


def test_stopped_broker_outside_the_limit_blocks_restarts_in_other_racks(cluster):
    cluster.state["down"] = ["kafka6"]
    ended(cluster.run("-y", "--limit", "@fake/kafka[1-5]"), 1, "kafka1: not restarted")
    assert cluster.rounds() == []


def test_batch_is_split_if_a_new_partition_gets_replicas_on_two_of_its_brokers(cluster):
    cluster.state["after"] = {"kafka1": {"partitions": cluster.with_topic([1, 2, 3, 5])}}
    ended(cluster.run("-y"), 0, "extra batch 1")
    assert cluster.rounds()[0] == [1, 4]
    assert sorted(cluster.rounds()[1:]) == [[2], [3, 6], [5]]


def test_broker_that_becomes_the_controller_during_the_run_restarts_last(cluster):
    cluster.state["after"] = {"kafka1": {"controller": 2}}
    ended(cluster.run("-y"), 0)
    assert cluster.rounds()[-1] == [2]
    assert cluster.state["outdated"] == []


def test_brokers_left_over_after_the_last_batch_fail_the_run_and_restart_in_the_next(cluster):
    cluster.grow(9)
    cluster.state["after"] = {"kafka1": {"partitions": cluster.with_topic([2, 3, 5, 6, 8, 9])}}
    ended(cluster.run("-y"), 1, "left out", "run the same command again")
    assert len(cluster.state["outdated"]) == 2
    ended(cluster.run("-y"), 0)
    assert cluster.state["outdated"] == []


def test_a_batch_that_does_not_come_back_stops_the_run(cluster):
    cluster.state["broken"] = ["kafka2"]
    ended(cluster.run("-y"), 1, "kafka2 failed", "did not come back")
    assert cluster.rounds() == RACKS[:2]
    assert cluster.state["down"] == ["kafka2"]


@pytest.mark.parametrize("batch", [1, 100])
@pytest.mark.parametrize("answer_early", [[], ["kafka6"]])
def test_retry_does_not_skip_a_broker_that_did_not_come_back(cluster, batch, answer_early):
    cluster.inventory.all["kafka_restart_batch"] = batch
    cluster.state |= {"broken": ["kafka6"], "answer_early": answer_early}
    ended(cluster.run("-y", "--retry", "1", "--retry-delay", "0"), 1, "did not come back")
    assert cluster.state["events"].count("stop kafka6") == 1


def test_a_run_that_is_killed_within_a_batch_is_finished_by_the_same_command(cluster):
    cluster.state["after"] = {"kafka2": "kill"}
    assert cluster.run("-y").returncode == -signal.SIGKILL
    assert "kafka2" in cluster.state["down"]
    ended(cluster.run("-y"), 0)
    assert cluster.rounds() == RACKS[2:]
    assert cluster.state["down"] == cluster.state["outdated"] == []


@pytest.fixture
def current(cluster):
    cluster.state["outdated"] = []
    return cluster


def test_brokers_reboot_in_batches_after_zookeeper_has_rebooted_one_at_a_time(current):
    dry = ended(current.run("--dry", *REBOOT, deploy=PATCH), 0, "Packages on @fake/zk1")
    assert shown(dry) == RACKS and ", 9 restarts, " in dry
    assert current.state["boots"] == {}
    ended(current.run("-y", *REBOOT, deploy=PATCH), 0, ", 9 restarts, ")
    assert current.rounds("zk") == [[2], [3], [1]]
    assert current.rounds() == RACKS
    events = current.state["events"]
    assert events.index("ready zk1") < events.index("stop kafka1")
    assert [*current.state["boots"].values()] == [1] * 9
    assert current.state["down"] == []


def test_hosts_reboot_in_batches_even_if_the_inventory_exceeds_the_parallel_limit(current):
    ended(current.run("-y", "--parallel", "2", *REBOOT, deploy=PATCH), 0)
    assert current.rounds() == RACKS


@pytest.mark.parametrize(("batch", "rounds"), [(1, SINGLY), (100, RACKS)])
def test_a_broker_that_systemd_starts_at_boot_is_waited_for(current, batch, rounds):
    current.inventory.all["kafka_restart_batch"] = batch
    current.state["answer_early"] = [f"kafka{number}" for number in range(1, 7)]
    ended(current.run("-y", *REBOOT, deploy=PATCH), 0)
    assert current.rounds() == rounds
    assert current.state["down"] == []


@pytest.mark.parametrize("answer_early", [[], ["kafka6"]])
def test_a_retry_does_not_reboot_a_broker_that_is_slow_to_come_back(current, answer_early):
    current.state |= {"broken": ["kafka6"], "answer_early": answer_early}
    ended(current.run("-y", "--retry", "1", "--retry-delay", "0", *REBOOT, deploy=PATCH), 1)
    assert current.state["boots"]["kafka6"] == 1


def test_by_default_hosts_are_patched_one_at_a_time(current):
    del current.inventory.all["kafka_restart_batch"]
    ended(current.run("-y", *REBOOT, deploy=PATCH), 0, "Packages on @fake/kafka6")
    assert current.rounds() == SINGLY


def test_a_host_that_fails_does_not_leave_its_batch_down(current):
    current.state["fails"] = {"kafka4": "systemctl stop kafka"}
    ended(current.run("-y", *REBOOT, deploy=PATCH), 1, "kafka4 failed")
    assert current.rounds() == [[1]]
    assert current.state["down"] == []


def test_no_host_of_a_batch_reboots_while_replicas_in_another_rack_lag(current):
    current.state["after"] = {"kafka1": {"behind": ["kafka1"]}}
    ended(current.run("-y", *REBOOT, deploy=PATCH), 1, "holds up its whole batch")
    assert current.rounds() == RACKS[:1]


def test_patching_that_is_killed_within_a_batch_is_finished_by_the_same_command(current):
    current.state["after"] = {"kafka2": "kill", "kafka5": "kill"}  # whichever is ready first
    assert current.run("-y", *REBOOT, deploy=PATCH).returncode == -signal.SIGKILL
    assert current.state["down"] == ["kafka2", "kafka5"]
    current.state["after"] = {}
    ended(current.run("-y", *REBOOT, deploy=PATCH), 0)
    assert sorted(current.rounds()) == RACKS
    assert current.state["down"] == []


def test_a_broker_that_a_killed_run_left_down_is_patched_before_all_others(current):
    current.state["down"] = ["kafka2"]
    ended(current.run("-y", *REBOOT, deploy=PATCH), 0)
    assert current.rounds() == [[2], [1, 4], [3, 6], [5]]


@pytest.fixture
def shared(current):
    """ZooKeeper runs on the hosts of brokers 1, 4 and 2. The first two share no partition."""
    inventory = current.inventory
    archive = {key: value for key, value in inventory.data("zk1").items() if "archive" in key}
    inventory.groups["zookeepers"] = [
        (f"@fake/kafka{number}", {"zookeeper_id": number, **archive}) for number in (1, 2, 4)
    ]
    return current


def test_shared_hosts_reboot_once_and_alone_and_the_quorums_leader_last(shared):
    ended(shared.run("-y", *REBOOT, deploy=PATCH), 0)
    assert shared.rounds()[:3] == [[2], [4], [1]]
    assert sorted(shared.rounds()[3:]) == [[3, 6], [5]]
    assert [*shared.state["boots"].values()] == [1] * 6
    events = [event for event in shared.state["events"] if event.endswith("2")]
    assert events == ["stop kafka2", "stop zk2", "reboot kafka2", "ready zk2", "ready kafka2"]


def test_patching_stops_no_service_of_a_shared_host_unless_all_are_safe_to_stop(shared):
    shared.state["after"] = {"kafka2": {"down": ["zk2"]}}
    ended(shared.run("-y", *REBOOT, deploy=PATCH), 1, "kafka4")
    assert shared.rounds() == shared.rounds("zk") == [[2]]


def test_large_hosts_with_default_heaps_get_one_note_and_no_restart(cluster):
    cluster.state |= {"size": [64_000, 16], "outdated": []}
    output = ended(cluster.run("-y"), 0)
    assert output.count('consider kafka_heap = "6g" and "num.network.threads": 16') == 1
    assert cluster.rounds() == []
