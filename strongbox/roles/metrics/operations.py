"""The pyinfra operations that install, start and remove node_exporter."""

from __future__ import annotations

from collections.abc import Sequence

from pyinfra import host
from pyinfra.api.command import StringCommand
from pyinfra.api.operation import operation

from strongbox.engine import fact_cache
from strongbox.engine.fact_cache import Question, recall
from strongbox.engine.operations import (
    Commands,
    base_question,
    changing,
    install_command,
    known,
    observed,
    refuse,
    settled,
)
from strongbox.engine.plan import Kind
from strongbox.roles.metrics.files import PACKAGES, PATHS, PLAINTEXT_UNIT, UNIT, MetricsHost
from strongbox.roles.metrics.host.exporter import Exporter, exporter
from strongbox.services.systemd import BESIDE_S, start_commands

_LISTENS = "grep -qsi ':{port:04X} 0*:0000 0A ' /proc/net/tcp /proc/net/tcp6"


def refuse_taken_port(node: MetricsHost) -> None:
    """Refuse the run, during planning, if another process listens on metrics_port."""
    if known(recall(question(node)), "the state of metrics_port").taken:
        raise refuse(
            f"metrics_port: another process listens on {node.port} (see `ss -ltnp 'sport = "
            f"{node.port}'`): choose another port. Nothing was changed"
        )


@operation()
def exporter_installed(packages: Sequence[str] = PACKAGES) -> Commands:
    """Install node_exporter with its packaged unit masked, which would otherwise start without TLS.

    + packages: node_exporter and its dependencies
    """
    packages, _ = settled(base_question(packages, ()), "installed packages", any)
    if not packages:
        host.noop("node_exporter is installed")
        return
    changing(f"install {' and '.join(packages)}, with the packaged node_exporter unit masked")
    yield StringCommand(f"systemctl mask --quiet {PLAINTEXT_UNIT}")
    yield StringCommand(install_command(packages))


@operation()
def exporter_runs(node: MetricsHost) -> Commands:
    """Enable node_exporter, and restart it unless it is running with its current unit file.

    + node: the host's metrics configuration, for the port
    """
    state = settled(question(node), "the state of node_exporter", lambda seen: not _is_right(seen))
    if _is_right(state):
        host.noop(f"metrics are served on port {node.port}")
        return
    changing(f"serve metrics on port {node.port}")
    listens = _LISTENS.format(port=node.port)
    yield from start_commands(UNIT, "restart", listens, BESIDE_S, f"see journalctl -u {UNIT}")


def _is_right(seen: Exporter) -> bool:
    return seen.enabled and seen.current


def question(node: MetricsHost) -> Question[Exporter]:
    """Return the probe of whether node_exporter runs as declared and whether its port is free."""
    file, not_installed = f"/etc/systemd/system/{UNIT}.service", Exporter(False, False, taken=False)
    return fact_cache.question(exporter, UNIT, file, node.port, blank=not_installed)


@operation()
def exporter_absent(folders: Sequence[str]) -> Commands:
    """Stop node_exporter and remove its units and files. The package stays, with its unit masked.

    + folders: its keystore directory and textfile directory
    """
    paths = [*PATHS, *folders]
    states = observed(paths)  # may include other paths
    if all(states[path].kind is Kind.ABSENT for path in paths):
        host.noop("metrics are disabled")
        return
    changing("stop node_exporter and remove its configuration")
    yield StringCommand(
        f"systemctl disable --now --quiet {UNIT}.service; rm -rf {' '.join(paths)}; "
        "systemctl daemon-reload"
    )
