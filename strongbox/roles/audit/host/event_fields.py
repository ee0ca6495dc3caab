"""Parses an audit event and reads its fields.

`roles/audit/event_format.py` describes the format.
"""

from __future__ import annotations

import json
from dataclasses import dataclass
from typing import Any, NamedTuple

# Earlier releases do not mark changes, so Kafka's request names are matched too.
CHANGE_REQUESTS = (
    "Create", "Delete", "Alter", "IncrementalAlter", "Update", "Elect", "Unregister",
    "AddRaftVoter", "RemoveRaftVoter",
)  # fmt: skip
_REQUIRED_NUMBERS = ("class_uid", "activity_id", "status_id", "time")
_OPTIONAL_NUMBERS = ("count", "start_time", "end_time")
_OBJECTS = ("actor", "user", "api", "app", "device", "src_endpoint", "dst_endpoint")
_YEAR_9999_MS = 253_370_764_800_000

#: Ends the message of the loss that a host reports when it continues another host's log.
JOURNAL_OF_REPLACED_HOST = "those after the last event stayed on the host that this one replaces"
#: Ends that message if the host's own journal lacks the entry of the log's last event.
JOURNAL_ENTRY_GONE = (
    "the log was restored to a new root disk, or journald deleted lines before they were read"
)
JOURNAL_GAP = "of the journal are missing"

Fields = dict[str, Any]


class AuditEvent(NamedTuple):
    """One audit event, as text and as parsed fields.

    :param text: the line that the next event's hash covers.
    :param is_original: False if a receiver parsed the line, so that *text* is a reconstruction.
    """

    text: bytes
    fields: Fields
    is_original: bool = True


@dataclass(frozen=True)
class EventLoss:
    """A number of events that an audit log did not record between two times, in milliseconds since
    1970.

    :param principal: set if the events were dropped because this principal exceeded its quota of
        audit events.
    :param is_gap: whether the loss makes the audit log incomplete. False only for events over such
        a quota that were neither changes nor sudo commands.
    :param causes: if losses with different causes were added up, each one's last reason and its
        part of *count*.
    """

    log: str
    count: int
    start: int
    end: int
    reason: str
    principal: str = ""
    is_gap: bool = True
    causes: tuple[tuple[str, int], ...] = ()

    @property
    def is_count_unknown(self) -> bool:
        """Whether *count* only says how often lines of the journal were found missing."""
        return self.reason.startswith(f"Lines {JOURNAL_GAP}")

    @property
    def is_on_old_host(self) -> bool:
        """Whether the missing lines stayed in the journal of a replaced host."""
        return self.reason.endswith(JOURNAL_OF_REPLACED_HOST)


def parse_event(line: bytes) -> AuditEvent | None:
    """Return the event that a line of a log file holds, if any."""
    try:
        fields = json.loads(line)
    except (ValueError, RecursionError):
        return None
    return AuditEvent(line.strip(), fields) if is_event(fields) else None


def is_event(value: Any) -> bool:
    """Whether a JSON value has an event's fields, with the types that readers rely on."""
    try:
        numbers = [value[key] for key in _REQUIRED_NUMBERS]
        numbers += [value.get(key, 0) for key in _OPTIONAL_NUMBERS]
        numbers.append(value["metadata"]["sequence"])
        bytes.fromhex(value["unmapped"]["previous"])
        objects = [*(value.get(key, {}) for key in _OBJECTS), *value.get("resources", [])]
        objects += [
            _get_nested_ocsf_object(value, "actor").get("user", {}),
            _get_nested_ocsf_object(value, "device"),
        ]
        return (
            all(isinstance(item, int) and 0 <= item < _YEAR_9999_MS for item in numbers)
            and all(isinstance(item, dict) for item in objects)
            and isinstance(value["unmapped"].get("commands", []), list)
        )
    except (AttributeError, KeyError, TypeError, ValueError):
        return False


def _get_nested_ocsf_object(fields: Fields, name: str) -> Any:
    """Return an event's nested object *name*, which is under ``unmapped`` if its OCSF class lacks
    it.
    """
    return fields.get(name) or fields.get("unmapped", {}).get(name) or {}


def event_hostname(fields: Fields) -> str:
    endpoint = fields.get("dst_endpoint") or _get_nested_ocsf_object(fields, "device")
    return str(endpoint.get("hostname", ""))


def event_log_name(fields: Fields) -> str:
    """Return the name of the event's hash chain: the host, and its service or ``host``."""
    unit = (
        fields["metadata"].get("log_name")
        or fields.get("dst_endpoint", {}).get("svc_name")
        or fields.get("app", {}).get("name", "")
    )
    return f"{event_hostname(fields)} {unit}".strip()


def event_principal(fields: Fields) -> str:
    user = _get_nested_ocsf_object(fields, "actor").get("user") or fields.get("user") or {}
    return str(user.get("name", ""))


def event_operator(fields: Fields) -> str:
    """Return the name of the person who acted through a shared Kafka principal or Unix account, if
    the audit event records it.
    """
    unmapped = fields.get("unmapped", {})
    if named := unmapped.get("operator") or unmapped.get("login_user"):
        return str(named)
    # Only the cluster's own tools are believed: applications choose their client IDs.
    client = str(fields.get("src_endpoint", {}).get("name", ""))
    is_known = client.startswith("cli-") and event_principal(fields).endswith("@cluster")
    return client[4:] if is_known else ""


def event_actor_names(fields: Fields) -> list[str]:
    """Return the operator, login user and principal of an event, which ``--who`` is matched
    against.
    """
    login = str(fields.get("unmapped", {}).get("login_user", ""))
    return [name for name in (event_operator(fields), login, event_principal(fields)) if name]


def event_resources_and_operations(fields: Fields) -> list[str]:
    """Return the resources, commands and operation of an event, which ``--what`` is matched
    against.
    """
    named = [str(item.get("name", "")) for item in fields.get("resources", [])]
    commands = map(str, fields.get("unmapped", {}).get("commands", []))
    return [*named, *commands, _api_operation(fields)]


def is_change_event(fields: Fields) -> bool:
    return bool(fields.get("unmapped", {}).get("change")) or _api_operation(fields).startswith(
        CHANGE_REQUESTS
    )


def _api_operation(fields: Fields) -> str:
    return str(fields.get("api", {}).get("operation", ""))


def parse_reported_event_loss(fields: Fields, previous_time: int) -> EventLoss | None:
    """Return the loss of events that an audit event reports, if any.

    :param previous_time: the time of the preceding event, used if the loss has no start time.
    """
    if (fields["class_uid"], fields["activity_id"]) != (6002, 99) or not fields.get("count"):
        return None
    unmapped = fields["unmapped"]
    end: int = fields.get("end_time") or fields["time"]
    is_budget = unmapped.get("loss") == "budget"
    return EventLoss(
        event_log_name(fields),
        fields["count"],
        fields.get("start_time", min(previous_time, end)),
        end,
        str(fields.get("message", "")),
        event_principal(fields) if is_budget else "",
        is_gap=not is_budget or unmapped.get("budget") in ("change", "sudo"),
    )
