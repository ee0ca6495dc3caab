"""Retired from `strongbox.roles.evidence.facts`."""

from __future__ import annotations

import shlex
from collections.abc import Mapping, Sequence
from dataclasses import asdict
from pathlib import Path
from typing import Any

from pyinfra.api.command import StringCommand
from pyinfra.api.facts import FactBase
from typing_extensions import override

from strongbox.compat.retired import evidence_mappings as mappings
from strongbox.engine.bundler import bundle_program
from strongbox.engine.call_codec import ReplyError, decode_reply
from strongbox.engine.facts import END, lines_before_sentinel
from strongbox.roles.evidence import host
from strongbox.roles.evidence.facts import make_host_state_query
from strongbox.roles.evidence.host.collect_state import inspect_host
from strongbox.roles.evidence.host.peer_tls_port_scan import scan_peer_ports
from strongbox.roles.evidence.host.port_scan_types import ScanTarget
from strongbox.roles.evidence.model import ExpectedHost, InspectionError

# The question arrives on standard input after the command is built, so the host converts it.
_PRINT = """
import base64, dataclasses, json, sys
def to_json(it):
    if isinstance(it, bytes):
        return {"$bytes": base64.b64encode(it).decode()}
    return vars(it) if dataclasses.is_dataclass(it) else it.value
asked = json.load(sys.stdin)
%s
print(json.dumps({"answer": result}, default=to_json))
"""
_STATE = """
kafka, zookeeper = asked["kafka"], asked["zookeeper"]
result = inspect_host(HostStateQuery(**asked | {
    "trees": {path: TreeRule(**rule) for path, rule in asked["trees"].items()},
    "kafka": kafka and BrokerQuery(**kafka | {"frames": [*map(base64.b64decode, kafka["frames"])]}),
    "zookeeper": zookeeper and ZnodeQuery(**zookeeper),
}))"""
_SCAN = """
stores = {name: (it["keystore"], it["password"]) for name, it in asked["identities"].items()}
result = scan_peer_ports(stores, [ScanTarget(**it) for it in asked["targets"]])"""
_CLASSES = frozenset({"HostStateQuery", "TreeRule", "BrokerQuery", "ZnodeQuery", "ScanTarget"})
_MODULES = {"look": "collect_state", "ask": "peer_tls_port_scan"}


class EvidenceProbeFact(FactBase[Any]):
    @override
    def command(self, program: str) -> StringCommand:
        module = _MODULES.get(program, program)
        self.is_scan = module == "peer_tls_port_scan"
        text = bundle_program(Path(host.__file__).with_name(f"{module}.py"), _CLASSES)
        text += _PRINT % (_SCAN if self.is_scan else _STATE)
        return StringCommand(f"python3 -I -c {shlex.quote(text)} 2>&1; echo {END}")

    @override
    def process(self, output: list[str]) -> Mapping[str, Any] | None:
        return self.read(lines_before_sentinel(output) or [])

    def read(self, lines: list[str]) -> Mapping[str, Any] | None:
        if not lines:
            return None
        try:
            if self.is_scan:
                scans = decode_reply(scan_peer_ports, lines[-1])
                return {"answers": [*map(mappings.scan_to_mapping, scans)]}
            return mappings.host_state_to_mapping(decode_reply(inspect_host, lines[-1]))
        except ReplyError:
            return {"error": lines[-1][:300]}


def validate_probe_response(
    program: str, said: Mapping[str, Any], answers: int = 0
) -> Mapping[str, Any]:
    if _MODULES.get(program, program) == "peer_tls_port_scan":
        scans = said.get("answers")
        is_valid = isinstance(scans, list) and [*map(type, scans)] == [dict] * answers
    else:
        versions = said.get("versions")
        is_valid = isinstance(versions, dict) and {*map(type, versions.values())} <= {str}
    if not is_valid:
        raise InspectionError("the host's response is invalid: run again")
    return said


def build_host_state_query(declared: ExpectedHost) -> dict[str, Any]:
    query = make_host_state_query(declared)
    return asdict(query) | {"kafka": mappings.broker_query_to_mapping(query.kafka)}


def build_port_scan_query(declared: ExpectedHost, targets: Sequence[ScanTarget]) -> dict[str, Any]:
    return {
        "identities": {name: asdict(item) for name, item in declared.identities.items()},
        "targets": [asdict(item) for item in targets],
    }
