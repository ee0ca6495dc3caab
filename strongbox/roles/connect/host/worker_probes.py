"""Probes the state, health and REST API access of Connect workers. Runs on the host."""

from __future__ import annotations

import re
from dataclasses import dataclass
from pathlib import Path

from strongbox.engine.host.probe_helpers import read_file_lines
from strongbox.roles.connect.host.rest_client import ConnectRestClient, extract_rest_error_message
from strongbox.services.host.service_state import ServiceState, read_common_service_state

_WORKER_RESPONSE_S = 10
_OK, _FORBIDDEN = 200, 403


@dataclass(frozen=True)
class ObservedWorker(ServiceState):
    """The observed state of a Connect worker's unit; ``silent`` means running but unhealthy.

    :param port: the configured port of its REST API; None without a configuration.
    """

    port: int | None = None


def probe_worker(
    unit: str, stores: list[str], data: str, own: str, identity: list[str], configuration: str = ""
) -> ObservedWorker:
    """Return the state of this host's Connect worker.

    :param stores: the keystore and truststore files, sorted by name.
    :param data: the data directory, which exists whenever the worker's volumes are open.
    :param own: ``host:port`` of the worker's REST API.
    :param identity: the keystore, truststore and password file for the request.
    :param configuration: the path of its properties file.
    """
    unit_fields = read_common_service_state(unit, [data], stores)
    is_unhealthy = bool(
        unit_fields["running"]
        and unit_fields["is_queryable"]
        and find_unhealthy_workers([own], identity)
    )
    text = "\n".join(read_file_lines(configuration)) if configuration else ""
    port = re.search(r"^listeners=https://:(\d+)$", text, re.MULTILINE)
    return ObservedWorker(
        **unit_fields,
        has_data=Path(data).exists(),
        silent=is_unhealthy,
        port=int(port[1]) if port else None,
    )


def find_unhealthy_workers(servers: list[str], identity: list[str]) -> dict[str, str]:
    """Return the error message of each unhealthy worker, by ``host:port``."""
    try:
        client = ConnectRestClient(*identity)
    except OSError as error:
        return dict.fromkeys(servers, str(error))
    return {
        server: reason for server in servers if (reason := _query_health_endpoint(client, server))
    }


def get_worker_health_error(server: str, identity: list[str]) -> str:
    """Return why a worker is unhealthy; empty if it serves and has loaded its connectors."""
    return find_unhealthy_workers([server], identity).get(server, "")


def _query_health_endpoint(caller: ConnectRestClient, server: str) -> str:
    """Call a worker's ``/health``, and return the error message; empty if the worker is healthy."""
    try:
        status, body = caller.request(server, "GET", "/health", _WORKER_RESPONSE_S)
    except OSError as error:
        return str(error) or type(error).__name__
    return "" if status == _OK else _describe_http_failure(status, body)


def is_rejected_by_rest_api(server: str, identity: list[str]) -> bool:
    """Return whether a worker's REST API answers 403 to this certificate from a CA that it trusts.

    :raises OSError: if the response is neither 200 nor 403, or there is none.
    """
    status, body = ConnectRestClient(*identity).request(
        server, "GET", "/connectors", _WORKER_RESPONSE_S
    )
    if status not in (_OK, _FORBIDDEN):
        raise OSError(f"{server}: {_describe_http_failure(status, body)}")
    return status == _FORBIDDEN


def _describe_http_failure(status: int, body: object) -> str:
    return extract_rest_error_message(body)[:200] or f"HTTP status {status}"


def read_enforced_rest_access_list(marker: str, path: str) -> list[str] | None:
    """Return the lines of the file that lists who may call the REST API; None if the running worker
    does not enforce such a list.
    """
    if not (Path(marker).exists() and Path(path).exists()):
        return None
    return [line for line in Path(path).read_text().splitlines() if not line.startswith("#")]
