"""The pyinfra operations that install, start and remove node_exporter."""

from __future__ import annotations

from collections.abc import Sequence

from pyinfra import host
from pyinfra.api.command import StringCommand
from pyinfra.api.operation import operation

from strongbox.engine import fact_cache
from strongbox.engine.changes import report_change
from strongbox.engine.commands import Commands
from strongbox.engine.current_host import host_error, read_cached_or_recheck, require_fact
from strongbox.engine.fact_cache import HostQuery, get_cached_or_query
from strongbox.engine.file_operations import is_planned_to_change
from strongbox.engine.file_plan import PathKind
from strongbox.engine.package_operations import install_packages_command, make_prerequisites_query
from strongbox.engine.path_queries import get_path_states
from strongbox.roles.metrics.files import (
    PACKAGES,
    PATHS,
    PLAINTEXT_UNIT,
    SHARED_HOST_PATHS,
    UNIT,
    MetricsHost,
)
from strongbox.roles.metrics.host import exporter_probe
from strongbox.roles.metrics.host.exporter_probe import probe_exporter
from strongbox.services.systemd_commands import HELPER_START_TIMEOUT_S, start_unit_commands

_UNIT_FILE = f"/etc/systemd/system/{UNIT}.service"
_LISTENS = "grep -qsi ':{port:04X} 0*:0000 0A ' /proc/net/tcp /proc/net/tcp6"


def check_metrics_port_free(node: MetricsHost) -> None:
    """Refuse the run, during planning, if another process listens on metrics_port."""
    if require_fact(
        get_cached_or_query(make_exporter_probe(node)), "the state of metrics_port"
    ).taken:
        raise host_error(
            f"metrics_port: another process listens on {node.port} (see `ss -ltnp 'sport = "
            f"{node.port}'`): choose another port. Nothing was changed"
        )


@operation()
def ensure_exporter_installed(packages: Sequence[str] = PACKAGES) -> Commands:
    """Install node_exporter with its packaged unit masked, which would otherwise start without TLS.

    + packages: node_exporter and its dependencies
    """
    packages, _ = read_cached_or_recheck(
        make_prerequisites_query(packages, ()), "installed packages", any
    )
    if not packages:
        host.noop("node_exporter is installed")
        return
    report_change(f"install {' and '.join(packages)}, with the packaged node_exporter unit masked")
    yield StringCommand(f"systemctl mask --quiet {PLAINTEXT_UNIT}")
    yield StringCommand(install_packages_command(packages))


@operation()
def ensure_exporter_running(node: MetricsHost) -> Commands:
    """Enable node_exporter, and restart it unless it is running with its current unit file.

    + node: the host's metrics configuration, for the port
    """
    state = read_cached_or_recheck(
        make_exporter_probe(node),
        "the state of node_exporter",
        lambda exporter: not _is_enabled_and_current(exporter),
    )
    if _is_enabled_and_current(state) and not is_planned_to_change(_UNIT_FILE):
        host.noop(f"metrics are served on port {node.port}")
        return
    report_change(f"serve metrics on port {node.port}")
    listens = _LISTENS.format(port=node.port)
    yield from start_unit_commands(
        UNIT,
        "restart",
        listens,
        HELPER_START_TIMEOUT_S,
        f"see journalctl -u {UNIT}",
        redact=node.redact,
    )


def _is_enabled_and_current(exporter: exporter_probe.ExporterState) -> bool:
    return exporter.enabled and exporter.current


def make_exporter_probe(node: MetricsHost) -> HostQuery[exporter_probe.ExporterState]:
    """Return the probe of whether node_exporter runs as declared and whether its port is free."""
    not_installed = exporter_probe.ExporterState(False, False, taken=False)
    return fact_cache.make_probe_query(
        probe_exporter, UNIT, _UNIT_FILE, node.port, on_new_host=not_installed
    )


@operation()
def remove_shared_host_files() -> Commands:
    """Remove the files that node_exporter needed while the host ran several services."""
    states = get_path_states(SHARED_HOST_PATHS)
    if all(states[path].kind is PathKind.ABSENT for path in SHARED_HOST_PATHS):
        host.noop("no unused files")
        return
    report_change(f"remove unused {', '.join(SHARED_HOST_PATHS)}")
    yield StringCommand("rm -f", *SHARED_HOST_PATHS)


@operation()
def remove_exporter_config(folders: Sequence[str]) -> Commands:
    """Stop node_exporter and remove its units and files. The package stays, with its unit masked.

    + folders: its keystore directory and textfile directory
    """
    paths = [*PATHS, *SHARED_HOST_PATHS, *folders]
    states = get_path_states(paths)  # may include other paths
    if all(states[path].kind is PathKind.ABSENT for path in paths):
        host.noop("metrics are disabled")
        return
    report_change("stop node_exporter and remove its configuration")
    yield StringCommand(
        f"systemctl disable --now --quiet {UNIT}.service; rm -rf {' '.join(paths)}; "
        "systemctl daemon-reload"
    )
