"""One ZooKeeper host's volume unlocks at boot through KMIP, moves to age, and is re-encrypted."""

import json
import signal
import subprocess
import sys

import pytest

from lab.network import inside
from lab.state import PROJECT
from strongbox.engine.host_calls import host_call
from strongbox.roles.volumes.crypto_assets import list_luks_key_inventory_entries
from strongbox.roles.volumes.files import GUARD
from strongbox.roles.volumes.host.volume_status_probe import probe_volumes
from strongbox.roles.volumes.keys.step_executor import LuksVolume, fetch_luks_header
from tests.support.disks.boot_unlock import HOST, MOUNT, forward
from tests.support.disks.volume_declarations import DISK, ROTATE
from tests.support.execution.speed import until
from tests.support.execution.thorough import takes_long
from tests.support.hosts.call_replies import call_locally
from tests.support.key_services import lab_key_servers

pytestmark = [pytest.mark.own_kernel, pytest.mark.no_ledger, takes_long]
_DEVICE = f"{DISK}main"
_VOLUME = LuksVolume("lab", f"{HOST}.lab.test", "main", _DEVICE)


@pytest.fixture(scope="module")
def kmip(cluster):
    """The custody settings of a running KMIP server."""
    command = [sys.executable, "-m", lab_key_servers.__name__, str(cluster.lab.folder / "kmip")]
    (cluster.lab.folder / "kmip").mkdir(exist_ok=True)
    with subprocess.Popen(
        [*inside(cluster.lab), *command], cwd=PROJECT, stdout=subprocess.PIPE, text=True
    ) as server:
        try:
            yield json.loads(server.stdout.readline())
        finally:
            server.terminate()


def _call(cluster, call):
    """Make a `HostCall` over the lab's own ssh."""
    ssh = f'{sys.executable} -m lab --name {cluster.lab.name} ssh {HOST} "sudo ${{*@Q}}"'
    return call_locally(call, "bash", "-c", ssh, "ssh", cwd=PROJECT)


def _read_header(cluster):
    return fetch_luks_header(lambda call: _call(cluster, call), _VOLUME)


def _assert_printed_recovery_key_opens_the_volume(cluster):
    key = cluster.strongbox("custody", "recover", HOST, "main", "--yes-print").split()[-1]
    cluster.ssh(HOST, f"cryptsetup open --test-passphrase --key-file - {_DEVICE}", stdin=key)


def _assert_mapping_is_authentic(cluster):
    cluster.ssh(HOST, f"{GUARD} {MOUNT}")
    seen = _call(cluster, host_call(probe_volumes, [("main", _DEVICE, "strongbox-main", MOUNT)]))
    assert seen.get_disk("main").mapping.has_key_of == {_VOLUME.uuid: True}


def test_prepare_the_host(cluster):
    cluster.up("--driver", "uml", "--zookeepers", "1", "--brokers", "0")
    cluster.declare(access_topics=None, access_acls=None)
    cluster.ssh(HOST, forward(lab_key_servers.KMIP))


def test_unlock_at_boot_through_kmip(cluster, kmip):
    cluster.declare(
        custody_kind="kmip",
        **kmip,
        volumes_unlock="boot",
        volumes_unlock_sealed_by="host",
        volumes_unlock_identity=str(cluster.lab.folder / "kmip/kmip.identity"),
    )
    cluster.deploy("site")
    cluster.tool("reboot", HOST)
    until(lambda: cluster.active(HOST) == "active", "the service", 1)
    assert "strongbox-main: key delivered" in cluster.ssh(HOST, "journalctl -b -t strongbox-key")
    _assert_printed_recovery_key_opens_the_volume(cluster)


def test_killed_move_to_age_is_finished_by_the_next_run(cluster, kmip):
    at_boot = ("volumes_unlock", "volumes_unlock_sealed_by", "volumes_unlock_identity")
    cluster.declare(custody_kind=None, **dict.fromkeys(at_boot))
    cluster.declare(custody_kmip_old_keys=[kmip["custody_kmip_key"]])
    cluster.strongbox("custody", "rewrap")
    run = cluster.start(ROTATE, "-v")
    until(lambda: run.ended() or "done:" in run.output(), "the rotation's first step", 0.02)
    run.end(signal.SIGKILL)
    assert run.process.returncode == -signal.SIGKILL, run.output()
    cluster.deploy("rotate_volume_keys")
    cluster.declare(custody_kmip_old_keys=None, **dict.fromkeys(kmip))
    cluster.deploy("site")
    _assert_printed_recovery_key_opens_the_volume(cluster)


def test_reencryption_is_resumed_after_a_power_cut(cluster):
    before, canary = _read_header(cluster), f"{MOUNT}/canary"
    confirm = ("--data", f"volumes_reencrypt_confirm={_VOLUME.name}")
    old_key = next(list_luks_key_inventory_entries(_VOLUME, before))
    cluster.ssh(HOST, f"umask 077; echo intact >{canary}; sync")
    run = cluster.start("deploys/reencrypt_volumes.py", *confirm)
    # Some of the data is then under the new volume key, some under the old.
    until(lambda: len(_read_header(cluster).metadata["segments"]) > 2, "re-encrypted data")
    until(lambda: "CRYPT-SUBDEV-" in cluster.ssh(HOST, "dmsetup info -c -o uuid"), "the overlay")
    _assert_mapping_is_authentic(cluster)
    cluster.tool("cut", HOST)
    run.end(signal.SIGKILL)
    cluster.tool("start", HOST)
    assert _read_header(cluster).mandatory_requirements
    assert "re-encryption is unfinished" in cluster.refused("rotate_volume_keys")
    assert "open it with" in cluster.refused("reencrypt_volumes", *confirm)
    unlock = cluster.pyinfra(
        "-y", deploy=str(PROJECT / "tests/support/partial_deploys/unlock_only.py")
    )
    assert unlock.returncode == 0, unlock.stderr[-4000:]
    assert cluster.ssh(HOST, f"cat {canary}") == "intact\n"

    cluster.deploy("reencrypt_volumes", *confirm)
    _assert_mapping_is_authentic(cluster)
    after = _read_header(cluster)
    assert not after.mandatory_requirements
    assert after.metadata["digests"] != before.metadata["digests"]
    new_key = next(list_luks_key_inventory_entries(_VOLUME, after))
    assert new_key.id != old_key.id and new_key.created
    assert cluster.ssh(HOST, f"cat {canary}") == "intact\n"
    cluster.deploy("try_keys")
