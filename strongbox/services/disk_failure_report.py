"""Words a recorded disk failure and its fix, for ``strongbox status`` and verification. Pure."""

from __future__ import annotations

import datetime
import shlex
from pathlib import PurePosixPath

from strongbox.services.host.disk_failures import DiskFailure, locate_records


def describe_disk_failure(failure: DiskFailure) -> str:
    disk = "a disk that its server.log or dmesg names"
    if failure.folder:
        disk = f"the disk of {failure.folder}"
    if failure.device:
        disk += f" ({failure.device})"
    if not failure.error:
        return f"{failure.unit} had an I/O error on {disk}"
    time = datetime.datetime.fromtimestamp(failure.time, datetime.UTC)
    return f"{failure.unit} had an I/O error on {disk} at {time:%F %T} UTC: {failure.error}"


def advise_on_disk_failure(failure: DiskFailure) -> str:
    record = f"{locate_records(failure.unit)}/{PurePosixPath(failure.file_name).name}"
    return (
        "replace the disk ('Replace a failed disk' in `strongbox help volumes`); or, if you have "
        f"found it sound, acknowledge the error on the host: sudo rm {shlex.quote(record)}"
    )
