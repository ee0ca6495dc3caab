"""A ZooKeeper cluster with LUKS is upgraded from 87263551, the last release without pinned headers.

Then its first header is put back after a key rotation. It has two brokers, so that those of
different releases replicate.
"""

import base64
import gzip

import pytest

from tests.support.execution.thorough import takes_long
from tests.support.scenarios.long.release import (
    commit_offsets,
    install_with_clone,
    restart_under_load,
)
from tests.support.scenarios.zookeeper import upgrade_folder
from tests.support.verification.verify_runs import answers, verify

pytestmark = [pytest.mark.own_kernel, takes_long]
_HOST, _DISK = "kafka1", "/dev/disk/by-id/lab-main"


def _read_header(cluster):
    """Return the LUKS header, with the key material of the first four keyslots."""
    packed = cluster.ssh(_HOST, f"head -c {2 << 20} {_DISK} | gzip -1 | base64 -w0")
    return gzip.decompress(base64.b64decode(packed))


def test_upgrade_under_load_pins_the_headers_and_leaves_them_unchanged(cluster, tmp_path):
    install_with_clone(cluster, "87263551", tmp_path, "--brokers", "2", "--zookeepers", "1")
    assert cluster.ssh(_HOST, "ls /etc/strongbox/luks", check=False) == ""
    header = _read_header(cluster)
    (cluster.lab.folder / "first-header").write_bytes(header)
    commit_offsets(cluster)
    assert "convert it with `strongbox ca sign" in cluster.refused("site")
    upgrade_folder(cluster)
    output = restart_under_load(cluster)
    assert output.count("pinned the LUKS header") == len(cluster.hosts)
    assert _read_header(cluster) == header
    cluster.deploy("access")


def test_upgraded_cluster_has_no_drift_and_passes_verification(cluster):
    cluster.assert_in_step()
    cluster.assert_verified()


def test_rotate_volume_keys_under_load(cluster):
    with cluster.loses_nothing():
        output = cluster.deploy("rotate_volume_keys", volumes_rotate="all")
    assert "pinned the LUKS header" not in output


def test_first_header_is_refused_reported_and_restored(cluster):
    header = (cluster.lab.folder / "first-header").read_bytes()
    script = f"base64 -d | dd of={_DISK} conv=notrunc,fsync status=none"
    cluster.ssh(_HOST, script, stdin=base64.b64encode(header).decode())
    cause = "it is from before a key rotation"
    assert cause in cluster.refused("site")
    found = answers(verify(cluster, "--limit", _HOST)[0], "finding")
    for check in ("volumes.declared", "volumes.keys"):
        assert cause in " ".join(found[check, _HOST])
    cluster.tool("reboot", _HOST)
    assert cause in cluster.refused("unlock")
    assert cluster.ssh(_HOST, "ls /dev/mapper").split() == ["control"]
    assert _read_header(cluster) == header
    cluster.deploy("restore_header", volumes_restore=f"{_HOST}.lab.test/main")
    cluster.deploy("unlock")
    cluster.assert_in_step()
    cluster.assert_verified()
