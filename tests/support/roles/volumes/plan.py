"""States of an EBS volume, for several test files."""

from __future__ import annotations

from dataclasses import replace

from strongbox.roles.volumes.host.block_device import MountPoint
from strongbox.roles.volumes.plan import MOUNT_OPTIONS
from tests.support.disks.volumes import EBS, EMPTY, MOUNT, UUID

EBS_EMPTY = replace(EMPTY, serial=EBS.replace("-", ""))
EBS_READY = replace(
    EBS_EMPTY, blkid=0, type="xfs", uuid=UUID, signatures=("0x0 xfs",), exclusive=False,
    mounted=(MOUNT,), mount_point=MountPoint("mounted", "vdb", MOUNT_OPTIONS),
)  # fmt: skip
