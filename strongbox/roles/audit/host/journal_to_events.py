"""Turns entries of the systemd journal into audit events.

Any local user can write any text to the journal, under any program name. Only the sender's user ID
is set by the kernel, so only root's lines can become a login or an event of systemd.
"""

from __future__ import annotations

import ipaddress
import json
import pwd
import re
from collections.abc import Mapping, Sequence
from typing import Any

from strongbox.roles.audit.host.event_fields import JOURNAL_GAP
from strongbox.system.possessive_regex import compile_possessive_pattern

Entry = Mapping[str, Any]
Rules = Sequence[re.Pattern[str]]

# sd-messages.h
DROPPED = "a596d6fe7bfa4994828e72309e95d61e"
STARTED = "39f53479d3a045ac8e11786248231fbf"
_ENDED = {
    "9d1aaa27d60140bd96365438aad20286": 1,
    "be02cf6855d2428ba40df7e9d022f03d": 2,  # could not start
    "d9b373ed55a64feb8242e02dbe79a49c": 2,
}
_LOGIN = re.compile(r"Accepted (\S+) for (.+?) from (\S+) port \d+")
# The client chooses the user name, so the last address in the line is the real one.
_FAILED = re.compile(
    r"(?:Failed \S+ for|(?:Connection (?:closed|reset) by|Disconnected from)"
    r"(?= (?:authenticating|invalid) user)) (?:(?:authenticating|invalid) user )?(.*)"
    r" (\S+) port \d+"
)
# Lines that repeat what another line says. The last three would come with every command of a run,
# and use up its user's budget: from sshd with LogLevel VERBOSE, and from sudo with SSSD.
_REPEATED = re.compile(
    r"pam_\w+\([\w:-]+:session\)|Invalid user |Received disconnect|Disconnected from user |"
    r"Connection closed by [\d.:a-f]+ port|"
    r"Starting session: command for |Close session: user |"
    r"pam_\w+\(sudo[\w-]*:auth\): authentication success"
)
_POSSESSIVE = re.compile(r"(?<!\\)([*+?}])\+")
#: Bytes of JSON: for the free text of one event, and for one name.
LONGEST_TEXT, LONGEST_NAME = 5000, 256
_NO_LOGIN = (1 << 32) - 1
# The fields that are read, beside those that journald sets, whose names begin with "_".
_READ = ("MESSAGE", "MESSAGE_ID", "N_DROPPED", "PRIORITY", "SYSLOG_IDENTIFIER", "UNIT")
_LONGEST_FIELD = 8192


def entry_field_as_text(entry: Entry, name: str) -> str:
    """Return a journal entry's field as text. journalctl prints one that is not UTF-8 as a list of
    numbers.
    """
    value = entry.get(name) or ""
    if isinstance(value, list):
        return bytes(value).decode(errors="replace") if isinstance(value[0], int) else str(value[0])
    return str(value)


def trim_entry_fields(entry: Entry) -> Entry:
    """Drop a journal entry's unused fields and truncate the rest: any user can log many
    megabytes.
    """
    names = (name for name in entry if name.startswith("_") or name in _READ)
    return {name: entry_field_as_text(entry, name)[:_LONGEST_FIELD] for name in names}


def entry_field_as_int(entry: Entry, name: str, otherwise: int) -> int:
    found = entry_field_as_text(entry, name)
    return int(found) if re.fullmatch("[0-9]{1,18}", found) else otherwise


def compile_redaction_rule(rule: str) -> re.Pattern[str]:
    """Compile a redaction rule, without its possessive quantifiers on Python before 3.11.

    Without them a rule masks the same or more.
    """
    try:
        return compile_possessive_pattern(rule)
    except re.error:
        return re.compile(_POSSESSIVE.sub(r"\1", rule), re.ASCII)


def redact_journal_text(said: str, rules: Rules) -> str:
    """Mask the text that each redaction rule matches, except the rule's first group."""
    text = said
    for rule in rules:
        text = rule.sub(_mask_match, text)
    return text


def _mask_match(match: re.Match[str]) -> str:
    kept_prefix = match[1] if match.re.groups else None
    return f"{kept_prefix or ''}********"


def redact_escape_and_truncate(said: str, most: int = LONGEST_NAME, rules: Rules = ()) -> str:
    """Redact a text, escape unprintable characters, and only then truncate it to *most* bytes of
    JSON.
    """
    redacted = redact_journal_text(said[: most + 1000], rules)
    escaped = "".join(
        char if char.isprintable() else char.encode("unicode_escape").decode() for char in redacted
    )
    cut = escaped[:most]
    while (excess := len(json.dumps(cut, ensure_ascii=False).encode()) - 2 - most) > 0:
        cut = cut[: -max(1, excess // 4)]
    return escaped if cut == escaped else f"{cut}…"


def sender_uid(entry: Entry) -> int:
    """Return the sender's real user ID; -1 for a line from the kernel."""
    return entry_field_as_int(entry, "_UID", -1)


def user_name_for_uid(uid: int) -> str:
    try:
        return pwd.getpwuid(uid).pw_name
    except (KeyError, OverflowError):
        return str(uid) if uid >= 0 else "unknown"


def sender_program(entry: Entry) -> str:
    """Return the name of the sender's executable.

    If the process exited before journald inspected it, return the name that it gave itself.
    """
    executable = entry_field_as_text(entry, "_EXE").removesuffix(" (deleted)").rpartition("/")[2]
    return (
        executable
        or entry_field_as_text(entry, "_COMM")
        or entry_field_as_text(entry, "SYSLOG_IDENTIFIER")
    )


def sender_attributes(entry: Entry) -> dict[str, Any]:
    """Return the user ID, executable and login user of the process that wrote a journal entry.

    They come from the kernel, and go into the OCSF event's ``unmapped`` attribute.
    """
    sender: dict[str, Any] = {"uid": sender_uid(entry)}
    if executable := entry_field_as_text(entry, "_EXE"):
        sender["exe"] = redact_escape_and_truncate(executable)
    login = entry_field_as_int(entry, "_AUDIT_LOGINUID", _NO_LOGIN)
    if login != _NO_LOGIN:
        sender["login_uid"] = login
    if login not in (_NO_LOGIN, sender_uid(entry)):
        sender["login_user"] = redact_escape_and_truncate(user_name_for_uid(login))
    return sender


def build_base_ocsf_event(entry: Entry, kind: int, activity: int, status: int) -> dict[str, Any]:
    """Return the OCSF attributes that every audit event has.

    :param kind: the OCSF event class (``class_uid``).
    """
    return {
        "time": entry_field_as_int(entry, "__REALTIME_TIMESTAMP", 0) // 1000,
        "category_uid": kind // 1000,
        "class_uid": kind,
        "activity_id": activity,
        "type_uid": kind * 100 + activity,
        "severity_id": 1,
        "status_id": status,
        "unmapped": sender_attributes(entry),
    }


def build_events_lost_event(entry: Entry, count: int, message: str) -> dict[str, Any]:
    """Return an audit event that reports *count* lost events."""
    return {
        **build_base_ocsf_event(entry, 6002, 99, 2),
        "activity_name": "Events Lost",
        "app": {"name": "host-audit", "vendor_name": "kafka-strongbox"},
        "count": count,
        "message": message,
    }


def entry_to_event(entry: Entry, rules: Rules = ()) -> dict[str, Any] | None:
    """Convert a journal entry, other than a sudo command, to an audit event; None if it is
    redundant.
    """
    entry_message = entry_field_as_text(entry, "MESSAGE")
    is_root = sender_uid(entry) == 0
    if is_root and (found := _parse_systemd_event(entry, rules) or _ssh_login_event(entry, rules)):
        return found
    if entry_field_as_text(entry, "_PID") == "1" or _REPEATED.match(entry_message):
        return None
    log_event = build_base_ocsf_event(
        entry, 0, 99, 2 if entry_field_as_int(entry, "PRIORITY", 6) <= 4 else 1
    )
    # OCSF's base event has no actor.
    log_event["unmapped"]["actor"] = {
        "user": {"name": redact_escape_and_truncate(user_name_for_uid(sender_uid(entry)))},
        "process": {"name": redact_escape_and_truncate(sender_program(entry))},
    }
    program = entry_field_as_text(entry, "SYSLOG_IDENTIFIER") or sender_program(entry)
    message = redact_escape_and_truncate(f"{program}: {entry_message}", LONGEST_TEXT, rules)
    return {**log_event, "activity_name": "Log Message", "message": message}


def _parse_systemd_event(entry: Entry, rules: Rules) -> dict[str, Any] | None:
    """Return the event for a unit's start or stop, or for lines that journald dropped; otherwise
    None.
    """
    message_id = entry_field_as_text(entry, "MESSAGE_ID")
    if message_id not in (DROPPED, STARTED, *_ENDED):
        return None
    message = redact_escape_and_truncate(entry_field_as_text(entry, "MESSAGE"), LONGEST_TEXT, rules)
    if message_id == DROPPED and sender_program(entry).startswith("systemd-journal"):
        count = entry_field_as_int(entry, "N_DROPPED", 1)
        amount = f"{count} lines" if "N_DROPPED" in entry else "Lines"
        return build_events_lost_event(entry, count, f"{amount} {JOURNAL_GAP}: {message}")
    if message_id == DROPPED or entry_field_as_text(entry, "_PID") != "1":
        return None
    activity, status = (3, 1) if message_id == STARTED else (4, _ENDED[message_id])
    unit = {
        "name": redact_escape_and_truncate(entry_field_as_text(entry, "UNIT")),
        "vendor_name": "systemd",
    }
    return {**build_base_ocsf_event(entry, 6002, activity, status), "app": unit, "message": message}


def _ssh_login_event(entry: Entry, rules: Rules) -> dict[str, Any] | None:
    message = entry_field_as_text(entry, "MESSAGE")
    if not sender_program(entry).startswith("sshd"):
        return None
    if found := _LOGIN.match(message):
        status, user_name, address = 1, found[2], found[3]
        detail = {"auth_protocol": redact_escape_and_truncate(found[1])}
    elif found := _FAILED.match(message):
        status, user_name, address = 2, found[1].removesuffix(" from"), found[2]
        detail = {"status_detail": redact_escape_and_truncate(message, LONGEST_TEXT, rules)}
    else:
        return None
    try:
        source = {"ip": str(ipaddress.ip_address(address.partition("%")[0]))}
    except ValueError:
        source = {"name": redact_escape_and_truncate(address)}
    user = {"name": redact_escape_and_truncate(user_name)}
    return {
        **build_base_ocsf_event(entry, 3002, 1, status),
        "user": user,
        "actor": {"user": user},
        "src_endpoint": source,
        **detail,
    }
