"""Unexpected states in which a re-encryption must not go on, or delete a volume."""

from dataclasses import replace

import pytest

from strongbox.roles.ebs.aws_resource_types import EbsSnapshot, ReencryptionStage, SnapshotPurpose
from strongbox.roles.ebs.plan import EbsRefusedError
from strongbox.roles.ebs.reencryption_plan import (
    OTHER,
    ReencryptionHostState,
    ReencryptionState,
    plan_old_volume_deletion,
    plan_reencryption_steps,
)
from tests.support.roles.ebs.plan import ARN, DISK, INSTANCE

PLACE = "kafka1/main"
OLD = replace(
    DISK,
    id="vol-old",
    state="available",
    attached_to=(),
    attachment="",
    stage=ReencryptionStage.REPLACED,
)
NEW = replace(DISK, id="vol-new", copy_of=OLD.id)
SWAPPED = replace(NEW, stage=ReencryptionStage.SWAPPED)


def steps(old, new, mounted="", is_true_copy=True):
    host = ReencryptionHostState(True, mounted, frozenset({NEW.id}))
    now = ReencryptionState(PLACE, ARN, INSTANCE, host, old, new, None, is_true_copy=is_true_copy)
    return [step.name for step in plan_reencryption_steps(now)]


def plan_deletion(*volumes, snapshots=()):
    return plan_old_volume_deletion(
        OLD.id, ARN, [INSTANCE.id], {PLACE: volumes}, {PLACE: snapshots}
    )


@pytest.mark.parametrize(
    ("old", "new", "mounted", "problem"),
    [
        (OLD, replace(NEW, state="error"), "", "is in state error"),
        (OLD, replace(NEW, attached_to=("i-other",)), "", "attached to another instance"),
        (None, NEW, "", "was copied from is gone"),
        (OLD, SWAPPED, "vol-other", "vol-other is mounted"),
        (OLD, None, OTHER, "an unknown disk is mounted"),
        (replace(DISK, attachment="detaching"), None, DISK.id, f"{DISK.id} is mounted"),
    ],
)
def test_unusable_copy_or_unexpected_mount_is_refused(old, new, mounted, problem):
    with pytest.raises(EbsRefusedError, match=problem):
        steps(old, new, mounted)


@pytest.mark.parametrize("old", [None, DISK])
def test_swapped_volume_is_finished_whatever_became_of_the_old_one(old):
    assert steps(old, SWAPPED) == ["STOP", "MOUNT", "START", "FINISH"]
    assert steps(old, SWAPPED, NEW.id, is_true_copy=False) == ["START", "FINISH"]


@pytest.mark.parametrize(
    ("change", "problem"),
    [
        ({"state": "in-use"}, "until it is detached"),
        ({"attached_to": ("i-other",)}, "until it is detached"),
        ({"stage": None}, "state is unknown"),
        ({"stage": ReencryptionStage.CURRENT}, "state is current"),
    ],
)
def test_volume_that_may_be_in_use_is_not_deleted(change, problem):
    with pytest.raises(EbsRefusedError, match=problem):
        plan_deletion(replace(OLD, **change), NEW)


def test_only_unused_trial_volumes_are_deleted_with_the_old_one():
    snapshot = EbsSnapshot("snap-1", "completed", OLD.id, False, "", purpose=SnapshotPurpose.TRIAL)
    unused = replace(OLD, id="vol-trial", source=snapshot.id)
    attached = replace(unused, id="vol-attached", state="in-use")
    current = replace(unused, id="vol-current", stage=ReencryptionStage.CURRENT)
    assert plan_deletion(OLD, NEW, unused, attached, current, snapshots=[snapshot]) == (
        unused.id,
        snapshot.id,
    )
