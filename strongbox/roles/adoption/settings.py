"""The command-line settings for one run of ``deploys/adopt.py``."""

from __future__ import annotations

from typing import ClassVar

from pydantic import Field

from strongbox.engine.settings import RoleSettings


class AdoptSettings(RoleSettings):
    prefix: ClassVar[str] = "adopt"

    rollback: bool = Field(
        default=False,
        description="Roll the takeover back by one phase, towards the old brokers. For one run of "
        "`strongbox run adopt`: --data adopt_rollback=True.",
    )
    finalise: str = Field(
        default="",
        description="Confirms the cluster in which `strongbox run adopt` may take steps that "
        "cannot be rolled back. For one run, never in group_data: --data adopt_finalise=CLUSTER.",
    )
    quiet_hours: float = Field(
        default=24,
        ge=0,
        description="Hours without plaintext clients before `strongbox run adopt` closes the old "
        "ports. Choose more than the longest idle period of any application.",
    )
    replace: int | None = Field(
        default=None,
        description="ID of an old broker that `strongbox run adopt` drains, so that its host can "
        "be reinstalled. For one run: --data adopt_replace=1.",
    )
