"""Records on the root disk how far a new volume has got, until its first mount.

Runs on hosts, as root. A file system without LUKS has no header in which to mark that its creation
was interrupted. A record names the disk by its serial number, so it never applies to another.
"""

from __future__ import annotations

from pathlib import Path

from strongbox.roles.volumes.host.trusted_header_digests import (
    make_private_folder,
    sync_path,
    write_file_atomically,
)

RECORD_DIR = "/etc/strongbox/new-volumes"
#: Where deploys/ebs.py records the EBS volumes that it has requested, by volume name.
EBS_REQUEST_DIR = "/etc/strongbox/ebs-requested"
#: The stages in a record: luksFormat has begun, mkfs has begun, and mkfs has finished.
FORMAT_BEGUN, MKFS_BEGUN, MKFS_DONE = "formatting", "begun", "done"


def read_setup_records(serial: str) -> dict[str, str]:
    """Return the stage of each never mounted volume on the disk with this serial, by UUID."""
    records = {
        path.stem: path.read_text(errors="replace").rstrip("\n").partition(" ")
        for path in Path(RECORD_DIR).glob("*.stage")
    }
    return {uuid: stage for uuid, (stage, _, disk) in records.items() if disk == serial}


def write_setup_record(uuid: str, serial: str, stage: str) -> None:
    folder = Path(RECORD_DIR)
    make_private_folder(folder)
    write_file_atomically(folder / f"{uuid}.stage", f"{stage} {serial}")
    sync_path(folder)


def remove_setup_records(name: str, uuid: str) -> None:
    """Remove everything that says that the volume holds no data."""
    for path in (Path(EBS_REQUEST_DIR, name), Path(RECORD_DIR, f"{uuid}.stage")):
        if path.exists():
            path.unlink()
            sync_path(path.parent)
