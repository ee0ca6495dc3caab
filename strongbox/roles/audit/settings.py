"""Settings of the audit trail: what is recorded, how long it is kept, and who gets it."""

from __future__ import annotations

import re
from typing import Annotated, ClassVar

from pydantic import AfterValidator, AliasChoices, BeforeValidator, Field

from strongbox.roles.common.secret_source import command_words
from strongbox.roles.common.settings import HOSTNAME, RoleSettings

_RECEIVER = re.compile(r"(relp|syslog)://([^:/@]+):([0-9]{1,5})")


def _receiver(value: str) -> str:
    found = _RECEIVER.fullmatch(value)
    if value and not (found and HOSTNAME.fullmatch(found[2]) and 1 <= int(found[3]) <= 65535):
        raise ValueError(
            "must be relp://HOST:PORT, or syslog://HOST:PORT for a receiver without RELP; records "
            "are sent over TLS with both"
        )
    return value


def _search(words: tuple[str, ...]) -> tuple[str, ...]:
    if words and not any("{id}" in word for word in words[1:]):
        raise ValueError("must have {id} among its arguments, in place of what it is to find")
    return words


def _words(value: object) -> object:
    """None is a command as well."""
    return () if value in ("", (), []) else command_words(value)


class AuditSettings(RoleSettings):
    prefix: ClassVar[str] = "audit"

    siem: Annotated[str, AfterValidator(_receiver)] = Field(
        default="",
        description="Who gets the records: relp://HOST:PORT, or syslog://HOST:PORT for a receiver "
        "without RELP; both are TLS. When empty, they stay on the hosts. See "
        "`strongbox help audit`.",
    )
    siem_authority: str = Field(
        validation_alias=AliasChoices("siem_ca_file", "siem_authority"),
        default="",
        description="PEM file on the operator's machine with the authorities that may have signed "
        "the receiver's certificate, which must name it. When empty, those count that the host's "
        "system trusts.",
    )
    identity: str = Field(
        default="",
        description="PEM file on the operator's machine with the certificate and the key that "
        "hosts show the receiver; `{host}` in it is the host's `common_hostname`. When empty, each "
        "host has a certificate of the authority `cluster` for that.",
    )
    period_s: Annotated[int, Field(ge=10, le=86_400)] = Field(
        default=900,
        description="Seconds after which brokers record how often each application has used a "
        "topic. The first use, each change, refusal and login is recorded at once.",
    )
    describes: bool = Field(
        default=False, description="Whether questions about topics and groups are recorded too."
    )
    keep_days: Annotated[int, Field(ge=1, le=3650)] = Field(
        default=365,
        description="Days that records stay on the host, compressed once they have arrived.",
    )
    keep_gib: Annotated[float, Field(ge=0.1, le=1000)] = Field(
        default=10,
        description="GiB that they take at most, and never more than a tenth of the volume. The "
        "oldest that have arrived go first; when there are none, new ones are counted as lost.",
    )
    found: Annotated[tuple[str, ...], AfterValidator(_search), BeforeValidator(_words)] = Field(
        default=(),
        description="Command on the operator's machine that prints the record with the ID in place "
        "of `{id}` if the receiver has it, so that deploys/verify.py sees its own arrive. No shell "
        "runs it. Example: siem-search {id}",
    )

    @property
    def signed_here(self) -> bool:
        """Whether the cluster signs what its hosts show the receiver."""
        return bool(self.siem and not self.identity)
