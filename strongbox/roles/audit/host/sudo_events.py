"""Turns the journal lines of sudo and sudo-rs into audit events, grouped by session."""

from __future__ import annotations

import json
import re
from collections.abc import Iterator, Sequence
from typing import Any, NamedTuple

from strongbox.roles.audit.host.journal_to_events import (
    LONGEST_TEXT,
    Entry,
    Rules,
    build_base_ocsf_event,
    entry_field_as_int,
    entry_field_as_text,
    redact_escape_and_truncate,
    sender_program,
    sender_uid,
    user_name_for_uid,
)

# Only root can put a program there. Ubuntu's sudo-rs is in /usr/lib/cargo/bin.
_SUDO_EXE = re.compile(r"/(?:usr|bin)/(?:[\w.-]+/)*sudo(?:\.ws|-rs)?(?: \(deleted\))?")
# The name begins with no space, or matching a line of spaces would take quadratic time.
_SUDO_LINE = re.compile(r"\s*([^:\s][^:]*?) : (.*)", re.DOTALL)
# How sudo and sudo-rs mark the parts of a long line.
_CONTINUED, _RS_START, _RS_END = "(command continued)", "[...] ", " [...]"
_COMMAND = re.compile(r"(?:^|;)\s*COMMAND=")
_TARGET = re.compile(r"(?:^|; )USER=([^;]*)")
# The redaction rules expect "=" or ":" before a value; an option has a space.
_SECRET_OPTION = re.compile(
    r"(?i)((?<=\s)-{1,2}(?:[\w.]+-)*"
    r"(?:passw(?:or)?d|passphrase|secret|token|hmac|(?:api|access|private)-?key)\s+)"
    r"(?!-)(?:(?!\s-).)+"
)
_RUN = re.compile(r"\bSTRONGBOX_RUN=([^\s:;'\"]+):([\w.-]+)")
_LONGEST_COMMAND, _MOST_RUNS = 300, 1000

#: The operator and deploy of a strongbox run, by the login session that it uses.
Runs = dict[tuple[str, str, str], tuple[str, str]]


class _CommandGroup(NamedTuple):
    """The attributes that the sudo commands of one audit event share.

    :param uncertainty: ``unverified`` or ``ambiguous`` if the journal line could be forged;
        otherwise empty.
    """

    caller: str
    uid: int
    session: str
    target: str
    refusal: str
    uncertainty: str
    run: tuple[str, str] | None


def is_sudo_entry(entry: Entry) -> bool:
    """Whether an entry is sudo's line about a command, or a part of one."""
    message = entry_field_as_text(entry, "MESSAGE")
    parsed = _SUDO_LINE.fullmatch(message)
    if not parsed and not message.startswith(_RS_START):
        return False
    if executable := entry_field_as_text(entry, "_EXE"):
        return bool(_SUDO_EXE.fullmatch(executable))
    # The process had exited when journald inspected it. Accept a user's line only if it names that
    # user.
    is_own = message.startswith(_RS_START) or bool(
        parsed and parsed[1] == _sudo_caller(entry, parsed[1])
    )
    return sender_program(entry) == "sudo" and is_own


def _sudo_caller(entry: Entry, named: str) -> str:
    """Return the user who called sudo: by the kernel's user ID, or *named* if root wrote
    the line.
    """
    return named if named and sender_uid(entry) == 0 else user_name_for_uid(sender_uid(entry))


def sudo_entries_to_events(
    entries: Sequence[Entry], rules: Rules, runs: Runs
) -> list[dict[str, Any]]:
    """Return one audit event for the sudo commands of each login session, or several if they are
    too large for one.

    :param runs: the strongbox deploy that each login session is running. Updated when a command
        identifies one.
    """
    groups: dict[_CommandGroup, list[tuple[Entry, str]]] = {}
    for entry, named, line in _join_split_lines(entries):
        head, *commands = _COMMAND.split(line)
        caller = redact_escape_and_truncate(_sudo_caller(entry, named))
        session = entry_field_as_text(entry, "_AUDIT_SESSION") or entry_field_as_text(
            entry, "_SYSTEMD_SESSION"
        )
        login = (entry_field_as_text(entry, "_BOOT_ID"), session, caller)
        reasons = (part.strip() for part in re.split(r"\b[A-Z]+=", head)[0].split(";"))
        target, refusal = "".join(_TARGET.findall(head)[-1:]), "; ".join(filter(None, reasons))
        run = runs.get(login)
        if commands and not refusal and (found := _RUN.search(commands[0][:_LONGEST_COMMAND])):
            run = (redact_escape_and_truncate(found[1]), redact_escape_and_truncate(found[2]))
            if session:
                runs[login] = run
        uncertainty = "" if entry_field_as_text(entry, "_EXE") else "unverified"
        # sudo does not escape the working directory or arguments, which can imitate its fields.
        # Every candidate is kept, so the real command is among them.
        if len(commands) > 1 or not named:
            target, refusal, uncertainty = "", refusal if named else "", "ambiguous"
        group = _CommandGroup(
            caller=caller,
            uid=sender_uid(entry),
            session=session,
            target=redact_escape_and_truncate(target.strip()),
            refusal=redact_escape_and_truncate(refusal, rules=rules),
            uncertainty=uncertainty,
            run=run,
        )
        groups.setdefault(group, []).extend(
            (entry, redact_escape_and_truncate(command, _LONGEST_COMMAND, [_SECRET_OPTION, *rules]))
            for command in commands or [""]
        )
    for old in [*runs][:-_MOST_RUNS]:
        del runs[old]
    return [
        _build_sudo_event(group, batch)
        for group, group_commands in groups.items()
        for batch in _split_commands_by_size(group_commands)
    ]


def _join_split_lines(entries: Sequence[Entry]) -> Iterator[tuple[Entry, str, str]]:
    """Reassemble the lines that sudo split. Yield each line's first entry, named user and remaining
    text.

    A continuation without a first part names no user, and is dropped unless it can hold the
    command.
    """
    joined: list[tuple[Entry, str, list[str]]] = []
    by_process: dict[tuple[str, int], list[str]] = {}
    for entry in entries:
        message = entry_field_as_text(entry, "MESSAGE").removesuffix(_RS_END)
        line = None if message.startswith(_RS_START) else _SUDO_LINE.fullmatch(message)
        process = (entry_field_as_text(entry, "_PID"), sender_uid(entry))
        if line and not line[2].startswith(_CONTINUED):
            by_process[process] = [line[2]]
            joined.append((entry, line[1], by_process[process]))
            continue
        if process not in by_process:
            by_process[process] = []
            joined.append((entry, "", by_process[process]))
        by_process[process].append(
            line[2][len(_CONTINUED) :] if line else message[len(_RS_START) :]
        )
    for entry, named, parts in joined:
        if named or _COMMAND.search("".join(parts)):
            yield entry, named, "".join(parts)


def _split_commands_by_size(ran: list[tuple[Entry, str]]) -> Iterator[list[tuple[Entry, str]]]:
    batch: list[tuple[Entry, str]] = []
    size = 0
    for item in ran:
        item_size = len(json.dumps(item[1], ensure_ascii=False).encode()) + 1
        # The first command is repeated in other attributes.
        if batch and size + item_size > LONGEST_TEXT - 3 * _LONGEST_COMMAND:
            yield batch
            batch, size = [], 0
        batch.append(item)
        size += item_size
    yield batch


def _build_sudo_event(group: _CommandGroup, ran: list[tuple[Entry, str]]) -> dict[str, Any]:
    """Return an OCSF Process Activity event for the first command, with all commands in
    ``unmapped``.
    """
    first, sudo_event = (
        build_base_ocsf_event(ran[at][0], 1007, 1, 2 if group.refusal else 1) for at in (0, -1)
    )
    more = f" and {len(ran) - 1} more" if len(ran) > 1 else ""
    summary = f"ran {ran[0][1][:100]}{more}"
    process = {
        "name": "sudo",
        "pid": entry_field_as_int(ran[0][0], "_PID", 0),
        "cmd_line": ran[0][1],
    }
    sudo_event["unmapped"]["commands"] = [command for _, command in ran]
    if group.run:
        sudo_event["unmapped"].update(operator=group.run[0], deploy=group.run[1])
        summary = f"{group.run[1]}: {summary}"
    if group.target:
        process["user"] = {"name": group.target}
        summary += f" as {group.target}"
    if group.uncertainty:
        sudo_event["unmapped"]["doubt"] = group.uncertainty
        summary += f" ({group.uncertainty})"
    sudo_event["actor"] = {"user": {"name": group.caller}, "session": {"uid": group.session}}
    sudo_event["process"] = process
    sudo_event["message"] = f"{group.refusal}: {summary}" if group.refusal else summary
    if len(ran) > 1:
        sudo_event.update(count=len(ran), start_time=first["time"], end_time=sudo_event["time"])
    return sudo_event
