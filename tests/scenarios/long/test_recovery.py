"""Three hosts with LUKS are all destroyed, and restored from snapshots."""

import json
import re
import shutil

import pytest

from lab import lifecycle
from tests.support.cluster.run_results import failure_output
from tests.support.disks import at_rest
from tests.support.execution.speed import until
from tests.support.execution.thorough import takes_long
from tests.support.scenarios import revocation
from tests.support.scenarios.kraft import wait_until_healthy
from tests.support.scenarios.long.recovery import assert_verified_after_reset, reboot_and_unlock
from tests.support.scenarios.long.snapshot import restore_snapshot, take_snapshot
from tests.support.scenarios.scenario import ACCESS, LEDGER
from tests.support.scenarios.zookeeper import observe_clients
from tests.support.verification.verify_runs import verify

pytestmark = [pytest.mark.own_kernel, takes_long]
SIZE = ("--driver", "uml", "--hosts", "3")
REENCRYPTED = "kafka2.lab.test/main"
PORT = 9094
#: The host whose controller is copied last.
NEWEST = "kafka3"
CONTROLLER_LOG = "/srv/strongbox/kafka-controller/data/__cluster_metadata-0"
BROKER_DATA = "/srv/strongbox-data1/kafka"
_LIST_BATCHES = """\
import hashlib, struct, sys
for path in sys.argv[1:]:
    with open(path, "rb") as file:
        while len(header := file.read(12)) == 12:
            offset, length = struct.unpack(">qi", header)
            if length <= 0 or len(batch := file.read(length)) < length:
                break
            print(offset, hashlib.sha256(batch).hexdigest())
"""
_WRAPPER = "/usr/local/sbin/cryptsetup"
# While this file exists, the real cryptsetup runs for a small share of the time. It takes small
# steps, as the part of the volume that it rewrites is blocked.
_SLOW_CRYPTSETUP = """\
#!/bin/bash
[[ $* = *--resume-only* ]] || exec /usr/sbin/cryptsetup "$@"
/usr/sbin/cryptsetup "$@" --hotzone-size 8M <&0 &
while [ -e $0 ] && sleep 0.05 && kill -STOP $!; do sleep 1; kill -CONT $!; done
wait $!
"""
# Ends the sshd above the process that holds the run's lock.
_CUT_CONNECTION = r"""
set -e
pid=$(sed -n 's/.*held here by process \([0-9]*\).*/\1/p' /run/strongbox.lock.by)
until grep -q ^sshd /proc/$pid/comm; do pid=$(cut -d ' ' -f 4 /proc/$pid/stat); done
kill -KILL $pid
"""


def _count_reencrypted_bytes(cluster):
    """Return how much of the volume is mapped with the new key; 0 unless cryptsetup is at work."""
    table = cluster.ssh("kafka2", "dmsetup table strongbox-main-overlay || :").splitlines()
    return int(table[0].split()[1]) * 512 if len(table) > 1 and "crypt" in table[0] else 0


def _read_load(cluster):
    """Return each partition's records of the topic `load`, up to its present end."""
    ends = cluster.kcat("-Q", *(f"-tload:{number}:-1" for number in range(3)))
    return {
        number: cluster.kcat("-C", "-t", "load", "-p", number, "-c", end, "-e").splitlines()
        for number, end in re.findall(r"load \[(\d)\] offset (\d+)", ends)
    }


def _list_checkpoints(cluster):
    return {*cluster.ssh(NEWEST, f"ls {CONTROLLER_LOG}/*.checkpoint").split()}


def _change_metadata_and_wait_for_a_checkpoint(cluster):
    cluster.declare(access_topics=ACCESS["access_topics"] | {"between": {"partitions": 1}})
    cluster.deploy("access")
    former = _list_checkpoints(cluster)
    until(lambda: _list_checkpoints(cluster) - former, "a metadata checkpoint", 2)


def _read_batches(cluster, host, folder):
    """Return the digest of each batch in a copy of the metadata log, by offset."""
    lines = cluster.ssh(host, f"python3 - {folder}/*.log", stdin=_LIST_BATCHES).splitlines()
    return {int(offset): digest for offset, digest in map(str.split, lines)}


def _assert_same_logs_everywhere(cluster):
    """Compare the replicas, and all copies of the metadata log where they overlap."""
    replicas = cluster.everywhere(f"cd {BROKER_DATA} && sha256sum load-*/*.log {LEDGER}-*/*.log")
    assert len({*replicas.values()}) == 1, replicas
    copies = {
        (host, folder): _read_batches(cluster, host, folder)
        for host in cluster.hosts
        for folder in (CONTROLLER_LOG, f"{BROKER_DATA}/__cluster_metadata-0")
    }
    newest = copies[NEWEST, CONTROLLER_LOG]
    offset, digest = cluster.state["newest batch"]
    for name, batches in copies.items():
        shared = batches.keys() & newest.keys()
        assert max(shared) > offset, name
        assert [it for it in sorted(shared) if batches[it] != newest[it]] == [], name
    # The controller that was emptied fetches a checkpoint, and only the log after it.
    lacking = [name for name, batches in copies.items() if batches.get(offset) != digest]
    assert [folder for _, folder in lacking] in ([], [CONTROLLER_LOG]), lacking


def test_install(cluster):
    cluster.up(*SIZE)
    cluster.declare(access_acls=ACCESS["access_acls"] | {"former": {"consumes": [LEDGER]}})
    cluster.install()
    cluster.strongbox("clients", "issue", "former", "--out", str(cluster.lab.clients))


def test_take_snapshots_under_load(cluster):
    """One disk at a time, and the controllers' last, as the manual says. The last one has a
    metadata checkpoint beyond the others' logs, as a controller writes one every hour.
    """
    disks = [(host, disk) for host in cluster.lab.hosts() for disk in cluster.lab.disks(host)]
    *earlier, last = sorted(disks, key=lambda pair: pair[1].name == "main")
    assert (last[0].name, last[1].name) == (NEWEST, "main")
    properties, restart = (
        "/etc/strongbox/kafka-controller/controller.properties",
        "systemctl restart",
    )
    often = "metadata.log.max.snapshot.interval.ms=15000"
    cluster.ssh(NEWEST, f"echo {often} >>{properties} && {restart} kafka-controller")
    edited = [("service.outdated", [NEWEST])]
    until(lambda: [it[:2] for it in revocation.list_findings(cluster)] == edited, "the quorum", 5)
    with cluster.under_load("load", cluster.lab.folder / "done", 20, admin=False):
        cluster.state["clients"] = observe_clients(cluster, commit=True)
        cluster.state["load"] = _read_load(cluster)
        cluster.everywhere("sync")
        for host, disk in earlier:
            take_snapshot(cluster, host, disk)
        _change_metadata_and_wait_for_a_checkpoint(cluster)
        cluster.state["newest batch"] = max(_read_batches(cluster, NEWEST, CONTROLLER_LOG).items())
        cluster.ssh(NEWEST, "sync")
        take_snapshot(cluster, *last)
    cluster.ssh(NEWEST, f"sed -i /{often}/d {properties} && {restart} kafka-controller")
    wait_until_healthy(cluster)
    assert cluster.state["clients"]["authorized"] == ["admin", "demo", "former"]
    assert all(cluster.state["clients"]["offsets"]) and all(cluster.state["load"].values())
    cluster.state["flushed ledger"] = json.loads(json.dumps(cluster.state["ledger"]))
    cluster.state["old keys"] = {
        host: {kind: key.hex() for kind, key in at_rest.read_keys(cluster, host).items()}
        for host in cluster.hosts
    }


def test_rotate_volume_keys(cluster):
    cluster.deploy("rotate_volume_keys", volumes_rotate="all")


def test_unlock_one_broker_while_another_is_reencrypted(cluster):
    """The long run also loses its connection."""
    old = at_rest.read_keys(cluster, "kafka2")
    cluster.ssh("kafka2", f"cat >{_WRAPPER} && chmod 755 {_WRAPPER}", stdin=_SLOW_CRYPTSETUP)
    confirm = f"volumes_reencrypt_confirm={REENCRYPTED}"
    run = cluster.start("deploys/reencrypt_volumes.py", "--data", confirm)
    try:
        until(lambda: run.ended() or _count_reencrypted_bytes(cluster), "re-encrypted data", 3)
        assert not run.ended(), run.output()
        cluster.ssh("kafka2", "sh", stdin=_CUT_CONNECTION)
        before = _count_reencrypted_bytes(cluster)
        cluster.tool("reboot", "kafka3")
        assert cluster.active("kafka3") != "active"
        cluster.deploy("unlock")
        assert cluster.active("kafka3") == "active"
        cluster.deploy("access")
        cluster.deploy("rotate_certs")
        assert "can be interrupted and resumed" in cluster.refused("site")
        assert _count_reencrypted_bytes(cluster) > before
        assert not run.ended(), run.output()
        cluster.ssh("kafka2", f"rm {_WRAPPER}")
        output = run.finish()
    finally:
        run.process.kill()
    assert run.process.returncode == 0, output
    assert re.search(r"\d+% re-encrypted, about .* left", output), output
    new = at_rest.read_keys(cluster, "kafka2")
    assert new["volume key"] != old["volume key"]
    assert at_rest.opens(cluster, "kafka2", new["recovery key"])
    wait_until_healthy(cluster)


def test_rotate_cas_and_revoke(cluster):
    shutil.copy(cluster.lab.clients / "demo/keystore.pem", cluster.lab.folder / "old-ca.pem")
    cluster.refused("rotate_certs", rotate="ca", rotate_again_after_minutes=0)
    cluster.strongbox("clients", "renew", "--all")
    cluster.deploy("rotate_certs")
    revocation.leak(cluster, "demo")
    cluster.strongbox("clients", "renew", "demo")
    cluster.strongbox("revoke", "demo", "--superseded")
    cluster.strongbox("revoke", "former")
    cluster.declare(access_acls=ACCESS["access_acls"])
    cluster.state["issuer"] = cluster.served_certificate("kafka1", PORT).issuer.rfc4514_string()
    verify(cluster)  # its audit checkpoints are newer than the snapshots


@pytest.mark.no_ledger
def test_new_hosts_get_the_snapshots(cluster):
    cluster.hang_up()
    hosts = cluster.lab.hosts()
    for host in hosts:
        lifecycle.driver(cluster.lab).destroy(host)
    for host in hosts:
        for disk in cluster.lab.disks(host):
            restore_snapshot(cluster, host, disk)
    cluster.resize(*SIZE)
    assert {*cluster.everywhere("ls /etc/strongbox 2>/dev/null || :").values()} == {""}
    cluster.state["ledger"] = cluster.state["flushed ledger"]


@pytest.mark.no_ledger
def test_old_headers_need_a_confirmation(cluster):
    for deploy in ("unlock", "site"):
        assert "strongbox help backup" in cluster.refused(deploy)
    unlock = ("-m", "strongbox", "run", "unlock", "-y", "--volumes-snapshot-confirm")
    assert "is not this cluster's name" in failure_output(cluster.python(*unlock, "other"))
    assert f"--volumes-header-confirm {REENCRYPTED}" in failure_output(
        cluster.python(*unlock, "lab")
    )
    assert {*cluster.everywhere("findmnt /srv/strongbox || :").values()} == {""}
    cluster.strongbox(*unlock[2:], "lab", "--data", f"volumes_header_confirm={REENCRYPTED}")
    assert all(cluster.everywhere("findmnt /srv/strongbox").values())
    assert {*cluster.everywhere("pgrep java || :").values()} == {""}


@pytest.mark.no_ledger
def test_newest_controller_leads_although_it_starts_last(cluster):
    """It waits until another controller has had time for several elections. Only as the leader
    can it have given the others its last batch; on busy hosts, another may lead afterwards.
    """
    folder = "/run/systemd/system/kafka-controller.service.d"
    delay = "[Service]\nTimeoutStartSec=600\nExecStartPre=/bin/sleep 90\n"
    cluster.ssh(NEWEST, f"mkdir -p {folder} && cat >{folder}/late.conf", stdin=delay)
    cluster.strongbox("run", "site", "-y")
    cluster.ssh(NEWEST, f"rm -r {folder} && systemctl daemon-reload")
    cluster.everywhere(f"test -d {BROKER_DATA}/between-0")
    _assert_same_logs_everywhere(cluster)


def test_restored_cluster_has_the_flushed_records_and_offsets(cluster):
    cluster.strongbox("run", "access", "-y")
    cluster.deploy("rotate_certs", rotate="leaf", rotate_again_after_minutes=0)
    found = _read_load(cluster)
    for partition, records in cluster.state["load"].items():
        assert found[partition][: len(records)] == records
    before, seen = cluster.state["clients"], observe_clients(cluster)
    assert (seen["cluster_id"], seen["offsets"]) == (before["cluster_id"], before["offsets"])
    assert seen["authorized"] == ["admin", "demo"]
    assert any(acl.startswith("User:former DENY") for acl in seen["acls"])


def test_old_keys_and_certificates_stay_invalid(cluster):
    leaked = revocation.locate_leak(cluster, "demo") / "keystore.pem"
    for host, old in cluster.state["old keys"].items():
        new = at_rest.read_keys(cluster, host)
        for kind in ("machine key", "recovery key"):
            assert at_rest.opens(cluster, host, new[kind]), (host, kind)
            assert not at_rest.opens(cluster, host, bytes.fromhex(old[kind])), (host, kind)
        issuer = cluster.served_certificate(host, PORT).issuer
        assert issuer.rfc4514_string() == cluster.state["issuer"]
        for keystore in (leaked, cluster.lab.folder / "old-ca.pem"):
            assert not revocation.can_connect(cluster, host, PORT, keystore), (host, keystore)
        assert revocation.can_connect(
            cluster, host, PORT, cluster.lab.clients / "demo/keystore.pem"
        )


def test_restored_cluster_is_verified_after_a_reboot(cluster):
    cluster.strongbox("run", "try-keys", "-y")
    reboot_and_unlock(cluster, NEWEST)  # so another controller leads
    _assert_same_logs_everywhere(cluster)
    cluster.assert_in_step()
    assert_verified_after_reset(cluster)
