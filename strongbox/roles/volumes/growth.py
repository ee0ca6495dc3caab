"""Plans how a mounted volume grows into its enlarged disk. Pure.

Every step follows from three observed sizes: those of the disk, the dm-crypt mapping and the file
system. So the next run finishes an interrupted one. No step shrinks anything, and a volume grows
only while its disk is within its declared size.
"""

from __future__ import annotations

from dataclasses import dataclass
from enum import Enum

from strongbox.roles.volumes.host.block_device import ObservedDisk
from strongbox.roles.volumes.host.filesystem_size import compute_mapping_size, has_room_to_grow
from strongbox.roles.volumes.plan import GIB, DesiredVolume, has_volume_in_use


class Layer(Enum):
    MAPPING = "dm-crypt mapping"
    FILESYSTEM = "file system"


@dataclass(frozen=True)
class GrowthStep:
    """Grows one layer of a volume from *size* to *target* bytes."""

    layer: Layer
    size: int
    target: int

    def __str__(self) -> str:
        sizes = f"from {self.size / GIB:.2f} to {self.target / GIB:.2f} GiB"
        return f"grow its {self.layer.value} {sizes}"


def may_have_to_grow(seen: ObservedDisk) -> bool:
    """Return whether a mounted volume leaves part of its disk unused. Trusts no LUKS header."""
    filesystem = seen.mount_point.filesystem_size
    return bool(filesystem) and has_room_to_grow(filesystem, seen.size)


def plan_growth(volume: DesiredVolume, seen: ObservedDisk) -> list[GrowthStep]:
    """Return the steps that make a volume fill its disk. The volume must not have been refused."""
    filesystem = seen.mount_point.filesystem_size
    is_declared = volume.settings.min_gib <= seen.size / GIB <= volume.settings.max_gib
    if not may_have_to_grow(seen) or not is_declared or seen.header.mandatory_requirements:
        return []
    target = compute_mapping_size(seen.size, seen.header.metadata) if volume.is_luks else seen.size
    if not has_room_to_grow(filesystem, target):
        return []
    steps = [GrowthStep(Layer.FILESYSTEM, filesystem, target)]
    if seen.mapping and seen.mapping.size < target:
        steps.insert(0, GrowthStep(Layer.MAPPING, seen.mapping.size, target))
    return steps


def explain_undeclared_growth(volume: DesiredVolume, seen: ObservedDisk) -> str:
    """Return a hint if an existing volume's disk is larger than declared, else ""."""
    settings = volume.settings
    if not has_volume_in_use(volume, seen) or seen.size / GIB <= settings.max_gib:
        return ""
    return (
        f"volume {volume.name!r}: {settings.device} has {seen.size / GIB:.3f} GiB, more than "
        f"max_gib ({settings.max_gib:g}): raise its size in volumes_layout, then `strongbox run "
        "site` grows the volume; a volume never shrinks"
    )


def explain_missing_growth(volume: DesiredVolume, seen: ObservedDisk) -> str:
    """Return a message if an existing volume's disk is smaller than declared, else ""."""
    settings = volume.settings
    if not has_volume_in_use(volume, seen) or seen.size / GIB >= settings.min_gib:
        return ""
    enlarge = (
        "enlarge it with `strongbox run ebs`"
        if settings.ebs_volume
        else "enlarge it ('Grow a volume' in `strongbox help volumes`)"
    )
    return (
        f"volume {volume.name!r}: {settings.device} has {seen.size / GIB:.3f} GiB, less than "
        f"min_gib ({settings.min_gib:g}): {enlarge}, or correct volumes_layout"
    )


def list_size_mismatches(volume: DesiredVolume, seen: ObservedDisk) -> list[str]:
    """Return a line if an existing volume's disk is larger or smaller than declared."""
    lines = explain_undeclared_growth(volume, seen), explain_missing_growth(volume, seen)
    return [*filter(None, lines)]
