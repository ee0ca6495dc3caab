"""Key planning for volumes whose LUKS header is written earlier in the same run."""

from __future__ import annotations

import json
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

import pytest

from strongbox.operator_io.errors import OperatorError
from strongbox.roles.volumes import operations as volume_operations
from strongbox.roles.volumes.files import VolumesHost
from strongbox.roles.volumes.host.block_device import ObservedDisk
from strongbox.roles.volumes.keys import operations
from strongbox.roles.volumes.keys.header_pin_update import describe_header_pin_update
from strongbox.roles.volumes.keys.operations import (
    get_keyslots_confirmed_for_removal,
    plan_volume_keys,
)
from strongbox.roles.volumes.keys.step_executor import fetch_luks_header
from strongbox.roles.volumes.operations import find_pending_header_writes
from strongbox.roles.volumes.plan import VolumeAction
from strongbox.roles.volumes.settings import VolumesSettings
from strongbox.roles.volumes.token import Purpose, Token
from tests.support.disks.simulated_volume import SimulatedVolume
from tests.support.disks.volumes import (
    CLOSED,
    EMPTY,
    FOREIGN_UUID,
    METADATA,
    MOUNTED,
    SERIAL,
    TOKEN,
    with_luks,
)
from tests.support.roles.volumes.keys_executor import in_memory, run
from tests.support.roles.volumes.operations import SETTINGS, Run

XFS = replace(EMPTY, blkid=0, type="xfs", signatures=("0x0 xfs",))
LVM = replace(EMPTY, blkid=0, type="LVM2_member", signatures=("0x218 LVM2_member",))
TORN = replace(MOUNTED, luks=with_luks(torn="second").luks)
CONFIRMED = SETTINGS.model_copy(update={"wipe_confirm": f"kafka1.example:{SERIAL}"})
SET_UP_HERE = ("luks /srv/strongbox strongbox-main",)
FRESH = [
    "create and back up a new recovery key, epoch 1",
    "announce the new recovery key, epoch 1, for keyslot 1",
    "add the new recovery key in keyslot 1",
    "test the new recovery key against keyslot 1, and write its token",
    "back up the LUKS header",
]


@pytest.mark.parametrize(
    ("seen", "settings", "expected"),
    [
        (EMPTY, SETTINGS, {"main": VolumeAction.FORMAT}),
        (XFS, CONFIRMED, {"main": VolumeAction.FORMAT}),
        (LVM, CONFIRMED, {"main": VolumeAction.FORMAT}),
        (with_luks(uuid=FOREIGN_UUID, label=""), CONFIRMED, {"main": VolumeAction.FORMAT}),
        (with_luks(label="strongbox-new-main"), SETTINGS, {"main": VolumeAction.FORMAT}),
        (TORN, SETTINGS, {"main": VolumeAction.REPAIR}),
        (MOUNTED, SETTINGS, {}),
        (CLOSED, SETTINGS, {}),
    ],
)
def test_only_volumes_to_format_or_repair_need_a_header_write(
    seen: ObservedDisk, settings: VolumesSettings, expected: dict[str, VolumeAction]
) -> None:
    with Run(seen, executing=False) as run:
        assert find_pending_header_writes(run.volumes(settings)) == expected
        assert run.keys.asked == []


def unpin(disk):
    """Return the disk as an interrupted run of a release without pins left it."""
    staged = replace(TOKEN, slot=1, epoch=2, staged=True)
    tokens = METADATA["tokens"] | {"1": json.loads(staged.to_json())}
    copy = replace(disk.header.first, metadata=METADATA | {"tokens": tokens})
    header = replace(disk.header, first=copy, second=copy, pins={}, declared=SET_UP_HERE)
    return replace(disk, header=header)


@pytest.fixture
def reported(monkeypatch):
    changes = []
    monkeypatch.setattr(operations, "report_changes", changes.extend)
    monkeypatch.setattr(volume_operations, "report_changes", changes.extend)
    return changes


@pytest.mark.parametrize("seen", [MOUNTED, TORN], ids=["intact", "torn"])
def test_first_pin_is_planned_once_in_the_step_that_creates_it(seen, reported, tmp_path):
    with Run(unpin(seen), executing=False) as run:
        volumes = replace(run.volumes(), records_dir=str(tmp_path))
        run.commands(volumes=volumes)
        of_mounting = [*map(str, reported)]
        reported.clear()
        set_up = find_pending_header_writes(volumes)["main"]
        list(operations.reconcile_volume_keys._inner(*volumes.luks_volumes, volumes, set_up=set_up))
    assert sum("pin its LUKS header" in line for line in of_mounting) == 1
    assert "volume 'main': remove token 1: its key has no keyslot" in of_mounting
    assert [str(it).partition(": ")[2] for it in reported] == FRESH


def test_key_step_plans_the_first_pin_if_no_earlier_step_creates_it(reported, tmp_path):
    with Run(unpin(MOUNTED), executing=False) as run:
        volumes = replace(run.volumes(), records_dir=str(tmp_path))
        list(operations.reconcile_volume_keys._inner(*volumes.luks_volumes, volumes))
    assert [str(it).partition(": ")[2] for it in reported] == [
        "remove token 1: its key has no keyslot",
        "pin the LUKS header on this host",
        *FRESH,
    ]


def test_pin_of_a_header_that_the_run_may_replace_depends_on_the_run(reported, tmp_path):
    with Run(unpin(CLOSED), executing=False) as run:
        volumes = replace(run.volumes(), records_dir=str(tmp_path))
        run.commands(volumes=volumes, set_up=False, predicted=volumes)
    (uncertain,) = [it.text for it in reported if it.depends_on_run]
    assert "pin its LUKS header" in uncertain
    assert not any("remove token" in it.text for it in reported)


@pytest.fixture
def volume() -> Iterator[SimulatedVolume]:
    with in_memory() as folder:
        yield SimulatedVolume.formatted(Path(folder))


@pytest.mark.parametrize("purpose", Purpose)
def test_first_pin_that_removes_a_token_needs_no_further_update(volume, purpose):
    staged = replace(TOKEN, slot=1, epoch=2, staged=True)
    if purpose is Purpose.RECOVERY:
        staged = Token(1, 1, purpose=purpose, staged=True)
    volume.tokens[1] = json.loads(staged.to_json())
    volume.pins.clear()
    volume.declared = SET_UP_HERE
    assert "removed token 1" in volume.make_executor().fetch_and_pin_header()[0]
    assert describe_header_pin_update(volume.keys, volume.header(), volume.records) == []


def plan_steps(volume, found, before=None, rotate=frozenset()):
    keys = VolumesHost(
        volume.keys.cluster,
        volume.keys.host,
        "/srv/strongbox",
        SETTINGS,
        lambda: volume.custody,  # type: ignore[arg-type, return-value]
        {},
        "kafka",
        str(volume.records._folder),
    )
    return plan_volume_keys(volume.keys, found, keys, rotate, before)[2]


def steps(volume, found, before=None):
    return [*map(str, plan_steps(volume, found, before))]


def test_fresh_keys_are_planned_for_a_disk_that_will_be_formatted(volume: SimulatedVolume) -> None:
    lost = replace(volume.header(), first=None, second=None, claimed=frozenset())
    for found, message in (
        (replace(lost, signature="xfs"), "damaged or missing"),
        (replace(lost, signature="LVM2_member"), "damaged or missing"),
        (replace(volume.header(), claimed=frozenset({FOREIGN_UUID})), "it is another disk"),
    ):
        assert steps(volume, found, VolumeAction.FORMAT) == FRESH
        # At execution time, the actual header counts.
        with pytest.raises(OperatorError, match=message):
            steps(volume, found)


def test_fresh_keys_are_planned_for_a_format_killed_before_its_token(
    volume: SimulatedVolume,
) -> None:
    volume.tokens.clear()
    found = fetch_luks_header(volume.run, volume.keys)
    assert steps(volume, found, VolumeAction.FORMAT) == FRESH
    with pytest.raises(OperatorError, match="no key for the volume is available"):
        steps(volume, found)


@pytest.mark.parametrize("torn", ["first", "second"])
def test_header_repair_plans_a_new_backup_but_no_new_keys(
    volume: SimulatedVolume, torn: str
) -> None:
    run(volume)
    intact = fetch_luks_header(volume.run, volume.keys)
    assert steps(volume, intact) == []
    found = replace(intact, **{torn: None})  # type: ignore[arg-type]
    assert found.newest_intact_copy and not found.is_intact
    # The copy that cryptsetup writes has its own salt, so the header needs a new backup.
    assert steps(volume, found, VolumeAction.REPAIR) == [
        "back up the LUKS header",
        "delete older backups of the header and the recovery key",
    ]
    with pytest.raises(OperatorError):
        steps(volume, found)


def test_plan_of_a_key_rotation_marks_the_removed_keyslot_and_backups(
    volume, monkeypatch, reported
):
    run(volume)
    header = fetch_luks_header(volume.run, volume.keys)
    planned = plan_steps(volume, header, rotate=frozenset({Purpose.RECOVERY}))
    monkeypatch.setattr(operations, "make_key_action_command", lambda *_: None)
    with Run(EMPTY):
        list(operations._log_and_run_key_steps(volume.keys, None, planned, None, ()))
    assert [str(it).partition(": ")[2] for it in reported if it.is_destructive] == [
        "remove keyslot 1, after testing the recovery key (destructive)",
        "delete older backups of the header and the recovery key (destructive)",
    ]


def test_repair_is_refused_if_both_header_copies_are_damaged(volume: SimulatedVolume) -> None:
    found = replace(fetch_luks_header(volume.run, volume.keys), first=None, second=None)
    with pytest.raises(OperatorError, match="damaged or missing"):
        steps(volume, found, VolumeAction.REPAIR)


@pytest.mark.parametrize(
    ("confirm", "slots"), [("zk1/main/5", {5}), ("zk2/main/5", set()), ("zk1/main/all", set())]
)
def test_keyslot_confirmation_applies_only_to_the_named_volume(volume, confirm, slots):
    keys = Run(EMPTY).volumes(SETTINGS.model_copy(update={"keyslot_confirm": confirm}))
    assert get_keyslots_confirmed_for_removal(volume.keys, keys) == slots
