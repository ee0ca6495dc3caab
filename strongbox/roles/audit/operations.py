"""pyinfra operations that start the audit forwarder and remove its unused TLS files."""

from __future__ import annotations

from pyinfra import host
from pyinfra.api.command import StringCommand
from pyinfra.api.operation import operation

from strongbox.engine import fact_cache
from strongbox.engine.changes import report_change
from strongbox.engine.commands import Commands
from strongbox.engine.current_host import read_cached_or_recheck
from strongbox.engine.fact_cache import HostQuery
from strongbox.engine.facts import quote_shell_words
from strongbox.engine.file_plan import PathKind, plan_path_changes
from strongbox.engine.path_queries import get_path_states
from strongbox.roles.audit.files import UNIT, AuditHost, render_audit_files, unused_paths
from strongbox.roles.audit.host.forwarder_status import is_forwarder_current
from strongbox.services.systemd_commands import HELPER_START_TIMEOUT_S, start_unit_commands


def make_forwarder_probe(node: AuditHost) -> HostQuery[bool]:
    """Return a probe for whether the audit forwarder is running with its current files."""
    return fact_cache.make_probe_query(
        is_forwarder_current,
        UNIT,
        [item.path for item in render_audit_files(node)],
        on_new_host=False,
    )


@operation()
def ensure_forwarder_running(node: AuditHost) -> Commands:
    """Enable and restart the audit forwarder, unless it is already running with its current files.

    + node: the host's audit settings and paths
    """
    files = render_audit_files(node)
    # During planning, the new files have not been written yet.
    states = get_path_states([file.path for file in files])
    has_new_content = any(step.write for step in plan_path_changes(files, states))
    is_current = read_cached_or_recheck(
        make_forwarder_probe(node), "the audit forwarder's state", lambda current: not current
    )
    if is_current and not has_new_content:
        host.noop("the audit forwarder is running")
        return
    siem = node.settings.siem
    report_change(f"forward audit events to {siem}" if siem else "keep audit events on the host")
    ready = f"systemctl is-active --quiet {UNIT}"
    yield from start_unit_commands(
        UNIT,
        "restart",
        ready,
        HELPER_START_TIMEOUT_S,
        f"see journalctl -u {UNIT}",
        redact=node.redact,
    )


@operation()
def remove_unused_tls_files(node: AuditHost) -> Commands:
    """Remove the forwarder's keys and other files that only earlier settings used.

    + node: the host's audit settings and paths
    """
    paths = unused_paths(node)
    states = get_path_states(paths)
    old = [path for path in paths if states[path].kind is not PathKind.ABSENT]
    if not old:
        host.noop("no unused keys or CA certificates")
        return
    report_change(f"remove unused {', '.join(old)}")
    yield StringCommand("rm -rf", *quote_shell_words(old))
