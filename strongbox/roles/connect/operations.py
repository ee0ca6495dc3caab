"""The Connect-specific steps of starts and restarts: readiness and the health check."""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path

from pyinfra import inventory

from strongbox.engine import bundler
from strongbox.engine.file_plan import NodeRefusal
from strongbox.engine.operations import require_fact
from strongbox.roles.connect import restart_safety
from strongbox.roles.connect.facts import (
    ObservedWorker,
    make_other_workers_health_probe,
    make_worker_probe,
)
from strongbox.roles.connect.files import ConnectHost, expected_start_digests, render_worker_files
from strongbox.services.jvm_option_validation import port_listening_command
from strongbox.services.lifecycle import ServiceLifecycle

Workers = Mapping[str, ConnectHost]
_READY = Path(__file__).parent / "host/readiness_check.py"
_READY_S = 30


def ready_command(node: ConnectHost) -> str:
    """Return a root shell command that succeeds once the worker is healthy."""
    health_check = bundler.bundled_program_command(
        _READY, _READY_S, node.server, *node.rest_credential_paths
    )
    return f"{port_listening_command(node.worker.port)} && {health_check} 2>/dev/null"


def _find_restart_refusal(name: str, workers: Workers) -> NodeRefusal | None:
    unhealthy = make_other_workers_health_probe(workers[name]).run_on(inventory.get_host(name))
    return restart_safety.find_worker_restart_refusal(
        name, require_fact(unhealthy, "whether the other workers are healthy")
    )


CONNECT: ServiceLifecycle[ConnectHost, ObservedWorker] = ServiceLifecycle(
    "Kafka Connect",
    wanted=render_worker_files,
    started_with=expected_start_digests,
    question=make_worker_probe,
    ready=ready_command,
    refuses=_find_restart_refusal,
    leader=lambda _: None,  # which worker leads is of no consequence for a restart
)
