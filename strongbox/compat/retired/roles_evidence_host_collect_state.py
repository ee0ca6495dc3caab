"""Retired from `strongbox.roles.evidence.host.collect_state`."""

from __future__ import annotations

import json
import re
import subprocess
import sys
from collections.abc import Callable
from dataclasses import asdict
from pathlib import Path
from typing import Any

from pydantic import TypeAdapter

from strongbox.compat.retired import evidence_mappings as mappings
from strongbox.roles.evidence.host import collect_state as typed
from strongbox.roles.evidence.host.host_state import TreeRule, Unreadable, ZnodeQuery


def call_returning_error_dict(look: Callable[[], Any]) -> Any:
    value = typed.read_or_explain(look)
    return asdict(value) if isinstance(value, Unreadable) else value


def find_file_permission_anomalies(
    root: str, rules: dict[str, dict[str, Any]], declared: set[str]
) -> dict[str, Any]:
    parsed = {folder: TreeRule(**rule) for folder, rule in rules.items()}
    return asdict(typed.scan_folder_tree(root, parsed, declared))


def find_modified_software(folder: str, record: str) -> dict[str, Any]:
    return asdict(typed.compare_software(folder, record))


def read_group_memberships(name: str) -> dict[str, list[str]]:
    return asdict(typed.inspect_account(name))


def inspect_service_process(pid: int, roots: list[str], declared: list[str]) -> dict[str, Any]:
    return asdict(typed.inspect_process(pid, roots, declared))


def list_listening_sockets() -> list[dict[str, Any]]:
    return [*map(asdict, typed.list_open_sockets())]


def run_encrypted_volume_guard(script: str, folders: list[str]) -> dict[str, Any]:
    return asdict(typed.run_start_guard(script, folders))


def read_software_versions(java: str, software: str) -> dict[str, str]:
    return typed.detect_versions(java, software).by_software()


def send_broker_requests(asked: dict[str, Any]) -> list[str]:
    return mappings.encode_base64(typed.exchange_broker_frames(mappings.parse_broker_query(asked)))


def read_znode_acls(asked: dict[str, Any]) -> dict[str, Any]:
    return asdict(typed.collect_znode_acls(TypeAdapter(ZnodeQuery).validate_python(asked)))


def collect_host_state(question: dict[str, Any]) -> dict[str, Any]:
    return mappings.host_state_to_mapping(typed.inspect_host(mappings.parse_host_query(question)))


_BLOCK, _CRYPTTAB = Path("/sys/class/block"), Path("/etc/crypttab")


def _printed(*command: str) -> str:
    return subprocess.run(command, capture_output=True, text=True, check=True, timeout=20).stdout


def swaps() -> list[dict[str, Any]]:
    lines = map(str.split, Path("/proc/swaps").read_text().splitlines()[1:])
    return [{"path": path, "encrypted": _is_encrypted(path, kind)} for path, kind, *_ in lines]


def _is_encrypted(path: str, kind: str) -> bool:
    if kind != "partition":
        return False
    name = Path(path).resolve().name
    device = _BLOCK / name
    if name.startswith("zram"):
        return _content(device / "backing_dev") in (None, "none")
    uuid, mapping = _content(device / "dm/uuid") or "", _content(device / "dm/name") or ""
    crypttab = _CRYPTTAB.read_text() if _CRYPTTAB.exists() else ""
    random = rf"^{re.escape(mapping)}\s+\S+\s+/dev/u?random(\s|$)"
    return uuid.startswith("CRYPT-PLAIN-") and bool(re.search(random, crypttab, re.MULTILINE))


def kernel(names: list[str]) -> dict[str, str | None]:
    return {name: _content(Path("/proc/sys") / name.replace(".", "/")) for name in names}


def in_force(configuration: str) -> dict[str, str]:
    output = _printed("systemd-analyze", "cat-config", configuration)
    return dict(re.findall(r"^(\w+)[ \t]*=[ \t]*(.*?)[ \t]*$", output, re.MULTILINE))


def texts(paths: list[str]) -> dict[str, str | None]:
    return {path: _content(Path(path)) for path in paths}


def _content(path: Path) -> str | None:
    return path.read_text(errors="replace").strip()[:1000] if path.exists() else None


def _run_as_program() -> None:
    print(json.dumps(collect_host_state(json.load(sys.stdin))))
