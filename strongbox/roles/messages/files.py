"""Renders the properties with which an application encrypts and decrypts its messages. Pure."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from strongbox.roles.clients.standalone.age_identity import RECIPIENTS_COMMENT
from strongbox.roles.messages.settings import MessagesSettings

KEY_FILE = "strongbox.writer.key.file"
_NONE, _PAST_DATE = "none", "1970-01-01"
_FIELDS_BY_SCHEME = {
    "age": ("age_identity_file",),
    "aws-kms": ("aws_endpoint",),
    "vault": (
        "vault_address", "vault_namespace", "vault_ca_file", "vault_token_file", "vault_role_id",
        "vault_secret_id_file", "vault_approle",
    ),
}  # fmt: skip


def topics_written_by(settings: MessagesSettings, name: str) -> list[str]:
    return [topic for topic, item in settings.topics.items() if name in item.writers]


def topics_read_by(settings: MessagesSettings, name: str) -> list[str]:
    return [topic for topic, item in settings.topics.items() if name in item.readers]


def build_encryption_properties(
    settings: MessagesSettings, name: str, key_file: str, accepted: Mapping[str, Sequence[str]]
) -> dict[str, str]:
    """Return one application's settings for the encryption libraries; empty if it has no topics.

    :param key_file: the path of its signing key, if it is a writer.
    :param accepted: writer -> its public keys. If no writer of a topic has one, readers get no list
        of its writers, and their library refuses to read the topic.
    """
    writes, reads = topics_written_by(settings, name), topics_read_by(settings, name)
    properties = _record_header_properties(settings, reads)
    skipped = [session for topic in reads for session in settings.topics[topic].skip_sessions]
    if skipped:
        properties["strongbox.skip.sessions"] = ",".join(dict.fromkeys(skipped))
    if writes and name in settings.join_secret_files:
        properties["strongbox.join.secret.file"] = settings.join_secret_files[name]
    for topic in dict.fromkeys((*writes, *reads)):
        is_reader = topic in reads
        # A writer needs only the current key, a reader also the former ones.
        keys = settings.topics[topic].keys if is_reader else settings.topics[topic].keys[:1]
        properties[f"strongbox.keys.{topic}"] = ",".join(keys)
        if topic in writes:
            properties |= _age_recipient_properties(settings, keys[0])
        if is_reader:
            properties |= _reader_properties(settings, topic, accepted)
        properties |= _key_service_properties(settings, name, keys, is_reader=is_reader)
    properties |= _wildcard_exclusion_properties(settings, properties, writes)
    if writes:
        properties |= {"strongbox.writer": name, KEY_FILE: key_file}
    if not properties:
        return {}
    return {"strongbox.domain": settings.domain, **dict(sorted(properties.items()))}


def _age_recipient_properties(settings: MessagesSettings, key: str) -> dict[str, str]:
    """Return the recipients for which a writer encrypts, if *key* is an age key."""
    scheme, _, key_id = key.partition(":")
    if scheme != "age":
        return {}
    return {f"strongbox.age.recipients.{key_id}": ",".join(settings.age_recipients[key_id])}


def _reader_properties(
    settings: MessagesSettings, topic: str, accepted: Mapping[str, Sequence[str]]
) -> dict[str, str]:
    """Return the properties that decide which of a topic's records a reader accepts."""
    declared = settings.topics[topic]
    properties = {}
    writers = [f"{writer}:{key}" for writer in declared.writers for key in accepted.get(writer, ())]
    if writers:
        properties[f"strongbox.writers.{topic}"] = ",".join(writers)
        for mirror in declared.mirrors:
            properties[f"strongbox.renamed.{mirror}"] = topic
    if declared.clear_until:
        properties[f"strongbox.clear.until.{topic}"] = declared.clear_until
    return properties


def _key_service_properties(
    settings: MessagesSettings, application: str, keys: Sequence[str], *, is_reader: bool
) -> dict[str, str]:
    """Return the properties with which an application reaches the services that hold *keys*."""
    properties = {}
    for key in keys:
        scheme = key.partition(":")[0]
        for field in _FIELDS_BY_SCHEME[scheme]:
            if field == "age_identity_file" and not is_reader:
                continue
            value = getattr(settings, field).replace("{name}", application)
            # Older libraries refuse to start with a setting that they do not know.
            if value != MessagesSettings.model_fields[field].default:
                properties[f"strongbox.{field.replace('_', '.')}"] = value
    return properties


def _record_header_properties(settings: MessagesSettings, reads: Sequence[str]) -> dict[str, str]:
    """Return the ``strongbox.headers`` properties: the names of the Kafka record headers that a
    consumer of encrypted topics needs.

    If all its topics list the same headers, there is one property instead of one per topic, as
    older encryption libraries understand only that.
    """
    listed = {topic: settings.topics[topic].headers for topic in reads}
    if len({frozenset(names) for names in listed.values()}) == 1:
        by_setting = {"strongbox.headers": listed[reads[0]]}
    else:
        by_setting = {f"strongbox.headers.{topic}": names for topic, names in listed.items()}
    return {
        setting: ",".join(dict.fromkeys(names)) for setting, names in by_setting.items() if names
    }


def _wildcard_exclusion_properties(
    settings: MessagesSettings, given: Mapping[str, str], writes: Sequence[str]
) -> dict[str, str]:
    """Return properties that stop an application's wildcard topic settings, such as for
    ``orders.*``, from applying to a matching topic that has its own declaration.

    :param given: the application's other properties.
    """

    def patterns(topic: str) -> list[str]:
        return [name for name in settings.topics if name[-1] == "*" and topic.startswith(name[:-1])]

    def inherits(family: str, topic: str) -> bool:
        own = f"strongbox.{family}.{topic}" in given
        return not own and any(f"strongbox.{family}.{name}" in given for name in patterns(topic))

    exclusions = {}
    for topic, declared in settings.topics.items():
        if inherits("keys", topic):
            exclusions[f"strongbox.keys.{topic}"] = _NONE
        elif inherits("writers", topic):
            exclusions[f"strongbox.writers.{topic}"] = _NONE
        elif inherits("clear.until", topic) and f"strongbox.writers.{topic}" in given:
            # An older library would otherwise apply the pattern's date.
            exclusions[f"strongbox.clear.until.{topic}"] = _PAST_DATE
        for mirror in declared.mirrors:
            is_read = f"strongbox.renamed.{mirror}" in given  # which overrides a pattern
            if inherits("keys", mirror) and (not is_read or {*patterns(mirror)} & {*writes}):
                exclusions[f"strongbox.keys.{mirror}"] = _NONE
    return exclusions


def render_encryption_properties(properties: Mapping[str, str]) -> bytes:
    return "".join(f"{name} = {value}\n" for name, value in properties.items()).encode()


def render_recipient_comments(settings: MessagesSettings, name: str) -> bytes:
    """Return the comments with which a bundle's check.py tests a reader's age identity.

    As settings, the recipients would let the reader's library encrypt for these topics too.
    """
    keys = [key for topic in topics_read_by(settings, name) for key in settings.topics[topic].keys]
    key_ids = sorted({key.removeprefix("age:") for key in keys if key.startswith("age:")})
    return "".join(
        f"{RECIPIENTS_COMMENT}{key_id}: {','.join(settings.age_recipients[key_id])}\n"
        for key_id in key_ids
    ).encode()
