"""Which phase comes next on the way from ZooKeeper to controllers, and when none may."""

from dataclasses import replace
from types import SimpleNamespace

import pytest

from strongbox.engine.host.text_files import properties
from strongbox.roles.migration import deploy, plan
from strongbox.roles.migration.plan import (
    PROPERTIES,
    Known,
    Phase,
    Standing,
    configured,
    goal,
    needs_zookeeper,
    present,
    unproven,
)
from strongbox.services import lifecycle

ALL = (1, 2, 3)
NOTHING = Known(left=False, copied=False, decides=False, brokers=ALL)
MOVED = Known(left=True, copied=True, decides=True, brokers=ALL)
#: What there is once each phase is complete.
COMPLETE = {
    Phase.ZOOKEEPER: NOTHING,
    Phase.CONTROLLERS: replace(NOTHING, left=True),
    Phase.HYBRID: MOVED,
    Phase.KRAFT: replace(MOVED, brokers=()),
    Phase.FINAL: replace(MOVED, brokers=()),
}


def at(phase, *unsettled, **known):
    return Standing("payments", phase, replace(COMPLETE[phase], **known), unsettled, ALL)


@pytest.mark.parametrize("phase", Phase)
def test_each_run_goes_one_phase_on(phase):
    assert unproven(at(phase)) == ""
    assert goal(at(phase), False, "payments") == min(phase + 1, Phase.FINAL)


@pytest.mark.parametrize("phase", Phase)
def test_what_was_begun_is_finished_first(phase):
    assert goal(at(phase, "kafka2"), False, "") is phase
    assert "kafka2" in unproven(at(phase, "kafka2"))


def test_the_way_back_leads_to_zookeeper():
    assert goal(at(Phase.KRAFT), True, "") is Phase.HYBRID
    assert goal(at(Phase.HYBRID), True, "") is Phase.ZOOKEEPER
    assert goal(at(Phase.CONTROLLERS), True, "") is Phase.ZOOKEEPER
    assert goal(at(Phase.ZOOKEEPER), True, "") is Phase.ZOOKEEPER
    assert "rollback is no longer possible" in str(goal(at(Phase.FINAL), True, ""))


def test_a_broker_without_zookeeper_gets_it_back_before_controllers_go():
    """Of a run back that was killed while brokers restarted."""
    assert goal(at(Phase.HYBRID, "kafka3", brokers=(1, 2)), True, "") is Phase.HYBRID


def test_what_an_earlier_migration_left_goes_first():
    """New controllers would take themselves for those that have the metadata, and empty it."""
    left = at(Phase.ZOOKEEPER, left=True, copied=True)
    assert unproven(left) and goal(left, False, "") is Phase.ZOOKEEPER


@pytest.mark.parametrize(
    ("now", "said"),
    [
        (at(Phase.HYBRID, copied=False), "not copied"),
        (at(Phase.HYBRID, decides=False), "not copied"),
        (at(Phase.KRAFT, brokers=(2,)), "brokers 2 are still connected to ZooKeeper"),
        (at(Phase.ZOOKEEPER, passwords=("1",)), "in clear text"),
        # What is set now is copied with the rest.
        (at(Phase.CONTROLLERS, passwords=("1",)), "in clear text"),
        (
            at(Phase.ZOOKEEPER, brokers=(*ALL, 7)),
            "brokers 7 are connected to ZooKeeper but are not",
        ),
        (replace(at(Phase.CONTROLLERS), serves=False), "--under-min-isr-partitions"),
    ],
)
def test_a_step_is_refused(now, said):
    assert said in str(goal(now, False, "payments"))


def test_the_last_step_needs_the_name_of_the_cluster():
    for name in ("", "other"):
        assert "migrate_finalise=payments" in str(goal(at(Phase.KRAFT), False, name))


@pytest.mark.parametrize(
    ("controllers", "brokers", "phase"),
    [
        ([], [], Phase.ZOOKEEPER),
        ([], [Phase.ZOOKEEPER], Phase.ZOOKEEPER),
        ([Phase.CONTROLLERS], [Phase.ZOOKEEPER], Phase.CONTROLLERS),
        ([Phase.CONTROLLERS], [Phase.ZOOKEEPER, Phase.HYBRID], Phase.HYBRID),
        ([Phase.CONTROLLERS], [Phase.HYBRID, Phase.KRAFT], Phase.KRAFT),
        ([Phase.CONTROLLERS, Phase.FINAL], [Phase.KRAFT], Phase.FINAL),
        # On the way back the controllers' configurations go first.
        ([], [Phase.HYBRID, Phase.ZOOKEEPER], Phase.ZOOKEEPER),
        # Such brokers have no other metadata than that of controllers which have lost theirs.
        ([], [Phase.KRAFT], Phase.FINAL),
    ],
)
def test_the_phase_is_told_by_the_hosts(controllers, brokers, phase):
    assert present(controllers, brokers) is phase


@pytest.mark.parametrize("phase", [Phase.CONTROLLERS, Phase.HYBRID])
def test_one_host_that_knows_zookeeper_still_needs_it(phase):
    assert needs_zookeeper([Phase.FINAL, phase, Phase.KRAFT])
    assert not needs_zookeeper([Phase.FINAL, Phase.KRAFT]) and not needs_zookeeper([])


def test_a_cluster_whose_zookeeper_is_lost_goes_on_if_its_brokers_know_controllers():
    assert not needs_zookeeper([Phase.CONTROLLERS, Phase.KRAFT], is_lost=True)
    for brokers in (Phase.ZOOKEEPER, Phase.HYBRID):
        assert needs_zookeeper([Phase.CONTROLLERS, brokers], is_lost=True)


@pytest.mark.parametrize(
    ("lines", "found"),
    [
        (["broker.id=1"], Phase.ZOOKEEPER),
        (["broker.id=1", "zookeeper.metadata.migration.enable=true"], Phase.HYBRID),
        (["process.roles=broker"], Phase.KRAFT),
        (
            ["process.roles=controller", "zookeeper.metadata.migration.enable=true"],
            Phase.CONTROLLERS,
        ),
        (["process.roles=controller"], Phase.FINAL),
    ],
)
def test_a_configuration_tells_its_phase(lines, found, tmp_path):
    file = tmp_path / "server.properties"
    file.write_text("".join(f"{line}\n" for line in ("# Kafka's", "log.dirs=/srv", *lines)))
    assert configured(properties(str(file), [*PROPERTIES])) is found
    assert properties(str(tmp_path / "none"), [*PROPERTIES]) == {}


def reported(now, monkeypatch, back=False):
    """What a run of the migration prints first."""
    said = []
    for module in (deploy, lifecycle):
        monkeypatch.setattr(module, "logger", SimpleNamespace(info=said.append), raising=False)
    monkeypatch.setattr(lifecycle, "once", lambda _, compute: compute())
    deploy.next_phase(lambda: now, SimpleNamespace(back=back, finalise=""))
    return said[0]


def test_a_run_that_was_killed_is_reported_as_incomplete(monkeypatch):
    killed = at(Phase.HYBRID, "kafka3", copied=False, decides=False)
    incomplete = (
        "payments: run 2 was begun and is not complete: kafka3: not ready with the configuration "
        "of this phase"
    )
    assert reported(killed, monkeypatch) == f"{incomplete}. This run finishes it"
    assert reported(killed, monkeypatch, back=True) == incomplete
    complete = f"payments: run 2 is complete: {Phase.HYBRID.meaning}"
    assert reported(at(Phase.HYBRID), monkeypatch) == complete


def test_configuration_files_do_not_show_that_a_phase_is_complete():
    assert plan.configured_for(Phase.HYBRID, [Phase.HYBRID]) == (
        "the hosts are configured for run 2 of 4 of the migration to KRaft"
    )
    assert "is not complete" in plan.configured_for(Phase.ZOOKEEPER, [Phase.HYBRID])
    assert plan.configured_for(Phase.ZOOKEEPER, [Phase.ZOOKEEPER]) == Phase.ZOOKEEPER.meaning
