"""Describes a host's volumes, and renders their fstab and crypttab entries and mount check. Pure.

The mount check is a script that keeps a service from starting unless its directories are encrypted.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import cached_property

from strongbox.compliance.cryptoperiods import Cryptoperiods
from strongbox.custody.key_backups import KeyBackupStore
from strongbox.custody.protocol import Custody, KeyContext
from strongbox.engine.file_plan import ManagedDirectory, ManagedFile
from strongbox.roles.volumes import plan, scripts
from strongbox.roles.volumes.boot.files import SOCKET as KEY_SOCKET
from strongbox.roles.volumes.erasure_log import ErasureLog
from strongbox.roles.volumes.header_digest_check import DECLARED
from strongbox.roles.volumes.names import MAIN, luks_uuid
from strongbox.roles.volumes.plan import MOUNT_OPTIONS, DesiredVolume
from strongbox.roles.volumes.settings import VolumesSettings
from strongbox.system.distros import PackageNeed

GUARD = "/usr/local/libexec/strongbox/guard"


@dataclass(frozen=True)
class LuksVolume:
    """Identifies one LUKS volume for key management: its cluster, host, name and device.

    :param host: the hostname, as used in the header's UUID and in the keys' encryption context.
    :param confirmed: the operator accepts the volume's header in this run, even if it is not
        authentic.
    """

    cluster: str
    host: str
    volume: str
    device: str
    confirmed: bool = field(default=False, compare=False)

    @cached_property
    def uuid(self) -> str:
        return luks_uuid(self.cluster, self.host, self.volume)

    @property
    def name(self) -> str:
        """The volume's name in messages and confirmation settings: ``HOST/VOLUME``."""
        return f"{self.host}/{self.volume}"

    def make_encryption_context(self, purpose: str) -> KeyContext:
        """Return the encryption context that binds a wrapped key to this volume and to
        *purpose*.
        """
        return KeyContext(self.cluster, self.host, self.volume, purpose)


@dataclass(frozen=True)
class VolumesHost:
    """All inputs of the volumes role for one host.

    :param custody: returns the client for the key service that wraps LUKS keys, which all hosts of
        a run share. It is contacted only to format or open a volume, or to change keys.
    :param volumes_by_uuid: a description of each volume of the cluster, by LUKS UUID.
    :param unit: name of the service that stores its data on the volumes, such as ``kafka``;
        empty if strongbox does not manage it.
    :param records_dir: directory on the operator's machine with recovery keys and header backups.
    :param other_units: the other services of a shared host.
    :param erasure_log: where erasures are recorded; None for nowhere.
    :param revocation: returns how to revoke the host's access to the key service.
    :param trust_folder: the cluster's trust anchor, which lists the authentic header backups.
    :param has_only_copy: the host is known to have data that no other host has.
    """

    cluster: str
    hostname: str
    base_dir: str
    settings: VolumesSettings
    custody: Callable[[], Custody]
    volumes_by_uuid: Mapping[str, str]
    unit: str
    records_dir: str
    cryptoperiods: Cryptoperiods = field(default_factory=Cryptoperiods)
    other_units: Sequence[str] = ()
    erasure_log: ErasureLog | None = None
    revocation: Callable[[], str] = field(default=str, compare=False)
    trust_folder: str = ""
    has_only_copy: bool = False

    @property
    def key_backup_store(self) -> KeyBackupStore:
        """The store of recovery keys and header backups on the operator's machine."""
        return KeyBackupStore(self.records_dir, self.custody(), self.trust_folder)

    @property
    def commit_reminder(self) -> str:
        """The next step after a run has changed key backups."""
        anchor = f", together with {self.trust_folder}" if self.trust_folder else ""
        return f"commit the key backups in {self.records_dir}{anchor}"

    @property
    def luks_volumes(self) -> list[LuksVolume]:
        """The host's LUKS volumes, sorted by name. Volumes that only EBS encrypts are left out."""
        confirmed = self.settings.header_confirm.split(",")
        return [
            LuksVolume(
                cluster=self.cluster,
                host=self.hostname,
                volume=name,
                device=volume.device,
                confirmed=f"{self.hostname}/{name}" in confirmed,
            )
            for name, volume in sorted(self.settings.layout.items())
            if volume.encryption == "luks"
        ]

    @property
    def desired_volumes(self) -> list[DesiredVolume]:
        volumes = plan.list_desired_volumes(
            self.settings, self.cluster, self.hostname, self.base_dir
        )
        volumes = [replace(volume, has_only_copy=self.has_only_copy) for volume in volumes]
        if not self.unit:
            return volumes
        # systemctl ignores a pattern that matches no unit.
        on_main = (self.unit, *self.other_units, "host-audit*", "host-metrics*")
        return [
            replace(volume, units=on_main if volume.name == MAIN else (self.unit,))
            for volume in volumes
        ]

    def make_machine_key_wrap_context(self, volume: str) -> KeyContext:
        return KeyContext(self.cluster, self.hostname, volume, "volume")


def render_mount_check_files(host: VolumesHost) -> list[ManagedDirectory | ManagedFile]:
    """Return the script that keeps a service from starting without its encrypted volumes, its list
    of volumes, and the directories for both.
    """
    declared = "# Written by strongbox: KIND MOUNT-POINT MAPPING-OR-EBS-VOLUME\n"
    for volume in host.desired_volumes:
        kind, name = (
            ("luks", volume.mapping) if volume.is_luks else ("ebs", volume.settings.ebs_volume)
        )
        declared += f"{kind} {volume.mount} {name}\n"
    declared += "".join(
        f"pinned {volume.mapping}\nchecked {volume.mapping} {volume.uuid}\n"
        for volume in host.desired_volumes
        if volume.is_luks
    )
    return [
        ManagedDirectory("/usr/local/libexec", "root", "root", "755"),
        ManagedDirectory("/usr/local/libexec/strongbox", "root", "root", "755"),
        ManagedFile(GUARD, scripts.read_start_guard_script(), "root", "root", "755"),
        ManagedDirectory("/etc/strongbox", "root", "root", "755"),
        ManagedFile(DECLARED, declared.encode(), "root", "root", "600"),
    ]


def render_crypttab_lines(host: VolumesHost, rotational: Mapping[str, bool]) -> list[str]:
    """Return the crypttab lines for the volumes that the host unlocks at boot; none if the operator
    unlocks them.

    They name the declared device, not the UUID, which a forgotten copy of the disk would share.
    ``x-initrd.attach`` makes systemd close a volume after everything else has stopped. Without it,
    systemd waits for a volume that it did not open itself (as after the first setup), and the
    shutdown hangs. The option has a value, which systemd's generator ignores, because dracut copies
    a line with the bare option into the initramfs, where no key is available.

    :param rotational: whether each volume is on a spinning disk, by volume name.
    """
    if host.settings.unlock != "boot":
        return []
    lines = []
    for volume in host.desired_volumes:
        if volume.is_luks:
            flags = plan.choose_dm_crypt_flags(volume.settings, rotational[volume.name])
            options = ",".join(("luks,_netdev,nofail,headless=true,x-initrd.attach=yes", *flags))
            lines.append(f"{volume.mapping} {volume.settings.device} {KEY_SOCKET} {options}")
    return lines


def render_fstab_lines(host: VolumesHost) -> list[str]:
    """Return the fstab lines for the volumes that are mounted at boot.

    Volumes that the operator unlocks get no line, not even with ``noauto``: a unit with a directory
    on one would pull the mount in at boot, and fail when the device does not appear within 90 s.
    """
    lines = []
    for volume in host.desired_volumes:
        options = ",".join(sorted(MOUNT_OPTIONS))
        if not volume.is_luks:
            source = f"UUID={volume.uuid}"
        elif host.settings.unlock == "boot":
            source, options = f"/dev/mapper/{volume.mapping}", f"{options},_netdev"
        else:
            continue
        lines.append(
            f"{source} {volume.mount} {volume.settings.filesystem} "
            f"{options},nofail,x-systemd.device-timeout=infinity 0 0"
        )
    return lines


def get_unit_mounts_and_check_command(
    host: VolumesHost, folders: Sequence[str]
) -> tuple[tuple[str, ...], str]:
    """Return the mount points that a systemd unit needs to write to *folders*, and its start guard
    command.

    The command (``ExecStartPre=+``) refuses the start unless the folders are encrypted. The unit
    lists the mount points in ``RequiresMountsFor=`` and ``ConditionPathIsMountPoint=``, so it waits
    for volumes that are mounted at boot. If the operator unlocks them, the unit stays inactive
    until deploys/unlock.py starts it.
    """
    if host.settings.unencrypted:
        return (), ""
    mounts = [
        item.mount
        for item in host.desired_volumes
        if any(f"{folder}/".startswith(f"{item.mount}/") for folder in folders)
    ]
    return tuple(mounts), f"{GUARD} {' '.join(folders)}"


def list_volume_packages(settings: VolumesSettings) -> tuple[str, ...]:
    volumes = settings.layout.values()
    has_luks = any(item.encryption == "luks" for item in volumes)
    needs = [PackageNeed.CRYPTSETUP, PackageNeed.DMSETUP] if has_luks else []
    needs += [PackageNeed.XFS] if any(item.filesystem == "xfs" for item in volumes) else []
    return tuple(needs)
