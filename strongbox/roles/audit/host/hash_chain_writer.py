"""Appends events to a host's audit log, chained by SHA-256 so that tampering is detectable."""

from __future__ import annotations

import hashlib
import json
import os
import time
import uuid
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path
from typing import Any

from strongbox.roles.audit.host.event_fields import event_hostname
from strongbox.roles.audit.host.log_files import (
    last_log_line,
    log_file_name,
    log_file_start_time,
    log_size_limit,
    uncompressed_log_names,
)

#: The log takes at most the volume's size divided by this.
HOST_PART = 100
_FILE_LASTS_S, _LARGEST_FILE = 3600, 100_000_000
# Only closed files can be compressed or deleted, so the open one stays a small part of the limit.
_FILES_IN_LIMIT = 20


class HashChainWriter:
    """Appends events to the host's audit log, each with the SHA-256 of the one before.

    :ivar cursor: the journal entry up to which everything is written.
    :ivar cursor_host: the host whose journal has that entry.
    """

    def __init__(self, folder: str, host: str, gib: float) -> None:
        self.folder, self.host, self.gib, self.began = folder, host, gib, 0.0
        self.run, self.size = uuid.uuid4().hex[:16], 0
        self.file: Path | None = None
        last = last_log_line(folder)
        self.previous = hashlib.sha256(last).hexdigest() if last else ""
        self.sequence, self.cursor, self.cursor_host = 0, "", host
        with suppress(ValueError, KeyError, TypeError, AttributeError):  # audit.chain reports it
            found = json.loads(last)
            self.sequence = int(found["metadata"]["sequence"])
            self.cursor = str(found["unmapped"]["cursor"])
            self.cursor_host = event_hostname(found) or host

    def append(self, records: Sequence[dict[str, Any]], cursor: str) -> None:
        """Append events to the log, each marked with the journal *cursor*.

        :raises OSError: if there is no space; then none of the events was written.
        """
        previous, lines = self.previous, []
        for sequence, event in enumerate(records, self.sequence + 1):
            complete = self._with_metadata(event, sequence)
            complete["unmapped"].update(previous=previous, cursor=cursor)
            line = json.dumps(complete, ensure_ascii=False, separators=(",", ":"), sort_keys=True)
            data = line.encode(errors="replace")
            previous = hashlib.sha256(data).hexdigest()
            lines.append(data + b"\n")
        self._append_to_log_file(b"".join(lines))
        self.previous, self.cursor, self.cursor_host = previous, cursor, self.host
        self.sequence += len(records)

    def _with_metadata(self, made: dict[str, Any], sequence: int) -> dict[str, Any]:
        """Return the event with its metadata, and the host's name in the attribute that its OCSF
        class has.
        """
        metadata = {
            "version": "1.1.0",
            "product": {"name": "kafka-strongbox", "vendor_name": "kafka-strongbox"},
            "log_name": "host",
            "uid": f"{self.run}-{sequence}",
            "sequence": sequence,
        }
        event = {**made, "metadata": metadata, "unmapped": {**made.get("unmapped", {})}}
        kind, device = made.get("class_uid"), {"hostname": self.host, "type_id": 1}
        if kind:
            event["device"], metadata["profiles"] = device, ["host"]
        else:
            event["unmapped"]["device"] = device
        if kind == 3002:
            event["dst_endpoint"] = {"hostname": self.host, "svc_name": "host"}
        return event

    def _append_to_log_file(self, data: bytes) -> None:
        now, limit = time.monotonic(), log_size_limit(self.folder, self.gib, HOST_PART)
        used_bytes = sum(path.stat().st_size for path in Path(self.folder).glob("audit-*"))
        if used_bytes + len(data) > limit:
            raise OSError(
                "the log has reached its size limit: raise audit_keep_gib, or enlarge the volume"
            )
        is_large = self.size > min(_LARGEST_FILE, limit / _FILES_IN_LIMIT)
        if not self.file or is_large or (self.size and now - self.began > _FILE_LASTS_S):
            newest = uncompressed_log_names(self.folder)[-1:]
            # A power cut must not keep the next file and lose the end of this one.
            for name in newest:
                with Path(self.folder, name).open("rb") as file:
                    os.fsync(file.fileno())
            # Names stay in order even if the clock goes back.
            following = (log_file_name(log_file_start_time(it) + 1) for it in newest)
            name = max(log_file_name(time.time()), *following, "")
            self.file, self.began, self.size = Path(self.folder, name), now, 0
        descriptor = os.open(self.file, os.O_WRONLY | os.O_CREAT | os.O_APPEND, 0o640)
        try:
            end = os.fstat(descriptor).st_size
            if os.write(descriptor, data) < len(data):
                os.ftruncate(descriptor, end)
                raise OSError(
                    f"the volume is full: free space for {self.folder}, or enlarge the volume"
                )
            self.size = end + len(data)
        finally:
            os.close(descriptor)
