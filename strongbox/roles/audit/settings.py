"""The ``audit_*`` settings: which events are logged, their retention, and the SIEM."""

from __future__ import annotations

import re
from typing import Annotated, ClassVar

from pydantic import AfterValidator, BeforeValidator, Field

from strongbox.engine.recommendations import (
    Recommended,
    judge_command,
    judge_days,
    judge_remote_server,
)
from strongbox.engine.settings import HOSTNAME, Names, RoleSettings, _suggest_hostname
from strongbox.operator_io.secret_source import parse_command_setting

_RECEIVER = re.compile(r"(relp|syslog)://([^:/@]+):([0-9]{1,5})")


def _validate_siem_url(value: str) -> str:
    value = value.lower()  # schemes and host names are case-insensitive
    found = _RECEIVER.fullmatch(value)
    if found and not HOSTNAME.fullmatch(found[2]) and (fix := _suggest_hostname(found[2])):
        raise ValueError(f"{found[2]!r} is not a host name: {fix}")
    if value and not (found and HOSTNAME.fullmatch(found[2]) and 1 <= int(found[3]) <= 65535):
        raise ValueError(
            "must be relp://HOST:PORT, or syslog://HOST:PORT for a SIEM without RELP; both use TLS"
        )
    return value


def _validate_siem_search_command(words: tuple[str, ...]) -> tuple[str, ...]:
    if words and not any("{id}" in word for word in words[1:]):
        raise ValueError("must have {id} among its arguments, as a placeholder for the event's ID")
    return words


def _parse_optional_command(value: object) -> object:
    """Split a command into arguments. An empty value is allowed, and means no command."""
    return () if value in ("", (), []) else parse_command_setting(value)


_SIEM = Recommended(
    rank=34,
    title="Send the audit log to a SIEM",
    why="Otherwise, root on a host can rewrite its recent audit events, and delete old ones.",
    value="relp://siem.example.com:2514",
    page="audit",
    judge=judge_remote_server,
    note="Name your receiver, and a private CA of its certificate in audit_siem_ca_file.",
    then=["strongbox run site"],
)
_SIEM_SEARCH = Recommended(
    rank=78,
    title="Let verification search the SIEM",
    why="Otherwise, verification cannot show that the events have reached your SIEM.",
    value=["/usr/local/bin/find-event", "{id}"],
    page="audit",
    judge=judge_command,
    applies=lambda settings: settings.siem,
    note="Name a command that prints the SIEM's event with that ID.",
)
_A_YEAR_OF_EVENTS = Recommended(
    rank=66,
    title="Keep audit events for a year",
    why="Audits usually cover a year, as PCI DSS 10.5.1 does.",
    value=365,
    page="audit",
    judge=judge_days(least=365),
    then=["strongbox run site"],
)


class AuditSettings(RoleSettings):
    prefix: ClassVar[str] = "audit"

    siem: Annotated[str, AfterValidator(_validate_siem_url), _SIEM] = Field(
        default="",
        description="SIEM that receives the audit log: relp://HOST:PORT, or syslog://HOST:PORT if "
        "it does not support RELP. Both use TLS. If empty, audit events stay on the hosts. See "
        "`strongbox help audit`.",
    )
    siem_ca_file: str = Field(
        default="",
        description="PEM file on the operator's machine with the CAs that verify the SIEM's "
        "certificate, which must include the SIEM's host name. Default: the host's system trust "
        "store.",
    )
    identity: str = Field(
        default="",
        description="PEM file on the operator's machine with the client certificate and key that "
        "hosts present to the SIEM. `{host}` in the path is replaced by common_hostname. Default: "
        "a certificate from the `cluster` CA for each host.",
    )
    period_s: Annotated[int, Field(ge=10, le=86_400)] = Field(
        default=900,
        description="Interval in seconds at which brokers log how often each principal has used a "
        "topic. First uses, changes, denials and logins are logged immediately, within each "
        "principal's budget.",
    )
    describes: bool = Field(
        default=False,
        description="Also log requests that only describe topics and consumer groups.",
    )
    keep_days: Annotated[int, Field(ge=1, le=3650), _A_YEAR_OF_EVENTS] = Field(
        default=365,
        description="Retention of audit events on the host, in days, as long as they fit into "
        "audit_keep_gib. Delivered events are compressed.",
    )
    keep_gib: Annotated[float, Field(ge=0.1, le=1000)] = Field(
        default=10,
        description="Maximum size of the audit log on the host, in GiB; never more than a tenth "
        "of the volume. The oldest delivered events are deleted first. If there are none, new "
        "events are dropped and counted as lost. Each principal's budget grows with this limit.",
    )
    found: Annotated[
        tuple[str, ...],
        AfterValidator(_validate_siem_search_command),
        BeforeValidator(_parse_optional_command),
        _SIEM_SEARCH,
    ] = Field(
        default=(),
        description="Command on the operator's machine that searches the SIEM for the event with "
        "the ID `{id}` and prints it, such as `siem-search {id}`. `strongbox run verify` uses it "
        "to check delivery. It runs without a shell.",
    )
    reset: Names = Field(
        default=(),
        description="Hosts whose audit logs `strongbox run verify` accepts as they are now, in "
        "place of their checkpoints, as after a host was rebuilt. Needs audit_reset_reason. For "
        "one run: --data audit_reset=kafka3.",
    )
    reset_reason: str = Field(
        default="",
        max_length=500,
        description="Why `strongbox run verify` resets the checkpoints. The report shows it. For "
        "one run: --data audit_reset_reason=CHG-1234.",
    )

    @property
    def uses_cluster_certificate(self) -> bool:
        """Whether the forwarder presents a certificate from the ``cluster`` CA to the SIEM."""
        return bool(self.siem and not self.identity)
