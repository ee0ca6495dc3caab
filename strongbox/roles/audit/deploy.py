"""Deploy steps that install and start the audit forwarder on each host."""

from __future__ import annotations

from strongbox.engine.operations import managed_paths
from strongbox.roles.audit.files import UNIT, AuditHost, wanted
from strongbox.roles.audit.operations import sender_runs, unused_absent
from strongbox.services.systemd import reload_command


def install(node: AuditHost) -> None:
    """Install the audit programs with their configuration and systemd units."""
    managed_paths(
        name="Audit: configuration and units",
        wanted=wanted(node),
        after=[reload_command(UNIT)],
    )


def send(node: AuditHost) -> None:
    """Start the audit forwarder and remove unused TLS files. Call once the host has its
    certificate.
    """
    sender_runs(name="Audit: start the forwarder", node=node)
    unused_absent(name="Audit: remove unused keys and CA certificates", node=node)
