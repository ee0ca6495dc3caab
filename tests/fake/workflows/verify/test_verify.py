"""`deploys/verify.py` on recorded hosts: a failure passes no check, and prints no traceback."""

import json
import shutil

import pytest

from tests.fake.conftest import PROJECT, ended

VERIFY = "deploys/verify.py"


@pytest.fixture(autouse=True)
def reports(inventory, tmp_path):
    inventory.all["evidence_dir"] = str(tmp_path / "evidence")
    return tmp_path / "evidence"


def test_hosts_without_answers_give_exit_code_1_and_a_report_without_a_traceback(
    inventory, pyinfra, reports
):
    """As after a lost connection, the outcome of every check is unknown."""
    result = pyinfra(inventory, VERIFY, "--json")
    assert result.returncode == 1, result.stderr
    assert "Traceback" not in result.stdout + result.stderr
    report = json.loads(result.stdout)
    assert {claim["outcome"] for claim in report["claims"]} == {"could not tell"}
    (page,) = reports.glob("fake/*/report.html")
    assert "3 ZooKeeper servers" in page.read_text()
    assert 'class="verdict good"' not in page.read_text()


def test_verify_fails_when_no_host_is_reachable(inventory, pyinfra):
    inventory.over_ssh()
    ended(pyinfra(inventory, VERIFY), 1, "Could not connect")


def test_verify_reports_the_reachable_hosts_when_one_is_down(inventory, pyinfra):
    members = inventory.groups["brokers"]
    _, data = members[0]
    members[0] = ("kafka1", data | {"ssh_hostname": "127.0.0.1", "ssh_port": 1})
    result = pyinfra(inventory, VERIFY, "--json")
    assert result.returncode == 1, result.stderr
    findings = {
        (item["host"], line)
        for claim in json.loads(result.stdout)["claims"]
        for item in claim["answers"]
        for line in item["evidence"]
    }
    assert ("kafka1", "it cannot be reached over SSH") in findings
    assert {"@fake/kafka2", "@fake/zk1"} <= {host for host, _ in findings}


def test_prove_is_refused_without_evidence_allow_crashes_and_confirmation(inventory, pyinfra):
    result = pyinfra(inventory, "--confirm", "other", before=("-m", "strongbox", "prove"))
    ended(result, 1, "no host was contacted", "evidence_allow_crashes = True", "--confirm fake")


@pytest.mark.parametrize(
    ("allowed", "options", "refusal"),
    [
        (False, ("-y",), "evidence_allow_crashes = True"),
        (True, ("--dry",), "crashes brokers and has no dry run"),
        (True, ("-y",), ""),
    ],
)
def test_copied_prove_deploy_is_also_refused_without_permission_to_crash_brokers(
    inventory, pyinfra, tmp_path, allowed, options, refusal
):
    copied = shutil.copy(PROJECT / "deploys/prove.py", tmp_path / "ours.py")
    if allowed:
        inventory.everywhere(evidence_allow_crashes=True, evidence_prove="fake")
    # Even the permitted run fails, as recorded hosts return nothing.
    output = ended(pyinfra(inventory, str(copied), *options), 1, refusal)
    assert ("\nSending canary messages" in output) is (not refusal), output
