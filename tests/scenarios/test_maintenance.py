"""The later life of two hosts with LUKS: audits, repairs, patches, a move to Vault, and erasure."""

import json
import os
import shutil
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

import pytest

from lab import network
from lab.state import READER, WRITER
from tests import vault
from tests.key_platforms import VAULT
from tests.lab import at_rest_support as at_rest
from tests.lab.clients import forget
from tests.lab.deviations import UPDATE, on_own_kernels
from tests.lab.patches_support import BOOT, INSTALLED
from tests.lab.verify_support import answers, check
from tests.lab.volumes_boot_support import forward
from tests.lab.volumes_support import DISK
from tests.speed import until

HOST, FQDN = "kafka1", "kafka1.lab.test"
DEVICE, VOLUME = f"{DISK}main", f"{FQDN}/main"


@pytest.fixture(scope="module")
def in_lab(cluster):
    """A function that calls another in the lab's network."""
    with ThreadPoolExecutor(1, initializer=network.enter, initargs=(cluster.lab,)) as thread:
        yield lambda *call: thread.submit(*call).result()


@pytest.fixture(scope="module")
def openbao(cluster, in_lab):
    """It stores nothing, so its key is imported: a continued scenario needs the same one."""
    folder = cluster.lab.folder / "openbao"
    folder.mkdir(exist_ok=True)
    key = bytes.fromhex(cluster.state.setdefault("vault_key", os.urandom(32).hex()))
    with ExitStack() as stack:
        server = in_lab(stack.enter_context, vault.running(folder, ("0.0.0.0", VAULT)))
        in_lab(vault.import_key, server, "kafka", "aes256-gcm96", key)
        yield server


def _disk_image(cluster):
    return cluster.lab.disk(cluster.lab.host(HOST), "main").image


def _read_header(cluster):
    return json.loads(cluster.ssh(HOST, f"cryptsetup luksDump --dump-json-metadata {DEVICE}"))


def test_install(cluster):
    cluster.up("--driver", "uml", "--corporate", "--controllers", "1", "--brokers", "1")
    cluster.declare(custody_try_days=30)
    cluster.install()
    at_rest.assert_service_folders_are_on_luks(cluster)


def test_no_plaintext_or_key_is_outside_the_volumes(cluster, tmp_path):
    at_rest.assert_no_plaintext_on_disks(cluster, tmp_path)
    at_rest.assert_no_key_was_recorded(cluster)
    forget(cluster, WRITER, READER)


def test_deviations_and_untested_keys_are_reported(cluster):
    check(cluster, on_own_kernels("controller1"), everywhere="volumes.tried")
    cluster.deploy("site")  # backs up the header, which one deviation has rewritten


def test_try_keys(cluster):
    cluster.deploy("try_keys")
    (record,) = cluster.lab.records.glob("tried/*")
    assert json.loads(record.read_text())["volumes"].keys() == {VOLUME, "controller1.lab.test/main"}


def test_rotate_cas(cluster):
    pids, old = cluster.pids(), cluster.served_certificate(HOST, 9094)
    waiting = cluster.refused("rotate_certs", rotate="ca", rotate_again_after_minutes=0)
    assert "strongbox clients renew" in waiting
    cluster.strongbox("clients", "renew", "--all")
    cluster.deploy("rotate_certs")
    assert cluster.served_certificate(HOST, 9094).issuer != old.issuer
    assert cluster.pids() == pids


def test_reencrypt_volume(cluster):
    pids, old = cluster.pids(), at_rest.read_keys(cluster, HOST)
    with cluster.loses_nothing():
        cluster.deploy("reencrypt_volumes", volumes_reencrypt_confirm=VOLUME)
    new = at_rest.read_keys(cluster, HOST)
    assert new["volume key"] != old["volume key"]
    assert at_rest.opens(cluster, HOST, new["recovery key"])
    assert cluster.pids() == pids


def test_restore_header(cluster):
    """The next step reboots."""
    intact = _read_header(cluster)
    cluster.ssh(HOST, f"dd if=/dev/urandom of={DEVICE} bs=1M count=1 conv=notrunc,fsync")
    assert "restore" in cluster.refused("site")
    cluster.deploy("restore_header", volumes_restore=VOLUME)
    assert _read_header(cluster) == intact


def test_patch_and_reboot(cluster):
    """The broker boots with an enlarged disk."""
    os.truncate(_disk_image(cluster), 8 << 30)
    cluster.everywhere(UPDATE)
    boot_ids = cluster.everywhere(BOOT)
    cluster.hang_up()
    cluster.deploy("patch_hosts", patch_reboot=True)
    assert {*cluster.everywhere(INSTALLED).values()} == {"2"}
    assert not cluster.everywhere(BOOT).items() & boot_ids.items()


def test_grow_volume(cluster):
    assert "GiB are free" in cluster.refused("heap_dump", hardening_heap_dump=FQDN)
    cluster.declare(HOST, volumes_layout={"main": {"device": DEVICE, "min_gib": 7, "max_gib": 9}})
    cluster.deploy("site")
    assert int(cluster.ssh(HOST, "findmnt -bno SIZE /srv/strongbox")) > 7 << 30


def test_move_to_vault_and_boot_unattended(cluster, openbao, in_lab, tmp_path):
    """One run of site.py enables unlocking at boot, and changes the keystores and the heap."""
    cluster.everywhere(forward(VAULT))
    defaults = cluster.folder / "group_data/all.py"
    defaults.write_text(defaults.read_text().replace("volumes_unlock_pcrs = [7]", ""))  # no TPM
    cluster.declare(
        custody_kind="vault",
        custody_vault_address=openbao.address,
        custody_vault_key="transit/kafka",
        custody_vault_ca_file=str(openbao.ca),
        custody_vault_token_command=f"echo {vault.ROOT}",
        volumes_unlock="boot",
        volumes_unlock_identity=f"{tmp_path}/secrets/{{host}}",
        volumes_unlock_sealed_by="host",
        tls_store_type="pkcs12",
        kafka_heap="400m",
    )
    in_lab(vault.as_printed, openbao, cluster.strongbox("custody", "policy"), tmp_path)
    cluster.strongbox("custody", "rewrap")
    cluster.deploy("rotate_volume_keys")
    cluster.deploy("site")
    shutil.rmtree(tmp_path / "secrets")
    assert "-Xmx400m" in cluster.ssh(HOST, "cat /proc/$(systemctl show -P MainPID kafka)/cmdline")
    assert "=PKCS12" in cluster.ssh(HOST, "cat /etc/strongbox/kafka/server.properties")

    cluster.tool("reboot", HOST)
    until(lambda: cluster.ssh(HOST, "ss -Hltn sport = 9094"), "the broker", every_s=2)
    until(lambda: cluster.python("-m", "strongbox", "status").returncode == 0, "the status", 3)
    assert "strongbox-main: key delivered" in cluster.ssh(HOST, "journalctl -b -t strongbox-key")


def test_verify(cluster, openbao):
    cluster.deploy("try_keys")
    cluster.assert_in_step()
    assert ("volumes.tried", HOST) in answers(cluster.assert_verified(), "holds")


@pytest.mark.no_ledger
def test_erase_volume(cluster, openbao):
    backups = cluster.lab.records / VOLUME
    uuid = cluster.ssh(HOST, f"cryptsetup luksUUID {DEVICE}").strip()
    assert "is open" in cluster.refused("erase_volumes", volumes_erase_confirm=uuid)
    assert [*backups.glob("*")]
    close = """set -e
        systemctl stop kafka
        systemctl stop 'host-audit*' 'host-metrics*'
        umount /srv/strongbox; cryptsetup close strongbox-main"""
    cluster.ssh(HOST, close)
    cluster.deploy("erase_volumes", volumes_erase_confirm=uuid)
    cluster.tool("cut", HOST)
    with _disk_image(cluster).open("rb") as disk:
        assert not any(disk.read(16 << 20))
    assert not [*backups.glob("*")]
    assert [*cluster.lab.records.glob("controller1.lab.test/main/*")]
