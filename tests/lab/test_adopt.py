"""A takeover of Kafka 4 with KRaft, with killed runs and rollbacks."""

from tests.support.cluster import takeover
from tests.support.execution.thorough import takes_long

pytestmark = takes_long


def test_takeover_completes_all_phases_while_clients_switch_to_tls(ready, tmp_path):
    with takeover.taking_over("controllers", ready, tmp_path) as taken:
        with taken.loses_nothing():
            takeover.join(taken)
            takeover.move_partitions(taken)
            taken.with_controllers()
            taken.interrupted()
            assert "the new controllers are voters beside the old ones" in taken.phase()
            assert "the new brokers have all replicas" in taken.phase(*takeover.BACK)
            taken.phase()
        takeover.complete_with_tls_clients(taken, tmp_path)
