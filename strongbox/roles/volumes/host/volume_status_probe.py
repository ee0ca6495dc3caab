"""Probe that reports the current state of a host's declared volumes. It writes to no device."""

from __future__ import annotations

import subprocess
from dataclasses import replace
from pathlib import Path

from strongbox.engine.host.probe_helpers import read_file_lines
from strongbox.roles.volumes.host.block_device import (
    CRYPTTAB,
    FSTAB,
    PLAN_SAMPLES,
    Disk,
    ObservedDisk,
    ObservedVolumes,
    find_open_dm_mapping,
    inspect_mount_point,
    split_fstab_managed_block,
)
from strongbox.roles.volumes.host.filesystem_size import measure_filesystem
from strongbox.roles.volumes.host.key_check_values import compare_with_pinned_keys

EBS_VERIFIED_FILE = Path("/etc/strongbox/ebs-verified")


def probe_volumes(asked: list[tuple[str, str, str, str]]) -> ObservedVolumes:
    """Return the state of each volume's device, its content and use, its open mapping and its mount
    point.

    :param asked: the name, device, mapping name and mount point of each volume.
    """
    disks = {}
    for name, device, mapping, mount in asked:
        try:
            point = inspect_mount_point(mount, mapping)
            disk = Disk(device)
            try:
                observed = disk.inspect(PLAN_SAMPLES)
            finally:
                disk.close()
            opened = find_open_dm_mapping(mapping)
            if opened:
                opened = replace(opened, has_key_of=compare_with_pinned_keys(opened.kernel))
            source, kind = (
                (opened.kernel, opened.filesystem) if opened else (observed.kernel, observed.type)
            )
            if source and source == point.source:
                size = measure_filesystem(f"/dev/{source}", mount, kind)
                point = replace(point, filesystem_size=size)
            disks[name] = replace(observed, mapping=opened, mount_point=point)
        # RuntimeError: a symlink loop
        except (OSError, ValueError, RuntimeError, subprocess.SubprocessError) as error:
            disks[name] = ObservedDisk(unknown=(str(error),))
    is_root_owned = EBS_VERIFIED_FILE.exists() and not (
        EBS_VERIFIED_FILE.stat().st_uid or EBS_VERIFIED_FILE.stat().st_mode & 0o133
    )
    verified = [
        line.split()[0]
        for line in read_file_lines(EBS_VERIFIED_FILE)
        if line.startswith("vol-") and is_root_owned
    ]
    blocks = {
        table: split_fstab_managed_block(read_file_lines(table))[0] for table in (FSTAB, CRYPTTAB)
    }
    return ObservedVolumes(disks, frozenset(verified), blocks)
