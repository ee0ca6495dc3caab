"""Repeating a failed migration or takeover command finishes its step, and takes no further one."""

import pytest

from strongbox.roles.adoption.plan import Phase
from strongbox.roles.migration.plan import MigrationPhase
from tests.fake.conftest import ended
from tests.support.hosts.call_replies import answer

# The real deploys, with a fixed cluster status, and one shell command instead of their steps.
COMMON = """\
from importlib import import_module
from pyinfra.operations import server
def work(*_, **__):
    server.shell(name="the work", commands=["do-the-work"])
"""
MIGRATE = """\
from strongbox.roles.migration.plan import *
deploy = import_module("strongbox.deploys.migrate_to_kraft")
known = ZookeeperMigrationState(True, True, True, [1, 2, 3])
status = MigrationStatus("fake", MigrationPhase.HYBRID, known, [], [1, 2, 3])
deploy.observe_migration_status = lambda *_: status
deploy.site = deploy.migration.wait_for_migration_phase = work
deploy.migrate_to_kraft()
"""
ADOPT = """\
from strongbox.roles.adoption.plan import *
deploy = import_module("strongbox.deploys.adopt")
deploy.observe_adoption_status = lambda *_: AdoptionStatus({status})
deploy.require_adopted_cluster = deploy.replica_placement_for_phase = lambda *_: None
deploy.site = deploy.move_partitions_and_drain = deploy.check_broker_connectivity = work
deploy._run_phase_after_partition_move = work
deploy.adopt()
"""
FAILS = {"success": False, "stderr": "this command ran"}


@pytest.fixture
def run(inventory, pyinfra, tmp_path):
    def run(deploy, recorded, *data, failing=""):
        script = tmp_path / "deploy.py"
        # The deploys use import_module, as a file with an import statement for them is refused
        # unless the inventory suits that deploy.
        script.write_text(COMMON + deploy)
        responses = {"text_file_probes.probe_properties_file": answer(recorded)}
        inventory.everywhere(fake_responses=responses | ({failing: FAILS} if failing else {}))
        return pyinfra(inventory, str(script), "-y", *(f"--data={item}" for item in data))

    return run


@pytest.mark.parametrize(
    ("rollback", "recorded", "goal"),
    [
        (True, {}, MigrationPhase.ZOOKEEPER),
        (True, {"migration.rollback": "HYBRID"}, MigrationPhase.HYBRID),
        (True, {"migration.forward": "HYBRID"}, MigrationPhase.ZOOKEEPER),
        (False, {}, MigrationPhase.KRAFT),
        (False, {"migration.forward": "HYBRID"}, MigrationPhase.HYBRID),
        # An outdated or forged record that names another phase than the current one is ignored.
        (False, {"migration.forward": "ZOOKEEPER"}, MigrationPhase.KRAFT),
        (False, {"migration.forward": "FINAL"}, MigrationPhase.KRAFT),
    ],
)
def test_repeated_migration_targets_the_unfinished_phase(run, rollback, recorded, goal):
    result = run(MIGRATE, recorded, f"migrate_rollback={rollback}")
    ended(result, 0, f"after this run: {goal.meaning.rstrip('`')}")


@pytest.mark.parametrize(
    ("status", "rollback", "recorded", "goal"),
    [
        ("True, [1], [1], [1, 7]", False, "", Phase.MOVED),
        ("True, [1], [1], [1, 7]", False, "LEAD", Phase.LEAD),
        ("True, [1], [7], [1, 7]", True, "", Phase.JOINED),
        ("True, [1], [7], [1, 7]", True, "FOLLOW", Phase.FOLLOW),
        ("False, [1], [1], [1]", True, "", Phase.FOLLOW),
        ("False, [1], [1], [1]", True, "MOVED", Phase.MOVED),
        ("True, [1], [1, 7], [1, 7]", True, "MOVED", Phase.MOVED),
        ("True, [1], [7], [7]", False, "CLOSED", Phase.LEAD),
    ],
)
def test_repeated_adoption_targets_the_unfinished_phase(run, status, rollback, recorded, goal):
    record = {f"takeover.{'rollback' if rollback else 'forward'}": recorded}
    result = run(ADOPT.format(status=status), record, f"adopt_rollback={rollback}")
    ended(result, 0, f"after this run: {goal.meaning}")


@pytest.mark.parametrize("deploy", [MIGRATE, ADOPT.format(status="True, [1], [1], [1, 7]")])
def test_migration_or_adoption_step_is_recorded_before_it_starts_and_cleared_after_it_ends(
    run, deploy
):
    write, clear = "/etc/strongbox/unfinished-step.new", "rm -f /etc/strongbox/unfinished-step"
    assert "the work" not in ended(run(deploy, {}, failing=write), 1, FAILS["stderr"])
    ended(run(deploy, {}, failing=clear), 1, "the work", FAILS["stderr"])


def test_adoption_rollback_that_is_no_longer_possible_is_refused_even_if_recorded_as_unfinished(
    run,
):
    status = "True, [1], [1, 7], [1, 7], configured=Phase.SHARED, quorum=(True, True)"
    record = {"takeover.rollback": "FOLLOW"}
    result = run(ADOPT.format(status=status), record, "adopt_rollback=True")
    ended(result, 1, "rollback is no longer possible")


def test_next_step_is_printed_only_after_a_completed_step(run):
    step = f"to do next:\n    {MigrationPhase.KRAFT.meaning}; for what follows"
    assert step in ended(run(MIGRATE, {}, failing="nothing fails"), 0)
    assert step not in ended(run(MIGRATE, {}, failing="do-the-work"), 1)


def test_failed_migration_step_reports_the_previous_and_the_incomplete_phase(run):
    ended(
        run(MIGRATE, {}, failing="do-the-work"), 1,
        f"before this run: {MigrationPhase.HYBRID.meaning}",
        f"not complete: {MigrationPhase.KRAFT.meaning}",
        "The same command finishes this step, and takes no further one",
    )  # fmt: skip
