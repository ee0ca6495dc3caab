"""Converts between the verification's dataclasses and the mappings of earlier releases."""

from __future__ import annotations

import base64
from collections.abc import Mapping
from dataclasses import asdict
from functools import cache
from typing import Any, get_type_hints

from pydantic import TypeAdapter, ValidationError

from strongbox.roles.evidence.host.host_state import (
    BrokerQuery,
    HostState,
    HostStateQuery,
    SoftwareVersions,
    Unreadable,
)
from strongbox.roles.evidence.host.port_scan_types import (
    Handshake,
    PortScan,
    ScanTarget,
    UnreachablePort,
)

_HELLOS = ("old", "weak", "group")
_PORT_SCAN = TypeAdapter(PortScan)


def encode_base64(frames: list[bytes]) -> list[str]:
    return [base64.b64encode(frame).decode() for frame in frames]


def broker_query_to_mapping(query: BrokerQuery | None) -> dict[str, Any] | None:
    return asdict(query) | {"frames": encode_base64(query.frames)} if query else None


def parse_broker_query(asked: Mapping[str, Any]) -> BrokerQuery:
    frames = [*map(base64.b64decode, asked["frames"])]
    return TypeAdapter(BrokerQuery).validate_python({**asked, "frames": frames})


def parse_host_query(question: Mapping[str, Any]) -> HostStateQuery:
    kafka = parse_broker_query(question["kafka"]) if question["kafka"] else None
    return TypeAdapter(HostStateQuery).validate_python({"stores": [], **question, "kafka": kafka})


def host_state_to_mapping(state: HostState) -> dict[str, Any]:
    found = asdict(state)
    del found["paths"]
    if isinstance(state.started_with, list):
        found["started_with"] = dict(state.started_with)
    if isinstance(state.kafka, list):
        found["kafka"] = encode_base64(state.kafka)
    if isinstance(state.versions, SoftwareVersions):
        found["versions"] = state.versions.by_software()
    return found


@cache
def _get_part_adapters() -> dict[str, TypeAdapter[Any]]:
    return {name: TypeAdapter(kind) for name, kind in get_type_hints(HostState).items()}


def parse_host_state(said: Mapping[str, Any]) -> HostState:
    """Return a host's state, in which each missing or invalid part is unreadable."""
    parts = {}
    for name, adapter in _get_part_adapters().items():
        value = said.get(name)
        if isinstance(value, Mapping) and "error" not in value:
            if name == "started_with":
                value = [*value.items()]
            elif name == "versions":
                value = {"system": "", "kernel": "", **value}
        elif name == "kafka" and isinstance(value, list):
            value = [*map(base64.b64decode, value)]
        try:
            parts[name] = adapter.validate_python(value)
        except ValidationError:
            parts[name] = Unreadable(f"the host's response has no valid {name}")
    return HostState(**parts)


def parse_target(target: Mapping[str, Any]) -> ScanTarget:
    names = dict.fromkeys(("host", "protocol", "authority"), "")
    tests = dict.fromkeys(("only_13", "refusals", "plaintext"), False)
    return TypeAdapter(ScanTarget).validate_python({**names, **tests, **target})


def parse_scan_query(
    question: Mapping[str, Any],
) -> tuple[dict[str, tuple[str, str]], list[ScanTarget]]:
    stores = question["identities"].items()
    identities = {name: (item["keystore"], item.get("password", "")) for name, item in stores}
    return identities, [*map(parse_target, question["targets"])]


def handshake_to_mapping(met: Handshake | UnreachablePort) -> dict[str, Any]:
    if isinstance(met, UnreachablePort):
        return {"absent": met.absent, "let_in": None, "why": met.absent}
    found = asdict(met) | {"certificate": base64.b64encode(met.certificate).decode()}
    missing = [] if met.version else ["cipher", "certificate"]
    missing += ["version"] if met.version is None else []
    return {key: value for key, value in found.items() if key not in missing}


def scan_to_mapping(scan: PortScan | UnreachablePort) -> dict[str, Any]:
    if isinstance(scan, UnreachablePort):
        return handshake_to_mapping(scan)
    found = asdict(scan) | {"met": handshake_to_mapping(scan.met)}
    is_tested = found.pop("sent_hellos")
    return {
        key: value
        for key, value in found.items()
        if (is_tested if key in _HELLOS else value is not None)
    }


def parse_scan(said: Mapping[str, Any]) -> PortScan | UnreachablePort:
    if "absent" in said:
        return UnreachablePort(said["absent"])
    try:
        met = {**said["met"], "certificate": base64.b64decode(said["met"].get("certificate", ""))}
        return _PORT_SCAN.validate_python({**said, "met": met, "sent_hellos": "old" in said})
    except (ValueError, LookupError, TypeError, AttributeError):
        return PortScan(Handshake(None, "the probe result is invalid"))


def convert_inspection(inspection: Any) -> None:
    """Replace the mappings in a `HostInspection`."""
    if isinstance(inspection.host, Mapping):
        object.__setattr__(inspection, "host", parse_host_state(inspection.host))
    if isinstance(inspection.wire, Mapping):
        object.__setattr__(inspection, "wire", [*map(parse_scan, inspection.wire["answers"])])
