"""Key operations on real LUKS2 volumes on loop devices, checked with cryptsetup."""

from __future__ import annotations

import base64
import hashlib
import os
import shutil
import subprocess
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path

import pytest

from strongbox.custody.age import AgeCustody
from strongbox.custody.age_identity import create_age_identity
from strongbox.custody.key_backups import KeyBackupStore
from strongbox.engine.call_format import HostCallError
from strongbox.engine.host_calls import CallCommand, host_call
from strongbox.operator_io.errors import OperatorError
from strongbox.operator_io.secret_source import SecretSource
from strongbox.roles.volumes.host import luks_keyslots
from strongbox.roles.volumes.keys import crypto_erase, header_restore, losses, plan
from strongbox.roles.volumes.keys.header_restore import HeaderRemedy
from strongbox.roles.volumes.keys.plan import Purpose
from strongbox.roles.volumes.keys.reencrypt import FINISH, Reencryption
from strongbox.roles.volumes.keys.step_executor import LuksVolume, fetch_luks_header
from strongbox.roles.volumes.scripts import REENCRYPTION_LIMIT_S, Runner, ScriptError
from tests.support.execution.thorough import takes_long
from tests.support.local.disks import MIB, MakeDisk, attach, detach, error_of
from tests.support.local.local_keys import (
    LocalVolume,
    cryptsetup,
    formatted,
    local,
    metadata,
    opens,
)

pytestmark = pytest.mark.skipif(os.geteuid() != 0, reason="loop devices need root")
BOTH = frozenset(Purpose)
SIZE_MIB = 20


@pytest.fixture(scope="module")
def custody(tmp_path_factory: pytest.TempPathFactory) -> AgeCustody:
    identity = tmp_path_factory.mktemp("identity") / "age"
    return AgeCustody([create_age_identity(identity)], SecretSource(str(identity), ()))


@dataclass(frozen=True)
class Template:
    """The disk image and key backups of a fully set up volume, which tests copy."""

    disk: Path
    records: Path


@pytest.fixture(scope="module")
def template(custody: AgeCustody, tmp_path_factory: pytest.TempPathFactory) -> Template:
    folder = tmp_path_factory.mktemp("template")
    made = Template(folder / "disk.img", folder / "records")
    with made.disk.open("wb") as file:
        file.truncate(SIZE_MIB * MIB)
    attached = attach(made.disk)
    try:
        volume = formatted(attached, custody, made.records)
        assert run(volume)
        assert_complete(volume)
        assert opens(volume.device, volume.first_key)
    finally:
        detach(attached)
    return made


@pytest.fixture
def complete(
    template: Template,
    disk: MakeDisk,
    custody: AgeCustody,
    tmp_path: Path,
) -> LocalVolume:
    backing, records = tmp_path / "disk.img", tmp_path / "records"
    subprocess.run(["cp", "--sparse=always", template.disk, backing], check=True)
    shutil.copytree(template.records, records)
    shutil.copytree(f"{template.disk}.etc", f"{backing}.etc")
    keys = LuksVolume("payments", "zk1", "main", disk(backing=backing).path)
    return LocalVolume(keys, custody, KeyBackupStore(records, custody))


def run(
    volume: LocalVolume,
    rotate: frozenset[Purpose] = frozenset(),
    runner: Runner = local,
    kill: frozenset[int] = frozenset(),
) -> list[str]:
    executor = volume.make_executor(runner)
    _, seen = executor.fetch_header_and_keys()
    goal = plan.compute_target_key_epochs(seen, rotate, kill)
    listed = [str(step) for step in plan.plan_all_key_steps(seen, goal)]
    done = [str(step) for step in executor.run_key_steps_until_done(goal)]
    assert done == listed
    return done


def assert_complete(volume: LocalVolume, others: int = 0) -> None:
    found = metadata(volume.device)
    kdfs = sorted(slot["kdf"]["type"] for slot in found["keyslots"].values())
    assert kdfs == ["argon2id", *["pbkdf2"] * (1 + others)]
    types = sorted(token["type"] for token in found["tokens"].values())
    assert types == ["strongbox", "strongbox-recovery"]
    for purpose in Purpose:
        assert opens(volume.device, volume.key(purpose))
    header = fetch_luks_header(local, volume.keys)
    (backup,) = volume.records.list_header_backups(volume.keys.make_encryption_context("header"))
    image = volume.records.decrypt_header(
        volume.keys.make_encryption_context("header"), backup.path
    )
    assert hashlib.sha256(image).hexdigest() == header.image
    assert run(volume) == []


@takes_long
def test_recovery_keyslot_uses_argon2id_with_64_mib(complete: LocalVolume) -> None:
    def list_costs() -> list[tuple[int, int]]:
        kdfs = [slot["kdf"] for slot in metadata(complete.device)["keyslots"].values()]
        return [(kdf["memory"], kdf["time"]) for kdf in kdfs if kdf["type"] == "argon2id"]

    assert list_costs() == [(64, 4)], "CHEAP_ARGON2 no longer matches the host's code"
    assert run(complete, frozenset({Purpose.RECOVERY}), partial(local, is_kdf_cheap=False))
    assert list_costs() == [(65536, 4)]
    assert opens(complete.device, complete.key(Purpose.RECOVERY))


@takes_long
def test_recovery_keyslot_uses_pbkdf2_in_fips_mode(complete: LocalVolume, tmp_path: Path) -> None:
    (tmp_path / "fips").write_text("1\n")
    in_fips_mode = partial(local, replacing=[("/proc/sys/crypto/fips_enabled", tmp_path / "fips")])
    assert run(complete, frozenset({Purpose.RECOVERY}), in_fips_mode)
    found = metadata(complete.device)["keyslots"].values()
    assert {slot["kdf"]["type"] for slot in found} == {"pbkdf2"}
    assert opens(complete.device, complete.key(Purpose.RECOVERY))


def test_recovery_key_is_dash_separated_text_that_opens_the_volume_when_typed(
    complete: LocalVolume,
) -> None:
    text = complete.key(Purpose.RECOVERY)
    assert text.decode().count("-") == 13
    # Enter it as at a passphrase prompt: one line, with cryptsetup alone.
    cryptsetup("open", "--test-passphrase", complete.device, key=text + b"\n")


# Simulates Ubuntu 22.04's cryptsetup 2.4. It lacks two options, and luksAddKey's --key-slot names
# the new keyslot.
CRYPTSETUP_2_4 = """\
#!/bin/bash
real=$(PATH=/usr/sbin:/sbin command -v cryptsetup)
case " $* " in
*" --help "*) "$real" --help | grep -ve --new-key-slot -e --token-replace ;;
*" --new-key-slot "* | *" --token-replace "*) echo "$0: unknown option" >&2; exit 1 ;;
*" luksAddKey "*) exec "$real" "${@/#--key-slot/--new-key-slot}" ;;
*) exec "$real" "$@" ;;
esac
"""


@pytest.mark.parametrize("version", [pytest.param("2.4", marks=takes_long), "of this machine"])
def test_rotation_replaces_both_keys_and_the_old_ones_open_nothing(
    complete: LocalVolume, version: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    if version == "2.4":
        (tmp_path / "cryptsetup").write_text(CRYPTSETUP_2_4)
        (tmp_path / "cryptsetup").chmod(0o755)
        monkeypatch.setenv("PATH", f"{tmp_path}:{os.environ['PATH']}")
    old = [complete.key(purpose) for purpose in Purpose]
    run(complete, BOTH)
    assert_complete(complete)
    assert not any(opens(complete.device, key) for key in old)
    assert {token["epoch"] for token in metadata(complete.device)["tokens"].values()} == {"2"}
    assert [
        item.epoch
        for item in complete.records.list_recovery_keys(complete.keys.make_encryption_context(""))
    ] == [2]


class Killed(BaseException):
    pass


def _killed_before(chance: int, only: frozenset[str] = frozenset()) -> Runner:
    """Return a runner that lets *chance* calls through, and then raises `Killed`.

    :param only: the functions whose calls count; by default, all except read_header.
    """
    left = chance

    def runner(call):
        nonlocal left
        name = call.function.__name__
        if name in only or (not only and name != "read_header"):
            left -= 1
            if left < 0:
                raise Killed
        return local(call)

    return runner


@takes_long
def test_rotation_killed_before_each_command_is_finished_by_the_next_run(
    complete: LocalVolume,
) -> None:
    for chance in range(40):
        old = complete.key(Purpose.VOLUME)
        try:
            run(complete, frozenset({Purpose.VOLUME}), _killed_before(chance))
        except Killed:
            # Wherever the run was killed, custody has a key that opens the volume.
            assert opens(complete.device, complete.key(Purpose.VOLUME))
            run(complete, frozenset({Purpose.VOLUME}))
        else:
            break
        assert not opens(complete.device, old)
    assert chance > 6
    assert_complete(complete)


@takes_long
def test_unknown_keyslot_is_removed_only_when_the_operator_names_it(complete: LocalVolume) -> None:
    mine = b"k" * 32
    key = complete.key(Purpose.VOLUME)
    cryptsetup(
        "luksAddKey", "--batch-mode", "--pbkdf", "pbkdf2", "--pbkdf-force-iterations", "1000",
        "--new-key-slot", "9", "--key-file", "-", "--keyfile-size", "64", "--new-keyfile-size",
        "32", complete.device, "-", key=key + mine,
    )  # fmt: skip
    run(complete, frozenset({Purpose.VOLUME}))
    assert opens(complete.device, mine)
    _, seen = complete.make_executor().fetch_header_and_keys()
    assert plan.describe_unknown_keyslots(seen, plan.compute_target_key_epochs(seen))
    assert_complete(complete, others=1)
    run(complete, kill=frozenset({9}))
    assert not opens(complete.device, mine)
    assert_complete(complete)


def test_keyslot_is_removed_only_with_a_valid_key_of_another_keyslot(complete: LocalVolume) -> None:
    header = fetch_luks_header(local, complete.keys)
    before = metadata(complete.device)
    remove = partial(host_call, luks_keyslots.remove_key, complete.device, header.digest, 0)
    for kept, kind in ((1, "WrongKeyError"), (0, "CallError"), (7, "CallError")):
        assert error_of(remove(kept, b"c" * 48)).kind == kind
    assert error_of(remove(1, b""))
    assert metadata(complete.device) == before


def test_token_removal_and_header_backup_are_refused_if_the_header_changed_after_planning(
    complete: LocalVolume,
) -> None:
    header = fetch_luks_header(local, complete.keys)
    cryptsetup("config", "--label", "touched", complete.device)
    cryptsetup("token", "import", complete.device, key=b'{"type":"other","keyslots":[]}')
    before = metadata(complete.device)
    for call in (
        host_call(luks_keyslots.remove_token, complete.device, header.digest, 0),
        host_call(luks_keyslots.read_header_backup, complete.device, header.digest),
    ):
        error = error_of(call)
        assert error.kind == "DiskChangedError"
        assert "LUKS header changed after this step was planned" in error.reason
    assert metadata(complete.device) == before


@takes_long
def test_damaged_token_is_replaced(complete: LocalVolume) -> None:
    tokens = metadata(complete.device)["tokens"]
    number = next(item for item, data in tokens.items() if data["type"] == "strongbox")
    cryptsetup(
        "token", "import", "--token-id", number, "--token-replace", complete.device,
        key=b'{"type":"strongbox","keyslots":["0"],"epoch":"1","ciphertext":"?"}',
    )  # fmt: skip
    assert opens(complete.device, complete.key(Purpose.RECOVERY))
    run(complete)
    assert opens(complete.device, complete.key(Purpose.VOLUME))


@pytest.mark.parametrize(
    ("at", "size", "action"),
    [
        pytest.param(0, 4096, HeaderRemedy.REPAIR, marks=takes_long),
        pytest.param(4096, 12288, HeaderRemedy.REPAIR, marks=takes_long),
        pytest.param(16384, 16384, HeaderRemedy.REPAIR, marks=takes_long),
        pytest.param(0, 32768, HeaderRemedy.RESTORE, marks=takes_long),
        pytest.param(32768, 1 << 20, HeaderRemedy.RESTORE, marks=takes_long),
        (0, 1 << 20, HeaderRemedy.RESTORE),
    ],
)
def test_damaged_header_is_restored(
    complete: LocalVolume, at: int, size: int, action: HeaderRemedy
) -> None:
    whole = fetch_luks_header(local, complete.keys)
    key = complete.key(Purpose.VOLUME)
    _overwrite(complete.device, at, size)
    with pytest.raises(OperatorError, match=r"restore-header|does not open") as refused:
        run(complete, frozenset({Purpose.VOLUME}))
    assert "\n" not in str(refused.value)
    done, message = _restore(complete)
    assert done is action
    assert message == "the machine key opens keyslot 0"
    assert opens(complete.device, key)
    found = fetch_luks_header(local, complete.keys)
    assert (found.is_intact, found.metadata) == (True, whole.metadata)
    run(complete)
    assert_complete(complete)


def _restore(volume: LocalVolume) -> tuple[HeaderRemedy, str]:
    return header_restore.recover_luks_header(volume.make_executor())


def _overwrite(device: str, at: int, size: int) -> None:
    with open(device, "r+b") as file:  # noqa: PTH123
        file.seek(at)
        file.write(os.urandom(size))
        os.fsync(file.fileno())


def test_intact_header_is_not_restored(complete: LocalVolume) -> None:
    before = fetch_luks_header(local, complete.keys)
    with pytest.raises(OperatorError, match="is intact: the machine key opens keyslot 0"):
        _restore(complete)
    assert fetch_luks_header(local, complete.keys) == before


@takes_long
def test_older_backup_that_would_bring_back_removed_keys_is_not_restored(
    complete: LocalVolume, tmp_path: Path
) -> None:
    shutil.copytree(tmp_path / "records", tmp_path / "older")
    run(complete, frozenset({Purpose.VOLUME}))
    _overwrite(complete.device, 32768, 1 << 20)
    older = KeyBackupStore(tmp_path / "older", complete.custody)
    with pytest.raises(OperatorError, match="would bring back removed keys"):
        _restore(replace(complete, records=older))
    assert _restore(complete)[0] is HeaderRemedy.RESTORE


@takes_long
def test_resumed_reencryption_names_the_same_lost_keys_as_its_start(complete: LocalVolume) -> None:
    def list_lost_keys() -> list[str]:
        header = fetch_luks_header(local, complete.keys)
        return losses.list_reencryption_losses(complete.keys, header, complete.records)[:-1]

    cryptsetup(
        "luksAddKey", "--batch-mode", "--pbkdf", "pbkdf2", "--pbkdf-force-iterations", "1000",
        "--new-key-slot", "9", "--key-file", "-", "--keyfile-size", "64", "--new-keyfile-size",
        "32", complete.device, "-", key=complete.key(Purpose.VOLUME) + b"k" * 32,
    )  # fmt: skip
    planned = list_lost_keys()
    assert planned[1:] == ["remove keyslot 9, which strongbox does not manage"]
    steps = Reencryption(complete.make_executor(), offline=True).run_to_completion()
    while not fetch_luks_header(local, complete.keys).mandatory_requirements:
        next(steps)
    assert list_lost_keys() == planned
    list(steps)
    assert not opens(complete.device, b"k" * 32)


def test_header_is_not_restored_over_a_file_system(complete: LocalVolume) -> None:
    _overwrite(complete.device, 0, 1 << 20)
    subprocess.run(["mkswap", complete.device], check=True, capture_output=True)
    with pytest.raises(OperatorError, match="holds swap now"):
        _restore(complete)


def test_disk_with_another_volumes_header_is_refused_by_key_restore_erase_and_reencrypt_steps(
    complete: LocalVolume, custody: AgeCustody, tmp_path: Path
) -> None:
    stranger = LocalVolume(replace(complete.keys, host="zk2"), custody, complete.records)
    header = fetch_luks_header(local, complete.keys)
    for attempt in (
        lambda: run(stranger),
        lambda: _restore(stranger),
        lambda: crypto_erase.crypto_erase_volume(stranger.make_executor()),
        lambda: list(Reencryption(stranger.make_executor(), offline=True).run_to_completion()),
    ):
        with pytest.raises(OperatorError, match="it is another disk"):
            attempt()
    assert fetch_luks_header(local, complete.keys) == header


def test_erased_volume_opens_with_no_key_and_no_backup_is_left(complete: LocalVolume) -> None:
    keys = [complete.key(purpose) for purpose in Purpose]
    header = fetch_luks_header(local, complete.keys)
    assert (
        crypto_erase.find_volume_to_erase(complete.keys.uuid, {complete.keys: header})
        == complete.keys
    )
    crypto_erase.crypto_erase_volume(complete.make_executor())
    assert not any(opens(complete.device, key) for key in keys)
    with open(complete.device, "rb") as file:  # noqa: PTH123
        assert not any(file.read(16 << 20))
    assert crypto_erase.is_volume_erased(
        complete.keys, fetch_luks_header(local, complete.keys), complete.records
    )
    context = complete.keys.make_encryption_context("header")
    assert not complete.records.list_header_backups(context) + complete.records.list_recovery_keys(
        context
    )


def _whole_disk(device: str) -> str:
    with open(device, "rb") as file:  # noqa: PTH123
        return hashlib.file_digest(file, "sha256").hexdigest()


@pytest.fixture
def partitioned(complete: LocalVolume) -> LocalVolume:
    """A volume whose disk has been reused, and now has a GPT."""
    _overwrite(complete.device, 0, 1 << 20)
    subprocess.run(["sfdisk", "--quiet", complete.device], input=b"label: gpt\n2048\n", check=True)
    return complete


def assert_left_alone(volume: LocalVolume, message: str) -> None:
    """Assert that both the planning code and the host's own checks refuse to touch the disk."""
    before, header = _whole_disk(volume.device), fetch_luks_header(local, volume.keys)
    for attempt in (
        lambda: crypto_erase.crypto_erase_volume(volume.make_executor()),
        lambda: _restore(volume),
    ):
        with pytest.raises((OperatorError, ScriptError), match=message):
            attempt()
    for step, *rest in (
        (luks_keyslots.erase_luks_header, header.serial),
        (luks_keyslots.repair_header, volume.keys.uuid),
        (luks_keyslots.restore_header, volume.keys.uuid, "0" * 64, b""),
    ):
        error = error_of(host_call(step, volume.device, header.digest, *rest))
        assert error.kind == "DiskBusyError", error
        assert "nothing was changed" in error.reason
    assert _whole_disk(volume.device) == before


def test_partitioned_disk_is_neither_erased_nor_restored(partitioned: LocalVolume) -> None:
    assert_left_alone(partitioned, "holds a partition table")


def test_disk_with_only_a_backup_gpt_is_neither_erased_nor_restored(
    partitioned: LocalVolume,
) -> None:
    _overwrite(partitioned.device, 0, 1 << 20)
    assert_left_alone(partitioned, "gpt|partition table")


def test_disk_with_a_mounted_file_system_is_neither_erased_nor_restored(
    complete: LocalVolume, tmp_path: Path
) -> None:
    mount = tmp_path / "mount"
    mount.mkdir()
    subprocess.run(["mkfs.ext4", "-qF", complete.device], check=True)
    # Mount it read-only, or the file system's own writes would change the disk's digest.
    subprocess.run(["mount", "-o", "ro,noload", complete.device, mount], check=True)
    try:
        assert_left_alone(complete, "holds ext4")
    finally:
        subprocess.run(["umount", complete.device], check=True)


def test_disk_opened_exclusively_by_another_process_is_not_erased(complete: LocalVolume) -> None:
    claim = os.open(complete.device, os.O_RDWR | os.O_EXCL)
    try:
        assert_left_alone(complete, "another process has it open|is intact")
    finally:
        os.close(claim)


def test_disk_without_a_header_must_be_confirmed_by_serial_instead_of_uuid(
    complete: LocalVolume,
) -> None:
    _overwrite(complete.device, 0, 4096)
    header = fetch_luks_header(local, complete.keys)
    with pytest.raises(OperatorError, match="erased disk by its serial"):
        crypto_erase.find_volume_to_erase(complete.keys.uuid, {complete.keys: header})
    assert (
        crypto_erase.find_volume_to_erase(header.serial, {complete.keys: header}) == complete.keys
    )


def test_volume_with_a_damaged_header_can_be_erased(complete: LocalVolume) -> None:
    _overwrite(complete.device, 0, 8192)
    crypto_erase.crypto_erase_volume(complete.make_executor())
    assert crypto_erase.is_volume_erased(
        complete.keys, fetch_luks_header(local, complete.keys), complete.records
    )


@takes_long
def test_reencryption_replaces_the_volume_key_and_keeps_both_keyslot_keys(
    complete: LocalVolume, custody: AgeCustody
) -> None:
    with open(complete.device, "r+b") as file:  # noqa: PTH123
        file.seek(17 << 20)
        file.write(b"plain" * 1000)
    before = metadata(complete.device)["digests"]
    keys = [complete.key(purpose) for purpose in Purpose]
    reencryption = Reencryption(complete.make_executor(), offline=True)
    done = list(reencryption.run_to_completion())
    assert len(done) > 3
    assert metadata(complete.device)["digests"] != before
    assert [complete.key(purpose) for purpose in Purpose] == keys
    assert_complete(complete)


@takes_long
def test_killed_reencryption_is_resumed(complete: LocalVolume, custody: AgeCustody) -> None:
    for chance in range(12):
        runner = _killed_before(
            chance, frozenset({"begin_reencryption", "resume_reencryption", "read_header_backup"})
        )
        again = Reencryption(complete.make_executor(runner), offline=True)
        try:
            list(again.run_to_completion())
            break
        except Killed:
            token = fetch_luks_header(local, complete.keys).keyslots_and_tokens.machine_key_token
            assert token and opens(
                complete.device, complete.make_executor().unwrap_token_key(token)
            )
    assert chance > 2
    assert_complete(complete)


@takes_long
def test_reencryption_that_finished_before_its_run_was_killed_is_not_repeated(
    complete: LocalVolume,
) -> None:
    lost = _killed_before(0, frozenset({"write_token", "remove_token"}))
    with pytest.raises(Killed):
        list(Reencryption(complete.make_executor(lost), offline=True).run_to_completion())

    def volume_keys() -> list[str]:
        return [item["digest"] for item in metadata(complete.device)["digests"].values()]

    before = volume_keys()
    assert (
        list(Reencryption(complete.make_executor(), offline=True).run_to_completion())[-1] == FINISH
    )
    assert volume_keys() == before
    assert_complete(complete)


def test_keys_are_not_changed_and_no_older_header_restored_while_reencrypting(
    complete: LocalVolume, custody: AgeCustody
) -> None:
    again = Reencryption(complete.make_executor(), offline=True)
    steps = again.run_to_completion()
    next(steps)
    next(steps)
    with pytest.raises(OperatorError, match="a re-encryption is unfinished"):
        run(complete, BOTH)
    _overwrite(complete.device, 0, 1 << 20)
    with pytest.raises(OperatorError, match="lost in the middle of a re-encryption"):
        _restore(complete)


def test_device_that_vanished_is_refused(complete: LocalVolume, custody: AgeCustody) -> None:
    gone = LocalVolume(replace(complete.keys, device="/dev/loop999"), custody, complete.records)
    with pytest.raises(OperatorError, match="/dev/loop999 does not exist"):
        run(gone)


@takes_long
def test_no_key_appears_in_command_arguments(complete: LocalVolume) -> None:
    calls = []

    def watching(call):
        calls.append(call)
        return local(call)

    run(complete, BOTH, watching)
    keys = [item for call in calls for item in call.arguments if isinstance(item, bytes)]
    assert len(keys) > 5
    shown = "".join(f"{CallCommand(call).get_raw_value()} {call!r}" for call in calls)
    for key in keys:
        for text in (base64.b64encode(key).decode(), key.hex(), repr(key)[2:-1]):
            assert text not in shown


def test_erase_is_refused_if_the_confirmed_serial_is_not_that_of_the_disk(complete):
    before = _whole_disk(complete.device)
    with pytest.raises(OperatorError, match="'former-serial' is not the disk of a declared"):
        crypto_erase.crypto_erase_volume(complete.make_executor(), "former-serial")
    assert _whole_disk(complete.device) == before
    crypto_erase.crypto_erase_volume(complete.make_executor(), complete.keys.uuid)
    assert _whole_disk(complete.device) != before


def test_lost_connection_does_not_cause_an_intact_header_to_be_restored(complete):
    def runner(call):
        if call.function is luks_keyslots.verify_key:
            raise HostCallError("the host is no longer reachable")
        assert call.function is not luks_keyslots.restore_header
        return local(call)

    with pytest.raises(OperatorError, match="no longer reachable"):
        header_restore.recover_luks_header(complete.make_executor(runner))


@takes_long
def test_reencryption_timeout_is_long_enough_for_a_64_tib_disk(complete):
    def runner(call):
        if call.function is luks_keyslots.resume_reencryption:
            assert call.limit_s == REENCRYPTION_LIMIT_S > (64 << 40) / (10 << 20)
            local(call)
            raise Killed
        return local(call)

    with pytest.raises(Killed):
        list(Reencryption(complete.make_executor(runner), offline=True).run_to_completion())
