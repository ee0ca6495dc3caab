"""What one run of ``deploys/migrate_to_kraft.py`` is asked for, on its command line."""

from __future__ import annotations

from typing import ClassVar

from pydantic import AliasChoices, Field

from strongbox.roles.common.settings import RoleSettings


class MigrateSettings(RoleSettings):
    prefix: ClassVar[str] = "migrate"

    back: bool = Field(
        validation_alias=AliasChoices("rollback", "back"),
        default=False,
        description="deploys/migrate_to_kraft.py goes one phase back towards ZooKeeper, for one "
        "run: --data migrate_back=True.",
    )
    finalise: str = Field(
        default="",
        description="The cluster that deploys/migrate_to_kraft.py may take from ZooKeeper for "
        "good, for one run: --data migrate_finalise=CLUSTER. Never in group_data.",
    )
