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
from strongbox.services.host.resources import RESOURCES_SCRIPT, Resources, parse_resources

_NAMES_AND_DISKS_SCRIPT = """\
echo "name $(hostname -f || uname -n)"
set -- ${SSH_CONNECTION:-}
for address in ${3:-} $(hostname -I || ip -o address | awk '{print $4}'); do
  echo "address ${address%/*}"
done
ip -o address | awk '$2 ~ /^(docker|br-[0-9a-f]+$|virbr|cni|podman|lx[cd]br|flannel)/ {
  split($4, parts, "/"); print "bridge", parts[1] }'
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
    """

    hostname: str
    address: str
    is_container: bool
    disks: tuple[Disk, ...]
    addresses: tuple[str, ...] = ()
    resources: Resources | None = None


def parse_survey(name: str, output: str) -> HostSurvey:
    """Parse the output of `SURVEY_SCRIPT` from the host `name`."""
    head, _, listing = output.partition("\ndisks\n")
    lines = [line.split(" ") for line in head.split("\n") if " " in line]
    hostname = _parse_hostname(lines)
    addresses = _parse_addresses(lines)
    udev: dict[str, list[str]] = {}
    for kernel_name, entry in _select_pairs(lines, "udev"):
        udev.setdefault(kernel_name, []).append(entry)
    devices = _parse_block_devices(name, listing)
    disks = _list_disks(devices, _select_pairs(lines, "link"), udev)
    is_container = ["container", "yes"] in lines
    return HostSurvey(
        hostname=hostname,
        address=addresses[0] if addresses else "",
        is_container=is_container,
        disks=tuple(dict.fromkeys(disks)),
        addresses=tuple(dict.fromkeys(addresses)),
        resources=parse_resources(head),
    )


def _select_pairs(lines: Sequence[list[str]], keyword: str) -> list[tuple[str, str]]:
    """Return the values of each line that consists of `keyword` and two more words."""
    return [(words[1], words[2]) for words in lines if words[0] == keyword and len(words) == 3]


def _parse_hostname(lines: Sequence[list[str]]) -> str:
    names = (words[1].lower() for words in lines if words[0] == "name" and len(words) == 2)
    hostname = next(names, "")
    return hostname if is_dns_name(hostname) else ""


def _parse_addresses(lines: Sequence[list[str]]) -> list[str]:
    """Return the addresses at which other hosts may reach the host, beginning with that of SSH."""
    parsed = [parse_address(words[1]) for words in lines if words[0] == "address"]
    valid = [address for address in parsed if address]
    # The bridges of containers and guests lead to no other host.
    others = [address for address in valid[1:] if ["bridge", address] not in lines]
    return valid[:1] + others


def _parse_block_devices(host: str, listing: str) -> list[_BlockDevice]:
    if not listing.strip():  # lsblk prints nothing in a container without /sys/block
        return []
    try:
        return _Listing.model_validate_json(listing).blockdevices
    except ValidationError:
        raise OperatorError(
            f"{host}: its list of disks cannot be read: check `lsblk --json` there"
        ) from None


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
    for whole in devices:
        if whole.type == "rom":
            continue
        shared = _list_shared_identifiers(whole, devices)
        for item in whole.walk():
            all_links = [link for link, target in links if target == f"/dev/{item.kname}"]
            # A multipath device rightly has the identifiers that its paths share.
            is_on_one_disk = item.kname.startswith(whole.kname)
            ambiguous = shared if is_on_one_disk else []
            stable_links = _select_stable_links(item, all_links, ambiguous, udev)
            yield _describe_disk(item, whole, all_links=all_links, stable_links=stable_links)


def _select_stable_links(
    item: _BlockDevice,
    links: Sequence[str],
    ambiguous: Sequence[str],
    udev: Mapping[str, Sequence[str]],
) -> list[str]:
    """Return those of a device's links that cannot move to another device, the preferred one first.

    :param ambiguous: the serial number and WWN, if another disk has them too.
    """
    stable = [
        link
        for link in filter(_LINK.fullmatch, links)
        if not list_rival_devices(link, item.kname, udev) and not _is_named_after(link, ambiguous)
    ]
    is_multipath = item.type == "mpath" or any(map(_OF_MULTIPATH.search, links))
    if is_multipath:
        return sorted(
            stable, key=lambda link: (_rank_multipath_link(link), _rank_link(link, links))
        )
    return sorted(stable, key=lambda link: _rank_link(link, links))


def _describe_disk(
    item: _BlockDevice, whole: _BlockDevice, *, all_links: list[str], stable_links: list[str]
) -> Disk:
    """Describe `item`, which is the disk `whole` or a device on it."""
    is_temporary = any(map(_TEMPORARY.search, (whole.model or "", *all_links)))
    obstacle, remedy = _find_obstacle(item, whole, stable_links)
    wwn = whole.wwn if item is whole or item.type == "mpath" else ""
    return Disk(
        device=f"/dev/{item.kname}",
        links=tuple(stable_links),
        gib=(item.size or 0) / 2**30,
        model=escape_unprintable((item.model or "").strip()[:40]),
        obstacle=obstacle,
        remedy="" if is_temporary else remedy,
        is_temporary=is_temporary,
        wwn=wwn or "",
    )


def _list_shared_identifiers(disk: _BlockDevice, devices: Sequence[_BlockDevice]) -> list[str]:
    """Return the disk's serial number and WWN, if another disk has them too."""
    others = {
        text for other in devices if other.kname != disk.kname for text in (other.serial, other.wwn)
    }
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
    is_of_controller = "/nvme-" in link and any(other.startswith(of_namespace) for other in links)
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
    is_never_usable = item.ro or is_small or item.kname.startswith(("zram", "loop"))
    wipe = _advise_wipe(item, whole, device)
    multipath = next((child.kname for child in item.children if child.type == "mpath"), "")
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
    for applies, obstacle, remedy in obstacles:
        if applies:
            return obstacle, "" if is_never_usable else remedy
    return "", ""


def _advise_wipe(item: _BlockDevice, whole: _BlockDevice, device: str) -> str:
    """Return how to empty a device. It has a command only if the whole disk looks like a spare."""
    if any(_SYSTEM_MOUNT.fullmatch(part.mountpoint or "") for part in whole.walk()):
        return ""
    if not all(
        part.type in ("disk", "part")
        and (part.fstype or "") in _SPARE_CONTENT
        and _SPARE_MOUNT.fullmatch(part.mountpoint or "")
        for part in whole.walk()
    ):
        return "find out what it holds (`lsblk --fs`), and wipe it only if nothing needs it"
    mounted = " ".join(f"/dev/{part.kname}" for part in item.walk() if part.mountpoint)
    unmount = f"sudo umount {mounted} && " if mounted else ""
    return (
        "if nothing on it is needed, remove it from /etc/fstab, and erase it with "
        f"`{unmount}sudo wipefs --all {device} && sudo blkdiscard --zeroout {device}`"
    )
