"""Chooses heaps and thread counts for a host's memory and cores, by rules of thumb. Pure."""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from strongbox.services.host.resources import Resources
from strongbox.services.jvm_option_validation import parse_heap_mib

NETWORK_THREADS = "num.network.threads"
# Rules of thumb for what a JVM takes besides its heap, and for the operating system.
_JVM_OVERHEAD_MIB, _SYSTEM_MIB = 200, 256
_FETCHERS_IN_TOTAL, _DEFAULT_FETCH_BYTES = 64, 10 << 20


def choose_broker_heap(host: Resources) -> str:
    """Return up to a quarter of the memory. The rest is mostly for the page cache."""
    return _choose_heap(host.memory_mib / 4, ("384m", "512m", "1g", "2g", "4g", "6g"))


def choose_controller_heap(host: Resources, has_broker: bool) -> str:
    return _choose_heap(host.memory_mib / (8 if has_broker else 4), ("192m", "256m", "512m", "1g"))


def _choose_heap(share_mib: float, sizes: Sequence[str]) -> str:
    # The kernel reports less memory than the machine's nominal size.
    fitting = [size for size in sizes if parse_heap_mib(size) <= share_mib * 1.2]
    return fitting[-1] if fitting else sizes[0]


def estimate_needed_memory_mib(heaps: Iterable[str]) -> int:
    """Return the least memory for a host that runs a JVM for each heap."""
    return _SYSTEM_MIB + sum(parse_heap_mib(heap) + _JVM_OVERHEAD_MIB for heap in heaps)


def choose_broker_threads(host: Resources, heap: str) -> dict[str, int]:
    """Return a broker's thread properties, none of them below Kafka's default."""
    # Threads need heap, and each I/O thread lowers the limit of `record_size_limit`.
    cores = min(host.cores, parse_heap_mib(heap) // 256)
    return {
        NETWORK_THREADS: min(max(cores, 3), 16),  # for each listener; they do its TLS work
        "num.io.threads": min(max(2 * cores, 8), 16),
        "num.recovery.threads.per.data.dir": min(max(cores // 2, 2), 8),
    }


def choose_replica_fetchers(brokers: int) -> dict[str, int]:
    """Return the properties of the threads that replicate from each other broker.

    A leader visits all of a thread's partitions for each fetch, and the thread waits for the disk
    after it. So more threads help even on few cores. Together they buffer no more than Kafka's
    single thread does by default.
    """
    count = min(max(_FETCHERS_IN_TOTAL // max(brokers - 1, 1), 1), 8)
    return {
        "num.replica.fetchers": count,
        "replica.fetch.response.max.bytes": _DEFAULT_FETCH_BYTES // count,
    }
