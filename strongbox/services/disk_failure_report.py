"""Words a recorded disk failure and its fix, for ``strongbox status`` and verification. Pure."""

from __future__ import annotations

import datetime
import shlex
from pathlib import PurePosixPath

from strongbox.services.host.disk_failures import DiskFailure, locate_records

_REPLACE = "replace the disk ('Replace a failed disk' in `strongbox help volumes`)"


def describe_disk_failure(failure: DiskFailure) -> str:
    disk = "a disk that its server.log or dmesg names"
    if failure.folder:
        disk = f"the disk of {failure.folder}"
    if failure.device:
        disk += f" ({failure.device})"
    if failure.is_hung:
        return f"{failure.unit} serves no clients, as a flush hangs on {disk}"
    if not failure.error:
        return f"{failure.unit} had an I/O error on {disk}"
    time = datetime.datetime.fromtimestamp(failure.time, datetime.UTC)
    return f"{failure.unit} had an I/O error on {disk} at {time:%F %T} UTC: {failure.error}"


def advise_on_disk_failure(failure: DiskFailure) -> str:
    if failure.is_hung:
        return (
            "look at `sudo dmesg` on the host, and at its storage; the broker returns by itself "
            f"when the disk answers; if it does not, {_REPLACE}"
        )
    record = f"{locate_records(failure.unit)}/{PurePosixPath(failure.file_name).name}"
    return (
        f"{_REPLACE}; or, if you have found it sound, acknowledge the error on the host: sudo rm "
        f"{shlex.quote(record)}"
    )
