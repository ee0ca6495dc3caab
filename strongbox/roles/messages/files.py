"""What an application gets to encrypt and decrypt its messages, rendered. Pure."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from strongbox.roles.messages.settings import MessagesSettings

KEY_FILE = "strongbox.writer.key.file"
_NONE, _OVER = "none", "1970-01-01"
_OF_SCHEME = {
    "age": ("age_identity_file",),
    "aws-kms": ("aws_endpoint",),
    "vault": ("vault_address", "vault_token_file", "vault_ca_file", "vault_namespace"),
}


def written(settings: MessagesSettings, name: str) -> list[str]:
    return [topic for topic, item in settings.topics.items() if name in item.writers]


def read(settings: MessagesSettings, name: str) -> list[str]:
    return [topic for topic, item in settings.topics.items() if name in item.readers]


def properties(
    settings: MessagesSettings, name: str, key_file: str, accepted: Mapping[str, Sequence[str]]
) -> dict[str, str]:
    """Settings of the libraries, for the topics of one application; none if it has none.

    :param key_file: where it has its signing key, as a writer.
    :param accepted: writer -> its public keys. A topic of which no writer has one is left out for
        readers, whose library then refuses to read it.
    """
    writes, reads = written(settings, name), read(settings, name)
    found = _headers(settings, reads)
    if skipped := [session for topic in reads for session in settings.topics[topic].skip_sessions]:
        found["strongbox.skip.sessions"] = ",".join(dict.fromkeys(skipped))
    if writes and name in settings.join_secret_files:
        found["strongbox.join.secret.file"] = settings.join_secret_files[name]
    for topic in dict.fromkeys((*writes, *reads)):
        item = settings.topics[topic]
        keys = item.keys if topic in reads else item.keys[:1]
        found[f"strongbox.keys.{topic}"] = ",".join(keys)
        scheme, _, key_id = keys[0].partition(":")
        if topic in writes and scheme == "age":
            found[f"strongbox.age.recipients.{key_id}"] = ",".join(settings.age_recipients[key_id])
        writers = [f"{who}:{key}" for who in item.writers for key in accepted.get(who, ())]
        if topic in reads and writers:
            found[f"strongbox.writers.{topic}"] = ",".join(writers)
            found |= {f"strongbox.renamed.{mirror}": topic for mirror in item.mirrors}
        if topic in reads and item.clear_until:
            found[f"strongbox.clear.until.{topic}"] = item.clear_until
        for field in (field for key in keys for field in _OF_SCHEME[key.partition(":")[0]]):
            value = getattr(settings, field)
            if value and (topic in reads or field != "age_identity_file"):
                found[f"strongbox.{field.replace('_', '.')}"] = value
    found |= _exclusions(settings, found, writes)
    if writes:
        found |= {"strongbox.writer": name, KEY_FILE: key_file}
    return {"strongbox.domain": settings.domain, **dict(sorted(found.items()))} if found else {}


def _headers(settings: MessagesSettings, reads: Sequence[str]) -> dict[str, str]:
    """One setting where all topics agree, as libraries of every release know that one."""
    listed = {topic: settings.topics[topic].headers for topic in reads}
    if len({frozenset(names) for names in listed.values()}) == 1:
        found = {"strongbox.headers": listed[reads[0]]}
    else:
        found = {f"strongbox.headers.{topic}": names for topic, names in listed.items()}
    return {setting: ",".join(dict.fromkeys(names)) for setting, names in found.items() if names}


def _exclusions(
    settings: MessagesSettings, given: Mapping[str, str], writes: Sequence[str]
) -> dict[str, str]:
    """Settings that keep an application's patterns away from topics with another declaration.

    :param given: its other settings.
    """

    def patterns(topic: str) -> list[str]:
        return [name for name in settings.topics if name[-1] == "*" and topic.startswith(name[:-1])]

    def inherits(family: str, topic: str) -> bool:
        own = f"strongbox.{family}.{topic}" in given
        return not own and any(f"strongbox.{family}.{name}" in given for name in patterns(topic))

    found = {}
    for topic, item in settings.topics.items():
        if inherits("keys", topic):
            found[f"strongbox.keys.{topic}"] = _NONE
        elif inherits("writers", topic):
            found[f"strongbox.writers.{topic}"] = _NONE
        elif inherits("clear.until", topic) and f"strongbox.writers.{topic}" in given:
            # For applications whose library is older and would take the pattern's date.
            found[f"strongbox.clear.until.{topic}"] = _OVER
        for mirror in item.mirrors:
            is_read = f"strongbox.renamed.{mirror}" in given  # and that wins over a pattern
            if inherits("keys", mirror) and (not is_read or {*patterns(mirror)} & {*writes}):
                found[f"strongbox.keys.{mirror}"] = _NONE
    return found


def render(properties: Mapping[str, str]) -> bytes:
    return "".join(f"{name} = {value}\n" for name, value in properties.items()).encode()
