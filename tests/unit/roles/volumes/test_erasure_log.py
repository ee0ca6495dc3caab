"""No link below evidence/ or custody/ is followed, and no file of others is deleted there."""

import datetime
from dataclasses import replace

import pytest

from strongbox.custody.recovery_drill_log import record_drill_date
from strongbox.inventory.evidence_settings import EvidenceSettings
from strongbox.operator_io.errors import OperatorError
from strongbox.roles.volumes.erasure_log import ErasureLog, ErasureRecord
from tests.support.disks.simulated_volume import SimulatedVolume
from tests.support.roles.volumes.keys_executor import run

NOW = "2030-05-01T12:00:00+00:00"
RECORD = ErasureRecord("payments", "zk1/main", "/dev/a", "1", "", True, False, "", "", NOW, (), ())


@pytest.fixture
def target(tmp_path):
    """A folder that must stay as it is."""
    (tmp_path / "target").mkdir()
    (tmp_path / "target/.unused-0-header-1.sealed").touch()
    yield tmp_path / "target"
    assert [it.name for it in (tmp_path / "target").iterdir()] == [".unused-0-header-1.sealed"]


@pytest.fixture
def log(tmp_path):
    return ErasureLog(str(tmp_path / "evidence"), "payments", EvidenceSettings.load({}).signing)


def plant(link, target):
    link.parent.mkdir(parents=True, exist_ok=True)
    link.symlink_to(target)


@pytest.mark.parametrize("is_staging", [True, False])
def test_erasure_record_is_not_written_through_a_link(log, target, is_staging):
    plant(log._get_staging_folder(RECORD) if is_staging else log.folder, target)
    for write in (log.begin, log.finish):
        with pytest.raises(OperatorError, match="is a symbolic link"):
            write(replace(RECORD, finished=NOW))


def test_erasure_record_deletes_only_its_own_temporary_files(log, tmp_path):
    (tmp_path / "archive").mkdir()
    plant(tmp_path / "evidence", tmp_path / "archive")  # evidence_dir itself may be a link
    log.begin(RECORD)
    for name in (".other", ".erasure.json.0123"):
        (log._get_staging_folder(RECORD) / name).touch()
    assert [it.name for it in log.finish(replace(RECORD, finished=NOW)).glob(".*")] == [".other"]


@pytest.mark.parametrize("name", ["zk1", "zk1/main"])
def test_key_backups_are_not_written_or_deleted_through_a_link(tmp_path, target, name):
    volume = SimulatedVolume.formatted(tmp_path / "custody")
    plant(tmp_path / "custody" / name, target)
    context = volume.keys.make_encryption_context("")
    for attempt in (lambda: run(volume), lambda: volume.records.delete_volume_backups(context)):
        with pytest.raises(OperatorError, match="is a symbolic link"):
            attempt()


def test_key_test_is_not_recorded_through_a_link(tmp_path, target):
    plant(tmp_path / "custody/tried", target)
    with pytest.raises(OperatorError, match="is a symbolic link"):
        record_drill_date(tmp_path / "custody", ["anna"], "zk1/main", datetime.date(2030, 5, 1))
