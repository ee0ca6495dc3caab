"""Deploy steps that harden the kernel, restrict file permissions, record installed software and
dump heaps.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping

from pyinfra import host

from strongbox.engine.operations import managed_paths, system
from strongbox.roles.hardening import heap_dumper
from strongbox.roles.hardening.files import HardenedHost, not_restarted, wanted
from strongbox.roles.hardening.operations import (
    heap_dump,
    private_files,
    protected_memory,
    recorded_software,
)


def protect(node: HardenedHost) -> None:
    """Stop memory from reaching a disk or another process, and disable needrestart's automatic
    restarts.

    Call this before the host receives any key: memory may already have been written to a disk by
    then.
    """
    if files := not_restarted(node.unit, system()):
        managed_paths(name="Hardening: disable automatic restarts by needrestart", wanted=files)
    if node.settings.kernel_unprotected:
        return
    managed_paths(name="Hardening: files", wanted=wanted(node.settings))
    protected_memory(name="Hardening: kernel, swap and hibernation", settings=node.settings)


def keep_private(node: HardenedHost) -> None:
    """Make the service's files private to its account. Call this once its directories exist."""
    private_files(name="Hardening: file ownership and permissions", node=node)


def record_software(node: HardenedHost) -> None:
    """Write the manifests of the installed software. Call this after installing all of it, and
    before running any.
    """
    recorded_software(name="Hardening: software manifest", folders=node.software)


def dump_heap(hosts: Mapping[str, HardenedHost], spared: Callable[[], None]) -> None:
    """Write a Java heap dump of the service on the host that ``hardening_heap_dump`` names. Call
    this on every host.

    :param spared: raises an error if pausing the current host's service would harm the cluster's
        availability.
    """
    node = hosts[host.name]
    if host.name == heap_dumper.named(hosts, node.settings.heap_dump):
        heap_dump(name=f"Hardening: heap dump of {node.unit}", node=node, spared=spared)
