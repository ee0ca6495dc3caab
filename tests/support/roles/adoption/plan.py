"""The properties of a cluster to adopt, for several test files."""

from __future__ import annotations

from strongbox.engine.file_plan import ManagedFile
from strongbox.inventory.cluster import Cluster
from strongbox.protocol.java_properties import parse_java_properties
from strongbox.wiring import get_host_context


def rendered_properties(cluster: Cluster, name: str) -> dict[str, str]:
    """Return a host's rendered properties."""
    here = get_host_context(cluster, name)
    files = {
        item.path: item for item in here.service.lifecycle.render_files(here.service_role_input)
    }
    file = files[here.service_role_input.properties]
    assert isinstance(file, ManagedFile)
    return parse_java_properties(file.content.decode())
