"""Probes a KRaft controller's process, its files and the quorum. Runs on the host."""

from __future__ import annotations

import re
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from strongbox.engine.host.commands import lines, within
from strongbox.protocol.kafka_api import SeenQuorum
from strongbox.services.host.quorum_admin import look
from strongbox.services.host.service_state import Service, service

_LOOKS_S = 120
_NOTHING: dict[str, Any] = {"answers": False, "quorum": None}


@dataclass(frozen=True)
class SeenController(Service):
    """The observed state of a KRaft controller's systemd unit, files and quorum.

    ``quorum`` is the active controller's view, or None if none answered. ``node_id`` comes from
    meta.properties, ``port`` and ``listener`` from the configuration; each is None if absent.
    """

    quorum: SeenQuorum | None = None
    node_id: int | None = None
    port: int | None = None
    listener: str | None = None


def controller(
    unit: str, stores: list[str], configuration: str, data: str, quorum: dict[str, Any]
) -> SeenController:
    """Return the state of this host's controller.

    :param stores: the keystore and truststore files, sorted by name.
    :param configuration: the path of controller.properties.
    :param quorum: the addresses and credentials for querying the controllers.
    """
    unit_fields = service(unit, [data], stores)
    response = told(quorum) if unit_fields["running"] else _NOTHING
    meta_file = Path(data, "meta.properties")
    node = re.search(r"^node[.]id=(\d+)$", "\n".join(lines(meta_file)), re.MULTILINE)
    text = "\n".join(lines(configuration))
    listens = re.search(r"^listeners=([A-Z0-9]*)://:(\d+)", text, re.MULTILINE)
    return SeenController(
        **unit_fields,
        has_data=meta_file.exists(),
        silent=unit_fields["running"] and not response["answers"],
        quorum=response["quorum"],
        node_id=int(node[1]) if node else None,
        port=int(listens[2]) if listens else None,
        listener=listens[1] if listens else None,
    )


def active_quorum(quorum: dict[str, Any]) -> SeenQuorum | None:
    """Return the active controller's view of the quorum; None if no active controller answers."""
    status: SeenQuorum | None = told(quorum)["quorum"]
    return status


def told(quorum: dict[str, Any]) -> dict[str, Any]:
    """Query the KRaft quorum, and return an empty response if hanging controllers cause a
    timeout.
    """
    return within(_LOOKS_S, lambda: look(quorum)) or _NOTHING
