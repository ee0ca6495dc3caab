"""Derives the LUKS UUID, label and device-mapper name that identify a strongbox volume."""

from __future__ import annotations

import uuid

#: The namespace of volume UUIDs. Never change it: it decides which disks are recognised as
#: strongbox's.
NAMESPACE = uuid.UUID("5b0c5cf4-7d0e-4b0e-9a54-6f2a3f8f7a11")
TOKEN_TYPE = "strongbox"  # noqa: S105
RECOVERY_TOKEN_TYPE = "strongbox-recovery"  # noqa: S105
MAIN = "main"


def luks_uuid(cluster: str, hostname: str, volume: str) -> str:
    """Return the volume's LUKS2 UUID, which is unique to its cluster, host and name."""
    return str(uuid.uuid5(NAMESPACE, f"{cluster}/{hostname}/{volume}"))


def mapping(volume: str) -> str:
    """Return the name of the open volume under ``/dev/mapper``."""
    return f"strongbox-{volume}"


#: The LUKS2 label is the mapping name, so that a person can recognise the disk.
label = mapping
