"""Waits until a Connect worker that is starting is healthy. Runs on the host."""

from __future__ import annotations

from strongbox.engine.host.probe_helpers import is_port_listening
from strongbox.roles.connect.host.worker_probes import get_worker_health_error
from strongbox.services.host.readiness import StartWait, wait_until_ready


def wait_until_worker_healthy(wait: StartWait, port: int, server: str, identity: list[str]) -> None:
    """Wait until this host's worker listens on *port*, and reports at *server* that it is healthy.

    :param identity: the keystore, truststore and password file for the request.
    """
    wait_until_ready(
        wait, lambda: is_port_listening(port) and not get_worker_health_error(server, identity)
    )
