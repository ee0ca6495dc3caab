"""The commands and untyped results with which earlier releases managed connectors."""

from __future__ import annotations

import json
from collections.abc import Mapping
from dataclasses import asdict, replace
from pathlib import Path
from typing import Any

from pyinfra.api.operation import operation

from strongbox.compat.retired import roles_connectors_host_reconcile as reconcile
from strongbox.compat.retired import roles_connectors_host_secret_files as secret_files
from strongbox.compat.retired.engine_bundler import bundled_program_command
from strongbox.engine.operations import Commands
from strongbox.operator_io._change import Change
from strongbox.roles.connectors import operations
from strongbox.roles.connectors.host.reconcile import ConnectorDiff
from strongbox.roles.connectors.host.retrying_rest_client import WorkerConnection
from strongbox.roles.connectors.operations import REST_LIMIT_S, DeclaredConnectors, Files
from strongbox.roles.connectors.plan import Config


def secret_files_script_command(step: str, folder: str, group: str) -> str:
    return bundled_program_command(Path(secret_files.__file__), 60, step, folder, group)


def reconcile_script_command(question: WorkerConnection, step: str, holder: str = "") -> str:
    return bundled_program_command(
        Path(reconcile.__file__), REST_LIMIT_S, json.dumps(question._asdict()), step, holder
    )


def fetch_secret_versions(name: str, folder: str, group: str, files: Files) -> dict[str, Any]:
    versions = operations.query_secret_versions(name, folder, files)
    return {connector: asdict(item) for connector, item in versions.items()}


def fetch_connector_diff(
    name: str, question: WorkerConnection, declared: DeclaredConnectors
) -> dict[str, Any]:
    return reconcile.to_former_dict(operations.query_connector_diff(name, question, declared))


def fetch_drift_and_secret_findings(
    name: str, question: WorkerConnection, connectors: Mapping[str, Config]
) -> dict[str, Any]:
    return reconcile.to_former_dict(operations.query_connector_findings(name, question, connectors))


@operation()
def sync_connectors(
    question: WorkerConnection, declared: DeclaredConnectors, found: Mapping[str, Any]
) -> Commands:
    """Create, change, restart and delete connectors until they are as declared."""
    diff = ConnectorDiff(*(found[key] for key in reconcile.DIFF_KEYS))
    pending = [
        Change(line, is_destructive=line.startswith("- connector "), is_cluster_wide=True)
        for line in diff.changes
    ]
    diff = replace(diff, pending=pending)
    yield from operations.apply_connector_diff._inner(question, declared, diff)
