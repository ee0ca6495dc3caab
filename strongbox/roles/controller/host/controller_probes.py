"""Probes a KRaft controller's process, its files and the quorum. Runs on the host."""

from __future__ import annotations

import re
from dataclasses import dataclass
from functools import partial
from pathlib import Path

from strongbox.engine.host.probe_helpers import call_with_timeout, read_file_lines
from strongbox.protocol.any_server_query import query_any_server
from strongbox.protocol.kafka_api import ObservedQuorum
from strongbox.services.host.dynamic_config import DynamicSetting, fetch_own_dynamic_settings
from strongbox.services.host.quorum_admin import QuorumClient, QuorumReport, observe_quorum
from strongbox.services.host.service_state import ServiceState, read_common_service_state

_QUORUM_QUERY_TIMEOUT_S = 120


@dataclass(frozen=True)
class ObservedController(ServiceState):
    """The observed state of a KRaft controller's systemd unit, files and quorum.

    ``quorum`` is the active controller's view, or None if none answered. ``node_id`` comes from
    meta.properties, ``port`` and ``listener`` from the configuration; each is None if absent.
    ``dynamic`` has the properties that were set at run time for its ID, and ``dynamic_problem`` why
    a controller that responds did not report them.
    """

    quorum: ObservedQuorum | None = None
    node_id: int | None = None
    port: int | None = None
    listener: str | None = None
    dynamic: tuple[DynamicSetting, ...] = ()
    dynamic_problem: str = ""


def probe_controller(
    unit: str,
    stores: list[str],
    configuration: str,
    data: str,
    quorum: QuorumClient,
) -> ObservedController:
    """Return the state of this host's controller.

    :param stores: the keystore and truststore files, sorted by name.
    :param configuration: the path of controller.properties.
    :param quorum: the addresses and credentials for querying the controllers.
    """
    unit_fields = read_common_service_state(unit, [data], stores)
    response = observe_quorum_in_time(quorum) if unit_fields["running"] else QuorumReport()
    meta_file = Path(data, "meta.properties")
    node = re.search(r"^node[.]id=(\d+)$", "\n".join(read_file_lines(meta_file)), re.MULTILINE)
    text = "\n".join(read_file_lines(configuration))
    listens = re.search(r"^listeners=([A-Z0-9]*)://:(\d+)", text, re.MULTILINE)
    dynamic, problem = _read_dynamic(quorum, node[1]) if node and response.answers else ((), "")
    return ObservedController(
        **unit_fields,
        has_data=meta_file.exists(),
        silent=unit_fields["running"] and not response.answers,
        quorum=response.quorum,
        node_id=int(node[1]) if node else None,
        port=int(listens[2]) if listens else None,
        listener=listens[1] if listens else None,
        dynamic=dynamic,
        dynamic_problem=problem,
    )


def _read_dynamic(client: QuorumClient, node: str) -> tuple[tuple[DynamicSetting, ...], str]:
    own = client.connection.to(*filter(None, [client.own]))
    try:
        return query_any_server(own, partial(fetch_own_dynamic_settings, node)), ""
    except OSError as error:
        return (), str(error) or type(error).__name__


def probe_quorum(quorum: QuorumClient) -> ObservedQuorum | None:
    """Return the active controller's view of the quorum; None if no active controller answers."""
    return observe_quorum_in_time(quorum).quorum


def observe_quorum_in_time(client: QuorumClient) -> QuorumReport:
    """Query the KRaft quorum, and return an empty report if hanging controllers cause a timeout."""
    report = call_with_timeout(_QUORUM_QUERY_TIMEOUT_S, lambda: observe_quorum(client))
    return report or QuorumReport()
