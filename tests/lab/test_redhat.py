"""A cluster with LUKS on one host that imitates RHEL.

It has dnf and rpm with empty packages, the oldest obtainable programs (see `oldest_programs`), and
RHEL's sudo path. node_exporter is installed from an archive. It enforces SELinux, with Debian's
policy, as Red Hat's is not available.
"""

from __future__ import annotations

import base64
import hashlib
import json
import subprocess
import tarfile
from collections.abc import Iterator
from io import BytesIO
from pathlib import Path

import pytest

from bench.hosts import packages
from tests.support.cluster.lab_cluster import ACCESS, Cluster
from tests.support.cluster.run_results import changed, failure_output
from tests.support.cluster.topologies import lab_beside
from tests.support.execution.speed import until
from tests.support.execution.thorough import takes_long
from tests.support.hosts import oldest_programs
from tests.support.hosts.rpm_repositories import repository
from tests.support.verification.verify_runs import VERIFY, answers

pytestmark = [pytest.mark.own_kernel, takes_long]
HOST = "kafka1"
PATCH, ROTATE = "deploys/patch_hosts.py", "deploys/rotate_certs.py"
NAMES = ["java-17-openjdk-headless", "openssl", "python3", "cryptsetup", "xfsprogs", "dbus",
         "kernel-core"]  # fmt: skip
AS_REDHAT = r"""
set -e
mkdir -p /srv/redhat; cd /srv/redhat; base64 -d | tar -xf -
DEBIAN_FRONTEND=noninteractive apt-get install -qq -y ./tools/*.deb >/dev/null
tar -C / --no-overwrite-dir -xf usr.tar
rm usr.tar
# The old journalctl does not know the compact format.
mkdir -p /etc/systemd/system/systemd-journald.service.d
printf '[Service]\nEnvironment=SYSTEMD_JOURNAL_COMPACT=0\n' \
  >/etc/systemd/system/systemd-journald.service.d/old.conf
systemctl daemon-reload
systemctl stop systemd-journald 2>/dev/null
rm -rf /var/log/journal/*/* /run/log/journal/*/*
systemctl restart systemd-journald
sed -i '1s/python3$/python3.11/' /usr/bin/dnf /usr/bin/dnf-3
ln -sf python3.9 /usr/bin/python3
rm /usr/bin/apt-get /usr/bin/dpkg-query /usr/bin/prometheus-node-exporter
mkdir -p /etc/yum.repos.d
printf '[names]\nname=names\nbaseurl=file:///srv/redhat/names\ngpgcheck=0\n' \
  >/etc/yum.repos.d/names.repo
dnf install -q -y --releasever=9 kernel-core >/dev/null
printf 'ID="rhel"\nVERSION_ID="9.6"\nPRETTY_NAME="Like RHEL 9.6"\n' >/etc/os-release
echo 'Defaults secure_path = /sbin:/bin:/usr/sbin:/usr/bin' >/etc/sudoers.d/zz-redhat
python3 --version
"""
POLICY = ("selinux-policy-default", "policycoreutils", "selinux-utils")
WITH_POLICY = r"""
set -e
mkdir -p /etc/selinux /var/tmp/policy
printf 'SELINUX=permissive\nSELINUXTYPE=default\n' >/etc/selinux/config
base64 -d | tar -C /var/tmp/policy -xf -
DEBIAN_FRONTEND=noninteractive apt-get install -qq -y /var/tmp/policy/*.deb >/dev/null
rm -r /var/tmp/policy
"""
# The lab writes some files during boot, before the policy is loaded. So enforcement begins once
# they are labelled, and before sshd starts.
LABEL = r"""
set -e
cat >/etc/systemd/system/enforce.service <<'END'
[Unit]
Before=ssh.service
[Service]
Type=oneshot
ExecStart=restorecon -RF /etc/hostname /etc/hosts /etc/ssh /etc/systemd/network /home
ExecStart=setenforce 1
[Install]
RequiredBy=ssh.service
END
systemctl enable --quiet enforce
contexts=/etc/selinux/default/contexts/files/file_contexts
echo '/usr/lib/lab/(init|disk) -- system_u:object_r:bin_t:s0' >$contexts.local
setfiles -F -e /proc -e /sys -e /dev -e /run -e /usr/lib/lab/host $contexts /
"""


def pack_redhat_files(folder: Path, old: Path) -> str:
    """Return the files that `AS_REDHAT` installs, as a tar archive in base64."""
    with tarfile.open(folder / "usr.tar", "w") as tar:
        tar.add(oldest_programs.as_usr(old, folder / "usr"), "usr")
    repository(folder / "names", NAMES)
    packed = BytesIO()
    with tarfile.open(fileobj=packed, mode="w") as tar:
        for item in (folder / "usr.tar", folder / "names"):
            tar.add(item, item.relative_to(folder))
        tools = folder / "tools"
        tools.mkdir()
        subprocess.run(["tar", "-C", tools, "-xf", "-"], input=packages("dnf", "rpm"), check=True)
        tar.add(tools, "tools")
    return base64.b64encode(packed.getvalue()).decode()


def archived(folder: Path, old: Path) -> Path:
    """Pack node_exporter like an upstream release from before its TLS option was renamed."""
    archive = folder / "node_exporter-1.1.2.linux-amd64.tar.gz"
    with tarfile.open(archive, "w:gz") as tar:
        program = old / oldest_programs.EXPORTER / "usr/bin" / oldest_programs.EXPORTER
        tar.add(program, "node_exporter-1.1.2.linux-amd64/node_exporter")
    digest = hashlib.sha512(archive.read_bytes()).hexdigest()
    archive.with_name(f"{archive.name}.sha512").write_text(f"{digest}  {archive.name}\n")
    return archive


@pytest.fixture(scope="module")
def redhat(tmp_path_factory: pytest.TempPathFactory) -> Iterator[tuple[Cluster, list[str]]]:
    """The cluster, and the options that every run needs."""
    folder = tmp_path_factory.mktemp("redhat")
    cluster = Cluster(lab_beside("v"))
    try:
        cluster.up("--driver", "uml", "--hosts", "1")
        old = oldest_programs.unpacked(folder / "old")
        archive = archived(folder, old)
        cluster.ssh(HOST, WITH_POLICY, stdin=base64.b64encode(packages(*POLICY)).decode())
        python = cluster.ssh(HOST, AS_REDHAT, stdin=pack_redhat_files(folder, old))
        assert python == "Python 3.9.2\n"
        for name, version in oldest_programs.VERSIONS.items():
            assert version in cluster.ssh(HOST, f"{name} --version").splitlines()[0]
        cluster.ssh(HOST, LABEL)
        cluster.tool("reboot", HOST)
        # Files written during the shutdown have no labels.
        cluster.ssh(HOST, "restorecon -RF /etc /root /var")
        assert cluster.ssh(HOST, "getenforce") == "Enforcing\n"
        yield cluster, ["--data", f"metrics_archive={archive}"]
    finally:
        cluster.down()


def run(redhat: tuple[Cluster, list[str]], deploy: str, *options: str) -> str:
    cluster, common = redhat
    result = cluster.pyinfra(*common, *options, deploy=deploy)
    assert result.returncode == 0, (result.stdout + result.stderr)[-4000:]
    return result.stdout


def assert_verified(redhat: tuple[Cluster, list[str]]) -> None:
    report = json.loads(run(redhat, VERIFY, "--json"))
    assert answers(report, "finding") == answers(report, "could not tell") == {}
    assert redhat[0].ssh(HOST, "getenforce") == "Enforcing\n"


def test_forbidden_user_namespaces_are_refused_with_a_fix_that_works(
    redhat: tuple[Cluster, list[str]],
) -> None:
    cluster, common = redhat
    stig = "echo user.max_user_namespaces=0 >/etc/sysctl.d/99-stig.conf; sysctl -q --system || :"
    cluster.ssh(HOST, stig)
    output = failure_output(cluster.pyinfra(*common, "--dry"))
    (line,) = [line for line in output.splitlines() if "max_user_namespaces is 0" in line]
    assert "kafka1: " in line
    cluster.ssh(HOST, line.partition(": run ")[2].partition(", or see")[0], check=False)
    assert cluster.ssh(HOST, "cat /proc/sys/user/max_user_namespaces") == "64\n"


def test_all_failed_prerequisite_checks_are_listed_before_any_disk_is_formatted(
    redhat: tuple[Cluster, list[str]],
) -> None:
    cluster, common = redhat
    broken = "/usr/sbin/cryptsetup /usr/bin/journalctl $(readlink -f /usr/bin/java)"
    cluster.ssh(HOST, f"for file in {broken}; do mount --bind /usr/bin/false $file; done")
    try:
        output = failure_output(cluster.pyinfra(*common, "-y"))
    finally:
        cluster.ssh(HOST, f"umount {broken}")
    failed = [line for line in output.splitlines() if "To fix it" in line]
    expected = ("Java in the service's sandbox", "cryptsetup's options", "journal query")
    assert len(failed) == len(expected), output
    assert all(f"{what} failed" in line for what, line in zip(expected, failed, strict=True))
    left = "blkid -t TYPE=crypto_LUKS; find /run -maxdepth 3 -name 'strongbox-trial*'"
    assert cluster.ssh(HOST, left) == ""


def test_cluster_is_installed_and_passes_verification(redhat: tuple[Cluster, list[str]]) -> None:
    cluster, common = redhat
    refused = cluster.pyinfra("--dry")
    assert refused.returncode == 1
    missing = "has /usr/bin/prometheus-node-exporter: see `strongbox help prepare-hosts`"
    assert missing in refused.stderr
    cluster.site(*common)
    assert changed(cluster.site(*common)) == {}
    run(redhat, ACCESS, "-y")
    # sudo must find kafka-cli in RHEL's secure_path.
    cluster.ssh(HOST, "kafka-cli topics --create --topic plain && "
                      "seq 9 | kafka-cli console-producer --topic plain")  # fmt: skip
    assert_verified(redhat)


def test_logins_and_commands_are_recorded_in_the_audit_log(
    redhat: tuple[Cluster, list[str]],
) -> None:
    cluster, _ = redhat
    cluster.hang_up(HOST)
    cluster.ssh(HOST, "true a-command")

    def recorded(*words: str) -> bool:
        events = cluster.ssh(HOST, "zcat -f $(find /srv/strongbox/host-audit -type f)")
        return any(all(word in line for word in words) for line in events.splitlines())

    until(lambda: recorded('"class_uid":1007', "a-command"), "the sudo command")
    assert recorded('"class_uid":3002', "publickey")


def test_node_exporter_cannot_see_the_services_tls_directory(
    redhat: tuple[Cluster, list[str]],
) -> None:
    seen = "ls /proc/$(systemctl show -P MainPID host-metrics)/root/srv/strongbox/kafka"
    visible = ["data", "exporter", "logs", "metrics", "metrics-disks"]
    assert redhat[0].ssh(HOST, seen).split() == visible


def test_ca_rotation_and_rpm_updates_with_a_reboot_succeed(
    redhat: tuple[Cluster, list[str]], tmp_path: Path
) -> None:
    """A new kernel is among the updates, so the host reboots."""
    cluster, _ = redhat
    run(redhat, ROTATE, "-y", "--data", "rotate=ca")
    newer = BytesIO()
    with tarfile.open(fileobj=newer, mode="w") as tar:
        tar.add(repository(tmp_path / "names", ["openssl", "kernel-core"], version=2), "names")
    unpack = "base64 -d | tar -C /srv/redhat -xf -; cat /proc/sys/kernel/random/boot_id"
    before = cluster.ssh(HOST, unpack, stdin=base64.b64encode(newer.getvalue()).decode())
    cluster.hang_up(HOST)
    run(redhat, PATCH, "-y")
    after = cluster.ssh(HOST, "cat /proc/sys/kernel/random/boot_id; rpm -q openssl kernel-core")
    boot, *installed = after.splitlines()
    assert boot != before.strip()
    assert installed == ["openssl-2-1.noarch", "kernel-core-1-1.noarch", "kernel-core-2-1.noarch"]
    assert_verified(redhat)
