"""Formats a broker's or controller's storage with Kafka's StorageTool. Runs on the host."""

from __future__ import annotations

import base64
import os
import subprocess
import uuid
from collections.abc import Sequence
from dataclasses import dataclass

from strongbox.engine.host.probe_helpers import CallError
from strongbox.services.host.quorum_admin import QuorumClient, fetch_cluster_id
from strongbox.services.host.zookeeper_migration_state import (
    ZookeeperClient,
    read_cluster_id,
    run_zookeeper_session,
)

STORAGE_TOOL_LIMIT_S = 300


@dataclass(frozen=True)
class NodeStorage:
    """A node's storage, and how to format it.

    :param java: the command that starts Java with Kafka's class path.
    :param user: the service's account, as which the tool runs.
    :param folder: the tool's working directory.
    :param mounts: the volumes that must be mounted.
    :param options: for the tool's ``format`` command, without the cluster ID.
    """

    java: Sequence[str]
    user: str
    folder: str
    mounts: Sequence[str]
    options: Sequence[str]


def format_storage(storage: NodeStorage, id_source: QuorumClient | ZookeeperClient | None) -> None:
    """Format the folders that are not formatted yet, so that the next run finishes a killed one.

    :param id_source: the servers that know the cluster ID; None for a new cluster.
    """
    for mount in storage.mounts:
        if subprocess.run(["mountpoint", "-q", mount], check=False).returncode:
            raise CallError(
                f"{os.uname().nodename}: {storage.user} is not started, as a volume it needs is "
                "not mounted: run `strongbox run unlock`, or `strongbox run site` when it is new"
            )
    if isinstance(id_source, QuorumClient):
        cluster_id = fetch_cluster_id(id_source)
    elif isinstance(id_source, ZookeeperClient):
        cluster_id = run_zookeeper_session(id_source, read_cluster_id)
    else:
        cluster_id = _generate_cluster_id()
    _run_storage_tool(
        storage, "format", "--ignore-formatted", f"--cluster-id={cluster_id}", *storage.options
    )


def _generate_cluster_id() -> str:
    """Return a random UUID in Kafka's notation, without starting Java."""
    while True:
        cluster_id = base64.urlsafe_b64encode(uuid.uuid4().bytes).decode().rstrip("=")
        if "-" not in cluster_id:  # Kafka's tools could take it for an option
            return cluster_id


def _run_storage_tool(storage: NodeStorage, *arguments: str) -> None:
    as_service = ["setpriv", f"--reuid={storage.user}", f"--regid={storage.user}", "--init-groups"]
    as_service += ["--no-new-privs", "--bounding-set=-all", "--inh-caps=-all"]
    time_limit = ["timeout", str(STORAGE_TOOL_LIMIT_S)]
    done = subprocess.run(
        [*as_service, *time_limit, *storage.java, "kafka.tools.StorageTool", *arguments],
        cwd=storage.folder,
        umask=0o077,
        capture_output=True,
        text=True,
        errors="replace",
        check=False,
    )
    if done.returncode:
        lines = (done.stdout + done.stderr).splitlines()
        output = [line for line in lines if not line.startswith(("\t", "SLF4J"))][-10:]
        status = f"Kafka's StorageTool exited with status {done.returncode}"
        raise CallError("\n".join([status, *output]))
