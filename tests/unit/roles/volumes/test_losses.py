"""The plan of a restore names what it discards, and a rotation what it makes useless."""

from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace

import pytest

from strongbox.engine.approval import compute_token
from strongbox.roles.volumes.keys import operations, snapshot_restore
from strongbox.roles.volumes.token import Purpose
from tests.support.disks.simulated_volume import SimulatedVolume
from tests.support.disks.volumes import CLOSED
from tests.support.roles.volumes.keys_executor import in_memory, run
from tests.support.roles.volumes.operations import SETTINGS, Run


@pytest.fixture
def volume():
    with in_memory() as folder:
        made = SimulatedVolume.formatted(Path(folder))
        run(made)
        yield made


@pytest.fixture
def plan(volume, monkeypatch):
    """Return the destructive changes that an operation plans for a header."""

    def plan(operation, header, confirmed=False):
        changes, disk = [], replace(CLOSED, header=header)
        observed = SimpleNamespace(get_disk=lambda _: disk)
        for module in (operations, snapshot_restore):
            monkeypatch.setattr(module, "report_changes", changes.extend)
            monkeypatch.setattr(module, "make_key_action_command", lambda *_: None)
            monkeypatch.setattr(module, "make_volume_state_probe", lambda _: None)
            monkeypatch.setattr(module, "query_fresh_before_change", lambda *_: observed)
        keys = SimpleNamespace(key_backup_store=volume.records)
        with Run(CLOSED, executing=False):
            list(operation._inner(replace(volume.keys, confirmed=confirmed), keys))
        return [it for it in changes if it.is_destructive]

    return plan


def test_restore_from_a_backup_is_destructive_and_a_repair_is_not(volume, plan):
    header = volume.header()
    assert plan(operations.restore_luks_header, replace(header, first=None)) == []
    (change,) = plan(operations.restore_luks_header, header)
    assert "header-1.sealed, discard the present header" in change.text
    assert "keyslots (0, 1) and tokens (0, 1) that the backup lacks" in change.text


@pytest.mark.parametrize(
    "operation", [operations.restore_luks_header, snapshot_restore._update_header]
)
def test_token_of_a_restore_does_not_approve_the_loss_of_another_header(volume, plan, operation):
    reviewed = compute_token("lab", plan(operation, volume.header()))
    volume.slots[5] = b"added after the review"
    assert compute_token("lab", plan(operation, volume.header())) != reviewed


def test_restore_of_a_confirmed_snapshot_lists_the_key_backups_that_it_sets_aside(volume, plan):
    snapshot = volume.header()
    run(volume, frozenset(Purpose))
    assert len(plan(snapshot_restore._update_header, snapshot)) == 1
    _, *set_aside = plan(snapshot_restore._update_header, snapshot, confirmed=True)
    names = [Path(it.text.split(" set ")[1].split()[0]).name for it in set_aside]
    assert names == ["recovery-2.json", "header-4.sealed"]


@pytest.mark.parametrize("rotated", Purpose)
def test_only_a_new_recovery_key_must_be_printed_again(volume, monkeypatch, rotated):
    next_steps, disk = [], replace(CLOSED, header=volume.header())
    observed = SimpleNamespace(get_disk=lambda _: disk)
    monkeypatch.setattr(operations, "add_next_step", next_steps.append)
    monkeypatch.setattr(operations, "read_cached_or_recheck", lambda *_: observed)
    monkeypatch.setattr(operations, "make_volume_state_probe", lambda _: None)
    monkeypatch.setattr(operations, "make_key_action_command", lambda *arguments: arguments[-1])
    keys = SimpleNamespace(key_backup_store=volume.records, settings=SETTINGS, commit_reminder="")
    with Run(CLOSED, executing=False):
        (act,) = operations.reconcile_volume_keys._inner(volume.keys, keys, frozenset({rotated}))
    list(act(volume.make_executor()))
    assert ("custody recover" in next_steps[-1]) is (rotated is Purpose.RECOVERY)
