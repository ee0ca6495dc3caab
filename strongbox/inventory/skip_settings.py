"""The setting ``skip_hosts``."""

from typing import ClassVar

from pydantic import Field

from strongbox.engine.settings import Names, RoleSettings


class SkipSettings(RoleSettings):
    prefix: ClassVar[str] = "skip"

    hosts: Names = Field(
        default=(),
        description="Hosts that are down or locked, and that the run does without. They count as "
        "down in every health check, and a later run brings them up to date. For one run: --data "
        "skip_hosts=kafka3.",
    )
