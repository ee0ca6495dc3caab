"""Reports which encryption keys the records of topics still need, using the applications' library.

Runs as a separate process, because pyinfra, which reads inventories, replaces the threads on which
librdkafka delivers its responses. Only that process has the library on its path.
"""

from __future__ import annotations

import json
import sys
from collections.abc import Callable, Iterator, Mapping, Sequence
from functools import partial
from uuid import uuid4

from confluent_kafka import KafkaError, KafkaException
from confluent_kafka.admin import AdminClient, ConfigResource
from strongbox_messages import SettingsError, load_properties, topic_scan
from strongbox_messages.by_topic import ALL
from strongbox_messages.scan import Needed, Scan

from strongbox.compliance.cryptoperiods import today_utc
from strongbox.operator_io.errors import OperatorError
from strongbox.operator_io.progress import start_progress
from strongbox.operator_io.text import count_with_noun, format_error_lines
from strongbox.roles.messages.settings import EncryptedTopic, MessagesSettings
from strongbox.roles.messages.streams_framing import unwrap_messages

TIMEOUT = 30.0  # seconds
ERRORS = (KafkaException, SettingsError)
_MAX_TOPIC_NAME = 249


def create_admin_client(settings: Mapping[str, str]) -> AdminClient:
    """An admin client is a producer too. With idempotence, it would fail for a mere reader."""
    kept = {name: value for name, value in settings.items() if name != "transactional.id"}
    return AdminClient({"log_level": 0, **kept, "enable.idempotence": False})


def report_key_usage(
    declared: MessagesSettings, names: Sequence[str], client: str, as_json: bool = False
) -> Iterator[str]:
    """Yield output lines on the keys that each topic needs, as soon as that topic has been scanned.

    :param names: topic names; a trailing ``*`` matches all topics with that prefix.
    :param client: the path of a file with librdkafka's settings.
    :param as_json: yield one JSON document instead, and only if every topic could be read.
    :raises OperatorError: after the scan, if any topic could not be read, or has plaintext that its
        declaration does not allow.
    """
    try:
        settings = load_properties(client)
        admin = create_admin_client({**settings, "allow.auto.create.topics": "false"})
        _require_visible_patterns(admin, names, client)
        topics = _expand_topic_patterns(admin, names)
    except ERRORS as error:
        raise OperatorError(format_client_error(error)) from None
    failed, plaintext, documents = [], [], {}
    for topic in topics:
        if topic.endswith(ALL):
            yield from () if as_json else [f"{topic}: no topic has this prefix"]
            continue
        declaration = declared.find_topic_settings(topic)
        try:
            scan = topic_scan.scan(topic, settings, partial(_list_messages, declared, topic))
            plaintext += _describe_forbidden_plaintext(topic, scan, declaration)
            if as_json:
                keys = _list_keys(scan, declaration)
                documents[topic] = {"compacted": _is_compacted(admin, topic), "keys": keys}
            else:
                yield from _describe_topic_keys(admin, topic, scan, declaration)
        except ERRORS as error:
            failed.append(format_client_error(error))
    if as_json and not failed:
        yield json.dumps(documents, indent=2)
    if failed or plaintext:
        raise OperatorError("\n".join(failed + plaintext))


def _require_visible_patterns(admin: AdminClient, names: Sequence[str], client: str) -> None:
    """Raise unless the client may describe each prefix: brokers silently omit other topics."""
    for pattern in (name for name in names if name.endswith(ALL)):
        unused = f"{pattern[:-1]}{uuid4().hex}"[:_MAX_TOPIC_NAME]
        error = admin.list_topics(unused, TIMEOUT).topics[unused].error
        if error and error.code() == KafkaError.TOPIC_AUTHORIZATION_FAILED:
            raise OperatorError(
                f"the principal in {client} may not see all topics of {pattern}: name each topic, "
                "or pass another bundle's librdkafka.properties with --client"
            )


def _list_messages(declared: MessagesSettings, topic: str, value: bytes) -> list[bytes]:
    return [value] if declared.is_declared_by_name(topic) else unwrap_messages(topic, value)


def _describe_forbidden_plaintext(
    topic: str, scan: Scan, declared: EncryptedTopic | None
) -> list[str]:
    """Return an error if the topic has values that name no key, unless they are allowed."""
    count = sum(
        records.count
        for key, records in scan.needed.items()
        if not key.scheme and not _is_key_accepted_by_consumers(declared, key)
    )
    if not count:
        return []
    return [
        f"topic {topic} has {count_with_noun(count, 'unencrypted record')}: make every producer "
        "encrypt, then delete the old records or let them expire. During a migration, declare "
        "clear_until"
    ]


def _expand_topic_patterns(admin: AdminClient, names: Sequence[str]) -> list[str]:
    """Expand each ``PREFIX*`` in `names` to the existing topics with that prefix.

    A name that matches no topic is kept, so that the caller can report it.
    """
    if not any(name.endswith(ALL) for name in names):
        return list(names)
    existing = sorted(admin.list_topics(timeout=TIMEOUT).topics)
    expanded = []
    for name in names:
        matches = [
            topic for topic in existing if name.endswith(ALL) and topic.startswith(name[:-1])
        ]
        expanded += matches or [name]
    return list(dict.fromkeys(expanded))


def _describe_topic_keys(
    admin: AdminClient, topic: str, scan: Scan, declared: EncryptedTopic | None
) -> Iterator[str]:
    yield f"{topic}:"
    for key, line in topic_scan.lines(scan):
        is_accepted = _is_key_accepted_by_consumers(declared, key)
        yield f"  {line}{'' if is_accepted else '; readers refuse them'}"
    if _is_compacted(admin, topic):
        yield "  compacted topic: old records can stay, and need their keys, indefinitely"


def _list_keys(scan: Scan, declared: EncryptedTopic | None) -> list[dict[str, object]]:
    return [
        {
            "key": f"{key.scheme}:{key.key_id}".removeprefix(":"),
            "version": key.key_version,
            "records": records.count,
            "first_timestamp_ms": records.first,
            "last_timestamp_ms": records.last,
            "partitions": sorted(records.partitions),
            "accepted": _is_key_accepted_by_consumers(declared, key),
        }
        for key, records in sorted(scan.needed.items())
    ]


def _is_compacted(admin: AdminClient, topic: str) -> bool | None:
    """Return whether the topic is compacted; None if the client may not ask, as a reader."""
    resource = ConfigResource(ConfigResource.Type.TOPIC, topic)
    (future,) = admin.describe_configs([resource], request_timeout=TIMEOUT).values()
    try:
        return "compact" in future.result()["cleanup.policy"].value
    except KafkaException as error:
        if error.args[0].code() == KafkaError.TOPIC_AUTHORIZATION_FAILED:
            return None
        raise


def _is_key_accepted_by_consumers(topic: EncryptedTopic | None, key: Needed) -> bool:
    if topic is None or key.key_id == "null":
        return True
    if key.key_id == "clear":
        return topic.clear_until >= str(today_utc())
    return f"{key.scheme}:{key.key_id}" in topic.keys


def format_client_error(error: Exception) -> str:
    """Return the message of an error, unwrapping a `KafkaException`."""
    return str(error.args[0].str() if isinstance(error, KafkaException) else error)


def main(work: Callable[..., Iterator[str]]) -> None:
    """Call `work` with the JSON arguments on standard input, and print each line that it yields at
    once.

    If `work` fails, print the error last and exit with its code.
    """
    start_progress()
    arguments = json.load(sys.stdin)
    if "declared" in arguments:
        arguments["declared"] = MessagesSettings.model_validate_json(arguments["declared"])
    try:
        for line in work(**arguments):
            print(line, flush=True)
    except OperatorError as error:
        sys.exit(format_error_lines(str(error)))


if __name__ == "__main__":
    main(report_key_usage)
