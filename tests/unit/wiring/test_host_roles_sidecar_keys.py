"""The service's account cannot read the keys of node_exporter and the audit forwarder."""

import os
from pathlib import Path

import pytest

from strongbox.roles.common.host.key_access import Credentials, list_openable
from strongbox.roles.hardening import role as hardening_role
from strongbox.system.distros import DISTROS
from strongbox.wiring import get_host_context
from tests.support.inventory.shared_hosts import declare_shared

IDS = {"root": 0, "kafka": 61001, "host-metrics": 61002, "host-audit": 61003}
FOLDERS = {
    "host-metrics": "/srv/strongbox/kafka/exporter",
    "host-audit": "/srv/strongbox/kafka/host-audit-tls",
}


@pytest.fixture
def here(tmp_path, monkeypatch):
    monkeypatch.setattr(hardening_role, "host_distro", lambda _: DISTROS["ubuntu 24.04"])
    cluster = declare_shared(
        tmp_path, ("controllers", "brokers"), metrics_port=9100, audit_siem="relp://siem.test:2514"
    )
    return get_host_context(cluster, "node1")


def find(items, path):
    return next(item for item in items if item.path == path)


@pytest.mark.skipif(os.geteuid() != 0, reason="needs root")
@pytest.mark.parametrize("owner", FOLDERS)
def test_only_its_own_account_opens_a_key(here, tmp_path, owner):
    declared, root = find(here.managed_files_and_dirs, FOLDERS[owner]), tmp_path / "root"
    (root / "keys").mkdir(parents=True)
    (root / "keys/key.pem").touch()
    root.chmod(0o755)
    for path, user, group, mode in (
        ("keys", declared.owner, declared.group, declared.mode),
        ("keys/key.pem", "root", "kafka", "640"),
    ):
        os.chown(root / path, IDS[user], IDS[group])
        (root / path).chmod(int(mode, 8))
    for account in ("kafka", *FOLDERS):  # all three units have the service's group
        credentials = Credentials(IDS[account], IDS[account], [IDS["kafka"]], str(root))
        assert bool(list_openable(credentials, ["/keys/key.pem"])) == (account == owner)


@pytest.mark.parametrize("folder", FOLDERS.values())
def test_hardening_leaves_the_keys_the_group_with_which_they_are_written(here, folder):
    item = find(here.hardening.other_directories(), folder)
    assert (item.owner, item.group) == ("root", "kafka")


def test_only_the_timer_that_reads_the_exporters_certificate_gets_its_group(here):
    units = {Path(item.path).name: item for item in here.managed_files_and_dirs}
    line = b"\nSupplementaryGroups=host-metrics\n"
    assert line in units["host-metrics-look.service"].content
    assert line not in units["host-metrics-look@.service"].content
