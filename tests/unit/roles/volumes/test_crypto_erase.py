"""Which disk is erased, and when the volume's key backups are deleted with it."""

import shutil
from dataclasses import replace
from unittest.mock import Mock

import pytest
from pyinfra.api.exceptions import PyinfraError

from strongbox.custody.key_backups import KeyBackupStore
from strongbox.operator_io.errors import OperatorError
from strongbox.roles.volumes.erasure_log import ErasureLog
from strongbox.roles.volumes.files import VolumesHost
from strongbox.roles.volumes.header_digest_check import BACKUP, Pin, PinEntry, pin_of
from strongbox.roles.volumes.keys import crypto_erase, operations
from strongbox.roles.volumes.keys.erasure_record import build_unfinished_record
from strongbox.roles.volumes.keys.header_authentication import get_header_list
from strongbox.roles.volumes.luks2_header import HeaderCopy
from strongbox.roles.volumes.names import luks_uuid
from tests.support.disks.simulated_volume import SimulatedVolume
from tests.support.disks.volumes import EMPTY, FOREIGN_UUID, METADATA
from tests.support.roles.volumes.keys_executor import run
from tests.support.roles.volumes.operations import SETTINGS, Run

UUID = luks_uuid("payments", "zk1", "main")
OTHER_METADATA = METADATA | {"digests": {"0": METADATA["digests"]["0"] | {"digest": "BBBB"}}}
OTHER_COPY = HeaderCopy(1, UUID, "", OTHER_METADATA)
# Differences from the header of a volume whose keys are backed up.
CHANGED = {"image": "0" * 64}
OTHER_KEY = CHANGED | {"first": OTHER_COPY, "second": OTHER_COPY}
GONE = {"first": None, "second": None, "claimed": frozenset(), "signature": "", "image": ""}
ERASED = GONE | {"pins": {UUID: Pin().to_json()}}
NO_PIN, NO_SERIAL = {"pins": {}}, {"serial": ""}


def pinned(metadata, *epochs):
    pin = pin_of(metadata).with_entries(*(PinEntry(BACKUP, epoch) for epoch in epochs))
    return {"pins": {UUID: pin.to_json()}}


class Erasure:
    """A volume with key backups, on a host that records what it is told to erase."""

    def __init__(self, folder, original, trust_folder):
        self.folder, self.volume = folder, original.copy(folder / "custody")
        shutil.copytree(trust_folder, folder / "trust")
        self.store = KeyBackupStore(folder / "custody", self.volume.custody, folder / "trust")
        self.volume.records, self.keys = self.store, self.volume.keys
        self.header, self.erased, self.decrypts = self.volume.header(), [], False
        self.log = ErasureLog(str(folder), "payments", Mock(is_in_use=False, key=""))
        self.volume.run = self._answer

    def _answer(self, call):
        if call.function.__name__ == "erase_luks_header":
            return self.erased.append(call.arguments[2:])
        replies = {"read_header": self.header, "can_backup_decrypt_disk": self.decrypts}
        return replies[call.function.__name__]

    @property
    def has_backups(self):
        return bool(crypto_erase.list_backup_files(self.keys, self.store))

    def change(self, differences):
        self.header = replace(self.header, **differences)

    def declare(self, **settings):
        return VolumesHost(
            "payments", "zk1", "/srv/strongbox", SETTINGS.model_copy(update=settings),
            lambda: self.volume.custody, {}, "kafka", str(self.folder / "custody"),
            erasure_log=self.log, trust_folder=str(self.folder / "trust"),
        )  # fmt: skip

    def make_record(self, **changes):
        return replace(
            build_unfinished_record(self.keys, self.header, self.declare(), False), **changes
        )

    def erase(self, confirm="", **options):
        executor = self.volume.make_executor()
        return crypto_erase.crypto_erase_volume(executor, confirm, self.log, **options)


@pytest.fixture(scope="module")
def backed_up(tmp_path_factory):
    """Return a volume after its first run, and the trust anchor that lists its header backup."""
    folder = tmp_path_factory.mktemp("original")
    volume = SimulatedVolume.formatted(folder / "custody")
    volume.records = KeyBackupStore(folder / "custody", volume.custody, folder / "trust")
    run(volume)
    return volume, folder / "trust"


@pytest.fixture
def disk(tmp_path, backed_up):
    return Erasure(tmp_path, *backed_up)


@pytest.mark.parametrize(
    ("change", "confirm", "problem"),
    [
        ({"there": False}, "", "does not exist"),
        ({"claimed": frozenset({FOREIGN_UUID})}, "sim", "it is another disk"),
        ({"signature": "xfs"}, "sim", "holds xfs"),
        ({"holders": ("dm-0",)}, "sim", "is open"),
        ({"serial": "other"}, "sim", "not the disk of a declared volume"),
        ({"second": None}, UUID, "not the disk of a declared volume"),
    ],
)
def test_wrong_or_open_disk_is_not_erased(disk, change, confirm, problem):
    disk.change(change)
    with pytest.raises(OperatorError, match=problem):
        disk.erase(confirm)
    assert disk.has_backups and not disk.erased


@pytest.mark.parametrize(
    ("change", "record", "is_accepted"),
    [
        (GONE, {}, True),
        (GONE, {"serial": "other"}, False),
        (GONE, {"luks_uuid": FOREIGN_UUID}, False),
        (NO_SERIAL | ERASED, {}, True),
        (NO_SERIAL | GONE, {}, False),
        (NO_SERIAL | GONE, {"was_replaced": True}, True),
        (NO_SERIAL | {"second": None}, {"was_replaced": True}, False),
    ],
)
def test_uuid_names_a_disk_without_header_only_to_finish_its_erasure(
    disk, change, record, is_accepted
):
    disk.change(change)
    disk.log.begin(begun := disk.make_record(**record))
    if is_accepted:
        assert disk.erase(begun.luks_uuid).startswith("erased")
    else:
        with pytest.raises(OperatorError, match="nothing was erased"):
            disk.erase(begun.luks_uuid)


@pytest.mark.parametrize(
    ("change", "circumstance", "outcome"),
    [
        ({}, "", "are deleted"),
        (ERASED, "", "are deleted"),
        (OTHER_KEY, "", "they are another disk's"),
        (OTHER_KEY, "confirmed", "they are another disk's"),
        (NO_PIN, "", "are deleted"),
        (NO_PIN, "newer backup", "may be another disk's"),
        (NO_PIN, "no list", "are deleted"),
        (NO_PIN | CHANGED, "", "are deleted"),
        (NO_PIN | OTHER_KEY, "", "may be another disk's"),
        (GONE, "", "may be another disk's"),
        (GONE, "confirmed", "are deleted"),
        (GONE, "decrypts", "are deleted"),
        (GONE | pinned(OTHER_METADATA), "decrypts", "may be another disk's"),
        ({}, "newer backup", "may be another disk's"),
    ],
)
def test_key_backups_are_deleted_only_with_their_own_disk(disk, change, circumstance, outcome):
    disk.change(change)
    disk.decrypts = circumstance == "decrypts"
    disk.volume.keys = replace(disk.keys, confirmed=circumstance == "confirmed")
    listed = get_header_list(disk.keys, disk.store).path
    if circumstance == "newer backup":
        listed.write_text(f"header 9 {'0' * 64}\n")
    elif circumstance == "no list":
        listed.unlink()
    assert outcome in disk.erase("sim")
    assert disk.has_backups is (outcome != "are deleted")
    assert disk.erased == [("sim",) if disk.has_backups else ("sim", UUID)]


def test_revoked_host_is_erased_without_getting_a_key(disk, monkeypatch):
    disk.change(GONE)
    disk.decrypts = True
    monkeypatch.setattr(crypto_erase, "unwrap_key_of_backup", pytest.fail)
    assert "may be another disk's" in disk.erase("sim", is_revoked=True)
    assert disk.erased == [("sim",)]


def test_pin_or_identical_header_proves_whose_the_backups_are_unless_one_is_newer(disk):
    def belong(change):
        return crypto_erase.do_keys_belong_to_disk(
            disk.keys, replace(disk.header, **change), disk.store
        )

    assert belong(NO_PIN) and belong(CHANGED) and belong(CHANGED | pinned(METADATA))
    disk.store.save_header_backup(disk.keys.make_encryption_context(BACKUP), UUID, 9, b"newer")
    assert belong(CHANGED) is None
    assert "may be another disk's" in disk.erase()
    get_header_list(disk.keys, disk.store).path.unlink()
    assert "may be another disk's" in disk.erase()


@pytest.mark.parametrize(
    ("change", "erased"), [(GONE, ("sim",)), (GONE | NO_PIN, ("sim", UUID)), ({}, ("sim", UUID))]
)
def test_pin_is_kept_without_a_header_or_backup_to_compare(disk, change, erased):
    disk.store.delete_volume_backups(disk.keys.make_encryption_context(BACKUP))
    disk.change(change)
    disk.erase()
    assert disk.erased == [erased]


@pytest.mark.parametrize(
    "left",
    [
        {},
        {"has_remnants": True},
        {"signature": "crypto_LUKS"},
        {"second": OTHER_COPY},
        {"claimed": frozenset({UUID})},
    ],
)
def test_disk_without_serial_number_is_overwritten_again_only_if_something_is_left(disk, left):
    disk.change(ERASED | NO_SERIAL | left)
    assert not crypto_erase.is_volume_erased(disk.keys, disk.header, disk.store)
    disk.erase()
    assert bool(disk.erased) is bool(left)
    assert crypto_erase.is_volume_erased(disk.keys, disk.header, disk.store) is (not left)


def test_record_describes_a_disk_only_while_it_has_no_header(disk):
    disk.log.begin(record := disk.make_record(was_replaced=True))
    gone = replace(disk.header, **GONE)
    assert crypto_erase.find_interrupted_erasure(disk.keys, gone, disk.log) == record
    finished = Mock(find_newest=lambda *_: replace(record, finished=record.started))
    assert crypto_erase.find_interrupted_erasure(disk.keys, gone, finished) is None


@pytest.fixture
def plan_erasure(disk, monkeypatch):
    """Return a function that plans the operation, and returns its steps with their action."""
    monkeypatch.setattr(operations, "_require_readable_header", lambda *_: disk.header)
    monkeypatch.setattr(operations, "_probe_host_volumes", lambda *_: None)
    changes = []
    monkeypatch.setattr(operations, "report_changes", changes.extend)
    monkeypatch.setattr(operations, "make_key_action_command", lambda _v, _k, act: act)

    def plan(**settings):
        changes.clear()
        acts = [*operations.erase_luks_volume._inner(disk.volume.keys, disk.declare(**settings))]
        return [*(str(change).partition(": ")[2] for change in changes), *acts]

    with Run(EMPTY):
        yield plan


@pytest.mark.parametrize(
    ("change", "confirmed", "announced", "are_kept"),
    [
        ({}, False, "delete the key backups", False),
        (GONE, True, "delete the key backups", False),
        (GONE, False, "if they prove to be this disk's", True),
        (OTHER_KEY, False, "with all keyslots", True),
    ],
)
def test_plan_and_record_say_whether_key_backups_are_deleted(
    disk, plan_erasure, change, confirmed, announced, are_kept
):
    disk.change(change)
    disk.volume.keys = replace(disk.keys, confirmed=confirmed)
    disk.log.begin(disk.make_record(operator="interrupted"))
    step, act = plan_erasure()
    assert step.endswith(" (destructive)")
    assert step.removesuffix(" (destructive)").partition(":")[0].endswith(announced)
    list(act(disk.volume.make_executor()))
    (record,) = disk.log.list_unfinished()
    assert record.was_replaced is disk.has_backups is are_kept
    assert (record.operator == "interrupted") is (change is GONE and not are_kept)


def test_nothing_is_planned_for_an_erased_volume(disk, plan_erasure):
    disk.log = None
    _, act = plan_erasure()
    list(act(disk.volume.make_executor()))
    disk.change(ERASED)
    assert plan_erasure() == []


def test_erasure_that_could_not_finish_is_refused_when_it_is_planned(disk, plan_erasure):
    assert plan_erasure(decommission=True)
    disk.log.signing.is_in_use = True
    assert plan_erasure()
    with pytest.raises(PyinfraError, match="could not be signed"):
        plan_erasure(decommission=True)
    disk.log.signing.require_files.side_effect = OperatorError("no such key file")
    with pytest.raises(PyinfraError, match="no such key file"):
        plan_erasure()
    disk.change({"holders": ("dm-0",)})
    with pytest.raises(PyinfraError, match="is open"):
        plan_erasure()


def test_absent_disk_matches_no_confirmation(disk):
    with pytest.raises(OperatorError, match="not the disk of a declared volume"):
        crypto_erase.find_volume_to_erase("sim", {disk.keys: replace(disk.header, there=False)})
