"""Values that Kafka Streams wrote to its internal topics, with and without plaintext in them."""

import base64
from pathlib import Path

import pytest

from strongbox.roles.messages.evidence import (
    evaluate_message_encryption,
    find_wrongly_encrypted_records,
)
from strongbox.roles.messages.settings import MessagesSettings
from tests.support.roles.messages.evidence import newest

# The output of StreamsValues.java, beside it.
_LINES = (Path(__file__).parents[3] / "data/streams/values.txt").read_text().splitlines()
_VALUES = [(topic, base64.b64decode(value)) for _, topic, value in map(str.split, _LINES)]
_ENCRYPTED = [(topic, value) for topic, value in _VALUES if b"canary" not in value]
_MAGIC = b"\xf8SB"


def _declare(writer="payments", names=("shop-*", "late", "orders")):
    topic = {"keys": ["vault:transit/orders"], "writers": [writer], "readers": [writer]}
    return MessagesSettings.model_validate(
        {
            "domain": "production",
            "topics": dict.fromkeys(names, topic),
            "vault_address": "https://vault.test",
            "vault_token_file": "/etc/shop/token",
        }
    )


def _find(topic, value, **declared):
    return "".join(find_wrongly_encrypted_records(_declare(**declared), [(topic, value)]))


def _select(ending, envelopes=1):
    return next(
        (topic, value)
        for topic, value in _ENCRYPTED
        if topic.endswith(ending) and value.count(_MAGIC) == envelopes
    )


def test_framing_of_encrypted_messages_passes():
    assert find_wrongly_encrypted_records(_declare(), _ENCRYPTED) == []


def test_only_values_with_a_message_count_as_evidence():
    result = evaluate_message_encryption(_declare(), _ENCRYPTED, [])
    assert f"{sum(_MAGIC in value for _, value in _ENCRYPTED)} encrypted records" in str(
        result.evidence
    )


def test_plaintext_within_framing_or_beside_an_encrypted_message_fails():
    leaks = [(topic, value) for topic, value in _VALUES if b"canary" in value]
    assert any(_MAGIC in value for _, value in leaks)
    for topic, value in leaks:
        assert "has an unencrypted message" in _find(topic, value), topic


@pytest.mark.parametrize(
    "plaintext", [b"", b'{"amount": 12}', bytes(7) + b"\5", b"\0\0\0\0\7" + b"an Avro record" * 3]
)
def test_unframed_plaintext_in_a_changelog_or_repartition_topic_fails(plaintext):
    for topic in {topic for topic, _ in _VALUES if not topic.endswith("-topic")}:
        assert "has an unencrypted message" in _find(topic, plaintext), topic


@pytest.mark.parametrize("schema_id", [1, 7, 300, 100_001, 5_000_000])
@pytest.mark.parametrize("number", ["", "-0000000006"])
def test_message_with_a_schema_id_is_no_subscription(schema_id, number):
    topic = f"shop-named-subscription-registration{number}-topic"
    plaintext = b"\0" + schema_id.to_bytes(4) + b"an Avro record" * 3
    assert "has an unencrypted message" in _find(topic, plaintext)


def test_subscription_of_the_first_version_passes():
    topic, value = _select("registration-topic", 0)
    for instruction in range(1, 4):
        assert not _find(topic, bytes([0, instruction]) + value[2:-4])


def test_text_before_or_after_framing_fails():
    for topic, value in _ENCRYPTED:
        assert "has an unencrypted message" in _find(topic, b"Ann Smith" + value), topic
    for ending in ("final-store-changelog", "shared-join-store-changelog", "registration-topic"):
        topic, value = _select(ending, 0 if ending.endswith("topic") else 1)
        assert "has an unencrypted message" in _find(topic, value + b"Ann Smith"), topic


def test_framing_is_not_accepted_in_other_topics():
    for _, value in _ENCRYPTED:
        assert _find("orders", value)


def test_framing_is_not_accepted_in_a_topic_that_is_declared_by_its_full_name():
    for topic, value in _ENCRYPTED:
        if not value.startswith(_MAGIC):
            assert "has an unencrypted message" in _find(topic, value, names=["shop-*", topic])


def test_writer_and_topic_of_a_framed_message_are_checked():
    for topic, value in _ENCRYPTED:
        if _MAGIC in value:
            assert "undeclared writer" in _find(topic, value, writer="billing"), topic
            assert "undeclared writer" in _find(f"shop-2-{topic}", value, names=["shop-*"]), topic


@pytest.mark.parametrize("size", [5000, 2 << 20])
def test_each_sampled_message_of_a_large_value_is_checked(tmp_path, size):
    topic, value = _select("shared-join-store-changelog")
    envelope = value[value.index(_MAGIC) :] + bytes(size)
    cli = f"""#!/bin/sh
case "$*" in *earliest) echo {topic}:0:0 ;; get-offsets) echo {topic}:0:1 ;; *) cat value ;; esac
"""

    def check(*messages):
        elements = [(len(it) + 1).to_bytes(4) + b"\1" + it for it in messages]
        (tmp_path / "value").write_bytes(b"\1" + len(messages).to_bytes(4) + b"".join(elements))
        return find_wrongly_encrypted_records(_declare(), newest(tmp_path, cli, topic))

    assert not check(envelope, envelope)
    assert check(b"canary", envelope)
    assert check(envelope[:5000], b"canary" * size)
