"""Deploy steps that install and start the audit forwarder on each host."""

from __future__ import annotations

from strongbox.engine.operations import ensure_files_and_folders
from strongbox.roles.audit.files import UNIT, AuditHost, render_audit_files
from strongbox.roles.audit.operations import ensure_forwarder_running, remove_unused_tls_files
from strongbox.services.systemd_commands import daemon_reload_command


def install(node: AuditHost) -> None:
    """Install the audit programs with their configuration and systemd units."""
    ensure_files_and_folders(
        name="Audit: configuration and units",
        wanted=render_audit_files(node),
        after=[daemon_reload_command(UNIT)],
    )


def start_forwarder(node: AuditHost) -> None:
    """Start the audit forwarder and remove unused TLS files. Call once the host has its
    certificate.
    """
    ensure_forwarder_running(name="Audit: start the forwarder", node=node)
    remove_unused_tls_files(name="Audit: remove unused keys and CA certificates", node=node)
