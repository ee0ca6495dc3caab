"""Disables a message encryption key, unless a record in any topic still needs it.

Runs as a separate process, because pyinfra replaces the threads that librdkafka needs.
"""

from __future__ import annotations

from collections.abc import Iterator
from uuid import uuid4

from confluent_kafka import KafkaError, KafkaException, TopicCollection
from confluent_kafka.admin import (
    AclBindingFilter,
    AclOperation,
    AclPermissionType,
    AdminClient,
    ResourcePatternType,
    ResourceType,
)
from strongbox_messages import load_properties, topic_scan
from strongbox_messages.scan import Needed

from strongbox.operator_io.errors import OperatorError
from strongbox.roles.messages import key_disabling
from strongbox.roles.messages.key_disabling import KeyDisableError, ServedKey
from strongbox.roles.messages.settings import MessagesSettings
from strongbox.workflows.messages.key_usage import (
    ERRORS,
    TIMEOUT,
    create_admin_client,
    format_client_error,
    main,
)

# Records in a later version of the format do not reveal their key, so they may need this one.
_UNKNOWN = {Needed("", "version", ""), Needed("", "flags", "")}


def disable_message_key(
    declared: MessagesSettings,
    client: str,
    key: str,
    version: int,
    token_file: str,
    erase: bool,
    dry: bool,
) -> Iterator[str]:
    """Disable `key` in its key service, yielding output lines on the topics that need it and the
    result.

    :param client: the path of a file with librdkafka's settings.
    :param erase: disable the key even if records still need it.
    :raises OperatorError: if nothing was disabled.
    """
    try:
        served = key_disabling.make_message_key_disabler(declared, key, version, token_file)
        writing = [name for name, topic in declared.topics.items() if topic.keys[0] == key]
        if served.newest and writing:
            raise OperatorError(
                f"writers of {', '.join(writing)} still use {key}: list another key before it in "
                "messages_topics, or rotate a Vault key and disable only its earlier versions"
            )
        records = 0
        for line, count in _find_records_needing_key(client, key, served):
            yield line
            records += count
        if records and not erase:
            raise OperatorError(
                f"nothing was disabled, as {records} records need the key: run again when "
                f"retention has deleted them; or, to make them unreadable, add --erase {key}"
            )
        lost = f"{records} records can no longer be read" if records else "no record needs it"
        if dry:
            yield f"{key} would be disabled: {lost}"
            return
        notes = served.disable()
    except KeyDisableError as error:
        raise OperatorError(str(error)) from None
    yield f"{key} is disabled: {lost}"
    if records:
        yield "  running readers cache data keys for up to 48 hours: restart them"
    yield from (f"  {note}" for note in notes)


def _find_records_needing_key(
    client: str, key: str, served: ServedKey
) -> Iterator[tuple[str, int]]:
    """Scan all topics for records that need `key`, and yield each output line with its record
    count.

    :raises OperatorError: after the scan, if any topic could not be read.
    """
    failed = []
    try:
        settings = load_properties(client)
        admin = create_admin_client(settings)
        if not _can_describe_all_topics(admin):
            raise OperatorError(
                f"the principal in {client} is not authorized to describe every topic: pass a "
                "super user's librdkafka.properties with --client"
            )
        for topic in _list_topics(admin):
            try:
                scan_result = topic_scan.scan(topic, settings)
            except ERRORS as error:
                if topic in _list_topics(admin):  # it was not deleted meanwhile
                    failed.append(format_client_error(error))
                continue
            lines = [
                (f"  {line}", scan_result.needed[needed].count)
                for needed, line in topic_scan.lines(scan_result)
                if needed in _UNKNOWN
                or (
                    f"{needed.scheme}:{needed.key_id}" == key
                    and served.disables_version(needed.key_version)
                )
            ]
            yield from [(f"{topic}:", 0), *lines] if lines else []
    except ERRORS as error:
        raise OperatorError(format_client_error(error)) from None
    if failed:
        failed.append(
            "nothing was disabled, as these topics could not be read and may need the key: start "
            "their brokers, or delete a topic whose brokers are permanently lost"
        )
        raise OperatorError("\n".join(failed))


def _list_topics(admin: AdminClient) -> list[str]:
    return sorted(admin.list_topics(timeout=TIMEOUT).topics)


def _can_describe_all_topics(admin: AdminClient) -> bool:
    """Return whether the client may describe every topic; brokers silently omit other topics from
    listings.

    It may if it is authorized for a random topic name and for every name in a DENY ACL.
    """
    cluster = admin.describe_cluster(include_authorized_operations=True, request_timeout=TIMEOUT)
    if AclOperation.DESCRIBE not in (cluster.result().authorized_operations or ()):
        return False  # it could not list the DENY ACLs
    denials = AclBindingFilter(
        ResourceType.TOPIC,
        None,  # type: ignore[arg-type]
        ResourcePatternType.ANY,
        None,  # type: ignore[arg-type]
        None,  # type: ignore[arg-type]
        AclOperation.ANY,
        AclPermissionType.DENY,
    )
    denied = admin.describe_acls(denials, request_timeout=TIMEOUT).result()
    names = {str(uuid4()), *(rule.name for rule in denied)} - {"*"}
    futures = admin.describe_topics(TopicCollection([*names]), request_timeout=TIMEOUT)
    for future in futures.values():
        try:
            future.result()
        except KafkaException as error:
            code = error.args[0].code()
            if code == KafkaError.TOPIC_AUTHORIZATION_FAILED:
                return False
            if code != KafkaError.UNKNOWN_TOPIC_OR_PART:
                raise
    return True


if __name__ == "__main__":
    main(disable_message_key)
