"""When a volume grows, and that its disk's size never keeps it locked."""

from dataclasses import replace

import pytest

from strongbox.roles.volumes.growth import Layer, list_size_mismatches, plan_growth
from strongbox.roles.volumes.luks2_header import HeaderCopy
from strongbox.roles.volumes.plan import make_unfinished_volume_label, needs_unlocking, plan_volume
from strongbox.roles.volumes.refusal_reasons import VolumeRefusalReason
from tests.support.disks.volumes import (
    CLOSED,
    EBS,
    EBS_VOLUME,
    EMPTY,
    METADATA,
    MOUNTED,
    OURS,
    UUID,
    VOLUME,
    with_luks,
)

MIB, GIB = 1 << 20, 1 << 30
OLD, NEW = 9 * GIB - 16 * MIB, 11 * GIB - 16 * MIB
REENCRYPTING = {"config": {"requirements": {"mandatory": ["online-reencrypt-v2"]}}}


def mounted(disk, mapping, filesystem, offset=16 * MIB, sector=4096, **metadata):
    segments = {"0": {"offset": str(offset), "sector_size": sector}}
    copy = HeaderCopy(1, UUID, "strongbox-main", METADATA | {"segments": segments} | metadata)
    return replace(
        MOUNTED,
        size=disk,
        header=replace(MOUNTED.header, first=copy, second=copy),
        mapping=replace(MOUNTED.mapping, size=mapping),
        mount_point=replace(MOUNTED.mount_point, filesystem_size=filesystem),
    )


def steps(seen, volume=VOLUME):
    return [(step.layer, step.target) for step in plan_growth(volume, seen)]


def test_mapping_and_file_system_grow_only_when_smaller_than_the_disk():
    both = [(Layer.MAPPING, NEW), (Layer.FILESYSTEM, NEW)]
    assert steps(mounted(11 * GIB, OLD, OLD)) == both
    assert steps(mounted(11 * GIB, NEW, OLD)) == both[1:]
    assert steps(mounted(11 * GIB, NEW, NEW)) == []


def test_volume_without_luks_grows_only_its_file_system():
    seen = replace(mounted(11 * GIB, 0, 9 * GIB), mapping=None)
    assert steps(seen, EBS_VOLUME) == [(Layer.FILESYSTEM, 11 * GIB)]


@pytest.mark.parametrize(("sector", "lost"), [(4096, 4096), (512, 512)])
def test_mapping_size_is_rounded_down_to_whole_sectors(sector, lost):
    assert steps(mounted(11 * GIB - 512, OLD, OLD, sector=sector))[0][1] == NEW - lost


@pytest.mark.parametrize(
    "seen",
    [
        mounted(11 * GIB, NEW, NEW - 16 * MIB + 4096),  # mkfs left out the last group
        mounted(11 * GIB, NEW - 48 * MIB, NEW - 48 * MIB, offset=64 * MIB),  # striped
        mounted(10 * GIB, NEW, NEW),  # the disk has shrunk
        mounted(12 * GIB, OLD, OLD),  # beyond the declaration
        mounted(11 * GIB, OLD, OLD, **REENCRYPTING),
        replace(CLOSED, size=11 * GIB),
    ],
)
def test_no_growth_is_planned_if_the_gain_is_tiny_or_growing_is_unsafe(seen):
    assert steps(seen) == []


@pytest.mark.parametrize(("gib", "hint"), [(12, "more than max_gib (11)"), (8, "less than min")])
def test_existing_volume_outside_its_declared_size_still_unlocks_with_a_hint(gib, hint):
    plain = replace(EMPTY, blkid=0, type="xfs", uuid=UUID, serial=EBS.replace("-", ""))
    for volume, disk in ((VOLUME, CLOSED), (EBS_VOLUME, plain)):
        seen = replace(disk, size=gib * GIB)
        assert needs_unlocking(plan_volume(volume, seen, OURS, frozenset({EBS})))
        assert hint in list_size_mismatches(volume, seen)[0]


def test_unfinished_volume_of_the_wrong_size_is_refused_instead_of_reformatted():
    seen = replace(with_luks(label=make_unfinished_volume_label("main")), size=12 * GIB)
    assert plan_volume(VOLUME, seen, OURS).reason is VolumeRefusalReason.WRONG_SIZE


def test_mapping_under_reencryption_is_refused_as_reencrypting():
    seen = mounted(11 * GIB, NEW, NEW, **REENCRYPTING)
    seen = replace(seen, mapping=replace(seen.mapping, on=("dm-3",)))
    assert plan_volume(VOLUME, seen, OURS).reason is VolumeRefusalReason.REENCRYPTING
