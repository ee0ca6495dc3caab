"""The settings for one run of ``deploys/move_partitions.py``."""

from __future__ import annotations

from typing import Annotated, ClassVar

from pydantic import Field

from strongbox.engine.settings import Names, RoleSettings


class MoveSettings(RoleSettings):
    prefix: ClassVar[str] = "move"

    off: Names = Field(
        default=(),
        description="Brokers that `strongbox run move-partitions` decommissions, whether or not "
        "they still run: it drains, stops and removes them. For one run: --data move_off=kafka4.",
    )
    throughput_mib: Annotated[int, Field(ge=1, le=100_000)] = Field(
        default=50,
        description="Throttle for partition reassignment, also during a takeover: the MiB per "
        "second that each broker may send.",
    )
    min_replicas: Annotated[int, Field(ge=1, le=100)] = Field(
        default=1,
        description="Replication factor to which `strongbox run move-partitions` raises every "
        "topic that has a lower one and declares no `replicas`, including Kafka's internal "
        "topics. For one run: --data move_min_replicas=3.",
    )
    cancel: bool = Field(
        default=False,
        description="Cancel all partition reassignments in progress; completed ones are kept. For "
        "one run of `strongbox run move-partitions`: --data move_cancel=True.",
    )
