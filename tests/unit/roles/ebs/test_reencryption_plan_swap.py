"""A re-encryption is killed at every step, and always finished by the next run."""

from dataclasses import replace
from types import SimpleNamespace

import pytest
from hypothesis import given
from hypothesis import strategies as st

from strongbox.roles.ebs import operations
from strongbox.roles.ebs.aws_resource_types import (
    ReencryptionStage,
)
from strongbox.roles.ebs.plan import EbsRefusedError
from strongbox.roles.ebs.reencryption_plan import (
    OTHER,
    ReencryptionStep,
    next_reencryption_step,
    plan_old_volume_deletion,
    plan_reencryption_steps,
)
from tests.support.execution.thorough import examples
from tests.support.roles.ebs.plan import plan_or_refusal
from tests.support.roles.ebs.swap import ARN, NEW, OLD, PLACE, World, disk, run


def is_done(world):
    new = world.disks[NEW]
    return (
        new.stage is ReencryptionStage.CURRENT
        and new.is_encrypted_with(ARN)
        and world.mounted == NEW
        and world.running
        and world.in_sync
        and world.disks[OLD].stage is ReencryptionStage.REPLACED
        and len(world.disks) == 2
        and len(world.snapshots) == 1
    )


def test_uninterrupted_reencryption_runs_each_step_once_in_order():
    world = World()
    assert run(world, []) == list(ReencryptionStep)
    assert is_done(world)


def test_dry_run_lists_every_reencryption_step():
    assert list(plan_reencryption_steps(World().look())) == list(ReencryptionStep)


@pytest.mark.parametrize("at", range(len(ReencryptionStep)))
def test_reencryption_finishes_after_a_kill_following_any_request(at):
    world = World()
    run(world, [False] * at + [True])
    assert is_done(world)


@examples(80)
@given(st.lists(st.booleans(), max_size=40))
def test_reencryption_finishes_after_any_sequence_of_kills(kills):
    world = World()
    # Between runs, AWS completes the requests that it has accepted.
    run(world, kills)
    assert is_done(world)


def test_snapshot_is_refused_if_the_volume_was_reattached_afterwards():
    world = World()
    for step in (
        ReencryptionStep.STOP,
        ReencryptionStep.UNMOUNT,
        ReencryptionStep.DETACH,
        ReencryptionStep.SNAPSHOT,
    ):
        world.request(step)
        world.finish(step)
    world.set(OLD, state="in-use", attached_to=("i-1",), attachment="attached")
    message = str(plan_or_refusal(next_reencryption_step, world.look()))
    assert "was attached again after it was copied, so snap-1 may lack" in message


def changed(**change):
    world = World()
    world.set(OLD, **change)
    return plan_or_refusal(world.look)


@pytest.mark.parametrize(
    ("change", "message"),
    [
        ({"state": "error"}, "is in state error"),
        ({"attached_to": ("i-2",)}, "that is not this host's instance"),
        ({"zone": "b"}, "is in b"),
        ({"size_gib": 101}, "the new volume cannot be smaller"),
    ],
)
def test_old_volume_in_a_wrong_state_zone_or_instance_is_refused(change, message):
    found = plan_or_refusal(next_reencryption_step, changed(**change))
    assert isinstance(found, EbsRefusedError)
    assert message in str(found)


def test_encrypted_volume_needs_no_step_and_ambiguous_tags_are_refused():
    assert changed(encrypted=True, key=ARN) is None
    assert "has an unknown value" in str(changed(stage=None))
    world = World()
    world.disks["vol-0003"] = disk("vol-0003")
    assert "all have this volume's tags" in str(plan_or_refusal(world.look))


def test_ebs_reencryption_is_refused_for_an_open_luks_volume():
    world = World(mounted=OTHER)
    now = world.look()
    assert str(
        plan_or_refusal(next_reencryption_step, replace(now, host=replace(now.host, running=False)))
    ) == (
        f"{PLACE}: the device at its mount point is not an EBS volume (it may be an open LUKS "
        "volume): only a file system directly on an EBS volume can be re-encrypted"
        " (for LUKS, see `strongbox help volume-keys`)"
    )


def test_other_volumes_stay_verified_only_if_attached_and_under_their_recorded_kms_key():
    """While a broker's volumes move to a new key one by one, it starts with some under the old."""
    others = [
        disk("vol-1", key=ARN), disk("vol-2", key="old"), disk("vol-3", key="new"), disk("vol-4"),
        disk("vol-5", key="old", attached=False), disk("vol-6", key="old"),
    ]  # fmt: skip
    aws = SimpleNamespace(list_volumes=lambda _cluster: {PLACE: others})
    recorded = {"vol-1": ARN} | dict.fromkeys(("vol-2", "vol-3", "vol-4", "vol-5"), "old")
    found = operations._still_verified_volumes(aws, World().look(), recorded)
    assert found == {"vol-1": ARN, "vol-2": "old"}


def test_volume_copy_encrypted_under_another_kms_key_is_refused():
    world = World()
    run(world, [])
    world.set(NEW, key="other", stage=ReencryptionStage.COPY)
    world.set(OLD, stage=ReencryptionStage.CURRENT)
    assert "is not encrypted under" in str(plan_or_refusal(next_reencryption_step, world.look()))


def delete(world, name):
    disks, snapshots = {PLACE: list(world.disks.values())}, {PLACE: world.snapshots}
    return plan_or_refusal(plan_old_volume_deletion, name, ARN, ["i-1"], disks, snapshots)


def test_only_replaced_and_detached_volumes_may_be_deleted():
    world = World()
    for step in ReencryptionStep:
        assert isinstance(delete(world, OLD), EbsRefusedError)
        world.request(step)
        world.finish(step)
    assert delete(world, OLD) == ("snap-1",)
    assert "was not replaced" in str(delete(world, NEW))
    later = World(disks=dict(world.disks), snapshots=world.snapshots)
    later.set(
        NEW, state="available", attached_to=(), attachment="", stage=ReencryptionStage.REPLACED
    )
    later.disks["vol-0003"] = disk("vol-0003", key=ARN, copy_of=NEW)
    assert delete(later, OLD) == ("snap-1",)
    assert "no volume vol-0009 has this cluster's tags" in str(delete(world, "vol-0009"))
    for change in (
        {"encrypted": False},
        {"key": "other"},
        {"state": "available"},
        {"attached_to": ("i-2",)},
        {"copy_of": ""},
    ):
        kept = World(disks=dict(world.disks), snapshots=world.snapshots)
        kept.set(NEW, **change)
        assert "it is kept" in str(delete(kept, OLD)), change
    world.set(OLD, state="in-use", attached_to=("i-1",))
    assert "kept until it is detached" in str(delete(world, OLD))
