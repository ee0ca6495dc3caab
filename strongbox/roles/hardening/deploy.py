"""Deploy steps for kernel hardening, file permissions, software manifests and heap dumps."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping

from pyinfra import host

from strongbox.engine.commands import Command
from strongbox.engine.current_host import host_distro
from strongbox.engine.file_operations import ensure_files_and_folders
from strongbox.roles.hardening import heap_dump_destination
from strongbox.roles.hardening.files import (
    HardenedHost,
    render_hardening_files,
    render_needrestart_override,
)
from strongbox.roles.hardening.operations import (
    ensure_files_private,
    ensure_kernel_hardened,
    ensure_software_manifests,
    write_heap_dump,
)


def harden_kernel(node: HardenedHost) -> None:
    """Stop memory from reaching a disk or another process, and disable needrestart's automatic
    restarts.

    Call this before the host receives any key: memory may already have been written to a disk by
    then.
    """
    other_units = [item.unit for item in node.other_services]
    if files := render_needrestart_override(node.unit, host_distro(), *other_units):
        ensure_files_and_folders(
            name="Hardening: disable automatic restarts by needrestart", wanted=files
        )
    if node.settings.kernel_unprotected:
        return
    ensure_files_and_folders(name="Hardening: files", wanted=render_hardening_files(node.settings))
    ensure_kernel_hardened(name="Hardening: kernel, swap and hibernation", settings=node.settings)


def restrict_file_permissions(node: HardenedHost) -> None:
    """Make the service's files private to its account. Call this once its directories exist."""
    ensure_files_private(name="Hardening: file ownership and permissions", node=node)


def record_software_checksums(node: HardenedHost) -> None:
    """Record the file checksums of the installed software. Call this after installing all of it,
    and before running any.
    """
    ensure_software_manifests(name="Hardening: software manifest", folders=node.software)


def dump_heap(
    hosts: Mapping[str, HardenedHost],
    spared: Callable[[], None],
    wait: Callable[[], Iterable[Command]] = tuple,
) -> None:
    """Write a Java heap dump of the service that ``hardening_heap_dump`` names. Call
    this on every host.

    :param spared: raises an error if pausing the current host's service would harm the cluster's
        availability.
    :param wait: returns the commands that wait until that service serves again.
    """
    hostname, _, unit = hosts[host.name].settings.heap_dump.partition("/")
    name = heap_dump_destination.find_heap_dump_host(hosts, hostname)
    node = heap_dump_destination.find_heap_dump_service(hosts[name], unit)
    if host.name == name:
        write_heap_dump(
            name=f"Hardening: heap dump of {node.unit}", node=node, spared=spared, wait=wait
        )
