"""Inspects the operator's own service and folders, and adds a drop-in to its unit."""

from __future__ import annotations

from pathlib import PurePosixPath

from pyinfra import host, state

from strongbox.engine.current_host import host_error, require_fact
from strongbox.engine.fact_cache import make_probe_query, query_fresh_before_change
from strongbox.engine.file_plan import ManagedDirectory, ManagedFile, PathKind
from strongbox.entry_points.host.service_probe import (
    ObservedFolder,
    ObservedService,
    list_group_members,
    probe_folder,
    probe_service,
)
from strongbox.entry_points.settings import get_declarations
from strongbox.roles.tls.host.keystore_probe import CA_SIGNED
from strongbox.roles.volumes.header_digest_check import DECLARED

#: As in the units of strongbox's own services. The last one stops jcmd and jmap from dumping.
NO_JVM_DUMPS = (
    "-XX:-HeapDumpOnOutOfMemoryError",
    "-XX:-CreateCoredumpOnCrash",
    "-XX:+DisableAttachMechanism",
)
#: In `get_declarations`: the hosts on which this run sets up the volumes.
NEW_VOLUMES = "volumes to set up"


def observe_service(unit: str) -> ObservedService | None:
    """Return the state of a service on the current host, or None if it has no unit."""
    query = make_probe_query(
        probe_service, unit, [*NO_JVM_DUMPS], on_new_host=list[ObservedService]()
    )
    return next(iter(require_fact(query_fresh_before_change(query), f"{unit}.service")), None)


def observe_folder(path: str, group: str, follows_links: bool = True) -> ObservedFolder:
    """Return the state of a folder of the current host.

    :raises OperationError: if it is on a closed volume, or is not a folder.
    """
    on_new_host = ObservedFolder(PathKind.ABSENT)
    query = make_probe_query(
        probe_folder, path, group, DECLARED, CA_SIGNED, follows_links, on_new_host=on_new_host
    )
    seen = require_fact(query_fresh_before_change(query), path)
    # `encrypted_volumes` has refused closed volumes, so this is one that it is about to set up.
    is_mounted_later = not state.is_executing and host.name in get_declarations(NEW_VOLUMES)
    if seen.closed_volume and not is_mounted_later:
        raise host_error(
            f"{path} is on the volume at {seen.closed_volume}, which is not mounted: call "
            "unlock_volumes() in a run of its own, then run again"
        )
    if seen.kind not in (PathKind.ABSENT, PathKind.DIRECTORY):
        raise host_error(f"{path} is not a folder, but a {seen.kind.value}: name the real folder")
    return seen


def observe_safe_folder(path: str, group: str) -> ObservedFolder:
    """Like `observe_folder`, but also refuse a folder from which others could redirect root."""
    seen = observe_folder(path, group, follows_links=False)
    if seen.unsafe_parent:
        raise host_error(
            f"{path} is below {seen.unsafe_parent}, which is a link or can be changed by others "
            "than root, who could redirect root from there: name a folder whose parents are "
            "root's, and writable by no other user or group, such as /srv/kafka-tls"
        )
    return seen


def list_group_warnings(group: str) -> list[str]:
    """Return a warning if several accounts are in the group that may read the private keys."""
    query = make_probe_query(list_group_members, group, on_new_host=list[str]())
    members = require_fact(query_fresh_before_change(query), f"the group {group}")
    if len(members) < 2:
        return []
    return [
        f"all {len(members)} accounts in the group {group} can read the private keys "
        f"({', '.join(members[:10])}): add the service's account to a new group, and pass that"
    ]


def render_drop_in(unit: str, name: str, *lines: str) -> list[ManagedDirectory | ManagedFile]:
    """Return a drop-in for a service's unit, and its folder. It sorts last, so that it wins."""
    path = PurePosixPath(f"/etc/systemd/system/{unit}.service.d/zz-strongbox-{name}.conf")
    text = "\n".join(["# Written by strongbox: a change made here is undone.", *lines, ""])
    return [
        ManagedDirectory(str(path.parent), "root", "root", "755"),
        ManagedFile(str(path), text.encode(), "root", "root", "644"),
    ]
