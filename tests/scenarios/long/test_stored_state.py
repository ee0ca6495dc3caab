"""What release 58cc0465 stored keeps working: snapshots, a chain to the company's root and a CRL.

One host with LUKS is restored from that release's snapshots, with this release.
"""

import json
import re

import pytest

from lab import lifecycle
from tests.support.cluster.run_results import failure_output
from tests.support.execution.thorough import takes_long
from tests.support.scenarios import company_root as company
from tests.support.scenarios import revocation
from tests.support.scenarios.long.release import release
from tests.support.scenarios.long.snapshot import restore_snapshot, take_snapshot
from tests.support.scenarios.zookeeper import (
    read_strongbox_version,
    up_with_release,
    upgrade_folder,
)

__all__ = ["release"]
pytestmark = [pytest.mark.own_kernel, takes_long]
_RELEASE, _HOST = "58cc0465", "kafka1"
_SIZE = ("--driver", "uml", "--hosts", "1")


def _assert_chain_and_crl_work(cluster):
    company.assert_ports_present_chains(cluster)
    for name, is_accepted in (("kept", True), ("leaked", False)):
        keystore = cluster.lab.folder / f"{name}.pem"
        port = revocation.COMPANY_PORT
        assert revocation.can_connect(cluster, _HOST, port, keystore) == is_accepted


@pytest.mark.no_ledger
def test_start_the_host(cluster):
    up_with_release(cluster, _RELEASE, *_SIZE)


def test_release_installs_the_cluster(cluster, release):
    revocation.create_company_pki(cluster)
    (cluster.folder / "pki/next.crl").replace(cluster.folder / "pki/current.crl")
    cluster.declare(kafka_listeners={"COMPANY": revocation.COMPANY})
    company.import_chains(release)
    release.install()
    assert f"+g{_RELEASE[:7]}" in read_strongbox_version(cluster)
    _assert_chain_and_crl_work(cluster)


def test_release_rotates_keys_after_a_snapshot(cluster, release):
    cluster.state["flushed ledger"] = json.loads(json.dumps(cluster.state["ledger"]))
    cluster.ssh(_HOST, "sync")
    host = cluster.lab.host(_HOST)
    take_snapshot(cluster, host, cluster.lab.disk(host, "main"))
    release.deploy("rotate_volume_keys", volumes_rotate="machine")


@pytest.mark.no_ledger
def test_new_host_gets_the_snapshot(cluster):
    cluster.hang_up()
    host = cluster.lab.host(_HOST)
    disk = cluster.lab.disk(host, "main")
    lifecycle.driver(cluster.lab).destroy(host)
    restore_snapshot(cluster, host, disk)
    cluster.resize(*_SIZE)
    cluster.state["ledger"] = cluster.state["flushed ledger"]


def test_restore_needs_a_confirmation_of_the_unlisted_backup(cluster):
    upgrade_folder(cluster)
    unlock = ("run", "unlock", "-y", "--volumes-snapshot-confirm", "lab")
    refusal = failure_output(cluster.python("-m", "strongbox", *unlock))
    assert "header backup is not listed" in refusal
    cluster.strongbox(*unlock, *re.search(r"--volumes-header-confirm [\w./]+", refusal)[0].split())
    for deploy in ("site", "access"):
        cluster.strongbox("run", deploy, "-y")
    cluster.deploy("rotate_certs", rotate="leaf", rotate_again_after_minutes=0)
    _assert_chain_and_crl_work(cluster)
    cluster.strongbox("run", "access", "-y")


def test_restored_cluster_is_verified_after_the_audit_reset(cluster):
    cluster.strongbox("run", "verify", "--audit-reset", _HOST, "--audit-reset-reason", "restored")
    cluster.assert_in_step()
    assert [*cluster.lab.ca_dir.parent.glob("ca-trust/lab/header-backups/*/main.txt")]
