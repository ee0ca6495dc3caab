"""Refuses a Kafka archive that cannot read the cluster's metadata."""

from __future__ import annotations

from pyinfra.api.exceptions import OperationError

from strongbox.engine.current_host import is_host_in_limit
from strongbox.operator_io.text import abbreviate
from strongbox.services.release_lines import list_lines
from strongbox.wiring.host_context import HostContext
from strongbox.wiring.service_wiring import CONTROLLER_WIRING
from strongbox.wiring.shared_role_inputs import node_kafka_release


def refuse_archives_below_metadata_version(context: HostContext) -> None:
    """Raise OperationError if a broker's or controller's archive is too old for the cluster.

    Only a quorum with a leader reports ``metadata.version``. A run must be able to start one that
    is down, so it is not refused.
    """
    observed = CONTROLLER_WIRING.lifecycle.observe_all(context.controllers).values()
    level = max((state.quorum.level for state in observed if state.quorum), default=0)
    too_old = {
        node.name
        for node in context.cluster.service_nodes
        if not (node.connect or node.zookeeper)
        and is_host_in_limit(node.name)
        and node_kafka_release(node).line.metadata_level < level
    }
    if not too_old:
        return
    able = [
        release_line.name for release_line in list_lines() if release_line.metadata_level >= level
    ]
    needed = f"Kafka {able[0]}" if able else "a later Kafka, which needs a newer strongbox"
    raise OperationError(
        f"{abbreviate(sorted(too_old), 3)}: kafka_archive is older than the cluster's finalised "
        f"metadata.version (level {level}), so Kafka would not start: use {needed}"
    )
