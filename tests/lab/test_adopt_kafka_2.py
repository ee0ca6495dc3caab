"""A takeover of Kafka 2.8 with a chroot path in ZooKeeper and two log directories, up to KRaft."""

from tests.support.cluster import takeover
from tests.support.execution.thorough import takes_long

pytestmark = takes_long


def test_takeover_completes_all_phases_while_clients_switch_to_tls(ready, tmp_path):
    with takeover.taking_over("2.8", ready, tmp_path) as taken:
        with taken.loses_nothing():
            takeover.join(taken)
            takeover.move_partitions(taken)
            takeover.assert_plaintext_client_is_reported(taken)
        takeover.complete_with_tls_clients(taken, tmp_path)
