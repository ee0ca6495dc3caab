"""The later life of a host with LUKS: audits, repairs, patches, an HSM, KMIP, Vault, the end."""

import json
import os
import shutil
import tempfile
from pathlib import Path

import pytest

from lab.state import USER
from strongbox.pki.certificate_profiles import find_matching_sans
from tests.fake.conftest import ended
from tests.support.cluster.git_clones import commit_all
from tests.support.disks import at_rest
from tests.support.disks.volume_declarations import DISK
from tests.support.execution.speed import until
from tests.support.execution.thorough import takes_long
from tests.support.hosts.patching import BOOT, INSTALLED
from tests.support.key_services import softhsm, vault
from tests.support.scenarios import decommission, team
from tests.support.scenarios.kmip import declare_kmip, kmip, remove_kmip_settings
from tests.support.scenarios.kraft import wait_until_healthy
from tests.support.scenarios.timer import UNIT, operator_machine, renews_certificate
from tests.support.scenarios.vault import declare_boot_unlock, in_lab, openbao
from tests.support.verification.deviations import UPDATE, on_own_kernels
from tests.support.verification.verify_runs import answers, check, read_newest

__all__ = ["in_lab", "kmip", "openbao"]
HOST, FQDN = "kafka1", "kafka1.lab.test"
DEVICE, VOLUME = f"{DISK}main", f"{FQDN}/main"
ALIAS, RECORD = "kafka.lab.test", "cat /etc/strongbox/deployed-commit"
UNLOCK, ISSUE = "strongbox run unlock", "cat /etc/issue.d/strongbox-locked.issue"
LOGIN = "bash -lic true </dev/null"


def _disk_image(cluster):
    return cluster.lab.disk(cluster.lab.host(HOST), "main").image


def _read_header(cluster):
    return json.loads(cluster.ssh(HOST, f"cryptsetup luksDump --dump-json-metadata {DEVICE}"))


def _list_wrapping_schemes(cluster):
    return [it["scheme"] for it in _read_header(cluster)["tokens"].values() if "scheme" in it]


def _declare_volumes(cluster, *names, **more):
    layout = {
        disk.name: {"device": disk.link, "min_gib": disk.gib * 0.9, "max_gib": disk.gib * 1.1}
        for disk in cluster.lab.disks(cluster.lab.host(HOST))
        if disk.name in names
    }
    declared = cluster.state["declared"].get(HOST, {}).get("volumes_layout", {})
    cluster.declare(HOST, volumes_layout=declared | layout | more)


@pytest.fixture(scope="module", autouse=True)
def hsm_folder(cluster):
    """Where every command finds SoftHSM's token, also in a continued scenario."""
    folder = cluster.lab.folder / "hsm"
    cluster.variables["SOFTHSM2_CONF"] = str(folder / "softhsm2.conf")
    return folder


def test_install(cluster):
    cluster.up("--driver", "uml", "--corporate", "--hosts", "1", "--data-disks", "2")
    _declare_volumes(cluster, "main", "data1")
    cluster.declare(custody_try_days=30)
    cluster.deploy("site", "--dry")
    assert "strongbox schedule" in cluster.deploy("site")
    cluster.deploy("access")
    cluster.issue_bundles()


@takes_long
def test_timer_renews_from_a_clone_that_never_pulls(cluster):
    """The folder stays in Git from here on."""
    team.share_folder(cluster)
    with operator_machine(cluster) as machine:
        passphrase = cluster.lab.passphrase.read_text()
        with renews_certificate(cluster, HOST):
            ended(machine.strongbox("schedule", STRONGBOX_CA_PASSPHRASE=passphrase), 0, "passed")
        assert cluster.ssh(HOST, "ls /var/lib/strongbox-renewal-attempt")

        cluster.declare(tls_extra_names=[ALIAS])
        commit = commit_all(cluster.folder, "Add a name")
        assert "strongbox schedule" not in cluster.deploy("site")
        with renews_certificate(cluster, HOST):
            assert machine.let_timer_elapse() == "success"
        assert find_matching_sans(cluster.served_certificate(HOST, 9094), [ALIAS])
        assert commit in cluster.ssh(HOST, RECORD)
        assert machine.run("cat /root/mail").returncode

        # Nothing is due, and yet a wrong passphrase shows.
        seal = f"systemd-creds encrypt --name=ca-passphrase - /etc/{UNIT}.credential"
        ended(machine.run(f"echo a-former-passphrase | {seal}"), 0)
        assert machine.let_timer_elapse() == "exit-code"
        ended(machine.run("cat /root/mail"), 0, f"{UNIT}.service has failed", "passphrase")
        assert "timer's last run has failed" in machine.strongbox("status").stdout

        # The alert does not depend on the folder.
        unit = f"/etc/systemd/system/{UNIT}.service"
        move = f"sed -i '/^WorkingDirectory=/s/$/moved/' {unit}; systemctl daemon-reload"
        ended(machine.run(f"rm /root/mail; {move}"), 0)
        assert machine.let_timer_elapse() == "exit-code"
        ended(machine.run("cat /root/mail"), 0, f"{UNIT}.service has failed")

        ended(machine.strongbox("schedule --remove"), 0)
        assert machine.run("find /etc -name 'strongbox*' ! -type d").stdout == ""


@takes_long
def test_outdated_clone_unlocks_but_does_not_deploy(cluster):
    record = cluster.ssh(HOST, RECORD)
    cluster.tool("reboot", HOST)
    until(lambda: UNLOCK in cluster.ssh(HOST, ISSUE, check=False), "the notice")
    assert UNLOCK in (cluster.lab.host_folder(HOST) / "console.log").read_text(errors="replace")
    assert UNLOCK in cluster.ssh(HOST, LOGIN)
    start = "! systemctl start kafka && journalctl --sync && journalctl -b -u kafka -p emerg"
    assert UNLOCK in cluster.ssh(HOST, start)
    with team.in_clone(cluster, "colleague"):
        assert "this folder is out of date" in cluster.deploy("unlock")
        assert "which this branch does not have" in cluster.refused("site")
    assert cluster.ssh(HOST, RECORD) == record
    assert UNLOCK not in cluster.ssh(HOST, f"{ISSUE}; {LOGIN}")
    assert cluster.ssh(HOST, "systemctl --failed --no-legend") == ""


def test_deviations_and_untested_keys_are_reported(cluster):
    check(cluster, on_own_kernels(HOST), everywhere="volumes.tried")


def test_rotate_cas_into_an_hsm(cluster, hsm_folder, monkeypatch):
    """The next steps have neither the key files nor their passphrase."""
    pids, old = cluster.pids(), cluster.served_certificate(HOST, 9094)
    hsm_folder.mkdir()
    token = softhsm.new_token(hsm_folder, monkeypatch)
    cluster.declare(tls_ca_key_service=token, tls_ca_old_key_files=True)
    waiting = cluster.refused("rotate_certs", rotate="ca", rotate_again_after_minutes=0)
    assert "strongbox clients renew" in waiting
    cluster.strongbox("clients", "renew", "--all")
    output = cluster.deploy("rotate_certs")
    assert cluster.served_certificate(HOST, 9094).issuer != old.issuer
    assert cluster.pids() == pids
    for path in (cluster.lab.ca_dir / "lab").glob("*.key.age"):
        assert f"remove {path}" in output
        path.unlink()
    cluster.lab.passphrase.unlink()
    cluster.declare(tls_ca_old_key_files=None)


def test_reencrypt_volume(cluster):
    pids, old = cluster.pids(), at_rest.read_keys(cluster, HOST)
    with cluster.loses_nothing():
        cluster.deploy("reencrypt_volumes", volumes_reencrypt_confirm=VOLUME)
    new = at_rest.read_keys(cluster, HOST)
    assert new["volume key"] != old["volume key"]
    assert at_rest.opens(cluster, HOST, new["recovery key"])
    assert cluster.pids() == pids


def test_move_to_kmip(cluster, kmip, in_lab):
    """The age identity is then no longer declared, so the next steps have only the KMIP server."""
    assert _list_wrapping_schemes(cluster) == ["age"]
    declare_kmip(cluster, kmip, in_lab)
    cluster.strongbox("custody", "rewrap")
    cluster.deploy("rotate_volume_keys")
    cluster.declare(custody_recipients=[], custody_identity_file="")
    assert _list_wrapping_schemes(cluster) == ["kmip"]


def test_restore_header(cluster, kmip):
    """The next step reboots."""
    intact = _read_header(cluster)
    cluster.ssh(HOST, f"dd if=/dev/urandom of={DEVICE} bs=1M count=1 conv=notrunc,fsync")
    assert "restore" in cluster.refused("site")
    cluster.deploy("restore_header", volumes_restore=VOLUME)
    assert _read_header(cluster) == intact


def test_patch_reboot_and_unlock_through_kmip(cluster, kmip):
    """The host boots with an enlarged disk."""
    os.truncate(_disk_image(cluster), 8 << 30)
    cluster.ssh(HOST, UPDATE)
    boot_id, requests = cluster.ssh(HOST, BOOT), kmip.asked
    cluster.hang_up()
    cluster.deploy("patch_hosts", patch_reboot=True)
    assert cluster.ssh(HOST, INSTALLED) == "2"
    assert cluster.ssh(HOST, BOOT) != boot_id
    assert kmip.asked > requests


@takes_long
def test_heap_dump_is_refused_on_a_full_volume(cluster):
    free = int(cluster.ssh(HOST, "df -B1 --output=avail /srv/strongbox").split()[-1])
    cluster.ssh(HOST, f"umask 077; fallocate -l {free - (128 << 20)} /srv/strongbox/filler")
    assert "GiB are free" in cluster.refused("heap_dump", hardening_heap_dump=FQDN)
    cluster.ssh(HOST, "rm /srv/strongbox/filler")


def test_move_to_vault_and_boot_unattended(cluster, kmip, openbao, in_lab, tmp_path):
    """One run of site.py enables unlocking at boot, grows a volume, adds a data disk, and changes
    the client port, the keystores and the heap."""
    declare_boot_unlock(cluster, openbao, tmp_path)
    cluster.declare(custody_kmip_old_keys=[cluster.state["kmip_key"]])
    in_lab(vault.as_printed, openbao, cluster.strongbox("custody", "policy"), tmp_path)
    cluster.strongbox("custody", "rewrap")
    cluster.deploy("rotate_volume_keys")
    remove_kmip_settings(cluster)
    _declare_volumes(cluster, "data2", main={"device": DEVICE, "min_gib": 7, "max_gib": 9})
    cluster.declare(tls_store_type="pkcs12", kafka_heap="400m")
    cluster.declare("brokers", kafka_client_port=9095)
    assert "`strongbox clients renew --all`" in cluster.deploy("site")
    cluster.strongbox("clients", "renew", "--all")
    shutil.rmtree(tmp_path / "secrets")
    assert "-Xmx400m" in cluster.ssh(HOST, "cat /proc/$(systemctl show -P MainPID kafka)/cmdline")
    assert "=PKCS12" in cluster.ssh(HOST, "cat /etc/strongbox/kafka/server.properties")
    assert int(cluster.ssh(HOST, "findmnt -bno SIZE /srv/strongbox")) > 7 << 30

    cluster.tool("reboot", HOST)
    until(lambda: cluster.ssh(HOST, "ss -Hltn sport = 9095"), "the broker", every_s=5)
    wait_until_healthy(cluster)
    journal = cluster.ssh(HOST, "journalctl -b -t strongbox-key")
    assert all(f"strongbox-{name}: key delivered" in journal for name in ("main", "data1", "data2"))
    assert "directory.id=" in cluster.ssh(HOST, "cat $(find /srv/strongbox-data2 -name meta.prop*)")


def test_verify_before_decommissioning(cluster, openbao):
    """Steps 1 and 2 of "Decommission a cluster". The following tests are its other steps."""
    cluster.deploy("try_keys")
    (record,) = cluster.lab.ca_dir.parent.glob("ca-trust/lab/tried/*")
    volumes = {VOLUME, f"{FQDN}/data1", f"{FQDN}/data2"}
    assert json.loads(record.read_text())["volumes"].keys() == volumes
    cluster.assert_in_step()
    decommission.set_up_signing(cluster)
    activity = decommission.run_as_printed(cluster, "strongbox audit --last-activity")
    principals = [line.split()[2] for line in activity.splitlines() if line[:4].isdigit()]
    assert "demo" in principals and USER not in principals
    assert "2 logs searched, covering the time since" in activity
    decommission.run_as_printed(cluster, "strongbox run verify")
    report = json.loads(read_newest(cluster))
    assert answers(report, "finding") == answers(report, "could not tell") == {}
    passed = answers(report, "holds")
    assert ("volumes.tried", HOST) in passed
    (ca_keys,) = (" ".join(it) for (name, _), it in passed.items() if name == "stores.ca-keys")
    assert ca_keys.count("in the PKCS#11 token 'kafka' cannot be exported") == 2


@pytest.mark.no_ledger
def test_stop_services_and_close_volumes(cluster, openbao, tmp_path):
    uuid = cluster.ssh(HOST, f"cryptsetup luksUUID {DEVICE}").strip()
    assert "is open" in cluster.refused("erase_volumes", volumes_erase_confirm=uuid)
    assert [*(cluster.lab.records / VOLUME).glob("*")]
    cluster.ssh(HOST, "systemctl stop kafka && systemctl stop kafka-controller")
    saved = decommission.save_audit_log(cluster, HOST, tmp_path)
    # All that this scenario has done fits the budgets.
    search = cluster.python("-m", "strongbox", "audit", "--file", str(saved), "--who", USER)
    assert "site.py" in search.stdout and "counted, not listed" not in search.stderr
    decommission.close_volumes(cluster, HOST)


@pytest.mark.no_ledger
def test_erase_disks_and_revoke_credentials(cluster, openbao, in_lab, tmp_path):
    def list_roles():
        folder = Path(tempfile.mkdtemp(dir=tmp_path))
        script = (
            f"export VAULT_ADDR={openbao.address}; vault list auth/approle/role; vault policy list"
        )
        return in_lab(vault.as_printed, openbao, script, folder).stdout.count(".lab.test")

    assert cluster.ssh(HOST, decommission.LEFT_BEHIND)
    serials, revocations = decommission.erase_disks(cluster)
    assert not [*cluster.lab.records.glob("*.lab.test/*/*")]
    assert list_roles() == 2
    in_lab(vault.as_printed, openbao, " && ".join(revocations), tmp_path)
    assert list_roles() == 0
    assert decommission.verify_records(cluster) == serials
    listed = decommission.run_as_printed(cluster, "strongbox evidence")
    assert listed.count("(signed by reports@example.com)") == len(serials)


@pytest.mark.no_ledger
def test_destroy_keys_and_reboot(cluster, openbao, in_lab, hsm_folder, tmp_path):
    destroy = f"""set -e; export VAULT_ADDR={openbao.address}
        vault write transit/keys/kafka/config deletion_allowed=true
        vault delete transit/keys/kafka"""
    in_lab(vault.as_printed, openbao, destroy, tmp_path)
    cluster.lab.identity.unlink()
    shutil.rmtree(hsm_folder)
    cluster.tool("reboot", HOST)
    script = (
        f"systemctl is-system-running --wait; systemctl -q list-jobs; {decommission.LEFT_BEHIND}"
    )
    assert cluster.ssh(HOST, script) == "running\n"
    for disk in cluster.lab.disks(cluster.lab.host(HOST)):
        with disk.image.open("rb") as file:
            assert not file.read(16 << 20).strip(b"\0")
