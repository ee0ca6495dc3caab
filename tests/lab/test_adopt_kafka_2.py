"""A takeover of Kafka 2.8, up to KRaft. The old cluster has a chroot path in ZooKeeper, two log
directories, and brokers that differ in their properties."""

from tests.support.cluster import takeover
from tests.support.cluster.run_results import failure_output
from tests.support.execution.thorough import takes_long

pytestmark = takes_long

LARGEST = {
    "offsets.retention.minutes": 43_200,
    "log.retention.ms": 4320 * 60_000,
    "message.max.bytes": 2_000_000,
}


def assert_new_brokers_have_the_largest_values(taken):
    in_effect = taken.ours.kafka("configs", "--describe", "--all", "--broker", "101")
    for name, value in LARGEST.items():
        assert f"  {name}={value} " in in_effect


def declare_the_topics_values_as_advised(taken):
    refused = failure_output(taken.run("-y"))
    assert "orders: its brokers have different defaults for retention.ms" in refused
    values = {"partitions": 3, "retention.ms": 48 * 3_600_000, "max.message.bytes": 2_000_000}
    with taken.inventory.with_name("declared.py").open("a") as declared:
        declared.write(f"access_topics = {dict.fromkeys(('orders', 'java'), values)!r}\n")
    taken.phase(deploy="deploys/access.py")


def test_takeover_completes_all_phases_while_clients_switch_to_tls(ready, tmp_path):
    with takeover.taking_over("2.8", ready, tmp_path) as taken:
        survey = " ".join(taken.survey.split())
        assert "is 43200 on broker 1 and 10080 on broker 2: the largest is copied" in survey
        assert "num.io.threads: not copied, as it is 4 on broker 1 and 8 on broker 2" in survey
        assert "log.retention.ms, message.max.bytes: a topic without its own value" in survey
        with taken.loses_nothing():
            takeover.join(taken)
            assert_new_brokers_have_the_largest_values(taken)
            declare_the_topics_values_as_advised(taken)
            takeover.move_partitions(taken)
            takeover.assert_plaintext_client_is_reported(taken)
        takeover.complete_with_tls_clients(taken, tmp_path)
