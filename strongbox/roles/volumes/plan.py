"""Plans the steps that format, open and mount a declared volume, or refuses it with a reason. Pure.

Each of these rules prevents data loss:

- A disk is formatted only if it is declared, unused and of the declared size, and one of these
  holds: it is empty; it is to become LUKS and the operator has confirmed its serial number for this
  host and run; or strongbox's own formatting was interrupted before the first mount.
- A disk counts as empty if it has no signature, and only zero bytes at its start, at its end and in
  a sample of the blocks between: 1,024 for the plan, and 4,096 just before formatting.
- A LUKS volume that was in use is replaced only with that confirmation, by an empty disk too.
- Anything that could not be read is unknown, and stops the run.
- A finished volume of this inventory is never formatted again, whatever was confirmed. A disk with
  its UUID and another volume key than the pinned one is not that volume. Another cluster's volume
  counts as other data.

Start at `plan_volume`. It refuses an unusable device, and then only these functions format one:

- `_plan_empty_disk`: the disk is empty. If the volume was in use, that needs a confirmation.
- `_plan_disk_with_data`: it holds other data, and ``volumes_wipe_confirm`` names it.
- `_plan_interrupted_format`: its header still has the label of an unfinished volume.
- `_plan_ebs_volume`: a volume without LUKS gets only a file system, and is never wiped.

Two later checks can still refuse. `operations.plan_or_refuse_volumes` does if the pin, a key backup
or the header shows that an unfinished volume was in use. `host.volume_setup.format_luks_volume`
inspects the disk again under a lock. The pin is the record on the host's root disk of a volume's
keys; a volume counts as having been in use once it has a recovery key.

One more function writes to an unformatted disk: `host.volume_setup.zero_sampled_blocks`. Only
`roles.ebs.operations` calls it, for an unused EBS volume that strongbox has created.
"""

from __future__ import annotations

import shlex
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from enum import Enum

from strongbox.operator_io.problem import Problem
from strongbox.operator_io.suggested_commands import format_option
from strongbox.roles.volumes.header_digest_check import Pin
from strongbox.roles.volumes.host.block_device import (
    BLKID_AMBIVALENT,
    BLKID_NOTHING,
    KINDS,
    ObservedDisk,
    OpenMapping,
)
from strongbox.roles.volumes.host.volume_setup import is_substituted
from strongbox.roles.volumes.luks2_header import LuksSummary
from strongbox.roles.volumes.names import label, luks_uuid, mapping
from strongbox.roles.volumes.refusal_reasons import (
    IF_REPLICATED,
    VolumeRefusalReason,
)
from strongbox.roles.volumes.settings import Volume, VolumesSettings, split_wipe_confirmations
from strongbox.roles.volumes.token import Purpose, Token

MOUNT_OPTIONS = frozenset({"noatime", "nodev", "nosuid", "noexec"})
GIB = 1 << 30
#: The minimum device size in bytes for each file system: xfsprogs 5.19 and later refuse less than
#: 300 MB.
SMALLEST = {"xfs": 330 << 20, "ext4": 64 << 20}
_CLOSED = OpenMapping(kernel="", uuid="")


def make_unfinished_volume_label(volume: str) -> str:
    """Return the LUKS label that a volume has from its formatting until it has a file system.

    A volume is mounted only once its label is final. One that still has this label has never held
    data, and may be formatted again.
    """
    return f"strongbox-new-{volume}"


@dataclass(frozen=True)
class DesiredVolume:
    """A declared volume. ``mount`` is its mount point, and ``host`` the host's
    ``volumes_host``, by default its ``common_hostname``. ``units`` are the services that use it,
    if strongbox manages them. ``has_only_copy`` is set if its host is known to have data that no
    other host has.
    """

    host: str
    name: str
    settings: Volume
    mount: str
    uuid: str
    units: tuple[str, ...] = field(default=(), compare=False)
    has_only_copy: bool = field(default=False, compare=False)

    @property
    def luks_label(self) -> str:
        return label(self.name)

    @property
    def mapping(self) -> str:
        return mapping(self.name)

    @property
    def is_luks(self) -> bool:
        return self.settings.encryption == "luks"

    def format_wipe_confirmation(self, serial: str) -> str:
        """Return the value of ``volumes_wipe_confirm`` that allows wiping the disk with this serial
        number.
        """
        return f"{self.host}:{serial}"


def list_desired_volumes(
    settings: VolumesSettings, cluster: str, hostname: str, base_dir: str
) -> list[DesiredVolume]:
    """Return the host's declared volumes, sorted so that parent mount points come first."""
    volumes = []
    for name, volume in settings.layout.items():
        mount, uuid = settings.mount_point(name, base_dir), luks_uuid(cluster, hostname, name)
        volumes.append(DesiredVolume(hostname, name, volume, mount, uuid))
    return sorted(volumes, key=lambda item: item.mount)


_ONLY_COPY = "a snapshot of it (strongbox help backup), as this host has data without replicas"
#: In the refusal of a volume without replicas, this begins the advice that gives up its data.
IF_DATA_IS_LOST = "; only if that data is lost for good, "
#: This ends the step that lists a header backup in the trust anchor.
FOR_A_NEW_HOST = "so that a new host can restore it"


#: Refusals that the operator can override by confirming host and serial number, as their remedy
#: says. They protect only data on a disk that nothing uses now.
CONFIRMABLE = frozenset(
    {
        VolumeRefusalReason.FOREIGN_LUKS,
        VolumeRefusalReason.OTHER_CLUSTER,
        VolumeRefusalReason.PARTITION_TABLE,
        VolumeRefusalReason.BACKUP_GPT,
        VolumeRefusalReason.FILESYSTEM,
        VolumeRefusalReason.LVM,
        VolumeRefusalReason.MD_MEMBER,
        VolumeRefusalReason.SWAP,
        VolumeRefusalReason.SIGNATURE,
        VolumeRefusalReason.AMBIVALENT,
        VolumeRefusalReason.DATA_WITHOUT_SIGNATURE,
        VolumeRefusalReason.SUBSTITUTED,
        VolumeRefusalReason.ZEROED,
    }
)
#: Candidate refusals as (condition, reason, detail). The first whose condition is true applies.
Reasons = Sequence[tuple[object, VolumeRefusalReason, str]]


def format_wipe_option(confirmed: str) -> str:
    return format_option("volumes_wipe_confirm", confirmed)


@dataclass(frozen=True)
class VolumeRefusal:
    """A decision not to touch a volume. ``str()`` gives one line for the operator, with the problem
    and its remedy.

    :param replaces: identifies the pinned volume key that a wipe would give up.
    :param confirmed: further values of ``volumes_wipe_confirm`` that the advised run needs.
    :param is_host_locked: another volume of the host is closed.
    """

    reason: VolumeRefusalReason
    volume: DesiredVolume
    detail: str = ""
    serial: str = ""
    replaces: str = ""
    confirmed: tuple[str, ...] = field(default=(), compare=False)
    is_host_locked: bool = field(default=False, compare=False)

    @property
    def confirmation(self) -> str:
        """What overrides this refusal in ``volumes_wipe_confirm``; empty if nothing does.

        One that replaces a volume names its key, so that it works only once.
        """
        is_identified = self.serial or self.reason is VolumeRefusalReason.ZEROED
        if self.reason not in CONFIRMABLE or not is_identified:
            return ""
        suffix = f"@{self.replaces}" if self.replaces else ""
        return self.volume.format_wipe_confirmation(f"{self.serial}{suffix}")

    def __str__(self) -> str:
        text = f"{self.reason.problem}: {self.reason.remedy}".format(
            host=self.volume.host,
            name=self.volume.name,
            device=self.volume.settings.device,
            detail=self.detail,
            mount=self.volume.mount,
            mapping=self.volume.mapping,
            filesystem=self.volume.settings.filesystem,
            ebs_volume=self.volume.settings.ebs_volume,
            wipe=self._format_wipe_advice(),
            close=self._format_close_command(),
        )
        if self.volume.has_only_copy:
            text = text.replace(f", {IF_REPLICATED}, an", f" {_ONLY_COPY}{IF_DATA_IS_LOST}use an")
        return f"volume {self.volume.name!r}: {text}"

    def describe(self) -> Problem:
        """Return the message, with a summary that omits any advice to give up the only copy."""
        summary, _, advice = str(self).partition(IF_DATA_IS_LOST)
        return Problem(str(self), summary=summary, advises_data_loss=bool(advice))

    def _format_close_command(self) -> str:
        volume = self.volume
        stop = f"sudo systemctl stop {shlex.join(volume.units)}; " if volume.units else ""
        return f"{stop}sudo umount {volume.mount}; sudo cryptsetup close {volume.mapping}"

    def _format_wipe_advice(self) -> str:
        device = self.volume.settings.device
        if not self.volume.is_luks:
            return (
                "if a host with another name set it up, set volumes_host to that name; otherwise "
                "declare another disk, or, if nothing on it is needed, wipe it by hand: wipefs "
                f"--all {device} && blkdiscard --zeroout {device}"
            )
        alternative = "attach the original disk" if self.replaces else "declare another disk"
        if not self.confirmation:
            return f"{alternative}, or wipe it by hand (it has no unique serial number to confirm)"
        values = dict.fromkeys(filter(None, (*self.confirmed, self.confirmation)))
        option = format_wipe_option(",".join(values))
        if self.replaces:
            deploys = ("unlock", "site") if self.is_host_locked else ("site",)
            command = " && ".join(f"strongbox run {deploy} {option}" for deploy in deploys)
            start = f"start with an empty volume: `{command}`"
            if self.volume.has_only_copy:
                return f"{alternative} or {_ONLY_COPY}{IF_DATA_IS_LOST}{start}"
            return f"{alternative}, or, {IF_REPLICATED}, {start}"
        return f"{alternative}, or, if nothing on it is needed, run once with {option}"


class VolumeAction(Enum):
    """The actions that set up, open and mount a volume. Each value is the text that the operator
    sees.
    """

    LOOK = "inspect it"
    REPAIR = "repair the damaged copy of its header from the intact copy"
    PIN = "pin its LUKS header on this host"
    CLOSE = "close the mapping that an interrupted run left open"
    FORMAT = "format"
    OPEN = "open"
    MAKE_FILESYSTEM = "create the file system"
    MOUNT = "mount"
    REMOUNT = "remount"
    FINISH = "set its final label"
    AUTHENTICATE = "authenticate its open mapping with the machine key"


class VolumeStepReason(Enum):
    """The reasons for an action on a volume. Each value is the text that the operator sees."""

    NO_PYTHON = "its state is unknown until python3 is installed"
    EMPTY = "the disk is empty"
    INTERRUPTED = "an earlier run was interrupted before the volume was ever mounted"
    WIPE_CONFIRMED = "the wipe was confirmed by serial number: all its data is destroyed"
    CLOSED = "it is closed"
    NEW = "it is new"
    UNMOUNTED = "it is not mounted"
    MOUNTED = "it is mounted already"
    OPTIONS = "its mount options differ"
    UNRECORDED = "its first mount was not recorded"
    UNPINNED = "the host has no pin that authenticates it"
    UNCHECKED = "the host has no check value of its volume key"
    TORN = "one of the two copies is damaged, for example by a power failure"


@dataclass(frozen=True)
class VolumeStep:
    """One planned action on a volume, with its reason.

    :param token: to open or authenticate an existing volume, the LUKS token whose key opens it.
    """

    action: VolumeAction
    why: VolumeStepReason
    token: Token | None = None

    def __str__(self) -> str:
        return f"{self.action.value}, as {self.why.value}"

    @property
    def destroys_data(self) -> bool:
        return self.action is VolumeAction.FORMAT and self.why is VolumeStepReason.WIPE_CONFIRMED


def is_new_volume_setup(steps: Sequence[VolumeStep]) -> bool:
    """Return whether the planned actions set up a new volume. It holds no data, so other roles can
    plan before it is mounted.
    """
    setup = {VolumeAction.FORMAT, VolumeAction.MAKE_FILESYSTEM, VolumeAction.FINISH}
    first_mount = VolumeStep(VolumeAction.MOUNT, VolumeStepReason.INTERRUPTED)
    return first_mount in steps or any(step.action in setup for step in steps)


def is_existing_volume(steps: Sequence[VolumeStep]) -> bool:
    """Return whether the planned actions are for a volume that is known to be set up."""
    is_unknown = any(step.action is VolumeAction.LOOK for step in steps)
    return not (is_unknown or is_new_volume_setup(steps))


def needs_unlocking(steps: Sequence[VolumeStep]) -> bool:
    """Return whether the steps open or mount an existing volume, whose data is therefore
    inaccessible now.
    """
    closed = {VolumeAction.OPEN, VolumeAction.MOUNT}
    return any(step.action in closed for step in steps) and not is_new_volume_setup(steps)


def plan_host_volumes(
    volumes: Sequence[DesiredVolume],
    seen: Mapping[str, ObservedDisk],
    volumes_by_uuid: Mapping[str, str],
    verified_ebs: frozenset[str] = frozenset(),
    confirmed: str = "",
) -> dict[str, list[VolumeStep] | VolumeRefusal]:
    """Return the actions that get each volume of a host mounted, or the reason to leave it
    untouched, by volume name.

    :param seen: the disks' state, by volume name. A missing entry means that the disk could not be
        inspected.
    :param volumes_by_uuid: a description of each volume of the cluster, such as ``"volume 'main' of
        kafka2"``, by LUKS UUID.
    :param verified_ebs: ids of EBS volumes that were verified to be encrypted.
    :param confirmed: ``HOST:SERIAL`` of each disk that may be wiped in this run.
    """
    results: dict[str, list[VolumeStep] | VolumeRefusal] = {}
    serials = [disk.serial for disk in seen.values()]
    for volume in volumes:
        uninspected = ObservedDisk(unknown=(f"{volume.settings.device} was not inspected",))
        disk = seen.get(volume.name, uninspected)
        # a shared serial number does not identify one disk
        if volume.is_luks and serials.count(disk.serial) > 1:
            disk = replace(disk, serial="")
        if other := _find_volume_on_same_disk(volume, volumes, seen):
            reason = VolumeRefusalReason.SAME_DISK
            results[volume.name] = VolumeRefusal(reason, volume, repr(other.name), disk.serial)
        else:
            results[volume.name] = plan_volume(
                volume, disk, volumes_by_uuid, verified_ebs, confirmed
            )
    return results | _combine_wipe_advice(results, confirmed)


def _find_volume_on_same_disk(
    volume: DesiredVolume, volumes: Sequence[DesiredVolume], disks: Mapping[str, ObservedDisk]
) -> DesiredVolume | None:
    """Return another volume that is declared on the same device, or on a part of it."""
    devices = {name: {disk.kernel, *disk.children} - {""} for name, disk in disks.items()}
    own_devices = devices.get(volume.name, set())
    for other in volumes:
        if other.name != volume.name and own_devices & devices.get(other.name, set()):
            return other
    return None


def _combine_wipe_advice(
    results: Mapping[str, list[VolumeStep] | VolumeRefusal], confirmed: str
) -> dict[str, VolumeRefusal]:
    """Return a host's refusals, each with advice that also covers its other volumes.

    Any refusal or closed volume stops a run, so a command for one disk alone would not work.
    """
    refusals = {name: item for name, item in results.items() if isinstance(item, VolumeRefusal)}
    is_locked = any(isinstance(item, list) and needs_unlocking(item) for item in results.values())
    replacements = [refusal.confirmation for refusal in refusals.values() if refusal.replaces]
    combined = {}
    for name, refusal in refusals.items():
        needed = (confirmed, *replacements) if refusal.replaces else (confirmed,)
        combined[name] = replace(refusal, confirmed=needed, is_host_locked=is_locked)
    return combined


def plan_volume(
    volume: DesiredVolume,
    seen: ObservedDisk,
    volumes_by_uuid: Mapping[str, str],
    verified_ebs: frozenset[str] = frozenset(),
    confirmed: str = "",
) -> list[VolumeStep] | VolumeRefusal:
    """Return the steps that get one volume mounted as declared, or a refusal."""
    disk_uuid, kind = seen.uuid, "an unencrypted file system"
    if seen.luks:
        disk_uuid, kind = seen.luks.uuid, "LUKS"
    is_this_volume = disk_uuid == volume.uuid and bool(seen.luks) is volume.is_luks
    is_other_volume = disk_uuid in volumes_by_uuid and not is_this_volume
    lacks_luks = volume.is_luks and disk_uuid == volume.uuid and not seen.luks
    # Under a mapping with the pinned key, only the header was overwritten.
    substituted = is_substituted(seen, volume.uuid) and not _has_pinned_key(volume.uuid, seen)
    reasons: Reasons = (
        (is_open_with_other_key(volume.uuid, seen), VolumeRefusalReason.OTHER_KEY, ""),
        (substituted and seen.mapping, VolumeRefusalReason.SUBSTITUTED_OPEN, ""),
        *_list_device_problems(volume, seen),
        *_list_mount_point_problems(volume, seen),
        (lacks_luks and is_other_volume, VolumeRefusalReason.SUBSTITUTED_PLAIN, ""),
        (
            is_other_volume,
            VolumeRefusalReason.OTHER_VOLUME,
            f"{volumes_by_uuid.get(disk_uuid)}, as {kind}",
        ),
    )
    if refusal := _find_first_refusal(volume, seen, reasons):
        return refusal
    if not volume.is_luks:
        return _plan_ebs_volume(volume, seen, verified_ebs)
    if seen.luks and is_this_volume and not substituted:
        return _plan_existing_luks_volume(volume, seen, seen.luks)
    return _plan_new_disk(volume, seen, confirmed)


def _has_pinned_key(uuid: str, disk: ObservedDisk) -> bool | None:
    """Return whether the volume is open with its pinned key; None if it is closed or untested."""
    return ((disk.mapping or _CLOSED).has_key_of or {}).get(uuid)


def is_open_with_other_key(uuid: str, seen: ObservedDisk) -> bool:
    """Return whether the volume's mapping does not have the check value of its pinned key.

    Overwriting the start of the disk has that effect too, and is refused for what it has destroyed.
    """
    is_whole = seen.luks and not seen.luks.damaged and (seen.mapping or _CLOSED).filesystem
    return bool(is_whole) and _has_pinned_key(uuid, seen) is False


def is_serving_during_reencryption(uuid: str, seen: ObservedDisk) -> bool:
    """Return whether the volume is mounted with a pinned key, and its re-encryption unfinished."""
    point, opened = seen.mount_point, seen.mapping or _CLOSED
    is_mounted = point.state == "mounted" and point.source == opened.kernel
    return bool(seen.header.mandatory_requirements and is_mounted and _has_pinned_key(uuid, seen))


def has_volume_in_use(volume: DesiredVolume, seen: ObservedDisk) -> bool:
    """Return whether the disk has this volume, with its setup finished, so that it may hold data.

    Its UUID then identifies it, and its size no longer has to.
    """
    if not volume.is_luks:
        return not seen.luks and seen.uuid == volume.uuid != seen.unfinished_filesystem
    luks = seen.luks or LuksSummary("")
    return luks.uuid == volume.uuid and luks.label != make_unfinished_volume_label(volume.name)


def _find_first_refusal(
    volume: DesiredVolume, disk: ObservedDisk, reasons: Reasons
) -> VolumeRefusal | None:
    for applies, reason, detail in reasons:
        if applies:
            return VolumeRefusal(reason, volume, detail, disk.serial)
    return None


def _list_device_problems(volume: DesiredVolume, disk: ObservedDisk) -> Reasons:
    """Return a (condition, reason, detail) entry for each way a device can be unusable: unreadable,
    absent, ambiguous, read-only, or of the wrong kind or size.
    """
    settings, gib = volume.settings, disk.size / GIB
    kind, smallest = settings.filesystem, SMALLEST[settings.filesystem]
    # By its EBS volume id, its open mapping or its UUID.
    is_identified = not volume.is_luks or disk.mapping or has_volume_in_use(volume, disk)
    return (
        (disk.unknown, VolumeRefusalReason.UNREADABLE, "".join(disk.unknown[:1])),
        (not disk.kernel, VolumeRefusalReason.ABSENT, ""),
        (
            disk.rivals and not is_identified,
            VolumeRefusalReason.SHARED_LINK,
            ", ".join((disk.kernel, *disk.rivals)),
        ),
        (disk.kind not in KINDS, VolumeRefusalReason.WRONG_KIND, disk.kind or "unknown"),
        (
            not settings.min_gib <= gib <= settings.max_gib and not has_volume_in_use(volume, disk),
            VolumeRefusalReason.WRONG_SIZE,
            f"{gib:.3f} GiB",
        ),
        (
            disk.size < smallest,
            VolumeRefusalReason.TOO_SMALL,
            f"{kind}, which needs {smallest >> 20} MiB",
        ),
        (disk.read_only, VolumeRefusalReason.READ_ONLY, ""),
    )


def _list_mount_point_problems(volume: DesiredVolume, disk: ObservedDisk) -> Reasons:
    """Return a (condition, reason, detail) entry for each way a mount point or device-mapper name
    can be unusable or taken.
    """
    point, opened = disk.mount_point, disk.mapping or _CLOSED
    is_ours = volume.is_luks and opened.has_luks_uuid(volume.uuid) and opened.on == (disk.kernel,)
    on = ", ".join(opened.on) or "a device that no longer exists"
    source = disk.kernel if not volume.is_luks else disk.mapping and opened.kernel
    is_taken = point.state == "mounted" and point.source != source
    is_known = point.state in ("absent", "empty", "mounted")
    # While cryptsetup re-encrypts a volume, it puts devices of its own below the mapping.
    is_reencrypting = opened.has_luks_uuid(volume.uuid) and disk.header.mandatory_requirements
    return (
        (is_reencrypting and not is_ours, VolumeRefusalReason.REENCRYPTING, ""),
        (disk.mapping and not is_ours, VolumeRefusalReason.MAPPING_ELSEWHERE, on),
        (point.conflict, VolumeRefusalReason.CONFLICT, ", ".join(point.conflict)),
        (point.state in ("link", "file"), VolumeRefusalReason.MOUNT_NOT_A_FOLDER, ""),
        (point.state == "full", VolumeRefusalReason.MOUNT_NOT_EMPTY, ""),
        (is_taken, VolumeRefusalReason.MOUNT_TAKEN, point.source or "another file system"),
        (not is_known, VolumeRefusalReason.UNREADABLE, f"{volume.mount} could not be inspected"),
    )


def _plan_existing_luks_volume(
    volume: DesiredVolume, disk: ObservedDisk, luks: LuksSummary
) -> list[VolumeStep] | VolumeRefusal:
    """Return the steps for a disk that has this volume's LUKS header, or a refusal."""
    problems = (*_list_header_problems(volume, disk, luks), *_list_other_users(volume, disk))
    if refusal := _find_first_refusal(volume, disk, problems):
        return refusal

    is_unfinished = luks.label == make_unfinished_volume_label(volume.name)
    if is_unfinished and disk.mount_point.state != "mounted":
        return _plan_interrupted_format(volume, disk)

    token = luks.keys.machine_key_token
    if token is None:
        return VolumeRefusal(VolumeRefusalReason.KEY_UNKNOWN, volume, _explain_missing_key(luks))

    steps = []
    if luks.torn:
        steps.append(VolumeStep(VolumeAction.REPAIR, VolumeStepReason.TORN))
    if not disk.mapping:
        steps.append(VolumeStep(VolumeAction.OPEN, VolumeStepReason.CLOSED, token))
        steps.append(VolumeStep(VolumeAction.MOUNT, VolumeStepReason.CLOSED))
        return steps

    # The volume is open already.
    if refusal := _find_first_refusal(
        volume, disk, _list_filesystem_problems(volume, disk.mapping)
    ):
        return refusal
    checked_uuids = disk.mapping.has_key_of
    if checked_uuids is not None and volume.uuid not in checked_uuids:
        steps.append(VolumeStep(VolumeAction.AUTHENTICATE, VolumeStepReason.UNCHECKED, token))
    if is_unfinished:
        # Only a manual mount happens before the final label, and the volume may then hold data.
        steps.append(VolumeStep(VolumeAction.FINISH, VolumeStepReason.MOUNTED))
    return [*steps, *_plan_mount_steps(volume, disk)]


def _plan_interrupted_format(
    volume: DesiredVolume, disk: ObservedDisk
) -> list[VolumeStep] | VolumeRefusal:
    """Format a volume again that was never mounted, as its key may never have been stored."""
    steps = _plan_format_and_mount_steps(VolumeStepReason.INTERRUPTED)
    if disk.mapping:
        return [VolumeStep(VolumeAction.CLOSE, VolumeStepReason.INTERRUPTED), *steps]
    return _find_first_refusal(volume, disk, _list_disk_in_use_problems(disk)) or steps


def _list_header_problems(volume: DesiredVolume, disk: ObservedDisk, luks: LuksSummary) -> Reasons:
    """Return a (condition, reason, detail) entry for each way a LUKS header can be damaged."""
    has_first_copy = disk.blkid == 0 and disk.type == "crypto_LUKS" and not disk.partition_table
    overwritten_by = disk.partition_table or disk.type or ", ".join(disk.signatures)
    # The first copy is written first, so the label in the second may be long out of date.
    is_unfinished = luks.label == make_unfinished_volume_label(volume.name)
    is_label_doubtful = is_unfinished and luks.torn == "first"
    reason = VolumeRefusalReason.DAMAGED_HEADER
    return (
        (luks.damaged, reason, luks.damaged),
        (not has_first_copy, reason, f"the first copy is gone, overwritten by {overwritten_by}"),
        (is_label_doubtful, reason, "the first copy is damaged"),
    )


def _list_other_users(volume: DesiredVolume, disk: ObservedDisk) -> Reasons:
    """Return a (condition, reason, detail) entry for each use of a LUKS volume other than its own
    mapping and mount.
    """
    opened = disk.mapping or _CLOSED
    holders = [*opened.holders, *(name for name in disk.holders if name != opened.kernel)]
    return (
        (holders, VolumeRefusalReason.HELD, ", ".join(holders)),
        _detect_mounted_elsewhere(volume, opened.mounted),
        (disk.mounted, VolumeRefusalReason.MOUNTED, ", ".join(disk.mounted)),
    )


def _list_filesystem_problems(volume: DesiredVolume, opened: OpenMapping) -> Reasons:
    is_other_kind = opened.filesystem != volume.settings.filesystem
    return (
        (not opened.filesystem, VolumeRefusalReason.NO_FILESYSTEM, ""),
        (is_other_kind, VolumeRefusalReason.OTHER_FILESYSTEM, opened.filesystem),
    )


def _explain_missing_key(luks: LuksSummary) -> str:
    """Return why a header has no usable token for the machine key."""
    first_damage = next(iter(luks.keys.damaged.values()), "")
    if first_damage:
        return first_damage
    if any(not token.staged for token in luks.keys.tokens):
        return "its LUKS token names a keyslot that is gone"
    return "it has no LUKS token of type strongbox"


def _detect_mounted_elsewhere(
    volume: DesiredVolume, mounted: Sequence[str]
) -> tuple[object, VolumeRefusalReason, str]:
    elsewhere = ", ".join(path for path in mounted if path != volume.mount)
    return elsewhere, VolumeRefusalReason.MOUNTED_ELSEWHERE, elsewhere


def _plan_mount_steps(volume: DesiredVolume, disk: ObservedDisk) -> list[VolumeStep]:
    is_new = volume.uuid in disk.never_mounted
    if disk.mount_point.state != "mounted":
        why = VolumeStepReason.INTERRUPTED if is_new else VolumeStepReason.UNMOUNTED
        return [VolumeStep(VolumeAction.MOUNT, why)]
    if is_new:  # this step removes the host's record
        return [VolumeStep(VolumeAction.REMOUNT, VolumeStepReason.UNRECORDED)]
    if not disk.mount_point.options >= MOUNT_OPTIONS:
        return [VolumeStep(VolumeAction.REMOUNT, VolumeStepReason.OPTIONS)]
    return []


def _plan_format_and_mount_steps(why: VolumeStepReason) -> list[VolumeStep]:
    then = (
        VolumeAction.OPEN,
        VolumeAction.MAKE_FILESYSTEM,
        VolumeAction.FINISH,
        VolumeAction.MOUNT,
    )
    return [
        VolumeStep(VolumeAction.FORMAT, why),
        *(VolumeStep(action, VolumeStepReason.NEW) for action in then),
    ]


def _plan_new_disk(
    volume: DesiredVolume, disk: ObservedDisk, confirmed: str
) -> list[VolumeStep] | VolumeRefusal:
    """Return the actions that set up a volume on a disk that does not have it, or the reason to
    leave the disk untouched.
    """
    header_gone = (disk.mapping, VolumeRefusalReason.HEADER_GONE, "")
    uses = (header_gone, *_list_disk_in_use_problems(disk))
    if refusal := _find_first_refusal(volume, disk, uses):
        return refusal  # no confirmation overrides these
    pin = Pin.from_json(disk.header.pins.get(volume.uuid, ""))
    if refusal := _find_first_refusal(volume, disk, _list_existing_data_problems(volume, disk)):
        return _plan_disk_with_data(refusal, pin, confirmed)
    return _plan_empty_disk(volume, disk, pin, confirmed)


def _plan_empty_disk(
    volume: DesiredVolume, disk: ObservedDisk, pin: Pin, confirmed: str
) -> list[VolumeStep] | VolumeRefusal:
    """Format an empty disk. If it takes the place of a volume that was in use, the operator must
    confirm that.
    """
    was_in_use = volume.is_luks and pin.list_entries(Purpose.RECOVERY)
    if was_in_use:
        refusal = VolumeRefusal(
            VolumeRefusalReason.ZEROED, volume, serial=disk.serial, replaces=_get_short_key_id(pin)
        )
        if not _is_wipe_confirmed(refusal, pin, confirmed):
            return refusal
    # Not WIPE_CONFIRMED, even for a replacement: this disk holds nothing that could be lost.
    why = VolumeStepReason.INTERRUPTED if disk.mark else VolumeStepReason.EMPTY
    return _plan_format_and_mount_steps(why)


def _plan_disk_with_data(
    refusal: VolumeRefusal, pin: Pin, confirmed: str
) -> list[VolumeStep] | VolumeRefusal:
    """Wipe and format a disk that *refusal* protects, if the operator has confirmed that."""
    if refusal.reason is VolumeRefusalReason.SUBSTITUTED:
        refusal = replace(refusal, replaces=_get_short_key_id(pin))
    if not _is_wipe_confirmed(refusal, pin, confirmed):
        return refusal
    return _plan_format_and_mount_steps(VolumeStepReason.WIPE_CONFIRMED)


def _is_wipe_confirmed(refusal: VolumeRefusal, pin: Pin, confirmed: str) -> bool:
    """Return whether *confirmed*, the value of ``volumes_wipe_confirm``, overrides the refusal."""
    if not refusal.confirmation:
        return False
    confirmations = split_wipe_confirmations(confirmed)
    if refusal.confirmation in confirmations:
        return True
    if refusal.reason is not VolumeRefusalReason.DATA_WITHOUT_SIGNATURE:
        return False
    # HOST:SERIAL@KEY also finishes a replacement that was interrupted after the wipe.
    pinned_key_id = _get_short_key_id(pin)
    for confirmation in confirmations:
        host_and_serial, _, key_id = confirmation.rpartition("@")
        if host_and_serial == refusal.confirmation and pinned_key_id in ("", key_id):
            return True
    return False


def _get_short_key_id(pin: Pin) -> str:
    """Return the ``KEY`` of a confirmation, which identifies the pinned volume key."""
    return pin.volume_key[:8]


def _list_disk_in_use_problems(disk: ObservedDisk) -> Reasons:
    """Return a (condition, reason, detail) entry for each sign that a disk is in use, including a
    line in fstab, crypttab or mdstat.
    """
    return (
        (disk.mounted, VolumeRefusalReason.MOUNTED, ", ".join(disk.mounted)),
        (disk.swap, VolumeRefusalReason.SWAP_IN_USE, ""),
        (disk.holders, VolumeRefusalReason.HELD, ", ".join(disk.holders)),
        (disk.listed, VolumeRefusalReason.LISTED, ", ".join(dict.fromkeys(disk.listed))),
        (not disk.exclusive, VolumeRefusalReason.BUSY, ""),
    )


def _list_existing_data_problems(volume: DesiredVolume, disk: ObservedDisk) -> Reasons:
    """Return a (condition, reason, detail) entry for each sign of existing data on a disk. Only for
    a blank disk is no condition true.
    """
    device, luks, type_ = volume.settings.device, disk.luks or LuksSummary(""), disk.type
    is_unread = type_ == "crypto_LUKS" and not disk.luks
    is_strongbox = luks.label.startswith("strongbox-") or luks.keys.tokens or luks.keys.damaged
    table = disk.partition_table or ", ".join(disk.children)
    has_backup_gpt = any(item.endswith(" gpt") for item in disk.signatures)
    is_known = disk.blkid == BLKID_NOTHING and None not in (disk.head_zero, disk.tail_zero)
    is_blank = disk.is_blank() or (volume.is_luks and disk.is_blank(but_for=volume.uuid))
    return (
        (is_unread, VolumeRefusalReason.UNREADABLE, f"the header of {device} could not be read"),
        # It may be this very volume: its header's content is lost or unreliable.
        (luks.damaged, VolumeRefusalReason.DAMAGED_HEADER, luks.damaged),
        (is_substituted(disk, volume.uuid), VolumeRefusalReason.SUBSTITUTED, ""),
        (is_strongbox, VolumeRefusalReason.OTHER_CLUSTER, luks.uuid),
        (disk.luks, VolumeRefusalReason.FOREIGN_LUKS, luks.uuid),
        (disk.blkid == BLKID_AMBIVALENT, VolumeRefusalReason.AMBIVALENT, ""),
        (table, VolumeRefusalReason.PARTITION_TABLE, table),
        (type_ == "swap", VolumeRefusalReason.SWAP, ""),
        (type_ == "LVM2_member", VolumeRefusalReason.LVM, ""),
        (type_.endswith("_raid_member"), VolumeRefusalReason.MD_MEMBER, type_),
        (type_.endswith("_member"), VolumeRefusalReason.SIGNATURE, type_),
        (type_, VolumeRefusalReason.FILESYSTEM, type_),
        (has_backup_gpt, VolumeRefusalReason.BACKUP_GPT, ""),
        (disk.signatures, VolumeRefusalReason.SIGNATURE, ", ".join(disk.signatures)),
        (not is_known, VolumeRefusalReason.UNREADABLE, f"what is on {device} could not be read"),
        (not is_blank, VolumeRefusalReason.DATA_WITHOUT_SIGNATURE, ""),
    )


def _plan_ebs_volume(
    volume: DesiredVolume, disk: ObservedDisk, verified_ebs: frozenset[str]
) -> list[VolumeStep] | VolumeRefusal:
    """Return the steps for a volume that EBS encrypts, and that has no LUKS, or a refusal."""
    volume_id = volume.settings.ebs_volume
    is_other_disk = disk.serial != volume_id.replace("-", "")
    reasons: Reasons = (
        (is_other_disk, VolumeRefusalReason.EBS_OTHER_DISK, disk.serial or "none"),
        (volume_id not in verified_ebs, VolumeRefusalReason.EBS_UNVERIFIED, volume_id),
    )
    if refusal := _find_first_refusal(volume, disk, reasons):
        return refusal

    if disk.unfinished_filesystem == volume.uuid:
        refusal = _find_first_refusal(volume, disk, _list_disk_in_use_problems(disk))
        return refusal or _plan_mkfs_and_mount_steps(VolumeStepReason.INTERRUPTED)

    has_filesystem = disk.uuid == volume.uuid and disk.blkid == 0 and not disk.partition_table
    if has_filesystem:
        is_other_kind = disk.type != volume.settings.filesystem
        reasons = (
            (is_other_kind, VolumeRefusalReason.OTHER_FILESYSTEM, disk.type),
            (disk.holders, VolumeRefusalReason.HELD, ", ".join(disk.holders)),
            _detect_mounted_elsewhere(volume, disk.mounted),
        )
        return _find_first_refusal(volume, disk, reasons) or _plan_mount_steps(volume, disk)

    # Never wipe an EBS volume: without a LUKS header, nothing would mark an interrupted wipe.
    result = _plan_new_disk(volume, disk, confirmed="")
    if isinstance(result, VolumeRefusal):
        return result
    return _plan_mkfs_and_mount_steps(result[0].why)


def _plan_mkfs_and_mount_steps(why: VolumeStepReason) -> list[VolumeStep]:
    return [
        VolumeStep(VolumeAction.MAKE_FILESYSTEM, why),
        VolumeStep(VolumeAction.MOUNT, VolumeStepReason.NEW),
    ]


def choose_dm_crypt_flags(volume: Volume, rotational: bool) -> tuple[str, ...]:
    """Return the dm-crypt flags for discards and work queues, as crypttab names them. See `Volume`
    for the defaults.
    """
    spins = rotational if volume.rotational is None else volume.rotational
    discard = not spins if volume.discard is None else volume.discard
    workqueues = spins if volume.workqueues is None else volume.workqueues
    discard_flags = ["discard"] if discard else []
    return (*discard_flags, *(() if workqueues else ("no-read-workqueue", "no-write-workqueue")))


def describe_volume_steps(
    volume: DesiredVolume, steps: Sequence[VolumeStep], seen: ObservedDisk
) -> list[str]:
    """Return a line for each step. The first names the disk, as does one that formats it, and no
    reason is given twice.
    """
    device = _describe_device(volume, seen)
    lines = []
    for index, step in enumerate(steps):
        names_device = index == 0 or step.action is VolumeAction.FORMAT
        where = f" on {device}" if names_device else ""
        is_explained = any(earlier.why is step.why for earlier in steps[:index])
        text = step.action.value if is_explained and not step.destroys_data else str(step)
        lines.append(f"volume {volume.name!r}{where}: {text}")
    return lines


def _describe_device(volume: DesiredVolume, disk: ObservedDisk) -> str:
    if not disk.kernel:
        return volume.settings.device
    serial = f", serial {disk.serial}" if disk.serial else ""
    return f"{volume.settings.device} ({disk.kernel}, {disk.size / GIB:.1f} GiB{serial})"
