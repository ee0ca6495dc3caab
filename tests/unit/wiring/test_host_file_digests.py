"""Pins the digest of every file that hosts get, so that a refactoring restarts no server.

After a change that is meant to alter these files, record them again and commit the result:

    python -m tests.unit.wiring.test_host_file_digests >tests/data/host-file-digests.txt
"""

import hashlib
import tempfile
from pathlib import Path
from unittest.mock import patch

from strongbox.engine.file_plan import ManagedFile
from strongbox.roles.redaction.redactor_sources import Redactor
from strongbox.wiring import get_host_context
from tests.support.wiring.clusters import (
    CLUSTERS,
    declare_cluster,
)

RECORDED = Path(__file__).parents[2] / "data/host-file-digests.txt"


def file_lines(host):
    for item in host.managed_files_and_dirs:
        line = f"{item.path} {item.owner}:{item.group} {item.mode}"
        is_file = isinstance(item, ManagedFile)
        yield f"{line} {hashlib.sha256(item.content).hexdigest()[:16]}" if is_file else line


def all_digest_lines(folder):
    """Yield a line for each host's Java classes, and one for each of its files and folders.

    Many files depend on the digest of the classes. They are rendered with a fixed one, so that a
    change to Java shows in one line and cannot hide another change.
    """
    for name, (release, groups, settings) in CLUSTERS.items():
        for group in groups:
            with patch.object(Redactor, "sources_and_rules_digest", property(lambda _: "0" * 64)):
                cluster = declare_cluster(folder, release, groups, settings)
                host = get_host_context(cluster, f"{group}1")
                lines = [*file_lines(host)]
            for line in (f"classes {host.redactor.sources_and_rules_digest[:16]}", *lines):
                yield f"{name} {group} {line}"


def test_rendered_host_files_match_the_recorded_digests(tmp_path):
    assert [*all_digest_lines(tmp_path)] == RECORDED.read_text().splitlines(), __doc__


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as temporary:
        print(*all_digest_lines(Path(temporary)), sep="\n")
