"""Checks message encryption by comparing the encryption header at the start of sampled record
values with the topics' settings.

libraries/message-format.md specifies this header, the "head". Reading it needs no key.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Sequence

from strongbox.compliance.check_types import CheckResult, InspectionError, PassEvidence
from strongbox.compliance.cryptoperiods import today_utc
from strongbox.engine.current_host import require_fact
from strongbox.engine.fact_cache import get_cached_or_query
from strongbox.operator_io.text import abbreviate, count_with_noun
from strongbox.protocol.any_server_query import ServerConnection
from strongbox.roles.messages.facts import make_sample_probe
from strongbox.roles.messages.host.record_sampler import NULL
from strongbox.roles.messages.offboarding import describe_update
from strongbox.roles.messages.recipient_history import compute_age_key_version
from strongbox.roles.messages.settings import MessagesSettings
from strongbox.roles.messages.streams_framing import list_possible_join_names, unwrap_messages

SAMPLES = 10
_MAGIC, _VERSION = b"\xf8SB", b"\x01"
_FLAGS_AT, _TEXTS_AT = 6, 23

#: Each record's topic and the first bytes of its value.
Samples = Sequence[tuple[str, bytes]]


def make_topic_pattern(names: Iterable[str]) -> str:
    """Return a regular expression for topic names, of which some may end in ``*``."""
    return "|".join(names).replace(".", "[.]").replace("*", ".*")


def sample_recent_records(
    name: str, settings: MessagesSettings, folder: str, connection: ServerConnection | None = None
) -> Samples:
    """Read recent records of the declared topics on the named broker.

    :param folder: the broker's temporary directory.
    """
    topics = make_topic_pattern(settings.topics)
    probe = make_sample_probe(topics, SAMPLES, folder, connection)
    samples = require_fact(get_cached_or_query(probe, name), "the newest messages")
    if not all(re.fullmatch(topics, item.topic) for item in samples):
        raise InspectionError(
            f"{name} sent records of a topic that is not in messages_topics: examine the host"
        )
    return samples


def evaluate_message_encryption(
    settings: MessagesSettings, messages: Samples, others: Iterable[str]
) -> CheckResult:
    """Return the result of the message encryption check for sampled records.

    Tombstones and plaintext records do not count as evidence of encryption.

    :param others: the topics in ``access_topics``. The evidence names those without encryption.
    """
    exemptions = describe_allowed_plaintext(settings)
    # A pattern may not match a topic yet, but a topic that is declared by name should exist.
    if not messages and all(name.endswith("*") for name in settings.topics):
        exemptions.append(
            f"messages_topics matches no topic with records ({abbreviate([*settings.topics])})"
        )
    encrypted = [
        topic
        for topic, value in messages
        if any(message.startswith(_MAGIC) for message in _list_messages(settings, topic, value))
    ]
    evidence = (
        f"{count_with_noun(len(encrypted), 'encrypted record')} from "
        f"{abbreviate(sorted({*encrypted}))}, one per sampled partition"
        if encrypted
        else f"no record with a value could be sampled from {abbreviate([*settings.topics])}"
    )
    if plain := sorted(topic for topic in others if settings.find_topic_settings(topic) is None):
        evidence += f"; declared topics without message encryption: {abbreviate(plain)}"
    return CheckResult(
        find_wrongly_encrypted_records(settings, messages),
        PassEvidence(len(encrypted), evidence),
        exemptions=exemptions,
    )


def topics_allowing_plaintext(settings: MessagesSettings) -> dict[str, str]:
    """Return ``clear_until`` of each topic whose readers still accept unencrypted records."""
    today = str(today_utc())
    return {
        name: topic.clear_until
        for name, topic in settings.topics.items()
        if topic.clear_until >= today
    }


def describe_allowed_plaintext(settings: MessagesSettings) -> list[str]:
    """Return the line of `CheckResult.exemptions` for each topic that may still get plaintext."""
    return [
        f"messages_topics: {topic}: clear_until = {day!r}"
        for topic, day in topics_allowing_plaintext(settings).items()
    ]


def find_wrongly_encrypted_records(settings: MessagesSettings, messages: Samples) -> list[str]:
    """Return one line for each way in which a topic's sampled records deviate from the
    declaration.
    """
    findings: dict[str, None] = {}
    unwrapped = [
        (topic, it) for topic, value in messages for it in _list_messages(settings, topic, value)
    ]
    for topic, value in unwrapped:
        declared = settings.find_topic_settings(topic)
        if declared is None:
            continue
        if not value.startswith(_MAGIC):
            if declared.clear_until < str(today_utc()):
                line = (
                    f"topic {topic} has an unencrypted message: make its producers encrypt, "
                    "or set clear_until in messages_topics during a migration"
                )
                findings[line] = None
            continue
        heads = _list_declared_heads(settings, topic)
        head = next((head for head in heads if value.startswith(head, _TEXTS_AT)), None)
        is_known_format = value.startswith(_VERSION, len(_MAGIC)) and value.startswith(
            b"\0", _FLAGS_AT
        )
        if not is_known_format or head is None:
            line = (
                f"topic {topic} has a message with an undeclared writer or key: find its "
                "producer, or declare both in messages_topics"
            )
            findings[line] = None
            continue
        writer, key = heads[head]
        if not value.startswith(_expected_key_version(settings, key), _TEXTS_AT + len(head)):
            line = (
                f"topic {topic} has a recent message from {writer} for other recipients than {key} "
                f"has in messages_age_recipients: {describe_update([writer])}; an idle partition "
                "is reported until it has two new messages"
            )
            findings[line] = None
    return list(findings)


def _list_messages(settings: MessagesSettings, topic: str, value: bytes) -> list[bytes]:
    """Return the application's messages in a sampled value. A tombstone has none."""
    if value == NULL.encode():
        return []
    if value.startswith(_MAGIC) or settings.is_declared_by_name(topic):
        return [value]
    return unwrap_messages(topic, value)


def _list_declared_heads(settings: MessagesSettings, topic: str) -> dict[bytes, tuple[str, str]]:
    """Map each encoded domain, topic, writer and key that a head may have to its writer and key."""
    source = settings.source_topic_of_mirror(topic)
    heads: dict[bytes, tuple[str, str]] = {}
    joins = [] if settings.is_declared_by_name(topic) else list_possible_join_names(topic)
    for name in (source, *joins):
        if declared := settings.find_topic_settings(name):
            heads |= {
                _encode_length_prefixed(settings.domain, name, writer, *key.split(":", 1)): (
                    writer,
                    key,
                )
                for writer in declared.writers
                for key in declared.keys
            }
    return heads


def _expected_key_version(settings: MessagesSettings, key: str) -> bytes:
    """Return the key version that an encrypted record's header must have: a digest of the
    recipients for an age key, or b"" for a KMS or Vault key, whose version varies.
    """
    scheme, _, name = key.partition(":")
    if scheme != "age":
        return b""
    return _encode_length_prefixed(compute_age_key_version(settings.age_recipients[name]))


def _encode_length_prefixed(*texts: str) -> bytes:
    return b"".join(bytes([len(text)]) + text.encode() for text in texts)
