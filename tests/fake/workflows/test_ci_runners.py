"""The pipelines' jobs with a Git server, and the Git configuration and signals of real runners.

A script takes strongbox's place, so that a job can be stopped at a known point. The tests in
test_ci_pipelines.py run the real command.
"""

import os
import signal
import subprocess
from contextlib import suppress
from pathlib import Path

import pytest

from strongbox.workflows.new.pipelines import PIPELINES, write_pipeline
from tests.support.execution.ci_service import TOKEN, CiService, git, serve
from tests.support.execution.speed import until

STRONGBOX = """#!/bin/bash
eval "$FIRST"
printf '<%s>' "$@"
case $2 in
site | rotate-certs) mkdir -p custody && echo $$ >custody/$2 ;;
verify) mkdir -p evidence/payments/$$ && ls evidence/payments >evidence/payments/$$/seen ;;
*) exit ;;
esac
eval "$THEN"
"""
WAIT = "touch ../started; exec sleep 600"


def merge(ci, files):
    folder = ci.root / "payments"
    git(folder, "pull", "-q", "../origin.git", "master")
    for name, text in files.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_text(text)
    git(folder, "add", "-A")
    git(folder, "commit", "-qm", "Change")
    git(folder, "push", "-q", "../origin.git", "master")


def list_pushed(ci, *folders, branch="master"):
    return git(ci.root / "origin.git", "ls-tree", "-r", "--name-only", branch, *folders).split()


def start_and_wait(ci, service, name):
    ci.runner["THEN"] = WAIT
    job = ci.start(service, name)
    until(lambda: ci.clone.with_name("started").exists() or job.poll() is not None, "the run", 0.02)
    return job


@pytest.fixture
def ci(tmp_path):
    folder = tmp_path / "payments"
    for service in PIPELINES:
        list(write_pipeline(folder, service))
    git(folder, "init", "-qb", "master")
    git(folder, "add", "-A")
    git(folder, "commit", "-qm", "Add the pipelines")
    git(tmp_path, "clone", "-q", "--bare", folder, "origin.git")
    git(tmp_path / "origin.git", "config", "receive.denyNonFastForwards", "true")
    (tmp_path / "strongbox").touch(0o755)
    (tmp_path / "strongbox").write_text(STRONGBOX)
    (tmp_path / "tmp").mkdir()
    environments = {it: {"PUSH_TOKEN": TOKEN} for it in ("kafka", "kafka-renew", "kafka-deploy")}
    with serve(None, tmp_path) as url:
        service = CiService(None, tmp_path, url, environments)
        service.runner = {
            "PATH": f"{tmp_path}:{os.environ['PATH']}",
            "TMPDIR": str(tmp_path / "tmp"),
        }
        yield service


@pytest.mark.parametrize(
    ("service", "job_token_in"),
    [("github", None), ("gitlab", "insteadOf"), ("gitlab", "helper"), ("gitlab", "url")],
)
def test_jobs_push_state_and_reports(ci, service, job_token_in):
    ci.job_token_in = job_token_in
    for job in ("deploy", "renew", "verify", "verify"):
        ci.run(service, job)
    assert list_pushed(ci, "custody") == ["custody/rotate-certs", "custody/site"]
    reports = list_pushed(ci, branch="strongbox-reports")
    assert sorted((ci.clone / "evidence" / it).read_text().count("\n") for it in reports) == [1, 2]


@pytest.mark.parametrize("secrets", [{}, {"PUSH_TOKEN": "expired-token"}])
def test_deploy_that_could_not_push_does_not_start(ci, secrets):
    ci.environments["kafka-deploy"] = secrets
    output = ci.run("gitlab", "deploy", 1)
    assert "a valid PUSH_TOKEN" in output and "<site>" not in output


def signal_each_process(group, number):
    """Signal a job's processes from the newest to the oldest, as GitLab's Docker executor does."""
    members = []
    for process in Path("/proc").glob("[0-9]*"):
        with suppress(ProcessLookupError):
            if os.getpgid(int(process.name)) == group:
                members.append(int(process.name))
    for pid in sorted(members, reverse=True):
        with suppress(ProcessLookupError):
            os.kill(pid, number)


@pytest.mark.parametrize(("name", "written"), [("deploy", "site"), ("renew", "rotate-certs")])
@pytest.mark.parametrize(
    ("service", "send", "number", "status"),
    [
        ("github", os.kill, signal.SIGINT, 130),
        ("gitlab", os.killpg, signal.SIGTERM, 1),
        ("gitlab", signal_each_process, signal.SIGTERM, 1),
    ],
)
def test_cancelled_job_stops_and_pushes_its_state(ci, name, written, service, send, number, status):
    git(ci.root / "origin.git", "branch", "strongbox-approved")
    job = start_and_wait(ci, service, name)
    merge(ci, {"README.md": "merged meanwhile"})
    send(job.pid, number)
    output = ci.finish(job, status)
    assert "<access>" not in output and "<clients>" not in output
    assert list_pushed(ci, "custody", "README.md") == ["README.md", f"custody/{written}"]
    assert not [*(ci.root / "tmp").iterdir()], "no secret is left on the runner"
    assert ci.clean_up() == ""


@pytest.mark.parametrize("service", PIPELINES)
def test_state_of_a_killed_script_is_pushed_afterwards(ci, service):
    job = start_and_wait(ci, service, "deploy")
    os.killpg(job.pid, signal.SIGKILL)
    ci.finish(job, -signal.SIGKILL)
    assert not list_pushed(ci, "custody")
    ci.clean_up()
    assert list_pushed(ci, "custody") == ["custody/site"]


def test_state_that_conflicts_is_left_intact_for_the_artifact(ci):
    job = start_and_wait(ci, "github", "deploy")
    merge(ci, {"custody/site": "another"})
    job.terminate()
    assert "from this job's artifact" in ci.finish(job, 1)
    assert (ci.clone / "custody/site").read_text().strip().isdigit()


def test_new_state_is_pushed_despite_ignore_rules_but_no_other_file(ci):
    merge(ci, {".gitignore": "custody/\n*.pem\n", "ca/retired": ""})
    ci.runner["THEN"] = (
        "cd ca; mkdir local; echo '*' >local/.gitignore; rm retired; touch -d yesterday own.pem; "
        "touch new.pem local/a .new.pem.0123456789abcdef; exit 3"
    )
    ci.run("gitlab", "deploy", 3)
    assert list_pushed(ci, "ca", "custody") == ["ca/new.pem", "custody/site"]


@pytest.mark.parametrize(
    "name", ["certs/issuers.pem", "ca-trust/payments/roots.txt", "ca/payments/external/trusted.pem"]
)
def test_renewal_runs_only_with_approved_settings(ci, name):
    assert "no deploy was approved yet" in ci.run("gitlab", "renew", 1)
    ci.run("gitlab", "deploy")
    merge(ci, {name: "another CA"})
    assert f"{name} changed since the last approval" in ci.run("gitlab", "renew", 1)
    assert list_pushed(ci, "custody") == ["custody/site"]
    ci.run("gitlab", "deploy")
    merge(ci, {"README.md": "", "ca/payments/issued/orders.pem": "", "certs/company.crl": ""})
    ci.run("gitlab", "renew")


def approve(ci):
    git(ci.root / "origin.git", "branch", "-f", "strongbox-approved")


def test_renewal_refuses_merged_changes_of_trust_among_the_state(ci):
    anchor = "ca-trust/payments"
    declared = "listener = {'issuers': f'{CA}/company.pem', 'crl': 'ca/company.crl'}"
    merge(ci, {f"{anchor}/cas.txt": "ca 1", "group_data/all.py": declared})
    approve(ci)
    exempt = ("ca/company.crl", "ca/payments/revoked.txt", f"{anchor}/backups/kafka1.txt")
    merge(ci, dict.fromkeys([*exempt, f"{anchor}/records/shop.list"], "changed"))
    names = ["ca/company.pem", *(f"{anchor}/{it}.txt" for it in ("cas", "chains", "client-shop"))]
    names += [f"{anchor}/issuers/company.pem.list", f"{anchor}/hosts/kafka1.pem"]
    merge(ci, dict.fromkeys(names, "another"))
    output = ci.run("github", "renew", 1)
    listed = output.partition("nothing was renewed, as ")[2].partition(" changed since")[0]
    assert sorted(listed.split(", ")) == sorted(names)
    assert "<rotate-certs>" not in output and "<clients>" not in output


def test_what_jobs_add_to_the_anchor_is_pushed_and_needs_no_second_approval(ci):
    ci.runner["THEN"] = (
        "mkdir -p ca-trust/payments/backups; "
        "echo $$ | tee ca-trust/payments/cas.txt >ca-trust/payments/backups/$2.sha256"
    )
    ci.run("github", "deploy")
    merge(ci, {"README.md": "needs no approval"})
    for _ in range(2):
        ci.run("gitlab", "renew")
    assert [it.removeprefix("ca-trust/payments/") for it in list_pushed(ci, "ca-trust")] == [
        "backups/rotate-certs.sha256", "backups/site.sha256", "cas.txt",
    ]  # fmt: skip


def test_change_that_is_merged_during_a_deploy_is_not_approved_with_its_state(ci):
    job = start_and_wait(ci, "github", "deploy")
    merge(ci, {"certs/issuers.pem": "another CA"})
    job.terminate()
    ci.finish(job, 143)
    assert "certs/issuers.pem changed since" in ci.run("github", "renew", 1)


@pytest.mark.parametrize(
    ("status", "urgency"),
    [(0, "no certificate is due yet"), (1, "some certificates could not be"), (2, "URGENT")],
)
def test_refused_renewal_says_whether_certificates_are_due(ci, status, urgency):
    script = f'#!/bin/bash\necho "<$*>"; ls "$TMPDIR"/*; exit {status}'
    (ci.root / "strongbox").write_text(script)
    output = ci.run("gitlab", "renew", 1, CA_PASSPHRASE="a passphrase")
    assert "<certs>" in output and output.splitlines()[-1].startswith(urgency)
    assert "CA_PASSPHRASE" not in output and "PUSH_TOKEN" not in output


def test_report_that_another_job_overtook_asks_for_a_new_run(ci):
    overtake = f"git -C {ci.root}/origin.git branch strongbox-reports"
    assert "another job added one meanwhile" in ci.run("gitlab", "verify", 1, THEN=overtake)


@pytest.mark.parametrize(("status", "continues"), [(1, True), (143, False)])
def test_clients_are_renewed_after_a_failure_but_not_after_a_signal(ci, status, continues):
    git(ci.root / "origin.git", "branch", "strongbox-approved")
    output = ci.run("gitlab", "renew", status, THEN=f"exit {status}", CA_PASSPHRASE="a passphrase")
    assert ("<clients><renew><--due><--passphrase-file>" in output) is continues


@pytest.mark.parametrize("commit", ["", "0123456"])
def test_github_deploys_only_the_commit_that_was_entered(ci, commit):
    assert "review its plan" in ci.run("github", "deploy", 1, commit=commit)
    assert not list_pushed(ci, "custody")


def test_audit_reset_needs_a_reason_and_names_who_started_it(ci):
    assert "AUDIT_RESET_REASON" in ci.run("gitlab", "audit-reset", 1, AUDIT_RESET="kafka3")
    ci.runner["GITHUB_TRIGGERING_ACTOR"] = "ada"
    output = ci.run("github", "audit-reset", hosts="a,b", reason="it's $(new)")
    assert "<--audit-reset=a,b><--audit-reset-reason=it's $(new) (started by ada)>" in output
    assert list_pushed(ci, branch="strongbox-reports")


def make_key(path, passphrase=""):
    words = ["-qt", "ed25519", "-a", "1", "-N", passphrase, "-C", "the-key", "-f", path]
    subprocess.run(["ssh-keygen", *words], check=True)
    return path.read_text()


@pytest.mark.parametrize("is_file", [False, True])
def test_secrets_work_as_text_or_file_with_bom_and_crlf(ci, is_file):
    for name, text in {"SSH_KEY": make_key(ci.root / "key"), "PUSH_TOKEN": f"{TOKEN}\n"}.items():
        saved = "\ufeff" + text.replace("\n", "\r\n")
        (ci.root / name).write_bytes(saved.encode())
        ci.environments["kafka"][name] = str(ci.root / name) if is_file else saved
    ci.runner["THEN"] = "ssh-add -l"
    assert "the-key" in ci.run("gitlab", "verify")


def test_unusable_ssh_key_is_named(ci):
    joined = make_key(ci.root / "key").replace("\n", " ")
    for key in (joined, (ci.root / "key.pub").read_text(), make_key(ci.root / "locked", "secret")):
        assert "SSH_KEY is not usable" in ci.run("gitlab", "plan", 1, SSH_KEY=key)


def test_old_python_is_named(ci):
    (ci.root / "python3").symlink_to("/bin/false")
    assert "Python 3.15" in ci.run("gitlab", "plan", 1, STRONGBOX_INSTALLED="")


def test_state_is_pushed_after_a_kill_during_the_rebase(ci):
    job = start_and_wait(ci, "github", "deploy")
    merge(ci, {"README.md": "merged meanwhile"})
    (hook := ci.clone / ".git/hooks/post-checkout").parent.mkdir(exist_ok=True)
    hook.touch(0o755)
    hook.write_text(f'#!/bin/bash\nrm "$0"; touch .git/index.lock; kill -KILL -- -{job.pid}')
    job.terminate()
    ci.finish(job, -signal.SIGKILL)
    ci.clean_up()
    assert list_pushed(ci, "custody", "README.md") == ["README.md", "custody/site"]


def test_state_behind_a_link_within_the_repository_is_pushed(ci):
    (ci.root / "payments/custody").symlink_to("keys")
    merge(ci, {"keys/first": ""})
    for job in ("deploy", "renew"):
        ci.run("gitlab", job)
    assert list_pushed(ci, "keys") == ["keys/first", "keys/rotate-certs", "keys/site"]


def test_report_in_another_folder_fails_the_job(ci):
    output = ci.run("gitlab", "verify", 1, THEN="mv evidence/payments elsewhere")
    assert "no report was pushed" in output


def test_killed_delivery_leaves_no_bundle_on_the_runner(ci):
    git(ci.root / "origin.git", "branch", "strongbox-approved")
    script = '#!/bin/bash\nif [ "$1" = clients ]; then mktemp -d; kill -KILL $$; fi'
    (ci.root / "strongbox").write_text(script)
    ci.run("gitlab", "renew", 137)
    assert not [*(ci.root / "tmp").iterdir()]


def _print_token(deploy, token):
    return f'[ "$2$3" != {deploy}--dry ] || echo "apply with --common-approve {token}";'


@pytest.mark.parametrize("service", PIPELINES)
def test_deploy_approves_only_what_the_plan_of_site_and_access_printed(ci, service):
    ci.runner["FIRST"] = _print_token("site", "a" * 20) + _print_token("access", "b" * 20)
    approval = f"{'a' * 20},{'b' * 20}"
    assert ci.run(service, "plan").endswith(f"with the approval {approval}\n")
    output = ci.run(service, "deploy", **({"approval": approval} if service == "github" else {}))
    for deploy in ("site", "access"):
        assert f"<{deploy}><-y><--common-approve={approval}>" in output


def test_github_approves_no_destructive_change_unless_it_is_entered(ci):
    ci.runner["FIRST"] = _print_token("access", "b" * 20)
    ci.run("github", "plan")
    assert ci.run("github", "deploy").count("<--common-approve=none>") == 2


@pytest.mark.parametrize(("health", "status"), [(0, 1), (2, 0)])
def test_plan_does_without_access_only_if_the_cluster_is_unhealthy(ci, health, status):
    ci.runner["FIRST"] = f'[ "$2" != access ] || exit 1; [ "$1" != status ] || exit {health}'
    assert " be planned" in ci.run("github", "plan", status)


@pytest.mark.parametrize("deploy", ["site", "access"])
def test_drift_of_site_or_of_access_fails_the_job_after_both_have_run(ci, deploy):
    ci.runner["FIRST"] = f'echo "compared $2."; [ "$2" != "{deploy}" ] || exit 2'
    output = ci.run("github", "drift", 2)
    assert "compared site." in output and "compared access." in output
