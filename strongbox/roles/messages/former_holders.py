"""Names those who can decrypt stored records, although no new one is encrypted for them. Pure."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field

from strongbox.operator_io.text import count_with_noun
from strongbox.roles.messages.recipient_history import (
    Audience,
    list_declared_audiences,
    map_holders,
)
from strongbox.roles.messages.recipients_without_reader import KnownReaders, find_application
from strongbox.roles.messages.stored_keys import StoredKeys, TopicKeys


@dataclass(frozen=True)
class FormerHolders:
    """The former holders of a topic's keys.

    :param certain: a record that opens with their key is stored.
    :param possible: such a record may be among those that were not read.
    :param unread: what was not read, and why; empty if all was.
    """

    certain: list[str]
    possible: list[str] = field(default_factory=list)
    unread: str = ""


@dataclass
class _Today:
    """What a topic's declaration allows; nothing if it has none any more."""

    readers: Sequence[str] = ()
    keys: Sequence[str] = ()
    recipients: Mapping[str, tuple[str, ...]] = field(default_factory=dict)


def find_former_holders(known: KnownReaders, stored: StoredKeys) -> dict[str, FormerHolders]:
    """Return the former holders of each topic that has any, or was not read completely.

    If no topic could be read, the names in ``messages_topics`` and the history stand for them.
    """
    topics = stored.group_by_topic()
    if stored.problem:
        topics = {name: TopicKeys() for name in (*known.settings.topics, *known.history)} | topics
    declared = list_declared_audiences(known.settings)
    by_version = _index_audiences(known)
    found = {}
    for topic, keys in sorted(topics.items()):
        today = _describe_today(known, declared, topic)
        own = _list_audiences_of(known, topic)
        certain = {*_list_holders_of_keys(keys.seen, today, own, by_version)}
        possible = {*_list_holders_of_keys(keys.earlier, today, own, by_version)}
        if stored.problem or keys.unread:
            versions = {f"age:,{it.version}" for it in own}
            possible.update(_list_holders_of_keys(versions, today, own, by_version))
        possible -= certain
        unread = stored.problem or _describe_unread(keys, has_doubt=bool(possible))
        if certain or unread:
            found[topic] = FormerHolders(sorted(certain), sorted(possible), unread)
    return found


def list_former_holders_of_key(known: KnownReaders, topic: str, key: str) -> list[str]:
    """Return the former holders who can decrypt a topic's records with one key."""
    today = _describe_today(known, list_declared_audiences(known.settings), topic)
    own = _list_audiences_of(known, topic)
    return sorted({*_list_holders_of_keys([key], today, own, _index_audiences(known))})


def _describe_today(known: KnownReaders, declared: Mapping[str, Audience], topic: str) -> _Today:
    name = known.settings.find_declaration_name(topic)
    if not name:
        return _Today()
    recipients = declared[name].recipients if name in declared else {}
    return _Today(known.list_active(name), known.settings.topics[name].keys, recipients)


def _index_audiences(known: KnownReaders) -> dict[str, list[Audience]]:
    """Return every known set of recipients by its key version, whatever its key is called."""
    recorded = (it for audiences in known.history.values() for it in audiences)
    listed = (Audience((), map_holders(it)) for it in known.settings.age_recipients.values())
    by_version: dict[str, list[Audience]] = {}
    for audience in (*recorded, *listed):
        by_version.setdefault(audience.version, []).append(audience)
    return by_version


def _list_audiences_of(known: KnownReaders, topic: str) -> list[Audience]:
    """Return the recorded audiences of every declaration that has covered a topic."""
    return [
        audience
        for name, audiences in known.history.items()
        for audience in audiences
        if topic in (name, *audience.mirrors) or (name[-1] == "*" and topic.startswith(name[:-1]))
    ]


def _list_holders_of_keys(
    keys: Iterable[str],
    today: _Today,
    own: Sequence[Audience],
    by_version: Mapping[str, Sequence[Audience]],
) -> Iterator[str]:
    for key in keys:
        name, _, version = key.partition(",")
        if version in by_version:
            audiences = [it for it in own if it.version == version] or by_version[version]
            yield from _list_former_recipients(audiences, today)
        elif version:
            yield f"the unrecorded recipients of {name} in version {version}"
        elif name not in today.keys:
            yield f"whoever its key service allows to use {name}"


def _list_former_recipients(audiences: Sequence[Audience], today: _Today) -> Iterator[str]:
    """Yield the holders of those recipients in one set that today's lacks."""
    removed = audiences[0].recipients.keys() - today.recipients.keys()
    if not removed:
        return
    readers = {name for it in audiences for name in it.readers}
    named = {find_application(name, readers) for it in audiences for name in it.holders}
    # They had one of these recipients, but the setting did not say which.
    departed = readers - named - {*today.readers}
    yield from departed
    unnamed = []
    for recipient in removed:
        holders = {name for it in audiences for name in it.recipients[recipient]}
        unnamed += [] if holders else [recipient]
        for holder in holders:
            is_reader = find_application(holder, {*readers, *today.readers}) in today.readers
            yield f"an earlier identity of {holder}" if is_reader else holder
    if len(unnamed) > len(departed):
        yield from (f"the unnamed holder of {recipient}" for recipient in unnamed)


def _describe_unread(keys: TopicKeys, has_doubt: bool) -> str:
    reason = keys.problem or "the time for one verification was used up"
    if keys.unread:
        return f"{count_with_noun(keys.unread, 'unread record')}, as {reason}"
    return f"older records were not read again, as {reason}" if has_doubt else ""
