"""Compares a host's clock with that of the operator's machine."""

from __future__ import annotations

import math
import time
from typing import Any, override

from pyinfra import inventory
from pyinfra.facts.server import Date

from strongbox.engine.call_format import HostCallError
from strongbox.engine.current_host import require_fact
from strongbox.engine.fact_cache import HostQuery, get_cached_or_query, make_call_query
from strongbox.engine.host_calls import host_call
from strongbox.engine.probes import Probe
from strongbox.roles.tls.host.clock_probe import ClockReading, read_clock

_NO_PYTHON = -math.inf


class _ClockProbe(Probe[Any]):
    """Has the host's time minus the time at which the reply arrived as its result."""

    @override
    def parse_result(self, line: str) -> Any:
        result = super().parse_result(line)
        return result.seconds - time.time() if isinstance(result, ClockReading) else result


#: A lower bound of the offset: the reply also waits for the other probes of its batch.
LEAST_OFFSET: HostQuery[float] = make_call_query(_ClockProbe(read_clock, (), _NO_PYTHON))


def get_clock_offset(name: str, negligible_s: float) -> float:
    """Return the seconds by which a host's clock is ahead of this machine's, negative if behind.

    Time that a call takes to start or to reply is not counted.

    :param negligible_s: a clock that is less far behind may count as right, which saves a command.
    """
    least = require_fact(get_cached_or_query(LEAST_OFFSET, name), f"the clock of {name}")
    if least > -negligible_s:
        return max(0.0, least)
    # The clock is behind, or the batch was slow: only a reading by itself can tell.
    of, asked = inventory.get_host(name), time.time()
    clock = _read_date(of) if least == _NO_PYTHON else host_call(read_clock).run_on(of).seconds
    return offset_beyond_round_trip(clock, asked)


def offset_beyond_round_trip(clock: float, asked: float) -> float:
    """Return how far a host's time lies outside the period from *asked* until now."""
    return max(0.0, clock - time.time()) + min(0.0, clock - asked)


def _read_date(of: Any) -> float:
    """Read the clock of a new host, which must be right before its first certificate is issued."""
    try:
        return float(of.get_fact(Date).timestamp())
    except ValueError, OverflowError:
        raise HostCallError("unexpected output from `date`", host=of.name) from None
