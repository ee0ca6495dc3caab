"""Measures the CPU time and peak memory of reading a generated audit log, at two sizes.

python -m bench.audit_commands [--hours 20] [--clients 10000]

Needs no lab. The smaller log has a tenth of the hours. Each command's calls go through SSH on
loopback, whose server counts as the operator's time. The host's memory is an upper bound, as a
process inherits its parent's peak. Exits with 1 if a figure grows faster than the log, beyond
noise.
"""

from __future__ import annotations

import multiprocessing
import resource
import sys
import time
from collections.abc import Callable
from contextlib import closing
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

from bench.figures import options, table
from strongbox.engine.host_calls import host_call
from strongbox.roles.audit.exported_event_parser import read_exported_events
from strongbox.roles.audit.host.hash_chain import ChainReport, verify_export_chains
from strongbox.roles.audit.host.last_activity import search_last_activity
from strongbox.roles.audit.host.search import EventFilter, list_log_files, search_exact_events
from strongbox.roles.audit.remote_chain import verify_remote_chain
from tests.support.hosts.ssh_host import SshHost
from tests.support.monitoring.generated_audit_log import HOUR_MS, PERIOD_MS, compress_log, write_log

_START_MS = 1_700_000_000_000
_SUDO = '#!/bin/bash\nwhile [[ $1 = -* ]]; do shift; done; exec "$@"'
_CHAIN = "`audit.chain`, `audit check`"
_WEEK_OF_TWELVE = 12 * 7 * 960_000
_NOISE = 1.5


def _count_intact(report: ChainReport) -> int:
    return sum(it.count for it in report.servers if it.is_intact)


def _search(**wanted: Any) -> Callable[[Any, str], int]:
    def search(host: Any, log: str) -> int:
        call = host_call(search_exact_events, [log], EventFilter(**wanted), 1000)
        lines, result = call.run_on(host)
        return lines.count(b"\n") + result.left_out

    return search


#: Each returns the number of events that it has found or verified.
_COMMANDS: dict[str, Callable[[Any, str], int]] = {
    _CHAIN: lambda host, log: _count_intact(verify_remote_chain(host, log, {})),
    "`audit.written`, `audit --refused`": _search(refused=True),
    "`audit --what TOPIC`": _search(what="orders.topic-77"),
    "`audit --until`, the first hour": _search(until=_START_MS + HOUR_MS - 2 * PERIOD_MS),
    "`audit`, without a filter": _search(),
    "`audit --last-activity`": lambda host, log: (
        host_call(search_last_activity, [log], EventFilter()).run_on(host)[0].count(b"\n")
    ),
    "`audit check FILES`": lambda _, log: _count_intact(
        verify_export_chains(read_exported_events(list_log_files(log)), {})
    ),
}


def _measure(name: str, log: str) -> tuple[float, ...]:
    """Return the events found, then the seconds and MiB of the operator and of the host."""
    with TemporaryDirectory() as folder, closing(SshHost(Path(folder, "a"), sudo=_SUDO)) as ssh:
        began = time.process_time()
        count = _COMMANDS[name](ssh.host, log)
        took = time.process_time() - began
    time.sleep(1)  # the last call's process counts once it has ended
    own, host = map(resource.getrusage, (resource.RUSAGE_SELF, resource.RUSAGE_CHILDREN))
    return count, took, own.ru_maxrss / 1024, host.ru_utime + host.ru_stime, host.ru_maxrss / 1024


def _measure_all(periods: int, clients: int) -> dict[str, tuple[float, ...]]:
    context = multiprocessing.get_context("fork")
    with TemporaryDirectory() as log, context.Pool(1, maxtasksperchild=1) as pool:
        write_log(log, range(_START_MS, _START_MS + periods * PERIOD_MS, PERIOD_MS), clients)
        pool.apply(compress_log, (log,))
        return {name: pool.apply(_measure, (name, log)) for name in _COMMANDS}


def main() -> None:
    asked = options(__doc__, hours=20, clients=10_000)
    tenth = asked.hours * 4 // 10
    small, large = (_measure_all(periods, asked.clients) for periods in (tenth, 10 * tenth))
    pairs = {name: [*zip(small[name], large[name], strict=True)] for name in _COMMANDS}
    heads = ("Command", "Events found", "Operator's CPU s", "MiB", "Host's CPU s", "MiB")
    rows = (
        (name, *(f"{a:,.{at % 2}f}; {b:,.{at % 2}f}" for at, (a, b) in enumerate(figures)))
        for name, figures in pairs.items()
    )
    print(table(heads, rows))
    events, operator_s, _, host_s, _ = large[_CHAIN]
    minutes = _WEEK_OF_TWELVE / events / 60
    print(
        "Extrapolated to 7 days of 12 brokers with 960,000 events a day each: "
        f"{operator_s * minutes:.1f} CPU minutes, and {host_s * minutes / 12:.1f} on each broker"
    )
    if faster := [it for it in pairs if any(b > 10 * _NOISE * a for a, b in pairs[it][1:])]:
        sys.exit(f"grows faster than the log: {', '.join(faster)}")


if __name__ == "__main__":
    main()
