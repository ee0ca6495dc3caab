"""Measures MirrorMaker's replication lag, and sets the offsets from which it resumes.

Progress is found by searching the source cluster for the target cluster's newest messages. The last
match counts, because some messages are duplicated and others are removed by compaction. Runs as a
separate process, because pyinfra replaces the threads that librdkafka needs.
"""

from __future__ import annotations

import json
import shlex
import struct
from collections import Counter, deque
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, replace
from datetime import UTC, datetime
from functools import cached_property, partial
from pathlib import Path
from typing import NamedTuple

from confluent_kafka import (
    TIMESTAMP_LOG_APPEND_TIME,
    Consumer,
    KafkaError,
    KafkaException,
    Message,
    Producer,
    TopicPartition,
)
from confluent_kafka.admin import ConfigResource
from strongbox_messages import load_properties

from strongbox.operator_io import atomic_write
from strongbox.operator_io.errors import OperatorError
from strongbox.workflows.messages.key_usage import (
    ERRORS,
    TIMEOUT,
    create_admin_client,
    format_client_error,
    main,
)

# An out-of-range offset, which makes MirrorMaker start at the partition's beginning. Workers offer
# no other way: they reject -1, and in Kafka 3.9 they never answer a request to delete an offset.
_BEGINNING = 1 << 62
_PARALLEL_TOPICS = 8
_MAX_EXACT_COUNT = 10_000  # a larger lag is estimated from offsets, without reading the messages
_TAIL_OFFSETS = 100  # enough to include a message, as transaction markers take offsets too
# Key, value and timestamp, which identify a message in both clusters.
MessageFingerprint = tuple[bytes | None, bytes | None, int]


class PartitionRange(NamedTuple):
    """A range of offsets in a partition, from `first` up to but excluding `end`."""

    number: int
    first: int
    end: int


@dataclass(frozen=True)
class ClusterClient:
    """A client for one of the two mirrored clusters. Each thread needs its own instance.

    :param settings: librdkafka's settings.
    """

    name: str
    settings: Mapping[str, str]

    @cached_property
    def consumer(self) -> Consumer:
        return self._create_consumer("read_committed")

    def _create_consumer(self, isolation: str) -> Consumer:
        own = {
            "group.id": "mirror",
            "log_level": 0,
            "enable.auto.commit": False,
            "enable.partition.eof": True,
            "auto.offset.reset": "earliest",
            "isolation.level": isolation,
        }
        return Consumer({**own, **self.settings})

    def find_connection_error(self) -> str:
        """Return the reason why no broker responds, or an empty string if one does."""
        try:
            self.consumer.list_topics(timeout=TIMEOUT)
        except KafkaException as error:
            return format_client_error(error)
        return ""

    def list_partitions(self, topic: str) -> list[int]:
        """Return the topic's partition numbers; empty if the topic does not exist."""
        metadata = self.consumer.list_topics(topic, TIMEOUT).topics[topic]
        if metadata.error and metadata.error.code() != KafkaError.UNKNOWN_TOPIC_OR_PART:
            raise KafkaException(metadata.error)
        return [*metadata.partitions]

    def fetch_offset_ranges(self, topic: str) -> list[PartitionRange]:
        return [
            PartitionRange(
                number, *self.consumer.get_watermark_offsets(TopicPartition(topic, number), TIMEOUT)
            )
            for number in self.list_partitions(topic)
        ]

    def count_open_transaction_offsets(self, topic: str, parts: Sequence[PartitionRange]) -> int:
        """Return how many offsets after the ranges `parts` are hidden from read_committed consumers
        by open transactions.
        """
        reader = self._create_consumer("read_uncommitted")
        return sum(
            reader.get_watermark_offsets(TopicPartition(topic, item.number), TIMEOUT)[1] - item.end
            for item in parts
        )

    def read_messages_in_ranges(
        self, topic: str, parts: Sequence[PartitionRange], done: set[int]
    ) -> Iterator[Message]:
        """Yield all messages in the offset ranges `parts`, and none that were written later.

        :param done: partitions to stop reading; the caller may add to the set while iterating.
        """
        ends = {item.number: item.end for item in parts if item.first < item.end}
        self.consumer.assign(
            [
                TopicPartition(topic, part.number, part.first)
                for part in parts
                if part.number in ends
            ]
        )
        while ends.keys() - done:
            message = self.consumer.poll(TIMEOUT)
            if message is None:
                raise OperatorError(
                    f"{topic}: no response from the brokers of {self.name} for {TIMEOUT:.0f} s: "
                    "check that they run and that this machine reaches their client listener"
                )
            number, next_, error = message.partition(), message.offset(), message.error()
            if error and error.code() != KafkaError._PARTITION_EOF:
                raise KafkaException(error)
            if number is None or next_ is None or number not in ends:
                continue  # written after the range was fetched
            if not error:
                next_ += 1
                if next_ <= ends[number] and number not in done:
                    yield message
            # Rely on offsets, not EOF: a new leader may briefly report an earlier end.
            if next_ >= ends[number]:
                del ends[number]

    def narrow_ranges_by_time(
        self, topic: str, parts: Sequence[PartitionRange], times: Mapping[int, int]
    ) -> list[PartitionRange]:
        """Shorten the offset ranges `parts` to start at the first message with a timestamp of at
        least ``times[partition]``.
        """
        queries = [
            TopicPartition(topic, item.number, times[item.number])
            for item in parts
            if item.number in times
        ]
        offsets = self.consumer.offsets_for_times(queries, TIMEOUT) if queries else []
        for item in offsets:
            if item.error:
                raise KafkaException(item.error)
        begins = {item.partition: item.offset for item in offsets}
        narrowed = []
        for part in parts:
            begin = begins.get(part.number, 0)  # negative if no message is that recent
            narrowed.append(part._replace(first=part.end if begin < 0 else max(part.first, begin)))
        return narrowed

    def fetch_topic_config(self, topic: str, name: str) -> str:
        admin = create_admin_client(self.settings)
        resource = ConfigResource(ConfigResource.Type.TOPIC, topic)
        (future,) = admin.describe_configs([resource], request_timeout=TIMEOUT).values()
        return str(future.result()[name].value)

    def produce_records(self, topic: str, messages: Iterable[tuple[bytes, bytes]]) -> None:
        """Produce key-value pairs to `topic` in order, partitioned by key as the Java
        client does.
        """
        defaults = {"partitioner": "murmur2_random", "log_level": 0, "enable.idempotence": True}
        producer, errors = Producer({**defaults, **self.settings}), list[KafkaError]()
        for key, value in messages:
            producer.produce(
                topic,
                value,
                key,
                on_delivery=lambda error, _: errors.append(error) if error else None,
            )
        producer.flush()
        if errors:
            raise KafkaException(errors[0])


def _fingerprint_message(message: Message, uses_append_time: bool) -> MessageFingerprint:
    """Return a message's key, value and timestamp, which MirrorMaker preserves in the copy.

    :param uses_append_time: the target topic uses LogAppendTime, so the timestamp is ignored.
    """
    return message.key(), message.value(), 0 if uses_append_time else message.timestamp()[1]


def _read_latest_messages(topic: str, side: ClusterClient) -> dict[int, list[Message]]:
    """Return the last messages of each partition of `topic`, by partition number."""
    by_partition = dict[int, list[Message]]()
    tails = [
        item._replace(first=max(item.first, item.end - _TAIL_OFFSETS))
        for item in side.fetch_offset_ranges(topic)
    ]
    for message in side.read_messages_in_ranges(topic, tails, set()):
        by_partition.setdefault(message.partition() or 0, []).append(message)
    return by_partition


class _PartitionSearch:
    """Looks for the target's newest messages of a partition among the source's messages.

    :ivar resume_at: the source's offset after the last message that the target has, if known.
    :ivar is_matched: the source has the target's newest message, or one that has replaced it.
    :ivar is_done: later messages of the source cannot change the result.
    """

    def __init__(self, newest: Sequence[Message], *, is_compacted: bool) -> None:
        self.uses_append_time = newest[-1].timestamp()[0] == TIMESTAMP_LOG_APPEND_TIME
        self.resume_at: int | None = None
        self.is_matched = False
        self.is_done = False
        self._is_compacted = is_compacted
        self._tail = [_fingerprint_message(message, self.uses_append_time) for message in newest]
        self._last = self._tail[-1]
        self._unmatched = Counter(self._tail)  # counted, as several messages can be identical
        self._recent = deque[MessageFingerprint](maxlen=len(self._tail))

    def compare(self, message: Message) -> None:
        """Take account of the source's next message."""
        fingerprint = _fingerprint_message(message, self.uses_append_time)
        next_offset = (message.offset() or 0) + 1
        if fingerprint == self._last or self._has_replaced_last(fingerprint):
            self.is_matched = True
        if self.uses_append_time:
            self._match_by_sequence(fingerprint, next_offset)
        else:
            self._match_by_count(fingerprint, next_offset)

    def _has_replaced_last(self, fingerprint: MessageFingerprint) -> bool:
        """Return whether compaction may have removed the newest message in favour of this one."""
        key, _, time = fingerprint
        last_key, _, last_time = self._last
        return self._is_compacted and key == last_key and time >= last_time

    def _match_by_sequence(self, fingerprint: MessageFingerprint, next_offset: int) -> None:
        # The preceding messages distinguish identical ones. If they do not, take the first match,
        # so that no message is skipped.
        self._recent.append(fingerprint)
        if fingerprint != self._last:
            return
        if [*self._recent] == self._tail:
            self.resume_at = next_offset
            self.is_done = True
        elif self.resume_at is None:
            self.resume_at = next_offset

    def _match_by_count(self, fingerprint: MessageFingerprint, next_offset: int) -> None:
        if not self._unmatched[fingerprint]:
            return
        self._unmatched[fingerprint] -= 1
        self.resume_at = next_offset
        if not self._unmatched[self._last]:
            self.is_done = True


def find_unmirrored_ranges(
    topic: str, source: ClusterClient, target: ClusterClient
) -> tuple[list[PartitionRange], list[int]]:
    """Find the offsets of `topic` in the source cluster that the target does not have yet.

    :return: the unmirrored range of each partition, and the numbers of the partitions whose newest
        message in the target is missing from the source.
    :raises OperatorError: if the source has no such topic.
    """
    parts = source.fetch_offset_ranges(topic)
    if not parts:
        raise OperatorError(
            f"{topic}: there is no such topic in {source.name}: apply the access_topics of that "
            "cluster"
        )
    newest = _read_latest_messages(topic, target)
    # Compaction may have removed the newest message from the source, but not all before it.
    is_compacted = bool(newest) and "compact" in source.fetch_topic_config(topic, "cleanup.policy")
    start_times = {
        number: _find_start_time(messages, is_compacted=is_compacted)
        for number, messages in newest.items()
    }
    recent_ranges = source.narrow_ranges_by_time(topic, parts, start_times)
    searches = {
        number: _PartitionSearch(messages, is_compacted=is_compacted)
        for number, messages in newest.items()
    }
    ranges = _choose_search_ranges(parts, recent_ranges, searches)

    done = {part.number for part in parts} - searches.keys()
    for message in source.read_messages_in_ranges(topic, ranges, done):
        number = message.partition() or 0
        searches[number].compare(message)
        if searches[number].is_done:
            done.add(number)

    unmirrored = [_skip_mirrored(part, searches.get(part.number)) for part in ranges]
    return unmirrored, _list_diverged_partitions(parts, recent_ranges, searches)


def _find_start_time(newest: Sequence[Message], *, is_compacted: bool) -> int:
    """Return the timestamp from which to search the source for the target's newest messages."""
    candidates = newest if is_compacted else newest[-1:]
    return min(message.timestamp()[1] for message in candidates)


def _choose_search_ranges(
    whole_ranges: Sequence[PartitionRange],
    recent_ranges: Sequence[PartitionRange],
    searches: Mapping[int, _PartitionSearch],
) -> list[PartitionRange]:
    # LogAppendTime is later than the source's timestamp by the lag, so search the whole partition.
    ranges = []
    for whole, recent in zip(whole_ranges, recent_ranges, strict=True):
        search = searches.get(recent.number)
        ranges.append(whole if search and search.uses_append_time else recent)
    return ranges


def _skip_mirrored(part: PartitionRange, search: _PartitionSearch | None) -> PartitionRange:
    if search is None or search.resume_at is None:
        return part
    return part._replace(first=search.resume_at)


def _list_diverged_partitions(
    whole_ranges: Sequence[PartitionRange],
    recent_ranges: Sequence[PartitionRange],
    searches: Mapping[int, _PartitionSearch],
) -> list[int]:
    """Return the partitions whose newest message in the target was never in the source."""
    diverged = []
    for whole, recent in zip(whole_ranges, recent_ranges, strict=True):
        search = searches.get(recent.number)
        # If nothing older is left in the source, retention deleted the message.
        is_deleted_by_retention = 0 < whole.first == recent.first
        if search and not search.is_matched and not is_deleted_by_retention:
            diverged.append(recent.number)
    return diverged


def _count_unmirrored_messages(
    topic: str, source: ClusterClient, rest: Sequence[PartitionRange]
) -> int:
    count = sum(item.end - item.first for item in rest)
    if count <= _MAX_EXACT_COUNT:
        count = sum(1 for _ in source.read_messages_in_ranges(topic, rest, set()))
    return count + source.count_open_transaction_offsets(topic, rest)


class TopicResult(NamedTuple):
    """The outcome of a lag or resume request for one topic.

    :ivar line: the text to print.
    :ivar place: the offsets from which Connect workers resume mirroring the topic.
    :ivar unmirrored: the number of messages that the target lacks, if known.
    :ivar last_mirrored: the time of the target's last message, if the source is unreachable.
    :ivar target_end: the sum of the target's end offsets, for which `place` is right.
    """

    line: str
    place: Sequence[object] = ()
    unmirrored: int | None = None
    last_mirrored: str | None = None
    target_end: int = 0


def set_resume_offsets(
    topic: str, source: ClusterClient, target: ClusterClient, by_workers: bool = False
) -> TopicResult:
    """Set MirrorMaker's offsets for `topic` so that it skips the messages that the target already
    has.

    Those messages may have reached the target another way, such as mirroring in the other
    direction.

    :param by_workers: the target's Connect workers mirror, so return the offsets instead of storing
        them.
    :raises OperatorError: if the target has messages that the source lacks.
    """
    target_ends = {item.number: item.end for item in target.fetch_offset_ranges(topic)}
    lag, diverged = find_unmirrored_ranges(topic, source, target)
    if diverged:
        raise OperatorError(
            f"{topic}: {target.name} has messages that {source.name} does not have: first run "
            f"MirrorMaker from {target.name} to {source.name} until they are copied, then run "
            "--resume again (see `strongbox help disaster-recovery`)"
        )
    offsets_topic = f"mm2-offsets.{source.name}.internal"
    # A rebuilt cluster has neither messages nor an offsets topic.
    if not by_workers and (any(target_ends.values()) or target.list_partitions(offsets_topic)):
        target.produce_records(
            offsets_topic, (_encode_offset_record(source.name, topic, item) for item in lag)
        )
    syncs_topic = f"mm2-offset-syncs.{target.name}.internal"
    if source.list_partitions(syncs_topic):
        source.produce_records(
            syncs_topic,
            (_encode_offset_sync(topic, item, target_ends.get(item.number, 0)) for item in lag),
        )
    return TopicResult(
        f"{topic}: {target.name} will receive {_count_unmirrored_messages(topic, source, lag)} "
        "remaining messages, and all new ones",
        [_make_connect_rest_offset(source.name, topic, item) for item in lag if by_workers],
        target_end=sum(target_ends.values()),
    )


def _encode_offset_record(source: str, topic: str, item: PartitionRange) -> tuple[bytes, bytes]:
    """Return the key and value of the offsets record that makes MirrorMaker resume at
    `item.first`.
    """
    partition = _make_source_partition(source, topic, item)
    return _encode_compact_json(["MirrorSourceConnector", partition]), _encode_compact_json(
        {"offset": item.first - 1}
    )


def _make_connect_rest_offset(source: str, topic: str, item: PartitionRange) -> object:
    """Return the offset for Connect's REST API that makes mirroring resume at `item.first`."""
    after = item.first - 1 if item.first else _BEGINNING
    return {"partition": _make_source_partition(source, topic, item), "offset": {"offset": after}}


def _make_source_partition(source: str, topic: str, item: PartitionRange) -> object:
    """Return Connect's source partition object, with its keys in the order that
    MirrorMaker uses.
    """
    return {"cluster": source, "partition": item.number, "topic": topic}


def _encode_compact_json(value: object) -> bytes:
    """Encode `value` as JSON without spaces, exactly as MirrorMaker does, since it compares the
    bytes.
    """
    return json.dumps(value, separators=(",", ":")).encode()


def _encode_offset_sync(topic: str, item: PartitionRange, end: int) -> tuple[bytes, bytes]:
    """Return the key and value of an offset-sync record, with which MirrorMaker translates group
    offsets.

    The record pairs the source and target offsets of the last mirrored message.

    :param end: the end offset of the target's partition. For a new, empty one both offsets are -1,
        which discards the syncs of any former partition.
    """
    name = topic.encode()
    last = (item.first - 1, end - 1) if end else (-1, -1)
    return struct.pack(f">h{len(name)}si", len(name), name, item.number), struct.pack(">qq", *last)


def report_topic_lag(topic: str, source: ClusterClient, target: ClusterClient) -> TopicResult:
    lag, _ = find_unmirrored_ranges(topic, source, target)
    count = _count_unmirrored_messages(topic, source, lag)
    return TopicResult(
        f"{topic}: {count} messages are not mirrored to {target.name} yet", unmirrored=count
    )


def report_last_mirrored_time(
    topic: str, source: ClusterClient, target: ClusterClient
) -> TopicResult:
    """Report the time of the newest message in the target, for use when the source is
    unreachable.
    """
    times = [
        messages[-1].timestamp()[1] / 1000
        for messages in _read_latest_messages(topic, target).values()
    ]
    at = f"{datetime.fromtimestamp(max(times), UTC):%Y-%m-%d %H:%M:%S} UTC" if times else "never"
    return TopicResult(
        f"{topic}: the last message in {target.name} was written {at}, and {source.name} is "
        "unreachable",
        last_mirrored=datetime.fromtimestamp(max(times), UTC).isoformat() if times else None,
    )


def report_lag_or_set_offsets(
    sides: Sequence[tuple[str, str]],
    topics: Mapping[str, Sequence[str]],
    resume: bool,
    places: Mapping[str, tuple[str, str]] | None = None,
    as_json: bool = False,
) -> Iterator[str]:
    """Yield each topic's replication lag or, with `resume`, set its offsets and yield the result.

    :param sides: each cluster's name, and the path of its librdkafka settings.
    :param topics: the topic names, by the cluster in which applications write them.
    :param resume: make MirrorMaker continue after the messages that the target already has.
    :param places: for each cluster whose Connect workers mirror, the file to write their offsets to
        and the command that starts them.
    :param as_json: yield one JSON list at the end, in place of the lines.
    :raises OperatorError: at the end, if a cluster or topic failed.
    """
    first, second = (ClusterClient(name, _load_client_settings(Path(file))) for name, file in sides)
    down = _find_unreachable_clusters([first, second])
    failures = [f"{name} does not answer: {cause}" for name, cause in down.items()]
    described = []
    for source, target in ((first, second), (second, first)):
        if target.name in down or (resume and down):
            continue
        offsets_file, start_command = (places or {}).get(target.name, ("", ""))
        action = _choose_action(
            is_source_down=source.name in down, resume=resume, by_workers=bool(offsets_file)
        )
        offsets: list[object] = []
        ends: dict[str, int] = {}
        topic_failures: list[str] = []
        for topic, result in _run_on_topics(action, topics[source.name], source, target):
            if isinstance(result, _TopicFailure):
                topic_failures.append(result.message)
                continue
            offsets += result.place
            ends[topic] = result.target_end
            described.append(_describe_result(topic, source, target, result))
            if not as_json:
                yield result.line
        failures += topic_failures
        # With incomplete offsets, the workers would copy the other topics from the beginning.
        if offsets_file and not topic_failures:
            command = _prepare_worker_resume(Path(offsets_file), offsets, ends, start_command)
            yield f"to resume the workers of {target.name} from these offsets, run: {command}"
    if as_json:
        yield json.dumps(described, indent=2)
    if failures:
        raise OperatorError("\n".join(failures))


class _TopicFailure(NamedTuple):
    message: str


_TopicAction = Callable[[str, ClusterClient, ClusterClient], TopicResult]


def _find_unreachable_clusters(clients: Sequence[ClusterClient]) -> dict[str, str]:
    """Return the cause, by the cluster's name."""
    causes = {}
    for client in clients:
        if cause := client.find_connection_error():
            causes[client.name] = cause
    return causes


def _choose_action(*, is_source_down: bool, resume: bool, by_workers: bool) -> _TopicAction:
    if is_source_down:
        return report_last_mirrored_time
    if resume:
        return partial(set_resume_offsets, by_workers=by_workers)
    return report_topic_lag


def _run_on_topics(
    action: _TopicAction, topics: Sequence[str], source: ClusterClient, target: ClusterClient
) -> Iterator[tuple[str, TopicResult | _TopicFailure]]:
    """Run `action` on the topics in parallel, and yield each one's result or error in order."""
    with ThreadPoolExecutor(_PARALLEL_TOPICS) as pool:
        # Each thread gets its own copies of the clients.
        jobs = {
            topic: pool.submit(action, topic, replace(source), replace(target)) for topic in topics
        }
        for topic, job in jobs.items():
            result: TopicResult | _TopicFailure
            try:
                result = job.result()
            except OperatorError as error:
                result = _TopicFailure(str(error))
            except ERRORS as error:
                result = _TopicFailure(f"{topic}: {format_client_error(error)}")
            yield topic, result


def _describe_result(
    topic: str, source: ClusterClient, target: ClusterClient, result: TopicResult
) -> dict[str, object]:
    return {
        "topic": topic,
        "source": source.name,
        "target": target.name,
        "unmirrored": result.unmirrored,
        "last_mirrored": result.last_mirrored,
    }


def _prepare_worker_resume(
    file: Path, offsets: Sequence[object], ends: Mapping[str, int], start_command: str
) -> str:
    """Write the offsets for Connect workers, and return the command that resumes from them."""
    if not offsets:
        return start_command
    _write_offsets_file(file, {"offsets": offsets, "target_ends": ends})
    return f"{start_command} --data {shlex.quote(f'connectors_offsets={file.parent}')}"


def _write_offsets_file(file: Path, content: Mapping[str, object]) -> None:
    try:
        file.parent.mkdir(exist_ok=True)
        atomic_write.write_atomically(file, json.dumps(content).encode())
    except OSError as error:
        raise OperatorError(
            f"{file} cannot be written: {error.strerror}; make its directory writable, then run "
            "again"
        ) from None


def _load_client_settings(file: Path) -> dict[str, str]:
    """Load a client's librdkafka settings, pointing their certificate paths at the local folder of
    `file`.

    The paths in the file are those of the machine that runs MirrorMaker.
    """
    loaded = load_properties(file)
    base = loaded.get("ssl.ca.location", "").rpartition("/")[0]
    return {
        name: value.replace(f"{base}/", f"{file.parent.absolute()}/", 1) if base else value
        for name, value in loaded.items()
    }


if __name__ == "__main__":
    main(report_lag_or_set_offsets)
