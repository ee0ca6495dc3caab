"""Reads the Vagrantfile's records of the machines that it has created."""

from __future__ import annotations

import json
from dataclasses import dataclass
from pathlib import Path

from lab.state import LabError
from lab.vagrant.plan import Disk, Machine, records


@dataclass(frozen=True)
class RecordedMachine(Machine):
    """An existing machine.

    :param provider: ``libvirt`` or ``virtualbox``.
    :param key: the file with the private SSH key of `user`.
    :param host_key: its public SSH host key, ``ssh-ed25519 AAAA… comment``.
    """

    provider: str
    user: str
    key: str
    host_key: str

    def device(self, disk: Disk) -> str:
        """The disk's stable name on the machine."""
        kind = "ata-VBOX_HARDDISK_" if self.provider == "virtualbox" else "virtio-"
        return f"/dev/disk/by-id/{kind}{disk.serial}"


def read(folder: Path) -> list[RecordedMachine]:
    """Return the existing machines, ZooKeeper servers first; none before ``vagrant up``.

    :raises LabError: if a record cannot be read.
    """
    found = []
    for file in sorted(records(folder).glob("*.json")):
        try:
            data = json.loads(file.read_text())
            disks = tuple(Disk(**disk) for disk in data.pop("disks"))
            data.pop("fqdn", None)  # follows from the name
            found.append(RecordedMachine(**data, disks=disks))
        except ValueError, TypeError, KeyError, AttributeError:
            raise LabError(
                f"{file} cannot be read: make that machine anew (vagrant destroy, up)"
            ) from None
    return sorted(found, key=lambda made: (made.role != "zookeepers", made.number))
