"""Reads a new host's name, address, size and disks, in shell, as Python may be missing there.

The reply is untrusted: a value is kept only if it has the form of its setting, and the operator
sees it before it is declared.
"""

from __future__ import annotations

import ipaddress
import re
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass

from pydantic import BaseModel, Field, ValidationError

from strongbox.engine.settings import HOSTNAME
from strongbox.operator_io.errors import OperatorError
from strongbox.operator_io.text import escape_unprintable
from strongbox.roles.volumes.host.udev_links import list_rival_devices
from strongbox.roles.volumes.plan import SMALLEST
from strongbox.services.host._resources import RESOURCES_SCRIPT, Resources, parse_resources

_NAMES_AND_DISKS_SCRIPT = """\
echo "name $(hostname -f || uname -n)"
set -- ${SSH_CONNECTION:-}
for address in ${3:-} $(hostname -I || ip -o address | awk '{print $4}'); do
  echo "address ${address%/*}"
done
ip -o address | awk '$2 ~ /^(docker|br-[0-9a-f]+$|virbr|cni|podman|lx[cd]br|flannel)/ {
  split($4, parts, "/"); print "bridge", parts[1] }'
[ -c /dev/tpmrm0 ] && command -v systemd-creds >/dev/null && echo tpm yes
for link in /dev/disk/by-id/* /dev/disk/by-path/* /dev/disk/by-partuuid/* /dev/mapper/* \
/dev/disk/azure/resource* /dev/disk/azure/scsi*/* /dev/disk/azure/data/by-lun/* \
/dev/disk/cloud/azure_resource*; do
  [ -b "$link" ] && echo "link $link $(readlink -f "$link")"
done
for device in /sys/class/block/*; do
  read -r number <"$device/dev" &&
    sed -n "s|^[SL]:|udev ${device##*/} &|p" "/run/udev/data/b$number"
done
echo disks
lsblk --json --bytes --output NAME,KNAME,TYPE,SIZE,RO,FSTYPE,PTTYPE,MOUNTPOINT,MODEL,SERIAL,WWN"""
SURVEY_SCRIPT = f"""\
PATH=$PATH:/usr/sbin:/sbin LC_ALL=C; export LC_ALL
{RESOURCES_SCRIPT}{_NAMES_AND_DISKS_SCRIPT}"""
_LINK = re.compile(
    r"/dev/(disk/by-(id|path|partuuid)|mapper)/\w[\w.:-]{0,250}"
    r"|/dev/disk/azure/(scsi\d{1,3}/lun|data/by-lun/)\d{1,3}(-part\d{1,3})?",
    re.ASCII,
)
# Names that say less to a reader, or that change when an NVMe controller is renumbered.
_LAST_CHOICE = re.compile(r"/by-id/(wwn-|nvme-(eui|nvme)\.|dm-uuid-|lvm-pv-)")
# Next to a scsi-3 link, these come from optional udev rules, which an upgrade may drop.
_OPTIONAL = re.compile(r"/by-id/scsi-[01S]")
_OF_MULTIPATH = re.compile(r"/dm-uuid-(part\d+-)?mpath-")
_PARTITION = re.compile(r"-part\d+$")
# In the models or links of the local disks of AWS, Azure and Google.
_TEMPORARY = re.compile(r"NVMe.Instance.Storage|NVMe.Direct.Disk|/azure.resource|/google-local-")
_SYSTEM_MOUNT = re.compile(r"/|\[SWAP\]|/(var|home)|/(boot|efi|usr|etc|sysroot)\b.*")
# What a provider or an installer leaves on a spare disk.
_SPARE_MOUNT = re.compile(r"|/(mnt|media|data|vol|disk).*")
_SPARE_CONTENT = ("", "ext2", "ext3", "ext4", "xfs", "ntfs", "vfat")


class _BlockDevice(BaseModel):
    kname: str = Field(pattern=r"^[A-Za-z0-9!._-]{1,64}$")
    type: str
    size: int | None = Field(default=None, ge=0, lt=1 << 64)
    ro: bool = False
    fstype: str | None = None
    pttype: str | None = None
    mountpoint: str | None = None
    model: str | None = None
    serial: str | None = None
    wwn: str | None = None
    children: list[_BlockDevice] = []

    def walk(self) -> Iterator[_BlockDevice]:
        yield self
        for child in self.children:
            yield from child.walk()


class _Listing(BaseModel):
    blockdevices: list[_BlockDevice]


@dataclass(frozen=True)
class Disk:
    """A disk, partition or LVM volume.

    :param links: its stable names, the preferred one first.
    :param obstacle: why it cannot be chosen; empty if it looks unused.
    :param remedy: how to remove the obstacle; empty if the disk should be left alone.
    :param is_temporary: the cloud erases it when the machine is stopped.
    :param wwn: a whole disk's World Wide Name, if it has one.
    """

    device: str
    links: tuple[str, ...]
    gib: float
    model: str
    obstacle: str
    remedy: str = ""
    is_temporary: bool = False
    wwn: str = ""

    def has_name(self, name: str) -> bool:
        paths = (self.device, *self.links)
        return name in paths or name in (path.rpartition("/")[2] for path in paths)


@dataclass(frozen=True)
class HostSurvey:
    """What a host reports about itself.

    :param hostname: empty if the host has no valid DNS name.
    :param address: the first of `addresses`: the one at which SSH arrives.
    :param has_tpm: it has a TPM 2.0 of its own, and a systemd that can seal with it.
    """

    hostname: str
    address: str
    is_container: bool
    disks: tuple[Disk, ...]
    addresses: tuple[str, ...] = ()
    has_tpm: bool = False
    resources: Resources | None = None


def parse_survey(name: str, output: str) -> HostSurvey:
    """Parse the output of `SURVEY_SCRIPT` from the host `name`."""
    head, _, listing = output.partition("\ndisks\n")
    lines = [words for line in head.split("\n") if len(words := line.split(" ")) > 1]
    hostname = next((it[1].lower() for it in lines if it[0] == "name" and len(it) == 2), "")
    addresses = [*filter(None, (parse_address(it[1]) for it in lines if it[0] == "address"))]
    # The bridges of containers and guests lead to no other host.
    addresses[1:] = [it for it in addresses[1:] if ["bridge", it] not in lines]
    udev: dict[str, list[str]] = {}
    for _, kernel, line in (it for it in lines if it[0] == "udev" and len(it) == 3):
        udev.setdefault(kernel, []).append(line)
    links = [(it[1], it[2]) for it in lines if it[0] == "link" and len(it) == 3]
    try:
        # lsblk prints nothing in a container without /sys/block.
        devices = _Listing.model_validate_json(listing).blockdevices if listing.strip() else []
    except ValidationError:
        raise OperatorError(
            f"{name}: its list of disks cannot be read: check `lsblk --json` there"
        ) from None
    return HostSurvey(
        hostname if is_dns_name(hostname) else "",
        next(iter(addresses), ""),
        ["container", "yes"] in lines,
        tuple(dict.fromkeys(_list_disks(devices, links, udev))),
        tuple(dict.fromkeys(addresses)),
        ["tpm", "yes"] in lines and ["container", "yes"] not in lines,
        resources=parse_resources(head),
    )


def is_dns_name(name: str) -> bool:
    """Return whether other machines could reach a host by this name."""
    is_address = name.rpartition(".")[2].isdigit()
    return bool(HOSTNAME.fullmatch(name)) and not is_address and not name.startswith("localhost")


def parse_address(text: str) -> str:
    """Return an IP address in its usual form; empty unless other machines could connect to it."""
    with suppress(ValueError):
        address = ipaddress.ip_address(text)
        is_local = address.is_loopback or address.is_link_local or "%" in text
        if not (is_local or address.is_unspecified or address.is_multicast):
            return str(address)
    return ""


def _list_disks(
    devices: Sequence[_BlockDevice],
    links: Sequence[tuple[str, str]],
    udev: Mapping[str, Sequence[str]],
) -> Iterator[Disk]:
    for whole in (it for it in devices if it.type != "rom"):
        shared = _list_shared_identifiers(whole, devices)
        for item in whole.walk():
            device = f"/dev/{item.kname}"
            found = [link for link, target in links if target == device]
            # A multipath device rightly has the identifiers that its paths share.
            suspect = shared if item is whole or item.kname.startswith(whole.kname) else []
            own = [
                link
                for link in filter(_LINK.fullmatch, found)
                if not list_rival_devices(link, item.kname, udev)
                and not _is_named_after(link, suspect)
            ]
            is_multipath = item.type == "mpath" or any(map(_OF_MULTIPATH.search, found))
            own.sort(
                key=lambda it: (is_multipath and _rank_multipath_link(it), _rank_link(it, found))
            )
            is_temporary = any(map(_TEMPORARY.search, (whole.model or "", *found)))
            obstacle, remedy = _find_obstacle(item, whole, own)
            yield Disk(
                device, tuple(own), (item.size or 0) / 2**30,
                escape_unprintable((item.model or "").strip()[:40]), obstacle,
                "" if is_temporary else remedy, is_temporary,
                (whole.wwn or "") if item is whole or item.type == "mpath" else "",
            )  # fmt: skip


def _list_shared_identifiers(disk: _BlockDevice, devices: Sequence[_BlockDevice]) -> list[str]:
    """Return the disk's serial number and WWN, if another disk has them too."""
    others = {text for it in devices if it.kname != disk.kname for text in (it.serial, it.wwn)}
    return [text.removeprefix("0x") for text in (disk.serial, disk.wwn) if text and text in others]


def _is_named_after(link: str, identifiers: Sequence[str]) -> bool:
    """Return whether a link ends in one of the identifiers, with no namespace number after it."""
    name = _PARTITION.sub("", link).removesuffix("-0:0")  # a USB disk's LUN
    endings = tuple(filter(None, map(_normalize_identifier, identifiers)))
    return "/by-id/" in link and _normalize_identifier(name).endswith(endings)


def _normalize_identifier(text: str) -> str:
    return re.sub(r"[\W_]+", "_", text).strip("_")  # udev replaces spaces and some punctuation


def _rank_multipath_link(link: str) -> int:
    """Prefer the WWID's link that no single path claims. An alias such as mpatha can move."""
    if _OF_MULTIPATH.search(link):
        return 0
    return 2 if re.search(r"/dm-name-|^/dev/mapper/", link) else 1


def _rank_link(link: str, links: Sequence[str]) -> tuple[list[bool], str]:
    """Return the sort key of one of a disk's links. The best is the smallest."""
    # A namespace that is added later would claim its controller's link too. EBS never adds one.
    of_namespace = f"{_PARTITION.sub('', link)}_"
    is_of_controller = "/nvme-" in link and any(it.startswith(of_namespace) for it in links)
    drawbacks = [
        "/azure/" not in link,
        "/by-id/" not in link,
        is_of_controller and "Amazon_Elastic_Block_Store" not in link,
        bool(_LAST_CHOICE.search(link)),
        bool(_OPTIONAL.search(link)),
    ]
    return drawbacks, link


def _find_obstacle(
    item: _BlockDevice, whole: _BlockDevice, links: Sequence[str]
) -> tuple[str, str]:
    """Return why a device cannot be chosen, and how to change that. Either may be empty."""
    device = links[0] if links else f"/dev/{item.kname}"
    is_small = (item.size or 0) < SMALLEST["xfs"]
    is_hopeless = item.ro or is_small or item.kname.startswith(("zram", "loop"))
    wipe = _advise_wipe(item, whole, device)
    multipath = next((it.kname for it in item.children if it.type == "mpath"), "")
    obstacles = (
        (multipath, "is one path of a multipath device", f"choose /dev/{multipath}"),
        (item.mountpoint, "is mounted", wipe),
        (item.fstype, "has a file system or other data", wipe),
        # A partition shows the table that it is in.
        (item.children or (item.pttype and item.type != "part"), "is partitioned or in use", wipe),
        (item.ro, "is read-only", ""),
        (is_small, f"is smaller than {SMALLEST['xfs'] >> 20} MiB", ""),
        (
            item.type not in ("disk", "part", "lvm", "mpath", "loop"),
            "is an unsupported type of device",
            "create an LVM volume on it, and choose that",
        ),
        (
            not links,
            "has no stable name of its own",
            f"create a partition with `echo , | sudo sfdisk --label gpt {device}` (on Debian, "
            "from the package fdisk), and choose that"
            if item.type == "disk"
            else "create an LVM volume on it, and choose that",
        ),
    )
    obstacle, remedy = next((it[1:] for it in obstacles if it[0]), ("", ""))
    return obstacle, "" if is_hopeless else remedy


def _advise_wipe(item: _BlockDevice, whole: _BlockDevice, device: str) -> str:
    """Return how to empty a device. It has a command only if the whole disk looks like a spare."""
    if any(_SYSTEM_MOUNT.fullmatch(it.mountpoint or "") for it in whole.walk()):
        return ""
    if not all(
        it.type in ("disk", "part")
        and (it.fstype or "") in _SPARE_CONTENT
        and _SPARE_MOUNT.fullmatch(it.mountpoint or "")
        for it in whole.walk()
    ):
        return "find out what it holds (`lsblk --fs`), and wipe it only if nothing needs it"
    mounted = " ".join(f"/dev/{it.kname}" for it in item.walk() if it.mountpoint)
    unmount = f"sudo umount {mounted} && " if mounted else ""
    return (
        "if nothing on it is needed, remove it from /etc/fstab, and erase it with "
        f"`{unmount}sudo wipefs --all {device} && sudo blkdiscard --zeroout {device}`"
    )
