"""How far MirrorMaker has copied topics, and where it is to go on.

What it has copied ends with the newest messages that the other cluster has, and these are looked
for here: the last that is found, as some come twice and others are compacted away. A process of its
own, as `message_keys` is.
"""

from __future__ import annotations

import json
import shlex
import struct
from collections import Counter, deque
from collections.abc import Iterable, Iterator, Mapping, Sequence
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
from confluent_kafka.admin import AdminClient, ConfigResource
from strongbox_messages import load

from strongbox.cli.command import OneLine
from strongbox.cli.message_keys import ERRORS, TIMEOUT, main, reason
from strongbox.roles.common import files

# From an offset that a partition does not have, MirrorMaker goes to its beginning. Nothing else
# says so to workers: they refuse -1, and asked to forget an offset those of 3.9 never answer.
_BEGINNING = 1 << 62
_AT_ONCE = 8  # topics
_COUNTED = 10_000  # messages that are read to count them; of more, offsets tell
_LAST = 100  # offsets among which there is a message: those that end transactions are none
Mark = tuple[bytes | None, bytes | None, int]  # by which a message is the same in both clusters


class Part(NamedTuple):
    """A partition: offsets of its first message and of the next one."""

    number: int
    first: int
    end: int


@dataclass(frozen=True)
class Side:
    """Each thread has its own.

    :param settings: of librdkafka.
    """

    name: str
    settings: Mapping[str, str]

    @cached_property
    def consumer(self) -> Consumer:
        return self._consumer("read_committed")

    def _consumer(self, isolation: str) -> Consumer:
        own = {"group.id": "mirror", "log_level": 0, "enable.auto.commit": False,
               "enable.partition.eof": True, "auto.offset.reset": "earliest",
               "isolation.level": isolation}  # fmt: skip
        return Consumer({**own, **self.settings})

    def silent(self) -> str:
        """Why no broker answers, if none does."""
        try:
            self.consumer.list_topics(timeout=TIMEOUT)
        except KafkaException as error:
            return reason(error)
        return ""

    def numbers(self, topic: str) -> list[int]:
        """Of its partitions; none where there is no such topic."""
        found = self.consumer.list_topics(topic, TIMEOUT).topics[topic]
        if found.error and found.error.code() != KafkaError.UNKNOWN_TOPIC_OR_PART:
            raise KafkaException(found.error)
        return [*found.partitions]

    def parts(self, topic: str) -> list[Part]:
        return [
            Part(
                number, *self.consumer.get_watermark_offsets(TopicPartition(topic, number), TIMEOUT)
            )
            for number in self.numbers(topic)
        ]

    def hidden(self, topic: str, parts: Sequence[Part]) -> int:
        """How many messages come when the transactions have ended that are still open."""
        hasty = self._consumer("read_uncommitted")
        return sum(
            hasty.get_watermark_offsets(TopicPartition(topic, item.number), TIMEOUT)[1] - item.end
            for item in parts
        )

    def read(self, topic: str, parts: Sequence[Part], done: set[int]) -> Iterator[Message]:
        """All messages that these have, and none that came since.

        :param done: numbers of partitions of which no more is wanted.
        """
        ends = {item.number: item.end for item in parts if item.first < item.end}
        self.consumer.assign(
            [TopicPartition(topic, it.number, it.first) for it in parts if it.number in ends]
        )
        while ends.keys() - done:
            message = self.consumer.poll(TIMEOUT)
            if message is None:
                raise OneLine(
                    f"{topic}: no response from the brokers of {self.name} for {TIMEOUT:.0f} s: "
                    "check that they run and that this machine reaches their client listener"
                )
            number, next_, error = message.partition(), message.offset(), message.error()
            if error and error.code() != KafkaError._PARTITION_EOF:
                raise KafkaException(error)
            if number is None or next_ is None or number not in ends:
                continue  # written since
            if not error:
                next_ += 1
                if next_ <= ends[number] and number not in done:
                    yield message
            # A new leader may say for a moment that a partition ends earlier.
            if next_ >= ends[number]:
                del ends[number]

    def since(self, topic: str, parts: Sequence[Part], times: Mapping[int, int]) -> list[Part]:
        """Partitions from the first message on that is as new."""
        asked = [
            TopicPartition(topic, item.number, times[item.number])
            for item in parts
            if item.number in times
        ]
        found = self.consumer.offsets_for_times(asked, TIMEOUT) if asked else []
        for item in found:
            if item.error:
                raise KafkaException(item.error)
        begins = {item.partition: item.offset for item in found}
        return [
            item._replace(first=item.end if (at := begins.get(item.number, 0)) < 0 else
                          max(item.first, at))
            for item in parts
        ]  # fmt: skip

    def setting(self, topic: str, name: str) -> str:
        admin = AdminClient({"log_level": 0, **self.settings})
        asked = ConfigResource(ConfigResource.Type.TOPIC, topic)
        (answer,) = admin.describe_configs([asked], request_timeout=TIMEOUT).values()
        return str(answer.result()[name].value)

    def write(self, topic: str, messages: Iterable[tuple[bytes, bytes]]) -> None:
        """By their keys, in their order, as Java does."""
        own = {"partitioner": "murmur2_random", "log_level": 0, "enable.idempotence": True}
        producer, refused = Producer({**own, **self.settings}), list[KafkaError]()
        for key, value in messages:
            producer.produce(
                topic, value, key,
                on_delivery=lambda error, _: refused.append(error) if error else None,
            )  # fmt: skip
        producer.flush()
        if refused:
            raise KafkaException(refused[0])


def _mark(message: Message, own_time: bool) -> Mark:
    """MirrorMaker gives a copy the time that the message has at its source.

    :param own_time: the target gives it another.
    """
    return message.key(), message.value(), 0 if own_time else message.timestamp()[1]


def _newest(topic: str, side: Side) -> dict[int, list[Message]]:
    """The last messages of each partition."""
    found = dict[int, list[Message]]()
    ends = [item._replace(first=max(item.first, item.end - _LAST)) for item in side.parts(topic)]
    for message in side.read(topic, ends, set()):
        found.setdefault(message.partition() or 0, []).append(message)
    return found


def copied(topic: str, source: Side, target: Side) -> tuple[list[Part], list[int]]:
    """What the target does not have of the source's partitions, and numbers of those of which the
    source does not have the target's newest message.

    :raises OneLine: where there is no such topic.
    """
    parts = source.parts(topic)
    if not parts:
        raise OneLine(
            f"{topic}: there is no such topic in {source.name}: run deploys/access.py for that "
            "cluster"
        )
    newest = _newest(topic, target)
    # The newest may have been compacted away, but not all before it.
    compacts = bool(newest) and "compact" in source.setting(topic, "cleanup.policy")
    begins = {
        number: min(item.timestamp()[1] for item in (some if compacts else some[-1:]))
        for number, some in newest.items()
    }
    near = source.since(topic, parts, begins)
    own_time = {
        number: some[-1].timestamp()[0] == TIMESTAMP_LOG_APPEND_TIME
        for number, some in newest.items()
    }
    # Such a time is later than the source's, by as much as the copy was late.
    begin = [whole if own_time.get(item.number) else item
             for item, whole in zip(near, parts, strict=True)]  # fmt: skip
    marks = {
        number: [_mark(item, own_time[number]) for item in some] for number, some in newest.items()
    }
    # Messages can be the same, too.
    there = {number: Counter(some) for number, some in marks.items()}
    recent = {number: deque[Mark](maxlen=len(some)) for number, some in marks.items()}
    after, met = dict[int, int](), set[int]()
    done = {item.number for item in parts} - newest.keys()
    for message in source.read(topic, begin, done):
        number, next_ = message.partition() or 0, (message.offset() or 0) + 1
        mark, last = _mark(message, own_time[number]), marks[number][-1]
        # In its place there is a newer one with its key then.
        if mark == last or (compacts and mark[0] == last[0] and mark[2] >= last[2]):
            met.add(number)
        if own_time[number]:
            # Those before it tell which of several it is; if they do not, none may be left out.
            recent[number].append(mark)
            if mark == last:
                after.setdefault(number, next_)
                if [*recent[number]] == marks[number]:
                    after[number] = next_
                    done.add(number)
        elif there[number][mark]:
            there[number][mark] -= 1
            after[number] = next_
            if not there[number][last]:
                done.add(number)
    lacks = [
        item.number
        for item, whole in zip(near, parts, strict=True)
        # Where nothing older is left, it was deleted for its age.
        if item.number in newest.keys() - met and not 0 < whole.first == item.first
    ]
    return [item._replace(first=after.get(item.number, item.first)) for item in begin], lacks


def _count(topic: str, source: Side, rest: Sequence[Part]) -> int:
    count = sum(item.end - item.first for item in rest)
    if count <= _COUNTED:
        count = sum(1 for _ in source.read(topic, rest, set()))
    return count + source.hidden(topic, rest)


class Said(NamedTuple):
    """:ivar place: where workers go on in the topic."""

    line: str
    place: Sequence[object] = ()


def go_on(topic: str, source: Side, target: Side, by_workers: bool = False) -> Said:
    """Notes what the target has, as MirrorMaker does: it may have come another way.

    :param by_workers: the target's workers copy, so the notes are returned instead.
    :raises OneLine: when the target has more.
    """
    rest, lacks = copied(topic, source, target)
    if lacks:
        raise OneLine(
            f"{topic}: {target.name} has messages that {source.name} does not have: first run "
            f"MirrorMaker from {target.name} to {source.name} until they are copied, then run "
            "--resume again (see `strongbox help other-site`)"
        )
    ends = {item.number: item.end for item in target.parts(topic)}
    notes = f"mm2-offsets.{source.name}.internal"
    # In a cluster that was made again there is neither.
    if not by_workers and (any(ends.values()) or target.numbers(notes)):
        target.write(notes, (_offset(source.name, topic, item) for item in rest))
    syncs = f"mm2-offset-syncs.{target.name}.internal"
    if source.numbers(syncs):
        source.write(syncs, (_sync(topic, item, ends.get(item.number, 0)) for item in rest))
    return Said(
        f"{topic}: {target.name} will receive {_count(topic, source, rest)} remaining messages, "
        "and all new ones",
        [_of_workers(source.name, topic, item) for item in rest if by_workers],
    )


def _offset(source: str, topic: str, item: Part) -> tuple[bytes, bytes]:
    """After which message MirrorMaker goes on."""
    of = _partition(source, topic, item)
    return _packed(["MirrorSourceConnector", of]), _packed({"offset": item.first - 1})


def _of_workers(source: str, topic: str, item: Part) -> object:
    """The same for Connect's REST port."""
    after = item.first - 1 if item.first else _BEGINNING
    return {"partition": _partition(source, topic, item), "offset": {"offset": after}}


def _partition(source: str, topic: str, item: Part) -> object:
    """In MirrorMaker's own order."""
    return {"cluster": source, "partition": item.number, "topic": topic}


def _packed(value: object) -> bytes:
    """As MirrorMaker writes it, which compares bytes."""
    return json.dumps(value, separators=(",", ":")).encode()


def _sync(topic: str, item: Part, end: int) -> tuple[bytes, bytes]:
    """Which message is the target's last, by which MirrorMaker finds out where groups are there.

    :param end: of the target's partition. One that is new begins before the first: that takes back
        all that was known of a former one.
    """
    name = topic.encode()
    last = (item.first - 1, end - 1) if end else (-1, -1)
    return struct.pack(f">h{len(name)}si", len(name), name, item.number), struct.pack(">qq", *last)


def told(topic: str, source: Side, target: Side) -> Said:
    rest, _ = copied(topic, source, target)
    return Said(
        f"{topic}: {_count(topic, source, rest)} messages are not mirrored to {target.name} yet"
    )


def last(topic: str, source: Side, target: Side) -> Said:
    """What is known of a source that is gone."""
    times = [some[-1].timestamp()[1] / 1000 for some in _newest(topic, target).values()]
    at = f"{datetime.fromtimestamp(max(times), UTC):%Y-%m-%d %H:%M:%S} UTC" if times else "never"
    return Said(
        f"{topic}: the last message in {target.name} was written {at}, and {source.name} is "
        "unreachable"
    )


def report(
    sides: Sequence[tuple[str, str]],
    topics: Mapping[str, Sequence[str]],
    resume: bool,
    places: Mapping[str, tuple[str, str]] | None = None,
) -> Iterator[str]:
    """
    :param sides: each cluster's name, and a file with librdkafka's settings.
    :param topics: by the cluster where applications write them.
    :param resume: have MirrorMaker go on after what is there.
    :param places: by each cluster whose workers copy, the file for their place, and the command
        that starts them.
    :raises OneLine: at the end, with what could not be told or done.
    """
    failed = []
    first, second = (Side(name, _settings(Path(file))) for name, file in sides)
    gone = {side.name: why for side in (first, second) if (why := side.silent())}
    failed += [f"{name} does not answer: {why}" for name, why in gone.items()]
    for source, target in ((first, second), (second, first)):
        if target.name in gone or (resume and gone):
            continue
        file, start = (places or {}).get(target.name, ("", ""))
        place, before = list[object](), len(failed)
        resumed = partial(go_on, by_workers=bool(file))
        act = last if source.name in gone else resumed if resume else told
        with ThreadPoolExecutor(_AT_ONCE) as pool:
            jobs = {
                topic: pool.submit(act, topic, replace(source), replace(target))
                for topic in topics[source.name]
            }
            for topic, job in jobs.items():
                try:
                    said = job.result()
                    place += said.place
                    yield said.line
                except OneLine as error:
                    failed.append(error.message)
                except ERRORS as error:
                    failed.append(f"{topic}: {reason(error)}")
        # With half a place, workers would copy the other topics anew.
        if file and len(failed) == before:
            if place:
                _keep(Path(file), place)
                start += f" --data {shlex.quote(f'connectors_offsets={Path(file).parent}')}"
            yield f"to resume the workers of {target.name} from these offsets, run: {start}"
    if failed:
        raise OneLine("\n".join(failed))


def _keep(file: Path, place: Sequence[object]) -> None:
    try:
        file.parent.mkdir(exist_ok=True)
        files.write(file, json.dumps({"offsets": place}).encode())
    except OSError as error:
        raise OneLine(
            f"{file} cannot be written: {error.strerror}; make its directory writable, then run "
            "again"
        ) from None


def _settings(file: Path) -> dict[str, str]:
    """Paths in it are those of another machine, where MirrorMaker runs."""
    found = load(file)
    there = found.get("ssl.ca.location", "").rpartition("/")[0]
    return {
        name: value.replace(f"{there}/", f"{file.parent.absolute()}/", 1) if there else value
        for name, value in found.items()
    }


if __name__ == "__main__":
    main(report)
