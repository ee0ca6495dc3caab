"""The Connect-specific steps of starts and restarts: readiness and the health check."""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path

from pyinfra import inventory

from strongbox.engine import bundler
from strongbox.engine.operations import known
from strongbox.engine.plan import Refusal
from strongbox.roles.connect import plan
from strongbox.roles.connect.facts import SeenWorker, others_question, worker_question
from strongbox.roles.connect.files import ConnectHost, started_with, wanted
from strongbox.services.jvm import listens_command
from strongbox.services.lifecycle import Lifecycle

Workers = Mapping[str, ConnectHost]
_READY = Path(__file__).parent / "host/ready.py"
_READY_S = 30


def ready_command(node: ConnectHost) -> str:
    """Return a root shell command that succeeds once the worker is healthy."""
    health_check = bundler.command(_READY, _READY_S, node.server, *node.identity)
    return f"{listens_command(node.worker.port)} && {health_check} 2>/dev/null"


def _refused(name: str, workers: Workers) -> Refusal | None:
    unhealthy = others_question(workers[name]).of(inventory.get_host(name))
    return plan.gate(name, known(unhealthy, "whether the other workers are healthy"))


CONNECT: Lifecycle[ConnectHost, SeenWorker] = Lifecycle(
    "Kafka Connect",
    wanted=wanted,
    started_with=started_with,
    question=worker_question,
    ready=ready_command,
    refuses=_refused,
    leader=lambda _: None,  # which worker leads is of no consequence for a restart
)
