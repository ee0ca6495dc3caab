"""Helpers to read the files that a role renders for a host."""

from strongbox.engine.file_plan import ManagedFile
from strongbox.services.log4j_redaction import RedactedLogConfig

LOG = RedactedLogConfig(
    "zookeeper", "/opt/strongbox/redaction/0123456789abcdef", "0" * 64, {"a.b": "WARN"}, 50, 5
)


def written(items, name):
    """Return the only managed file with this name."""
    (found,) = [
        item for item in items if isinstance(item, ManagedFile) and item.path.endswith(f"/{name}")
    ]
    return found


def properties(content):
    lines = [line for line in content.decode().splitlines() if line and not line.startswith("#")]
    found = dict(line.split("=", 1) for line in lines)
    assert len(found) == len(lines), "a key is there twice"
    return found
