"""A run's messages about archives that hosts download themselves, on recorded hosts."""

import pytest

from strongbox.engine.file_plan import PathKind, PathState
from strongbox.system.archive_spec import Archive
from tests.support.hosts.call_replies import answer
from tests.support.recorded.software import INSTALL

ARCHIVE = Archive("https://mirror.example/kafka.tgz", "0" * 128)


@pytest.mark.parametrize("installed", [True, False])
def test_outdated_zookeeper_jar_is_reported_with_the_fix(inventory, pyinfra, tmp_path, installed):
    libs = PathState(PathKind.DIRECTORY if installed else PathKind.ABSENT)
    for name, jar in (("zk1", PathKind.FILE), ("zk2", PathKind.ABSENT)):
        reply = answer({ARCHIVE.libs_directory: libs, ARCHIVE.old_zookeeper_jar: PathState(jar)})
        inventory.data(name).update(
            zookeeper_archive=ARCHIVE.source, fake_responses={"path_probes.probe_paths": reply}
        )
    deploy = tmp_path / "install.py"
    deploy.write_text(INSTALL)
    result = pyinfra(inventory, str(deploy), "-y", "--limit", "@fake/zk1", "--limit", "@fake/zk2")
    output = " ".join((result.stdout + result.stderr).split())
    assert result.returncode == 0, output
    assert f"download {ARCHIVE.source} to this machine and give its path" in output
    assert f"zk1: {ARCHIVE.old_zookeeper_jar} needs a restart" in output
    assert f"zk2: {ARCHIVE.old_zookeeper_jar}" not in output
