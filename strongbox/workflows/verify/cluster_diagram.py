"""Builds the report's diagram: the cluster's services and disks, and the links between them. Pure.

A service is one box however many hosts run it, and a link has the worst outcome of those hosts.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Sequence
from dataclasses import dataclass, field, replace
from typing import NamedTuple

from strongbox.compliance.check_types import CheckOutcome
from strongbox.engine.tls_port_spec import Listener
from strongbox.operator_io.text import abbreviate, count_with_noun
from strongbox.workflows.verify.model import CheckAnswer, ExpectedHost
from strongbox.workflows.verify.protection_summary import (
    AT_REST,
    NOT_ENCRYPTED,
    TLS,
    UNKNOWN,
    ProtectionSummary,
    Verdict,
    explain_exemption,
)

_BROKER, _CONTROLLER, _WORKER = "kafka", "kafka-controller", "kafka-connect"
_NOUNS = {
    _BROKER: "broker",
    _CONTROLLER: "KRaft controller",
    "zookeeper": "ZooKeeper server",
    _WORKER: "Connect worker",
}
#: Host names with port numbers.
_Ports = Collection[tuple[str, int]]


class _Link(NamedTuple):
    """:param protocol: as observed; empty if none was."""

    name: str
    protocol: str
    verdict: Verdict


@dataclass(frozen=True)
class _Service:
    """:param links: the brokers' links to clients, or another service's to the brokers.
    :param ports: its other ports, such as the one between its own hosts.
    """

    title: str
    hosts: str
    disks: _Link
    links: list[_Link] = field(default_factory=list)
    ports: list[_Link] = field(default_factory=list)


class _Diagram(NamedTuple):
    """:param brokers: None if all were left out.
    :param plaintext: the links without TLS that a takeover needs.
    """

    brokers: _Service | None
    others: Sequence[_Service]
    plaintext: Sequence[_Link]


def build_cluster_diagram(summary: ProtectionSummary) -> _Diagram:
    """Return the declared services and links, each link with the verdict of its checks."""
    hosts: dict[str, list[str]] = {}
    ports: dict[tuple[str, str, bool], set[tuple[str, int]]] = {}
    for name, declared in sorted(summary.declared.items()):
        for service in declared.services:
            hosts.setdefault(service.unit, []).append(name)
        for listener in declared.listeners:
            ports.setdefault(_place_listener(declared, listener), set()).add((name, listener.port))
    services = {unit: _build_service(summary, unit, names) for unit, names in hosts.items()}
    answers = summary.select_answers(TLS)
    client_ports: set[tuple[str, int]] = set()
    for (unit, label, is_link), found in ports.items():
        links = services[unit].links if is_link else services[unit].ports
        links.append(_build_tls_link(summary, answers, label, found))
        if unit == _BROKER and is_link:
            client_ports |= found
    if _WORKER in services:
        services[_WORKER].links.append(_build_tls_link(summary, answers, "records", client_ports))
    exemptions = {
        explain_exemption(line)
        for it in answers
        if it.check.id == TLS.main_check and it.outcome is CheckOutcome.OFF
        for line in it.evidence
    }
    brokers = services.pop(_BROKER, None)
    others = [services[unit] for unit in sorted(services, key=lambda it: (it == _WORKER, it))]
    return _Diagram(brokers, others, [_Link(it, "", NOT_ENCRYPTED) for it in sorted(exemptions)])


def _place_listener(host: ExpectedHost, listener: Listener) -> tuple[str, str, bool]:
    """Return the unit that owns a port, its label, and whether it links two boxes."""
    if listener.protocol == "zookeeper":
        position = "zookeeper", "metadata", True
    elif listener.protocol == "quorum":
        position = "zookeeper", "quorum", False
    elif listener.name == "CONNECT" and listener.protocol == "https":
        position = _WORKER, "REST API", False
    elif listener.protocol == "https":
        position = host.unit, listener.name or "metrics", False
    elif listener.ca_name == "clients":
        position = _BROKER, listener.name, True
    elif host.broker and listener.port == host.broker.port:
        position = _BROKER, "replication", False
    else:
        position = _CONTROLLER, "metadata, quorum", True
    has_service = any(it.unit == position[0] for it in host.services)
    return position if has_service else (host.unit, f"port {listener.port}", False)


def _build_service(summary: ProtectionSummary, unit: str, hosts: Sequence[str]) -> _Service:
    answers = [it for it in summary.select_answers(AT_REST) if it.host in hosts]
    disks = _Link(
        "Data disks", summary.name_disk_encryption(hosts), summary.judge(AT_REST, answers)
    )
    title = count_with_noun(len(hosts), _NOUNS.get(unit, f"{unit} host"))
    return _Service(title, abbreviate(hosts, 3), disks)


def _build_tls_link(
    summary: ProtectionSummary, answers: Sequence[CheckAnswer], name: str, ports: _Ports
) -> _Link:
    hosts = {host for host, _ in ports}
    verdict = summary.judge(
        TLS, [_narrow_to_ports(it, ports) for it in answers if it.host in hosts]
    )
    protocol = summary.name_tls_versions(ports)
    # The checks pass over an optional port that is closed.
    is_unseen = verdict.outcome is CheckOutcome.HOLDS and not protocol
    return _Link(name, protocol, UNKNOWN if is_unseen else verdict)


def _narrow_to_ports(answer: CheckAnswer, ports: _Ports) -> CheckAnswer:
    """Return a port scan's answer as passed if all its lines are about the host's other ports.

    Those checks have a line for each port that deviates or could not be tested.
    """
    if not (answer.check.id.startswith("wire.") and answer.evidence):
        return answer
    named = (re.match(r"port (\d+)\b", line) for line in answer.evidence)
    if all(found and (answer.host, int(found[1])) not in ports for found in named):
        return replace(answer, outcome=CheckOutcome.HOLDS)
    return answer
