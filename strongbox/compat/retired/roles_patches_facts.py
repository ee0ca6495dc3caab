"""Retired from `strongbox.roles.patches.facts`."""

from __future__ import annotations

import json

from strongbox.compat.retired.inline_calls import InlineCallFact
from strongbox.engine.host_calls import HostCall, host_call
from strongbox.roles.patches.facts import UPDATES_LIMIT_S
from strongbox.roles.patches.host.pending_updates import PendingUpdates, find_pending_updates


class PendingUpdatesFact(InlineCallFact):
    def make_call(self, java: str, unit: str, manager: str) -> HostCall[PendingUpdates]:
        return host_call(find_pending_updates, unit, manager, java).within(UPDATES_LIMIT_S)

    def read(self, lines: list[str]) -> PendingUpdates:
        reply = json.loads(lines[0])
        return PendingUpdates(**reply.get("answer", reply))
