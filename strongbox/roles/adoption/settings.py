"""What one run of ``deploys/adopt.py`` is asked for, on its command line."""

from __future__ import annotations

from typing import ClassVar

from pydantic import AliasChoices, Field

from strongbox.roles.common.settings import RoleSettings


class AdoptSettings(RoleSettings):
    prefix: ClassVar[str] = "adopt"

    back: bool = Field(
        validation_alias=AliasChoices("rollback", "back"),
        default=False,
        description="deploys/adopt.py goes one phase back towards the brokers that somebody else "
        "installed, for one run: --data adopt_back=True.",
    )
    finalise: str = Field(
        default="",
        description="The cluster in which deploys/adopt.py may do what cannot be undone, for one "
        "run: --data adopt_finalise=CLUSTER. Never in group_data.",
    )
    quiet_hours: float = Field(
        default=24,
        ge=0,
        description="For how long nobody must have spoken plaintext before deploys/adopt.py closes "
        "the old ports. Name more than the longest pause of any application.",
    )
    replace: int | None = Field(
        default=None,
        description="Number of an old broker that deploys/adopt.py empties, so that its host can "
        "be installed anew, for one run: --data adopt_replace=1.",
    )
