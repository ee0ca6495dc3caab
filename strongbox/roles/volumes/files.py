"""What the volumes leave on a host's root disk: the start guard, and lines in fstab and crypttab.

Pure: no pyinfra, no host.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field

from strongbox.roles.common.cryptoperiods import Cryptoperiods
from strongbox.roles.common.plan import ManagedDirectory, ManagedFile
from strongbox.roles.common.systems import Need
from strongbox.roles.custody.protocol import Custody, KeyContext
from strongbox.roles.custody.records import Records
from strongbox.roles.volumes import plan, scripts
from strongbox.roles.volumes.boot.files import SOCKET as KEY_SOCKET
from strongbox.roles.volumes.names import luks_uuid
from strongbox.roles.volumes.pin import DECLARED
from strongbox.roles.volumes.plan import MOUNT_OPTIONS, Wanted
from strongbox.roles.volumes.settings import VolumesSettings

GUARD = "/usr/local/libexec/strongbox/guard"


@dataclass(frozen=True)
class VolumeKeys:
    """A LUKS volume whose keys are taken care of.

    :param host: its hostname, as in the UUID of the header and the context of the keys.
    :param confirmed: the operator accepts its header in this run, even if that is not authentic.
    """

    cluster: str
    host: str
    volume: str
    device: str
    confirmed: bool = field(default=False, compare=False)

    @property
    def uuid(self) -> str:
        return luks_uuid(self.cluster, self.host, self.volume)

    @property
    def name(self) -> str:
        """As confirmations name it."""
        return f"{self.host}/{self.volume}"

    def context(self, purpose: str) -> KeyContext:
        return KeyContext(self.cluster, self.host, self.volume, purpose)


@dataclass(frozen=True)
class VolumesHost:
    """All that decides about a host's volumes.

    :param custody: makes the custody, the same for all hosts of a run, which is asked only while
        something is formatted or opened, or keys are changed.
    :param ours: see `known_volumes`.
    :param unit: name of the service that keeps its data on the volumes, such as ``kafka``.
    :param records_dir: folder on the operator's machine with recovery keys and header backups.
    """

    cluster: str
    hostname: str
    base_dir: str
    settings: VolumesSettings
    custody: Callable[[], Custody]
    ours: Mapping[str, str]
    unit: str
    records_dir: str
    cryptoperiods: Cryptoperiods = field(default_factory=Cryptoperiods)

    @property
    def records(self) -> Records:
        return Records(self.records_dir, self.custody())

    @property
    def volumes(self) -> list[VolumeKeys]:
        """Those with LUKS; none on a host without encryption of its own."""
        confirmed = self.settings.header_confirm
        return [
            VolumeKeys(
                self.cluster, self.hostname, name, volume.device,
                confirmed == f"{self.hostname}/{name}",
            )
            for name, volume in sorted(self.settings.layout.items())
            if volume.encryption == "luks"
        ]  # fmt: skip

    @property
    def wanted(self) -> list[Wanted]:
        return plan.wanted(self.settings, self.cluster, self.hostname, self.base_dir)

    def context(self, volume: str) -> KeyContext:
        return KeyContext(self.cluster, self.hostname, volume, "volume")


def known_volumes(cluster: str, hosts: Mapping[str, VolumesSettings]) -> dict[str, str]:
    """LUKS UUID -> words, for every volume of the cluster; by the hosts' ``common_hostname``."""
    return {
        luks_uuid(cluster, hostname, name): f"volume {name!r} of {hostname}"
        for hostname, settings in hosts.items()
        for name in settings.layout
    }


def wanted(host: VolumesHost) -> list[ManagedDirectory | ManagedFile]:
    """The start guard, and the list of volumes that it goes by."""
    declared = "# Written by strongbox: KIND MOUNT-POINT MAPPING-OR-EBS-VOLUME\n"
    for item in host.wanted:
        kind, name = ("luks", item.mapping) if item.is_luks else ("ebs", item.settings.ebs_volume)
        declared += f"{kind} {item.mount} {name}\n"
    declared += "".join(f"pinned {item.mapping}\n" for item in host.wanted if item.is_luks)
    return [
        ManagedDirectory("/usr/local/libexec", "root", "root", "755"),
        ManagedDirectory("/usr/local/libexec/strongbox", "root", "root", "755"),
        ManagedFile(GUARD, scripts.guard(), "root", "root", "755"),
        ManagedDirectory("/etc/strongbox", "root", "root", "755"),
        ManagedFile(DECLARED, declared.encode(), "root", "root", "600"),
    ]


def crypttab(host: VolumesHost, rotational: Mapping[str, bool]) -> list[str]:
    """Lines for the volumes that the host opens by itself; none when the operator opens them.

    They name the declared device: a forgotten replica of a disk has the same UUID.
    ``x-initrd.attach`` has systemd close a volume after everything else has ended. It would
    otherwise wait for one that it did not open itself, as after the run that set it up, and the
    host would never go down.

    :param rotational: by the volume's name, whether the disk spins.
    """
    if host.settings.unlock != "boot":
        return []
    lines = []
    for item in host.wanted:
        if item.is_luks:
            flags = plan.flags(item.settings, rotational[item.name])
            options = ",".join(("luks,_netdev,nofail,headless=true,x-initrd.attach", *flags))
            lines.append(f"{item.mapping} {item.settings.device} {KEY_SOCKET} {options}")
    return lines


def fstab(host: VolumesHost) -> list[str]:
    """Lines for the volumes that are mounted at boot.

    Those that the operator opens have none, not even a ``noauto`` one: a unit with a folder on
    them would pull it in at boot, and fail when the device does not come within 90 s.
    """
    lines = []
    for item in host.wanted:
        options = ",".join(sorted(MOUNT_OPTIONS))
        if not item.is_luks:
            source = f"UUID={item.uuid}"
        elif host.settings.unlock == "boot":
            source, options = f"/dev/mapper/{item.mapping}", f"{options},_netdev"
        else:
            continue
        lines.append(
            f"{source} {item.mount} {item.settings.filesystem} "
            f"{options},nofail,x-systemd.device-timeout=infinity 0 0"
        )
    return lines


def guard(host: VolumesHost, folders: Sequence[str]) -> tuple[tuple[str, ...], str]:
    """Mount points without which a systemd unit must not start, and the command that refuses its
    start (``ExecStartPre=+``), for a unit that writes to these folders.

    The unit says ``RequiresMountsFor=`` and ``ConditionPathIsMountPoint=`` of the mount points:
    volumes that are mounted at boot are waited for; without those that the operator opens the
    unit stays quietly inactive until deploys/unlock.py starts it.
    """
    if host.settings.unencrypted:
        return (), ""
    mounts = [
        item.mount
        for item in host.wanted
        if any(f"{folder}/".startswith(f"{item.mount}/") for folder in folders)
    ]
    return tuple(mounts), f"{GUARD} {' '.join(folders)}"


def packages(settings: VolumesSettings) -> tuple[str, ...]:
    volumes = settings.layout.values()
    has_luks = any(item.encryption == "luks" for item in volumes)
    found = [Need.CRYPTSETUP, Need.DMSETUP] if has_luks else []
    found += [Need.XFS] if any(item.filesystem == "xfs" for item in volumes) else []
    return tuple(found)
