"""Finds the application's messages in the values of Kafka Streams' internal topics. Pure; runs on
hosts too.

Streams wraps what a serializer returns in formats of its own. Each reader below names the class
that writes its format. The changelogs of all other stores, also timestamped and versioned ones,
hold the bare message.

Internal topics are declared by a pattern. Callers do not unwrap the values of a topic that is
declared by its full name. ValueFormat.java makes the same checks in brokers.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator

from strongbox.roles.messages.host.record_sampler import FRAMED_BYTES

_NULL, _SAME_AS_PRIOR = -1, -2
_HAS_NO_HASH, _HASH_BYTES = 0x80, 16
# More than the fields of an encrypted message's head that are checked.
_LEAST_BYTES_OF_CUT_MESSAGE = 1000


class _OtherFormatError(Exception):
    """The value does not have the format that is being read."""


class _EndOfSampleError(Exception):
    """The value continues beyond the bytes that were sampled."""


class _Buffer:
    def __init__(self, value: bytes) -> None:
        self._value, self._position = value, 0
        self._is_cut = len(value) == FRAMED_BYTES

    @property
    def remaining(self) -> int:
        return len(self._value) - self._position

    def read(self, length: int) -> bytes:
        _require(length >= 0)
        if length > self.remaining:
            raise _EndOfSampleError if self._is_cut else _OtherFormatError
        self._position += length
        return self._value[self._position - length : self._position]

    def read_int(self, length: int = 4) -> int:
        return int.from_bytes(self.read(length), "big", signed=length > 1)

    def read_varint(self) -> int:
        zigzag = 0
        for shift in range(0, 35, 7):
            byte = self.read_int(1)
            zigzag |= (byte & 0x7F) << shift
            if byte < 0x80:
                return (zigzag >> 1) ^ -(zigzag & 1)
        raise _OtherFormatError

    def read_message(self, length: int) -> bytes:
        """Return a message, or its beginning if the sample ends within it."""
        if self._is_cut and length >= self.remaining:
            if self.remaining < _LEAST_BYTES_OF_CUT_MESSAGE:
                raise _EndOfSampleError
            length = self.remaining
        return self.read(length)


def _require(condition: object) -> None:
    if not condition:
        raise _OtherFormatError


def _read_buffered_record(buffer: _Buffer) -> Iterator[bytes]:
    """``BufferValue``, of ``suppress()`` and of a stream-table join with a grace period."""
    buffer.read(16)  # timestamp and offset
    _require(re.fullmatch(rb"[\w.-]{1,249}", buffer.read(buffer.read_int())))  # source topic
    buffer.read(4)  # partition
    # Record headers, which are never encrypted.
    for _ in range(max(buffer.read_int(), 0)):
        buffer.read(buffer.read_int())
        if (length := buffer.read_int()) != _NULL:
            buffer.read(length)
    for _ in ("prior", "old", "new"):
        if (length := buffer.read_int()) not in (_NULL, _SAME_AS_PRIOR):
            yield buffer.read_message(length)
    buffer.read(8)  # the time of buffering


def _read_unjoined_records(buffer: _Buffer) -> Iterator[bytes]:
    """``ListSerializer`` of ``LeftOrRightValue``, of a left or outer stream-stream join."""
    _require(buffer.read_int(1) == 1)  # each element follows its length
    count = buffer.read_int()
    _require(count > 0)
    for _ in range(count):
        length = buffer.read_int()
        _require(buffer.read_int(1) in (0, 1))  # the side of the join
        yield buffer.read_message(length - 1)


def _read_change(buffer: _Buffer) -> Iterator[bytes]:
    """``ChangedSerializer``, of a table's ``groupBy``: the new and the old message, then flags.

    With only one of the two, the value begins with that message.
    """
    yield buffer.read_message(buffer.read_varint())
    yield buffer.read_message(buffer.remaining)


def _read_subscription(buffer: _Buffer, instructions: range = range(4)) -> Iterator[bytes]:
    """``SubscriptionWrapperSerde``, of a foreign-key join: a hash and a record key, no message."""
    first = buffer.read_int(1)
    version = first & ~_HAS_NO_HASH
    instruction = buffer.read_int(1)
    _require(version in (0, 1) and instruction in instructions)
    # A value with a schema registry's ID begins with two zeros. So does one kind of deletion, but
    # only before Streams 3.3.
    _require((first, instruction) != (0, 0))
    if not first & _HAS_NO_HASH:
        buffer.read(_HASH_BYTES)
    if version == 0:
        buffer.read(buffer.remaining)
    else:
        buffer.read(buffer.remaining - 4)
        _require(buffer.read(4)[0] == 0)  # the key's partition
    yield from ()


def _read_stored_subscription(buffer: _Buffer) -> Iterator[bytes]:
    """Instructions 0 and 1 delete a subscription, so only the others are stored."""
    return _read_subscription(buffer, range(2, 4))


def _read_subscription_response(buffer: _Buffer) -> Iterator[bytes]:
    """``SubscriptionResponseWrapperSerde``: a hash, and the foreign table's message if any."""
    first = buffer.read_int(1)
    _require(first in (0, _HAS_NO_HASH))
    if not first & _HAS_NO_HASH:
        buffer.read(_HASH_BYTES)
    if buffer.remaining:
        yield buffer.read_message(buffer.remaining)


# By the end of the topic's name, in lower case. Streams numbers the joins that have no name.
_READERS: list[tuple[str, Callable[[_Buffer], Iterator[bytes]]]] = [
    (r"-subscription-registration(-\d+)?-topic", _read_subscription),
    (r"-subscription-response(-\d+)?-topic", _read_subscription_response),
    (r"-subscription-(store|state-store-\d+)-changelog", _read_stored_subscription),
    (r"-changelog", _read_buffered_record),
    (r"-changelog", _read_unjoined_records),
    (r"-repartition", _read_change),
]


def is_named_like_internal_topic(topic: str) -> bool:
    return any(re.search(f"{suffix}$", topic.lower()) for suffix, _ in _READERS)


def unwrap_messages(topic: str, value: bytes) -> list[bytes]:
    """Return the messages in a sampled value: the value itself, unless all of it has a format
    that Streams uses in a topic of that name.
    """
    for suffix, read in _READERS:
        if not re.search(f"{suffix}$", topic.lower()):
            continue
        buffer, messages = _Buffer(value), []
        try:
            for message in read(buffer):
                messages.append(message)  # one by one, as the sample may end
        except _OtherFormatError:
            continue
        except _EndOfSampleError:
            if messages:
                return messages
            continue
        if not buffer.remaining:
            return messages
    return [value]


def list_possible_join_names(topic: str) -> list[str]:
    """Return the names that a join can have whose buffer has this changelog.

    For a stream-table join with a grace period, Streams gives the serializer the join's name in
    place of a topic. The changelog is ``APPLICATION-NAME-Buffer-changelog``.
    """
    if not topic.endswith("-Buffer-changelog"):
        return []
    words = topic.split("-")[:-2]
    return ["-".join(words[start:]) for start in range(1, len(words))]
