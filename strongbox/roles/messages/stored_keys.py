"""Surveys the keys of the stored records, and hands the progress on to the next verification."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace

from pyinfra.api.exceptions import PyinfraError

from strongbox.engine.call_format import HostCallError
from strongbox.roles.messages.evidence import make_topic_pattern
from strongbox.roles.messages.host.key_survey import (
    KEY_PATTERN,
    WRITER_PATTERN,
    KeySpan,
    PartitionKeys,
)
from strongbox.roles.messages.host.plaintext_search import OffsetRange
from strongbox.roles.messages.recipients_without_reader import KnownReaders

SURVEY_LIMIT_S = 60
#: Takes a pattern of topics and the previous result, as `survey_keys` does.
Survey = Callable[[str, list[PartitionKeys]], list[PartitionKeys]]


@dataclass
class TopicKeys:
    """The keys of a topic's stored records, in the form of `KEY_PATTERN`.

    :param seen: this verification has read a record with each.
    :param earlier: an earlier one has, and the record may still be stored.
    :param unread: the number of records that no verification has read.
    """

    seen: set[str] = field(default_factory=set)
    earlier: set[str] = field(default_factory=set)
    unread: int = 0
    problem: str = ""


@dataclass(frozen=True)
class StoredKeys:
    """:param problem: why no record could be read. The rest is then the previous result.
    :param revisions: how many audiences the history had, by name in ``messages_topics``.
    :param previous: the result that this one continues.
    """

    partitions: Sequence[PartitionKeys] = ()
    problem: str = ""
    revisions: Mapping[str, int] = field(default_factory=dict)
    previous: StoredKeys | None = None

    def group_by_topic(self) -> dict[str, TopicKeys]:
        topics: dict[str, TopicKeys] = {}
        for offsets, spans, problem, _ in self.partitions:
            keys = topics.setdefault(offsets.topic, TopicKeys())
            keys.seen |= {it.key for it in spans if it.is_seen}
            keys.earlier |= {it.key for it in spans if not it.is_seen}
            keys.unread += offsets.end - offsets.start
            keys.problem = keys.problem or problem
        return topics

    def format_baseline(self) -> list[str]:
        """Return a line ``NAME REVISIONS`` for each declaration, and one for each partition:
        ``TOPIC ID NUMBER READ END START FIRST:LAST:WRITER:KEY ...``.
        """
        lines = [f"{name} {count}" for name, count in self.revisions.items()]
        for offsets, spans, _, log_start in self.partitions:
            words = [*map(str, offsets), str(log_start)]
            words += (f"{it.first}:{it.last}:{it.writer}:{it.key}" for it in spans)
            lines.append(" ".join(words))
        return lines


def survey_stored_keys(known: KnownReaders, baseline: Sequence[str], survey: Survey) -> StoredKeys:
    """Survey the topics and mirrors that are encrypted, or once were with age."""
    names = {*known.settings.topics, *known.history}
    names.update(name for it in known.settings.topics.values() for name in it.mirrors)
    names.update(name for items in known.history.values() for it in items for name in it.mirrors)
    if not names:
        return StoredKeys()
    pattern = make_topic_pattern(sorted(names))
    before = [it for it in _parse_partitions(baseline) if re.fullmatch(pattern, it.offsets.topic)]
    previous = StoredKeys(before, revisions=_parse_revisions(baseline))
    try:
        partitions = survey(pattern, before)
    except HostCallError as error:
        return replace(previous, problem=error.reason)
    except PyinfraError as error:
        return replace(previous, problem=str(error))
    if not all(_is_plausible(it, pattern) for it in partitions):
        problem = "the broker has reported impossible offsets or names: examine it"
        return replace(previous, problem=problem)
    revisions = {name: len(audiences) for name, audiences in known.history.items()}
    return StoredKeys(partitions, revisions=revisions, previous=previous)


def _is_plausible(partition: PartitionKeys, pattern: str) -> bool:
    offsets = partition.offsets
    return bool(
        re.fullmatch(pattern, offsets.topic)
        and 0 <= partition.log_start <= offsets.start <= offsets.end
        and re.fullmatch(r"[\w.-]+ [!-~]+", f"{offsets.topic} {offsets.topic_id}")
        and all(re.fullmatch(KEY_PATTERN, it.key) for it in partition.spans)
        and all(re.fullmatch(WRITER_PATTERN, it.writer) for it in partition.spans if it.writer)
    )


def _parse_revisions(lines: Iterable[str]) -> dict[str, int]:
    matches = (re.fullmatch(r"(\S+) ([0-9]{1,9})", line) for line in lines)
    return {it[1]: int(it[2]) for it in matches if it}


def _parse_partitions(lines: Iterable[str]) -> list[PartitionKeys]:
    """Of two lines for a partition, from reports that did not know of each other, take the last."""
    partitions = {}
    for line in lines:
        with suppress(ValueError):  # its partition is then read again
            topic, topic_id, number, read, end, log_start, *words = line.split(" ")
            fields = (word.split(":", 3) for word in words)
            spans = [
                KeySpan(key, int(first), int(last), writer=writer)
                for first, last, writer, key in fields
            ]
            offsets = OffsetRange(topic, topic_id, int(number), int(read), int(end))
            partitions[offsets[:3]] = PartitionKeys(offsets, spans, log_start=int(log_start))
    return [*partitions.values()]
