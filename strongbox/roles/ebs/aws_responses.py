"""Converts the volumes and snapshots in EC2's responses to the `aws_resource_types` types."""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Callable, Iterable, Mapping
from typing import Any

from strongbox.roles.ebs.aws_resource_types import (
    CLUSTER,
    COPY_OF,
    HOST,
    NODE,
    REQUEST,
    STATE,
    VOLUME,
    EbsDisk,
    EbsModification,
    EbsSnapshot,
    RecycledResource,
    ReencryptionStage,
    SnapshotPurpose,
    VolumeRef,
)

_DESCRIPTION = re.compile(
    rf"(vol-[0-9a-f]+) of \S+, ({'|'.join(purpose.value for purpose in SnapshotPurpose)})"
)


def parse_tags(item: Mapping[str, Any]) -> dict[str, str]:
    return {tag["Key"]: tag["Value"] for tag in item.get("Tags", [])}


def group_by_volume_ref[T](
    cluster: str, items: Iterable[Mapping[str, Any]], made: Callable[[Mapping[str, Any]], T]
) -> dict[VolumeRef, list[T]]:
    """Parse EBS volumes or snapshots with the function *made*, and group them by their host and
    volume tags.
    """
    groups: dict[VolumeRef, list[T]] = defaultdict(list)
    for item in items:
        tags = parse_tags(item)
        groups[VolumeRef(cluster, tags.get(HOST, ""), tags.get(VOLUME, ""))].append(made(item))
    return groups


def parse_volume(item: Mapping[str, Any]) -> EbsDisk:
    tags = parse_tags(item)
    # AWS may still list an attachment that has ended.
    attachments = [part for part in item.get("Attachments", []) if part["State"] != "detached"]
    stage = tags.get(STATE, ReencryptionStage.CURRENT.value)
    return EbsDisk(
        id=str(item["VolumeId"]),
        state=str(item["State"]),
        zone=str(item["AvailabilityZone"]),
        encrypted=bool(item.get("Encrypted")),
        key=str(item.get("KmsKeyId") or ""),
        size_gib=int(item["Size"]),
        type=str(item["VolumeType"]),
        iops=int(item.get("Iops") or 0),
        throughput_mib=int(item.get("Throughput") or 0),
        attached_to=tuple(str(part.get("InstanceId", "")) for part in attachments),
        attachment=str(attachments[0]["State"]) if attachments else "",
        device=str(attachments[0].get("Device", "")) if attachments else "",
        stage=ReencryptionStage(stage)
        if stage in {known.value for known in ReencryptionStage}
        else None,
        copy_of=tags.get(COPY_OF, ""),
        node=tags.get(NODE, ""),
        request=tags.get(REQUEST, ""),
        source=str(item.get("SnapshotId") or item.get("SourceVolumeId") or ""),
        created=item["CreateTime"].timestamp() if "CreateTime" in item else 0.0,
    )


def parse_modification(item: Mapping[str, Any]) -> EbsModification:
    return EbsModification(
        state=str(item["ModificationState"]),
        size_gib=int(item.get("TargetSize") or 0),
        started=item["StartTime"].timestamp(),
        progress=int(item.get("Progress") or 0),
        reason=" ".join(item.get("StatusMessage", "").split()),
    )


def format_snapshot_description(place: VolumeRef, volume: str, purpose: SnapshotPurpose) -> str:
    return f"{volume} of {place.host}, {purpose.value}"


def find_resource_ids(text: str) -> set[str]:
    """Return the IDs of the volumes and snapshots that a description names."""
    return {*re.findall(r"(?:vol|snap)-[0-9a-f]+", text)}


def parse_recycled_resource(item: Mapping[str, Any]) -> RecycledResource:
    """Convert a snapshot or volume in the Recycle Bin. strongbox's encrypted copy of a snapshot
    has no unencrypted source.
    """
    is_volume = "VolumeType" in item
    description = item.get("Description", "")
    sources = find_resource_ids(description)
    sources.update(filter(None, (item.get("VolumeId"), item.get("SourceVolumeId"))))
    described = _DESCRIPTION.fullmatch(description)
    if described and described[2] == SnapshotPurpose.ENCRYPTED_COPY.value:
        sources = set()
    return RecycledResource(
        id=str(item["VolumeId" if is_volume else "SnapshotId"]),
        sources=frozenset(sources),
        expires=item["RecycleBinExitTime"],
    )


def parse_snapshot(item: Mapping[str, Any]) -> EbsSnapshot:
    """Convert a snapshot. It counts as strongbox's only by its description and its source volume,
    which are fixed when it is created.
    """
    volume, copy_of, purpose = str(item.get("VolumeId", "")), "", SnapshotPurpose.FINAL
    if described := _DESCRIPTION.fullmatch(item.get("Description", "")):
        purpose = SnapshotPurpose(described[2])
        is_copy = purpose is SnapshotPurpose.ENCRYPTED_COPY and item.get("Encrypted")
        copy_of = described[1] if is_copy or described[1] == volume else ""
    return EbsSnapshot(
        id=str(item["SnapshotId"]),
        state=str(item["State"]),
        copy_of=copy_of,
        encrypted=bool(item.get("Encrypted")),
        key=str(item.get("KmsKeyId") or ""),
        progress=str(item.get("Progress", "")),
        purpose=purpose,
        volume=volume,
        reason=" ".join(item.get("StateMessage", "").split()),
        description=str(item.get("Description", "")),
        size_gib=int(item.get("VolumeSize", 0)),
        cluster=parse_tags(item).get(CLUSTER, ""),
    )
