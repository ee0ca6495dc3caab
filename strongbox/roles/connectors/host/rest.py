"""A client for the Kafka Connect REST API. Runs on a worker's host, with that worker's
certificate.
"""

from __future__ import annotations

import json
import ssl
import time
from collections.abc import Collection, Iterable, Mapping
from itertools import cycle
from pathlib import Path
from typing import Any, NamedTuple
from urllib.parse import quote

from strongbox.roles.connect.host.rest_client import Caller, message_in

# Retriable statuses: workers rebalance after each change, and meanwhile reject requests or fail to
# forward them.
_PASSING = (409, 503, 504)
_ANSWERS_S, _LIVES_S, _AGREE_S, _PAUSE_S = 100.0, 10.0, 180.0, 0.5


class Question(NamedTuple):
    """The addresses and paths with which a program on a worker reaches the Connect REST API.

    :param at: ``host:port`` of the local worker's REST listener.
    :param workers: ``host:port`` of every worker's REST listener.
    :param store: the path, without extension, of the worker's keystore for that listener.
    :param secrets: the folder of the connectors' secrets.
    """

    at: str
    workers: list[str]
    store: str
    secrets: str


class Refused(Exception):
    """An error response of the Connect REST API. ``passes`` is true if a retry may succeed."""

    def __init__(self, status: int, why: str) -> None:
        super().__init__(why)
        self.status = status
        self.exists = status == 409 and "already exists" in why
        is_late = status == 500 and "timed out" in why
        self.passes = (status in _PASSING or is_late) and not self.exists


class Rest:
    """Sends requests to the Connect REST API, with retries and failover to other workers."""

    def __init__(self, question: Question) -> None:
        self.question = question
        store = question.store
        self._caller = Caller(f"{store}.p12", f"{store}-trust.p12", f"{store}.password")

    def once(
        self, at: str, method: str, path: str, body: object = None, within_s: float = _ANSWERS_S
    ) -> Any:
        """Send one request to the worker *at*, without retries, and return the response body.

        :raises OSError, Refused: if the worker cannot be reached, or responds with an error.
        """
        status, response = self._caller.request(at, method, path, within_s, body)
        if status >= 300:
            message = response[:300] if isinstance(response, str) else message_in(response)
            raise Refused(status, message or f"{method} {path} returned HTTP status {status}")
        return response

    def __call__(self, method: str, path: str, body: object = None) -> Any:
        """Send a request, and retry for as long as a rebalance may take.

        Any worker can answer for the cluster, so the next one is tried if the local one is down.
        """
        deadline = time.monotonic() + _AGREE_S
        servers = cycle(dict.fromkeys([self.question.at, *self.question.workers]))
        server = next(servers)
        while True:
            try:
                return self.once(server, method, path, body)
            except (OSError, Refused) as error:
                is_retriable = error.passes if isinstance(error, Refused) else _unreached(error)
                if not is_retriable or time.monotonic() > deadline:
                    raise
                if isinstance(error, OSError):
                    server = next(servers)
            time.sleep(_PAUSE_S)

    def living(self) -> set[str]:
        """Return the workers that respond, as ``host:port``, which is also Connect's worker ID."""
        reachable = set()
        for worker in self.question.workers:
            try:
                self.once(worker, "GET", "/", within_s=_LIVES_S)
                reachable.add(worker)
            except (OSError, Refused):
                continue
        return reachable


def _unreached(error: OSError) -> bool:
    """Return whether a retry may help: true for any connection error except TLS and permission
    errors.
    """
    return not isinstance(error, (ssl.SSLError, PermissionError))


def path_of(name: str) -> str:
    return f"/connectors/{quote(name, safe='')}"


def masked(text: str, secrets: Iterable[str]) -> str:
    """Replace each secret, and each of its lines, with asterisks: a connector's errors may quote
    anything.
    """
    for secret in sorted({*secrets}, key=len, reverse=True):
        for line in (secret, *secret.splitlines()):
            text = text.replace(line, "********") if len(line) > 3 else text
    return text


def printable(answer: object, secrets: Collection[str]) -> str:
    """Return *answer* as JSON with the secrets masked. Masking comes first, as JSON escapes some
    characters.
    """

    def mask_item(item: object) -> object:
        if isinstance(item, dict):
            return {name: mask_item(value) for name, value in item.items()}
        if isinstance(item, list):
            return [*map(mask_item, item)]
        return masked(item, secrets) if isinstance(item, str) else item

    return json.dumps(mask_item(answer))


def kept_secrets(folder: str) -> list[str]:
    """Return the contents of all connectors' secret files on this host."""
    files = [file for file in Path(folder).glob("*/*/*") if file.is_file()]
    return [file.read_bytes().decode(errors="surrogateescape") for file in files]


def asked(text: str) -> Question:
    found: Mapping[str, Any] = json.loads(text)
    return Question(**found)
