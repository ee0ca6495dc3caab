"""The command-line settings for one run of ``deploys/migrate_to_kraft.py``."""

from __future__ import annotations

from typing import ClassVar

from pydantic import Field

from strongbox.engine.settings import RoleSettings


class MigrateSettings(RoleSettings):
    prefix: ClassVar[str] = "migrate"

    rollback: bool = Field(
        default=False,
        description="Roll the migration to KRaft back by one phase, towards ZooKeeper. For one "
        "run of `strongbox run migrate-to-kraft`: --data migrate_rollback=True.",
    )
    finalise: str = Field(
        default="",
        description="Confirms the cluster whose migration to KRaft `strongbox run "
        "migrate-to-kraft` may finalise. No rollback is possible afterwards. For one run, never "
        "in group_data: --data migrate_finalise=CLUSTER.",
    )
