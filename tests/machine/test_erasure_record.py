"""The record of an erasure, with pyinfra on this machine and a loop device as the disk."""

import json
import re
import shutil
import subprocess

import pytest

from strongbox.roles.volumes.keys.plan import Purpose
from tests.fake.conftest import forked_run
from tests.support.execution.thorough import takes_long
from tests.support.local.disks import etc_of
from tests.support.local.local_keys import opens
from tests.support.local.volumes_key import VOLUME
from tests.support.local.volumes_key import controller as controller

ERASE = "deploys/erase_volumes.py"
_KILLED = """\
import os
from strongbox.deploys import erase_volumes
from strongbox.custody.key_backups import KeyBackupStore
from strongbox.compliance.report_signing import ReportSigning
from strongbox.roles.volumes.erasure_log import ErasureLog
from strongbox.roles.volumes.keys.step_executor import KeyExecutor

{} = lambda *_: os._exit(137)
erase_volumes()
"""
_KILLED_WHILE_SIGNING = """\
import json, os
from strongbox.deploys import erase_volumes
from strongbox.compliance.report_signing import ReportSigning

def sign_only_the_trial(self, folder, time, sign=ReportSigning.sign_folder):
    if json.loads((folder / "erasure.json").read_text())["finished"]:
        os._exit(137)
    sign(self, folder, time)

ReportSigning.sign_folder = sign_only_the_trial
erase_volumes()
"""


@pytest.fixture
def folder(controller):
    """The cluster folder, in which reports are signed and the key backups are committed."""
    controller.pyinfra(controller.complete)
    folder = controller.inventory.parent
    script = """ssh-keygen -q -t ed25519 -N '' -f signer
        printf '# signed since 2020-01-01\\nalice %s\\n' "$(cat signer.pub)" >signers
        git init -q . && git add records && git -c user.name=a -c user.email=a@a commit -qm keys"""
    subprocess.run(["sh", "-ec", script], cwd=folder, check=True)
    settings = {
        f"evidence_{key}": str(folder / name)
        for key, name in (
            ("dir", "evidence"),
            ("signing_key", "signer"),
            ("signers_file", "signers"),
        )
    }
    with controller.inventory.open("a") as file:
        file.write(f"zookeepers[0][1].update({settings!r})\n")
    return folder


def by_uuid(controller):
    return "--data", f"volumes_erase_confirm={controller.volume.keys.uuid}"


def list_records(folder):
    return sorted(folder.glob("evidence/*.erasures/*"))


def evidence(controller):
    words = ["strongbox", "evidence", str(controller.inventory)]
    done = forked_run(controller.ready, controller.inventory.parent, words, {})
    return done.stdout + done.stderr


@pytest.mark.parametrize(
    "killed_in",
    [
        "KeyExecutor.run_call",
        "KeyBackupStore.delete_volume_backups",
        "ErasureLog.finish",
    ],
)
@takes_long
def test_same_command_completes_the_record_of_a_killed_erasure(controller, folder, killed_in):
    key, serial = controller.volume.key(Purpose.VOLUME), controller.header().serial
    (folder / "killed.py").write_text(_KILLED.format(killed_in))
    controller.pyinfra(folder / "killed.py", *by_uuid(controller), status=137)
    assert "is unfinished: run it again" in evidence(controller)

    assert f"serial number {serial}, LUKS UUID" in controller.pyinfra(ERASE, *by_uuid(controller))
    assert not opens(controller.volume.device, key)
    assert not [*folder.glob(f"records/{VOLUME}/*")]
    (stored,) = list_records(folder)
    record = json.loads((stored / "erasure.json").read_text())
    assert (record["serial"], record["luks_uuid"]) == (serial, controller.volume.keys.uuid)
    assert record["had_luks_header"] and record["started"] <= record["finished"]
    assert record["deleted_key_backups"] == ["recovery-1.json", "header-1.sealed"]
    commit = subprocess.check_output(["git", "rev-parse", "HEAD"], cwd=folder, text=True).strip()
    history = record["remaining_key_copies"][0]
    assert history["state"] == "remains" and commit in history["detail"]
    assert f"erased {VOLUME}, serial number {serial} (signed by alice)" in evidence(controller)


def test_nothing_is_erased_unless_the_record_can_be_stored_and_signed(controller, folder):
    key = controller.volume.key(Purpose.VOLUME)
    (folder / "others").write_text("")
    for setting, reason in (
        ("evidence_signing_key=missing", "missing does not exist"),
        (f"evidence_signers_file={folder}/others", "does not accept"),
        (f"evidence_dir={folder}/others", "Not a directory"),
    ):
        assert reason in controller.pyinfra(
            ERASE, *by_uuid(controller), "--data", setting, status=1
        )
    keyless = ("--data", "evidence_signing_key=", "--data", "volumes_decommission=True")
    refusal = controller.pyinfra(ERASE, *by_uuid(controller), *keyless, status=1)
    assert "could not be signed like the reports" in refusal
    dry = controller.pyinfra(ERASE, *by_uuid(controller), "--dry")
    assert "snapshots of the disk then no longer open" in dry and "store the erasure record" in dry
    assert opens(controller.volume.device, key) and not list_records(folder)


@takes_long
def test_record_of_an_operator_without_a_key_is_signed_with_the_printed_command(controller, folder):
    keyless = (*by_uuid(controller), "--data", "evidence_signing_key=")
    assert "must be signed afterwards" in controller.pyinfra(ERASE, *keyless, "--dry")
    command = re.search("ssh-keygen .*", controller.pyinfra(ERASE, *keyless))[0]
    assert command in evidence(controller)
    subprocess.run(["sh", "-c", command.replace(" KEY ", " signer ")], cwd=folder, check=True)
    output = evidence(controller)
    assert "(signed by alice)" in output and "invalid erasure record" not in output


@takes_long
def test_changed_or_unsigned_record_is_reported(controller, folder):
    serial = controller.header().serial
    for _ in range(2):
        controller.pyinfra(ERASE, "--data", f"volumes_erase_confirm={serial}")
    (stored,) = list_records(folder)
    for script, reason in (
        ("echo >>erasure.json", "erasure.json does not match SHA256SUMS"),
        ("sha256sum erasure.json >SHA256SUMS", "does not match its signature"),
        ("rm SHA256SUMS.sig", "it has no signature"),
        ("rm erasure.json", "No such file"),
    ):
        subprocess.run(["sh", "-c", script], cwd=stored, check=True)
        output = evidence(controller)
        assert "invalid erasure record" in output and reason in output


@takes_long
def test_erasing_a_replaced_disk_twice_keeps_the_key_backups_of_its_successor(controller, folder):
    (pin,) = etc_of(controller.volume.device).glob(f"*/{controller.volume.keys.uuid}.json")
    pin.write_text(json.dumps(json.loads(pin.read_text()) | {"volume_key": "the successor's"}))
    # The confirmation of a restored snapshot sets the backups of the original disk aside.
    aside = folder / "records" / VOLUME / ".unused-00000000-header-1.sealed"
    shutil.copy(aside.with_name("header-1.sealed"), aside)
    before = pin.read_text(), sorted(folder.glob(f"records/{VOLUME}/*"))
    confirm = ("--data", f"volumes_erase_confirm={controller.header().serial}")
    for _ in range(2):
        assert "are kept" in controller.pyinfra(ERASE, *confirm)
    assert (pin.read_text(), sorted(folder.glob(f"records/{VOLUME}/*"))) == before
    record = json.loads((list_records(folder)[0] / "erasure.json").read_text())
    assert record["was_replaced"]
    assert any(aside.name in copy["detail"] for copy in record["remaining_key_copies"])


@takes_long
def test_killed_erasure_leaves_no_backup_that_was_set_aside(controller, folder):
    backups = folder / "records" / VOLUME
    aside = backups / ".unused-00000000-header-1.sealed"
    shutil.copy(backups / "header-1.sealed", aside)
    killed = _KILLED.format("key_backups._delete_partial_files")  # after the visible backups
    (folder / "killed.py").write_text(f"from strongbox.custody import key_backups\n{killed}")
    controller.pyinfra(folder / "killed.py", *by_uuid(controller), status=137)
    assert aside.exists() and not [*backups.glob("[!.]*")]

    controller.pyinfra(ERASE, *by_uuid(controller))
    assert not backups.exists()
    record = json.loads((list_records(folder)[0] / "erasure.json").read_text())
    assert aside.name in record["deleted_key_backups"]


@takes_long
def test_record_is_stored_by_the_next_run_if_its_signing_was_interrupted(controller, folder):
    (folder / "killed.py").write_text(_KILLED_WHILE_SIGNING)
    controller.pyinfra(folder / "killed.py", *by_uuid(controller), status=137)
    controller.pyinfra(ERASE, *by_uuid(controller))
    output = evidence(controller)
    assert "(signed by alice)" in output and "unfinished" not in output


def forge_unfinished_record(controller, folder, killed_in):
    (folder / "killed.py").write_text(_KILLED.format(killed_in))
    controller.pyinfra(folder / "killed.py", *by_uuid(controller), status=137)
    (begun,) = folder.glob("evidence/*.erasures/.unfinished-*/erasure.json")
    forged = {"luks_uuid": "another", "method": "shredded"}
    begun.write_text(json.dumps(json.loads(begun.read_text()) | forged))
    return begun.parent


@takes_long
def test_planted_unfinished_record_is_not_signed_in_place_of_the_real_one(controller, folder):
    key = controller.volume.key(Purpose.VOLUME)
    begun = forge_unfinished_record(controller, folder, "KeyExecutor.run_call")
    planted = begun.rename(begun.with_name(".unfinished-z"))
    assert planted.name in controller.pyinfra(ERASE, *by_uuid(controller), status=1)
    assert opens(controller.volume.device, key) and list_records(folder) == [planted]


@takes_long
def test_edited_unfinished_record_does_not_change_what_is_declared(controller, folder):
    forge_unfinished_record(controller, folder, "ErasureLog.finish")
    refusal = controller.pyinfra(ERASE, "--data", "volumes_erase_confirm=another", status=1)
    assert "not the disk of a declared volume" in refusal
    controller.pyinfra(ERASE, "--data", f"volumes_erase_confirm={controller.header().serial}")
    record = json.loads((list_records(folder)[0] / "erasure.json").read_text())
    assert record["luks_uuid"] == controller.volume.keys.uuid
    assert record["method"].startswith("cryptographic erasure")
