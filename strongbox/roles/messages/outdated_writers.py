"""Finds the writers that go on encrypting for former key holders after a change. Pure.

Such records are normal until the writers have restarted, and timestamps are a producer's own. So a
record counts only if it has arrived since a verification that saw the change in its partition.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping

from strongbox.operator_io.text import abbreviate
from strongbox.roles.messages.former_holders import list_former_holders_of_key
from strongbox.roles.messages.host.key_survey import KeySpan, PartitionKeys
from strongbox.roles.messages.offboarding import describe_update
from strongbox.roles.messages.recipient_history import compute_age_key_version
from strongbox.roles.messages.recipients_without_reader import KnownReaders
from strongbox.roles.messages.settings import MessagesSettings
from strongbox.roles.messages.stored_keys import StoredKeys


def find_outdated_writers(known: KnownReaders, stored: StoredKeys) -> list[str]:
    """Return a finding for each topic and writer with a new record for a former key holder."""
    if stored.previous is None:
        return []
    earlier = {it.offsets[:3]: it for it in stored.previous.partitions}
    topics: dict[str, list[PartitionKeys]] = {}
    for partition in stored.partitions:
        topics.setdefault(partition.offsets.topic, []).append(partition)
    findings = []
    for topic, partitions in sorted(topics.items()):
        name = known.settings.find_declaration_name(topic)
        if not name or known.settings.source_topic_of_mirror(topic) != topic:
            continue
        if stored.revisions.get(name) != stored.previous.revisions.get(name):
            continue  # writers were given other settings meanwhile, if only for a time
        current = _name_current_key(known.settings, name)
        for writer, key in _find_late_writers(partitions, earlier, current):
            if holders := list_former_holders_of_key(known, topic, key):
                is_declared = writer in known.settings.topics[name].writers
                findings.append(_describe(topic, writer if is_declared else "", holders))
    return [*dict.fromkeys(findings)]


def _name_current_key(settings: MessagesSettings, name: str) -> str:
    """Return the key of a declaration's new records, as a survey names it."""
    key = settings.topics[name].keys[0]
    scheme, _, key_id = key.partition(":")
    if scheme != "age":
        return key
    return f"{key},{compute_age_key_version(settings.age_recipients[key_id])}"


def _find_late_writers(
    partitions: list[PartitionKeys],
    earlier: Mapping[tuple[str, str, int], PartitionKeys],
    current: str,
) -> Iterator[tuple[str, str]]:
    """Yield each writer of a topic with a key that it has used too late, in sorted order."""
    updated = {span.writer for it in partitions for span in it.spans if span.key == current}
    pairs = [(earlier[it.offsets[:3]], it) for it in partitions if it.offsets[:3] in earlier]
    spans = (span for before, now in pairs for span in _list_late_spans(before, now, current))
    for writer, key in sorted({(span.writer, span.key) for span in spans}):
        was_updated = any(writer in _list_changed(before, key, current) for before, _ in pairs)
        has_just_restarted = writer in updated and not was_updated
        if not has_just_restarted:
            yield writer, key


def _list_late_spans(before: PartitionKeys, now: PartitionKeys, current: str) -> Iterator[KeySpan]:
    """Yield the spans of other keys that have grown since the change to *current* was seen."""
    for span in now.spans:
        has_grown = span.writer and span.key != current and span.last >= before.offsets.end
        if has_grown and _list_changed(before, span.key, current):
            yield span


def _list_changed(partition: PartitionKeys, former: str, current: str) -> set[str]:
    """Return the writers that have changed from one key to the other in a partition."""
    # A record from before the former key's time does not show a change back.
    began = min((it.first for it in partition.spans if it.key == former), default=-1)
    return {it.writer for it in partition.spans if it.key == current and it.last > began} - {""}


def _describe(topic: str, writer: str, holders: list[str]) -> str:
    fix = f"{describe_update([writer])}, on all its instances" if writer else "find its producer"
    return (
        f"since the previous verification, {writer or 'an undeclared writer'} has written a record "
        f"to {topic} that {abbreviate(holders)} can decrypt: {fix}. This clears when no such "
        "record arrives between two verifications"
    )
