import base64
import re
import subprocess
from dataclasses import replace
from pathlib import Path

import pytest

from strongbox.custody.kmip import custody as custody_module
from strongbox.custody.kmip.custody import KmipCustody
from strongbox.custody.kmip.wire import KmipKeyAttributes
from strongbox.custody.protocol import KEY_BYTES, CustodyAway, CustodyError
from strongbox.custody.settings import CustodySettings
from tests.support.key_services import kmip
from tests.support.key_services.custody import CONTEXT, kmip_settings


@pytest.fixture(scope="module")
def key(platform):
    return platform.create("volumes")


@pytest.fixture(scope="module")
def custody(platform, key):
    return user(platform, key)


@pytest.fixture(scope="module")
def wrapped(custody):
    return custody.wrap(b"k" * KEY_BYTES, CONTEXT)


def user(platform, key, *old_keys, name="kafka"):
    return KmipCustody([platform.server], key, old_keys, lambda: platform.context(name))


def declared(platform, **changes):
    changed = {f"custody_{name}": value for name, value in changes.items()}
    return CustodySettings.load(kmip_settings(platform) | changed).create_key_wrapper()


@pytest.mark.parametrize("position", [1, 16, 17, 32, 33, 48, 49, 60, 61, -1])
def test_modified_ciphertext_is_refused(custody, wrapped, position):
    """The error is the same for every part, above all for the one that the server decrypts."""
    data = bytearray(base64.b64decode(wrapped.ciphertext))
    data[position] ^= 1
    changed = replace(wrapped, ciphertext=base64.b64encode(bytes(data)).decode())
    with pytest.raises(
        CustodyError, match=r"^the wrapped key does not belong to the .*, or is dam"
    ):
        custody.unwrap(changed, CONTEXT)


@pytest.mark.parametrize("text", ["Ag" + "A" * 200, "AQ" + "A" * 90], ids=["format", "cut"])
def test_ciphertext_with_a_wrong_version_or_length_is_refused(custody, wrapped, text):
    with pytest.raises(CustodyError, match="is damaged: restore"):
        custody.unwrap(replace(wrapped, ciphertext=text), CONTEXT)


def test_wrapped_key_cannot_select_an_undeclared_kmip_key(platform, key, custody):
    other = platform.create("another")
    _, theirs = user(platform, "another").new_key(CONTEXT)
    assert theirs.key_id == f"another={other}"
    for claimed in (theirs.key_id, other, f"{key}={other}"):
        with pytest.raises(CustodyError, match=f"under KMIP key {other}, which is not custody_k"):
            custody.unwrap(replace(theirs, key_id=claimed), CONTEXT)
    with pytest.raises(CustodyError, match=f"under KMIP key {other}, which is not custody_kmip"):
        user(platform, "volumes").unwrap(replace(theirs, key_id=f"volumes={other}"), CONTEXT)


def test_key_can_be_declared_by_name_or_by_id(platform, key, custody):
    named = user(platform, "volumes")
    value, wrapped = named.new_key(CONTEXT)
    assert wrapped.key_id == f"volumes={key}"
    for either in (named, custody, user(platform, "volumes")):
        assert either.is_current(wrapped)
        assert either.unwrap(wrapped, CONTEXT) == value
    assert not user(platform, "other").is_current(wrapped)
    assert not user(platform, "volumes", key).is_current(wrapped)


@pytest.mark.parametrize("by", ["name", "id"])
def test_label_that_names_the_current_key_does_not_prevent_a_rewrap(platform, key, by):
    former = platform.create(f"former-{by}")
    value, wrapped = user(platform, former).new_key(CONTEXT)
    declared_key = "volumes" if by == "name" else key
    relabelled = replace(wrapped, key_id=f"{declared_key}={former}")
    custody = user(platform, declared_key, f"former-{by}")
    assert custody.needs_rewrap(relabelled, CONTEXT)
    rewrapped = custody.rotate(relabelled, CONTEXT)
    assert not custody.needs_rewrap(rewrapped, CONTEXT)
    assert user(platform, key).unwrap(rewrapped, CONTEXT) == value


def test_ambiguous_key_name_is_refused(platform):
    one, two = platform.create("twice"), platform.create("twice")
    with pytest.raises(CustodyError, match=rf"several KMIP keys are named twice: .*{one}, {two}"):
        user(platform, "twice").new_key(CONTEXT)
    assert user(platform, one).new_key(CONTEXT)[1].key_id == one
    platform.create(two)
    with pytest.raises(CustodyError, match=f"several KMIP keys are named {two}"):
        user(platform, two).new_key(CONTEXT)


def test_inactive_key_is_refused_for_wrapping(platform):
    key = platform.create("unfit", active=False)
    with pytest.raises(CustodyError, match=f"^KMIP key {key} is not active yet: activate it"):
        user(platform, key).new_key(CONTEXT)


@pytest.mark.parametrize(
    ("change", "reason"),
    [
        ({}, ""),
        ({"length": 128}, "is not an AES-256 key"),
        ({"algorithm": 2, "length": 192}, "is not an AES-256 key"),
        ({"usage": 4}, "is not allowed to both encrypt and decrypt"),
        ({"usage": 8}, "is not allowed to both encrypt and decrypt"),
        ({"state": 4}, "is compromised: .*set custody_kmip_key to another"),
        ({"state": 5}, "is destroyed: .* only with a printed recovery key"),
        ({"state": 6}, "is destroyed: .* only with a printed recovery key"),
        ({"state": 0}, "is in an unknown state"),
    ],
)
def test_key_attributes_are_checked_for_algorithm_length_usage_and_state(change, reason):
    """PyKMIP forgets destroyed keys; other servers report their state."""
    fit = KmipKeyAttributes("1", object_type=2, algorithm=3, length=256, usage=12, state=2)
    found = custody_module._describe_key_problem(replace(fit, **change), usage=12)
    assert re.match(reason, found) if reason else not found


def test_deactivated_or_destroyed_key_is_reported_with_the_fix(platform):
    key, state = platform.create("revoked"), "deactivated"
    custody = user(platform, key)
    _, wrapped = custody.new_key(CONTEXT)
    platform.revoke(key)
    with pytest.raises(CustodyError, match=f"Decrypt with KMIP key {key} for .* is {state}: have"):
        custody.unwrap(wrapped, CONTEXT)
    for who in (custody, user(platform, key)):
        with pytest.raises(CustodyError, match=f"is {state}: .*set custody_kmip_key to another"):
            who.new_key(CONTEXT)
    platform.next(kmip.refused(0x100))
    with pytest.raises(CustodyError, match=f"Decrypt with KMIP key {key} for .* is {state}: have"):
        custody.unwrap(wrapped, CONTEXT)
    platform.destroy(key)
    with pytest.raises(CustodyError, match="the key does not exist"):
        custody.unwrap(wrapped, CONTEXT)


def test_key_of_another_user_is_reported_as_missing_permission(platform, key, wrapped):
    stranger = user(platform, key, name="stranger")
    for ask in (lambda: stranger.unwrap(wrapped, CONTEXT), lambda: stranger.new_key(CONTEXT)):
        with pytest.raises(
            CustodyError, match="the user of custody_kmip_certificate lacks permission"
        ):
            ask()


def test_outages_are_reported_as_unavailable_and_invalid_responses_are_not(platform, wrapped, key):
    platform.next(lambda answer: answer[:9])
    with pytest.raises(
        CustodyAway, match="in the middle of its response: check the network and custody_kmip"
    ):
        user(platform, key).unwrap(wrapped, CONTEXT)
    platform.next(kmip.refused(0x2A))
    with pytest.raises(CustodyAway, match="is temporarily unavailable"):
        user(platform, key).unwrap(wrapped, CONTEXT)
    platform.next(lambda answer: b"HTTP/1.1 200 OK")
    with pytest.raises(CustodyError, match="sent an invalid KMIP response") as error:
        user(platform, key).unwrap(wrapped, CONTEXT)
    assert not isinstance(error.value, CustodyAway)


def test_unusable_client_certificate_is_refused_in_one_line(platform, tmp_path):
    old, old_key = platform.certificate("old", age=9, days=3)
    _, private_key = platform.certificate("kafka")
    secret = Path(private_key).read_text()
    absent = str(tmp_path / "absent")
    locked = tmp_path / "locked"
    subprocess.run(
        ("openssl", "pkcs8", "-topk8", "-passout", "pass:x", "-in", private_key, "-out", locked),
        check=True,
    )
    open_to_all = tmp_path / "open"
    open_to_all.write_text(secret)
    open_to_all.chmod(0o644)
    for changes, reason in (
        (
            {"kmip_certificate": old, "kmip_private_key": old_key},
            f"{old} and {old_key}: the certificate expired on 20",
        ),
        ({"kmip_certificate": private_key}, f"{private_key}: contains no PEM certificates"),
        ({"kmip_ca_file": absent}, f"custody_kmip_ca_file {absent}: No such file"),
        ({"kmip_ca_file": private_key}, "custody_kmip_ca_file .* contains no PEM certificates"),
        ({"kmip_private_key": absent}, f"KMIP private key file {absent}: No such file"),
        ({"kmip_private_key": str(locked)}, f"{locked}: the private key .* is not unencrypted PEM"),
        ({"kmip_private_key": old_key}, f"{old_key}: .* or does not match the certificate"),
        (
            {"kmip_private_key": str(open_to_all)},
            f"can be read by others .*chmod 600 {open_to_all}",
        ),
    ):
        with pytest.raises(CustodyError, match=reason) as error:
            declared(platform, **changes).new_key(CONTEXT)
        assert "\n" not in str(error.value)
        assert error.value.__cause__ is None


@pytest.mark.parametrize(
    ("encoding", "before", "end"),
    [
        ("utf-8-sig", "", "\n"),
        ("utf-16", "", "\r\n"),
        ("utf-8", "\r\n \r\n", "\r\n"),
        ("cp1252", "# Zürich\n", "\n"),
    ],
)
def test_pem_files_are_read_in_any_common_encoding_and_line_ending(
    platform, tmp_path, encoding, before, end
):
    files, given = {}, kmip_settings(platform)
    for name in ("ca_file", "certificate", "private_key"):
        text = Path(given[f"custody_kmip_{name}"]).read_text().strip()
        files[f"kmip_{name}"] = str(tmp_path / name)
        (tmp_path / name).touch(0o600)
        (tmp_path / name).write_bytes((before + text.replace("\n", end)).encode(encoding))
    assert declared(platform, **files)._client._tls().get_ca_certs()


def test_server_is_not_contacted_before_a_key_is_needed(platform, wrapped):
    custody = declared(platform, kmip_private_key="/absent")
    before = platform.asked
    assert custody.describe() == (
        f"kmip: whoever may decrypt with key volumes of {platform.server}"
    )
    assert not declared(platform, kmip_key="x").is_current(wrapped)
    assert platform.asked == before
