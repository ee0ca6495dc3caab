"""Runs in a fresh clone of a cluster folder, which lacks the archives that Git ignores."""

import subprocess

import pytest

from strongbox.workflows.new import folder_template
from tests.fake.conftest import ended
from tests.support.hosts.call_replies import answer
from tests.support.recorded.revocations import REVOKE, kafka_has
from tests.support.recorded.software import INSTALL
from tests.support.recorded.unlock import STOPPED

NAME, DIGEST = "kafka_2.13-3.9.2.tgz", "ab" * 64
DRIFT = ("-m", "strongbox", "drift")
FOLDER = f"/opt/strongbox/dist/{DIGEST[:16]}-zookeeper-3.8.6"


@pytest.fixture
def fresh(inventory, tmp_path):
    """Neither the archive nor its digest is there."""
    inventory.archive = tmp_path / NAME
    for group, prefix in (("zookeepers", "zookeeper"), ("brokers", "kafka")):
        for _, data in inventory.groups[group]:
            data[f"{prefix}_archive"] = str(inventory.archive)
            del data[f"{prefix}_archive_sha512"]
    return inventory


@pytest.fixture
def install(tmp_path):
    (tmp_path / "install.py").write_text(INSTALL)
    return str(tmp_path / "install.py")


def commit_digest(inventory):
    inventory.archive.with_name(f"{NAME}.sha512").write_text(f"{DIGEST}  {NAME}\n")


def hosts_have_software(inventory, kind):
    paths = {f"{FOLDER}/libs": {"kind": kind}, f"{FOLDER}/libs/zookeeper-3.8.4.jar": {"kind": kind}}
    inventory.everywhere(fake_responses={"path_probes.probe_paths": answer(paths)})


def test_unlock_starts_the_services_without_the_archives(fresh, pyinfra, tmp_path):
    fresh.everywhere(
        fake_responses=STOPPED,
        metrics_port=9100,
        metrics_archive=str(tmp_path / "exporter.tar.gz"),
        audit_siem="syslog://siem.fake.test:6514",
        audit_identity=str(tmp_path / "secrets/siem.pem"),
    )
    ended(pyinfra(fresh, "deploys/unlock.py", "--dry"), 0, "start ZooKeeper", "start Kafka")


def test_unlock_does_not_take_a_starting_service_for_outdated(fresh, pyinfra):
    starting = answer({"has_data": True, "running": True, "enabled": True, "silent": True})
    fresh.everywhere(fake_responses=STOPPED | {"broker_probe.probe_broker": starting})
    ended(pyinfra(fresh, "deploys/unlock.py", "--dry"), 0, "wait")


def test_unlock_does_not_set_up_a_server_without_data(fresh, pyinfra):
    fresh.everywhere(fake_responses=dict.fromkeys(STOPPED, answer({})))
    result = pyinfra(fresh, "deploys/unlock.py", "-y")
    ended(result, 1, "has no data, and its first start needs Kafka's archive")


def test_revoke_and_access_work_without_the_archives(fresh, pyinfra):
    fresh.all["access_acls"] = {"billing": {"may": ["Read topic bills"]}}
    acl = ("TOPIC", "bills", "LITERAL", "User:billing", "*", "READ", True)
    kafka_has(fresh, [acl])
    ended(pyinfra(fresh, "billing", "--dry", before=REVOKE), 0, "billing")
    ended(pyinfra(fresh, "deploys/access.py", "--dry"), 0)


def test_drift_compares_with_the_committed_digest(fresh, pyinfra, install):
    commit_digest(fresh)
    hosts_have_software(fresh, "directory")
    ended(pyinfra(fresh, install, before=DRIFT), 0, "in sync")
    hosts_have_software(fresh, "absent")
    ended(pyinfra(fresh, install, before=DRIFT), 2, f"{NAME} is not on this machine")


@pytest.mark.parametrize("words", [("deploys/site.py", "--dry"), ("deploys/verify.py",)])
def test_missing_archive_without_a_committed_digest_is_refused(fresh, pyinfra, words):
    result = pyinfra(fresh, *words)
    ended(result, 1, "no host was contacted", f"git add -f {fresh.archive}.sha512")


@pytest.mark.parametrize("deploy", ["deploys/site.py", "deploys/adopt.py", None])
def test_deploy_that_may_install_is_refused_without_the_archive(fresh, pyinfra, install, deploy):
    commit_digest(fresh)
    result = pyinfra(fresh, deploy or install, "-y")
    ended(result, 1, "no host was contacted", f"{NAME} does not exist on this machine: download it")


def test_a_new_folder_commits_digests_but_no_archives(tmp_path):
    folder = tmp_path / "payments"
    folder_template.write(folder, "premises")
    (folder / "dist").mkdir()
    for name in (NAME, f"{NAME}.sha512"):
        (folder / "dist" / name).touch()
    subprocess.run(["git", "init", "-q"], cwd=folder, check=True)
    listed = subprocess.check_output(
        ["git", "ls-files", "--others", "--exclude-standard", "dist"], cwd=folder, text=True
    )
    assert listed.split() == [f"dist/{NAME}.sha512"]
