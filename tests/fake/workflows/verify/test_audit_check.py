"""`strongbox audit` checks a host's log itself, and does not trust the host's verdict."""

import hashlib

from tests.fake.conftest import ended
from tests.support.hosts.call_replies import answer
from tests.support.recorded.audit import found, page
from tests.support.roles.audit.events import LINES

AUDIT = ("-m", "strongbox", "audit", "-i")
LOG, DIGEST = "kafka-1.example.com kafka", hashlib.sha256(LINES[-1].strip()).hexdigest()


def check(inventory, pyinfra, tmp_path, reply):
    saved = tmp_path / "checkpoints"
    saved.write_text(f"checkpoint of {LOG}: event 8 at 2026-12-22 10:30:00 UTC, SHA-256 {DIGEST}")
    inventory.data("zk1")["fake_responses"] = {"roles.audit.host.": reply}
    return pyinfra(inventory, "check", "--against", str(saved), before=AUDIT)


def test_hosts_own_claim_that_its_audit_log_is_intact_is_not_accepted(inventory, pyinfra, tmp_path):
    summary = {"name": LOG, "count": 8, "newest": [8, DIGEST], "checkpoint": 8}
    reply = answer({"servers": [summary | {"compared": "matches"}], "strange": 0})
    output = ended(check(inventory, pyinfra, tmp_path, reply), 1)
    assert "proven up to" not in output and "zk1: audit log could not be read: unexpected" in output


def test_audit_check_accepts_a_log_that_matches_the_checkpoint_and_fails_a_modified_one(
    inventory, pyinfra, tmp_path
):
    # Exit code 1, as the other hosts do not answer.
    ended(check(inventory, pyinfra, tmp_path, page(LINES)), 1, "proven up to event 8 of 8")
    changed = page([*LINES[:5], LINES[5].replace(b"alice", b"carol"), *LINES[6:]])
    ended(check(inventory, pyinfra, tmp_path, changed), 2, "before event 7 at 2026-12-22")


def test_malformed_search_result_from_a_host_is_reported_as_an_error(inventory, pyinfra):
    loss = {"log": LOG, "count": 1, "start": 0, "end": 1 << 62, "reason": ""}
    replies = {"zk1": {"lines": [b"[]\n"]}, "zk2": {"losses": [loss]}, "zk3": {"empty": ["/other"]}}
    for name, reply in replies.items():
        inventory.data(name)["fake_responses"] = {"search_exact_events": found(**reply)}
    errors = [f"{name}: audit log could not be read: unexpected output" for name in replies]
    ended(pyinfra(inventory, "--refused", before=AUDIT), 1, *errors)
