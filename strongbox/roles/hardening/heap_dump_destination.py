"""Decides where a service's Java heap dump is written, and whether it is safe to take one. Pure."""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path

from strongbox.operator_io.errors import OperatorError
from strongbox.roles.hardening.files import HardenedHost
from strongbox.roles.hardening.host.heap_dump_readiness_probe import HeapDumpState
from strongbox.system.distros import PackageNeed

#: The debugger reads the memory of a JVM that forbids attaching. If it was installed for the dump,
#: it is removed with it.
PACKAGE = PackageNeed.DEBUGGER
SCRIPT = (Path(__file__).parent / "scripts" / "heap-dump.sh").read_text()
COPY_PROGRAM = (Path(__file__).parent / "host" / "sparse_core.py").read_text()
_SETTING = "hardening_heap_dump"


def get_heap_dump_dir(node: HardenedHost) -> str:
    return f"{node.root}/heap-dump"


def get_heap_dump_path(node: HardenedHost) -> str:
    return f"{get_heap_dump_dir(node)}/{node.unit}.hprof"


def find_heap_dump_host(hosts: Mapping[str, HardenedHost], name: str) -> str:
    """Return the inventory name of the host whose heap is to be dumped.

    :param name: the host's ``common_hostname``.
    """
    for key, node in hosts.items():
        if node.hostname == name:
            return key
    hostnames = ", ".join(sorted(node.hostname for node in hosts.values()))
    raise OperatorError(
        f"{_SETTING} is {name!r}, which is not a host of this cluster. A heap dump holds keys and "
        f"messages in plaintext, so name one host for one run: --data {_SETTING}=HOST ({hostnames})"
    )


def find_heap_dump_service(node: HardenedHost, unit: str) -> HardenedHost:
    """Return the named service of a host, or its main service if *unit* is empty."""
    for item in node.services:
        if unit in ("", item.unit):
            return item
    choices = " or ".join(f"{node.hostname}/{item.unit}" for item in node.services)
    raise OperatorError(f"{_SETTING}: {node.hostname} runs no {unit!r}: name {choices}")


def check_heap_dump_possible(node: HardenedHost, seen: HeapDumpState) -> None:
    """Raise `OperatorError` if a heap dump would be unencrypted, cannot be taken, or could fill the
    volume.
    """
    if seen.exposed:
        # The guard's message has the remedy.
        raise OperatorError(f"a heap dump would not be encrypted: {seen.exposed}")
    if not seen.pid:
        raise OperatorError(
            f"{node.unit} is not running, so there is no heap to dump: start it first"
        )
    if seen.ptrace_scope > 2:
        raise OperatorError(
            "kernel.yama.ptrace_scope is 3, so not even root can read a process's memory before "
            "the next reboot: set hardening_ptrace_scope = 2, run `strongbox run site`, reboot"
        )
    # Space for the process's core image, and for the heap dump that is extracted from it.
    needed = 2 * seen.process_kib
    if seen.resident_kib:
        # Unused pages take no space. A dump's references can be twice as long as the heap's.
        needed = min(needed, 3 * seen.resident_kib)
    if seen.free_kib < needed:
        raise OperatorError(
            f"a heap dump may need {_format_gib(needed)} of space in {node.root}, where "
            f"{_format_gib(seen.free_kib)} are free: free some space, as a full volume stops the "
            "service"
        )


def _format_gib(kib: int) -> str:
    return f"{kib / 1024**2:.1f} GiB"
