"""Follows a host's systemd journal, and writes its security events to the host's audit log.

These are SSH logins, sudo commands, starts and stops of services, uses of machine keys, and lines
that the journal dropped. Each event holds the journal's cursor, so after a restart or a failed
write the reader resumes behind the last event.
"""

from __future__ import annotations

import json
import math
import os
import re
import select
import signal
import subprocess
import time
from collections.abc import Iterator, Mapping
from contextlib import suppress
from typing import Any

from strongbox.roles.audit.host.event_fields import (
    JOURNAL_ENTRY_GONE,
    JOURNAL_OF_REPLACED_HOST,
    event_principal,
)
from strongbox.roles.audit.host.hash_chain_writer import HOST_PART, HashChainWriter
from strongbox.roles.audit.host.journal_to_events import (
    DROPPED,
    Entry,
    Rules,
    build_events_lost_event,
    compile_redaction_rule,
    entry_field_as_text,
    entry_to_event,
    trim_entry_fields,
)
from strongbox.roles.audit.host.log_files import apply_log_retention
from strongbox.roles.audit.host.sudo_events import Runs, is_sudo_entry, sudo_entries_to_events

#: The facilities auth and authpriv, see syslog(3).
_SECURITY = ("4", "10")
_KEYS = "strongbox-key"  # the key service's SyslogIdentifier
_QUIET_S, _TOGETHER_S, _RETENTION_INTERVAL_S, _PAUSE_S = 2, 60, 300, 5
_MOST_HELD = 2000
# Hourly budgets for each user except root. The sudo budget holds more than 10,000 commands.
_BUDGET_BYTES, _BUDGET_MS = {"messages": 100_000, "sudo": 5_000_000}, 3_600_000


def follow_journal(unit: str, cursor: str, *further_units: str) -> Iterator[Entry | None]:
    """Yield the journal's audit-relevant entries as they arrive, and None after each quiet
    interval.

    The entry at *cursor* is yielded in any case: it may be of a unit that has left this host since.

    :raises OSError: when journalctl fails.
    """
    units = [f"{name}.service" for name in (unit, *further_units, "host-audit")]
    # journalctl buffers its output to a pipe. Without --merge it follows nothing where a sandbox
    # hides a container's boot ID. On RHEL 9, --follow implies --boot, which --merge excludes,
    # unless --boot=all comes after it. With matches, it can skip an entry that journald has written
    # but not yet indexed, so entries are selected here.
    command = [
        "stdbuf", "-oL", "journalctl", "--follow", "--boot=all", "--merge", "--no-tail",
        "--output=json", "--all", "--quiet", f"--cursor={cursor}" if cursor else "--since=now",
    ]  # fmt: skip
    with subprocess.Popen(command, stdout=subprocess.PIPE) as process:
        assert process.stdout
        buffer, quiet_at = bytearray(), time.monotonic() + _QUIET_S
        awaits_cursor = bool(cursor)
        try:
            while True:
                left = quiet_at - time.monotonic()
                if left <= 0 or not select.select([process.stdout], [], [], left)[0]:
                    yield None
                    quiet_at = time.monotonic() + _QUIET_S
                    continue
                chunk = os.read(process.stdout.fileno(), 1 << 16)
                if not chunk:
                    break
                buffer += chunk
                if b"\n" in chunk:
                    *lines, buffer = buffer.split(b"\n")
                    for entry in map(json.loads, lines):
                        is_at_cursor = awaits_cursor and _is_at_cursor(entry, cursor)
                        if is_at_cursor:
                            awaits_cursor = False
                        if is_at_cursor or _is_audited(entry, units):
                            yield trim_entry_fields(entry)
                            quiet_at = time.monotonic() + _QUIET_S
            # When systemd stops the unit, SIGTERM kills journalctl; since 258, it exits with 0.
            if process.wait() not in (0, -signal.SIGTERM):
                raise OSError(
                    f"journalctl exited with code {process.returncode}: check the journal with "
                    "journalctl --verify"
                )
        finally:
            process.terminate()


def _is_audited(entry: Entry, units: list[str]) -> bool:
    return (
        entry_field_as_text(entry, "SYSLOG_FACILITY") in _SECURITY
        or entry.get("SYSLOG_IDENTIFIER") == _KEYS
        or entry.get("MESSAGE_ID") == DROPPED
        or (entry.get("_PID") == "1" and entry.get("UNIT") in units)
    )


def strip_cursor_sequence_numbers(cursor: str) -> str:
    """Return a cursor without the numbers that change when journald moves the entry to disk."""
    return re.sub("^s=[^;]*;i=[^;]*;", "", cursor)


def _is_at_cursor(entry: Entry, cursor: str) -> bool:
    own = entry_field_as_text(entry, "__CURSOR")
    return strip_cursor_sequence_numbers(own) == strip_cursor_sequence_numbers(cursor)


def _is_earlier_in_boot(entry: Entry, cursor: str) -> bool:
    """Return whether an entry precedes a cursor of the same boot, by the monotonic clock."""
    pattern = r"\bb=(\w+);m=([0-9a-f]+)"
    own = re.search(pattern, entry_field_as_text(entry, "__CURSOR"))
    other = re.search(pattern, cursor)
    return bool(own and other and own[1] == other[1] and int(own[2], 16) < int(other[2], 16))


def entries_after_cursor(
    cursor: str, entries: Iterator[Entry | None], is_from_other_host: bool = False
) -> Iterator[Entry | None]:
    """Yield the entries after *cursor*, with a notice first if the journal does not have it."""
    # After the clock was set back, journalctl can begin with entries that were read before.
    unread = (it for it in entries if it and not _is_earlier_in_boot(it, cursor))
    first = next(unread, None) if cursor else None
    if first and not _is_at_cursor(first, cursor):
        yield {
            **{key: value for key, value in first.items() if key.startswith("__")},
            "_UID": "0",
            "_COMM": "systemd-journal",
            "MESSAGE_ID": DROPPED,
            "MESSAGE": JOURNAL_OF_REPLACED_HOST if is_from_other_host else JOURNAL_ENTRY_GONE,
        }
        yield first
    yield from entries


class UserLogBudgets:
    """Limits the bytes that each user except root may log per hour, and counts the
    dropped events.
    """

    def __init__(self) -> None:
        self.hour = 0
        self.spent: dict[tuple[str, str], int] = {}
        self.notices: dict[tuple[str, str], dict[str, Any]] = {}

    def charge_event_if_within_budget(self, made: dict[str, Any]) -> bool:
        """Count an audit event against its user's hourly quota of logged bytes.

        If the quota is exceeded, count the event as lost and return False.
        """
        user, uid, hour = event_principal(made), made["unmapped"]["uid"], made["time"] // _BUDGET_MS
        budget = "sudo" if "commands" in made["unmapped"] else "messages"
        # sudo may have become root by the time that it logs its caller's command.
        if user == "root" if budget == "sudo" else uid <= 0:
            return True
        if hour != self.hour:
            self.hour, self.spent = hour, {}
        key = (user, budget)
        self.spent[key] = self.spent.get(key, 0) + len(json.dumps(made))
        if self.spent[key] <= _BUDGET_BYTES[budget]:
            return True
        if key not in self.notices:
            notice = build_events_lost_event({}, 0, f"over the user's hourly budget for {budget}")
            notice["unmapped"].update(uid=uid, loss="budget", budget=budget)
            start = made.get("start_time", made["time"])
            self.notices[key] = {**notice, "actor": {"user": {"name": user}}, "start_time": start}
        notice = self.notices[key]
        notice["count"] += made.get("count", 1)
        notice.update(time=made["time"], end_time=made["time"])
        return False

    def pop_dropped_event_notices(self) -> list[dict[str, Any]]:
        taken, self.notices = [*self.notices.values()], {}
        return taken


def batch_journal_events(
    entries: Iterator[Entry | None], rules: Rules = ()
) -> Iterator[tuple[list[dict[str, Any]], str]]:
    """Convert journal entries to batches of events, each with the cursor up to which it is
    complete.

    sudo commands are held back so that those of one session can be grouped. A batch may be empty.
    """
    sudo_entries: list[Entry] = []
    runs: Runs = {}
    budgets, cursor, since = UserLogBudgets(), "", time.monotonic()
    for entry in entries:
        events = []
        if entry:
            cursor = entry_field_as_text(entry, "__CURSOR")
            if is_sudo_entry(entry):
                sudo_entries.append(entry)
            elif (
                converted := entry_to_event(entry, rules)
            ) and budgets.charge_event_if_within_budget(converted):
                events.append(converted)
        is_due = time.monotonic() - since >= _TOGETHER_S or len(sudo_entries) >= _MOST_HELD
        if events or is_due or (sudo_entries and not entry):
            command_events = [
                *filter(
                    budgets.charge_event_if_within_budget,
                    sudo_entries_to_events(sudo_entries, rules, runs),
                )
            ]
            yield [*command_events, *budgets.pop_dropped_event_notices(), *events], cursor
            sudo_entries, since = [], time.monotonic()


def copy_journal_to_audit_log(config: Mapping[str, Any]) -> None:
    """Append the journal's events to the host's audit log, for ever.

    While the log cannot be written, the entries wait in the journal.
    """
    folder, gib = config["folders"]["host"], config["keep"]["gib"] / 10
    rules = [compile_redaction_rule(rule) for rule in config["rules"]]
    chain, last_retention, reason = None, -math.inf, ""
    while True:
        try:
            chain = chain or HashChainWriter(folder, config["host"], gib)
            entries = entries_after_cursor(
                chain.cursor,
                follow_journal(config["unit"], chain.cursor, *config.get("further_units", ())),
                chain.cursor_host != chain.host,
            )
            for records, cursor in batch_journal_events(entries, rules):
                if records:
                    chain.append(records, cursor)
                    reason = ""
                if time.monotonic() - last_retention > _RETENTION_INTERVAL_S:
                    last_retention = time.monotonic()
                    apply_log_retention(config, folder, HOST_PART, gib)
        except Exception as error:  # nothing else would notice that this thread has ended
            if repr(error) != reason:
                reason = repr(error)
                print(f"<3>cannot log host events: {reason}; retrying", flush=True)
            with suppress(OSError, ValueError):
                apply_log_retention(config, folder, HOST_PART, gib)
        time.sleep(_PAUSE_S)
