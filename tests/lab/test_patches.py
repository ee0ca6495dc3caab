"""Package updates and a reboot of one host with LUKS volumes, which imitates Ubuntu."""

from __future__ import annotations

import base64
import json
from collections.abc import Iterator

import pytest

from bench.hosts import packages
from tests.support.cluster.lab_cluster import Cluster
from tests.support.cluster.topologies import lab_beside, provisioned
from tests.support.execution.thorough import takes_long
from tests.support.hosts.patching import BOOT, INSTALLED, PATCH
from tests.support.verification.deviations import UPDATE
from tests.support.verification.verify_runs import assert_verified

pytestmark = takes_long
# It has needrestart with Ubuntu's settings, and a unit that imitates apport.
UBUNTU = "kafka1"
AS_UBUNTU = r"""
set -e
sed -i 's/^ID=.*/ID=ubuntu/; s/^VERSION_ID=.*/VERSION_ID="24.04"/' /etc/os-release
mkdir -p /srv/debs; base64 -d | tar -C /srv/debs -xf -
DEBIAN_FRONTEND=noninteractive apt-get install -qq -y /srv/debs/*.deb >/dev/null
echo '$nrconf{restart} = q(a);' >/etc/needrestart/conf.d/ubuntu.conf
cat >/usr/lib/systemd/system/apport.service <<'END'
[Unit]
After=systemd-sysctl.service
[Service]
Type=oneshot
RemainAfterExit=yes
ExecStart=sh -c 'echo "|/usr/share/apport/apport" >/proc/sys/kernel/core_pattern'
ExecStart=sh -c 'echo 2 >/proc/sys/fs/suid_dumpable'
ExecStop=sh -c 'echo core >/proc/sys/kernel/core_pattern'
[Install]
WantedBy=multi-user.target
END
systemctl enable --quiet --now apport; cat /proc/sys/kernel/core_pattern
"""


@pytest.fixture(scope="module")
def hosts(ready: object) -> Iterator[Cluster]:
    options = ("--driver", "uml", "--hosts", "1")
    lab = lab_beside("u")
    new = Cluster(lab)
    new.resize(*options)
    debs = base64.b64encode(packages("--reinstall", "needrestart", "zlib1g")).decode()
    assert "apport" in new.ssh(UBUNTU, AS_UBUNTU, stdin=debs)
    for made in provisioned(lab, ready, *options):
        made.everywhere(UPDATE)
        yield made


def test_package_updates_are_installed_without_restarting_services(hosts: Cluster) -> None:
    before = hosts.pids()
    dry = hosts.pyinfra("--dry", "--json", deploy=PATCH)
    planned = {item["name"]: item["hosts_with_change"] for item in json.loads(dry.stdout)["plan"]}
    assert {name for name, changed in planned.items() if changed} == {
        f"Packages on {name}" for name in hosts.hosts
    }
    assert set(hosts.everywhere(INSTALLED).values()) == {"1"}
    result = hosts.pyinfra("-y", deploy=PATCH)
    assert result.returncode == 0, result.stderr
    assert set(hosts.everywhere(INSTALLED).values()) == {"2"}
    assert hosts.pids() == before
    again = hosts.pyinfra("-y", deploy=PATCH)
    assert "nothing changed" in again.stderr


def test_host_is_rebooted_on_request_and_has_no_drift(hosts: Cluster) -> None:
    before = hosts.ssh(UBUNTU, BOOT)
    hosts.hang_up()
    result = hosts.pyinfra("-y", "--data", "patch_reboot=True", deploy=PATCH)
    assert result.returncode == 0, result.stderr
    assert hosts.ssh(UBUNTU, BOOT) != before
    hosts.assert_in_step()


def test_ubuntu_like_host_keeps_core_dumps_off_and_needrestart_defers_kafka(hosts: Cluster) -> None:
    """The host has rebooted, and then a library that Java uses is replaced."""
    assert hosts.ssh(UBUNTU, "cat /proc/sys/kernel/core_pattern") == "|/bin/false\n"
    before = hosts.pids()
    update = "apt-get install -y --reinstall /srv/debs/zlib1g_*.deb"
    output = hosts.ssh(UBUNTU, f"DEBIAN_FRONTEND=noninteractive {update}")
    assert "kafka.service" in output.partition("deferred")[2], output
    assert hosts.pids() == before


def test_ubuntu_like_host_passes_verification(hosts: Cluster) -> None:
    assert_verified(hosts)
