"""The checks of volume keys: wrapping keys, EBS keys and the dates of key tests."""

import datetime
from unittest.mock import Mock

import pytest
from pyinfra.api import Config, Inventory, State
from pyinfra.context import ctx_config, ctx_inventory, ctx_state

from strongbox.custody import recovery_drill_log
from strongbox.custody.key_backups import KeyBackupStore
from strongbox.roles.volumes import evidence
from strongbox.roles.volumes.keys import plan
from strongbox.roles.volumes.keys.recovery_drill import find_overdue_drills
from tests.support.disks.simulated_volume import SimulatedVolume

KEY, OTHER = (f"arn:aws:kms:eu-central-1:111122223333:key/{name}" for name in ("new", "old"))


def test_keys_wrapped_for_outdated_recipients_are_reported_as_needing_rewrap(tmp_path):
    volume = SimulatedVolume.formatted(tmp_path)
    list(
        volume.make_executor().run_key_steps_until_done(
            plan.compute_target_key_epochs(volume.make_executor().fetch_header_and_keys()[1])
        )
    )

    def outdated():
        host = Mock(
            key_backup_store=KeyBackupStore(tmp_path, volume.custody),
            custody=lambda: volume.custody,
        )
        found = evidence.find_keys_needing_rewrap(volume.keys, volume.header(), host)
        return [line.partition(" not wrapped")[0] for line in found]

    assert outdated() == []
    volume.custody.is_current = lambda wrapped: wrapped.key_id == "2"  # all have "1"
    assert outdated() == ["its machine key is", "its key backups are"]


@pytest.mark.parametrize(
    ("record", "declared", "wrong"),
    [
        (f"vol-1 {KEY}\n", KEY, ""),
        (f"vol-1 {OTHER}\n", "", ""),
        (f"vol-1 {OTHER}\n", KEY, f"vol-1 is encrypted with {OTHER}, not with ebs_kms_key"),
        (f"vol-2 {KEY}\n", KEY, "vol-1 is not verified as encrypted"),
        ("", "", "vol-1 is not verified as encrypted"),
    ],
)
def test_ebs_volume_under_another_kms_key_than_declared_is_a_finding(
    tmp_path, monkeypatch, record, declared, wrong
):
    (tmp_path / "verified").write_text(record)
    monkeypatch.setattr(evidence, "EBS_VERIFIED_FILE", tmp_path / "verified")
    monkeypatch.setattr(
        evidence, "get_cached_or_query", lambda question, _: on_this_machine(question)
    )
    host = Mock(settings=Mock(layout={"main": Mock(encryption="ebs", ebs_volume="vol-1")}))
    found = evidence.check_ebs_kms_keys("kafka1", host, declared)
    assert [line.partition(": run")[0] for line in found.findings] == [wrong] * bool(wrong)


def on_this_machine(question):
    inventory, config = Inventory((["@local"], {})), Config()
    state = State(inventory, config)
    with ctx_state.use(state), ctx_inventory.use(inventory), ctx_config.use(config):
        return question.run_on(inventory.get_host("@local"))


@pytest.mark.parametrize(("ahead", "is_wrong"), [(0, False), (2, True), (30_000, True)])
def test_recovery_drill_dated_in_the_future_is_reported(tmp_path, ahead, is_wrong):
    volume = Mock(volume="main")
    volume.name = "kafka1/main"
    host = Mock(
        records_dir=tmp_path, luks_volumes=[volume], custody=lambda: Mock(holders=lambda: ["a"]),
        trust_folder="",
    )  # fmt: skip
    day = datetime.datetime.now(datetime.UTC).date() + datetime.timedelta(ahead)
    recovery_drill_log.record_drill_date(tmp_path, ["a"], volume.name, day)
    assert ["in the future" in line for line in find_overdue_drills(host, 30)] == [True] * is_wrong
