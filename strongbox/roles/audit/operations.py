"""pyinfra operations that start the audit forwarder and remove its unused TLS files."""

from __future__ import annotations

from pyinfra import host
from pyinfra.api.command import StringCommand
from pyinfra.api.operation import operation

from strongbox.engine import fact_cache
from strongbox.engine.fact_cache import Question
from strongbox.engine.facts import shell_words
from strongbox.engine.operations import Commands, changing, observed, settled
from strongbox.engine.plan import Kind, plan_paths
from strongbox.roles.audit.files import UNIT, AuditHost, unused, wanted
from strongbox.roles.audit.host.forwarder_status import sends
from strongbox.services.systemd import BESIDE_S, start_commands


def question(node: AuditHost) -> Question[bool]:
    """Return a probe for whether the audit forwarder is running with its current files."""
    return fact_cache.question(sends, UNIT, [item.path for item in wanted(node)], blank=False)


@operation()
def sender_runs(node: AuditHost) -> Commands:
    """Enable and restart the audit forwarder, unless it is already running with its current files.

    + node: the host's audit settings and paths
    """
    files = wanted(node)
    # During planning, the new files have not been written yet.
    is_new = any(step.write for step in plan_paths(files, observed([it.path for it in files])))
    if settled(question(node), "the audit forwarder's state", lambda runs: not runs) and not is_new:
        host.noop("the audit forwarder is running")
        return
    siem = node.settings.siem
    changing(f"forward audit events to {siem}" if siem else "keep audit events on the host")
    ready = f"systemctl is-active --quiet {UNIT}"
    yield from start_commands(UNIT, "restart", ready, BESIDE_S, f"see journalctl -u {UNIT}")


@operation()
def unused_absent(node: AuditHost) -> Commands:
    """Remove the forwarder's keys and CA certificates that only earlier settings used.

    + node: the host's audit settings and paths
    """
    paths = unused(node)
    states = observed(paths)
    old = [path for path in paths if states[path].kind is not Kind.ABSENT]
    if not old:
        host.noop("no unused keys or CA certificates")
        return
    changing(f"remove unused {', '.join(old)}")
    yield StringCommand("rm -rf", *shell_words(old))
