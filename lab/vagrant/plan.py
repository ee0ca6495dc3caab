"""The machines that the environment asks for: ``python -m lab.vagrant.plan`` prints them as JSON.

The Vagrantfile and inventories/vagrant.py both use this. Standard library only, as Vagrant runs it
with the system's Python.
"""

from __future__ import annotations

import ipaddress
import json
import os
import re
import sys
from collections.abc import Mapping
from dataclasses import asdict, dataclass
from pathlib import Path

from lab.state import MAX_DATA_DISKS, VAGRANT, Host, Lab, LabError, etc_hosts, plan_hosts, volumes
from lab.vagrant import box

FEWEST, MOST = 2, 6
_SERIAL_LENGTH = 20  # of a virtio disk's serial; QEMU cuts what is longer
_PREFIX = "STRONGBOX_VAGRANT_"


@dataclass(frozen=True)
class Disk:
    """:param name: the volume's name: ``main``, ``data1``, ``data2`` and so on.
    :param serial: the disk's serial number, which is in its link in /dev/disk/by-id.
    """

    name: str
    serial: str
    gib: int


@dataclass(frozen=True)
class Machine(Host):
    domain = "vagrant.test"
    disks: tuple[Disk, ...]


@dataclass(frozen=True)
class Box:
    """:param file: the locally built box; empty for any other.
    :param kernel: the kernel of the local box, which has no boot loader; otherwise empty.
    :param url: where Vagrant downloads the box, if it does not find it by name.
    :param sha256: the digest of that download.
    """

    name: str
    file: str = ""
    kernel: str = ""
    initrd: str = ""
    cmd_line: str = ""
    url: str = ""
    sha256: str = ""


@dataclass(frozen=True)
class Plan:
    """:param accelerator: ``kvm``, or ``qemu`` for emulation. VirtualBox ignores it.
    :param folder: where the machines' addresses and keys are recorded.
    :param consoles: the folder of the machines' console logs, ``NAME.log``.
    """

    box: Box
    accelerator: str
    memory_mib: int
    cpus: int
    machines: tuple[Machine, ...]
    hosts_file: str
    folder: str
    consoles: str


def lab() -> Lab:
    """Return the lab whose folder, CAs and network namespace the machines use."""
    return Lab(VAGRANT)


def records(folder: Path) -> Path:
    """Return the folder in which the Vagrantfile records each machine's SSH access."""
    return folder / "machines.d"


def read(environment: Mapping[str, str]) -> Plan:
    """
    :raises LabError: for a variable that cannot be used.
    """
    known = {
        f"{_PREFIX}{name}"
        for name in (
            "MACHINES", "ZOOKEEPERS", "MEMORY_MIB", "CPUS", "DISK_GIB", "DATA_DISKS", "NETWORK",
            "BOX", "BOX_SHA256", "ACCELERATOR",
        )
    }  # fmt: skip
    unknown = sorted(name for name in environment if name.startswith(_PREFIX) and name not in known)
    if unknown:
        raise LabError(f"{unknown[0]} is not a variable: there are {', '.join(sorted(known))}")
    count = _number(environment, "MACHINES", FEWEST, FEWEST, MOST)
    zookeepers = _number(environment, "ZOOKEEPERS", 1 if count < 5 else 3, 1, count - 1)
    accelerator = environment.get(f"{_PREFIX}ACCELERATOR") or "kvm"
    if accelerator not in ("kvm", "qemu"):
        raise LabError(f"{_PREFIX}ACCELERATOR is {accelerator!r}: it is kvm or qemu")
    gib = _number(environment, "DISK_GIB", 4, 1, 1024)
    data_disks = _number(environment, "DATA_DISKS", 0, 0, MAX_DATA_DISKS)
    machines = tuple(
        Machine(
            **vars(host),
            disks=tuple(
                Disk(volume, serial(host.name, volume), gib) for volume in volumes(host, data_disks)
            ),
        )
        for host in plan_hosts(zookeepers, count - zookeepers, _network(environment))
    )
    # With several emulated CPUs, QEMU 7.2 can run the former version of code that was just patched,
    # which crashes Java now and then.
    cpus = _number(environment, "CPUS", 2 if accelerator == "kvm" else 1, 1, 64)
    return Plan(
        box=_box(environment.get(f"{_PREFIX}BOX", ""), environment.get(f"{_PREFIX}BOX_SHA256", "")),
        accelerator=accelerator,
        memory_mib=_number(environment, "MEMORY_MIB", 1536, 1024, 65536),
        cpus=cpus,
        machines=machines,
        hosts_file=etc_hosts(machines),
        folder=str(lab().folder),
        consoles=str(lab().folder / "consoles"),
    )


def _number(environment: Mapping[str, str], name: str, default: int, fewest: int, most: int) -> int:
    text = environment.get(f"{_PREFIX}{name}") or str(default)
    if not re.fullmatch(r"[0-9]{1,6}", text) or not fewest <= int(text) <= most:
        raise LabError(f"{_PREFIX}{name} is {text!r}: it is a number from {fewest} to {most}")
    return int(text)


def _network(environment: Mapping[str, str]) -> str:
    """Return the network's first three octets.

    By default, VirtualBox allows host-only networks only in 192.168.56.0/21.
    """
    text = environment.get(f"{_PREFIX}NETWORK") or "192.168.56.0/24"
    try:
        network = ipaddress.IPv4Network(text)
    except ValueError:
        network = None
    if network is None or network.prefixlen != 24 or not network.is_private:
        raise LabError(
            f"{_PREFIX}NETWORK is {text!r}: it is a private IPv4 network such as 192.168.56.0/24"
        )
    return str(network.network_address).rpartition(".")[0]


def serial(machine: str, volume: str) -> str:
    text = f"sb-{machine}-{volume}"
    assert len(text) <= _SERIAL_LENGTH, text
    return text


def _box(name: str, sha256: str) -> Box:
    if "://" in name or sha256:
        if "://" not in name or not re.fullmatch(r"[0-9a-fA-F]{64}", sha256):
            raise LabError(
                f"a downloaded box needs both its URL in {_PREFIX}BOX and the 64 hexadecimal "
                f"digits of its SHA-256 in {_PREFIX}BOX_SHA256"
            )
        # Vagrant keeps boxes by name, so other content needs another name.
        return Box(f"strongbox-{sha256[:12].lower()}", url=name, sha256=sha256.lower())
    if name:
        return Box(name)
    folder = lab().boxes / box.key()
    return Box(
        name=f"strongbox-{box.key()}",
        file=str(folder / box.FILE),
        kernel=str(folder / box.KERNEL),
        initrd=str(folder / box.INITRD),
        cmd_line=box.CMD_LINE,
    )


if __name__ == "__main__":
    try:
        print(json.dumps(asdict(read(os.environ))))
    except LabError as error:
        sys.exit(str(error))
