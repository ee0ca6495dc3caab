"""The text of each reason to refuse a volume. `plan` decides when one applies."""

from __future__ import annotations

from enum import Enum

_RESTORE = "restore the header: strongbox run restore-header --volumes-restore {host}/{name}"
SUBSTITUTION_PAGE = "see 'Replace a substituted disk' in strongbox help volume-keys"
IF_REPLICATED = "if other hosts have replicas of its data"
_STOP_AND_CLOSE = (
    "stop the services that use it now, and close it: run `{close}` on the host, then strongbox "
    f"run unlock, which opens it or prints the next step ({SUBSTITUTION_PAGE})"
)


class VolumeRefusalReason(Enum):
    """The reasons to refuse a volume, each as a problem and its remedy.

    Each needs both, as a page of the manual is generated from them. `VolumeRefusal` fills in
    placeholders such as ``{device}``.
    """

    ABSENT = "{device} does not exist", "attach the disk, or correct volumes_layout"
    UNREADABLE = (
        "its state is unknown: {detail}",
        "fix the cause (see dmesg), then run again; if the disk has failed, see 'Replace a failed "
        "disk' in strongbox help volumes",
    )
    WRONG_KIND = (
        "{device} has the unsupported device type {detail}",
        "declare a disk, a partition, an LVM volume or a multipath device",
    )
    WRONG_SIZE = (
        "{device} has {detail}, outside min_gib and max_gib",
        "check that it is the right disk, then correct volumes_layout",
    )
    TOO_SMALL = (
        "{device} is too small for {detail}",
        "use a larger disk, or ext4, which needs less space than xfs",
    )
    READ_ONLY = (
        "{device} is read-only",
        "make it writable (check blockdev --getro and the storage system), or declare another disk",
    )
    SAME_DISK = (
        "{device} is the same disk as volume {detail}",
        "declare a separate disk for each volume",
    )
    SHARED_LINK = (
        "{device} is a name of several disks ({detail}), and can move between them",
        "declare a link that only the right disk has (udevadm info --query=symlink /dev/DISK lists "
        "a disk's links)",
    )
    REENCRYPTING = (
        "it is being re-encrypted",
        "wait until that has ended, then finish it with `strongbox run reencrypt-volumes "
        "--volumes-reencrypt-confirm {host}/{name}`",
    )
    MAPPING_ELSEWHERE = (
        "/dev/mapper/{mapping} is open on {detail}",
        "inspect that mapping (dmsetup table), and close it (cryptsetup close) if nothing needs "
        "it; if common_cluster, common_hostname or the volume's name was changed, set it back "
        "instead",
    )
    MOUNT_TAKEN = "{detail} is mounted on {mount}", "unmount it, or declare another mount point"
    MOUNT_NOT_EMPTY = (
        "{mount} contains files while nothing is mounted there",
        "they are unencrypted and the mount would hide them; review them and move them away",
    )
    MOUNT_NOT_A_FOLDER = (
        "{mount} is not a folder, or there is a symbolic link in its path",
        "declare the real path",
    )
    MOUNTED_ELSEWHERE = "the volume is mounted on {detail}, not on {mount}", "unmount it there"
    CONFLICT = (
        "{detail} has an entry that strongbox does not manage for {mount} or {mapping}",
        "remove that entry",
    )
    MOUNTED = (
        "{device} is in use, mounted on {detail}",
        "declare another disk, or unmount it first",
    )
    HELD = "{device} is in use by {detail}", "declare another disk, or release it first"
    SWAP_IN_USE = "{device} is in use as swap", "declare another disk, or swapoff first"
    LISTED = "{device} is listed in {detail}", "declare another disk, or remove that entry first"
    BUSY = (
        "{device} is open in another process or in the kernel",
        "declare another disk, or stop whatever uses it",
    )
    FOREIGN_LUKS = (
        "{device} holds a LUKS volume that strongbox did not create (UUID {detail})",
        "{wipe}",
    )
    OTHER_VOLUME = (
        "{device} is the disk of {detail}",
        "attach it there, or erase it there first (strongbox help volume-keys); no confirmation "
        "allows formatting it",
    )
    OTHER_CLUSTER = (
        "{device} is a volume of another cluster, host or name (LUKS UUID {detail})",
        "if common_cluster, common_hostname or the volume's name was changed, set it back (or set "
        "volumes_host to the former host name), as the disk then holds this host's data; otherwise "
        "attach the disk where it belongs; {wipe}",
    )
    PARTITION_TABLE = "{device} has a partition table ({detail})", "{wipe}"
    BACKUP_GPT = (
        "{device} has a backup GPT at its end, so it was partitioned and has lost its primary GPT",
        "{wipe}",
    )
    FILESYSTEM = "{device} holds a file system ({detail})", "{wipe}"
    LVM = "{device} is an LVM physical volume", "{wipe}"
    MD_MEMBER = "{device} is a member of a RAID array ({detail})", "{wipe}"
    SWAP = "{device} is swap space, not in use now", "{wipe}"
    SIGNATURE = "{device} holds {detail}", "{wipe}"
    AMBIVALENT = "{device} has signatures of several kinds (wipefs {device} lists them)", "{wipe}"
    DATA_WITHOUT_SIGNATURE = (
        "{device} has no signature but is not empty",
        "find out whether it has lost its header, is encrypted without one, or was filled with "
        "random data; {wipe}",
    )
    DAMAGED_HEADER = (
        "{device} has a damaged LUKS header: {detail}",
        f"something overwrote it; {_RESTORE}",
    )
    HEADER_GONE = (
        "{device} has lost its LUKS header while the volume is open",
        f"do not close it or reboot before you {_RESTORE}",
    )
    OTHER_KEY = (
        "/dev/mapper/{mapping} is open with another volume key than the pinned one, so whoever "
        "has that key can read what is written to it",
        _STOP_AND_CLOSE,
    )
    SUBSTITUTED_OPEN = (
        "{device} is open, and its LUKS header is not authentic: it has another volume key, so "
        "whoever made it may be able to read what is written to it",
        _STOP_AND_CLOSE,
    )
    SUBSTITUTED = (
        "the LUKS header of {device} is not authentic: it has another volume key, so the disk may "
        "have been substituted",
        "do not open it, and first rule out a restored snapshot (strongbox help backup) or an "
        f"overwritten header ({SUBSTITUTION_PAGE}); {{wipe}}",
    )
    SUBSTITUTED_PLAIN = (
        "{device} has this volume's UUID on an unencrypted file system, so the disk may have been "
        "substituted",
        "if you changed its encryption in volumes_layout, set that back; otherwise do not mount "
        f"it, and attach the original disk or, {IF_REPLICATED}, an empty one "
        f"({SUBSTITUTION_PAGE})",
    )
    ZEROED = (
        "{device} is empty, but this volume was in use, so its disk was replaced or zeroed",
        "{wipe}",
    )
    KEY_UNKNOWN = (
        "the LUKS header of {device} has no usable machine key ({detail})",
        f"{_RESTORE} (see strongbox help volume-keys)",
    )
    NO_FILESYSTEM = (
        "the volume is open, but its file system is gone",
        "it is never formatted again; inspect it, then erase or replace the disk (strongbox help "
        "volume-keys), and Kafka refills it from the other replicas",
    )
    OTHER_FILESYSTEM = (
        "the volume holds {detail}, but volumes_layout declares {filesystem}",
        "correct filesystem in volumes_layout",
    )
    EBS_UNVERIFIED = (
        "{detail} is not in /etc/strongbox/ebs-verified, so it may be unencrypted",
        "run `strongbox run ebs`, which verifies it",
    )
    EBS_OTHER_DISK = (
        "{device} has the serial number {detail}: it is not the EBS volume {ebs_volume}",
        "correct device or ebs_volume in volumes_layout",
    )

    def __init__(self, problem: str, remedy: str) -> None:
        self.problem = problem
        self.remedy = remedy
