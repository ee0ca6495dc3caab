"""A migration to KRaft on hosts of their own is rolled back from each phase, under load.

Each rollback is begun by a run that is killed, and finished by the next run. The tests are steps in
the life of one cluster, and run in this order.
"""

from __future__ import annotations

import pytest

from strongbox.roles.migration.plan import MigrationPhase
from tests.support.cluster.life_cycle_steps import (
    DRIVER,
    move_phase,
    move_phase_with_killed_run,
)
from tests.support.cluster.run_results import changed
from tests.support.cluster.topologies import lab_beside, provisioned
from tests.support.execution.speed import until
from tests.support.execution.thorough import takes_long
from tests.support.verification.verify_runs import assert_verified

pytestmark = takes_long
BACK = ("--data", "migrate_rollback=True")
HOSTS = ("--zookeepers", "1", "--brokers", "2")


@pytest.fixture(scope="module")
def migrating(ready):
    for made in provisioned(lab_beside("m"), ready, *DRIVER, *HOSTS):
        made.resize(*HOSTS, "--controllers", "3")
        yield made


def test_controllers_phase_and_its_rollback_restart_no_broker(migrating, tmp_path):
    before = migrating.pids(migrating.brokers)
    move_phase(migrating, MigrationPhase.CONTROLLERS)
    migrating.assert_in_step()
    move_phase_with_killed_run(migrating, tmp_path, MigrationPhase.ZOOKEEPER, *BACK)
    move_phase(migrating, MigrationPhase.CONTROLLERS)
    assert migrating.pids(migrating.brokers) == before


def test_brokers_in_kraft_mode_are_rolled_back(migrating, tmp_path):
    for phase in (MigrationPhase.HYBRID, MigrationPhase.KRAFT):
        move_phase(migrating, phase)
    move_phase_with_killed_run(migrating, tmp_path, MigrationPhase.HYBRID, *BACK)


def test_rollback_to_zookeeper_keeps_topics_created_during_the_migration(migrating, tmp_path):
    migrating.kafka("topics", "--create", "--topic", "made-meanwhile", "--partitions", "3")
    # Simulate a failed write to ZooKeeper, which controllers do not retry.
    node = "/brokers/topics/made-meanwhile"
    shell = "sudo kafka-cli zookeeper-shell"
    list_topics = f"echo ls /brokers/topics | {shell} 2>&1"
    until(lambda: "made" in migrating.ssh("kafka1", list_topics), node)
    migrating.ssh("kafka1", f"echo deleteall {node} | {shell}")
    move_phase_with_killed_run(migrating, tmp_path, MigrationPhase.ZOOKEEPER, *BACK)
    assert "made-meanwhile" in migrating.kafka("topics", "--list").split()
    assert changed(migrating.site()) == {}
    assert_verified(migrating)


def test_migration_begins_again_after_the_rollback(migrating):
    for phase in (MigrationPhase.CONTROLLERS, MigrationPhase.HYBRID, MigrationPhase.KRAFT):
        move_phase(migrating, phase)
    assert "made-meanwhile" in migrating.kafka("topics", "--list").split()
