"""Retired from `strongbox.roles.tls.facts`."""

from __future__ import annotations

import time
from collections.abc import Sequence
from typing import Any

from strongbox.compat.retired.inline_calls import InlineCallFact
from strongbox.engine.fact_cache import HostQuery
from strongbox.engine.host_calls import HostCall, HostCallError, host_call
from strongbox.roles.tls.clock_offset import offset_beyond_round_trip
from strongbox.roles.tls.facts import make_csr_call, make_handshakes_call, parse_handshake_reports
from strongbox.roles.tls.host.clock_probe import ClockReading, read_clock
from strongbox.roles.tls.pki.certificate_profiles import LeafSpec
from strongbox.roles.tls.pki.keystores import StorePaths


class _NoneOnError:
    process: Any

    def on_error(self, error: HostCallError) -> None:
        return None

    def read(self, lines: list[str]) -> Any:
        return self.process(lines)


class ClockOffset(_NoneOnError, InlineCallFact):
    def make_call(self) -> HostCall[ClockReading]:
        self.asked = time.time()
        return host_call(read_clock)

    def convert(self, result: ClockReading) -> float:
        return offset_beyond_round_trip(result.seconds, self.asked)


CLOCK: HostQuery[float] = HostQuery(ClockOffset, {})


class SigningRequest(_NoneOnError, InlineCallFact):
    def make_call(self, base: str, spec: LeafSpec) -> HostCall[bytes]:
        return make_csr_call(base, spec)


class PortHandshakes(_NoneOnError, InlineCallFact):
    def make_call(
        self, hostname: str, ports: Sequence[tuple[int, StorePaths | None]]
    ) -> HostCall[Any]:
        return make_handshakes_call(hostname, ports)

    def convert(self, result: Any) -> Any:
        parsed = parse_handshake_reports(self.call.arguments[1], result)
        return None if isinstance(parsed, HostCallError) else parsed
