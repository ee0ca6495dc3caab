"""Builds the input of the verification's probes, runs them and validates their responses."""

from __future__ import annotations

import json
from collections.abc import Mapping, Sequence
from dataclasses import asdict
from pathlib import Path
from typing import Any

from pydantic import TypeAdapter, ValidationError
from pyinfra.api.command import QuoteString, StringCommand
from typing_extensions import TypedDict, override

from strongbox.engine import bundler
from strongbox.engine.facts import END, SentinelFact
from strongbox.engine.file_plan import ManagedDirectory
from strongbox.roles.evidence import broker_checks
from strongbox.roles.evidence.evaluate import ScanTarget
from strongbox.roles.evidence.model import ExpectedHost, InspectionError
from strongbox.system.archive_spec import SOFTWARE, checksum_list_path

_PROBES = Path(__file__).parent / "host"
_AS_DECLARED = (
    "unit", "user", "java", "software", "roots", "folders", "guard", "command", "stores",
)  # fmt: skip


class _HostStateResponse(TypedDict):
    """The part of the response of `host/collect_state.py` that a report needs. Checks handle the
    rest.
    """

    versions: dict[str, str]


class _PortScanResponse(TypedDict):
    """The part of the response of `host/peer_tls_port_scan.py` that a report needs."""

    answers: list[dict[str, Any]]


_RESPONSE_SCHEMAS: dict[str, TypeAdapter[Any]] = {
    "collect_state": TypeAdapter(_HostStateResponse),
    "peer_tls_port_scan": TypeAdapter(_PortScanResponse),
}


def validate_probe_response(
    program: str, said: Mapping[str, Any], answers: int = 0
) -> Mapping[str, Any]:
    """Return a probe's response after validating its structure, since hosts are not trusted.

    :param answers: the number of ports that the port scan must report on.
    :raises InspectionError: if the response is invalid.
    """
    try:
        _RESPONSE_SCHEMAS[program].validate_python(said, strict=True)
    except ValidationError as error:
        problem = error.errors()[0]
        where = ".".join(map(str, problem["loc"]))
        raise InspectionError(
            f"the host's response is invalid: {where}: {problem['msg']}; run again, and if it "
            "persists, report it as a bug in strongbox"
        ) from None
    if program == "peer_tls_port_scan" and len(said["answers"]) != answers:
        raise InspectionError(
            f"the host reported on {len(said['answers'])} ports instead of {answers}; run again, "
            "and if it persists, report it as a bug in strongbox"
        )
    return said


def build_host_state_query(declared: ExpectedHost) -> dict[str, Any]:
    """Return the input for `host/collect_state.py`: the unit, paths and services to inspect on a
    host.
    """
    user = declared.user
    service = {"users": [user], "groups": [user], "closed": 0o077}
    return {
        **{name: getattr(declared, name) for name in _AS_DECLARED},
        "paths": [item.path for item in declared.managed],
        "kafka": broker_checks.build_config_and_acl_requests(declared),
        "zookeeper": broker_checks.build_znode_acl_query(declared),
        # Folders that the service writes to must belong to it alone, as in `roles.hardening`.
        "trees": {
            **{
                root: {"users": ["root", user], "groups": ["root", user], "closed": 0o007}
                for root in declared.roots
            },
            **{
                item.path: {**service, "closed": 0o777 & ~int(item.mode, 8)}
                for item in declared.managed
                if isinstance(item, ManagedDirectory) and item.owner == user
            },
            # This folder holds the pipe for the process's output.
            f"/run/strongbox-{declared.unit}": {**service, "pipes": True},
            "/etc/strongbox": {"users": ["root"], "groups": ["root", user], "closed": 0o022},
            SOFTWARE: {"users": ["root"], "groups": ["root"], "closed": 0o022},
        },
        "installed": {folder: checksum_list_path(folder) for folder in declared.installed},
    }


def build_port_scan_query(declared: ExpectedHost, targets: Sequence[ScanTarget]) -> dict[str, Any]:
    """Return the input for `host/peer_tls_port_scan.py`: the host's keystores and target ports."""
    return {
        "identities": {name: asdict(item) for name, item in declared.identities.items()},
        "targets": [asdict(item) for item in targets],
    }


class EvidenceProbeFact(SentinelFact[Mapping[str, Any]]):
    """A pyinfra fact that runs a read-only program of ``host/`` and parses its JSON output.

    The program's input is passed as `_stdin`, because with many hosts it is too long for a command
    line.
    """

    @override
    def command(self, program: str) -> StringCommand:
        text = bundler.bundle_program(_PROBES / f"{program}.py")
        # Capture stderr too, so that a failure becomes the response.
        return StringCommand("python3 -I -c", QuoteString(text), "2>&1; echo", END)

    def read(self, lines: list[str]) -> Mapping[str, Any] | None:
        if not lines:
            return None
        try:
            response = json.loads(lines[-1])
        except ValueError:
            response = None
        return response if isinstance(response, dict) else {"error": lines[-1][:300]}
