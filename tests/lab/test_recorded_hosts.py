"""No key or password reaches a root disk, although sudo records every session there."""

from __future__ import annotations

import base64
import hashlib
import os

import pytest

from tests.support.cluster.lab_cluster import lab_with
from tests.support.cluster.run_results import failure_output
from tests.support.cluster.topologies import lab_beside, provisioned
from tests.support.execution.thorough import takes_long
from tests.support.leaks import root_disk_search
from tests.support.local import workers
from tests.support.pki.certificate_rotation import AT_ONCE, renew_identities
from tests.support.verification.verify_runs import answers, verify

pytestmark = [pytest.mark.own_kernel, takes_long]


@pytest.fixture
def cluster(ready):
    hosts = ("--brokers", "1", "--shared-zookeepers", "1", "--shared-workers", "1")
    yield from provisioned(lab_beside("s"), ready, "--driver", "uml", "--corporate", *hosts)


def test_installation_unlock_and_rotations_leave_no_secret_in_sudo_recordings(
    cluster, libs, tmp_path
):
    workers.sources(libs, tmp_path / "plugin")
    jar = tmp_path / "plugin/numbers.jar"
    jar.with_suffix(".jar.sha512").write_text(hashlib.sha512(jar.read_bytes()).hexdigest())
    scram_file, connector_file = tmp_path / "scram", tmp_path / "connector"
    connector = {
        "plugin": "numbers",
        "class": workers.NUMBERS,
        "produces": ["numbers"],
        "settings": {"topic": "numbers"},
        "secrets": {"password": {"file": str(connector_file)}},
    }
    inventory = lab_with(
        tmp_path,
        kafka_listeners={"PARTNERS": {"port": 9095, "auth": "scram"}},
        kafka_users={"billing": {"sha512_file": str(scram_file)}},
        connect_plugins={"numbers": {"archive": str(jar)}},
        connectors={"numbers": connector},
        access_topics={"numbers": {"partitions": 1}},
    )
    secrets = {}

    def run(deploy, *options):
        return cluster.python("-m", "pyinfra", "-y", inventory.as_posix(), deploy, *options)

    def deploy(name, *options):
        result = run(f"deploys/{name}.py", *options)
        assert result.returncode == 0, (result.stdout + result.stderr)[-4000:]
        return result.stdout + result.stderr

    def collect_new_keys():
        """Remember the keys that the hosts have now; return the names of those that are new."""
        current = root_disk_search.tls_secrets(cluster) | root_disk_search.volume_secrets(cluster)
        new = {name for key, name in current.items() if key not in secrets}
        secrets.update(current)
        return new

    def set_new_passwords():
        for file in (scram_file, connector_file):
            file.touch(0o600)
            file.write_text(os.urandom(16).hex())
            secrets[file.read_bytes()] = f"{file.name} password"
        assert "billing" in deploy("site")
        deploy("access")
        deploy("connectors")
        stored = cluster.ssh("kafka1", "cat $(find /srv/strongbox -path '*/secrets/*' -type f)")
        assert connector_file.read_text() in stored

    collect_new_keys()
    set_new_passwords()
    collect_new_keys()
    tls_keys = {name for name in secrets.values() if name.endswith(".pem")}
    assert {name.split("/")[3] for name in tls_keys} >= {"zookeeper", "kafka", "kafka-connect"}

    cluster.tool("reboot", "kafka1")
    deploy("unlock")
    assert cluster.active("kafka1") == "active"

    deploy("rotate_certs", "--data", "rotate=leaf", *AT_ONCE)
    renewed = collect_new_keys()
    waiting = failure_output(run("deploys/rotate_certs.py", "--data", "rotate=ca", *AT_ONCE))
    assert "strongbox clients renew" in waiting
    collect_new_keys()
    renew_identities(cluster)
    deploy("rotate_certs")
    reissued = collect_new_keys()

    deploy("rotate_volume_keys", "--data", "volumes_rotate=all")
    rotated = collect_new_keys()
    deploy("reencrypt_volumes", "--data", "volumes_reencrypt_confirm=kafka1.lab.test/main")
    reencrypted = collect_new_keys()
    set_new_passwords()

    # No session of this release is taken for one of an earlier release.
    passed = answers(verify(cluster)[0], "holds")
    assert {host for check, host in passed if check == "host.recordings"} == {*cluster.hosts}

    # The controls: one secret in a recording, and one in the blocks of a deleted file.
    secrets[root_disk_search.plant_in_recordings(cluster, "kafka1")] = "recorded control"
    secrets[deleted := os.urandom(32)] = "deleted control"
    script = "cat >/root/control; sync; rm /root/control"
    cluster.ssh("kafka1", script, stdin=base64.b64encode(b"x" + deleted).decode())
    found = root_disk_search.on_root_disk(cluster, "kafka1", secrets)
    assert found == {"recorded control", "deleted control"}

    # Each rotation did replace keys, which the search has therefore covered.
    print(f"searched for {len(secrets)} secrets")
    assert tls_keys - renewed == {"kafka1:/srv/strongbox/.host-identity.pem"} and reissued
    kinds = ("machine key", "recovery key")
    assert rotated == {f"{host}: {kind}" for host in cluster.hosts for kind in kinds}
    assert reencrypted == {"kafka1: volume key"}
