"""The deadline for security updates, and the settings for a run of ``deploys/patch_hosts.py``."""

from __future__ import annotations

from typing import ClassVar

from pydantic import Field

from strongbox.engine.settings import RoleSettings


class PatchSettings(RoleSettings):
    prefix: ClassVar[str] = "patch"

    within_days: int = Field(
        default=0,
        ge=0,
        description="Days within which security updates must be installed. deploys/verify.py then "
        "queries the package mirrors and reports overdue updates. 0 turns the check off.",
    )
    reboot: bool = Field(
        default=False,
        description="Make deploys/patch_hosts.py reboot every host, not only those that do not "
        "run their newest kernel. For one run: --data patch_reboot=True.",
    )
