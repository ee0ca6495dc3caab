"""A ZooKeeper cluster with LUKS is upgraded from 87263551, the last release without pinned headers.

It goes back to the first release, which has no KRaft, and forward. Then its first header is put
back after a key rotation. It has two brokers, so that those of different releases replicate.
"""

import base64
import gzip

import pytest

from lab import fetch
from strongbox.roles.custody import age_identity
from tests.scenarios.long.release_support import (
    clone_release,
    commit_offsets,
    restart_under_load,
    roll_back_and_upgrade,
)
from tests.scenarios.scenario_support import ACCESS
from tests.support.cluster.lab_cluster import INVENTORY
from tests.support.execution.thorough import takes_long
from tests.support.verification.verify_runs import answers, verify

pytestmark = [pytest.mark.own_kernel, takes_long]
_HOST, _DISK = "kafka1", "/dev/disk/by-id/lab-main"


def _read_header(cluster):
    """Return the LUKS header, with the key material of the first four keyslots."""
    packed = cluster.ssh(_HOST, f"head -c {2 << 20} {_DISK} | gzip -1 | base64 -w0")
    return gzip.decompress(base64.b64decode(packed))


def _install_with_release(cluster, commit, tree):
    cluster.resize("--driver", "uml", "--brokers", "2", "--zookeepers", "1")
    fetch.kafka(cluster.lab.archives, print)
    age_identity.create_age_identity(cluster.lab.identity)
    release = clone_release(cluster, commit, tree)
    release.strongbox("ca", "init", "-i", INVENTORY)
    release.deploy("site")
    release.deploy(
        "access", access_topics=ACCESS["access_topics"], access_rights=ACCESS["access_acls"]
    )
    for who in (("admin", "--operator"), ("demo",)):
        release.strongbox("client", "-i", INVENTORY, *who, "--out", str(cluster.lab.clients))


def test_upgrade_under_load_pins_the_headers_and_leaves_them_unchanged(cluster, tmp_path):
    _install_with_release(cluster, "87263551", tmp_path)
    assert cluster.ssh(_HOST, "ls /etc/strongbox/luks", check=False) == ""
    header = _read_header(cluster)
    (cluster.lab.folder / "first-header").write_bytes(header)
    commit_offsets(cluster)
    assert "ca-trust/lab will be created" in cluster.deploy("site", "--dry", "--diff")
    output = restart_under_load(cluster)
    assert output.count("pinned the LUKS header") == len(cluster.hosts)
    assert "ca-trust/lab was created" in output
    assert _read_header(cluster) == header


def test_upgraded_cluster_has_no_drift_and_passes_verification(cluster):
    cluster.assert_in_step()
    cluster.assert_verified()


def test_roll_back_to_the_first_release_and_upgrade_again(cluster, tmp_path):
    roll_back_and_upgrade(cluster, "a2fed40", tmp_path)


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
