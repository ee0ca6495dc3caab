"""The pipelines of `strongbox new --ci` build and operate a cluster with LUKS from fresh clones.

The tests run in order: GitHub's jobs build the cluster, and GitLab's change it.
"""

import json
import subprocess
from types import SimpleNamespace

import pytest

from lab import classes, network
from lab.dist.__main__ import KAFKA_4
from lab.state import USER
from strongbox.custody import age_identity
from tests.support.cluster.lab_cluster import Cluster
from tests.support.cluster.topologies import lab_beside
from tests.support.execution.ci_service import TOKEN, CiService, git, serve
from tests.support.execution.thorough import takes_long
from tests.support.releases.installed_package import Repository, environment

pytestmark = [pytest.mark.own_kernel, takes_long]

HOST = "kafka1"


def create_folder(cluster, root):
    """Create the cluster's folder as an operator does. Return it, and the pipeline's secrets."""
    lab, folder, home = cluster.lab, root / "payments", root / "operator"
    (home / ".ssh").mkdir(parents=True)
    (home / ".ssh/config").write_text(f"IdentityFile {lab.key}\n")
    installed = environment(root)
    installed.pip(Repository(root / "strongbox").commit())
    for words in (
        [f"{USER}@{HOST}", f"--disks={HOST}=lab-main", f"--known-hosts={lab.known_hosts}",
         f"--archive={lab.archives / KAFKA_4.archive}", "--application=orders", "--ci=github"],
        ["--ci=gitlab"],
    ):  # fmt: skip
        result = installed.run(
            root, "-m", "strongbox", "new", "payments", *words,
            before=network.inside_with_names(lab), HOME=str(home),
        )  # fmt: skip
        assert result.returncode == 0, result.stdout + result.stderr
    recipient = age_identity.create_age_identity(root / "pipeline.age")
    subprocess.run(["ssh-keygen", "-qt", "ed25519", "-N", "", "-f", root / "report"], check=True)
    (folder / "report_signers").write_text(f"ci@example.com {(root / 'report.pub').read_text()}")
    with (folder / "group_data/payments.py").open("a") as settings:
        settings.write(f"custody_recipients['pipeline'] = {recipient!r}\n")
        for service, heap in (("kafka", "384m"), ("controller", "192m")):
            settings.write(f"{service}_heap = {heap!r}\n{service}_start_timeout_s = 900\n")
            settings.write(f"{service}_jvm_options = {classes.java_options(lab, service)}\n")
    files = {
        "SSH_KEY": lab.key,
        "REPORT_KEY": root / "report",
        "CA_PASSPHRASE": home / ".config/strongbox/payments.passphrase",
        "AGE_IDENTITY": root / "pipeline.age",
    }
    return folder, {name: file.read_text().strip() for name, file in files.items()}


def push(folder):
    git(folder, "add", "-A")
    git(folder, "commit", "-qm", "Change the cluster")
    git(folder, "push", "-q", "../origin.git", "main")


@pytest.fixture(scope="module")
def team(tmp_path_factory, request):
    root, cluster = tmp_path_factory.mktemp("ci"), Cluster(lab_beside("w"))
    request.addfinalizer(cluster.down)
    cluster.up("--driver", "uml", "--hosts", "1")
    folder, secrets = create_folder(cluster, root)
    git(root, "init", "-q", "--bare", "-b", "main", "origin.git")
    git(folder, "init", "-q", "-b", "main")
    push(folder)
    with serve(cluster.lab, root) as url:
        secrets |= {"PUSH_TOKEN": TOKEN, "ARCHIVE_URL": f"{url}/payments/dist"}
        renew = {name: value for name, value in secrets.items() if name != "AGE_IDENTITY"}
        others = {name: value for name, value in renew.items() if name != "CA_PASSPHRASE"}
        environments = {"kafka": others, "kafka-renew": renew, "kafka-deploy": secrets}
        ci = CiService(cluster.lab, root, url, environments)
        yield SimpleNamespace(cluster=cluster, folder=folder, ci=ci, origin=root / "origin.git")


def test_the_first_job_installs_the_pinned_packages_and_validates(team):
    team.ci.variables = {}
    assert "the declaration is valid" in team.ci.run("github", "validate")
    programs = team.ci.clone / ".venv/bin"
    assert (programs / "strongbox").exists()
    # The lab's network reaches no package index, so this becomes the runner's installation.
    team.ci.runner = {"PATH": f"{programs}:/usr/sbin:/usr/bin:/bin"}
    team.ci.variables = {"STRONGBOX_INSTALLED": "1"}


def test_github_jobs_build_a_cluster_with_luks_and_push_its_key_backups(team):
    cluster, ci = team.cluster, team.ci
    assert "+ topic orders" in ci.run("github", "plan")
    assert cluster.active(HOST) != "active"
    ci.run("github", "deploy")
    assert "crypto_LUKS" in cluster.ssh(HOST, "blkid -p /dev/disk/by-id/lab-main")
    assert cluster.ssh(HOST, "findmnt -no SOURCE /srv/strongbox").startswith("/dev/mapper/")
    cluster.ssh(HOST, "echo hello | kafka-cli console-producer --topic orders")
    read = ("--topic", "orders", "--from-beginning", "--max-messages", "1")
    assert "hello" in cluster.kafka("console-consumer", *read)
    assert git(team.origin, "ls-tree", "-r", "main", "custody")
    for job in ("drift", "verify"):
        ci.run("github", job)


def test_gitlab_jobs_report_drift_and_deploy_a_change(team):
    git(team.folder, "pull", "-q", "../origin.git", "main")
    with (team.folder / "group_data/brokers.py").open("a") as settings:
        settings.write("kafka_config = {'log.cleaner.dedupe.buffer.size': 8388608}\n")
    push(team.folder)
    before = team.cluster.pids()
    assert "8388608" in team.ci.run("gitlab", "plan")
    team.ci.run("gitlab", "drift", status=2)
    assert team.cluster.pids() == before
    team.ci.run("gitlab", "deploy")
    assert team.cluster.pids() != before
    for job in ("renew", "verify"):
        team.ci.run("gitlab", job)


def test_acl_that_is_added_after_the_plan_stops_the_deploy(team):
    cluster, ci = team.cluster, team.ci
    grant = ("--add", "--operation", "Read", "--topic", "orders", "--allow-principal")
    cluster.kafka("acls", *grant, "User:early")
    git(team.folder, "pull", "-q", "../origin.git", "main")
    assert "- early: Read topic orders (destructive)" in ci.run("gitlab", "drift", status=2)
    assert "- early: Read topic orders (destructive)" in ci.run("gitlab", "plan")
    cluster.kafka("acls", *grant, "User:late")
    refusal = ci.run("gitlab", "deploy", status=1).partition("stopped: ")[2]
    assert "- late: Read topic orders" in refusal and "not the approved ones" in refusal
    listed = cluster.kafka("acls", "--list")
    assert "User:early" in listed and "User:late" in listed
    ci.run("github", "deploy", approval=ci.run("github", "plan").split()[-1])
    listed = cluster.kafka("acls", "--list")
    assert "User:early" not in listed and "User:late" not in listed


def test_the_reports_of_both_pipelines_form_one_signed_chain(team):
    git(team.origin.parent, "clone", "-q", "-b", "strongbox-reports", team.origin, "reports")
    first, second = sorted((team.origin.parent / "reports/payments").iterdir())
    assert json.loads((second / "report.json").read_text())["previous"]["folder"] == first.name
    assert (second / "SHA256SUMS.sig").exists()
