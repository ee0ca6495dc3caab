"""The deadline for security updates, and the settings for a run of ``deploys/patch_hosts.py``."""

from __future__ import annotations

from typing import Annotated, ClassVar

from pydantic import Field

from strongbox.engine.recommendations import Recommended, judge_days
from strongbox.engine.settings import RoleSettings

_DEADLINE = Recommended(
    rank=60,
    title="Set a deadline for security updates",
    why="Without a deadline, verification does not report hosts that lack security updates.",
    value=30,
    page="restarts",
    judge=judge_days(most=31),
    note="The hosts must reach their package mirrors.",
)


class PatchSettings(RoleSettings):
    prefix: ClassVar[str] = "patch"

    within_days: Annotated[int, _DEADLINE] = Field(
        default=0,
        ge=0,
        description="Days within which security updates must be installed. `strongbox run verify` "
        "then queries the package mirrors and reports overdue updates. 0 turns the check off.",
    )
    reboot: bool = Field(
        default=False,
        description="Make `strongbox run patch-hosts` reboot every host, not only those that do "
        "not run their newest kernel. For one run: --data patch_reboot=True.",
    )
