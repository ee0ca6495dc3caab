"""Encrypts one topic's records for a writer, and renews or ends its session.

Without a session, the caller requests a data key and waits, or gets an exception.

With one, a background thread requests a data key every few minutes. It replaces the session if that
is due for renewal or its key was rotated. Otherwise it is discarded: the request only shows that
the key may still be used. After an idle time the request is long overdue, and the caller waits for
it: the key may have been rotated or disabled meanwhile.

Without an answer, the session continues for a limited time. After a refusal it ends, once the
refusal has persisted.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterator
from contextlib import suppress
from dataclasses import dataclass, field
from itertools import count
from math import inf
from os import urandom
from random import uniform
from threading import RLock, Thread
from time import monotonic

from cryptography.hazmat.primitives.asymmetric import ec

from strongbox_messages import session as sessions
from strongbox_messages.arguments import Buffer, to_bytes
from strongbox_messages.custody.protocol import (
    DataKey,
    KeyProvider,
    KeyProviderError,
    UnavailableError,
)
from strongbox_messages.errors import KeyUnavailableError, _name_topic
from strongbox_messages.session_header import NONCE, SALT, SessionHeader
from strongbox_messages.settings import Key

MAX_RECORDS = 2**30  # per session, so random nonces do not collide
LIFETIME, MAX_LIFETIME = 30 * 3600.0, 48 * 3600.0  # seconds; the longer one during an outage
REQUEST_INTERVAL, RETRY_INTERVAL = 300.0, 60.0  # seconds between requests, and after a failed one
FAILURE_TTL = 10.0  # seconds without a retry, if there is no session

_log = logging.getLogger("strongbox_messages")


@dataclass(eq=False)
class _Session:
    header: bytes = field(repr=False)
    encrypt: Callable[[bytes, bytes, None], bytes] = field(repr=False)
    key: DataKey
    created_at: float
    next_request_at: float
    renew_at: float
    records: Iterator[int] = field(default_factory=count, repr=False)
    refused_since: float = inf

    def is_usable(self, now: float) -> bool:
        return now < self.created_at + MAX_LIFETIME and next(self.records) < MAX_RECORDS


class TopicEncryptor:
    """Encrypts the records of one topic. Thread-safe."""

    def __init__(
        self,
        domain: str,
        topic: str,
        writer: str,
        signer: ec.EllipticCurvePrivateKey,
        key: Key,
        provider: KeyProvider,
    ) -> None:
        self._domain, self._topic, self._writer, self._signer = domain, topic, writer, signer
        self._key, self._provider = key, provider
        self._lock = RLock()
        self._session: _Session | None = None
        self._last_error, self._no_retry_until = "", -inf
        self._is_unavailable = False

    def has_current_session(self) -> bool:
        """Return whether no request to the key service is due."""
        session = self._session
        return session is not None and monotonic() < session.next_request_at

    def encrypt(self, value: Buffer | None) -> bytes | None:
        """Return the record value for a message, or raise `KeyUnavailableError`."""
        if type(value) is not bytes:
            if value is None:
                return None
            value = to_bytes(value)
        session = self._session
        while (
            session is None
            or monotonic() >= session.next_request_at
            or next(session.records) >= MAX_RECORDS
        ):
            session = self._refresh_session(session)
        nonce = urandom(NONCE)
        return session.header + nonce + session.encrypt(nonce, value, None)

    def reset(self) -> None:
        """Begin a new session under the same data key."""
        with self._lock:
            if old := self._session:
                new = self._begin_session(old.key, old.created_at)
                new.next_request_at = old.next_request_at
                self._session = new

    def end_session(self) -> None:
        with self._lock:
            self._session = None

    def after_fork(self) -> None:
        self._lock = RLock()
        self.reset()

    def _refresh_session(self, observed: _Session | None) -> _Session:
        """Make or start any request that is due, and return the session to use."""
        with self._lock:
            if self._session is not observed and self._session is not None:
                return self._session  # another thread has replaced the session
            now = monotonic()
            if self._session and not self._session.is_usable(now):
                self._session = None
            session = self._session
            if session and now < session.next_request_at:
                return session  # another thread has made the request
            # During an outage, callers do not wait repeatedly.
            if session and (
                self._is_unavailable or now < session.next_request_at + REQUEST_INTERVAL
            ):
                session.next_request_at = now + RETRY_INTERVAL
                # An exiting process cannot start a thread; its last records need none.
                with suppress(RuntimeError):
                    Thread(target=self._request_data_key, args=(session,), daemon=True).start()
                return session
            if session or now >= self._no_retry_until:
                self._request_data_key(session)
            if self._session is None:
                raise KeyUnavailableError(
                    f"topic {self._topic}: the record was not sent, as there is no data key: "
                    f"{self._last_error}"
                )
            return self._session

    def _request_data_key(self, session: _Session | None) -> None:
        """Request a data key, and renew, keep or end the session according to the answer."""
        try:
            key = self._provider.new_key(self._key.key_id, self._domain, self._topic)
        except KeyProviderError as error:
            with self._lock:
                self._handle_failure(session, error)
            return
        with self._lock:
            self._is_unavailable = False
            if session is not self._session:
                return  # it was reset meanwhile
            now = monotonic()
            if (
                session is None
                or key.version != session.key.version
                or now >= session.renew_at
                or next(session.records) >= MAX_RECORDS // 2
            ):
                self._session = self._begin_session(key, now)
            else:
                session.refused_since = inf
                session.next_request_at = now + REQUEST_INTERVAL * uniform(0.8, 1)

    def _handle_failure(self, session: _Session | None, error: KeyProviderError) -> None:
        now = monotonic()
        self._last_error, self._no_retry_until = _name_topic(error, self._topic), now + FAILURE_TTL
        self._is_unavailable = isinstance(error, UnavailableError)
        if session is None or session is not self._session:
            return
        session.next_request_at = now + RETRY_INTERVAL
        session.refused_since = (
            inf if isinstance(error, UnavailableError) else min(session.refused_since, now)
        )
        if now - session.refused_since >= error.writer_grace:
            self._session = None
            _log.error(
                "topic %s: encryption has stopped, and no records can be sent: %s",
                self._topic,
                self._last_error,
            )
        else:
            hours_left = (session.created_at + MAX_LIFETIME - now) / 3600
            _log.warning(
                "topic %s: the key service failed, so the cached data key is used for up to %.0f "
                "h: %s",
                self._topic,
                hours_left,
                self._last_error,
            )

    def _begin_session(self, key: DataKey, created_at: float) -> _Session:
        """:raises KeyUnavailableError: when the wrapped key does not fit the format."""
        header = SessionHeader(
            salt=urandom(SALT),
            domain=self._domain,
            topic=self._topic,
            writer=self._writer,
            scheme=self._key.scheme,
            key_id=self._key.key_id,
            key_version=key.version,
            wrapped=key.wrapped,
        )
        try:
            packed, cipher = sessions.begin(header, key.key, self._signer)
        except ValueError as error:
            raise KeyUnavailableError(
                f"topic {self._topic}: the record was not sent, as there is no data key: {error}"
            ) from None
        return _Session(
            header=packed,
            encrypt=cipher.encrypt,
            key=key,
            created_at=created_at,
            next_request_at=monotonic() + REQUEST_INTERVAL * uniform(0.8, 1),
            renew_at=created_at + LIFETIME * uniform(0.8, 0.95),
        )
