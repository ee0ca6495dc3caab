"""Host events cannot be forged, hidden or flooded by local users, and name who acted."""

import json
import os
import pwd
import subprocess
import sys
import time
from contextlib import closing
from types import SimpleNamespace

import pytest

from strongbox.engine import run_session
from strongbox.protocol.operator_attribution import set_operator_deploy_tag
from strongbox.roles.audit import event_format
from strongbox.roles.audit.host import journal_recorder
from strongbox.roles.audit.host.hash_chain_writer import HashChainWriter
from strongbox.roles.audit.host.journal_to_events import (
    DROPPED,
    compile_redaction_rule,
    entry_to_event,
)
from strongbox.roles.audit.host.log_files import (
    apply_log_retention,
    log_file_name,
    read_lines_after,
)
from strongbox.roles.audit.host.search import (
    EventFilter,
    search_audit_logs,
)
from strongbox.roles.redaction.rules import load_redaction_rules
from tests.support.execution.speed import HANGS_S
from tests.support.hosts.ssh_host import SshHost
from tests.support.roles.audit.events import SSH, entry, ran
from tests.support.verification.audit_chains import verify_folder_hash_chains

RULES = [compile_redaction_rule(rule.pattern) for rule in load_redaction_rules()]
ANNA, MALLORY = "anna@corp.example.com", "mallory"
LOGIN = "Accepted publickey for alice from 192.0.2.9 port 1 ssh2"
SUDO = "   alice : PWD=/ ; USER=root ; COMMAND=/bin/rm -r /srv"
GIB, DAY_S = 1 << 30, 86_400


@pytest.fixture(autouse=True)
def accounts(tmp_path, monkeypatch):  # tmp_path first, as pytest looks up the real user for it
    names = {0: "root", 1000: "alice", 1001: ANNA, 12345: MALLORY}
    monkeypatch.setattr(pwd, "getpwuid", lambda uid: SimpleNamespace(pw_name=names[uid]))


def events(*entries):
    return [
        it
        for batch, _ in journal_recorder.batch_journal_events(iter([*entries, None]), RULES)
        for it in batch
    ]


def logged(folder, *entries):
    HashChainWriter(str(folder), "kafka-1.test", 1).append(events(*entries), "s=1")
    return [line for _, line in read_lines_after(str(folder), None, 10_000)]


def by_sudo(line):
    """Split a line as sudo does: at a space, every 960 characters."""
    parts = []
    while len(line) > 960:
        at = line.rindex(" ", 0, 960)
        parts, line = [*parts, line[:at]], line[at:].lstrip()
    return [
        entry(f"alice : {'(command continued) ' * bool(at)}{part}", "sudo", _PID="7", _UID="1000",
              _EXE="/usr/bin/sudo")
        for at, part in enumerate([*parts, line])
    ]  # fmt: skip


def by_sudo_rs(line):
    line, parts = f"alice :  {line}", []
    while len(line) > 960:
        at = line.rindex(" ", 0, 960)
        parts, line = [*parts, f"{line[:at]} [...]"], f"[...] {line[at:]}"
    return [
        entry(part, "sudo", _PID="7", _UID="1000", _EXE="/usr/lib/cargo/bin/sudo")
        for part in (*parts, line)
    ]


@pytest.mark.parametrize(
    "forged",
    [
        entry(LOGIN, "sshd"),
        entry(LOGIN, "", SYSLOG_IDENTIFIER="sshd"),
        entry(LOGIN, "sshd", _EXE="/usr/sbin/sshd", _AUDIT_LOGINUID="1000"),
        entry(SUDO, "sudo"),
        entry(SUDO, "sudo", _EXE="/home/mallory/sudo"),
        entry(SUDO, "sudo", _EXE="/usr/bin/sudo"),  # it ran sudo before journald looked
        entry("Suppressed", "systemd-journal", MESSAGE_ID=DROPPED, N_DROPPED="9"),
    ],
)
def test_forged_sshd_or_sudo_entry_is_attributed_to_the_user_who_wrote_it(tmp_path, forged):
    (line,) = logged(tmp_path, forged | {"_UID": "12345"})
    made = json.loads(line)
    assert made["class_uid"] in (0, 1007) and made["unmapped"]["uid"] == 12345
    assert event_format.format_event_rows([line])[0].who.split()[-1] == MALLORY


def test_sudo_is_recognized_by_its_executable_under_another_process_name():
    (made,) = events(entry(SUDO, "ls", _EXE="/usr/bin/sudo", _UID="1000"))
    assert made["message"] == "ran /bin/rm -r /srv as root"


def test_sudo_entry_without_an_executable_field_is_marked_unverified():
    (made,) = events(entry(SUDO, "", SYSLOG_IDENTIFIER="sudo", _UID="1000"))
    assert made["message"] == "ran /bin/rm -r /srv as root (unverified)"
    assert made["unmapped"]["doubt"] == "unverified"


def test_crafted_user_name_cannot_spoof_the_source_address():
    message = "Failed password for invalid user a from 192.0.2.1 port 1 from 192.0.2.9 port 2 ssh2"
    assert entry_to_event(entry(message))["src_endpoint"] == {"ip": "192.0.2.9"}


@pytest.mark.parametrize("split", [by_sudo, by_sudo_rs])
@pytest.mark.parametrize("padding", [0, 1000])
@pytest.mark.parametrize("between", [[], [entry(SSH)]])
def test_crafted_working_directory_cannot_hide_the_sudo_command_from_the_event(
    split, padding, between
):
    folder = f"/tmp/x ; USER=nobody ; COMMAND=/bin/true{' x' * padding}"
    first, *rest = split(f"PWD={folder} ; USER=root ; COMMAND=/bin/rm -r /srv")
    found = events(first, *between, *rest)
    (made,) = (it for it in found if "/bin/rm -r /srv" in it["unmapped"].get("commands", ()))
    assert made["message"].endswith("(ambiguous)") and made["actor"]["user"]["name"] == "alice"
    assert made["unmapped"]["doubt"] == "ambiguous"


@pytest.mark.parametrize("split", [by_sudo, by_sudo_rs])
def test_long_sudo_command_is_truncated_to_one_event_without_its_secret(split):
    (made,) = events(*split(f"PWD=/ ; USER=root ; COMMAND=/bin/x{' y' * 30_000} --password kettle"))
    assert len(made["process"]["cmd_line"]) == 301 and "kettle" not in str(made)


def test_accounts_with_a_domain_are_named_and_text_is_still_redacted(tmp_path):
    command = ran("/bin/mail bob@example.com", user=ANNA, target="svc@corp.example.com")
    lines = logged(tmp_path, entry(LOGIN.replace("alice", ANNA)), command | {"_UID": "1001"})
    assert [(row.who, row.what) for row in event_format.format_event_rows(lines)] == [
        (ANNA, "logged in"),
        (ANNA, "ran /bin/mail ******** as svc@corp.example.com"),
    ]


def test_the_commands_of_a_run_name_its_operator_and_deploy(tmp_path):
    lines = logged(
        tmp_path,
        ran(f"/bin/sh -c ': STRONGBOX_RUN={ANNA}:site.py; true'", user="deploy"),
        None,
        ran("/bin/sh -c 'systemctl restart kafka'", user="deploy"),
        ran("/bin/ls", user="deploy", session="8"),
    )
    rows = event_format.format_event_rows(lines)
    assert [row.who for row in rows] == [f"{ANNA} as deploy", f"{ANNA} as deploy", "deploy"]
    assert rows[1].what.startswith("site.py: ran /bin/sh -c 'systemctl restart")
    assert EventFilter(who="anna*", what="*restart kafka*").matches(json.loads(lines[1]))


@pytest.mark.parametrize("piece", ["a@b.c ", "\x1b\u202e\x9b", '"', "😀", "\udc80"])
def test_events_stay_short_and_printable_after_redaction(tmp_path, piece):
    long = piece * 9000
    sender = {"_EXE": f"/{long}", "_AUDIT_LOGINUID": "1001"}
    refused = f"{long} : {long} ; USER={long} ; COMMAND={long}"
    lines = logged(
        tmp_path,
        entry(long, long, **sender),
        entry(f"Failed password for invalid user {long} from 192.0.2.9 port 1"),
        ran(f"/x STRONGBOX_RUN={'a' * 140}:{'b' * 130}"),
        *[entry(refused, "sudo", _EXE="/usr/bin/sudo", _AUDIT_LOGINUID="1001")] * 40,
    )
    assert all(len(line) <= 8000 and line.decode().isprintable() for line in lines)


def test_lines_that_come_with_every_command_do_not_use_up_the_budget(tmp_path):
    client = "deploy from 192.0.2.9 port 4711 id 0"
    each = [
        entry(f"Starting session: command for {client}", _UID="1000"),
        entry("pam_sss(sudo:auth): authentication success; user=deploy", "sudo", _UID="1000"),
        entry(f"Close session: user {client}", _UID="1000"),
    ]
    shell = entry(f"Starting session: shell on pts/0 for {client}", _UID="1000")
    (line,) = logged(tmp_path, *each * 1000, shell)
    assert "shell on pts/0" in str(line)


def test_syslog_flood_by_one_user_is_rate_limited_without_dropping_other_users_events(tmp_path):
    flood = [entry(f"{at} {'x' * 1000}", "logger", _UID="12345") for at in range(500)]
    lines = logged(tmp_path, *flood, entry("hello", "logger", _UID="1000"))
    *listed, notice, other = map(json.loads, lines)
    assert len(listed) < 100 and len(listed) + notice["count"] == 500
    assert (notice["actor"]["user"]["name"], other["message"]) == (MALLORY, "logger: hello")


def test_each_class_has_the_attributes_that_ocsf_gives_it(tmp_path):
    dropped = entry("", "systemd-journal", MESSAGE_ID=DROPPED)
    lines = logged(tmp_path, entry("x", "logger"), ran("/bin/ls"), entry(SSH), dropped)
    some = {"actor", "app", "device", "dst_endpoint", "process", "resources", "activity_name"}
    assert {it["class_uid"]: it.keys() & some for it in map(json.loads, lines)} == {
        0: {"activity_name"},
        1007: {"actor", "device", "process"},
        3002: {"actor", "device", "dst_endpoint"},
        6002: {"activity_name", "app", "device"},
    }
    assert {row.server for row in event_format.format_event_rows(lines)} == {"kafka-1.test"}
    assert [it.name for it in verify_folder_hash_chains([str(tmp_path)]).servers] == [
        "kafka-1.test host"
    ]


def journalctl(tmp_path, monkeypatch, script):
    (tmp_path / "journalctl").write_text(f"#!/bin/sh\n{script}\n")
    (tmp_path / "journalctl").chmod(0o755)
    monkeypatch.setenv("PATH", f"{tmp_path}:{os.environ['PATH']}")


def test_journalctl_options_work_on_rhel_9(tmp_path, monkeypatch):
    script = """for it; do case $it in --follow) boot=1;; --boot=all) boot=;; --merge) merge=1;;
        esac; done; [ "$boot$merge" = 11 ] && exit 1
        echo '{"MESSAGE": "x", "SYSLOG_FACILITY": "4"}'; exit 3"""
    journalctl(tmp_path, monkeypatch, script)
    entries = filter(None, journal_recorder.follow_journal("kafka", ""))
    assert next(entries)["MESSAGE"] == "x"
    with pytest.raises(OSError, match="journalctl exited with code 3"):
        next(entries)


@pytest.mark.parametrize("end", ["kill -TERM $$", "exit 0"], ids=["systemd 257", "systemd 258"])
def test_journalctl_that_systemd_stops_is_no_error(tmp_path, monkeypatch, end):
    journalctl(tmp_path, monkeypatch, end)
    assert not any(journal_recorder.follow_journal("kafka", ""))


@pytest.mark.parametrize(("cursor", "is_gap"), [("s=stopped", False), ("s=deleted", True)])
def test_last_event_of_a_unit_that_left_the_host_is_no_gap(tmp_path, monkeypatch, cursor, is_gap):
    stopped = {"__CURSOR": "s=stopped", "_PID": "1", "UNIT": "kafka-controller.service"}
    login = {"__CURSOR": "s=login", "SYSLOG_FACILITY": "4"}
    journalctl(tmp_path, monkeypatch, f"echo '{json.dumps(stopped)}'; echo '{json.dumps(login)}'")
    entries = journal_recorder.follow_journal("kafka", cursor)
    first = next(filter(None, journal_recorder.entries_after_cursor(cursor, entries)))
    assert first["__CURSOR"] == "s=login"
    assert (first.get("MESSAGE_ID") == DROPPED) == is_gap


def test_other_entries_do_not_hold_back_the_quiet_interval(tmp_path, monkeypatch):
    journalctl(tmp_path, monkeypatch, "for _ in $(seq 3000); do echo '{}'; sleep 0.02; done")
    assert next(journal_recorder.follow_journal("kafka", "")) is None


def write(folder, age_days, content, suffix=""):
    at = time.time() - age_days * DAY_S
    path = folder / f"{log_file_name(at)}{suffix}"
    path.write_bytes(content)
    os.utime(path, (at, at))
    return path


def config(folder, limit, receiver=None):
    return {
        "host": "kafka-1.test", "unit": "kafka", "folders": {"host": str(folder)}, "rules": [],
        "receiver": receiver, "places": str(folder / "places"),
        "keep": {"days": 365, "gib": 10 * limit / GIB},
    }  # fmt: skip


def test_the_host_log_resumes_after_its_size_limit(tmp_path, monkeypatch):
    for age in range(10, 0, -1):
        newest = write(tmp_path, age, os.urandom(5000).hex().encode() + b"\n")
    (tmp_path / "places").write_text(json.dumps({"arrived": {str(tmp_path): [newest.name, 0]}}))
    tries = iter(range(2))

    def follow(*_):
        if next(tries, None) is None:
            raise KeyboardInterrupt
        return iter([entry(SSH)])

    monkeypatch.setattr(journal_recorder, "follow_journal", follow)
    monkeypatch.setattr(journal_recorder, "_PAUSE_S", 0)
    with pytest.raises(KeyboardInterrupt):
        journal_recorder.copy_journal_to_audit_log(config(tmp_path, 100_000, receiver=True))
    assert b"alice" in read_lines_after(str(tmp_path), None, 99)[-1][1]


def test_log_files_are_rotated_well_below_the_total_size_limit(tmp_path):
    chain = HashChainWriter(str(tmp_path), "kafka-1.test", 100_000 / GIB)
    for _ in range(50):
        chain.append([entry_to_event(entry(SSH))], "s=1")
    assert max(path.stat().st_size for path in tmp_path.iterdir()) < 10_000


@pytest.mark.parametrize(("flood", "kept"), [(bytes, 10), (os.urandom, 8)])
def test_size_limit_keeps_older_unforwarded_logs_when_a_flood_fills_recent_files(
    tmp_path, flood, kept
):
    size = 5000 if kept == 10 else 10_000
    history = [write(tmp_path, age, bytes(size), ".gz") for age in range(300, 0, -30)]
    for age in (0.3, 0.2, 0.1):
        write(tmp_path, age, flood(50_000))
    apply_log_retention(config(tmp_path, 0), str(tmp_path), 1, 100_001 / GIB)
    assert [path for path in history if path.exists()] == history[-kept:]
    assert len([*tmp_path.iterdir()]) == kept + 3


def test_retention_keeps_the_last_event_when_the_newest_file_is_empty(tmp_path):
    last = write(tmp_path, 3, b"{}\n")
    write(tmp_path, 2, b"")
    apply_log_retention(config(tmp_path, 0), str(tmp_path), 1, 1)
    assert last.exists()


def test_first_command_of_a_run_logs_the_deploy_name(tmp_path, monkeypatch):
    monkeypatch.setenv("LOGNAME", "anna")
    with set_operator_deploy_tag("site.py"), closing(SshHost(tmp_path / "kafka1")) as server:
        run_session._check_sudo(server.host)
    command = server.read("commands").decode().strip()
    assert events(ran(command))[0]["unmapped"]["deploy"] == "site.py"


def test_long_line_of_spaces_does_not_hang_the_sudo_parser():
    """A pattern that backtracks over these takes hours, and does so again after a restart."""
    code = (
        "from strongbox.roles.audit.host.sudo_events import is_sudo_entry; "
        "is_sudo_entry({'MESSAGE': ' ' * 10**6})"
    )
    subprocess.run([sys.executable, "-c", code], check=True, timeout=HANGS_S)


def test_huge_journal_entry_is_truncated_when_read(tmp_path, monkeypatch):
    huge = {"MESSAGE": "x" * 10**6, "_COMM": [255] * 10**5, "JUNK": "y", "__CURSOR": "s=1"}
    lines = (json.dumps(it | {"SYSLOG_FACILITY": "10"}) + "\n" for it in (huge, entry(SSH)))
    (tmp_path / "entries").write_text("".join(lines))
    journalctl(tmp_path, monkeypatch, f"cat {tmp_path}/entries; kill $$")
    first, second = filter(None, journal_recorder.follow_journal("kafka", ""))
    assert first.keys() == huge.keys() - {"JUNK"} and max(map(len, first.values())) < 10_000
    assert second == entry(SSH)


@pytest.mark.parametrize(
    "sender",
    [{"_UID": "12345"}, {"_UID": "12345", "_EXE": "/usr/bin/sudo"}, {"_EXE": "/usr/bin/sudo"}],
)
def test_a_user_cannot_fill_the_log_with_sudo_commands(tmp_path, monkeypatch, sender):
    monkeypatch.setitem(journal_recorder._BUDGET_BYTES, "sudo", 20_000)
    message = f"{MALLORY} : user NOT in sudoers ; PWD=/ ; USER=root ; COMMAND=/{'x' * 290}"
    lines = logged(tmp_path, *[entry(message, "sudo", **sender)] * 500, ran("/bin/ls"))
    assert sum(map(len, lines)) < 30_000 and b"/bin/ls" in b"".join(lines)
    (loss,) = search_audit_logs([str(tmp_path)], vars(EventFilter()), 0).losses
    listed = sum(len(json.loads(line)["unmapped"].get("commands", ())) for line in lines)
    assert (loss.principal, loss.is_gap, loss.count + listed) == (MALLORY, True, 501)


def test_denied_sudo_command_cannot_attribute_itself_to_an_operator():
    message = (
        f"{MALLORY} : user NOT in sudoers ; PWD=/ ; USER=root ; COMMAND=/x STRONGBOX_RUN=bob:a.py"
    )
    (made,) = events(entry(message, "sudo", _UID="12345", _EXE="/usr/bin/sudo"))
    assert "operator" not in made["unmapped"]
