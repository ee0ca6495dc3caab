"""Retired from `strongbox.roles.controller.facts`."""

from __future__ import annotations

import json
from dataclasses import dataclass, field
from typing import Any

from typing_extensions import override

from strongbox.compat.retired.inline_calls import OptionalCallFact, call_of
from strongbox.engine.host_calls import HostCall
from strongbox.protocol.kafka_api import ObservedQuorum, QuorumReplica
from strongbox.roles.controller.facts import make_quorum_probe
from strongbox.roles.controller.files import ControllerHost
from strongbox.roles.controller.host.controller_probes import ObservedController
from strongbox.roles.controller.operations import CONTROLLER
from strongbox.services.broker_controller_common import QuorumAccess
from strongbox.services.host.dynamic_config import DynamicSetting


class ControllerState(OptionalCallFact):
    def make_call(self, node: ControllerHost) -> HostCall[Any]:
        return call_of(CONTROLLER.make_probe(node))


@dataclass(frozen=True)
class Observed(ObservedController):
    # The base class gained these two later. They must not take the position of `kept`.
    dynamic: tuple[DynamicSetting, ...] = field(default=(), kw_only=True)
    dynamic_problem: str = field(default="", kw_only=True)
    kept: str = ""


class QuorumState(OptionalCallFact):
    def make_call(self, controllers: QuorumAccess) -> HostCall[Any]:
        return call_of(make_quorum_probe(controllers))

    @override
    def read(self, lines: list[str]) -> ObservedQuorum | None:
        """Parse the output of `QuorumAccess.ask_command`."""
        try:
            found = json.loads([*filter(None, lines)][-1])["quorum"]
        except (IndexError, ValueError):
            return None
        if not found:
            return None
        for kind in ("voters", "observers"):
            found[kind] = [QuorumReplica(**item) for item in found[kind]]
        return ObservedQuorum(**found)
