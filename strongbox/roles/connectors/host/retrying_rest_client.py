"""A client for the Kafka Connect REST API. Runs on a worker's host, with that worker's
certificate.
"""

from __future__ import annotations

import ssl
from collections.abc import Collection, Iterable
from dataclasses import is_dataclass, replace
from itertools import cycle
from pathlib import Path
from typing import Any, NamedTuple
from urllib.parse import quote

from strongbox.protocol.polling import poll
from strongbox.roles.connect.host.rest_client import ConnectRestClient, extract_rest_error_message

# Retriable statuses: workers rebalance after each change, and meanwhile reject requests or fail to
# forward them.
_RETRIABLE_STATUSES = (409, 503, 504)
_ANSWERS_S, _LIVES_S, _REBALANCE_S, _PAUSE_S = 100.0, 10.0, 180.0, 0.5


class WorkerConnection(NamedTuple):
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


class ConnectRestError(Exception):
    """An error response of the Connect REST API. ``passes`` is true if a retry may succeed."""

    def __init__(self, status: int, why: str) -> None:
        super().__init__(why)
        self.status = status
        self.exists = status == 409 and "already exists" in why
        is_late = status == 500 and "timed out" in why
        self.passes = (status in _RETRIABLE_STATUSES or is_late) and not self.exists


class RetryingRestClient:
    """Sends requests to the Connect REST API, with retries and failover to other workers."""

    def __init__(self, connection: WorkerConnection) -> None:
        self.connection = connection
        store = connection.store
        self._caller = ConnectRestClient(f"{store}.p12", f"{store}-trust.p12", f"{store}.password")

    def request_once(
        self, at: str, method: str, path: str, body: object = None, within_s: float = _ANSWERS_S
    ) -> Any:
        """Send one request to the worker *at*, without retries, and return the response body.

        :raises OSError, ConnectRestError: if the worker cannot be reached, or responds with an
            error.
        """
        status, response = self._caller.request(at, method, path, within_s, body)
        if status >= 300:
            message = (
                response[:300]
                if isinstance(response, str)
                else extract_rest_error_message(response)
            )
            raise ConnectRestError(
                status, message or f"{method} {path} returned HTTP status {status}"
            )
        return response

    def __call__(self, method: str, path: str, body: object = None) -> Any:
        """Send a request, and retry for as long as a rebalance may take.

        Any worker can answer for the cluster, so the next one is tried if the local one is down.
        """
        servers = cycle(dict.fromkeys([self.connection.at, *self.connection.workers]))
        server = next(servers)
        for _ in poll(_REBALANCE_S, _PAUSE_S):
            try:
                return self.request_once(server, method, path, body)
            except (OSError, ConnectRestError) as error:
                is_retriable = (
                    error.passes
                    if isinstance(error, ConnectRestError)
                    else _is_transient_error(error)
                )
                if not is_retriable:
                    raise
                last_error = error
                if isinstance(error, OSError):
                    server = next(servers)
        raise last_error

    def reachable_workers(self) -> set[str]:
        """Return the workers that respond, as ``host:port``, which is also Connect's worker ID."""
        reachable = set()
        for worker in self.connection.workers:
            try:
                self.request_once(worker, "GET", "/", within_s=_LIVES_S)
                reachable.add(worker)
            except (OSError, ConnectRestError):
                continue
        return reachable


def _is_transient_error(error: OSError) -> bool:
    """Return whether a retry may help: true for any connection error except TLS and permission
    errors.
    """
    return not isinstance(error, (ssl.SSLError, PermissionError))


def connector_rest_path(name: str) -> str:
    return f"/connectors/{quote(name, safe='')}"


def mask_secret_values(text: str, secrets: Iterable[str]) -> str:
    """Replace each secret, and each of its lines, with asterisks: a connector's errors may quote
    anything.
    """
    for secret in sorted({*secrets}, key=len, reverse=True):
        for line in (secret, *secret.splitlines()):
            text = text.replace(line, "********") if len(line) > 3 else text
    return text


def mask_secrets_in(item: Any, secrets: Collection[str]) -> Any:
    """Return a copy of a list, dictionary or dataclass, with the secrets in its texts masked."""
    if is_dataclass(item) and not isinstance(item, type):
        return replace(item, **mask_secrets_in(vars(item), secrets))
    if isinstance(item, dict):
        return {name: mask_secrets_in(value, secrets) for name, value in item.items()}
    if isinstance(item, list):
        return [mask_secrets_in(value, secrets) for value in item]
    return mask_secret_values(item, secrets) if isinstance(item, str) else item


def read_stored_secrets(folder: str) -> list[str]:
    """Return the contents of all connectors' secret files on this host."""
    files = [file for file in Path(folder).glob("*/*/*") if file.is_file()]
    return [file.read_bytes().decode(errors="surrogateescape") for file in files]
