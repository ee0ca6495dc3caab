"""The kafka_joins setting: describes an existing cluster that new brokers join to adopt it."""

from __future__ import annotations

import re
from typing import Annotated, Self

from pydantic import AfterValidator, Field, PrivateAttr, model_validator

from strongbox.engine.file_plan import TakeoverPhase
from strongbox.engine.settings import Port, Settings
from strongbox.services.node_names import CONTROLLER

_SERVER = r"(\d+@)?(\[[0-9a-fA-F:.]+\]|[\w.-]+):\d{1,5}"


def _validate_server_list(value: str) -> str:
    if not re.fullmatch(rf"({_SERVER},)*{_SERVER}(/[\w./-]*)?|", value):
        raise ValueError(
            f"{value[:80]!r} is not a comma-separated list of HOST:PORT: copy it as `strongbox "
            "adopt` prints it"
        )
    return value


Servers = Annotated[str, AfterValidator(_validate_server_list)]


class AdoptedCluster(Settings):
    """An existing cluster that strongbox did not install, as `strongbox adopt` prints it."""

    brokers: dict[int, Servers] = Field(
        strict=False,
        min_length=1,
        description="HOST:PORT of each existing broker's inter-broker listener, by broker ID.",
    )
    listeners: dict[str, Port] = Field(
        strict=False,
        min_length=1,
        description="Ports of the existing plaintext listeners by name, the inter-broker listener "
        "first.",
    )
    zookeeper: Servers = Field(
        default="",
        description="ZooKeeper connection string of the existing brokers, with its chroot. Set "
        "either this or `controllers`.",
    )
    controllers: Servers = Field(
        default="",
        description="The existing KRaft controllers as the brokers list them, with their IDs if "
        "the quorum is static.",
    )
    controllers_listener: str = Field(
        default=CONTROLLER, description="Name of the existing controllers' listener."
    )
    protocol: str = Field(
        default="", description="Inter-broker protocol version. Required with `zookeeper`."
    )
    creates_topics: bool = Field(
        default=False, description="Whether the existing cluster creates topics automatically."
    )
    min_insync_replicas: int = Field(
        default=1,
        ge=1,
        description="min.insync.replicas of the existing brokers. The new brokers use it too "
        "while old ones remain.",
    )
    _phase: TakeoverPhase = PrivateAttr(TakeoverPhase.JOINED)

    @model_validator(mode="after")
    def _require_zookeeper_or_kraft(self) -> Self:
        """Require either ZooKeeper with a protocol version, or KRaft controllers."""
        if bool(self.zookeeper) == bool(self.controllers):
            raise ValueError(
                "needs either 'zookeeper' or 'controllers', but not both: copy kafka_joins as "
                "`strongbox adopt` prints it"
            )
        if bool(self.protocol) != bool(self.zookeeper):
            raise ValueError(
                "'protocol' is required with 'zookeeper', and not allowed without it: copy "
                "kafka_joins as `strongbox adopt` prints it"
            )
        return self

    def __hash__(self) -> int:
        return hash(self.model_dump_json())

    @property
    def takeover_phase(self) -> TakeoverPhase:
        """How far the replacement of the existing cluster's nodes has got, according to the new
        brokers' settings.
        """
        return self._phase

    def copy_with_phase(self, phase: TakeoverPhase) -> Self:
        copy = self.model_copy()
        copy._phase = phase
        return copy

    @property
    def used_node_ids(self) -> set[int]:
        """The node IDs of the existing brokers and controllers."""
        return {*self.brokers, *map(int, re.findall(r"(\d+)@", self.controllers))}
