"""Plans the replacement of an EBS volume by a copy that is encrypted under the KMS key.

This applies to an unencrypted volume, and to one under another key.

Pure. `plan_reencryption_steps` derives the outstanding steps from the observed state, so a run that
was killed at any point is finished by running it again. The old volume is detached before it is
copied, so that nothing can write to it afterwards. Re-encryption never changes or deletes its data;
`plan_old_volume_deletion` plans the deletion separately, for one volume that the operator names.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass
from enum import Enum

from strongbox.roles.ebs.aws_resource_types import (
    EbsDisk,
    EbsSnapshot,
    Ec2Instance,
    ReencryptionStage,
    SnapshotPurpose,
    VolumeRef,
)
from strongbox.roles.ebs.plan import EbsRefusedError, find_volume_by_stage_tag


class ReencryptionStep(Enum):
    """A step of re-encrypting a volume. Each waits for AWS and the host, and resumes a
    killed run.
    """

    STOP = "stop the broker"
    UNMOUNT = "unmount the old volume"
    DETACH = "detach the old volume"
    SNAPSHOT = "create a snapshot of the old volume"
    CREATE = "create the new volume from the snapshot, encrypted under the key"
    ATTACH = "attach the new volume"
    RETIRE = "mark the old volume as replaced"
    SWAP = "mark the new volume as swapped in"
    RECORD = "record the new volume as verified"
    MOUNT = "mount the new volume"
    START = "start the broker and wait until it is in sync"
    FINISH = "mark the new volume as current"


OTHER = "other"


@dataclass(frozen=True)
class ReencryptionHostState:
    """The state of the broker and its mount point, as the host reports it.

    :param mounted: the ID of the EBS volume at the mount point; empty if nothing is mounted,
        `OTHER` for any other device.
    :param recorded: IDs of the volumes that /etc/strongbox/ebs-verified lists under the KMS key.
    :param in_sync: returns whether the broker is back in all its ISRs. It is slow, so it is called
        only once the volume has been replaced.
    :param expected: the volume that /etc/strongbox/volumes lists for the mount point, if any.
    """

    running: bool
    mounted: str
    recorded: frozenset[str] = frozenset()
    in_sync: Callable[[], bool] = lambda: False
    expected: str = ""


@dataclass(frozen=True)
class ReencryptionState:
    """The observed state that determines the next step in re-encrypting one volume.

    :param old: the volume that is being or was replaced; None if it is gone.
    :param new: its replacement; None until that is created.
    :param snapshot: the latest snapshot that was taken of the old volume after detaching it.
    :param size_gib: the declared size of the new volume.
    :param is_true_copy: AWS reports that the new volume was restored from such a snapshot.
    :param trial: the latest snapshot that a trial took of the old volume while it was in use.
    :param trial_volumes: the IDs of the volumes that trials have left behind.
    """

    place: VolumeRef
    key: str
    instance: Ec2Instance
    host: ReencryptionHostState
    old: EbsDisk | None
    new: EbsDisk | None
    snapshot: EbsSnapshot | None
    size_gib: int = 65536
    is_true_copy: bool = False
    trial: EbsSnapshot | None = None
    trial_volumes: tuple[str, ...] = ()

    @property
    def outdated_copies(self) -> list[str]:
        """The IDs of the old volume's copies, if it is attached and so may have changed since."""
        copies = [item.id for item in (self.snapshot, self.new) if item is not None]
        return copies if self.old and self.old.is_attached else []


def derive_reencryption_state(
    place: VolumeRef,
    key: str,
    instance: Ec2Instance,
    host: ReencryptionHostState,
    tagged: Sequence[EbsDisk],
    snapshots: Sequence[EbsSnapshot],
    size_gib: int,
) -> ReencryptionState | None:
    """Return the state of a volume's re-encryption from its tagged resources; None if it needs
    none.

    :param snapshots: oldest first; those of other volumes are ignored.
    """
    if invalid := [disk.id for disk in tagged if disk.stage is None]:
        raise EbsRefusedError(
            f"{place}: {', '.join(invalid)}: the tag strongbox:state has an unknown value: restore "
            "its former value, which CloudTrail shows"
        )
    new = find_volume_by_stage_tag(place, tagged, ReencryptionStage.COPY, ReencryptionStage.SWAPPED)
    current = find_volume_by_stage_tag(place, tagged, ReencryptionStage.CURRENT)
    if new is None:
        if current is None or current.is_encrypted_with(key):
            return None
        source = current.id
    else:
        source = new.copy_of
        if not re.fullmatch(r"vol-[0-9a-f]+", source):  # it becomes part of a command on the host
            raise EbsRefusedError(
                f"{place}: {new.id}: the tag strongbox:copy-of is no volume ID: restore its former "
                "value, which CloudTrail shows"
            )
        if current is not None and current.id != source:
            raise EbsRefusedError(
                f"{place}: {new.id} is a copy of {source}, and {current.id} is the "
                "current volume: keep the one with the broker's current data (`lsblk -o "
                "NAME,SERIAL,MOUNTPOINT` on the host shows which is mounted), and remove every tag "
                "that starts with strongbox: from the other"
            )
    old = next((disk for disk in tagged if disk.id == source), None)
    of_old = [item for item in snapshots if item.copy_of == source]
    latest = {item.purpose: item for item in of_old if item.state != "error"}
    finals = {item.id for item in of_old if item.purpose is not SnapshotPurpose.TRIAL}
    return ReencryptionState(
        place=place,
        key=key,
        instance=instance,
        host=host,
        old=old,
        new=new,
        snapshot=latest.get(SnapshotPurpose.FINAL),
        size_gib=size_gib,
        is_true_copy=new is not None and new.source in finals,
        trial=latest.get(SnapshotPurpose.TRIAL),
        trial_volumes=_list_trial_volumes(tagged, of_old),
    )


def _list_trial_volumes(
    tagged: Sequence[EbsDisk], snapshots: Sequence[EbsSnapshot]
) -> tuple[str, ...]:
    trials = {item.id for item in snapshots if item.purpose is SnapshotPurpose.TRIAL}
    return tuple(
        disk.id
        for disk in tagged
        if disk.source in trials
        and (disk.stage, disk.state) == (ReencryptionStage.REPLACED, "available")
    )


def next_reencryption_step(now: ReencryptionState) -> ReencryptionStep:
    return next(plan_reencryption_steps(now))


def plan_reencryption_steps(now: ReencryptionState) -> Iterator[ReencryptionStep]:
    """Yield the outstanding steps of a volume's re-encryption in order, assuming that each
    succeeds.

    :raises EbsRefusedError: if the state needs an operator's attention first.
    """
    if refused := _explain_blocked_reencryption(now):
        raise EbsRefusedError(f"{now.place}: {refused}")
    old, new = now.old, now.new
    is_running, mounted = now.host.running, now.host.mounted
    is_swapped = new is not None and new.stage is ReencryptionStage.SWAPPED

    if not is_swapped and old and old.state == "in-use":
        if old.attachment != "detaching":
            if is_running:
                yield ReencryptionStep.STOP
            if mounted:
                yield ReencryptionStep.UNMOUNT
            is_running, mounted = False, ""
        yield ReencryptionStep.DETACH
    yield from _plan_attached_copy(now)
    if not is_swapped:
        if old and old.stage is not ReencryptionStage.REPLACED:
            yield ReencryptionStep.RETIRE
        yield ReencryptionStep.SWAP
    yield from _plan_start_on_copy(now, is_running=is_running, mounted=mounted)
    yield ReencryptionStep.FINISH


def _plan_attached_copy(now: ReencryptionState) -> Iterator[ReencryptionStep]:
    """Yield the steps that copy the detached old volume, and attach the copy."""
    if now.new is None:
        if now.snapshot is None or now.snapshot.state != "completed":
            yield ReencryptionStep.SNAPSHOT
        yield ReencryptionStep.CREATE
    if now.new is None or not now.new.is_attached:
        yield ReencryptionStep.ATTACH


def _plan_start_on_copy(
    now: ReencryptionState, *, is_running: bool, mounted: str
) -> Iterator[ReencryptionStep]:
    """Yield the steps that get the broker in sync on the attached copy.

    :param is_running, mounted: as in `ReencryptionHostState`, but after the earlier steps.
    """
    new = now.new
    if new is None or new.id not in now.host.recorded:
        yield ReencryptionStep.RECORD
    if mounted and (new is None or mounted != new.id):
        disk = "an unknown disk" if mounted == OTHER else mounted
        raise EbsRefusedError(
            f"{now.place}: {disk} is mounted at its mount point instead of the new, encrypted "
            "volume: find it with `lsblk -o NAME,SERIAL,MOUNTPOINT` on the host, unmount it, then "
            "run again"
        )
    if not mounted:
        if is_running:
            yield ReencryptionStep.STOP
        yield ReencryptionStep.MOUNT
        yield ReencryptionStep.START
    elif not is_running or not now.host.in_sync():
        yield ReencryptionStep.START


def _explain_blocked_reencryption(now: ReencryptionState) -> str:
    """Return why the re-encryption cannot safely continue, or "" if it can."""
    if problem := _explain_misplaced_tags(now):
        return problem
    if now.new is not None:
        if problem := _explain_unusable_copy(now, now.new):
            return problem
        if now.new.stage is ReencryptionStage.SWAPPED:
            return ""  # the old volume is no longer needed
    return _explain_unusable_old_volume(now)


def _explain_misplaced_tags(now: ReencryptionState) -> str:
    # Tags say which volumes these are, so the host must agree.
    host = now.host
    involved = set()
    if now.old:
        involved.add(now.old.id)
    if now.new:
        involved.update((now.new.id, now.new.copy_of))
    involved.discard("")
    if host.expected and not involved & {host.expected, host.mounted}:
        return (
            f"its tags are on {' and '.join(sorted(involved))}, but /etc/strongbox/volumes on the "
            f"host lists {host.expected}: look for CreateTags in CloudTrail, and put the tags back"
        )
    return ""


def _explain_unusable_copy(now: ReencryptionState, new: EbsDisk) -> str:
    if not new.is_encrypted_with(now.key):
        return (
            f"{new.id} was made as a copy and is not encrypted under {now.key}: delete it, "
            "then run again"
        )
    if new.state not in ("creating", "available", "in-use"):
        return f"{new.id}, the copy, is in state {new.state}: delete it, then run again"
    if new.is_attached_elsewhere(now.instance):
        return f"{new.id}, the copy, is attached to another instance: detach it, then run again"
    if not now.is_true_copy and now.host.mounted != new.id:
        return (
            f"{new.id} is tagged as the copy, but was not restored from strongbox's snapshot "
            f"of {new.copy_of}: look for CreateTags in CloudTrail, remove its "
            "strongbox tags, set the old volume's strongbox:state to current, then run again"
        )
    return ""


def _explain_unusable_old_volume(now: ReencryptionState) -> str:
    old, new = now.old, now.new
    if old is None:
        return (
            f"the volume that {new.id if new else '?'} was copied from is gone, or has lost its "
            "strongbox tags: restore the tags, or replace the volume with an empty one "
            "(strongbox help aws)"
        )
    if old.state not in ("available", "in-use"):
        return (
            f"{old.id} is in state {old.state}: only an available or in-use volume can be copied; "
            "check it in EC2, then run again"
        )
    if old.is_attached_elsewhere(now.instance):
        return (
            f"{old.id} is attached to {', '.join(old.attached_to)}: that is not this host's "
            "instance: detach it there, or correct its tags"
        )
    if old.zone != now.instance.zone:
        return (
            f"{old.id} is in {old.zone}, and {now.instance.id} in {now.instance.zone}: the volume "
            "must be in its instance's availability zone; check ebs_instance and the volume's "
            "strongbox tags"
        )
    if old.size_gib > now.size_gib:
        return (
            f"ebs_volumes: {now.place.volume}: size_gib is {now.size_gib}, and {old.id} has "
            f"{old.size_gib}: the new volume cannot be smaller, so raise size_gib"
        )
    if copied := now.outdated_copies:
        return (
            f"{old.id} was attached again after it was copied, so {', '.join(copied)} may lack "
            "what was written since: delete them, then run again"
        )
    if now.host.mounted == OTHER and old.state == "in-use":
        return (
            "the device at its mount point is not an EBS volume (it may be an open LUKS volume): "
            "only a file system directly on an EBS volume can be re-encrypted (for LUKS, see "
            "`strongbox help volume-keys`)"
        )
    return ""


def plan_old_volume_deletion(
    name: str,
    key: str,
    instances: Collection[str],
    volumes: Mapping[VolumeRef, Sequence[EbsDisk]],
    snapshots: Mapping[VolumeRef, Sequence[EbsSnapshot]],
) -> tuple[str, ...]:
    """Check that a replaced volume is safe to delete; return the IDs of the volumes that its trials
    left behind, and of its snapshots.

    :param instances: IDs of the instances to which its replacement may be attached.
    """
    volume_ref, old = _find_volume_to_delete(name, volumes)
    _check_replaced_and_detached(old)
    replacement = _find_latest_copy(old, volumes[volume_ref])
    is_in_use = (
        replacement.stage is ReencryptionStage.CURRENT
        and replacement.is_attached
        and replacement.is_encrypted_with(key)
        and set(replacement.attached_to) <= set(instances)
    )
    if not is_in_use:
        raise EbsRefusedError(
            f"ebs_delete_old: {name} ({volume_ref}) is not deleted: it is kept until its "
            f"replacement is in use and encrypted under {key or 'the KMS key'}. Run `strongbox "
            "run ebs-reencrypt` without ebs_delete_old to finish the re-encryption first"
        )
    old_snapshots = [item for item in snapshots.get(volume_ref, []) if item.copy_of == name]
    trial_volumes = _list_trial_volumes(volumes[volume_ref], old_snapshots)
    return (*trial_volumes, *(snapshot.id for snapshot in old_snapshots))


def _find_volume_to_delete(
    volume_id: str, volumes: Mapping[VolumeRef, Sequence[EbsDisk]]
) -> tuple[VolumeRef, EbsDisk]:
    for volume_ref, disks in volumes.items():
        for disk in disks:
            if disk.id == volume_id:
                return volume_ref, disk
    raise EbsRefusedError(
        f"ebs_delete_old: no volume {volume_id} has this cluster's tags: check the volume ID"
    )


def _check_replaced_and_detached(old: EbsDisk) -> None:
    name = old.id
    if old.stage is not ReencryptionStage.REPLACED:
        stage = old.stage.value if old.stage else "unknown"
        raise EbsRefusedError(
            f"ebs_delete_old: {name} was not replaced (its strongbox:state is {stage}): it is "
            "kept, as only volumes that a re-encryption has replaced are deleted; check the volume "
            "ID"
        )
    if old.state != "available" or old.attached_to:
        raise EbsRefusedError(
            f"ebs_delete_old: {name} is {old.state}: it is kept until it is detached; detach it in "
            "EC2, then run again"
        )


def _find_latest_copy(old: EbsDisk, tagged: Sequence[EbsDisk]) -> EbsDisk:
    """Follow the chain of copies, as a replacement may itself have been replaced. Return *old* if
    it has no copy.
    """
    copy_by_source = {disk.copy_of: disk for disk in tagged}
    latest = old
    for _ in tagged:  # bounded, as wrong tags could form a loop
        latest = copy_by_source.get(latest.id, latest)
    return latest
