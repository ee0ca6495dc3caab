"""Restores and erasures of a real LUKS2 volume act only on proof, or on a confirmation."""

import json
import os
import re
import shutil
import sys
from dataclasses import replace

import pytest

from strongbox.custody.header_backup_list import HeaderBackupList
from strongbox.custody.key_backups import KeyBackupStore
from strongbox.operator_io.errors import OperatorError
from strongbox.roles.volumes.crypto_assets import list_luks_key_inventory_entries
from strongbox.roles.volumes.host.block_device import LUKS_DATA_OFFSET
from strongbox.roles.volumes.keys import crypto_erase, plan
from strongbox.roles.volumes.keys.header_restore import (
    SnapshotHeader,
    recover_luks_header,
    update_header_of_snapshot,
)
from strongbox.roles.volumes.keys.reencrypt import Reencryption
from strongbox.roles.volumes.token import Purpose, Token
from tests.support.disks.luks_headers import read_start, write_start
from tests.support.execution.thorough import takes_long
from tests.support.key_services import custody as custody_support
from tests.support.local.disks import MIB, etc_of
from tests.support.local.local_keys import PBKDF2, cryptsetup, formatted, opens
from tests.support.local.volumes_key import VOLUME, convert_to_data
from tests.support.local.volumes_key import controller as controller

pytestmark = pytest.mark.skipif(os.geteuid() != 0, reason="loop devices need root")
PLANTED = b"p" * 64
ERASE = "deploys/erase_volumes.py"
_UPDATE_HEADERS = """\
from pyinfra import host
from strongbox.engine.run_state import get_run_state
from strongbox.engine.run_session import connect_and_lock_hosts
from strongbox.roles.volumes.keys import snapshot_restore
from strongbox.wiring.host_context import volumes_by_host

connect_and_lock_hosts()
snapshot_restore.ensure_volumes_mounted = lambda **_: None  # it needs a device mapper
snapshot_restore.open_restored_volumes(volumes_by_host(get_run_state().cluster)[host.name])
"""


@pytest.fixture
def volume(disk, tmp_path):
    custody = custody_support.local(tmp_path)
    made = formatted(disk(20), custody, tmp_path / "records")
    made.records = KeyBackupStore(tmp_path / "records", custody, tmp_path / "trust")
    run(made)
    return made


def run(volume, *rotate):
    executor = volume.make_executor()
    goal = plan.compute_target_key_epochs(executor.fetch_header_and_keys()[1], frozenset(rotate))
    list(executor.run_key_steps_until_done(goal))


def confirmed(volume):
    return replace(volume, keys=replace(volume.keys, confirmed=True))


def context(volume):
    return volume.keys.make_encryption_context("header")


def newest(volume):
    return volume.records.list_header_backups(context(volume))[0]


def listed(volume):
    return volume.records.get_header_list(context(volume))


def pin_file(volume):
    return etc_of(volume.device) / f"luks/{volume.keys.uuid}.json"


def stored(volume):
    """Return the pin and the key backups."""
    files = [*pin_file(volume).parent.glob("*.json"), *volume.records._folder.glob("*/*/*")]
    return {path: path.read_bytes() for path in files}


def forge_backup(volume, tmp_path):
    """Back up a copy of the header with another machine key, as a former operator can."""
    copy, known = tmp_path / "forged", volume.key(Purpose.VOLUME)
    copy.write_bytes(read_start(volume.device, LUKS_DATA_OFFSET))
    cryptsetup(
        "luksAddKey", "--batch-mode", *PBKDF2, "--new-key-slot", "7", "--key-file", "-",
        "--keyfile-size", "64", "--new-keyfile-size", "64", str(copy), "-", key=known + PLANTED,
    )  # fmt: skip
    wrapped = volume.custody.wrap(PLANTED, volume.keys.make_encryption_context("volume"))
    cryptsetup("token", "import", str(copy), key=Token(7, 50, wrapped).to_json().encode())
    volume.records.save_header_backup(context(volume), volume.keys.uuid, 9, copy.read_bytes())


def roll_back_key_backups(volume, tmp_path):
    """Rotate, and return the disk's former header and pin, to which the key backups go back."""
    header, pin = read_start(volume.device, LUKS_DATA_OFFSET), pin_file(volume).read_text()
    shutil.copytree(tmp_path / "records", tmp_path / "old")
    run(volume, Purpose.VOLUME)
    shutil.rmtree(tmp_path / "records")
    (tmp_path / "old").rename(tmp_path / "records")
    return header, pin


@takes_long
@pytest.mark.parametrize("is_rotated", [False, True])
def test_keys_keep_their_dates_on_a_new_root_disk(volume, is_rotated):
    def list_dates():
        header = volume.make_executor().fetch_header_and_keys()[0]
        return {it.id: it.created for it in list_luks_key_inventory_entries(volume.keys, header)}

    executor = volume.make_executor()
    header = executor.fetch_header_and_keys()[0]
    pin = executor.get_stored_header_pin(header)
    executor.write_header_pin_to_host(header, replace(pin, created={pin.volume_key: "2020-02-02"}))
    run(volume, *Purpose)
    snapshot = read_start(volume.device, LUKS_DATA_OFFSET)
    if is_rotated:
        run(volume, *Purpose)
    dates = list_dates()
    assert len(dates) == 3 and all(dates.values())
    write_start(volume.device, snapshot)
    shutil.rmtree(etc_of(volume.device))
    update_header_of_snapshot(volume.make_executor())
    run(volume)
    assert list_dates() == dates
    run(volume, Purpose.VOLUME)
    assert all(list_dates().values()) and len(listed(volume).read_key_dates()) == 3


@pytest.mark.parametrize("has_pin", [True, False])
def test_forged_backup_replaces_no_header_without_a_confirmation(volume, tmp_path, has_pin):
    forge_backup(volume, tmp_path)
    if not has_pin:
        shutil.rmtree(etc_of(volume.device))
    for has_list in (True, False):
        if not has_list:
            listed(volume).path.unlink()
        assert update_header_of_snapshot(volume.make_executor()) is SnapshotHeader.BACKUP_UNLISTED
        assert not opens(volume.device, PLANTED)
    write_start(volume.device, bytes(MIB))
    with pytest.raises(OperatorError, match=f"volumes_header_confirm={VOLUME}"):
        recover_luks_header(volume.make_executor())
    assert not any(read_start(volume.device, MIB))


@pytest.mark.parametrize("is_killed", [False, True])
@takes_long
def test_keys_of_a_confirmed_backup_are_retired(volume, tmp_path, monkeypatch, is_killed):
    forge_backup(volume, tmp_path)
    shutil.rmtree(etc_of(volume.device))
    listed(volume).path.unlink()
    executor, warnings = confirmed(volume).make_executor(), []
    if is_killed:
        with monkeypatch.context() as patch, pytest.raises(SystemExit):
            patch.setattr(type(executor), "write_header_pin_to_host", lambda *_: sys.exit())
            update_header_of_snapshot(executor)
        with pytest.raises(OperatorError, match="cannot be authenticated"):
            run(volume)
    update_header_of_snapshot(replace(executor, warn=warnings.append))
    assert is_killed or "--volumes-reencrypt-confirm" in warnings[0]
    executor.fetch_and_pin_header()
    assert opens(volume.device, PLANTED) and listed(volume).read() == {}
    run(volume)
    assert not opens(volume.device, PLANTED)
    assert listed(volume).read() == {newest(volume).epoch: newest(volume).sha256}


@takes_long
@pytest.mark.parametrize("root_disk", ["new", "old"])
def test_key_backups_that_were_rolled_back_to_the_snapshots_time_revive_no_key(
    volume, tmp_path, root_disk
):
    retired = volume.key(Purpose.VOLUME)
    header, pin = roll_back_key_backups(volume, tmp_path)
    write_start(volume.device, header)
    pin_file(volume).write_text(pin)
    if root_disk == "new":
        shutil.rmtree(etc_of(volume.device))
    assert update_header_of_snapshot(volume.make_executor()) is SnapshotHeader.BACKUP_UNLISTED
    with pytest.raises(OperatorError, match=r"header-backups/zk1/main\.txt"):
        run(volume)
    update_header_of_snapshot(confirmed(volume).make_executor())
    confirmed(volume).make_executor().fetch_and_pin_header()
    run(volume)
    assert not opens(volume.device, retired)
    assert listed(volume).has(newest(volume))


@takes_long
@pytest.mark.parametrize("killed_in", ["announce", "replace_older"])
def test_killed_rotation_leaves_the_newest_backup_listed(volume, monkeypatch, killed_in):
    def write_and_exit(self, backup, write=HeaderBackupList.announce):
        write(self, backup)
        sys.exit()

    with monkeypatch.context() as patch, pytest.raises(SystemExit):
        patch.setattr(HeaderBackupList, killed_in, write_and_exit)
        run(volume, Purpose.VOLUME)
    assert len(listed(volume).read()) == 2 and listed(volume).has(newest(volume))
    run(volume)
    assert listed(volume).read() == {newest(volume).epoch: newest(volume).sha256}


@takes_long
def test_list_follows_a_reencryption_a_rewrap_and_an_erasure(volume, tmp_path):
    list(Reencryption(volume.make_executor(), offline=True).run_to_completion())
    assert listed(volume).read() == {newest(volume).epoch: newest(volume).sha256}
    (tmp_path / "other").mkdir()
    holders = [*volume.custody.holders(), *custody_support.local(tmp_path / "other").holders()]
    both = type(volume.custody)(holders, volume.custody._source)
    assert KeyBackupStore(tmp_path / "records", both).rewrap(context(volume)) == 2
    shutil.rmtree(etc_of(volume.device))
    write_start(volume.device, bytes(MIB))
    recover_luks_header(volume.make_executor())

    shutil.copytree(tmp_path / "records", tmp_path / "history")
    assert "are deleted" in crypto_erase.crypto_erase_volume(volume.make_executor())
    shutil.copytree(tmp_path / "history", tmp_path / "records", dirs_exist_ok=True)
    shutil.rmtree(etc_of(volume.device))
    with pytest.raises(OperatorError, match="is not listed in"):
        recover_luks_header(volume.make_executor())


def test_damaged_list_is_reported(volume):
    listed(volume).path.write_bytes(listed(volume).path.read_bytes().replace(b"\n", b"\r\n"))
    assert listed(volume).has(newest(volume))
    listed(volume).path.write_text("<<<<<<< HEAD\n")
    for attempt in (
        lambda: run(volume),
        lambda: crypto_erase.crypto_erase_volume(volume.make_executor()),
    ):
        with pytest.raises(OperatorError, match=r"main\.txt is damaged: restore it from Git"):
            attempt()
    assert newest(volume) and read_start(volume.device, 4) == b"LUKS"


@takes_long
def test_older_backup_is_listed_by_a_run_or_restored_with_the_printed_command(controller, tmp_path):
    volume, anchor = controller.volume, tmp_path / "ca-trust/payments"
    run(volume)  # without a trust anchor, as earlier releases
    assert "list header-1.sealed in" in controller.pyinfra(controller.complete, "--dry")
    assert not anchor.exists()
    assert f"together with {anchor}" in controller.pyinfra(controller.complete)
    assert newest(volume).sha256 in (anchor / f"header-backups/{VOLUME}.txt").read_text()

    snapshot = read_start(volume.device, LUKS_DATA_OFFSET)
    run(volume, Purpose.VOLUME)
    current = volume.key(Purpose.VOLUME)
    write_start(volume.device, snapshot)
    shutil.rmtree(etc_of(volume.device))
    (deploy := tmp_path / "update.py").write_text(_UPDATE_HEADERS)
    refusal = controller.pyinfra(deploy, "--data", "volumes_snapshot_confirm=payments", status=1)
    assert f"is not listed in {anchor}" in refusal and not opens(volume.device, current)
    flags = re.search(r"To confirm: strongbox run unlock .*?(--volumes.*)", refusal)[1].split()
    assert "--volumes-reencrypt-confirm" in controller.pyinfra(deploy, *convert_to_data(flags))
    assert opens(volume.device, current)
    token = re.search(r"common_approve=\w+", controller.pyinfra(controller.complete, status=1))[0]
    controller.pyinfra(controller.complete, "--data", token)
    assert not opens(volume.device, current)


@pytest.mark.parametrize("has_header", [True, False])
@takes_long
def test_header_is_not_restored_on_a_disk_without_data(volume, has_header):
    write_start(volume.device, bytes(LUKS_DATA_OFFSET + 4096))
    if has_header:
        cryptsetup(
            "luksFormat", "--batch-mode", "--type", "luks2", "--uuid", volume.keys.uuid, *PBKDF2,
            "--key-file", "-", volume.device, key=PLANTED,
        )  # fmt: skip
    before = read_start(volume.device, MIB)
    with pytest.raises(OperatorError, match="does not decrypt its data"):
        recover_luks_header(volume.make_executor())
    assert read_start(volume.device, MIB) == before
    recover_luks_header(confirmed(volume).make_executor())


@pytest.mark.parametrize("root_disk", ["current", "new", "damaged"])
@pytest.mark.parametrize("has_header", [True, False])
@takes_long
def test_erasing_a_former_disk_keeps_its_successors_keys(
    volume, disk, tmp_path, has_header, root_disk
):
    former = formatted(disk(20), volume.custody, tmp_path / "records")
    former.records = volume.records
    shutil.copy(pin_file(volume), pin_file(former))
    if root_disk == "new":
        pin_file(former).unlink()
    elif root_disk == "damaged":
        pin_file(former).write_text("{")
    if not has_header:
        write_start(former.device, os.urandom(MIB))
    before = stored(former), listed(volume).read()
    for _ in range(2):  # the second time without a header or a record, as in another clone
        assert "are kept" in crypto_erase.crypto_erase_volume(former.make_executor())
        assert (stored(former), listed(volume).read()) == before
    assert not any(read_start(former.device, LUKS_DATA_OFFSET))


@takes_long
def test_disk_without_a_header_loses_the_keys_that_decrypt_it(volume):
    write_start(volume.device, os.urandom(MIB))
    assert "are deleted" in crypto_erase.crypto_erase_volume(volume.make_executor())
    assert [*stored(volume)] == [pin_file(volume)]


def test_erasure_lists_no_epoch_that_a_planted_backup_chose(volume):
    """The volume's next disk continues from the listed epoch."""
    last = newest(volume).epoch
    volume.records.save_header_backup(context(volume), volume.keys.uuid, 999_999_999, b"planted")
    assert "are deleted" in crypto_erase.crypto_erase_volume(confirmed(volume).make_executor())
    assert listed(volume).read() == {last + 1: "erased"}


@takes_long
def test_keys_of_an_unreadable_disk_are_deleted_only_with_the_printed_command(controller, tmp_path):
    volume = controller.volume
    run(volume)
    write_start(volume.device, bytes(LUKS_DATA_OFFSET + 4096))
    before = stored(volume)
    serial = ("--data", f"volumes_erase_confirm={controller.header().serial}")
    with controller.inventory.open("a") as file:
        file.write(f"zookeepers[0][1]['evidence_dir'] = {str(tmp_path / 'evidence')!r}\n")
    output = controller.pyinfra(ERASE, *serial)
    assert "may be another disk's" in output and "the volume is on another disk" in output
    (record,) = tmp_path.glob("evidence/*.erasures/*/erasure.json")
    assert stored(volume) == before and not json.loads(record.read_text())["deleted_key_backups"]

    inventory = controller.inventory.read_text()
    declared = f"zookeepers[0][1]['volumes_header_confirm'] = {VOLUME!r}\n"
    controller.inventory.write_text(inventory + declared)
    assert "is for one run" in controller.pyinfra(ERASE, *serial, status=1)
    controller.inventory.write_text(inventory)
    command = re.search(r"delete them and its pin: (.*)", output)[1]
    assert "its key backups are deleted" in controller.run_printed(command)
    assert [*stored(volume)] == [pin_file(volume)]
