"""Phase transitions of the ZooKeeper to KRaft migration, and when they are refused."""

from dataclasses import replace
from types import SimpleNamespace

import pytest

from strongbox.engine.host.text_file_probes import probe_properties_file
from strongbox.roles.migration import deploy, plan
from strongbox.roles.migration.plan import (
    PROPERTIES,
    MigrationPhase,
    MigrationStatus,
    cluster_migration_phase,
    explain_incomplete_phase,
    needs_zookeeper,
    next_migration_phase,
    node_migration_phase,
)
from strongbox.services import lifecycle
from strongbox.services.host.zookeeper_migration_state import ZookeeperMigrationState

ALL = (1, 2, 3)
NOTHING = ZookeeperMigrationState(left=False, copied=False, decides=False, brokers=ALL)
MOVED = ZookeeperMigrationState(left=True, copied=True, decides=True, brokers=ALL)
#: The cluster's state once each phase is complete.
COMPLETE = {
    MigrationPhase.ZOOKEEPER: NOTHING,
    MigrationPhase.CONTROLLERS: replace(NOTHING, left=True),
    MigrationPhase.HYBRID: MOVED,
    MigrationPhase.KRAFT: replace(MOVED, brokers=()),
    MigrationPhase.FINAL: replace(MOVED, brokers=()),
}


def at(phase, *unsettled, **known):
    return MigrationStatus("payments", phase, replace(COMPLETE[phase], **known), unsettled, ALL)


@pytest.mark.parametrize("phase", MigrationPhase)
def test_each_run_advances_one_phase(phase):
    assert explain_incomplete_phase(at(phase)) == ""
    assert next_migration_phase(at(phase), False, "payments") == min(
        phase + 1, MigrationPhase.FINAL
    )


@pytest.mark.parametrize("phase", MigrationPhase)
def test_incomplete_phase_is_finished_before_the_next(phase):
    assert next_migration_phase(at(phase, "kafka2"), False, "") is phase
    assert "kafka2" in explain_incomplete_phase(at(phase, "kafka2"))


def test_rollback_leads_to_zookeeper_until_the_migration_is_final():
    assert next_migration_phase(at(MigrationPhase.KRAFT), True, "") is MigrationPhase.HYBRID
    assert next_migration_phase(at(MigrationPhase.HYBRID), True, "") is MigrationPhase.ZOOKEEPER
    assert (
        next_migration_phase(at(MigrationPhase.CONTROLLERS), True, "") is MigrationPhase.ZOOKEEPER
    )
    assert next_migration_phase(at(MigrationPhase.ZOOKEEPER), True, "") is MigrationPhase.ZOOKEEPER
    assert "rollback is no longer possible" in str(
        next_migration_phase(at(MigrationPhase.FINAL), True, "")
    )


def test_rollback_finishes_the_hybrid_phase_before_removing_controllers():
    """As after a rollback that was killed while brokers restarted."""
    assert (
        next_migration_phase(at(MigrationPhase.HYBRID, "kafka3", brokers=(1, 2)), True, "")
        is MigrationPhase.HYBRID
    )


def test_leftovers_of_an_earlier_migration_are_cleaned_up_first():
    """Otherwise new controllers would assume that they own the metadata, and erase it."""
    left = at(MigrationPhase.ZOOKEEPER, left=True, copied=True)
    assert (
        explain_incomplete_phase(left)
        and next_migration_phase(left, False, "") is MigrationPhase.ZOOKEEPER
    )


@pytest.mark.parametrize(
    ("now", "message"),
    [
        (at(MigrationPhase.HYBRID, copied=False), "not copied"),
        (at(MigrationPhase.HYBRID, decides=False), "not copied"),
        (at(MigrationPhase.KRAFT, brokers=(2,)), "brokers 2 are still connected to ZooKeeper"),
        (at(MigrationPhase.ZOOKEEPER, passwords=("1",)), "in clear text"),
        # Values set now would be copied with the rest of the metadata.
        (at(MigrationPhase.CONTROLLERS, passwords=("1",)), "in clear text"),
        (
            at(MigrationPhase.ZOOKEEPER, brokers=(*ALL, 7)),
            "brokers 7 are connected to ZooKeeper but are not",
        ),
        (replace(at(MigrationPhase.CONTROLLERS), serves=False), "--under-min-isr-partitions"),
    ],
)
def test_next_phase_is_refused_while_its_preconditions_are_unmet(now, message):
    assert message in str(next_migration_phase(now, False, "payments"))


def test_finalizing_requires_the_cluster_name():
    for name in ("", "other"):
        assert "migrate_finalise=payments" in str(
            next_migration_phase(at(MigrationPhase.KRAFT), False, name)
        )


@pytest.mark.parametrize(
    ("controllers", "brokers", "phase"),
    [
        ([], [], MigrationPhase.ZOOKEEPER),
        ([], [MigrationPhase.ZOOKEEPER], MigrationPhase.ZOOKEEPER),
        ([MigrationPhase.CONTROLLERS], [MigrationPhase.ZOOKEEPER], MigrationPhase.CONTROLLERS),
        (
            [MigrationPhase.CONTROLLERS],
            [MigrationPhase.ZOOKEEPER, MigrationPhase.HYBRID],
            MigrationPhase.HYBRID,
        ),
        (
            [MigrationPhase.CONTROLLERS],
            [MigrationPhase.HYBRID, MigrationPhase.KRAFT],
            MigrationPhase.KRAFT,
        ),
        (
            [MigrationPhase.CONTROLLERS, MigrationPhase.FINAL],
            [MigrationPhase.KRAFT],
            MigrationPhase.FINAL,
        ),
        # A rollback removes the controllers' configurations first.
        ([], [MigrationPhase.HYBRID, MigrationPhase.ZOOKEEPER], MigrationPhase.ZOOKEEPER),
        # These brokers have no metadata source but the controllers, which have lost their config.
        ([], [MigrationPhase.KRAFT], MigrationPhase.FINAL),
    ],
)
def test_cluster_phase_is_derived_from_controller_and_broker_phases(controllers, brokers, phase):
    assert cluster_migration_phase(controllers, brokers) is phase


@pytest.mark.parametrize("phase", [MigrationPhase.CONTROLLERS, MigrationPhase.HYBRID])
def test_zookeeper_is_needed_while_any_host_is_configured_for_it(phase):
    assert needs_zookeeper([MigrationPhase.FINAL, phase, MigrationPhase.KRAFT])
    assert not needs_zookeeper(
        [MigrationPhase.FINAL, MigrationPhase.KRAFT]
    ) and not needs_zookeeper([])


def test_lost_zookeeper_is_not_needed_once_brokers_are_in_kraft_mode():
    assert not needs_zookeeper([MigrationPhase.CONTROLLERS, MigrationPhase.KRAFT], is_lost=True)
    for brokers in (MigrationPhase.ZOOKEEPER, MigrationPhase.HYBRID):
        assert needs_zookeeper([MigrationPhase.CONTROLLERS, brokers], is_lost=True)


@pytest.mark.parametrize(
    ("lines", "found"),
    [
        (["broker.id=1"], MigrationPhase.ZOOKEEPER),
        (["broker.id=1", "zookeeper.metadata.migration.enable=true"], MigrationPhase.HYBRID),
        (["process.roles=broker"], MigrationPhase.KRAFT),
        (
            ["process.roles=controller", "zookeeper.metadata.migration.enable=true"],
            MigrationPhase.CONTROLLERS,
        ),
        (["process.roles=controller"], MigrationPhase.FINAL),
    ],
)
def test_node_phase_is_derived_from_its_properties_file(lines, found, tmp_path):
    file = tmp_path / "server.properties"
    file.write_text("".join(f"{line}\n" for line in ("# Kafka's", "log.dirs=/srv", *lines)))
    assert node_migration_phase(probe_properties_file(str(file), [*PROPERTIES])) is found
    assert probe_properties_file(str(tmp_path / "none"), [*PROPERTIES]) == {}


def reported(now, monkeypatch, back=False):
    """Return the first line that a migration run prints."""
    messages = []
    for module in (deploy, lifecycle):
        monkeypatch.setattr(module, "logger", SimpleNamespace(info=messages.append), raising=False)
    monkeypatch.setattr(lifecycle, "once_per_run", lambda _, compute: compute())
    deploy.choose_migration_phase(lambda: now, SimpleNamespace(rollback=back, finalise=""))
    return messages[0]


def test_killed_migration_phase_is_reported_as_incomplete(monkeypatch):
    killed = at(MigrationPhase.HYBRID, "kafka3", copied=False, decides=False)
    incomplete = (
        "payments: run 2 was begun and is not complete: kafka3: not ready with the configuration "
        "of this phase"
    )
    assert reported(killed, monkeypatch) == f"{incomplete}. This run finishes it"
    assert reported(killed, monkeypatch, back=True) == incomplete
    complete = f"payments: run 2 is complete: {MigrationPhase.HYBRID.meaning}"
    assert reported(at(MigrationPhase.HYBRID), monkeypatch) == complete


def test_phase_derived_from_config_files_is_described_as_configured_not_complete():
    assert plan.describe_configured_phase(MigrationPhase.HYBRID, [MigrationPhase.HYBRID]) == (
        "the hosts are configured for run 2 of 4 of the migration to KRaft"
    )
    assert "is not complete" in plan.describe_configured_phase(
        MigrationPhase.ZOOKEEPER, [MigrationPhase.HYBRID]
    )
    assert (
        plan.describe_configured_phase(MigrationPhase.ZOOKEEPER, [MigrationPhase.ZOOKEEPER])
        == MigrationPhase.ZOOKEEPER.meaning
    )
