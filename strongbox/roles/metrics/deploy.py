"""Installs, configures and starts node_exporter on a host, or removes it if metrics are
disabled.
"""

from __future__ import annotations

from strongbox.engine.operations import installed_archive, managed_paths
from strongbox.roles.metrics.files import UNIT, MetricsHost, folders, wanted
from strongbox.roles.metrics.operations import (
    exporter_absent,
    exporter_installed,
    exporter_runs,
    refuse_taken_port,
)
from strongbox.services.systemd import reload_command


def install(node: MetricsHost | None, root: str) -> None:
    """Install and configure node_exporter, or remove its configuration if *node* is None.

    Call this before the monitored service starts.

    :param root: the directory of the host's service.
    """
    if node:
        install_exporter(node)
    configure(node, root)


def install_exporter(node: MetricsHost) -> None:
    """Install the node_exporter program, which needs no volume."""
    refuse_taken_port(node)
    exporter_installed(name="Metrics: install node_exporter", packages=node.packages)
    if node.archive:
        installed_archive(name="Metrics: node_exporter archive", archive=node.archive)


def configure(node: MetricsHost | None, root: str) -> None:
    """Write node_exporter's configuration and units, or remove them if metrics are disabled."""
    if node is None:
        exporter_absent(name="Metrics: disabled", folders=folders(root))
        return
    managed_paths(
        name="Metrics: configuration and units",
        wanted=wanted(node),
        after=[reload_command(UNIT)],
    )


def show(node: MetricsHost | None) -> None:
    """Start node_exporter if metrics are enabled. Call this once the host has its certificate."""
    if node:
        exporter_runs(name="Metrics: start node_exporter", node=node)
