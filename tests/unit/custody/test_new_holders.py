from unittest.mock import Mock

from strongbox.custody.age import AgeCustody
from strongbox.custody.new_holders import describe_new_holders
from strongbox.custody.protocol import WrappedKey
from strongbox.operator_io.secret_source import SecretSource


def custody(names):
    return AgeCustody([f"age1{name}" for name in names], SecretSource("", ()))


def describe(now, *before):
    keys = [WrappedKey("age", custody(names).recipients_digest, "") for names in before]
    return describe_new_holders(custody(now), keys)


def test_unchanged_recipients_are_not_reported():
    assert describe("ab", "ba") == []


def test_added_recipients_are_reported_even_if_some_keys_already_have_them():
    assert [line.split()[:2] for line in describe("abc", "abc", "a")] == [
        ["age1b", "gains"],
        ["age1c", "gains"],
    ]


def test_all_recipients_are_listed_if_one_replaces_another():
    (line,) = describe("ac", "ab")
    assert line.endswith(": age1a, age1c")


def test_new_custody_kind_is_reported_but_a_new_key_version_is_not():
    vault = Mock(holders=lambda: ("vault: transit/kafka",), is_current=lambda _: False)
    assert describe_new_holders(vault, [WrappedKey("vault", "v1", "")]) == []
    assert (
        "vault: transit/kafka gains" in describe_new_holders(vault, [WrappedKey("age", "x", "")])[0]
    )
    assert "age1a gains" in describe_new_holders(custody("a"), [WrappedKey("vault", "v1", "")])[0]
