"""An attacker without any secret modifies a real LUKS2 header or the key backups."""

import base64
import ctypes
import json
import os
import secrets
import shutil
import subprocess
import sys
import uuid
from contextlib import contextmanager
from dataclasses import dataclass, replace
from pathlib import Path

import pytest

from strongbox.custody import recovery_key_format
from strongbox.custody.key_backups import KeyBackupStore
from strongbox.custody.settings import CustodySettings
from strongbox.engine.host_calls import host_call
from strongbox.operator_io.errors import OperatorError
from strongbox.roles.volumes.crypto_assets import list_luks_key_inventory_entries
from strongbox.roles.volumes.files import LuksVolume, VolumesHost
from strongbox.roles.volumes.host.block_device import LUKS_DATA_OFFSET, ObservedVolumes
from strongbox.roles.volumes.host.key_check_values import compute_check_value, read_uncached_block
from strongbox.roles.volumes.host.luks_keyslots import list_keyslots_opened_by_key
from strongbox.roles.volumes.host.volume_setup import open_luks_volume
from strongbox.roles.volumes.host.volume_status_probe import probe_volumes
from strongbox.roles.volumes.keys import crypto_erase, header_authentication, header_restore
from strongbox.roles.volumes.keys.header_restore import SnapshotHeader
from strongbox.roles.volumes.keys.missing_backups import describe_missing_backup
from strongbox.roles.volumes.keys.operations import find_header_deviations, plan_volume_keys
from strongbox.roles.volumes.keys.reencrypt import Reencryption
from strongbox.roles.volumes.keys.step_executor import fetch_luks_header
from strongbox.roles.volumes.luks2_header import AREA, HEADER
from strongbox.roles.volumes.operations import plan_or_refuse_volumes
from strongbox.roles.volumes.settings import Volume, VolumesSettings
from strongbox.roles.volumes.token import Purpose, Token
from tests.support.aws.fake_kms import KEY, FakeAws
from tests.support.disks.luks_headers import edit_header, null_cipher, read_start, write_start
from tests.support.execution.thorough import takes_long
from tests.support.key_services import custody as custody_support
from tests.support.local.disks import MIB, attach, detach, error_of, etc_of
from tests.support.local.local_keys import (
    PBKDF2,
    LocalVolume,
    cryptsetup,
    formatted,
    local,
    metadata,
    opens,
    write_filesystem_start,
)
from tests.support.local.released_data import FORMAT_5, RELEASED, released
from tests.support.verification.key_age import judged

__all__ = ["released"]
pytestmark = pytest.mark.skipif(os.geteuid() != 0, reason="loop devices need root")
BOTH = frozenset(Purpose)
STRANGERS = b"s" * 64
# For tests of forged or replayed wrapped keys, whose format depends on the custody. age is passed
# as None, so that it shares its template with the tests that have no parameter.
with_each_custody = pytest.mark.parametrize(
    "custody", [pytest.param(None, id="age"), pytest.param("kms", marks=takes_long)], indirect=True
)


@dataclass
class Host(LocalVolume):
    """A volume, with methods that do to it what the deploys do."""

    extra_keyslots: tuple = ()

    @property
    def folder(self):
        return self.records._folder / self.keys.host / self.keys.volume

    @property
    def pin(self):
        return etc_of(self.device) / f"luks/{self.keys.uuid}.json"

    @property
    def confirmed(self):
        return replace(self, keys=replace(self.keys, confirmed=True))

    def declared(self, kill=""):
        settings = VolumesSettings(
            layout={"main": Volume(device=self.device, min_gib=0, max_gib=1, filesystem="ext4")},
            extra_keyslots=self.extra_keyslots,
            keyslot_confirm=kill and f"{self.keys.name}/{kill}",
            header_confirm=self.keys.name * self.keys.confirmed,
        )
        return VolumesHost(
            self.keys.cluster, self.keys.host, "/srv/strongbox-test-of-tampering", settings,
            lambda: self.custody, {}, "kafka", str(self.records._folder),
            trust_folder=str(self.records._trust_folder),
        )  # fmt: skip

    def site(self, rotate=frozenset(), kill="", runner=local):
        """Run site.py's key steps, check them against the plan, and return the other messages."""
        _, goal, steps = plan_volume_keys(
            self.keys, fetch_luks_header(local, self.keys), self.declared(kill), rotate
        )
        messages = self.make_executor(runner).fetch_and_pin_header()
        assert [*map(str, self.make_executor(runner).run_key_steps_until_done(goal))] == [
            *map(str, steps)
        ]
        return messages

    def findings(self):
        return find_header_deviations(
            self.keys, fetch_luks_header(local, self.keys), self.declared()
        )

    def unlock_plan(self):
        """Return the names of the steps that open the volume, or the refusal's message."""
        declared = self.declared()
        (wanted,) = declared.desired_volumes
        seen = probe_volumes([("main", self.device, wanted.mapping, wanted.mount)]).get_disk("main")
        seen = replace(seen, header=fetch_luks_header(local, self.keys))
        answer = plan_or_refuse_volumes(declared, ObservedVolumes({"main": seen}))["main"]
        return answer if isinstance(answer, str) else [step.action.name for step in answer]

    def stored(self):
        files = {path.name: path.read_bytes() for path in self.folder.glob("*")}
        return read_start(self.device, MIB), files, fetch_luks_header(local, self.keys).pins

    def as_released(self):
        """Earlier releases wrote the same header and key backups, and no pin."""
        self.pin.unlink()
        (etc_of(self.device) / "volumes").write_text("luks /srv/strongbox strongbox-main\n")
        self.unlist()

    def unlist(self):
        """No earlier release listed header backups in the trust anchor."""
        if self.records._trust_folder:
            shutil.rmtree(self.records._trust_folder, ignore_errors=True)

    def moved(self):
        shutil.rmtree(etc_of(self.device))


@pytest.fixture(scope="module")
def custody(request, tmp_path_factory):
    if getattr(request, "param", None) is None:
        yield custody_support.local(tmp_path_factory.mktemp("identity"))
        return
    with FakeAws() as aws, pytest.MonkeyPatch.context() as patch:
        for name, value in aws.operator().items():
            patch.setenv(name.upper(), value)
        settings = {"kind": "aws-kms", "kms_key": KEY, "kms_endpoint": aws.kms_url}
        yield CustodySettings(**settings).create_key_wrapper()


@dataclass
class Template:
    """A volume whose keys were both rotated once, with its state from before the rotation."""

    folder: Path
    old_header: bytes
    old_keys: dict
    old_token: dict
    old_pin: str


@pytest.fixture(scope="module")
def template(custody, tmp_path_factory):
    folder = tmp_path_factory.mktemp("template")
    with (folder / "disk.img").open("wb") as file:
        file.truncate(64 * MIB)
    disk = attach(folder / "disk.img")
    try:
        host = Host(**vars(formatted(disk, custody, folder / "records")))
        host.records = KeyBackupStore(folder / "records", custody, folder / "trust")
        cryptsetup("config", "--label", "strongbox-main", host.device)
        (etc_of(host.device) / "volumes").write_text(
            "luks /srv/strongbox strongbox-main\npinned strongbox-main\n"
        )
        host.site()
        shutil.copytree(host.folder, folder / "old")
        made = Template(
            folder,
            read_start(host.device, MIB * 2),
            {purpose: host.key(purpose) for purpose in Purpose},
            metadata(host.device)["tokens"]["0"],
            host.pin.read_text(),
        )
        host.site(BOTH)
        assert host.findings() == []
        assert host.unlock_plan() == ["OPEN", "MOUNT"]
    finally:
        detach(disk)
    return made


@pytest.fixture
def host(template, custody, disk, tmp_path):
    kept = [template.folder / name for name in ("disk.img", "disk.img.etc", "records", "trust")]
    subprocess.run(["cp", "-r", "--sparse=always", *kept, tmp_path], check=True)
    keys = LuksVolume("payments", "zk1", "main", disk(backing=tmp_path / "disk.img").path)
    return Host(keys, custody, KeyBackupStore(tmp_path / "records", custody, tmp_path / "trust"))


def put_token(host, token):
    cryptsetup("token", "import", "--token-id", "9", host.device, key=json.dumps(token).encode())


def add_keyslot(host, slot, key):
    """Add a keyslot, as an administrator who has one of the volume's keys can."""
    known = host.key(Purpose.VOLUME)
    cryptsetup(
        "luksAddKey", "--batch-mode", *PBKDF2, "--new-key-slot", str(slot), "--key-file", "-",
        "--keyfile-size", str(len(known)), "--new-keyfile-size", str(len(key)), host.device, "-",
        key=known + key,
    )  # fmt: skip


# With a key service, an attacker cannot wrap a key. There, these keys stand for replayed ones.
def strangers_token(host, _):
    wrapped = host.custody.wrap(STRANGERS, host.keys.make_encryption_context("volume"))
    put_token(host, json.loads(Token(5, 3, wrapped, staged=True).to_json()))


def strangers_record(host, _, epoch=3):
    host.records.save_recovery_key(
        host.keys.make_encryption_context(""), host.keys.uuid, epoch, STRANGERS
    )


def retired_token(host, template):
    staged = {"type": "strongbox-next", "keyslots": [], "purpose": "volume", "slot": "5"}
    put_token(host, template.old_token | staged | {"epoch": "3"})


def retired_record(host, template):
    record = json.loads((template.folder / "old/recovery-1.json").read_text())
    (host.folder / "recovery-3.json").write_text(json.dumps(record | {"epoch": 3}) + "\n")


def old_header(host, template):
    write_start(host.device, template.old_header)


def old_header_and_records(host, template):
    old_header(host, template)
    shutil.rmtree(host.folder)
    shutil.copytree(template.folder / "old", host.folder)


def null_data_cipher(host, _):
    edit_header(host.device, null_cipher)


def null_keyslot_cipher(host, _):
    edit_header(
        host.device, lambda data: data["keyslots"]["2"]["area"].update(encryption="cipher_null-ecb")
    )


def shifted_data(host, _):
    edit_header(host.device, lambda data: data["segments"]["0"].update(iv_tweak="8"))


def strangers_header(host, _):
    """Reformat with a volume key that the attacker knows, and imitate strongbox's token."""
    before = metadata(host.device)["tokens"]
    (machine,) = [item for item in before.values() if item["type"] == "strongbox"]
    cryptsetup(
        "luksFormat", "--batch-mode", "--type", "luks2", "--sector-size", "4096", "--uuid",
        host.keys.uuid, "--label", "strongbox-main", *PBKDF2, "--key-file", "-", host.device,
        key=STRANGERS,
    )  # fmt: skip
    wrapped = host.custody.wrap(STRANGERS, host.keys.make_encryption_context("volume"))
    put_token(host, machine | {"keyslots": ["0"]} | wrapped.as_dict())


def unbound_keyslot(host, _):
    """Add an unbound keyslot, which needs no existing key, and point the recovery token at it."""
    cryptsetup(
        "luksAddKey", "--batch-mode", "--unbound", "--key-size", "512", *PBKDF2, "--key-slot", "7",
        host.device, "-", key=STRANGERS,
    )  # fmt: skip
    number = str(
        fetch_luks_header(local, host.keys)
        .keyslots_and_tokens.get_current_token(Purpose.RECOVERY)
        .id
    )
    edit_header(host.device, lambda data: data["tokens"][number].update(keyslots=["7"]))


def skipped_keyslot(host, _):
    cryptsetup("config", "--key-slot", "2", "--priority", "ignore", host.device)


def keyslot_with_a_leading_zero(host, _):
    def add(data):
        data["keyslots"]["02"] = data["keyslots"]["2"] | {
            "area": data["keyslots"]["2"]["area"] | {"offset": str(4 * MIB)}
        }
        data["digests"]["0"]["keyslots"].append("02")

    edit_header(host.device, add)


def copied_tokens(host):
    def add(data):
        for number, token in enumerate([*data["tokens"].values()], 10):
            data["tokens"][str(number)] = token | {"keyslots": []}

    edit_header(host.device, add)


def removed_recovery_keyslot(host):
    slot = (
        fetch_luks_header(local, host.keys)
        .keyslots_and_tokens.get_current_token(Purpose.RECOVERY)
        .slot
    )
    cryptsetup("luksKillSlot", "--batch-mode", host.device, str(slot))


def retired_keyslot(host, template, old, new):
    """Overwrite the keyslot *new* with the keyslot *old* of the header from before the rotation."""
    former = json.loads(template.old_header[HEADER:AREA].rstrip(b"\0"))["keyslots"][str(old)]
    at, size = int(former["area"]["offset"]), int(former["area"]["size"])
    former["area"]["offset"] = metadata(host.device)["keyslots"][str(new)]["area"]["offset"]
    before = read_start(host.device, int(former["area"]["offset"]))
    write_start(host.device, before + template.old_header[at : at + size])
    edit_header(host.device, lambda data: data["keyslots"].update({str(new): former}))


def label_of_a_new_volume(host, _):
    cryptsetup("config", "--label", "strongbox-new-main", host.device)


ON_DISK = {
    strangers_token: "token 9 has a machine key (epoch 3) that is retired or",
    retired_token: "token 9 has a machine key (epoch 3) that is retired or",
    old_header: "it is from before a key rotation",
    null_data_cipher: "its data cipher is 'cipher_null-ecb'",
    null_keyslot_cipher: "keyslot '2' has the cipher 'cipher_null-ecb'",
    shifted_data: "its data segment or its persistent flags were changed",
    strangers_header: "it has another volume key",
    unbound_keyslot: "a token names keyslot 7, which opens no data",
    keyslot_with_a_leading_zero: "a keyslot with the invalid number '02'",
    skipped_keyslot: "keyslot 2 is marked to be skipped",
    label_of_a_new_volume: "it has the label of an unfinished volume",
}
ATTACKS = ON_DISK | {
    strangers_record: "recovery-3.json is not authentic",
    retired_record: "recovery-3.json is not authentic",
    old_header_and_records: "it is from before a key rotation",
}


def assert_refused(host, message):
    """Assert that planning, key steps, re-encryption, unlock and verify all refuse or report it.

    None of them may change the header, the pin or the key backups.
    """
    before = host.stored()
    for attempt in (
        lambda: host.site(BOTH),
        lambda: list(host.make_executor().run_key_steps_until_done()),
        lambda: list(Reencryption(host.make_executor(), offline=True).run_to_completion()),
    ):
        with pytest.raises(header_authentication.NotAuthenticError) as refused:
            attempt()
        assert message in str(refused.value)
    assert message in host.unlock_plan()
    assert [message in line for line in host.findings()] == [True]
    assert host.stored() == before


@with_each_custody
@pytest.mark.parametrize("attack", ATTACKS, ids=lambda attack: attack.__name__)
def test_modified_luks_header_or_key_backup_is_refused_and_reported(host, template, attack):
    key = host.key(Purpose.VOLUME)
    attack(host, template)
    assert_refused(host, ATTACKS[attack])
    if attack not in ON_DISK:
        return
    if attack is not label_of_a_new_volume:  # the host also checks before opening
        arguments = (host.device, host.keys.uuid, "strongbox-test-of-tampering")
        error = error_of(host_call(open_luks_volume, *arguments, [], key))
        assert error.kind == "CallError"
        assert ATTACKS[attack] in error.reason
    header_restore.recover_luks_header(host.make_executor())
    assert host.findings() == []
    assert opens(host.device, key)
    assert not opens(host.device, STRANGERS)
    assert not opens(host.device, template.old_keys[Purpose.VOLUME])


@takes_long
@pytest.mark.parametrize("attack", [null_data_cipher, null_keyslot_cipher, label_of_a_new_volume])
def test_null_cipher_or_new_volume_label_is_refused_even_with_confirmation(host, template, attack):
    attack(host, template)
    assert_refused(host.confirmed, ATTACKS[attack])


@with_each_custody
def test_recovery_key_backup_with_another_key_is_refused_but_a_rewrapped_one_is_accepted(host):
    (record,) = host.records.list_recovery_keys(host.keys.make_encryption_context(""))
    key = host.key(Purpose.RECOVERY)
    strangers_record(host, None, epoch=2)
    before = host.stored()
    assert host.findings() == [f"check {record.path}, which has changed, and pin it"]
    for attempt in (
        host.site,
        lambda: list(Reencryption(host.make_executor(), offline=True).run_to_completion()),
    ):
        with pytest.raises(header_authentication.NotAuthenticError, match="it holds another key"):
            attempt()
    assert host.stored() == before
    host.records.save_recovery_key(host.keys.make_encryption_context(""), host.keys.uuid, 2, key)
    assert host.site() == [f"done: {record.path} holds the pinned key"]
    assert host.findings() == []


def test_header_with_a_corrupt_keyslot_does_not_replace_the_header_backup(host):
    slot = (
        fetch_luks_header(local, host.keys)
        .keyslots_and_tokens.get_current_token(Purpose.RECOVERY)
        .slot
    )
    at = int(metadata(host.device)["keyslots"][str(slot)]["area"]["offset"])
    write_start(host.device, read_start(host.device, at) + secrets.token_bytes(4096))
    before = host.stored()
    with pytest.raises(OperatorError, match="so the header is not backed up: restore it"):
        host.site()
    assert host.stored() == before
    header_restore.recover_luks_header(host.make_executor())
    assert opens(host.device, host.key(Purpose.RECOVERY))


def test_a_header_that_cryptsetup_rejects_is_restored(host):
    edit_header(host.device, lambda data: data["tokens"].update({"9": {"type": "other"}}))
    assert host.findings()
    header_restore.recover_luks_header(host.make_executor())
    assert opens(host.device, host.key(Purpose.VOLUME))


def test_header_json_that_hides_a_null_cipher_behind_a_nul_byte_counts_as_damaged(host):
    def hide_null_cipher(data):
        data["segments\0"] = {"0": data["segments"]["0"] | {"encryption": "cipher_null-ecb"}}

    edit_header(host.device, hide_null_cipher)
    assert metadata(host.device)["segments"]["0"]["encryption"] == "cipher_null-ecb"
    before = host.stored()
    assert host.findings()
    with pytest.raises(OperatorError, match="restore-header"):
        host.site()
    assert host.stored() == before
    header_restore.recover_luks_header(host.make_executor())
    assert host.findings() == []


@takes_long
def test_forged_keyslots_size_in_a_luks_token_does_not_truncate_the_header_backup(host):
    put_token(host, {"type": "other", "keyslots": [], "keyslots_size": "1"})
    host.site()
    write_start(host.device, bytes(MIB))
    header_restore.recover_luks_header(host.make_executor())
    assert opens(host.device, host.key(Purpose.RECOVERY))


@with_each_custody
@pytest.mark.parametrize("change", [{"uuid": str(uuid.UUID(int=0))}, {"epoch": 999_999_999}])
def test_header_backup_with_an_edited_uuid_or_epoch_is_refused(host, change):
    (backup,) = host.records.list_header_backups(host.keys.make_encryption_context(""))
    line, _, body = backup.path.read_bytes().partition(b"\n")
    head = json.loads(line) | {"epoch": 99} | change
    planted = host.folder / f"header-{head['epoch']}.sealed"
    planted.write_bytes(json.dumps(head).encode() + b"\n" + body)
    with pytest.raises(OperatorError, match="is not authentic"):
        host.site(BOTH)
    assert [f"{planted} is not authentic" in line for line in host.findings()] == [True]
    assert host.unlock_plan() == ["OPEN", "MOUNT"]
    planted.unlink()
    assert host.findings() == []


@takes_long
def test_confirming_a_foreign_header_keeps_the_old_backups_as_unused_files(host, template):
    kept = set(host.stored()[1].values())
    strangers_header(host, template)
    host.confirmed.site()
    assert kept == {path.read_bytes() for path in host.folder.glob(".unused-*")}


@with_each_custody
def test_a_planted_header_backup_is_not_restored(host, template):
    image = template.old_header.ljust(LUKS_DATA_OFFSET, b"\0")
    host.records.save_header_backup(
        host.keys.make_encryption_context(""), host.keys.uuid, 99, image
    )
    assert_refused(host, "header-99.sealed is not authentic")
    write_start(host.device, bytes(MIB))
    with pytest.raises(
        header_authentication.NotAuthenticError, match="is not the header backup that the host"
    ):
        header_restore.recover_luks_header(host.make_executor())
    with pytest.raises(
        header_authentication.NotAuthenticError, match="as it is from before a key rotation"
    ):
        header_restore.recover_luks_header(host.confirmed.make_executor())


def test_newest_luks_header_is_restored_after_a_host_is_reverted_to_a_snapshot(host, template):
    old_header(host, template)
    host.pin.write_text(template.old_pin)
    assert_refused(host, "If the host was restored from a snapshot")
    header_restore.recover_luks_header(host.confirmed.make_executor())
    host.site()
    assert host.findings() == []
    assert not any(opens(host.device, key) for key in template.old_keys.values())


@takes_long
def test_old_header_written_back_to_an_erased_disk_is_refused(host):
    header = read_start(host.device, 2 * MIB)
    crypto_erase.crypto_erase_volume(host.make_executor())
    write_start(host.device, header)
    assert_refused(host, "is that of an erased disk")


@pytest.mark.parametrize("attack", [copied_tokens, removed_recovery_keyslot])
@takes_long
def test_key_rotation_replaces_both_keys_even_if_the_header_was_edited_to_look_mid_rotation(
    host, attack
):
    old = [host.key(purpose) for purpose in Purpose]
    attack(host)
    host.site(BOTH)
    assert not any(opens(host.device, key) for key in old)
    assert host.findings() == []


@takes_long
def test_reencryption_started_outside_strongbox_is_not_resumed(host):
    """The run is killed just before it starts re-encrypting, and someone else then starts to."""

    def runner(call):
        if call.function.__name__ == "begin_reencryption":
            raise KeyboardInterrupt
        return local(call)

    with pytest.raises(KeyboardInterrupt):
        list(Reencryption(host.make_executor(runner), offline=True).run_to_completion())
    slot = str(fetch_luks_header(local, host.keys).keyslots_and_tokens.machine_key_token.slot)
    cryptsetup(
        "reencrypt", "--batch-mode", "--init-only", "--key-slot", slot, *PBKDF2, "--key-file", "-",
        host.device, key=host.key(Purpose.VOLUME),
    )  # fmt: skip
    with pytest.raises(header_authentication.NotAuthenticError, match="it has another volume key"):
        list(Reencryption(host.make_executor(), offline=True).run_to_completion())
    header_restore.recover_luks_header(host.make_executor())
    assert host.findings() == []


@takes_long
def test_reencryption_replaces_the_volume_key_even_if_the_header_was_edited_to_look_finished(host):
    before = metadata(host.device)["digests"]["0"]["digest"]
    removed_recovery_keyslot(host)
    list(Reencryption(host.make_executor(), offline=True).run_to_completion())
    assert before not in json.dumps(metadata(host.device)["digests"])
    assert host.findings() == []


@takes_long
@pytest.mark.parametrize(
    "token", [{"type": "strongbox-recovery", "keyslots": [], "epoch": "²"}, {"keyslots": ["x"]}, 7]
)
def test_malformed_luks_token_is_reported(host, token):
    edit_header(host.device, lambda data: data["tokens"].update({"9": token}))
    assert host.findings()


@takes_long
def test_key_rotation_does_not_reuse_the_new_key_of_an_interrupted_rotation(host):
    executor, rotate = host.make_executor(), frozenset({Purpose.RECOVERY})
    next(
        executor.run_key_steps_until_done(
            plan_volume_keys(
                host.keys, fetch_luks_header(local, host.keys), host.declared(), rotate
            )[1]
        )
    )
    known = executor.unwrap_token_key(Token(None, 3, purpose=Purpose.RECOVERY))
    host.site(rotate)
    assert not opens(host.device, known)
    assert host.findings() == []


@takes_long
def test_keyring_token_cannot_make_a_wrong_key_pass_verification(host):
    """cryptsetup tries such a token before the key that it is given."""
    name = f"strongbox-test-{secrets.token_hex(4)}"
    add_keyslot(host, 7, STRANGERS)
    put_token(host, {"type": "luks2-keyring", "keyslots": ["7"], "key_description": name})
    with in_keyring(name, STRANGERS):
        assert opens(host.device, bytes(64))
        found = fetch_luks_header(local, host.keys)
        call = host_call(list_keyslots_opened_by_key, host.device, found.digest, [2, 7], bytes(64))
        assert local(call) == []


@contextmanager
def in_keyring(name, key):
    keyutils = ctypes.CDLL("libkeyutils.so.1")
    serial = keyutils.add_key(b"user", name.encode(), key, len(key), -3)  # session keyring
    assert serial > 0
    try:
        yield
    finally:
        keyutils.keyctl_invalidate(serial)


def write_first_block(host, key):
    return write_filesystem_start(host.device, key)


def test_header_is_restored_over_another_only_if_it_decrypts_the_data(host, template):
    write_first_block(host, host.key(Purpose.VOLUME))
    strangers_header(host, template)
    header_restore.recover_luks_header(host.make_executor())
    assert host.findings() == []
    strangers_header(host, template)
    write_first_block(host, STRANGERS)
    before = host.stored()
    with pytest.raises(OperatorError, match="does not decrypt its data"):
        header_restore.recover_luks_header(host.make_executor())
    assert host.stored() == before


@pytest.mark.parametrize(
    "root_disk", ["new", *(pytest.param(it, marks=takes_long) for it in ("current", "old"))]
)
def test_snapshot_gets_the_newest_header_and_its_old_keys_stop_working(host, template, root_disk):
    write_first_block(host, host.key(Purpose.VOLUME))
    current = {purpose: host.key(purpose) for purpose in Purpose}
    old_header(host, template)
    if root_disk == "new":
        host.moved()
    elif root_disk == "old":
        host.pin.write_text(template.old_pin)
    assert "strongbox help backup" in host.unlock_plan()
    assert header_restore.update_header_of_snapshot(host.make_executor()) is SnapshotHeader.REPLACED
    assert header_restore.update_header_of_snapshot(host.make_executor()) is SnapshotHeader.KEPT
    assert host.unlock_plan() == ["OPEN", "MOUNT"]
    host.site()
    assert host.findings() == []
    assert all(opens(host.device, key) for key in current.values())
    assert not any(opens(host.device, key) for key in template.old_keys.values())


def test_snapshot_keeps_its_header_if_the_backup_is_older_or_does_not_decrypt_it(host, template):
    host.moved()
    newest = host.folder.rename(host.folder.with_name("newest"))
    shutil.copytree(template.folder / "old", host.folder)
    before = host.stored()
    with pytest.raises(OperatorError, match=r"from before a key rotation.*version control"):
        header_restore.update_header_of_snapshot(host.make_executor())
    assert host.stored() == before

    shutil.rmtree(host.folder)
    newest.rename(host.folder)
    old_header(host, template)
    write_start(host.device, read_start(host.device, LUKS_DATA_OFFSET) + os.urandom(4096))
    before = host.stored()
    with pytest.raises(OperatorError, match="does not decrypt its data"):
        header_restore.update_header_of_snapshot(host.make_executor())
    assert host.stored() == before


@takes_long
@pytest.mark.parametrize("root_disk", ["new", "current"])
def test_snapshot_from_before_a_reencryption_is_confirmed_and_gets_new_keys(host, root_disk):
    write_first_block(host, host.key(Purpose.VOLUME))
    old_keys = [host.key(purpose) for purpose in Purpose]
    snapshot = read_start(host.device, LUKS_DATA_OFFSET + 4096)
    list(Reencryption(host.make_executor(), offline=True).run_to_completion())
    used = max(int(path.stem.split("-")[1]) for path in host.folder.glob("*"))
    write_start(host.device, snapshot)
    if root_disk == "new":
        host.moved()
        with pytest.raises(OperatorError, match="does not decrypt its data"):
            header_restore.recover_luks_header(host.confirmed.make_executor())
    before = host.stored()
    assert (
        header_restore.update_header_of_snapshot(host.make_executor())
        is SnapshotHeader.NO_BACKUP_FITS
    )
    with pytest.raises(OperatorError, match="another volume key"):
        host.make_executor().fetch_and_pin_header()
    assert host.stored() == before

    assert host.confirmed.unlock_plan() == ["PIN", "OPEN", "MOUNT"]
    host.confirmed.make_executor().fetch_and_pin_header()
    found = fetch_luks_header(local, host.keys)
    assert describe_missing_backup(host.keys, found, host.records) == ""
    assert any("new machine key" in finding for finding in host.findings())
    host.site()
    assert host.findings() == []
    assert not any(opens(host.device, key) for key in old_keys)
    assert min(int(token["epoch"]) for token in metadata(host.device)["tokens"].values()) in range(
        used + 1, 100
    )
    recovery_key = host.key(Purpose.RECOVERY)
    list(Reencryption(host.make_executor(), offline=True).run_to_completion())
    assert opens(host.device, recovery_key)


@takes_long
@pytest.mark.parametrize("root_disk", ["new", "current", "old"])
def test_interrupted_confirmation_still_retires_the_keys_and_reuses_no_epoch(
    host, template, monkeypatch, root_disk
):
    used = max(int(path.stem.split("-")[1]) for path in host.folder.glob("*"))
    old_header(host, template)
    if root_disk == "new":
        host.moved()
    elif root_disk == "old":
        host.pin.write_text(template.old_pin)
    executor = host.confirmed.make_executor()
    with monkeypatch.context() as patch, pytest.raises(SystemExit):
        patch.setattr(type(executor), "write_header_pin_to_host", lambda *_: sys.exit())
        executor.fetch_and_pin_header()
    assert not [*host.folder.glob("[!.]*")]
    if root_disk == "old":
        with pytest.raises(OperatorError, match="confirmation that did not finish"):
            host.make_executor().fetch_and_pin_header()
    found = header_restore.fetch_luks_header(executor.runner, executor.volume)
    assert describe_missing_backup(executor.volume, found, executor.records) == ""
    (host.folder / ".unused-00000000-header-1000000.age").touch()

    host.confirmed.make_executor().fetch_and_pin_header()
    host.site()
    assert host.findings() == []
    assert not any(opens(host.device, key) for key in template.old_keys.values())
    assert min(int(token["epoch"]) for token in metadata(host.device)["tokens"].values()) > used


@takes_long
def test_snapshot_with_its_root_disk_gets_new_keys_if_the_backups_were_erased(host, template):
    """Its pin accepts its header, and no backup shows that the keys were rotated since."""
    old_header(host, template)
    host.pin.write_text(template.old_pin)
    shutil.rmtree(host.folder)
    assert (
        header_restore.update_header_of_snapshot(host.make_executor())
        is SnapshotHeader.NO_BACKUP_FITS
    )
    host.confirmed.make_executor().fetch_and_pin_header()
    assert header_restore.update_header_of_snapshot(host.make_executor()) is SnapshotHeader.KEPT
    host.confirmed.site()
    assert host.findings() == []
    assert not any(opens(host.device, key) for key in template.old_keys.values())


@takes_long
def test_earlier_confirmation_does_not_count_for_a_second_restore(host, template):
    old_header(host, template)
    host.confirmed.site()
    header, pin = read_start(host.device, LUKS_DATA_OFFSET), host.pin.read_text()
    keys = [host.key(purpose) for purpose in Purpose]
    crypto_erase.crypto_erase_volume(host.make_executor())
    write_start(host.device, header)
    host.pin.write_text(pin)
    assert (
        header_restore.update_header_of_snapshot(host.make_executor())
        is SnapshotHeader.NO_BACKUP_FITS
    )
    host.confirmed.site()
    assert host.findings() == []
    assert not any(opens(host.device, key) for key in keys)


def test_snapshot_loses_a_removed_keyslot_and_an_empty_disk_needs_a_confirmation(host):
    add_keyslot(host, 7, STRANGERS)
    assert header_restore.update_header_of_snapshot(host.make_executor()) is SnapshotHeader.REPLACED
    assert not opens(host.device, STRANGERS)
    write_start(host.device, bytes(LUKS_DATA_OFFSET))
    assert (
        header_restore.update_header_of_snapshot(host.make_executor())
        is SnapshotHeader.NO_BACKUP_FITS
    )


@takes_long
def test_confirmed_header_opens_although_another_disks_recovery_key_has_its_epoch(host, template):
    old_header(host, template)
    host.moved()
    shutil.rmtree(host.folder)
    strangers_record(host, template, epoch=1)
    host.confirmed.site()
    assert host.findings() == []


@takes_long
def test_confirmed_header_is_not_compared_with_a_newer_backup(host):
    """Only the machine key is newer, which planning cannot see."""
    old_key, snapshot = host.key(Purpose.VOLUME), read_start(host.device, LUKS_DATA_OFFSET)
    host.site(frozenset({Purpose.VOLUME}))
    write_start(host.device, snapshot)
    host.moved()
    with pytest.raises(OperatorError, match="strongbox help backup"):
        host.make_executor().fetch_and_pin_header()
    host.confirmed.site()
    assert host.findings() == [] and not opens(host.device, old_key)


@takes_long
def test_snapshot_from_the_middle_of_a_reencryption_keeps_its_header(host):
    steps = Reencryption(host.make_executor(), offline=True).run_to_completion()
    while not fetch_luks_header(local, host.keys).mandatory_requirements:
        next(steps)
    snapshot = read_start(host.device, LUKS_DATA_OFFSET)
    list(steps)
    write_start(host.device, snapshot)
    host.moved()
    assert (
        header_restore.update_header_of_snapshot(host.make_executor())
        is SnapshotHeader.NO_BACKUP_FITS
    )
    assert read_start(host.device, LUKS_DATA_OFFSET) == snapshot


@takes_long
def test_reencryption_records_the_check_value_of_the_new_volume_key(host):
    plaintext = write_first_block(host, host.key(Purpose.VOLUME))
    list(Reencryption(host.make_executor(), offline=True).run_to_completion())
    ciphertext = read_uncached_block(host.device, LUKS_DATA_OFFSET)
    pinned = json.loads(host.pin.read_text())["volume_key"]
    lines = host.pin.with_suffix(".check").read_text().splitlines()
    assert f"{compute_check_value(plaintext, ciphertext)} {pinned}" in lines


def test_disk_with_a_backed_up_header_is_not_offered_for_wiping_if_the_pin_is_older(host):
    host.pin.write_text(json.dumps(json.loads(host.pin.read_text()) | {"volume_key": "older"}))
    refusal = host.unlock_plan()
    assert "another volume key" in refusal and "wipe" not in refusal


@pytest.mark.parametrize("change", [lambda _: None, null_cipher], ids=["AES", "null cipher"])
def test_erasing_a_disk_with_a_foreign_header_keeps_the_volumes_key_backups(host, template, change):
    strangers_header(host, template)
    edit_header(host.device, change)
    before = host.stored()[1:]
    assert "are kept" in crypto_erase.crypto_erase_volume(host.make_executor())
    assert not opens(host.device, STRANGERS)
    assert host.stored()[1:] == before


def test_volume_with_only_its_luks_signature_wiped_does_not_count_as_erased(host):
    subprocess.run(["wipefs", "--all", "--quiet", host.device], check=True)
    shutil.rmtree(host.folder)
    assert not crypto_erase.is_volume_erased(
        host.keys, fetch_luks_header(local, host.keys), host.records
    )
    crypto_erase.crypto_erase_volume(
        host.confirmed.make_executor()
    )  # no backup proves whose pin it is
    assert crypto_erase.is_volume_erased(
        host.keys, fetch_luks_header(local, host.keys), host.records
    )


@pytest.mark.parametrize("zeroed", [0, 32768])
def test_clone_of_an_erased_disk_does_not_count_as_erased_while_it_has_keyslots(host, zeroed):
    header = read_start(host.device, LUKS_DATA_OFFSET)
    crypto_erase.crypto_erase_volume(host.make_executor())
    write_start(host.device, bytes(zeroed) + header[zeroed:])
    subprocess.run(["wipefs", "--all", "--quiet", host.device], check=True)
    assert not crypto_erase.is_header_erased(host.keys, fetch_luks_header(local, host.keys))
    crypto_erase.crypto_erase_volume(host.make_executor())
    assert not read_start(host.device, LUKS_DATA_OFFSET).strip(b"\0")


@takes_long
def test_a_keyslot_of_another_program_is_reported_unless_it_is_declared(host):
    add_keyslot(host, 7, STRANGERS)
    put_token(host, {"type": "clevis", "keyslots": ["7"]})
    host.site()
    assert [line.startswith("keyslot 7 holds neither") for line in host.findings()] == [True]
    assert replace(host, extra_keyslots=("main/7",)).findings() == []
    host.site(kill="7")
    assert not opens(host.device, STRANGERS)
    assert host.findings() == []


@takes_long
def test_token_of_another_program_does_not_keep_an_old_key_from_being_removed(host):
    old = host.key(Purpose.VOLUME)
    put_token(
        host,
        {
            "type": "clevis",
            "keyslots": [
                str(fetch_luks_header(local, host.keys).keyslots_and_tokens.machine_key_token.slot)
            ],
        },
    )
    host.site(frozenset({Purpose.VOLUME}))
    assert not opens(host.device, old)


@pytest.mark.parametrize(
    "purpose", [Purpose.VOLUME, pytest.param(Purpose.RECOVERY, marks=takes_long)]
)
@takes_long
def test_a_rotation_fails_while_the_old_key_opens_any_keyslot(host, purpose):
    old = host.key(purpose)
    add_keyslot(host, 7, old)
    cryptsetup("config", "--key-slot", "7", "--priority", "ignore", host.device)
    with pytest.raises(OperatorError, match=r"still opens keyslot 7.*confirm zk1/main/7"):
        host.site(frozenset({purpose}))
    assert host.findings()
    host.site(frozenset({purpose}), kill="7")
    assert len(metadata(host.device)["keyslots"]) == 2
    assert host.findings() == []


# Headers without a pin ---------------------------------------------------------------------------


@pytest.mark.parametrize("how", [Host.as_released, Host.moved])
def test_unpinned_header_is_pinned_once_without_needing_a_key(host, template, how):
    how(host)
    first, *listing = host.findings()
    assert first == "pin the LUKS header on this host"
    assert [it.startswith("list header-") for it in listing] == [True] * (how is Host.as_released)
    assert host.unlock_plan() == ["PIN", "OPEN", "MOUNT"]
    before = host.stored()[:2]
    records = KeyBackupStore(host.records._folder, None, host.records._trust_folder)
    (message,) = replace(host, custody=None, records=records).site()
    assert "taken on trust as found: volume key, machine key of epoch 2, recovery key of" in message
    assert (host.site(), host.findings(), host.stored()[:2]) == ([], [], before)
    strangers_token(host, template)
    assert_refused(host, ATTACKS[strangers_token])


@with_each_custody
@pytest.mark.parametrize(
    "attack",
    [
        strangers_token,
        strangers_record,
        *(pytest.param(item, marks=takes_long) for item in (retired_token, retired_record)),
    ],
)
@takes_long
def test_first_pinning_of_a_tampered_header_adds_no_foreign_key(host, template, attack):
    host.as_released()
    keys = [host.key(purpose) for purpose in Purpose]
    attack(host, template)
    assert "cannot be authenticated" in host.site()[0]
    assert [host.key(purpose) for purpose in Purpose] == keys
    assert len(metadata(host.device)["keyslots"]) == 2
    assert [
        item.epoch
        for item in host.records.list_recovery_keys(host.keys.make_encryption_context(""))
    ] == [2]
    assert host.findings() == []


@pytest.mark.parametrize("how", [Host.as_released, pytest.param(Host.moved, marks=takes_long)])
@pytest.mark.parametrize("attack", [old_header, null_data_cipher, strangers_header, shifted_data])
@takes_long
def test_unpinned_header_that_differs_from_its_backup_is_refused(host, template, attack, how):
    how(host)
    attack(host, template)
    before = host.stored()
    with pytest.raises(header_authentication.NotAuthenticError) as refused:
        host.make_executor().fetch_and_pin_header()
    # On another host, the newer recovery key in the backups is noticed first.
    assert ATTACKS[attack] in str(refused.value) or (how, attack) == (Host.moved, old_header)
    assert host.stored() == before
    header_restore.recover_luks_header(host.confirmed.make_executor())
    host.site()
    assert host.findings() == []


@takes_long
def test_recovery_key_backup_swapped_before_the_header_was_pinned_never_gets_a_keyslot(host):
    host.as_released()
    strangers_record(host, None, epoch=2)
    host.site()
    removed_recovery_keyslot(host)
    host.site()
    assert not opens(host.device, STRANGERS)
    assert opens(
        host.device,
        recovery_key_format.parse_recovery_key(host.key(Purpose.RECOVERY).decode()).passphrase,
    )


@with_each_custody
def test_retired_recovery_key_is_refused_as_the_key_of_a_newly_pinned_header(host, template):
    host.as_released()
    host.site()
    retired_keyslot(
        host,
        template,
        1,
        fetch_luks_header(local, host.keys)
        .keyslots_and_tokens.get_current_token(Purpose.RECOVERY)
        .slot,
    )
    old = template.old_keys[Purpose.RECOVERY]
    host.records.save_recovery_key(host.keys.make_encryption_context(""), host.keys.uuid, 2, old)
    assert opens(host.device, old)
    with pytest.raises(
        header_authentication.NotAuthenticError, match=r"recovery-2\.json is not authentic"
    ):
        host.site()
    assert host.findings()


@takes_long
def test_recovery_key_of_a_header_from_an_earlier_release_can_be_rewrapped_after_pinning(host):
    host.as_released()
    host.site()
    host.records.save_recovery_key(
        host.keys.make_encryption_context(""), host.keys.uuid, 2, host.key(Purpose.RECOVERY)
    )
    assert "holds the pinned key" in host.site()[0]
    assert host.findings() == []


@takes_long
@with_each_custody
@pytest.mark.parametrize(
    ("how", "epoch"), [(Host.as_released, 2), (Host.moved, 2), (Host.moved, 3)]
)
def test_header_is_not_pinned_if_a_retired_keyslot_key_was_given_a_newer_epoch(
    host, template, how, epoch
):
    how(host)
    token = fetch_luks_header(local, host.keys).keyslots_and_tokens.machine_key_token
    retired_keyslot(host, template, 0, token.slot)
    relabelled = template.old_token | {"epoch": str(epoch), "keyslots": [str(token.slot)]}
    edit_header(host.device, lambda data: data["tokens"].update({str(token.id): relabelled}))
    with pytest.raises(
        header_authentication.NotAuthenticError, match="that is retired or that strongbox did not"
    ):
        host.site()


def test_deleted_header_pin_file_is_recreated_only_with_confirmation(host):
    host.pin.unlink()
    assert_refused(host, ".json was removed")
    assert "taken on trust" in host.confirmed.site()[0]
    assert host.findings() == []


def test_foreign_luks_header_without_a_pin_or_backup_is_refused(host, template):
    host.moved()
    shutil.rmtree(host.folder)
    strangers_header(host, template)
    assert_refused(host, "it was not set up on this host, and custody_records_dir has no backup")


@takes_long
def test_disk_moved_to_another_host_is_refused_if_it_has_a_foreign_luks_token(host, template):
    host.moved()
    strangers_token(host, template)
    assert_refused(host, "a key is announced that no keyslot has")


@takes_long
@pytest.mark.parametrize("until", ["read_header_backup", "write_token"])
def test_a_reencryption_that_an_earlier_release_began_is_finished(host, until):
    class Killed(BaseException):
        pass

    def runner(call):
        if call.function.__name__ == until:
            raise Killed
        return local(call)

    with pytest.raises(Killed):
        list(Reencryption(host.make_executor(runner), offline=True).run_to_completion())
    host.as_released()
    list(Reencryption(host.make_executor(), offline=True).run_to_completion())
    assert host.findings() == []
    assert all(opens(host.device, host.key(purpose)) for purpose in Purpose)


@pytest.mark.parametrize("pinned", [False, True], ids=["format 1", "format 5"])
def test_volumes_of_earlier_releases_open_and_rotate(released, disk, pinned):
    custody = CustodySettings(
        identity_file=str(released / "custody-identity"),
        recipients=tuple((RELEASED / "custody-identity").read_text().split()[3:4]),
    ).create_key_wrapper()
    keys = LuksVolume("lab", "zk1.lab.test", "main", disk(64).path)
    host = Host(keys, custody, KeyBackupStore(released / "custody", custody))
    (backup,) = host.records.list_header_backups(keys.make_encryption_context(""))
    write_start(
        host.device, host.records.decrypt_header(keys.make_encryption_context(""), backup.path)
    )
    host.pin.parent.mkdir(parents=True)
    shutil.copy(FORMAT_5 / host.pin.name, host.pin)
    if not pinned:
        host.as_released()
    assert len(host.site()) == (not pinned)
    assert host.pin.read_text() == (FORMAT_5 / host.pin.name).read_text()

    def ages():
        return {
            it.kind: judged([it]).evidence[0]
            for it in list_luks_key_inventory_entries(keys, fetch_luks_header(local, keys))
        }

    assert ["is of unknown age" in it for it in ages().values()] == [True] * 3
    old = [host.key(purpose) for purpose in Purpose]
    assert all(opens(host.device, key) for key in old)
    host.site(BOTH)
    assert [kind for kind, it in ages().items() if "is of unknown age" in it] == ["volume"]
    assert not any(opens(host.device, key) for key in old)
    assert host.findings() == []
    assert base64.b64encode(host.key(Purpose.VOLUME)).decode() not in host.pin.read_text()
