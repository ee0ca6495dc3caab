"""Probes: calls to a host that change nothing, as pyinfra facts.

`fact_cache.make_probe_query` turns a function into a query that deploys and checks can both run.
"""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import Any, TypeVar, override

from pyinfra import state
from pyinfra.api.facts import FactBase

from strongbox.engine.call_codec import INCOMPLETE
from strongbox.engine.call_format import NEW_HOST, HostCallError, parse_reply
from strongbox.engine.host_calls import CallCommand, HostCall

T = TypeVar("T")


@dataclass(frozen=True)
class Probe(HostCall[T]):
    """A call that changes nothing.

    :param on_new_host: the result assumed for a new host, which has no Python yet. Used only for
        planning.
    """

    on_new_host: T = field(repr=False)

    @override
    def parse_result(self, line: str) -> T | HostCallError:
        if line == NEW_HOST and not state.is_executing:
            return self.on_new_host
        return super().parse_result(line)


class ProbeFact(FactBase[Any]):
    """The pyinfra fact that runs one probe. Its ``_stdin`` must be the probe's `CallPayload`."""

    @override
    def command(self, asked: HostCall[Any]) -> CallCommand:
        self.asked = asked
        return CallCommand(asked)

    @override
    def process(self, output: list[str]) -> Any:
        results = parse_reply([self.asked], output)
        return results[0] if results else HostCallError(INCOMPLETE)
