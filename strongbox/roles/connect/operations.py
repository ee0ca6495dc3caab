"""The Connect-specific steps of starts and restarts: readiness and the health check."""

from __future__ import annotations

from collections.abc import Mapping

from pyinfra import inventory

from strongbox.engine.current_host import require_fact
from strongbox.engine.file_plan import NodeRefusal
from strongbox.engine.host_calls import host_call
from strongbox.roles.connect import restart_safety
from strongbox.roles.connect.facts import make_other_workers_health_probe, make_worker_probe
from strongbox.roles.connect.files import ConnectHost, expected_start_digests, render_worker_files
from strongbox.roles.connect.host.readiness_check import wait_until_worker_healthy
from strongbox.roles.connect.host.worker_probes import ObservedWorker
from strongbox.services.lifecycle import ServiceLifecycle
from strongbox.services.systemd_commands import ReadinessCheck

Workers = Mapping[str, ConnectHost]


def make_readiness_check(node: ConnectHost) -> ReadinessCheck:
    """Return the check that a worker is healthy."""
    identity = [*node.rest_credential_paths]
    return lambda wait: host_call(
        wait_until_worker_healthy, wait, node.worker.port, node.server, identity
    )


def _find_restart_refusal(name: str, workers: Workers) -> NodeRefusal | None:
    unhealthy = make_other_workers_health_probe(workers[name]).run_on(inventory.get_host(name))
    skipped = dict.fromkeys(workers[name].skipped, "it is skipped, and counts as down")
    return restart_safety.find_worker_restart_refusal(
        name, {**require_fact(unhealthy, "whether the other workers are healthy"), **skipped}
    )


CONNECT: ServiceLifecycle[ConnectHost, ObservedWorker] = ServiceLifecycle(
    "Kafka Connect",
    render_files=render_worker_files,
    expected_start_digests=expected_start_digests,
    make_probe=make_worker_probe,
    ready=make_readiness_check,
    explain_unsafe_stop=_find_restart_refusal,
    leader=lambda _: None,  # which worker leads is of no consequence for a restart
    has_declared_port=lambda observed, node: observed.port in (None, node.worker.port),
)
