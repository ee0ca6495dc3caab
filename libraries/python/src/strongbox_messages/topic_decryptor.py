"""Validates and decrypts one topic's records for a reader, and caches their sessions."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Collection, Iterator, Mapping
from datetime import UTC, datetime
from math import inf
from random import uniform
from threading import Event, RLock
from time import monotonic

from cryptography.exceptions import InvalidTag

from strongbox_messages import session as sessions
from strongbox_messages import session_header
from strongbox_messages.arguments import Buffer, to_bytes
from strongbox_messages.custody.protocol import (
    DeniedError,
    KeyProvider,
    KeyProviderError,
    WrongIdentityError,
)
from strongbox_messages.errors import DecryptionError, StoppedError, _describe_position, _name_topic
from strongbox_messages.session_header import MAGIC, NONCE, TAG, ParsedHeader
from strongbox_messages.settings import Declaration, Key

MAX_SESSIONS, MAX_REFUSALS = 4096, 1024  # sizes of the caches
SESSION_TTL, REFUSAL_TTL = 48 * 3600.0, 300.0  # seconds for which their entries are used
_SKIP_ADVICE = (
    ". If that cannot be fixed, skip records and restart: for all records of this key, remove it "
    "from strongbox.keys.TOPIC; for this writer session only, add {} to strongbox.skip.sessions"
)
_MAX_RETRY_DELAY = 30.0  # seconds between retries during an outage
_CLOSE_POLL_INTERVAL = 0.1  # seconds; a coroutine cannot wait for a thread's event

_Decrypt = Callable[[bytes, bytes, None], bytes]
_Session = tuple[bytes, _Decrypt, float]  # a session's header, decryption function and expiry
_Position = tuple[str, int | None, int | None]  # a record's topic, partition and offset

_log = logging.getLogger("strongbox_messages")


class TopicDecryptor:
    """Validates and decrypts the records of one topic. Thread-safe.

    The checks run in the order that the message format specifies.

    :param topic: the topic that is read, for error messages.
    :param origin: the topic that records were written to; differs if a mirror renames it.
    :param declared: the settings of the origin.
    :param skipped: salts of the sessions whose records are refused.
    :param providers: key providers by scheme.
    :param closing: set to end all waits.
    """

    def __init__(
        self,
        domain: str,
        topic: str,
        origin: str,
        declared: Declaration,
        skipped: Collection[bytes],
        providers: Mapping[str, KeyProvider],
        closing: Event,
    ) -> None:
        self._domain, self._topic, self.origin = domain, topic, origin
        self._keys, self._writers = frozenset(declared.keys), declared.writers
        self._clear_until, self.headers = declared.clear_until, declared.headers
        self._skipped = skipped
        self._providers, self._closing = providers, closing
        self._lock = RLock()  # held during requests to the key service
        self._count_lock = RLock()
        self._sessions: dict[bytes, _Session] = {}
        self._last_session: _Session = b"", _no_session, -inf
        self._refusals: dict[bytes, tuple[str, str, float]] = {}
        # By scheme, key ID and version: the kind of error that the key gives, and since when.
        self._key_errors: dict[tuple[str, str, str], tuple[type[KeyProviderError], float]] = {}
        self.plaintext_count = 0

    def decrypt(
        self, value: Buffer | None, partition: int | None = None, offset: int | None = None
    ) -> bytes | None:
        """Return the message in a record's value, waiting for the key service if necessary."""
        if type(value) is not bytes:
            if value is None:
                return None
            value = to_bytes(value)
        header, decrypt, expiry = self._last_session
        if not value.startswith(header) or monotonic() >= expiry:
            session = self._find_cached_session(value)
            if session is None:
                if not value.startswith(MAGIC) and self._accept_plaintext():
                    return value
                session = self._wait_for_session(value, (self._topic, partition, offset))
            self._last_session = header, decrypt, expiry = session
        nonce_at = len(header)
        ciphertext_at = nonce_at + NONCE
        try:
            return decrypt(value[nonce_at:ciphertext_at], value[ciphertext_at:], None)
        except InvalidTag, ValueError:
            error = DecryptionError(
                "content",
                "the record fails AES-GCM authentication: it was modified after encryption",
            )
            if len(value) < ciphertext_at + TAG:
                error = session_header.truncated_error()
            raise error.of(self._topic, partition, offset) from None

    async def decrypt_async(
        self, value: Buffer | None, partition: int | None, offset: int | None
    ) -> bytes | None:
        """Open the record's session without blocking the event loop, then decrypt the record."""
        if value is None:
            return None
        value = to_bytes(value)
        if value.startswith(MAGIC) and self._find_cached_session(value) is None:
            position, delays = (self._topic, partition, offset), _retry_delays()
            while not await asyncio.to_thread(self._try_to_open, value, position):
                retry_at = monotonic() + next(delays)
                while not self._closing.is_set() and monotonic() < retry_at:
                    await asyncio.sleep(_CLOSE_POLL_INTERVAL)
                if self._closing.is_set():
                    raise _closed_error(position)
        return self.decrypt(value, partition, offset)

    def after_fork(self, closing: Event) -> None:
        self._lock, self._count_lock, self._closing = RLock(), RLock(), closing

    def _find_cached_session(self, value: bytes) -> _Session | None:
        session = self._sessions.get(value[: int.from_bytes(value[4:6], "big")])
        return session if session and monotonic() < session[2] else None

    def _wait_for_session(self, value: bytes, position: _Position) -> _Session:
        delays = _retry_delays()
        while not (session := self._try_to_open(value, position)):
            if self._closing.wait(next(delays)):
                raise _closed_error(position)
        return session

    def _try_to_open(self, value: bytes, position: _Position) -> _Session | None:
        """Return a record's session, or None if the request to the key service must be retried.

        :raises DecryptionError: when the record is refused.
        :raises StoppedError: when no age identity opens it.
        """
        try:
            header = session_header.split(value)
            with self._lock:  # one thread calls the service; the others use its result
                return self._open_session(header)
        except DecryptionError as error:
            why = _name_topic(error.why, self.origin)
            raise DecryptionError(error.reason, why, *position) from None
        except KeyProviderError as error:
            session_id = session_header.parse(header).header.salt.hex()
            advice = _SKIP_ADVICE if isinstance(error, DeniedError) else " (session {})"
            problem = _name_topic(f"{error}{advice.format(session_id)}", self.origin)
            where = _describe_position(*position)
            if isinstance(error, WrongIdentityError):
                raise StoppedError(f"{where}: {problem}") from None
            _log.warning("%s: decryption is waiting for the key service: %s", where, problem)
            return None

    def _accept_plaintext(self) -> bool:
        """Return whether a plaintext record is accepted today, and count it if so."""
        if self._clear_until is None or datetime.now(UTC).date() > self._clear_until:
            return False
        with self._count_lock:
            self.plaintext_count += 1
        return True

    def _open_session(self, header: bytes) -> _Session:
        """Return the session of a session header, and cache it or its refusal.

        :raises KeyProviderError: when the request to the key service must be retried.
        """
        now = monotonic()
        session = self._sessions.get(header)
        if session and now < session[2]:
            return session
        reason, why, expiry = self._refusals.get(header, ("", "", now))
        if now < expiry:
            raise DecryptionError(reason, why)
        parsed = session_header.parse(header)  # not cached: a damaged header may be long
        try:
            self._check_header(parsed)
            decrypt = self._unwrap_session(parsed)
        except DecryptionError as error:
            refusal = error.reason, error.why, now + REFUSAL_TTL
            _put_bounded(self._refusals, MAX_REFUSALS, header, refusal)
            raise
        session = header, decrypt, now + SESSION_TTL
        _put_bounded(self._sessions, MAX_SESSIONS, header, session)
        return session

    def _check_header(self, parsed: ParsedHeader) -> None:
        """Run all checks that need no key service."""
        header = parsed.header
        if header.topic != self.origin:
            raise DecryptionError(
                "topic",
                f"the record was encrypted for topic {header.topic}: if it was mirrored from "
                f"there, set strongbox.renamed.{self._topic} = {header.topic}",
            )
        if header.domain != self._domain:
            raise DecryptionError(
                "domain",
                f"the record was encrypted with strongbox.domain = {header.domain}, but this "
                f"reader has {self._domain}: clusters that mirror each other need the same domain",
            )
        if Key(header.scheme, header.key_id) not in self._keys:
            raise DecryptionError(
                "key",
                f"the record's key {header.scheme}:{header.key_id} is not in "
                f"strongbox.keys.{self.origin}: update this reader's settings, unless the key "
                "was retired",
            )
        if header.writer not in self._writers:
            raise DecryptionError(
                "writer",
                f"the record's writer {header.writer} is not in strongbox.writers.{self.origin}: "
                "update this reader's settings, unless the record is forged",
            )
        if not any(sessions.signed_by(parsed, key) for key in self._writers[header.writer]):
            raise DecryptionError(
                "signature",
                f"writer {header.writer} has no public key in strongbox.writers.TOPIC that "
                "verifies the record's signature: update this reader's settings, unless the record "
                "is forged",
            )
        if header.salt in self._skipped:
            raise DecryptionError(
                "skipped",
                f"session {header.salt.hex()} is in strongbox.skip.sessions: remove it there to "
                "read this record",
            )

    def _unwrap_session(self, parsed: ParsedHeader) -> _Decrypt:
        """Unwrap the data key, and return the function that decrypts the session's records.

        :raises KeyProviderError: when the request to the key service must be retried.
        """
        header, now = parsed.header, monotonic()
        key = (header.scheme, header.key_id, header.key_version)
        try:
            data_key = self._providers[header.scheme].unwrap(header)
        except KeyProviderError as error:
            kind, since = self._key_errors.get(key, (None, now))
            if kind is not type(error):
                since = now
            self._key_errors[key] = type(error), since
            if now - since >= error.reader_grace:
                raise DecryptionError("unwrap", str(error)) from None
            raise
        self._key_errors.pop(key, None)
        if len(data_key) != sessions.DATA_KEY:
            raise DecryptionError(
                "unwrap",
                "the record's data key is not a 256-bit key, so the record cannot be decrypted: "
                "it is damaged or forged; find out who produced it",
            )
        cipher = sessions.cipher(parsed, data_key)
        if cipher is None:
            raise DecryptionError(
                "commitment",
                "the record's data key does not match its key commitment: the record is damaged "
                "or forged; find out who produced it",
            )
        return cipher.decrypt


def _retry_delays() -> Iterator[float]:
    delay = 1.0
    while True:
        yield delay * uniform(0.5, 1)
        delay = min(2 * delay, _MAX_RETRY_DELAY)


def _closed_error(position: _Position) -> StoppedError:
    return StoppedError(
        f"{_describe_position(*position)}: the reader was closed while waiting for the key "
        "service, so the record was not decrypted: consume it again after the restart"
    )


def _no_session(nonce: bytes, data: bytes, associated: None) -> bytes:
    raise AssertionError(
        "no session is open: this is a bug in kafka-strongbox-messages, please report it"
    )


def _put_bounded[Value](cache: dict[bytes, Value], limit: int, header: bytes, value: Value) -> None:
    cache.pop(header, None)
    if len(cache) >= limit:
        del cache[next(iter(cache))]
    cache[header] = value
