"""Installs, configures and starts node_exporter, or removes it if metrics are disabled."""

from __future__ import annotations

from strongbox.engine.archive_operations import ensure_archive_installed
from strongbox.engine.file_operations import ensure_files_and_folders
from strongbox.roles.metrics.files import (
    UNIT,
    MetricsHost,
    exporter_directory_paths,
    render_exporter_files,
)
from strongbox.roles.metrics.operations import (
    check_metrics_port_free,
    ensure_exporter_installed,
    ensure_exporter_running,
    remove_exporter_config,
    remove_shared_host_files,
)
from strongbox.services.systemd_commands import daemon_reload_command


def set_up_metrics(node: MetricsHost | None, root: str) -> None:
    """Install and configure node_exporter, or remove its configuration if *node* is None.

    Call this before the monitored service starts.

    :param root: the directory of the host's service.
    """
    if node:
        install_exporter(node)
    configure_exporter(node, root)


def install_exporter(node: MetricsHost) -> None:
    """Install the node_exporter program. This works before the encrypted volumes are mounted."""
    check_metrics_port_free(node)
    ensure_exporter_installed(name="Metrics: install node_exporter", packages=node.packages)
    if node.exporter_archive:
        ensure_archive_installed(
            name="Metrics: node_exporter archive", archive=node.exporter_archive
        )


def configure_exporter(node: MetricsHost | None, root: str) -> None:
    """Write node_exporter's configuration and units, or remove them if metrics are disabled."""
    if node is None:
        remove_exporter_config(name="Metrics: disabled", folders=exporter_directory_paths(root))
        return
    ensure_files_and_folders(
        name="Metrics: configuration and units",
        wanted=render_exporter_files(node),
        after=[daemon_reload_command(UNIT)],
    )
    if not node.other_services:
        remove_shared_host_files(name="Metrics: remove unused files")


def start_exporter(node: MetricsHost | None) -> None:
    """Start node_exporter if metrics are enabled. Call this once the host has its certificate."""
    if node:
        ensure_exporter_running(name="Metrics: start node_exporter", node=node)
