"""Deploy steps that install and start the audit forwarder on each host."""

from __future__ import annotations

from strongbox.engine.changes import warn_of_destructive_change
from strongbox.engine.current_host import require_fact
from strongbox.engine.fact_cache import get_cached_or_query, make_probe_query
from strongbox.engine.file_operations import ensure_files_and_folders
from strongbox.engine.file_plan import ManagedFile, PathKind
from strongbox.engine.path_queries import get_path_states
from strongbox.operator_io.text import count_with_noun
from strongbox.roles.audit.files import CONFIG, UNIT, AuditHost, render_audit_files
from strongbox.roles.audit.host.retention_limits import probe_audit_limits
from strongbox.roles.audit.operations import ensure_forwarder_running, remove_unused_tls_files
from strongbox.roles.audit.settings import AuditSettings
from strongbox.services.systemd_commands import daemon_reload_command


def install(node: AuditHost) -> None:
    """Install the audit programs with their configuration and systemd units."""
    files = render_audit_files(node)
    _announce_deleted_events(node.settings, next(it for it in files if it.path == CONFIG))
    ensure_files_and_folders(
        name="Audit: configuration and units", wanted=files, after=[daemon_reload_command(UNIT)]
    )


def _announce_deleted_events(settings: AuditSettings, config: ManagedFile) -> None:
    """Mark each retention limit that is lower than the one on the host."""
    state = get_path_states([config.path])[config.path]
    if state.kind is not PathKind.FILE or state.sha256 == config.sha256:
        return
    probe = make_probe_query(probe_audit_limits, config.path, on_new_host=dict[str, float]())
    current = require_fact(get_cached_or_query(probe), "the audit log's retention")
    if settings.keep_days < current.get("days", 0):
        warn_of_destructive_change(
            f"audit_keep_days: with this run, hosts delete audit events older than "
            f"{count_with_noun(settings.keep_days, 'day')} (so far: {current['days']:g} days)"
        )
    if settings.keep_gib < current.get("gib", 0):
        warn_of_destructive_change(
            f"audit_keep_gib: with this run, hosts delete the oldest audit events above "
            f"{settings.keep_gib:g} GiB (so far: {current['gib']:g} GiB)"
        )


def start_forwarder(node: AuditHost) -> None:
    """Start the audit forwarder and remove unused TLS files. Call once the host has its
    certificate.
    """
    ensure_forwarder_running(name="Audit: start the forwarder", node=node)
    remove_unused_tls_files(name="Audit: remove unused keys and CA certificates", node=node)
