import base64
import json
import os
from dataclasses import replace

import pyrage
import pytest
from hypothesis import given
from hypothesis import strategies as st
from pyrage import x25519

from strongbox.custody import age_identity
from strongbox.custody.age import AgeCustody
from strongbox.custody.protocol import CustodyError, WrappedKey
from strongbox.operator_io.secret_source import SecretSource
from tests.support.execution.thorough import examples
from tests.support.key_services.custody import CONTEXT, local
from tests.support.pki.tls import canary


@pytest.fixture(scope="module")
def custody(tmp_path_factory):
    return local(tmp_path_factory.mktemp("age"))


def test_each_operator_can_unwrap_alone(tmp_path):
    names = [age_identity.create_age_identity(tmp_path / name) for name in ("anna", "ben")]
    both = AgeCustody(names, SecretSource())
    key, wrapped = both.new_key(CONTEXT)
    for name in ("anna", "ben"):
        alone = AgeCustody(names[::-1], SecretSource(file=str(tmp_path / name)))
        assert alone.unwrap(wrapped, CONTEXT) == key
        assert alone.is_current(wrapped)


def test_rotation_rewraps_for_the_current_recipients(tmp_path):
    old, new = local(tmp_path, "old"), local(tmp_path, "new")
    both = AgeCustody(
        (age_identity.create_age_identity(tmp_path / "third"),),
        SecretSource(file=str(tmp_path / "old.age")),
    )
    key, wrapped = old.new_key(CONTEXT)
    assert not both.is_current(wrapped)
    rotated = both.rotate(wrapped, CONTEXT)
    assert both.is_current(rotated)
    third = AgeCustody((), SecretSource(file=str(tmp_path / "third")))
    assert third.unwrap(rotated, CONTEXT) == key
    for no_longer in (old, new):
        with pytest.raises(CustodyError):
            no_longer.unwrap(rotated, CONTEXT)


def test_unwrap_error_names_the_identity_that_is_not_a_recipient(tmp_path):
    ours, theirs = local(tmp_path, "ours"), local(tmp_path, "theirs")
    stranger = AgeCustody(ours._recipients, SecretSource(file=str(tmp_path / "theirs.age")))
    _, wrapped = ours.new_key(CONTEXT)
    with pytest.raises(CustodyError, match="is not in custody_recipients") as error:
        stranger.unwrap(wrapped, CONTEXT)
    assert theirs._recipients[0] in str(error.value)


def test_unwrapping_an_older_key_as_a_new_recipient_fails_and_suggests_rewrap(tmp_path):
    old, new = local(tmp_path, "old"), local(tmp_path, "new")
    _, wrapped = old.new_key(CONTEXT)
    both = AgeCustody(
        old._recipients + new._recipients, SecretSource(file=str(tmp_path / "new.age"))
    )
    with pytest.raises(CustodyError, match=r"wrapped before .*`strongbox custody rewrap -i INV"):
        both.unwrap(wrapped, CONTEXT)


@examples(40)
@given(position=st.integers(min_value=0), bit=st.integers(0, 7), cut=st.booleans())
def test_damaged_ciphertext_is_refused_in_one_line(custody, position, bit, cut):
    _, wrapped = custody.new_key(CONTEXT)
    data = bytearray(base64.b64decode(wrapped.ciphertext))
    position %= len(data)
    if cut:
        del data[position:]
    else:
        data[position] ^= 1 << bit
    changed = replace(wrapped, ciphertext=base64.b64encode(bytes(data)).decode())
    with pytest.raises(CustodyError, match="is damaged: restore") as error:
        custody.unwrap(changed, CONTEXT)
    assert "\n" not in str(error.value)


@pytest.mark.parametrize("content", [b"{}", b"[]", b"\xff", b'{"context": {}, "key": "AAAA"}'])
def test_age_payload_from_another_tool_is_refused(custody, content):
    sealed = pyrage.encrypt(content, [x25519.Recipient.from_str(custody._recipients[0])])
    wrapped = WrappedKey("age", custody.recipients_digest, base64.b64encode(sealed).decode())
    with pytest.raises(CustodyError, match="was not created by strongbox"):
        custody.unwrap(wrapped, CONTEXT)


@pytest.mark.parametrize("size", [0, 15, 513])
def test_unwrapped_key_of_invalid_length_is_refused(custody, size):
    content = {"context": CONTEXT.as_dict(), "key": base64.b64encode(b"k" * size).decode()}
    recipient = x25519.Recipient.from_str(custody._recipients[0])
    sealed = base64.b64encode(pyrage.encrypt(json.dumps(content).encode(), [recipient])).decode()
    with pytest.raises(CustodyError, match="16 to 512"):
        custody.unwrap(WrappedKey("age", custody.recipients_digest, sealed), CONTEXT)


def test_wrapping_without_recipients_is_refused():
    with pytest.raises(CustodyError, match="custody_recipients is empty"):
        AgeCustody((), SecretSource()).new_key(CONTEXT)


def test_recipient_with_a_bad_checksum_is_refused():
    recipient = str(x25519.Identity.generate().to_public())
    wrong = recipient[:-1] + ("q" if recipient[-1] != "q" else "p")
    with pytest.raises(CustodyError, match="wrong checksum"):
        AgeCustody((wrong,), SecretSource()).new_key(CONTEXT)


def test_identity_is_read_once_and_only_to_unwrap(tmp_path):
    path, count = tmp_path / "id", tmp_path / "count"
    recipient = age_identity.create_age_identity(path)
    command = ("sh", "-c", f"echo x >>{count}; cat {path}")
    custody = AgeCustody((recipient,), SecretSource(command=command))
    key, wrapped = custody.new_key(CONTEXT)
    custody.is_current(wrapped)
    custody.describe()
    assert not count.exists()
    assert custody.unwrap(wrapped, CONTEXT) == custody.unwrap(wrapped, CONTEXT) == key
    assert count.read_text() == "x\n"


def test_failed_identity_command_is_not_run_again(tmp_path):
    count = tmp_path / "count"
    source = SecretSource(command=("sh", "-c", f"echo x >>{count}; exit 3"))
    custody = AgeCustody((age_identity.create_age_identity(tmp_path / "id"),), source)
    _, wrapped = custody.new_key(CONTEXT)
    for _ in range(2):
        with pytest.raises(CustodyError, match="command 'sh' failed with exit code 3"):
            custody.unwrap(wrapped, CONTEXT)
    assert count.read_text() == "x\n"


def test_unwrap_without_a_configured_identity_names_the_settings(tmp_path):
    custody = AgeCustody((age_identity.create_age_identity(tmp_path / "id"),), SecretSource())
    _, wrapped = custody.new_key(CONTEXT)
    with pytest.raises(CustodyError, match="set custody_identity_file or custody_identity_command"):
        custody.unwrap(wrapped, CONTEXT)


@pytest.mark.parametrize("mode", [0o640, 0o604, 0o620])
def test_identity_file_readable_by_others_is_refused(tmp_path, mode):
    path = tmp_path / "an id"
    age_identity.create_age_identity(path)
    path.chmod(mode)
    with pytest.raises(CustodyError, match=f"can be read by others.*chmod 600 '{path}'"):
        age_identity.load_age_identities(SecretSource(file=str(path)))


@pytest.mark.skipif(os.geteuid() != 0, reason="only root can give a file away")
def test_identity_file_owned_by_another_user_is_refused(tmp_path):
    path = tmp_path / "id"
    age_identity.create_age_identity(path)
    os.chown(path, 12345, -1)
    with pytest.raises(CustodyError, match=f"user with id 12345.*chown 0 {path}"):
        age_identity.load_age_identities(SecretSource(file=str(path)))


def test_missing_or_non_regular_identity_file_is_refused(tmp_path):
    os.mkfifo(tmp_path / "pipe", 0o600)
    for path in (tmp_path / "pipe", tmp_path):
        with pytest.raises(CustodyError, match="is not a regular file"):
            age_identity.load_age_identities(SecretSource(file=str(path)))
    with pytest.raises(CustodyError, match="No such file"):
        age_identity.load_age_identities(SecretSource(file=str(tmp_path / "absent")))


@pytest.mark.parametrize(
    ("content", "reason"),
    [
        ("AGE-SECRET-KEY-PQ-1XYZ\n", "post-quantum, which is not supported: create another"),
        ("", "is empty"),
        ("# only a comment\n", "is empty"),
        ("{canary}", "is not valid: it must contain only AGE-SECRET-KEY-1"),
        ("AGE-SECRET-KEY-1" + "Q" * 58, "its checksum is wrong"),
        ("{canary}" + "x" * 20000, "longer than 16384 bytes"),
    ],
)
def test_invalid_identity_file_is_refused_without_showing_its_content(tmp_path, content, reason):
    secret, path = canary(), tmp_path / "id"
    path.write_text(content.replace("{canary}", secret))
    path.chmod(0o600)
    with pytest.raises(CustodyError, match=reason) as error:
        age_identity.load_age_identities(SecretSource(file=str(path)))
    assert secret not in str(error.value)
    assert error.value.__cause__ is None


@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16"])
def test_identity_file_with_bom_crlf_or_utf_16_is_read(tmp_path, encoding):
    path = tmp_path / "identity"
    recipient = age_identity.create_age_identity(path)
    path.write_bytes(path.read_text().replace("\n", " \r\n").encode(encoding))
    assert age_identity.load_age_identities(SecretSource(str(path))).recipients == (recipient,)


def test_several_identities_are_all_tried(tmp_path):
    custody = local(tmp_path)
    key, wrapped = custody.new_key(CONTEXT)
    other = tmp_path / "other"
    age_identity.create_age_identity(other)
    other.write_text(other.read_text() + "\n" + (tmp_path / "operator.age").read_text())
    both = AgeCustody(custody._recipients, SecretSource(file=str(other)))
    assert both.unwrap(wrapped, CONTEXT) == key


def test_repr_never_shows_the_private_identity(tmp_path):
    custody = local(tmp_path)
    _, wrapped = custody.new_key(CONTEXT)
    custody.unwrap(wrapped, CONTEXT)
    secret = (tmp_path / "operator.age").read_text().splitlines()[-1]
    assert secret.startswith("AGE-SECRET-KEY-1")
    source = SecretSource(command=("pass", secret))
    shown = f"{custody!r} {custody._identities!r} {source!r} {source}"
    assert secret not in shown
    assert custody._recipients[0] in shown


def test_an_identity_is_never_overwritten(tmp_path):
    path = tmp_path / "id"
    age_identity.create_age_identity(path)
    before = path.read_bytes()
    assert path.stat().st_mode & 0o777 == 0o600
    with pytest.raises(CustodyError, match="never overwritten"):
        age_identity.create_age_identity(path)
    assert path.read_bytes() == before
    with pytest.raises(CustodyError, match="Not a directory"):
        age_identity.create_age_identity(path / "id")


def test_identity_folder_is_created_with_mode_0700(tmp_path):
    path = tmp_path / ".config" / "strongbox.age"
    age_identity.create_age_identity(path)
    assert path.parent.stat().st_mode & 0o777 == 0o700
