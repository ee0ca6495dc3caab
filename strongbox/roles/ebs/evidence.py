"""Asks AWS whether a host's EBS volumes are encrypted, and what unencrypted data is left."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import partial

from strongbox.compliance.check_types import CheckResult, PassEvidence
from strongbox.engine.operations import once_per_run
from strongbox.roles.ebs.aws_client import EbsAwsClient
from strongbox.roles.ebs.aws_error_messages import AwsError, aws_error_code
from strongbox.roles.ebs.aws_resource_types import (
    CLUSTER,
    DELETED_STATES,
    EbsDisk,
    EbsSnapshot,
    RecycledResource,
    ReencryptionStage,
    VolumeRef,
)
from strongbox.roles.ebs.aws_responses import find_resource_ids
from strongbox.roles.ebs.settings import KEY_ARN, EbsSettings

# How long a verification waits while AWS throttles it.
_WAIT_S = 60
_DescribeSharing = Callable[[EbsSnapshot], str]


@dataclass(frozen=True)
class ClusterStorage:
    """A cluster's EBS volumes and their unencrypted snapshots, by the volumes' tags.

    :param copies: the account's unencrypted copies of snapshots that have no cluster's tag and, in
        other regions, those that have this cluster's.
    :param unread: the places in which copies could not be listed, with the reason.
    :param recycled: what the region's Recycle Bin has.
    """

    volumes: Mapping[VolumeRef, Sequence[EbsDisk]]
    unencrypted_snapshots: Mapping[VolumeRef, Sequence[EbsSnapshot]]
    copies: Sequence[EbsSnapshot] = ()
    unread: Sequence[str] = ()
    recycled: Sequence[RecycledResource] = ()


def fetch_cluster_storage(aws: EbsAwsClient, cluster: str) -> ClusterStorage:
    """Query AWS for a cluster's volumes, and for the unencrypted snapshots that have its tag or
    were taken of one of its present or former volumes by anyone in the account.
    """
    volumes = aws.list_volumes(cluster)
    volume_refs = {
        name: volume_ref
        for volume_ref, disks in volumes.items()
        for disk in disks
        for name in filter(None, (disk.copy_of, "" if disk.encrypted else disk.id))
    }
    found = {
        item.id: (volume_ref, item)
        for volume_ref, items in aws.list_snapshots(cluster).items()
        for item in items
    }
    found |= {
        item.id: (volume_refs[item.volume], item) for item in aws.list_snapshots_of([*volume_refs])
    }
    snapshots: dict[VolumeRef, list[EbsSnapshot]] = {}
    for volume_ref, item in found.values():
        if not item.encrypted:
            snapshots.setdefault(volume_ref, []).append(item)
    # Only a snapshot of an unencrypted volume can have an unencrypted copy.
    if not volume_refs and not snapshots:
        return ClusterStorage(volumes, snapshots)
    copies = [
        item
        for item in aws.list_unencrypted_snapshot_copies()
        if not item.cluster and item.id not in found
    ]
    remote, unread = _fetch_copies_in_other_regions(aws)
    copies += [item for item in remote if item.cluster in ("", cluster)]
    try:
        recycled = aws.list_recycle_bin()
    except AwsError as error:
        recycled = []
        actions = "ec2:ListSnapshotsInRecycleBin, ListVolumesInRecycleBin"
        unread.append(f"the Recycle Bin ({actions}: {_name_failure(error)})")
    return ClusterStorage(volumes, snapshots, copies, unread, recycled)


def _fetch_copies_in_other_regions(aws: EbsAwsClient) -> tuple[list[EbsSnapshot], list[str]]:
    """Return the unencrypted copies of snapshots in other regions, and what could not be read.

    Many accounts forbid or cannot reach other regions, so that is no error.
    """
    try:
        regions = aws.list_other_regions()
    except AwsError as error:
        return [], [f"other regions (ec2:DescribeRegions: {_name_failure(error)})"]
    copies: list[EbsSnapshot] = []
    failed: dict[str, list[str]] = {}
    for index, region in enumerate(regions):
        try:
            found = aws.connect_to_region(region).list_unencrypted_snapshot_copies()
        except AwsError as error:
            if not aws_error_code(error):  # each further region could take as long to time out
                failed[f"no response from {region}"] = regions[index:]
                break
            failed.setdefault(_name_failure(error), []).append(region)
        else:
            copies += [replace(item, region=region) for item in found]
    return copies, [
        f"{', '.join(names)} (ec2:DescribeSnapshots: {reason})" for reason, names in failed.items()
    ]


def _name_failure(error: AwsError) -> str:
    return aws_error_code(error) or "no response"


def _describe_sharing(aws: EbsAwsClient, snapshot: EbsSnapshot) -> str:
    """Return a sentence to append to a snapshot's line if other accounts may have copied it."""
    client = aws.connect_to_region(snapshot.region) if snapshot.region else aws
    try:
        recipients = client.list_snapshot_recipients(snapshot.id)
    except AwsError as error:
        return (
            ". Whether it is shared with other accounts was not read "
            f"(ec2:DescribeSnapshotAttribute: {_name_failure(error)})"
        )
    if "all" in recipients:
        return ". It is public, so any AWS account may have copied it"
    if recipients:
        return f". It is shared with {', '.join(recipients)}: have their copies deleted too"
    return ""


def check_volumes_in_aws(
    cluster: str,
    settings: EbsSettings,
    recorded: Mapping[str, str],
    is_reported_here: Callable[[VolumeRef], bool],
    declared: Mapping[VolumeRef, str],
) -> CheckResult:
    """Compare a host's volumes with what AWS reports now. The result is unknown if AWS does not
    answer.

    :param recorded: by the ID of each volume without LUKS, the KMS key that the host records.
    :param is_reported_here: whether this host's result lists what a volume has left behind.
    :param declared: the ``encryption`` of each volume of the cluster.
    """
    in_arns = (match[1] for match in map(KEY_ARN.fullmatch, recorded.values()) if match)
    region = settings.region or next(in_arns, "")
    if not region:
        return CheckResult((), "", ["AWS was not asked, as ebs_region is not set"])

    def ask_once() -> tuple[EbsAwsClient, ClusterStorage] | AwsError:
        aws = EbsAwsClient(region, dry=True, wait_s=_WAIT_S)
        try:
            return aws, fetch_cluster_storage(aws, cluster)
        except AwsError as error:
            return error

    answer = once_per_run(f"EBS volumes of {cluster} in {region}", ask_once)
    if isinstance(answer, AwsError):
        return CheckResult((), "", [str(answer)])
    aws, storage = answer
    try:
        disks = aws.describe_volumes([*recorded])
    except AwsError as error:
        return CheckResult((), "", [str(error)])
    findings = [
        f"{name} {problem}"
        for name, key in recorded.items()
        if name in disks and (problem := _explain_deviation(disks[name], settings, key))
    ]
    unknown = [
        f"{name} does not exist in {region} in this AWS account: check AWS_PROFILE and ebs_region"
        for name in recorded
        if name not in disks
    ]
    luks_names = {
        volume_ref.volume for volume_ref, encryption in declared.items() if encryption == "luks"
    }
    volume_refs = sorted({*storage.volumes, *storage.unencrypted_snapshots})
    sharing = partial(_describe_sharing, aws)
    for volume_ref in filter(is_reported_here, volume_refs):
        if volume_ref.volume in luks_names and declared.get(volume_ref, "luks") == "luks":
            unknown += _list_possible_luks_leftovers(
                volume_ref, storage, volume_ref in declared, sharing
            )
        else:
            findings += _list_leftovers(volume_ref, storage, recorded, sharing)
            certain, possible = _list_snapshot_copies(volume_ref, storage, sharing)
            findings += certain
            unknown += [*possible, *_list_recycled(volume_ref, storage)]
    summary = ", ".join(f"{name} under {disk.key}" for name, disk in sorted(disks.items()))
    if storage.unread:
        summary += f"; not searched for unencrypted copies: {'; '.join(storage.unread)}"
    return CheckResult(findings, PassEvidence(len(disks), f"AWS reports {summary}"), unknown)


def is_root_volume_encrypted(settings: EbsSettings, instances: Sequence[str]) -> bool | None:
    """Return whether AWS reports a host's root volume as encrypted; None if it does not say.

    :param instances: those of all hosts in the region, which are asked about together.
    """

    def ask_once() -> dict[str, bool]:
        aws = EbsAwsClient(settings.region, dry=True, wait_s=_WAIT_S)
        try:
            roots = {
                instance.root_volume: instance.id
                for instance in aws.describe_instances(instances).values()
            }
            disks = aws.describe_volumes([*filter(None, roots)])
        except AwsError:
            return {}
        return {roots[name]: disk.encrypted for name, disk in disks.items()}

    return once_per_run(f"EBS root volumes in {settings.region}", ask_once).get(settings.instance)


def _explain_deviation(disk: EbsDisk, settings: EbsSettings, recorded_key: str) -> str:
    if not disk.encrypted:
        return "is not encrypted, according to AWS: run `strongbox run ebs-reencrypt`"
    if (key := settings.kms_key or recorded_key) and disk.key != key:
        return (
            f"is encrypted with {disk.key}, according to AWS, not with {key}: run `strongbox run "
            "ebs-reencrypt`"
        )
    if settings.instance and disk.attached_to != (settings.instance,):
        return (
            f"is attached to {', '.join(disk.attached_to) or 'no instance'}, according to AWS, "
            f"not to {settings.instance} alone: correct ebs_instance, or run `strongbox run ebs`"
        )
    return ""


def _list_possible_luks_leftovers(
    volume_ref: VolumeRef, storage: ClusterStorage, is_declared: bool, sharing: _DescribeSharing
) -> list[str]:
    """Return a line for each unencrypted volume or snapshot that may hold LUKS, which AWS does not
    report. Only a declared volume's attached disk is known to.
    """
    tagged = [
        disk for disk in storage.volumes.get(volume_ref, ()) if disk.state not in DELETED_STATES
    ]
    disks = [disk for disk in tagged if not disk.encrypted]
    current = [disk for disk in disks if is_declared and disk.stage is ReencryptionStage.CURRENT]
    in_use = {disk.id for disk in current}
    snapshots = storage.unencrypted_snapshots.get(volume_ref, ())
    unknown = [
        f"{disk.id} ({_describe_owner(volume_ref)}) is detached, so nothing shows that it holds "
        "LUKS: attach it, as `strongbox run ebs` does"
        for disk in current
        if not disk.is_attached
    ]
    claiming = sorted(disk.id for disk in tagged if disk.stage is ReencryptionStage.CURRENT)
    if current and len(claiming) > 1:
        unknown = [
            f"{' and '.join(claiming)} are each tagged as {_describe_owner(volume_ref)}, so one "
            "may be unencrypted: keep the one with the host's current data, and delete the "
            "others and their snapshots once nobody needs them"
        ]
    leftovers = dict.fromkeys(sorted({disk.id for disk in disks} - in_use), "")
    for item in sorted(snapshots, key=lambda item: item.id):
        if item.volume not in in_use:
            leftovers[item.id] = sharing(item)
    return unknown + [
        f"{name} ({_describe_owner(volume_ref)}) is unencrypted unless it holds LUKS: if it does, "
        f"remove its tag {CLUSTER} (for a snapshot, also its volume's); otherwise delete it once "
        f"nobody needs the data{shared}"
        for name, shared in leftovers.items()
    ]


def _find_unencrypted_sources(volume_ref: VolumeRef, storage: ClusterStorage) -> set[str]:
    """Return the IDs of a volume's predecessor, and of its unencrypted disks and snapshots."""
    disks = storage.volumes.get(volume_ref, ())
    sources = {disk.copy_of for disk in disks if disk.copy_of}
    sources.update(disk.id for disk in disks if not disk.encrypted)
    sources.update(item.id for item in storage.unencrypted_snapshots.get(volume_ref, ()))
    return sources


def _list_recycled(volume_ref: VolumeRef, storage: ClusterStorage) -> list[str]:
    """Return a line for each deleted predecessor of a volume, or snapshot of one, that can still be
    restored.
    """
    sources = _find_unencrypted_sources(volume_ref, storage)
    return [
        f"{item.id} may hold unencrypted data of {_describe_owner(volume_ref)}, and can be "
        f"restored from the Recycle Bin until {item.expires:%Y-%m-%d}: wait for that, or restore "
        "it, exclude it from the retention rules with a tag, and delete it again"
        for item in sorted(storage.recycled, key=lambda item: item.id)
        if item.sources & sources
    ]


def _list_snapshot_copies(
    volume_ref: VolumeRef, storage: ClusterStorage, sharing: _DescribeSharing
) -> tuple[list[str], list[str]]:
    """Return a line for each unencrypted copy of a volume's snapshots, and each possible one.

    AWS does not report a copy's source. Its description may name it, and it has that size.
    """
    sources = _find_unencrypted_sources(volume_ref, storage)
    sizes = {disk.size_gib for disk in storage.volumes.get(volume_ref, ()) if sources}
    owner, certain, possible = _describe_owner(volume_ref), [], []
    for item in sorted(storage.copies, key=lambda item: item.id):
        name = f"{item.id} in {item.region}" if item.region else item.id
        option = f" --region {item.region}" if item.region else ""
        delete = f"`aws ec2 delete-snapshot{option} --snapshot-id {item.id}`"
        if sources & find_resource_ids(item.description):
            certain.append(
                f"{name} is an unencrypted copy of a snapshot of {owner}: once nobody needs "
                f"the data, run {delete}{sharing(item)}"
            )
        elif item.size_gib in sizes or (sources and item.cluster):
            clue = "the size" if item.size_gib in sizes else "the cluster tag"
            possible.append(
                f"{name} is an unencrypted copy of an unknown snapshot, and has {clue} of "
                f"{owner}: if it has other data, run `aws ec2 create-tags{option} --resources "
                f"{item.id} --tags Key={CLUSTER},Value=-`; otherwise, once nobody needs the data, "
                f"{delete}{sharing(item)}"
            )
    return certain, possible


def _holds_unencrypted_data(disk: EbsDisk) -> bool:
    return not disk.encrypted and disk.state not in DELETED_STATES


def _describe_owner(volume_ref: VolumeRef) -> str:
    return f"volume {volume_ref.volume!r} of {volume_ref.host or 'a former host'}"


def _list_leftovers(
    volume_ref: VolumeRef,
    storage: ClusterStorage,
    in_use: Mapping[str, str],
    sharing: _DescribeSharing,
) -> Iterator[str]:
    """Yield a finding for each unencrypted volume or snapshot. Deleting it is suggested only once a
    re-encryption has finished.
    """
    owner = _describe_owner(volume_ref)
    disks = sorted(storage.volumes.get(volume_ref, ()), key=lambda disk: disk.id)
    live = [disk for disk in disks if disk.stage is not ReencryptionStage.REPLACED]
    is_finished = bool(live) and all(
        disk.stage is ReencryptionStage.CURRENT and disk.encrypted and disk.copy_of for disk in live
    )
    keep = (
        "it may be the only copy of its data, so keep it until `strongbox run ebs-reencrypt` has "
        "finished for that host, or nobody needs the data"
    )
    for disk in disks:
        if _holds_unencrypted_data(disk) and disk.id not in in_use:
            delete = f"delete it with `strongbox run ebs-reencrypt --ebs-delete-old {disk.id}`"
            yield f"{disk.id} ({owner}) is unencrypted: {delete if is_finished else keep}"
    for item in sorted(storage.unencrypted_snapshots.get(volume_ref, ()), key=lambda item: item.id):
        delete = f"unless you need it, run `aws ec2 delete-snapshot --snapshot-id {item.id}`"
        advice = delete if is_finished else keep
        yield f"{item.id} is an unencrypted snapshot of {owner}: {advice}{sharing(item)}"
