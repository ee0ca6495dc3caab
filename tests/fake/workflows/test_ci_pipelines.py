"""The CI script ci/run, in fresh clones of a bare repository, with recorded hosts."""

import json
import os
import re
import subprocess
import sys
from pathlib import Path

import pytest
import yaml
from click.testing import CliRunner

from strongbox.cli.new import new
from strongbox.workflows.new.pipelines import PIPELINES
from tests.fake.conftest import ended
from tests.support.execution.thorough import takes_long
from tests.support.recorded.recorded_certificates import Recorded

STEPS = {"validate", "plan", "deploy", "renew", "drift", "verify", "audit-reset"}
SECRET = "CANARY-of-the-pipeline"


def create(folder, service):
    result = CliRunner().invoke(new, [str(folder), "--ci", service])
    assert result.exit_code == 0, result.output
    return result.output


def git(folder, *words):
    identity = ("-c", "user.name=Operator", "-c", "user.email=operator@example.com")
    return subprocess.check_output(["git", "-C", folder, *identity, *words], text=True)


@pytest.mark.parametrize("service", PIPELINES)
def test_a_pipeline_has_each_step_and_validates_without_secrets(service, tmp_path):
    create(tmp_path / "payments", service)
    text = (tmp_path / "payments" / PIPELINES[service]).read_text()
    parsed = yaml.safe_load(text)
    jobs = parsed.get("jobs", parsed)
    assert all(f"bash ci/run {step}" in str(jobs[step]) for step in STEPS)
    assert not re.search("secrets|environment|self-hosted|extends", str(jobs["validate"]))
    assert "kafka-deploy" in str(jobs["deploy"]["environment"])
    assert "kafka-renew" in str(jobs["renew"]["environment"])


def test_github_deploys_only_by_hand_and_on_its_own_runner(tmp_path):
    create(tmp_path / "payments", "github")
    jobs = yaml.safe_load((tmp_path / "payments" / PIPELINES["github"]).read_text())["jobs"]
    assert all(jobs[it]["if"] == f"inputs.step == '{it}'" for it in ("deploy", "audit-reset"))
    assert all("kafka" in jobs[it]["runs-on"] for it in STEPS - {"validate"})


def test_no_github_job_waits_behind_an_unanswered_approval(tmp_path):
    create(tmp_path / "payments", "github")
    workflow = yaml.safe_load((tmp_path / "payments" / PIPELINES["github"]).read_text())
    jobs = workflow["jobs"]
    assert not [it for it in (workflow, *jobs.values()) if "concurrency" in it]
    assert "needs" not in jobs["renew"]
    # GitHub may start a schedule hours late, so a second one would not order the jobs.
    assert len(workflow[True]["schedule"]) == 1  # YAML reads `on` as true
    for name in ("drift", "verify"):
        assert jobs[name]["needs"] == "renew" and "!cancelled()" in jobs[name]["if"]


@pytest.mark.parametrize("service", PIPELINES)
@pytest.mark.parametrize("version", ["", "# strongbox pipeline version 2"])
def test_earlier_pipeline_is_reported_until_it_is_replaced(service, version, tmp_path):
    create(folder := tmp_path / "payments", service)
    files = [folder / "ci/run", folder / PIPELINES[service]]
    for file in files:
        file.write_text(re.sub("# strongbox pipeline version.*", version, file.read_text()))
    output = CliRunner().invoke(new, [str(folder)]).output
    assert f"delete ci/run and {PIPELINES[service]}, run `strongbox new . --ci {service}`" in output
    for file in files:
        file.unlink()
    assert "warning" not in create(folder, service)


def test_pipeline_below_the_root_of_a_repository_is_reported(tmp_path):
    git(tmp_path, "init", "-q")
    assert "only in the repository's root" in create(tmp_path / "payments", "gitlab")


def test_an_existing_folder_keeps_its_own_pipeline(tmp_path):
    folder = tmp_path / "payments"
    CliRunner().invoke(new, [str(folder)])
    (folder / ".gitlab-ci.yml").write_text("ours\n")
    output = create(folder, "gitlab")
    assert "added ci/run" in output
    assert ".gitlab-ci.yml has other content, and is kept" in output
    assert "nothing to do" not in output
    assert (folder / ".gitlab-ci.yml").read_text() == "ours\n"


class Pipeline:
    def __init__(self, inventory, tmp_path):
        self.root, self.folder, self.jobs = tmp_path, tmp_path / "payments", 0
        create(self.folder, "github")
        (self.folder / "group_data/payments.py").unlink()
        Recorded(inventory, self.folder / "ca").record()
        inventory.everywhere(tls_ca_dir="ca")
        inventory.write(tmp_path).replace(self.folder / "inventories/payments.py")
        git(tmp_path, "init", "-q", "--bare", "-b", "main", "origin")
        git(self.folder, "init", "-q", "-b", "main")
        self.push()

    def push(self):
        git(self.folder, "add", "-A")
        git(self.folder, "commit", "-qm", "Change", "--allow-empty")
        git(self.folder, "push", "-q", self.root / "origin", "main")

    def check_out(self):
        self.jobs += 1
        git(self.root, "clone", "-q", "--depth=1", (self.root / "origin").as_uri(), f"{self.jobs}")
        return self.root / f"{self.jobs}"

    def run(self, step, clone=None, **variables):
        (temporary := self.root / "tmp").mkdir(exist_ok=True)
        path = f"{Path(sys.executable).parent}:{os.environ['PATH']}"
        own = {"PATH": path, "BRANCH": "main", "STRONGBOX_INSTALLED": "1", "TMPDIR": str(temporary)}
        result = subprocess.run(
            ["bash", "ci/run", step], cwd=clone or self.check_out(),
            env=os.environ | own | variables, capture_output=True, text=True,
            stdin=subprocess.DEVNULL,
        )  # fmt: skip
        assert SECRET not in result.stdout + result.stderr
        assert not [*temporary.iterdir()], "no secret is left on the runner"
        return result

    def make_key(self):
        key = self.root / "key"
        subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", key], check=True)
        return key.read_text().strip(), key.with_suffix(".pub").read_text()


@pytest.fixture
def pipeline(inventory, tmp_path):
    return Pipeline(inventory, tmp_path)


def test_validation_refuses_a_wrong_setting(pipeline):
    ended(pipeline.run("validate"), 0, "the declaration is valid")
    (pipeline.folder / "group_data/brokers.py").write_text("kafka_heep = 1\n")
    pipeline.push()
    ended(pipeline.run("validate"), 1, "kafka_heep")


@takes_long
def test_validation_refuses_a_deleted_trust_anchor(pipeline):
    ended(pipeline.run("validate"), 0, "the declaration is valid")
    git(pipeline.folder, "rm", "-rq", "ca-trust")
    pipeline.push()
    ended(pipeline.run("validate"), 1, "is missing, though this cluster has one")


@takes_long
def test_pipeline_steps_get_as_far_as_the_hosts_with_their_secrets(pipeline):
    """Recorded hosts do not report on their services, so each step fails at that point."""
    key = pipeline.make_key()[0]
    for step in ("plan", "drift"):
        ended(pipeline.run(step, SSH_KEY=key), 1, "could not be read")
    git(pipeline.root / "origin", "branch", "strongbox-approved")
    ended(pipeline.run("renew", CA_PASSPHRASE=SECRET, PUSH_TOKEN=SECRET), 1, "rotate_certs.py")


@takes_long
def test_renewal_succeeds_without_clients_to_deliver_to(pipeline):
    (pipeline.folder / "deploys/rotate_certs.py").write_text("")
    pipeline.push()
    git(pipeline.root / "origin", "branch", "strongbox-approved")
    ended(pipeline.run("renew", CA_PASSPHRASE=SECRET), 0)


@takes_long
def test_refused_renewal_lists_the_real_certificates(pipeline):
    ended(pipeline.run("renew"), 1, "no deploy was approved yet", "clients g1", "none is renewed")


def test_deploy_names_the_conversion_of_an_older_folder(pipeline):
    git(pipeline.folder, "rm", "-rq", "ca-trust", "ca/payments/format")
    pipeline.push()  # the job's checkout has no history
    ended(pipeline.run("deploy"), 1, "has no trust anchor", "`strongbox ca sign")
    assert git(pipeline.root / "origin", "branch") == "* main\n"


@takes_long
def test_audit_reset_reaches_the_verification(pipeline):
    reset = {"AUDIT_RESET": "@fake/kafka1", "AUDIT_RESET_REASON": "-a, b=1"}
    ended(pipeline.run("audit-reset", **reset), 1, "Report:")
    ended(pipeline.run("audit-reset", **reset | {"AUDIT_RESET": "kafka9"}), 1, "kafka9")


def test_pipeline_refuses_to_deploy_when_main_has_newer_commits(pipeline):
    clone = pipeline.check_out()
    pipeline.push()
    ended(pipeline.run("deploy", clone), 1, "main has newer commits")


@takes_long
def test_a_failed_deploy_still_pushes_its_key_backups(pipeline, tmp_path):
    (pipeline.folder / "dist").mkdir()
    (pipeline.folder / "dist/kafka.tgz.sha512").write_text("0" * 128)
    # This deploy writes a key backup, pushes a commit from another clone, and then fails.
    (pipeline.folder / "deploys/site.py").write_text(
        "import pathlib, subprocess\nfrom pyinfra import host\n"
        "if host.name == '@fake/zk1':\n"
        "    pathlib.Path('custody').mkdir()\n"
        "    pathlib.Path('custody/new').write_text(host.data.tls_passphrase_file)\n"
        "    subprocess.run('git -c user.name=a -c user.email=a@example.com commit -qm Other "
        f"--allow-empty && git push -q ../origin main', shell=True, cwd='{pipeline.folder}')\n"
        "    raise SystemExit(1)\n"
    )
    pipeline.push()
    ended(pipeline.run("deploy"), 1, "ARCHIVE_URL")
    clone = pipeline.check_out()
    result = pipeline.run("deploy", clone, ARCHIVE_URL=tmp_path.as_uri(), CA_PASSPHRASE=SECRET)
    assert result.returncode == 1
    assert (clone / "dist/kafka.tgz").exists()
    origin = tmp_path / "origin"
    assert git(origin, "log", "-2", "--format=%s").splitlines() == [
        "Record the state after deploy [skip ci]",
        "Other",
    ], result.stderr
    assert git(origin, "show", "main:custody/new").endswith("/CA_PASSPHRASE")


@takes_long
def test_reports_of_separate_jobs_form_one_signed_chain(pipeline, tmp_path):
    key, public = pipeline.make_key()
    (pipeline.folder / "report_signers").write_text(f"ci@example.com {public}")
    pipeline.push()
    for _ in range(2):
        ended(pipeline.run("verify", REPORT_KEY=key), 1, "Report:")
    git(tmp_path, "clone", "-q", "-b", "strongbox-reports", "origin", "reports")
    first, second = sorted((tmp_path / "reports/payments").iterdir())
    assert json.loads((second / "report.json").read_text())["previous"]["folder"] == first.name
    assert (second / "SHA256SUMS.sig").exists()
