"""The order of a LUKS re-encryption's steps, and which header backups it makes unusable."""

from contextlib import nullcontext
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace

import pytest

from strongbox.operator_io.errors import OperatorError
from strongbox.roles.volumes.header_digest_check import ANY_KEY, Pin, check_header
from strongbox.roles.volumes.host.luks_keyslots import ReencryptionState
from strongbox.roles.volumes.keys import losses, missing_backups, reencrypt, reencryption_wait
from strongbox.roles.volumes.keys.header_restore import recover_luks_header
from strongbox.roles.volumes.scripts import ScriptError
from tests.support.disks.simulated_volume import Killed, SimulatedVolume
from tests.support.roles.volumes.keys_executor import in_memory, run


class _ReencryptableVolume(SimulatedVolume):
    """Has two volume keys during a re-encryption, which keeps only the keyslot that it is given."""

    volume_keys = ("old",)

    def metadata(self):
        metadata = super().metadata()
        segment, digest = metadata["segments"]["0"], metadata["digests"]["0"]
        for number, key in enumerate(self.volume_keys):
            metadata["digests"][str(number)] = digest | {"segments": [str(number)], "digest": key}
        if len(self.volume_keys) == 2:
            metadata["segments"]["1"] = segment | {"flags": ["backup-final"]}
            metadata["config"]["requirements"] = {"mandatory": ["online-reencrypt-v2"]}
        return metadata

    def _verify_key(self, slot, key):
        if slot is not None or key not in self.slots.values():
            super()._verify_key(slot, key)

    def _begin_reencryption(self, slot, uuid, key):
        self._verify_key(slot, key)
        self.volume_keys = ("old", "new")
        pin = replace(Pin.from_json(self.pins[uuid]), next_volume_key=ANY_KEY)
        self._store_header_pin(uuid, check_header(self.metadata(), pin))

    def _resume_reencryption(self, key):
        self.volume_keys = ("new",)
        (kept,) = [slot for slot in self.slots if self.slots[slot] == key]
        for slot in self.slots.keys() - {kept}:
            self._remove_key(slot, kept, key)

    def _restore_header(self, _uuid, _sha256, _packed, key, must_decrypt):
        self.restore_request = (key, must_decrypt)
        raise Killed


@pytest.fixture
def volume():
    with in_memory() as folder:
        made = _ReencryptableVolume.formatted(Path(folder))
        run(made)
        yield made


def _steps(volume):
    return reencrypt.Reencryption(volume.make_executor(), offline=True).run_to_completion()


def test_reencryption_ends_with_both_keys_and_a_current_backup(volume):
    keys = set(volume.slots.values())
    list(_steps(volume))
    assert volume.volume_keys == ("new",)
    assert set(volume.slots.values()) == keys
    assert run(volume) == []


def _list_losses(volume):
    return losses.list_reencryption_losses(volume.keys, volume.header(), volume.records)


def _list_backup_names(volume):
    context = volume.keys.make_encryption_context("header")
    backups = volume.records.list_header_backups(context)
    return {it.file_name for it in (*backups, *volume.records.list_recovery_keys(context))}


@pytest.mark.parametrize("killed", ["", "before resume_reencryption", "after resume_reencryption"])
def test_plan_names_the_key_backups_that_the_rest_of_a_reencryption_deletes(volume, killed):
    def kill(when):
        if when == killed:
            raise Killed

    if killed:
        volume.at = kill
        with pytest.raises(Killed):
            list(_steps(volume))
        volume.at = lambda _: None
    before, planned = _list_backup_names(volume), _list_losses(volume)
    has_old_key = "old" in volume.volume_keys
    list(_steps(volume))
    named = planned[-1].removeprefix("delete the key backups ").split(", ")
    assert set(named) == before - _list_backup_names(volume)
    assert planned[0].startswith("discard the volume key") is has_old_key


def test_plan_of_the_next_reencryption_names_another_volume_key(volume):
    first = _list_losses(volume)[0]
    list(_steps(volume))
    assert _list_losses(volume)[0] != first


def test_plan_names_a_foreign_keyslot_that_the_reencryption_removes(volume):
    volume.slots[5] = b"another program's key"
    assert "remove keyslot 5, which strongbox does not manage" in _list_losses(volume)
    list(_steps(volume))
    assert 5 not in volume.slots


def test_header_that_is_lost_while_data_is_reencrypted_is_not_restored(volume):
    def kill(when):
        if when == "before resume_reencryption":
            raise Killed

    volume.at = kill
    with pytest.raises(Killed):
        list(_steps(volume))
    lost = replace(volume.header(), first=None, second=None, claimed=frozenset(), signature="")
    volume.header = lambda: lost
    with pytest.raises(OperatorError, match="lost in the middle of a re-encryption"):
        recover_luks_header(volume.make_executor())


def test_removed_recovery_keyslot_does_not_count_as_a_finished_reencryption(volume):
    volume._remove_key(1, 0, volume.slots[0])
    list(_steps(volume))
    assert volume.volume_keys == ("new",)


def test_confirmed_backup_must_decrypt_the_data_to_replace_a_pinned_volume_key(volume):
    steps = _steps(volume)
    assert next(steps) == reencrypt.BEGIN
    pins = dict(volume.pins)
    list(steps)
    # The root disk is reverted to the start of the re-encryption, and the data disk to before it.
    volume.pins, volume.volume_keys = pins, ("old",)
    volume.keys = replace(volume.keys, confirmed=True)
    with pytest.raises(Killed):
        recover_luks_header(volume.make_executor())
    assert volume.restore_request == (volume.slots[0], True)


def test_urgent_run_does_not_need_the_backup_from_the_start_of_a_reencryption(volume, monkeypatch):
    def describe(is_urgent):
        monkeypatch.setattr(missing_backups, "is_urgent_run", lambda: is_urgent)
        return missing_backups.describe_missing_backup(volume.keys, volume.header(), volume.records)

    in_other_clone = missing_backups.list_header_backups(volume.keys, volume.records)
    monkeypatch.setattr(missing_backups, "list_header_backups", lambda *_: in_other_clone)
    steps = _steps(volume)
    assert reencrypt.BACKUP in steps
    assert describe(is_urgent=False) and not describe(is_urgent=True)
    list(steps)
    assert describe(is_urgent=True)


@pytest.mark.parametrize(
    ("kind", "error"), [("", "has stopped at 50%"), ("CallError", "its cause")]
)
def test_cryptsetup_that_ends_early_fails_the_run(volume, monkeypatch, kind, error):
    def rewrite():
        raise ScriptError("its cause", 1, kind)

    stopped = ReencryptionState(is_running=False, is_unfinished=True, done=0.5)
    monkeypatch.setattr(reencryption_wait, "_read_state", lambda *_: stopped)
    monkeypatch.setattr(reencryption_wait, "admit_urgent_runs", nullcontext)
    with pytest.raises(OperatorError, match=error):
        reencryption_wait.follow_reencryption(SimpleNamespace(), volume.keys, rewrite)
