"""Retired from `strongbox.roles.messages.facts`."""

from __future__ import annotations

from typing import Any

from strongbox.compat.retired.inline_calls import InlineCallFact
from strongbox.engine.host_calls import HostCall, HostCallError, host_call
from strongbox.roles.messages.facts import SAMPLE_LIMIT_S
from strongbox.roles.messages.host.record_sampler import RecordSample, sample_records


class NewestMessages(InlineCallFact):
    def make_call(self, topics: str, most: int, folder: str) -> HostCall[list[RecordSample]]:
        return host_call(sample_records, topics, most, folder).within(SAMPLE_LIMIT_S)

    def on_error(self, error: HostCallError) -> None:
        return None

    def read(self, lines: list[str]) -> Any:
        return self.process(lines)
