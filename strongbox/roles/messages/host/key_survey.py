"""Finds the keys that stored records name, on a broker. Only names and offsets leave the host.

A survey continues the previous one. It reads the new records, and looks for one record of each key
that was found before, as retention or compaction may have removed them all.
"""

from __future__ import annotations

import random
import re
import time
from collections import deque
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import ExitStack
from typing import NamedTuple

from strongbox.protocol.any_server_query import (
    ServerConnection,
    fetch_cluster_metadata,
    make_server_connect_function,
    query_any_server,
)
from strongbox.protocol.codec import ProtocolError
from strongbox.protocol.kafka_api import Transport
from strongbox.protocol.record_batches import Batch, fetch_batches
from strongbox.roles.messages.host.plaintext_search import (
    OffsetRange,
    fetch_topic_ids,
    list_offset_ranges,
)

#: ``SCHEME:ID``, and for age also ``,VERSION``. Another service's versions have the same holders.
KEY_PATTERN = r"age:[A-Za-z0-9._-]{1,64},[0-9a-f]{16}|(aws-kms|vault):[!-+\--~]{1,255}"
WRITER_PATTERN = r"[A-Za-z0-9._-]{1,64}"
MAX_KEYS = 100  # in one partition; a writer can make them up
MAX_SPANS = 1000  # likewise
_HEADER_START = b"\xf8SB\x01"
_TEXTS_AT, _TEXTS, _MAX_CACHED_HEADERS = 23, 6, 4096
_TEXTS_END = 1024  # no valid header has a text beyond this
_MAX_VALUE_BYTES = 32 << 20  # of one fetch, whose batches can expand to gigabytes
_BYTES_PER_RECORD = 100  # in memory, beside its value


class KeySpan(NamedTuple):
    """The offsets between which all of a writer's records with a key are.

    :param is_seen: this survey has read one of them.
    :param writer: empty for copies: messages of another topic, or in Kafka Streams' frames.
    """

    key: str
    first: int
    last: int
    is_seen: bool = False
    writer: str = ""


class Origin(NamedTuple):
    """What a session header says about its messages."""

    key: str
    writer: str
    topic: str


class PartitionKeys(NamedTuple):
    """:param offsets: from the first record that was not read yet, to the partition's end.
    :param spans: the keys of the records before those.
    :param problem: why the survey could not go on, other than for lack of time.
    :param log_start: the partition's first offset.
    """

    offsets: OffsetRange
    spans: list[KeySpan]
    problem: str = ""
    log_start: int = 0


#: Returns some batches of a partition, from the start of a range on.
Fetch = Callable[[OffsetRange], Iterable[Batch]]


def survey_keys(
    connection: ServerConnection, pattern: str, before: list[PartitionKeys], limit_s: int
) -> list[PartitionKeys]:
    """Return the keys in each partition of the topics in a pattern, as far as the time allows.

    :raises OSError, ProtocolError: if the partitions cannot be listed.
    """
    partitions = list_offset_ranges(connection, pattern, fetch_topic_ids(connection))
    metadata = query_any_server(connection, fetch_cluster_metadata)
    leaders = {(it.topic, it.number): metadata.brokers.get(it.leader) for it in metadata.partitions}
    connect_to, deadline = make_server_connect_function(connection), time.monotonic() + limit_s
    transports: dict[str, Transport] = {}
    with ExitStack() as stack:

        def fetch(wanted: OffsetRange) -> list[Batch]:
            leader = leaders.get((wanted.topic, wanted.partition))
            if not leader:
                raise ProtocolError("it has no leader")
            # After an error, a late response would be taken for the next one.
            ask = transports.pop(leader, None) or stack.enter_context(connect_to(leader))
            fetched = fetch_batches(ask, wanted.topic, wanted.partition, wanted.start)
            batches = [*_limit_batches(fetched)]
            transports[leader] = ask
            return batches

        return read_keys(partitions, before, fetch, lambda: time.monotonic() < deadline)


def _limit_batches(batches: Iterable[Batch]) -> Iterator[Batch]:
    """Yield the first batches, until their values reach `_MAX_VALUE_BYTES`."""
    size = 0
    for batch in batches:
        yield batch
        size += sum(len(value) + _BYTES_PER_RECORD for _, value in batch.values)
        if size >= _MAX_VALUE_BYTES:
            return


def read_keys(
    partitions: Sequence[OffsetRange],
    before: Sequence[PartitionKeys],
    fetch: Fetch,
    has_time: Callable[[], bool],
) -> list[PartitionKeys]:
    """Read the partitions in turn, one fetch each, so that a large one hides no other."""
    earlier = {it.offsets[:3]: it for it in before}
    seen: dict[str, set[str]] = {}
    readers = [
        _PartitionReader(it, earlier.get(it[:3]), fetch, seen.setdefault(it.topic, set()))
        for it in partitions
    ]
    waiting = deque((it, it.read()) for it in random.sample(readers, len(readers)))
    while waiting and has_time():
        reader, steps = waiting.popleft()
        try:
            if next(steps, False):
                waiting.append((reader, steps))
        except (OSError, ProtocolError) as error:
            reader.problem = str(error) or type(error).__name__
    return [
        PartitionKeys(it.unread, [*it.spans.values()], it.problem, it.log_start) for it in readers
    ]


class _PartitionReader:
    """:param seen: the keys that were seen in any partition of the topic."""

    def __init__(
        self, stored: OffsetRange, before: PartitionKeys | None, fetch: Fetch, seen: set[str]
    ) -> None:
        self.unread, self.problem, self.log_start = stored, "", stored.start
        self.spans: dict[tuple[str, str], KeySpan] = {}  # by key and writer
        self._fetch, self._seen = fetch, seen
        # Otherwise it was truncated or restored, and is read again.
        if before and before.offsets.start <= stored.end and before.log_start <= stored.start:
            self.unread = stored._replace(start=max(stored.start, before.offsets.start))
            self.spans = {
                (it.key, it.writer): it._replace(first=max(it.first, stored.start), is_seen=False)
                for it in before.spans
                if it.last >= stored.start
            }

    def read(self) -> Iterator[bool]:
        """Update the spans, and yield True after each fetch."""
        for key, writer in [*self.spans]:
            while (key, writer) in self.spans and key not in self._seen:
                self._look_for(self.spans[key, writer])
                yield True
        while self.unread.start < self.unread.end:
            self._read_new_records()
            yield True

    def _look_for(self, span: KeySpan) -> None:
        """Shorten a span to its first record that is still stored, or drop it."""
        found, reached = self._fetch_keys(self.unread._replace(start=span.first, end=span.last + 1))
        name = (span.key, span.writer)
        if name in found:
            self.spans[name] = span._replace(first=found[name][0], is_seen=True)
            self._seen.add(span.key)
        elif reached > span.last:
            del self.spans[name]
        else:
            self.spans[name] = span._replace(first=reached)

    def _read_new_records(self) -> None:
        found, reached = self._fetch_keys(self.unread)
        names = {*self.spans, *found}
        if len({key for key, _ in names}) > MAX_KEYS:
            raise ProtocolError(f"its records name more than {MAX_KEYS} keys")
        if len(names) > MAX_SPANS:
            raise ProtocolError(f"its records name more than {MAX_SPANS} pairs of key and writer")
        for (key, writer), (first, last) in found.items():
            start = self.spans[key, writer].first if (key, writer) in self.spans else first
            self.spans[key, writer] = KeySpan(key, start, last, True, writer)
            self._seen.add(key)
        self.unread = self.unread._replace(start=reached)

    def _fetch_keys(
        self, wanted: OffsetRange
    ) -> tuple[dict[tuple[str, str], tuple[int, int]], int]:
        """Return the first and last offset by key and writer in one fetch, and the next offset."""
        found: dict[tuple[str, str], tuple[int, int]] = {}
        headers: dict[bytes, Origin] = {}
        reached = wanted.start
        for batch in self._fetch(wanted):
            for offset, value in batch.values:
                if wanted.start <= offset < wanted.end:
                    is_framed = not value.startswith(_HEADER_START)
                    for key, writer, topic in list_origins(value, headers):
                        name = (key, "" if is_framed or topic != wanted.topic else writer)
                        found[name] = (found[name][0] if name in found else offset, offset)
            reached = max(reached, min(batch.end, wanted.end))
        if reached == wanted.start:
            raise ProtocolError(f"its leader returned no record from offset {reached}")
        return found, reached


def list_origins(value: bytes, headers: dict[bytes, Origin]) -> Iterator[Origin]:
    """Yield the origin of each message in a value. Kafka Streams wraps several in one.

    :param headers: a cache of the origin in each session header.
    """
    at = value.find(_HEADER_START)
    while at >= 0:
        length = int.from_bytes(value[at + 4 : at + 6], "big")
        header = value[at : at + min(length, _TEXTS_END)]
        origin = headers.get(header)
        if origin is None:
            origin = _parse_origin(header)
            if len(headers) < _MAX_CACHED_HEADERS:
                headers[header] = origin
        if origin.key:
            yield origin
        at = value.find(_HEADER_START, at + (length if origin.key else 1))


def _parse_origin(header: bytes) -> Origin:
    """Return what a session header names; no key if these bytes are none."""
    texts: list[str] = []
    at = _TEXTS_AT
    while len(texts) < _TEXTS:
        if at >= len(header):
            return Origin("", "", "")
        texts.append(header[at + 1 : at + 1 + header[at]].decode("latin-1"))
        at += 1 + header[at]
    _, topic, writer, scheme, key_id, version = texts
    key = f"age:{key_id},{version}" if scheme == "age" else f"{scheme}:{key_id}"
    return Origin(
        key if re.fullmatch(KEY_PATTERN, key) else "",
        writer if re.fullmatch(WRITER_PATTERN, writer) else "",
        topic,
    )
