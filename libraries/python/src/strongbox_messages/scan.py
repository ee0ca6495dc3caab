"""Finds the keys that a topic's records still need, without decrypting them."""

from __future__ import annotations

from collections.abc import Callable, Collection, Sequence
from dataclasses import dataclass, field

from strongbox_messages import session_header
from strongbox_messages.errors import DecryptionError

Unwrap = Callable[[bytes], Sequence[bytes]]


@dataclass(frozen=True, order=True)
class Needed:
    """A wrapping key, as named in records' session headers.

    :param scheme: empty for records that name no key; `key_id` then has the reason.
    """

    scheme: str
    key_id: str
    key_version: str


@dataclass
class Records:
    """The records that need the same key.

    :param first: the earliest record timestamp in milliseconds; `last` is the latest.
    """

    count: int = 0
    first: int = 0
    last: int = 0
    partitions: set[int] = field(default_factory=set)

    def add(self, timestamp: int, partition: int) -> None:
        self.first = min(self.first, timestamp) if self.count else timestamp
        self.last = max(self.last, timestamp)
        self.count += 1
        self.partitions.add(partition)


class Scan:
    """Collects the keys of a topic's records in `needed`.

    Signatures are not checked: whoever can write to the topic can make a key look needed, but
    cannot hide one.

    :param unwrap: returns the messages in a value, for a topic in which a framework wraps them.
        Without it, a value counts as plaintext unless it begins with a session header.
    """

    def __init__(self, unwrap: Unwrap | None = None) -> None:
        self._unwrap = unwrap
        self.needed: dict[Needed, Records] = {}
        self._known: dict[bytes, Needed] = {}

    def add(self, value: bytes | None, timestamp: int, partition: int) -> None:
        for key in [_NULL] if value is None else self._keys(value):
            records = self.needed.get(key)
            if records is None:
                records = self.needed[key] = Records()
            records.add(timestamp, partition)

    def _keys(self, value: bytes) -> Collection[Needed]:
        """A record of Kafka Streams can hold several session headers, or one further on."""
        messages = self._unwrap(value) if self._unwrap else [value]
        is_encrypted = all(message.startswith(session_header.MAGIC) for message in messages)
        found = set() if is_encrypted else {_CLEAR}
        at = value.find(session_header.MAGIC)
        while at >= 0:
            try:
                data = session_header.split(value[at:])
                found.add(self._key(data))
                at += len(data)
            except DecryptionError as refused:
                if at == 0:
                    found.add(Needed("", refused.reason, ""))
                at += 1  # a later match may be a coincidence
            at = value.find(session_header.MAGIC, at)
        return found or [_CLEAR if messages else _NULL]

    def _key(self, data: bytes) -> Needed:
        known = self._known.get(data)
        if known is None:
            found = session_header.parse(data).header
            known = Needed(found.scheme, found.key_id, found.key_version)
            if len(self._known) >= _MAX_CACHED_HEADERS:
                self._known.clear()
            self._known[data] = known
        return known


_MAX_CACHED_HEADERS = 4096  # heads
_NULL, _CLEAR = Needed("", "null", ""), Needed("", "clear", "")
