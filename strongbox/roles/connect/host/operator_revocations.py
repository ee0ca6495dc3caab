"""Revokes an operator's access to a Connect worker's REST API, and restores it. Runs on workers."""

from __future__ import annotations

import grp
import os
from dataclasses import dataclass
from pathlib import Path

from strongbox.engine.host.probe_helpers import read_file_lines

REVOCATION_TEXT = b"# Lifted only by: strongbox revoke --lift\n"


@dataclass(frozen=True)
class RevocationFile:
    """The file whose presence blocks one operator.

    :param path: in the folder of worker.properties.
    :param group: may read it.
    :param marker: a file that the running worker writes to its runtime folder if it honours
        revocations.
    """

    path: str
    group: str
    marker: str


def revoke_operator(file: RevocationFile, dry: bool) -> bool:
    """Write a revocation, and return whether the worker honours it.

    A host on which no worker is installed yet gets the revocation with its first deploy.
    """
    path, marker = Path(file.path), Path(file.marker)
    properties = path.with_name("worker.properties")
    if not properties.exists():
        return True
    if not dry and not path.exists():
        path.write_bytes(REVOCATION_TEXT)
        os.chown(path, 0, grp.getgrnam(file.group).gr_gid)
        path.chmod(0o640)
        for written in (path, path.parent):
            descriptor = os.open(written, os.O_RDONLY)
            os.fsync(descriptor)
            os.close(descriptor)
    is_configured = any(
        entry.startswith("strongbox.operators=") for entry in read_file_lines(properties)
    )
    return is_configured and (marker.exists() or not marker.parent.is_dir())


def are_operators_blocked(files: list[RevocationFile]) -> list[bool]:
    """Return whether each revocation is written and honoured, or no worker is installed."""
    return [
        not Path(file.path).with_name("worker.properties").exists()
        or (Path(file.path).exists() and revoke_operator(file, dry=True))
        for file in files
    ]


def lift_operator_revocation(file: RevocationFile, dry: bool) -> bool:
    """Delete a revocation, and return whether there was one."""
    is_revoked = Path(file.path).exists()
    if is_revoked and not dry:
        Path(file.path).unlink()
    return is_revoked
