"""What `deploys/verify.py` inherits from earlier reports, and the reset of audit checkpoints."""

import getpass
import hashlib
import json
import re
import shlex
import shutil
import subprocess
import time

import pytest

from tests.fake.conftest import ended, forked_run
from tests.support.execution.speed import until
from tests.support.hosts.call_replies import unreadable_host_state
from tests.support.recorded.audit import page
from tests.support.roles.audit.events import LINES

VERIFY, HOST = "deploys/verify.py", "@fake/zk1"
RESET = ("--data", f"audit_reset={HOST}", "--data", "audit_reset_reason=rebuilt")
PASSED, FAILED = "holds", "finding"


class Verifier:
    def __init__(self, inventory, pyinfra, folder):
        self.inventory, self.pyinfra, self.folder, self.host = inventory, pyinfra, folder, HOST
        self.place, self.data = folder / "evidence/fake", inventory.data("zk1")
        inventory.everywhere(evidence_dir=str(self.place.parent))

    def wait_for_next_second(self):
        name = "%Y-%m-%dT%H%M%SZ"
        until(lambda: not (self.place / time.strftime(name, time.gmtime())).exists(), "a new name")

    def __call__(self, lines, *options):
        """Verify with this log on the host, and return the outcome of `audit.chain` there."""
        self.data["fake_responses"] = {
            "collect_state.inspect_host": unreadable_host_state(),
            "read_log_page": page(lines) if lines is not None else [],
        }
        self.wait_for_next_second()
        result = self.pyinfra(self.inventory, VERIFY, *(options or ("--limit", self.host)))
        self.output = ended(result, 1, "Report: ")
        self.stored = self.place / re.search(r"Report: .*/(.*)/report.html", self.output)[1]
        self.report = json.loads((self.stored / "report.json").read_text())
        return self.outcome("audit.chain")

    def outcome(self, check):
        answers = (a for it in self.report["claims"] if it["id"] == check for a in it["answers"])
        return next((it["outcome"] for it in answers if it["host"] == self.host), None)

    def sign(self):
        key, signers = self.folder / "key", self.folder / "signers"
        subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", key], check=True)
        signers.write_text(f"ci {key.with_suffix('.pub').read_text()}")
        self.inventory.everywhere(evidence_signing_key=str(key), evidence_signers_file=str(signers))


@pytest.fixture
def verify(inventory, pyinfra, tmp_path):
    return Verifier(inventory, pyinfra, tmp_path)


def rewrite(folder, **fields):
    """Change a report's fields, and its checksum with them. None removes a field."""
    data = json.loads((folder / "report.json").read_text()) | fields
    text = json.dumps({key: value for key, value in data.items() if value is not None}).encode()
    (folder / "report.json").write_bytes(text)
    (folder / "SHA256SUMS").write_text(f"{hashlib.sha256(text).hexdigest()}  report.json\n")


def test_checkpoint_stays_until_the_printed_reset_which_reports_show(verify, ready, tmp_path):
    def strongbox(*words):
        return forked_run(
            ready, tmp_path, ["strongbox", *words, "-i", str(tmp_path / "cluster.py")]
        )

    assert verify(LINES) == PASSED
    assert verify([*LINES, b"stray\n"]) == FAILED
    assert verify(None) == "could not tell"
    assert verify(LINES, "--limit", "@fake/zk2") is None
    for older in sorted(verify.place.iterdir())[:-1]:
        shutil.rmtree(older)
    assert verify(LINES[:3]) == verify(LINES[:3]) == FAILED

    (command,) = re.findall("once the cause is known: (.*)", verify.output)
    reason = f"{HOST} was rebuilt"
    verify.wait_for_next_second()
    ended(forked_run(ready, tmp_path, shlex.split(command)), 1, reason, f"of {HOST} reset")
    stored = max(verify.place.iterdir())
    record = {"host": HOST, "operator": getpass.getuser(), "reason": reason}
    assert json.loads((stored / "report.json").read_text())["audit_resets"] == [record]
    html = (stored / "report.html").read_text()
    assert f"<li>{reason}" in html and "before the checkpoint at event 8" in html

    assert verify(LINES[:4]) == PASSED
    assert reason in strongbox("evidence").stdout
    assert f"<li>{reason}" in (verify.place / "history.html").read_text()
    history = json.loads(strongbox("evidence", "--json").stdout)
    assert [it.items() > record.items() for it in history["audit_resets"]] == [True]
    assert all(it["exempted_by"] for it in history["failures"] if it["id"] == "audit.chain")
    assert verify(LINES[:3]) == FAILED
    against = ("audit", "check", "--against", str(verify.stored / "report.json"))
    ended(strongbox(*against), 2, "before the checkpoint at event 4")


@pytest.mark.parametrize(
    ("options", "message"),
    [
        (RESET[:2], "needs hosts and a reason"),
        (RESET[2:], "needs hosts and a reason"),
        ((*RESET[:3], "audit_reset_reason= "), "audit_reset_reason has an empty value"),
        (("--data", "audit_reset=zk9", *RESET[2:]), "there is no host 'zk9'"),
        ((*RESET, "--limit", "@fake/zk2"), "or left out"),
        ((*RESET, "--dry"), "has no dry run"),
        ((), "would apply to every verification"),
    ],
)
def test_unusable_reset_is_refused(verify, inventory, pyinfra, options, message):
    if not options:
        inventory.everywhere(audit_reset=HOST, audit_reset_reason="rebuilt")
    assert ended(pyinfra(inventory, VERIFY, *options), 1).count(message) == 1
    assert not verify.place.exists()


def test_earlier_releases_checkpoint_is_found_behind_a_finding(verify):
    for lines in (LINES, [*LINES, b"stray\n"]):
        verify(lines)
        rewrite(verify.stored, carried=None)
    assert verify(LINES[:3]) == FAILED
    assert verify(LINES) == PASSED


def test_checkpoint_with_an_impossible_date_makes_only_the_audit_checks_unknown(verify):
    verify(LINES)
    text = re.sub(r"-\d\d(-\d\d \d\d:\d\d:\d\d)", r"-13\1", json.dumps(verify.report))
    rewrite(verify.stored, **json.loads(text))
    assert verify(LINES) == "could not tell"


def test_host_that_is_renamed_in_the_inventory_keeps_its_checkpoints(verify, inventory):
    verify.data["common_hostname"] = "kafka-1.example.com"
    verify(LINES)
    verify.host = "@fake/renamed"
    inventory.groups["zookeepers"][0] = (verify.host, verify.data)
    assert verify(LINES[:3]) == FAILED


def test_damaged_report_is_a_finding_until_it_is_restored_and_then_counts(verify):
    verify(LINES[:2])
    verify(LINES)
    file = verify.stored / "report.json"
    original = file.read_bytes()
    file.write_text("{")
    for _ in range(2):
        verify(LINES[:3])
        assert verify.outcome("reports.valid") == FAILED
    file.write_bytes(original)
    assert verify(LINES[:3]) == verify(LINES[:3]) == FAILED
    assert verify.outcome("reports.valid") == PASSED


def test_report_that_was_absent_during_a_verification_still_counts(verify, tmp_path):
    verify(LINES)
    hidden = verify.stored.rename(tmp_path / verify.stored.name)
    until(lambda: time.strftime("%Y-%m-%dT%H%M%SZ", time.gmtime()) > hidden.name, "a new name")
    assert verify(LINES[:3]) == PASSED
    hidden.rename(verify.place / hidden.name)
    assert verify(LINES[:3]) == FAILED


@pytest.mark.parametrize(
    ("name", "keeps_signature"),
    [("", False), ("", True), ("2099-01-01T000000Z", False), ("2001-01-01T000000Z", False),
     ("copy", False)],
)  # fmt: skip
def test_signed_report_inherits_nothing_from_a_forged_one(verify, name, keeps_signature):
    verify.sign()
    verify(LINES)
    genuine = verify.stored
    verify.wait_for_next_second()
    forged = verify.place / (name or time.strftime("%Y-%m-%dT%H%M%SZ", time.gmtime()))
    shutil.copytree(genuine, forged)
    dates = {"first_listed": {"forged": "2001-01-01"}}
    rewrite(forged, inventory=dates, carried={"source": genuine.name}, time="2001-01-01T00:00:00Z")
    if not keeps_signature:
        (forged / "SHA256SUMS.sig").unlink()
    assert verify(LINES[:3]) == FAILED
    assert "forged" not in verify.report["inventory"]["first_listed"]
    assert verify.outcome("reports.valid") == FAILED
    assert verify.report["previous"]["folder"] == genuine.name
    shutil.rmtree(forged)
    assert verify(LINES) == verify.outcome("reports.valid") == PASSED


def test_unsigned_reports_count_until_this_operator_signs(verify, inventory, tmp_path):
    verify.sign()
    inventory.everywhere(evidence_signing_key="")
    verify(LINES)
    for key in ("", tmp_path / "key", tmp_path / "key"):
        inventory.everywhere(evidence_signing_key=str(key))
        assert (verify(LINES[:3]), verify.outcome("reports.valid")) == (FAILED, PASSED)
