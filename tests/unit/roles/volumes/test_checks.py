"""Key tests count only for the current keys, and a key backup's label must be true."""

import datetime
import json
import shutil
from dataclasses import replace
from unittest.mock import Mock

import pytest
from pyrage import x25519

from strongbox.compliance.cryptoperiods import today_utc
from strongbox.custody import recovery_drill_log
from strongbox.custody.age import AgeCustody
from strongbox.custody.key_backups import KeyBackupStore
from strongbox.operator_io.secret_source import SecretSource
from strongbox.roles.volumes import checks
from strongbox.roles.volumes.header_digest_check import pin_of
from strongbox.roles.volumes.keys import header_pin_update, plan
from strongbox.roles.volumes.keys.recovery_drill import run_recovery_drill
from strongbox.roles.volumes.token import Purpose, Token
from tests.support.disks.simulated_volume import SimulatedVolume


def converge(volume, *rotate):
    observed = volume.make_executor().fetch_header_and_keys()[1]
    goal = plan.compute_target_key_epochs(observed, frozenset(rotate))
    list(volume.make_executor().run_key_steps_until_done(goal))


def declare_recipients(volume, folder, *others):
    identity = x25519.Identity.from_str((folder / "identity").read_text())
    recipients = [str(identity.to_public()), *others]
    volume.custody = AgeCustody(recipients, SecretSource(str(folder / "identity"), ()))
    volume.records = KeyBackupStore(folder / "custody", volume.custody)


@pytest.fixture
def volume(tmp_path):
    """A volume whose keys are wrapped with age, for this operator and another."""
    (tmp_path / "identity").touch(0o600)
    (tmp_path / "identity").write_text(str(x25519.Identity.generate()))
    made = SimulatedVolume.formatted(tmp_path / "custody")
    declare_recipients(made, tmp_path, str(x25519.Identity.generate().to_public()))
    wrapped = made.custody.wrap(made.slots[0], made.keys.make_encryption_context("volume"))
    made.tokens[0] = json.loads(Token(0, 1, wrapped).to_json())
    made.pins[made.keys.uuid] = pin_of(made.metadata()).to_json()
    converge(made)
    return made


@pytest.fixture
def check_key_tests(volume, tmp_path, monkeypatch):
    declare_recipients(volume, tmp_path)
    monkeypatch.setattr(checks, "observe_luks_headers", lambda *_: {volume.keys: volume.header()})
    host = Mock(luks_volumes=[volume.keys], custody=lambda: volume.custody)
    host.records_dir, host.trust_folder = tmp_path / "custody", tmp_path
    declared = checks.CheckInput("zk1", {"zk1": host}, "", Mock(), 30)
    return lambda: checks.check_key_tests.judge(declared).findings


@pytest.mark.parametrize("purpose", Purpose)
def test_key_test_stops_counting_after_a_rotation(volume, tmp_path, check_key_tests, purpose):
    list(run_recovery_drill(volume.make_executor(), str(tmp_path)))
    converge(volume)
    assert not check_key_tests()
    converge(volume, purpose)
    assert "its keys have changed since" in check_key_tests()[0]
    list(run_recovery_drill(volume.make_executor(), str(tmp_path)))
    assert not check_key_tests()


def test_key_test_stops_counting_with_another_volume_key(
    volume, tmp_path, check_key_tests, monkeypatch
):
    list(run_recovery_drill(volume.make_executor(), str(tmp_path)))
    metadata = volume.metadata()
    metadata["digests"]["0"]["digest"] = "BBBB"
    monkeypatch.setattr(volume, "metadata", lambda: metadata)
    assert "its keys have changed since" in check_key_tests()[0]


def test_key_test_counts_only_if_the_trust_anchor_records_it(volume, tmp_path, check_key_tests):
    records = tmp_path / "custody"
    list(run_recovery_drill(volume.make_executor(), str(records)))
    assert "is not in the trust anchor" in check_key_tests()[0]
    shutil.rmtree(records / "tried")
    list(run_recovery_drill(volume.make_executor(), str(records), str(tmp_path)))
    assert not (records / "tried").exists()
    assert not check_key_tests()
    converge(volume, Purpose.RECOVERY)
    list(
        run_recovery_drill(volume.make_executor(), str(records))
    )  # as a writer of custody/ could forge it
    assert "its keys have changed since" in check_key_tests()[0]


@pytest.mark.parametrize("days_ago", [0, 1])
def test_key_test_of_an_earlier_release_is_compared_by_day(
    volume, tmp_path, check_key_tests, days_ago
):
    day = today_utc() - datetime.timedelta(days_ago)
    recovery_drill_log.record_drill_date(tmp_path, volume.custody.holders(), volume.keys.name, day)
    (file,) = tmp_path.glob("tried/*")
    file.write_text(json.dumps({"volumes": {volume.keys.name: str(day)}}))
    assert len(check_key_tests()) == days_ago


@pytest.mark.parametrize("is_pinned_in_advance", [False, True])
def test_relabelled_key_backup_is_reported_until_it_is_rewrapped(
    volume, tmp_path, is_pinned_in_advance
):
    def pin():
        return "".join(
            header_pin_update.update_header_pin(volume.make_executor(), volume.header())[1]
        )

    def list_findings():
        header = volume.header()
        return header_pin_update.describe_header_pin_update(volume.keys, header, volume.records)

    context, former = volume.keys.make_encryption_context(""), (volume.custody, volume.records)
    (head,) = volume.records.list_recovery_keys(context)
    declare_recipients(volume, tmp_path)
    label = replace(head.wrapped, key_id=volume.custody.recipients_digest)
    head.path.write_bytes(replace(head, wrapped=label).to_json_line())
    if is_pinned_in_advance:  # before the other recipient is removed
        volume.custody, volume.records = former
    assert "strongbox custody rewrap" in pin()
    declare_recipients(volume, tmp_path)
    assert "which has changed" in list_findings()[0]

    volume.records.rewrap(context)
    assert "holds the pinned key" in pin()
    assert list_findings() == []
