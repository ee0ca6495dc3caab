import base64
import json
import os
import secrets
import shutil
import subprocess
import sys
from dataclasses import replace
from pathlib import Path

import pytest
from hypothesis import given
from hypothesis import strategies as st

from strongbox.custody import age_identity, key_backup_file, recovery_key_format
from strongbox.custody.age import AgeCustody
from strongbox.custody.key_backups import KeyBackupError, KeyBackupStore
from strongbox.custody.protocol import CustodyError
from strongbox.operator_io import atomic_write
from strongbox.operator_io.secret_source import SecretSource
from tests.support.execution.speed import HANGS_S
from tests.support.execution.thorough import examples
from tests.support.key_services.custody import CONTEXT, UUID, local

RECOVERY_CONTEXT = replace(CONTEXT, purpose="recovery")
HEADER = b"LUKS\xba\xbe" + secrets.token_bytes(3000) + bytes(1024 * 1024)


@pytest.fixture(scope="module")
def custody(tmp_path_factory):
    return local(tmp_path_factory.mktemp("age"))


@pytest.fixture
def folder(tmp_path):
    return tmp_path / "custody"


@pytest.fixture
def records(folder, custody):
    return KeyBackupStore(folder, custody)


@pytest.fixture(scope="module")
def no_disk():
    """Disk syncs would take most of the time of a test with many examples."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(atomic_write.os, "fsync", lambda _: None)
        yield


def place(folder, name):
    return folder / "kafka1.test" / "main" / name


def test_recovery_keys_are_listed_newest_first(records, custody, folder):
    made = {epoch: recovery_key_format.generate_recovery_key().passphrase for epoch in (1, 2, 10)}
    for epoch, key in made.items():
        records.save_recovery_key(CONTEXT, UUID, epoch, key)
    found = records.list_recovery_keys(CONTEXT)
    assert [(item.epoch, item.uuid) for item in found] == [(10, UUID), (2, UUID), (1, UUID)]
    for item in found:
        assert custody.unwrap(item.wrapped, RECOVERY_CONTEXT) == made[item.epoch]
    assert place(folder, "recovery-10.json").is_file()


def test_header_backups_are_listed_newest_first_and_decrypt(records, folder):
    for epoch in (1, 2):
        records.save_header_backup(CONTEXT, UUID, epoch, HEADER + bytes([epoch]))
    newest, oldest = records.list_header_backups(CONTEXT)
    assert (newest.epoch, newest.path) == (2, place(folder, "header-2.sealed"))
    assert records.decrypt_header(CONTEXT, newest.path) == HEADER + b"\2"
    assert records.decrypt_header(CONTEXT, oldest.path) == HEADER + b"\1"
    assert newest.path.stat().st_size < 10_000


def test_listing_and_deleting_work_on_an_empty_store(records):
    assert records.list_recovery_keys(CONTEXT) == records.list_header_backups(CONTEXT) == []
    records.delete_volume_backups(CONTEXT)
    records.delete_before_epoch(CONTEXT, 5)
    assert records.list_backed_up_volumes("payments") == []


@examples(40)
@given(epochs=st.lists(st.integers(1, 6), min_size=1, max_size=8), sealed=st.booleans())
def test_saving_an_older_epoch_is_refused(custody, tmp_path_factory, no_disk, epochs, sealed):
    folder = tmp_path_factory.mktemp("records")
    records = KeyBackupStore(folder, custody)
    newest = 0
    for epoch in epochs:
        put = (
            (lambda: records.save_header_backup(CONTEXT, UUID, epoch, b"header"))  # noqa: B023
            if sealed
            else (lambda: records.save_recovery_key(CONTEXT, UUID, epoch, b"k" * 32))  # noqa: B023
        )
        if epoch < newest:
            with pytest.raises(KeyBackupError, match=f"epoch {epoch} .* is older than"):
                put()
        else:
            put()
            newest = epoch
        kept = (
            records.list_header_backups(CONTEXT) if sealed else records.list_recovery_keys(CONTEXT)
        )
        assert kept[0].epoch == newest
    shutil.rmtree(folder)


def test_saving_the_same_epoch_replaces_the_backup(records, custody):
    for key in (b"a" * 32, b"b" * 32):
        records.save_recovery_key(CONTEXT, UUID, 3, key)
    (only,) = records.list_recovery_keys(CONTEXT)
    assert custody.unwrap(only.wrapped, RECOVERY_CONTEXT) == b"b" * 32


def test_delete_before_epoch_always_keeps_the_newest_backup(records):
    records.save_recovery_key(CONTEXT, UUID, 1, b"k" * 32)
    for epoch in (1, 2, 3):
        records.save_header_backup(CONTEXT, UUID, epoch, HEADER)
    records.delete_before_epoch(CONTEXT, 3)
    assert [item.epoch for item in records.list_header_backups(CONTEXT)] == [3]
    assert [item.epoch for item in records.list_recovery_keys(CONTEXT)] == [1], "the only one stays"
    records.delete_before_epoch(CONTEXT, 4)
    assert [item.epoch for item in records.list_header_backups(CONTEXT)] == [3]


def test_deleting_a_volumes_backups_removes_only_its_folder(records, folder):
    other = replace(CONTEXT, volume="data1")
    for context in (CONTEXT, other):
        records.save_recovery_key(context, UUID, 1, b"k" * 32)
        records.save_header_backup(context, UUID, 1, HEADER)
    place(folder, ".recovery-2.json.1234").write_text("half written")
    records.delete_volume_backups(CONTEXT)
    assert not place(folder, "").exists()
    assert len(records.list_header_backups(other)) == 1


def test_files_are_private(records, folder):
    old = os.umask(0)
    try:
        records.save_recovery_key(CONTEXT, UUID, 1, b"k" * 32)
        records.save_header_backup(CONTEXT, UUID, 1, HEADER)
    finally:
        os.umask(old)
    for path in [folder, *folder.rglob("*")]:
        assert path.stat().st_mode & 0o777 == (0o700 if path.is_dir() else 0o600), path


def test_backup_files_contain_no_plaintext_key_material(records, custody, folder):
    key, header = recovery_key_format.generate_recovery_key(), HEADER
    records.save_recovery_key(CONTEXT, UUID, 1, key.passphrase)
    records.save_header_backup(CONTEXT, UUID, 1, header)
    custody.unwrap(records.list_recovery_keys(CONTEXT)[0].wrapped, RECOVERY_CONTEXT)
    secret = Path(custody._source.file).read_text().splitlines()[-1]
    head, _ = key_backup_file.read_key_backup(place(folder, "header-1.sealed"))
    data_key = custody.unwrap(head.wrapped, head.context)
    content = b"".join(path.read_bytes() for path in folder.rglob("*") if path.is_file())
    assert b"strongbox:cluster" in content
    for canary in (key.passphrase, secret.encode(), data_key, data_key[:32], header[6:40]):
        for form in (canary, base64.b64encode(canary), canary.hex().encode()):
            assert form not in content


@pytest.mark.parametrize("name", ["recovery-1.json", "header-1.sealed"])
@pytest.mark.parametrize(
    "damage",
    [
        lambda data: b"",
        lambda data: data[:200],
        lambda data: b"\xff" + data[1:],
        lambda data: b"[]\n",
        lambda data: b"[" * 100_000 + b"\n",
        lambda data: data.replace(b'"epoch": 1', b'"epoch": 2'),
        lambda data: data.replace(b'"epoch": 1', b'"epoch": true'),
        lambda data: data.replace(b'"format": 1', b'"format": 2'),
        lambda data: data.replace(UUID.encode(), b"../../../etc"),
        lambda data: data.replace(b'"ciphertext": "', b'"ciphertext": "*'),
        lambda data: data.replace(b"strongbox:volume", b"volume"),
    ],
)
def test_damaged_backup_is_refused_with_advice_to_restore_it(records, folder, name, damage):
    records.save_recovery_key(CONTEXT, UUID, 1, b"k" * 32)
    records.save_header_backup(CONTEXT, UUID, 1, HEADER)
    path = place(folder, name)
    path.write_bytes(damage(path.read_bytes()))
    with pytest.raises(
        KeyBackupError, match=f"{path} is damaged .*restore it from version control"
    ):
        records.list_recovery_keys(CONTEXT) if "recovery" in name else records.list_header_backups(
            CONTEXT
        )


@examples(60)
@given(position=st.integers(min_value=0), bit=st.integers(0, 7), cut=st.booleans())
def test_bit_flip_in_a_header_backup_never_yields_a_different_header(
    custody, tmp_path_factory, no_disk, position, bit, cut
):
    folder = tmp_path_factory.mktemp("records")
    records = KeyBackupStore(folder, custody)
    path = records.save_header_backup(CONTEXT, UUID, 1, b"LUKS" * 20).path
    original, _ = key_backup_file.read_key_backup(path)
    data = bytearray(path.read_bytes())
    position %= len(data)
    if cut:
        del data[position:]
    else:
        data[position] ^= 1 << bit
    path.write_bytes(bytes(data))
    try:
        assert records.decrypt_header(CONTEXT, path) == b"LUKS" * 20
    except (KeyBackupError, CustodyError) as error:
        assert "\n" not in str(error)
    else:
        # Only the wrapping key's ID (which decides nothing) and the base64 spelling of the
        # ciphertext are not authenticated.
        head, _ = key_backup_file.read_key_backup(path)
        assert replace(head, wrapped=original.wrapped) == original
        assert head.wrapped != original.wrapped
    shutil.rmtree(folder)


def test_foreign_file_in_the_backup_folder_is_refused(records, folder):
    records.save_recovery_key(CONTEXT, UUID, 1, b"k" * 32)
    place(folder, "notes.txt").write_text("mine")
    with pytest.raises(
        KeyBackupError, match=r"notes\.txt is damaged or was not written by strongbox"
    ):
        records.list_recovery_keys(CONTEXT)
    with pytest.raises(KeyBackupError, match=r"notes\.txt"):
        records.save_header_backup(CONTEXT, UUID, 1, HEADER)


def test_symlinked_backup_is_refused(records, folder, tmp_path):
    records.save_recovery_key(CONTEXT, UUID, 1, b"k" * 32)
    path = place(folder, "recovery-1.json")
    path.rename(tmp_path / "elsewhere")
    path.symlink_to(tmp_path / "elsewhere")
    with pytest.raises(KeyBackupError, match=f"key backup {path}"):
        records.list_recovery_keys(CONTEXT)


def test_backup_that_belongs_to_another_volume_is_refused(records, folder):
    other = replace(CONTEXT, host="kafka2.test")
    records.save_recovery_key(CONTEXT, UUID, 1, b"k" * 32)
    path = records.save_header_backup(CONTEXT, UUID, 1, HEADER).path
    shutil.copytree(folder / "kafka1.test", folder / "kafka2.test")
    for ask in (records.list_recovery_keys, records.list_header_backups):
        with pytest.raises(
            KeyBackupError, match=r"belongs to the .* on kafka1\.test .*, not to the"
        ):
            ask(other)
    with pytest.raises(KeyBackupError, match="not to the header key"):
        records.decrypt_header(other, path)
    with pytest.raises(KeyBackupError, match="move it to"):
        records.list_backed_up_volumes("payments")


def test_backups_of_other_clusters_are_not_listed(records):
    other = replace(CONTEXT, cluster="orders", host="kafka9.test")
    for context in (CONTEXT, other):
        records.save_recovery_key(context, UUID, 1, b"k" * 32)
    assert records.list_backed_up_volumes("payments") == [replace(CONTEXT, purpose="")]


@pytest.mark.parametrize("host", ["..", ".", "", "a/b", "/etc"])
def test_host_name_with_path_traversal_is_refused(records, host):
    with pytest.raises(KeyBackupError, match="is not a valid name"):
        records.save_recovery_key(replace(CONTEXT, host=host), UUID, 1, b"k" * 32)


@pytest.mark.parametrize(("uuid", "epoch"), [("nonsense", 1), (UUID, 0), (UUID, -1), ("", 1)])
def test_invalid_uuid_or_epoch_is_refused(records, folder, uuid, epoch):
    with pytest.raises(KeyBackupError, match=r"epochs count from 1|not the UUID"):
        records.save_recovery_key(CONTEXT, uuid, epoch, b"k" * 32)
    assert not folder.exists()


def test_empty_or_oversized_header_is_refused(records):
    for header in (b"", bytes(key_backup_file.LONGEST_HEADER + 1)):
        with pytest.raises(KeyBackupError, match="not be empty or larger than 64 MiB"):
            records.save_header_backup(CONTEXT, UUID, 1, header)


def test_failure_to_create_the_backup_folder_is_reported(custody, tmp_path):
    (tmp_path / "custody").write_text("a file")
    with pytest.raises(KeyBackupError, match=r"Not a directory|File exists"):
        KeyBackupStore(tmp_path / "custody", custody).save_recovery_key(CONTEXT, UUID, 1, b"k" * 32)


def test_failed_write_keeps_the_previous_backup(records, custody, folder, monkeypatch):
    records.save_recovery_key(CONTEXT, UUID, 1, b"a" * 32)

    def full(descriptor):
        raise OSError(28, "No space left on device")

    monkeypatch.setattr(atomic_write.os, "fsync", full)
    with pytest.raises(KeyBackupError, match=r"recovery-1\.json: No space left on device"):
        records.save_recovery_key(CONTEXT, UUID, 1, b"b" * 32)
    monkeypatch.undo()
    assert [path.name for path in place(folder, "").iterdir()] == ["recovery-1.json"]
    (only,) = records.list_recovery_keys(CONTEXT)
    assert custody.unwrap(only.wrapped, RECOVERY_CONTEXT) == b"a" * 32


def test_rewrap_targets_the_current_recipients_and_resumes_after_a_kill(
    records, custody, folder, tmp_path
):
    for epoch in (1, 2):
        records.save_recovery_key(CONTEXT, UUID, epoch, b"k" * 32)
        records.save_header_backup(CONTEXT, UUID, epoch, HEADER)
    newcomer = age_identity.create_age_identity(tmp_path / "new.age")
    both = AgeCustody((*custody._recipients, newcomer), custody._source)

    class Killed(BaseException):
        pass

    class DiesAfterTwo(AgeCustody):
        left = 2

        def rotate(self, *arguments):
            if not self.left:
                raise Killed
            self.left -= 1
            return super().rotate(*arguments)

    assert not KeyBackupStore(folder, both).is_current(CONTEXT)
    with pytest.raises(Killed):
        KeyBackupStore(folder, DiesAfterTwo(both._recipients, custody._source)).rewrap(CONTEXT)
    assert KeyBackupStore(folder, both).rewrap(CONTEXT) == 2
    assert KeyBackupStore(folder, both).rewrap(CONTEXT) == 0
    assert KeyBackupStore(folder, both).is_current(CONTEXT)
    alone = AgeCustody(both._recipients, SecretSource(file=str(tmp_path / "new.age")))
    opened = KeyBackupStore(folder, alone)
    for header in opened.list_header_backups(CONTEXT):
        assert opened.decrypt_header(CONTEXT, header.path) == HEADER
    for item in opened.list_recovery_keys(CONTEXT):
        assert alone.unwrap(item.wrapped, RECOVERY_CONTEXT) == b"k" * 32


def test_rewrap_keeps_the_old_backup_if_the_new_one_fails_verification(
    records, custody, folder, tmp_path
):
    records.save_recovery_key(CONTEXT, UUID, 1, b"k" * 32)
    (before,) = records.list_recovery_keys(CONTEXT)

    class Forgetful(AgeCustody):
        def rotate(self, *arguments):
            return self.wrap(b"x" * 32, arguments[1])

    both = (*custody._recipients, age_identity.create_age_identity(tmp_path / "new.age"))
    with pytest.raises(
        CustodyError, match=r"different key, so .*recovery-1\.json was left unchanged"
    ):
        KeyBackupStore(folder, Forgetful(both, custody._source)).rewrap(CONTEXT)
    assert records.list_recovery_keys(CONTEXT) == [before]


def test_rewrap_removes_a_former_recipient_even_if_the_recipients_digest_was_edited(
    custody, folder, tmp_path
):
    leaver = age_identity.create_age_identity(tmp_path / "leaver.age")
    both = AgeCustody((*custody._recipients, leaver), custody._source)
    path = KeyBackupStore(folder, both).save_recovery_key(CONTEXT, UUID, 1, b"k" * 32).path
    path.write_text(path.read_text().replace(both.recipients_digest, custody.recipients_digest))
    records = KeyBackupStore(folder, custody)
    assert (records.rewrap(CONTEXT), records.rewrap(CONTEXT)) == (1, 0)
    (after,) = records.list_recovery_keys(CONTEXT)
    assert custody.unwrap(after.wrapped, RECOVERY_CONTEXT) == b"k" * 32
    removed = AgeCustody((leaver,), SecretSource(file=str(tmp_path / "leaver.age")))
    with pytest.raises(CustodyError):
        removed.unwrap(after.wrapped, RECOVERY_CONTEXT)


def test_rewrap_works_for_recipients_that_exclude_the_current_operator(
    records, custody, folder, tmp_path
):
    records.save_recovery_key(CONTEXT, UUID, 1, b"k" * 32)
    others = (age_identity.create_age_identity(tmp_path / "new.age"),)
    assert KeyBackupStore(folder, AgeCustody(others, custody._source)).rewrap(CONTEXT) == 1
    (after,) = records.list_recovery_keys(CONTEXT)
    heir = AgeCustody(others, SecretSource(file=str(tmp_path / "new.age")))
    assert heir.unwrap(after.wrapped, RECOVERY_CONTEXT) == b"k" * 32


def test_backup_store_works_under_gevent_monkey_patching(custody, folder):
    """pyinfra patches os.close, so a folder's descriptor stays open until gevent's loop runs. Also
    checks that local custody does not import boto3.
    """
    program = (
        "import sys\n"
        "from gevent import monkey\n"
        "monkey.patch_all()\n"
        "import gevent\n"
        "gevent.get_hub()\n"
        "from strongbox.custody.protocol import KeyContext\n"
        "from strongbox.custody.key_backups import KeyBackupStore\n"
        "from strongbox.custody.settings import CustodySettings\n"
        f"settings = CustodySettings(recipients={custody._recipients!r})\n"
        f"records = KeyBackupStore({str(folder)!r}, settings.create_key_wrapper())\n"
        "for epoch in (1, 2):\n"
        f"    records.save_recovery_key({CONTEXT!r}, {UUID!r}, epoch, b'k' * 32)\n"
        f"print(len(records.list_recovery_keys({CONTEXT!r})), 'boto3' in sys.modules)\n"
    )
    result = subprocess.run(
        [sys.executable, "-c", program],
        cwd=Path(__file__).parents[3],
        stdout=subprocess.PIPE,
        check=True,
        timeout=HANGS_S,
    )
    assert result.stdout == b"2 False\n"


def test_recovery_key_backup_is_json_with_epoch_uuid_and_context(records, folder):
    records.save_recovery_key(CONTEXT, UUID, 7, b"k" * 32)
    data = json.loads(place(folder, "recovery-7.json").read_text())
    assert (data["epoch"], data["uuid"], data["scheme"]) == (7, UUID, "age")
    assert data["context"] == RECOVERY_CONTEXT.as_dict()


def test_deleting_old_headers_keeps_the_recovery_keys(records):
    for epoch in (1, 2):
        records.save_recovery_key(CONTEXT, UUID, epoch, b"k" * 32)
        records.save_header_backup(CONTEXT, UUID, epoch, HEADER)
    records.delete_before_epoch(CONTEXT, 2, only="header")
    assert [item.epoch for item in records.list_header_backups(CONTEXT)] == [2]
    assert [item.epoch for item in records.list_recovery_keys(CONTEXT)] == [2, 1]
