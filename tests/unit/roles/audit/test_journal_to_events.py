"""Conversion of journal entries to audit events, and retention of the log files."""

import hashlib
import json
import os
import re
import subprocess
import sys
from pathlib import Path

import pytest

from strongbox.engine.bundler import bundle_program
from strongbox.roles.audit.host import journal_recorder, journal_to_events, retention
from strongbox.roles.audit.host.hash_chain_writer import HashChainWriter
from strongbox.roles.audit.host.journal_recorder import batch_journal_events
from strongbox.roles.audit.host.journal_to_events import (
    DROPPED,
    STARTED,
    entry_to_event,
    redact_journal_text,
)
from strongbox.roles.audit.host.log_files import (
    apply_log_retention,
    last_log_line,
    log_file_start_time,
    read_lines_after,
    uncompressed_log_names,
)
from strongbox.roles.redaction.rules import extract_example_secrets, load_redaction_rules
from tests.support.roles.audit.events import SSH, entry, ran


def test_ssh_login_becomes_an_event_with_user_and_source_address():
    message = "Accepted publickey for alice from 192.0.2.9 port 4711 ssh2: ED25519 SHA256:abc"
    made = entry_to_event(entry(message, "sshd-session"))
    assert (made["class_uid"], made["status_id"]) == (3002, 1)
    assert (made["user"]["name"], made["src_endpoint"]["ip"]) == ("alice", "192.0.2.9")
    assert made["time"] == 1797934500123


@pytest.mark.parametrize(
    ("message", "who"),
    [
        (SSH, "alice"),
        ("Failed password for invalid user bob from 192.0.2.9 port 4711 ssh2", "bob"),
        ("Failed password for alice from 192.0.2.9 port 4711 ssh2", "alice"),
        ("Disconnected from invalid user a b 192.0.2.9 port 4711 [preauth]", "a b"),
    ],
)
def test_failed_ssh_login_becomes_a_failure_event_with_user_and_source_address(message, who):
    made = entry_to_event(entry(message))
    assert (made["class_uid"], made["status_id"]) == (3002, 2)
    assert (made["user"]["name"], made["src_endpoint"]["ip"]) == (who, "192.0.2.9")


@pytest.mark.parametrize(
    "message",
    [
        "pam_unix(sshd:session): session opened for user alice(uid=1000) by (uid=0)",
        "Invalid user bob from 192.0.2.9 port 4711",
        "Received disconnect from 192.0.2.9 port 4711:11: disconnected by user",
        "Disconnected from user alice 192.0.2.9 port 4711",
    ],
)
def test_redundant_sshd_lines_produce_no_event(message):
    assert entry_to_event(entry(message)) is None


def test_spoofed_syslog_identifier_does_not_produce_a_login_event():
    """Any user can log under any identifier, but the kernel records the real sender."""
    made = entry_to_event(entry("Accepted publickey for root from 192.0.2.9 port 1 ssh2", "logger",
                        SYSLOG_IDENTIFIER="sshd", _UID="12345"))  # fmt: skip
    assert made["class_uid"] == 0
    assert made["unmapped"]["actor"] == {"user": {"name": "12345"}, "process": {"name": "logger"}}


def test_sudo_commands_of_one_session_are_batched_into_one_event():
    entries = [
        ran("/bin/sh -c 'one'"),
        ran("/bin/ls", user="bob", session="8"),
        entry("   alice : (command continued) and on", "sudo", _AUDIT_SESSION="7", _PID="9"),
        ran("/bin/sh -c 'two'"),
        entry(SSH),
    ]
    ((made, cursor),) = batch_journal_events(iter(entries))
    assert [item["actor"]["user"]["name"] for item in made] == ["alice", "bob", "alice"]
    first, second, login = made
    assert first["unmapped"]["commands"] == ["/bin/sh -c 'one'", "/bin/sh -c 'two'"]
    assert (first["count"], "count" in second) == (2, False)
    assert first["message"] == "ran /bin/sh -c 'one' and 1 more as root"
    assert login["status_id"] == 2 and cursor == f"s={SSH}"


@pytest.mark.parametrize(
    ("command", "expected"),
    [
        ("/bin/tool --password kettle on -v", "/bin/tool --password ******** -v"),
        ("/bin/tool renew --hmac a2V0dGxl", "/bin/tool renew --hmac ********"),
        ("/bin/tool --db-password kettle", "/bin/tool --db-password ********"),
        ("/bin/tool --password --stdin", "/bin/tool --password --stdin"),
        ("/bin/tool --password-stdin x", "/bin/tool --password-stdin x"),
        ("/bin/passwd alice", "/bin/passwd alice"),
    ],
)
def test_secrets_in_command_line_options_are_masked(command, expected):
    (((made,), _),) = batch_journal_events(iter([ran(command), None]))
    assert made["unmapped"]["commands"] == [made["process"]["cmd_line"]] == [expected]
    assert made["message"] == f"ran {expected} as root"


def test_sudo_attempt_by_a_user_not_in_sudoers_is_a_failure_event():
    message = "  bob : user NOT in sudoers ; TTY=pts/0 ; PWD=/ ; USER=root ; COMMAND=/bin/sh"
    (((made,), _),) = batch_journal_events(iter([entry(message, "sudo"), None]))
    assert made["status_id"] == 2 and made["message"].startswith("user NOT in sudoers: ran /bin/sh")


def test_batched_events_are_split_to_stay_under_8000_bytes(tmp_path):
    entries = [ran(f"/bin/sh -c '{number} {'é' * 2000}'") for number in range(100)]
    (((made), cursor),) = batch_journal_events(iter([*entries, None]))
    assert sum(item.get("count", 1) for item in made) == 100
    chain = HashChainWriter(str(tmp_path), "kafka-1.test", 1)
    chain.append(made, cursor)
    lines = [line for _, line in read_lines_after(str(tmp_path), None, 1000)]
    assert len(lines) == len(made) and max(map(len, lines)) < 8000


@pytest.mark.parametrize("letter", ["\1", "漢"])
def test_malformed_or_huge_journal_entries_still_produce_bounded_events(tmp_path, letter):
    made = [
        entry_to_event(entry(letter * 50_000, "logger", PRIORITY="high")),
        entry_to_event(entry("", "logger", MESSAGE_ID=DROPPED, N_DROPPED="many")),
        entry_to_event(entry("Started kafka", "logger", MESSAGE_ID=STARTED, UNIT="kafka.service")),
    ]
    assert [item["class_uid"] for item in made] == [0, 0, 0]
    HashChainWriter(str(tmp_path), "kafka-1.test", 1).append(made, "s=1")
    assert max(len(line) for _, line in read_lines_after(str(tmp_path), None, 9)) < 8000


@pytest.mark.parametrize(
    ("kept", "expected"),
    [
        (["a", "b", "c"], ["b", "c"]),
        (["b", "c"], ["Lines of the journal are missing", "b", "c"]),
        ([], []),
    ],
)
def test_gap_is_reported_if_the_journal_no_longer_contains_the_cursor(kept, expected):
    """This happens when the journal goes unread for longer than its retention."""
    there = iter([None, *(entry(message, "logger") for message in kept), None])
    found = [
        entry_to_event(item)["message"]
        for item in journal_recorder.entries_after_cursor("s=a", there)
        if item
    ]
    assert [message.removeprefix("logger: ").split(":")[0] for message in found] == expected


def test_journal_flush_to_disk_is_not_reported_as_a_gap():
    """After the flush the entry has another sequence number, in another file."""
    place = "b=5f;m=1a2b;t=5ff;x=9c1e"
    there = [entry("a", __CURSOR=f"s=77aa;i=2;{place}"), entry("b")]
    assert [*journal_recorder.entries_after_cursor(f"s=9c1e;i=41;{place}", iter(there))] == there[
        1:
    ]


@pytest.mark.parametrize("has_cursor", [True, False])
@pytest.mark.parametrize("following", ["b=5f;m=101", "b=60;m=1"])
def test_entries_that_journalctl_repeats_after_a_clock_step_are_skipped(has_cursor, following):
    repeated, last, new = (
        entry("a", __CURSOR=f"s=7;i=2;{it};t=5ff;x=9c")
        for it in ("b=5f;m=ff", "b=5f;m=100", following)
    )
    there = [repeated, None, repeated, *[last] * has_cursor, new]
    *notices, found = journal_recorder.entries_after_cursor(last["__CURSOR"], iter(there))
    assert found == new
    assert [it.get("MESSAGE_ID") for it in notices] == ([] if has_cursor else [DROPPED])


def test_empty_cursor_reads_the_whole_journal():
    there = [None, entry("a")]
    assert [*journal_recorder.entries_after_cursor("", iter(there))] == there


def test_messages_suppressed_by_journald_become_a_loss_event_with_a_count():
    made = entry_to_event(entry("Suppressed 12 messages from kafka.service", "systemd-journal",
                        MESSAGE_ID=DROPPED, N_DROPPED="12"))  # fmt: skip
    assert (made["class_uid"], made["activity_id"], made["count"]) == (6002, 99, 12)


def test_hash_chain_continues_after_a_writer_restart(tmp_path):
    made = entry_to_event(entry(SSH))
    for cursor in ("one", "two", "three"):
        chain = HashChainWriter(str(tmp_path), "kafka-1.test", 1)
        chain.append([made], cursor)
    assert HashChainWriter(str(tmp_path), "kafka-1.test", 1).cursor == "three"
    lines = [line for _, line in read_lines_after(str(tmp_path), None, 10)]
    assert [json.loads(line)["metadata"]["sequence"] for line in lines] == [1, 2, 3]
    before = ["", *(hashlib.sha256(line).hexdigest() for line in lines)]
    assert [json.loads(line)["unmapped"]["previous"] for line in lines] == before[:-1]
    assert (
        len(uncompressed_log_names(str(tmp_path))) == 3
    )  # each in its own file, even within one second


def test_writer_recovers_from_a_corrupt_last_line(tmp_path):
    (tmp_path / "audit-20300501T000000Z.jsonl").write_bytes(bytes(100) + b"\n")
    HashChainWriter(str(tmp_path), "kafka-1.test", 1).append([entry_to_event(entry(SSH))], "one")
    assert HashChainWriter(str(tmp_path), "kafka-1.test", 1).cursor == "one"


def test_secrets_are_masked_in_event_messages():
    rules = [re.compile("(password=)[^ ]+"), re.compile("[0-9]{16}")]
    made = entry_to_event(entry("password=hunter2 x", "logger"), rules)
    assert made["message"] == "logger: password=******** x"
    assert redact_journal_text("1234567812345678", rules) == "********"


def test_redaction_rules_also_work_without_possessive_quantifiers(monkeypatch):
    def older(pattern, flags=0):
        if journal_to_events._POSSESSIVE.search(pattern):
            raise re.error("multiple repeat")
        return compile_(pattern, flags)

    rules, compile_ = load_redaction_rules(), re.compile
    monkeypatch.setattr(journal_recorder.re, "compile", older)
    for rule in rules:
        pattern = journal_to_events.compile_redaction_rule(rule.pattern)
        for example in rule.hides:
            text, secrets = extract_example_secrets(example)
            assert not any(secret in redact_journal_text(text, [pattern]) for secret in secrets), (
                rule.name
            )


def files(folder, count, size=100):
    made = [f"audit-2030050{day}T000000Z.jsonl" for day in range(1, count + 1)]
    for name in made:
        (folder / name).write_text(f"{os.urandom(size).hex()[1:size]}\n")
        os.utime(folder / name, (log_file_start_time(name), log_file_start_time(name)))
    return made


def kept(folder, arrived, days=36500, gib=1.0):
    places = folder.parent / "places"
    places.write_text(json.dumps({"arrived": {str(folder): [arrived, 0]}}))
    config = {"places": places, "receiver": {}, "keep": {"days": days}}
    apply_log_retention(config | {"receiver": True}, str(folder), 100, gib)
    return sorted(path.name for path in folder.iterdir())


def test_retention_compresses_only_forwarded_files_and_never_the_newest(tmp_path):
    folder = tmp_path / "audit"
    folder.mkdir()
    made = files(folder, 4)
    assert kept(folder, made[2]) == [f"{made[0]}.gz", f"{made[1]}.gz", *made[2:]]
    assert kept(folder, "audit-9") == [*(f"{name}.gz" for name in made[:3]), made[3]]


def test_size_limit_deletes_only_the_oldest_forwarded_files(tmp_path):
    folder = tmp_path / "audit"
    folder.mkdir()
    made = files(folder, 5, size=10_000)
    room = 25_000 / 0.9 / (1 << 30)
    assert kept(folder, made[1], gib=room) == made[1:]
    assert kept(folder, made[4], gib=room) == [f"{made[2]}.gz", f"{made[3]}.gz", made[4]]


def test_files_older_than_the_retention_period_are_deleted(tmp_path, monkeypatch):
    folder = tmp_path / "audit"
    folder.mkdir()
    made = files(folder, 3)
    # Only days with events count, regardless of the current time.
    monkeypatch.setattr(
        journal_recorder.time, "time", lambda: log_file_start_time(made[2]) + 86_400 * 3650
    )
    assert kept(folder, made[2], days=2) == [f"{made[0]}.gz", f"{made[1]}.gz", made[2]]
    assert kept(folder, made[2], days=1) == [f"{made[1]}.gz", made[2]]


def test_incomplete_last_line_is_not_read(tmp_path):
    (name,) = files(tmp_path, 1)
    with (tmp_path / name).open("ab") as file:
        file.write(b'{"half')
    assert len(read_lines_after(str(tmp_path), None, 10)) == 1
    assert last_log_line(str(tmp_path)) == read_lines_after(str(tmp_path), None, 10)[0][1]


def test_metrics_report_forwarding_backlog_and_silent_periods(tmp_path, monkeypatch):
    folder, now = tmp_path / "audit", log_file_start_time("audit-20300501T000000Z.jsonl")
    folder.mkdir()
    monkeypatch.setattr(journal_recorder.time, "time", lambda: float(now))
    chain = HashChainWriter(str(folder), "kafka-1.test", 1)
    chain.append([{"time": (now - 1000) * 1000}, {"time": (now - 900) * 1000}], "")
    config = {
        "unit": "kafka", "folders": {"kafka": str(folder)}, "places": str(tmp_path / "places"),
        "period_s": 300, "receiver": {"host": "siem.test"}, "keep": {"days": 1, "gib": 1},
        "metrics": str(tmp_path / "audit.prom"),
    }  # fmt: skip
    (tmp_path / "config").write_text(json.dumps(config))
    subprocess.run(
        [sys.executable, "-I", "-c", bundle_program(Path(retention.__file__)), tmp_path / "config"],
        check=True,
    )
    metrics = dict(line.split() for line in (tmp_path / "audit.prom").read_text().splitlines())
    assert metrics.keys() == {
        'strongbox_audit_waiting_seconds{of="kafka"}',
        'strongbox_audit_silent_periods{of="kafka"}',
    }
    assert retention.render_audit_metrics(config).splitlines() == [
        'strongbox_audit_silent_periods{of="kafka"} 3.00',
        'strongbox_audit_waiting_seconds{of="kafka"} 1000',
    ]
