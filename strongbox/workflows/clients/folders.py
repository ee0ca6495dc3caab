"""The folders that the commands for client bundles write."""

from __future__ import annotations

from pathlib import Path

from strongbox.inventory.cluster import Cluster
from strongbox.pki.trust_anchor import locate_anchor

DEFAULT_OUT = "clients"


def list_record_folders(cluster: Cluster) -> list[Path]:
    """Return the folders that change when a bundle is issued, renewed or forgotten."""
    return [cluster.ca_folder, locate_anchor(cluster.ca_folder, cluster.any_host.tls.trust_dir)]
