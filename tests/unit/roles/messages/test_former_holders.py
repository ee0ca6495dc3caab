"""The names of those whose keys open stored records."""

from dataclasses import replace

import pytest

from strongbox.roles.messages.former_holders import FormerHolders, find_former_holders
from strongbox.roles.messages.host.key_survey import KeySpan, PartitionKeys
from strongbox.roles.messages.host.plaintext_search import OffsetRange
from strongbox.roles.messages.settings import MessagesSettings
from strongbox.roles.messages.stored_keys import StoredKeys
from tests.support.roles.messages.readers import Readers, recipient

BOTH, ONE = {"billing": "b", "audit": "a"}, {"billing": "b"}


@pytest.fixture
def folder(tmp_path):
    return Readers(tmp_path)


def stored(*keys, topic="orders", unread=0, is_seen=True):
    spans = [KeySpan(key, 0, 0, is_seen) for key in keys]
    return StoredKeys([PartitionKeys(OffsetRange(topic, "id", 0, 5, 5 + unread), spans)])


def find(folder, *keys, **options):
    return find_former_holders(folder.known, stored(*keys, **options))


@pytest.mark.parametrize("key", ["orders", "renamed"])
@pytest.mark.parametrize(("before", "after"), [("b a", "b"), (BOTH, ONE), ("b a", ONE)])
def test_former_reader_is_named_only_while_its_records_are_stored(folder, before, after, key):
    old = folder.issue("billing audit", before)
    new = folder.declare("billing", after, key)
    assert find(folder, old, new) == {"orders": FormerHolders(["audit"])}
    assert find(folder, new) == {}


def test_rotated_and_unnamed_identities_are_told_from_former_readers(folder):
    plain = folder.issue("billing", "b0")
    named = folder.issue("billing", {"billing": "b1", "safe": "safe"})
    folder.declare("billing", ONE)
    assert find(folder, plain, named)["orders"].certain == [
        "an earlier identity of billing", "safe", f"the unnamed holder of {recipient('b0')}",
    ]  # fmt: skip


def test_added_reader_makes_nobody_a_former_holder(folder):
    old = folder.issue("billing", ONE)
    assert find(folder, old, folder.issue("billing audit", BOTH)) == {}


def test_mirror_and_undeclared_topic_keep_their_former_holders(folder):
    old = folder.issue("billing audit", BOTH, mirrors=["orders.dlq"])
    folder.declare("billing", ONE, mirrors=["orders.dlq"])
    assert find(folder, old, topic="orders.dlq") == {"orders.dlq": FormerHolders(["audit"])}
    known = replace(folder.known, settings=MessagesSettings.load({}))
    assert find_former_holders(known, stored(old))["orders"].certain == ["audit", "billing"]


def test_unrecorded_recipients_and_undeclared_service_keys_are_listed_as_such(folder):
    old = folder.declare("billing audit", BOTH)
    folder.declare("billing", ONE, keys=["age:orders", "vault:transit/kept"])
    assert find(folder, old, "vault:transit/kept", "vault:transit/gone")["orders"].certain == [
        f"the unrecorded recipients of age:orders in version {old[-16:]}",
        "whoever its key service allows to use vault:transit/gone",
    ]


def test_move_to_a_key_service_leaves_the_age_recipients(folder):
    old = folder.issue("billing audit", BOTH)
    folder.declare("billing", BOTH, keys=["vault:transit/orders", "age:orders"])
    assert find(folder, old)["orders"].certain == ["an earlier identity of billing", "audit"]


def test_holder_stays_while_the_topic_is_not_read_completely(folder):
    old = folder.issue("billing audit", BOTH)
    new = folder.declare("billing", ONE)
    late = "as the time for one verification was used up"
    assert find(folder, new, unread=7)["orders"] == (
        FormerHolders([], ["audit"], f"7 unread records, {late}")
    )
    assert find(folder, old, is_seen=False)["orders"] == (
        FormerHolders([], ["audit"], f"older records were not read again, {late}")
    )
    assert find_former_holders(folder.known, StoredKeys(problem="no leader")) == {
        "orders": FormerHolders([], ["audit"], "no leader")
    }
