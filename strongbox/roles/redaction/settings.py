"""Settings for service logs: additional redaction rules, rotation and retention."""

from __future__ import annotations

from typing import Annotated, ClassVar

from pydantic import Field

from strongbox.engine.settings import RoleSettings


class RedactionSettings(RoleSettings):
    prefix: ClassVar[str] = "redaction"

    rules: Annotated[str, Field(min_length=1)] | None = Field(
        default=None,
        description="YAML file on the operator's machine with log redaction rules that are added "
        "to the default ones. See `strongbox help log-redaction`.",
    )
    log_file_mib: Annotated[int, Field(ge=1, le=10_000)] = Field(
        default=100, description="Size in MiB at which a service's log file is rotated."
    )
    log_files: Annotated[int, Field(ge=1, le=1000)] = Field(
        default=10,
        description="Number of rotated files to keep of each log. A broker has two logs (server "
        "and authorizer), and a ZooKeeper server one or two.",
    )
    log_days: int = Field(
        default=365,
        ge=0,
        description="Required retention of the service logs on the host, in days. `strongbox run "
        "verify` reports a log that has lost lines within that period. 0 turns the check off.",
    )
