"""Three hosts with a broker and ZooKeeper each, on IPv6, migrate to KRaft on the same hosts.

Each phase is entered under load by a run that is killed, and finished by the next run. The tests
are steps in the life of one cluster, and run in this order.
"""

from __future__ import annotations

import pytest

from strongbox.roles.migration.plan import MigrationPhase
from tests.support.clients.lab_clients import bundles, forget, read_no_file
from tests.support.cluster.kraft_quorum import EMPTY, followers
from tests.support.cluster.life_cycle_steps import (
    DRIVER,
    RATE,
    assert_second_run_changes_nothing,
    move_phase_with_killed_run,
    read_service_states,
)
from tests.support.cluster.run_results import failure_output, nothing_lost
from tests.support.cluster.topologies import lab_beside, provisioned
from tests.support.execution.thorough import takes_long
from tests.support.pki.certificate_rotation import AT_ONCE, ROTATE, renew_identities, rotate
from tests.support.verification.verify_runs import assert_verified

pytestmark = takes_long
WITH_ZOOKEEPER = ("--brokers", "3", "--shared-zookeepers", "3")


@pytest.fixture(scope="module")
def shared(ready):
    yield from provisioned(lab_beside("z"), ready, *DRIVER, "--ipv6", *WITH_ZOOKEEPER)


def test_moving_a_zookeeper_server_out_loses_no_record(shared, tmp_path):
    """Follows docs/requirements.md."""
    with shared.under_load("moved", tmp_path / "done", RATE) as report:
        shared.ssh("kafka1", "systemctl disable --now zookeeper")
        shared.resize(*WITH_ZOOKEEPER, "--zookeepers", "1")
        shared.site()
    nothing_lost(report)
    assert shared.ssh("kafka1", "ls -A /srv/strongbox/zookeeper 2>/dev/null || :") == ""
    states = read_service_states(shared)
    assert {host for host, unit in states if unit == "zookeeper"} == {"zk1", "kafka2", "kafka3"}


def test_declaring_controllers_for_a_later_migration_restarts_no_service(shared):
    shared.resize(*WITH_ZOOKEEPER, "--zookeepers", "1", "--shared-controllers", "3")
    before = shared.pids()
    shared.site()
    assert shared.pids() == before
    assert_second_run_changes_nothing(shared)
    assert_verified(shared)


def test_controllers_start(shared, tmp_path):
    move_phase_with_killed_run(shared, tmp_path, MigrationPhase.CONTROLLERS)


def test_hybrid_phase_has_no_drift_and_discloses_no_file(shared, tmp_path):
    move_phase_with_killed_run(shared, tmp_path, MigrationPhase.HYBRID)
    shared.assert_in_step()
    (stranger,) = bundles(shared, tmp_path, "stranger")
    read_no_file(shared, stranger / "librdkafka.properties", 1, 2, 3)
    forget(shared, "stranger")


def test_cas_are_rotated_in_the_hybrid_phase_without_restart(shared, tmp_path):
    before = shared.pids()
    with shared.under_load("rotated", tmp_path / "first", RATE) as report:
        # The first run ends by asking for new client certificates.
        waiting = failure_output(
            shared.pyinfra("-y", "--data", "rotate=ca", *AT_ONCE, deploy=ROTATE)
        )
    assert "strongbox clients renew" in waiting
    nothing_lost(report)
    renew_identities(shared)
    with shared.under_load("rotated", tmp_path / "second", RATE) as report:
        assert rotate(shared)
    nothing_lost(report)
    assert rotate(shared) == {}
    assert shared.pids() == before
    assert_verified(shared)


def test_brokers_switch_to_kraft_mode(shared, tmp_path):
    move_phase_with_killed_run(shared, tmp_path, MigrationPhase.KRAFT)
    shared.assert_in_step()


def test_controller_with_a_lost_disk_becomes_a_voter_again(shared):
    """Kafka 3.9 does not do this by itself."""
    before = followers(shared)
    shared.ssh("kafka2", EMPTY)
    shared.site()
    after = followers(shared)
    assert after.keys() == before.keys()
    assert [node for node in after if after[node] != before[node]] == [1002]


def test_migration_is_finalised(shared, tmp_path):
    confirmed = ("--data", "migrate_finalise=lab")
    move_phase_with_killed_run(shared, tmp_path, MigrationPhase.FINAL, *confirmed)


def test_zookeeper_is_removed_with_the_upgrade_to_kafka_4(shared, tmp_path):
    shared.resize("--brokers", "3", "--shared-zookeepers", "0", "--shared-controllers", "3")
    result = shared.python("-m", "lab.dist", "--release", "4.4.0")
    assert result.returncode == 0, result.stderr
    with shared.under_load("upgraded", tmp_path / "done", RATE) as report:
        shared.site()
    nothing_lost(report)
    left = shared.everywhere(
        "ls -d /srv/strongbox/zookeeper/* /srv/strongbox/*/tls/zookeeper* "
        "/etc/strongbox/zookeeper 2>/dev/null; pgrep -u zookeeper || :"
    )
    assert {*left.values()} == {""}
    assert {*read_service_states(shared).values()} == {"running"}
    assert_second_run_changes_nothing(shared)
