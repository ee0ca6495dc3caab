"""Probe that reports the current state of a host's declared volumes. It writes to no device."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

from strongbox.engine.host.commands import lines
from strongbox.roles.volumes.host.disk import (
    CRYPTTAB,
    FSTAB,
    Disk,
    Looked,
    Seen,
    mount_point,
    opened,
    parted,
)

VERIFIED = Path("/etc/strongbox/ebs-verified")


def volumes(asked: list[tuple[str, str, str, str]]) -> Looked:
    """Return the state of each volume's device, its content and use, its open mapping and its mount
    point.

    :param asked: the name, device, mapping name and mount point of each volume.
    """
    disks = {}
    for name, device, mapping, mount in asked:
        try:
            point = mount_point(mount, mapping)
            disk = Disk(device)
            try:
                observed = disk.look(1024)
            finally:
                disk.close()
            disks[name] = replace(observed, mapping=opened(mapping), mount_point=point)
        except (OSError, ValueError, RuntimeError) as error:  # RuntimeError: a symlink loop
            disks[name] = Seen(unknown=(str(error),))
    is_root_owned = VERIFIED.exists() and not (
        VERIFIED.stat().st_uid or VERIFIED.stat().st_mode & 0o133
    )
    verified = [
        line.split()[0] for line in lines(VERIFIED) if line.startswith("vol-") and is_root_owned
    ]
    blocks = {table: parted(lines(table))[0] for table in (FSTAB, CRYPTTAB)}
    return Looked(disks, frozenset(verified), blocks)
