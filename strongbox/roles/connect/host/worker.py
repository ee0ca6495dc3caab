"""Probes the state, health and REST API access of Connect workers. Runs on the host."""

from __future__ import annotations

from dataclasses import dataclass
from pathlib import Path

from strongbox.roles.connect.host.rest_client import Caller, message_in
from strongbox.services.host.service_state import Service, service

_ANSWERS_S = 10
_OK, _FORBIDDEN = 200, 403


@dataclass(frozen=True)
class SeenWorker(Service):
    """The observed state of a Connect worker's unit; ``silent`` means running but unhealthy."""


def worker(unit: str, stores: list[str], data: str, own: str, identity: list[str]) -> SeenWorker:
    """Return the state of this host's Connect worker.

    :param stores: the keystore and truststore files, sorted by name.
    :param data: the data directory, which exists whenever the worker's volumes are open.
    :param own: ``host:port`` of the worker's REST API.
    :param identity: the keystore, truststore and password file for the request.
    """
    unit_fields = service(unit, [data], stores)
    is_unhealthy = bool(
        unit_fields["running"] and unit_fields["askable"] and unwell([own], identity)
    )
    return SeenWorker(**unit_fields, has_data=Path(data).exists(), silent=is_unhealthy)


def unwell(servers: list[str], identity: list[str]) -> dict[str, str]:
    """Return the error message of each unhealthy worker, by ``host:port``."""
    try:
        client = Caller(*identity)
    except OSError as error:
        return dict.fromkeys(servers, str(error))
    return {server: reason for server in servers if (reason := _illness(client, server))}


def problem(server: str, identity: list[str]) -> str:
    """Return why a worker is unhealthy; empty if it serves and has loaded its connectors."""
    return unwell([server], identity).get(server, "")


def _illness(caller: Caller, server: str) -> str:
    """Call a worker's ``/health``, and return the error message; empty if the worker is healthy."""
    try:
        status, body = caller.request(server, "GET", "/health", _ANSWERS_S)
    except OSError as error:
        return str(error) or type(error).__name__
    return "" if status == _OK else _told(status, body)


def refuses(server: str, identity: list[str]) -> bool:
    """Return whether a worker's REST API answers 403 to this certificate from a CA that it trusts.

    :raises OSError: if the response is neither 200 nor 403, or there is none.
    """
    status, body = Caller(*identity).request(server, "GET", "/connectors", _ANSWERS_S)
    if status not in (_OK, _FORBIDDEN):
        raise OSError(f"{server}: {_told(status, body)}")
    return status == _FORBIDDEN


def _told(status: int, said: object) -> str:
    return message_in(said)[:200] or f"HTTP status {status}"


def enforced_list(marker: str, path: str) -> list[str] | None:
    """Return the entries of the list of operators; None if the running worker does not use one."""
    if not (Path(marker).exists() and Path(path).exists()):
        return None
    return [line for line in Path(path).read_text().splitlines() if not line.startswith("#")]
