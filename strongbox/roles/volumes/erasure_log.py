"""Stores the records of erased disks for auditors, on the operator's machine.

A record is a folder with ``erasure.json``, its checksum and the signature, as for a report. It is
written to a hidden folder before the disk is touched, and renamed when the erasure is complete. The
run that follows a killed one thus knows what the disk no longer shows.
"""

from __future__ import annotations

import datetime
import hashlib
import json
import shlex
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import asdict, dataclass, replace
from pathlib import Path
from typing import Literal, Protocol

from pydantic import TypeAdapter

from strongbox.operator_io import atomic_write, git
from strongbox.operator_io.errors import OperatorError
from strongbox.operator_io.limited_read import read_file
from strongbox.operator_io.links import refuse_links

_FILE, _SUMS, _SIGNATURE = "erasure.json", "SHA256SUMS", "SHA256SUMS.sig"
_UNFINISHED = ".unfinished-"


@dataclass(frozen=True)
class KeyCopy:
    """A place that may still hold a key of an erased disk, or help to unwrap one."""

    where: str
    state: Literal["remains", "unknown"]
    detail: str


@dataclass(frozen=True)
class ErasureRecord:
    """The content of ``erasure.json``, which docs/volume-keys.md describes.

    :param volume: ``HOST/VOLUME``.
    :param started: in ISO 8601, like *finished*, which is empty until the erasure is complete.
    """

    cluster: str
    volume: str
    device: str
    serial: str
    luks_uuid: str
    had_luks_header: bool
    was_replaced: bool
    method: str
    operator: str
    started: str
    deleted_key_backups: tuple[str, ...]
    wrapping_keys: tuple[str, ...]
    finished: str = ""
    finished_by: str = ""
    host_decommissioned: bool = False
    remaining_key_copies: tuple[KeyCopy, ...] = ()
    strongbox: str = ""


_RECORD: TypeAdapter[ErasureRecord] = TypeAdapter(ErasureRecord)


class _Signing(Protocol):
    """The part of `compliance.report_signing.ReportSigning` that records need."""

    @property
    def key(self) -> str: ...

    @property
    def is_in_use(self) -> bool: ...

    def require_files(self) -> None: ...

    def read_start_date(self) -> datetime.date | None: ...

    def sign_folder(self, folder: Path, time: datetime.datetime) -> None: ...

    def verify_folder(self, folder: Path, time: datetime.datetime) -> str: ...


@dataclass(frozen=True)
class ErasureLog:
    """The erasure records of one cluster. They are beside the folder of its reports, in which every
    subfolder counts as a report.
    """

    evidence_dir: str
    cluster: str
    signing: _Signing

    @property
    def folder(self) -> Path:
        return Path(self.evidence_dir) / f"{self.cluster}.erasures"

    @property
    def lacks_signing_key(self) -> bool:
        """Whether reports are signed, but this operator cannot sign."""
        return self.signing.is_in_use and not self.signing.key

    def list_finished(self) -> list[Path]:
        """Return the folders of the complete records, the oldest first."""
        return sorted(path for path in self.folder.glob("[!.]*") if path.is_dir())

    def list_unsigned(self) -> list[Path]:
        """Return the folders of the complete records that await a signature."""
        if not self.signing.is_in_use:
            return []
        unsigned = [folder for folder in self.list_finished() if not (folder / _SIGNATURE).exists()]
        start = self.signing.read_start_date() if unsigned else None
        return [folder for folder in unsigned if not start or folder.name >= f"{start:%Y%m%d}"]

    def list_unfinished(self) -> list[ErasureRecord]:
        """Return the erasures that were begun and not completed.

        :raises OperatorError: if one cannot be read, or was not written by `begin`.
        """
        records = []
        self._refuse_links(self.folder)
        for path in sorted(self.folder.glob(f"{_UNFINISHED}*/{_FILE}")):
            self._refuse_links(path)
            try:
                record = _RECORD.validate_json(read_file(path))
            except OSError, ValueError:
                record = None
            # In another folder, it would outlast `begin`, and be signed in place of the real one.
            if not record or path.parent != self._get_staging_folder(record):
                raise OperatorError(
                    f"{path}, the record of an unfinished erasure, cannot be read or is not in its "
                    "own folder: restore it, or delete the folder and give the disk by its serial "
                    "number"
                )
            # `finish` may have failed after writing the time, as when the signing key was refused.
            records.append(replace(record, finished=""))
        return records

    def find_newest(self, volume: str, serial: str) -> ErasureRecord | None:
        """Return a disk's unfinished record, or else its newest one that can be read."""
        records = []
        for folder in self.list_finished():
            with suppress(OSError, ValueError):  # `strongbox evidence` reports it
                records.append(_RECORD.validate_json(read_file(folder / _FILE)))
        newest_first = reversed([*records, *self.list_unfinished()])
        return next(
            (
                record
                for record in newest_first
                if (record.volume, record.serial) == (volume, serial)
            ),
            None,
        )

    def begin(self, record: ErasureRecord) -> None:
        """Store the record of an erasure that is about to start, and test that it can be signed."""
        staging = self._get_staging_folder(record)
        with self._explain_errors("nothing was erased"):
            self._refuse_links(staging)
            is_new = not (staging / _FILE).exists()
        try:
            with self._explain_errors("nothing was erased, as its record cannot be stored"):
                self._write(staging, record, record.started)
                (staging / _SIGNATURE).unlink(missing_ok=True)
        except OperatorError:
            if is_new:
                with suppress(OSError):
                    _delete_own_files(staging, _FILE, _SUMS, _SIGNATURE)
                    staging.rmdir()
            raise

    def finish(self, record: ErasureRecord) -> Path:
        """Store and sign the record of a complete erasure, and return its folder."""
        staging = self._get_staging_folder(record)
        time = datetime.datetime.fromisoformat(record.finished)
        folder = self.folder / f"{time:%Y%m%dT%H%M%SZ}-{record.volume.replace('/', '-')}"
        with self._explain_errors("the disk is erased, but its record is not stored yet"):
            self._refuse_links(staging)
            if git.find_work_tree(folder):  # converted line endings would break the checksum
                git.add_attributes(Path(self.evidence_dir), [f"/{self.folder.name}/** -text"])
            self._write(staging, record, record.finished)
            staging.rename(folder)
            atomic_write.sync_folder(self.folder)
        return folder

    def verify(self, folder: Path) -> tuple[ErasureRecord, str]:
        """Return a complete record, and who signed it if reports are signed.

        :raises ValueError: with the reason why it is no evidence.
        """
        try:
            content, sums = read_file(folder / _FILE), read_file(folder / _SUMS)
        except OSError as error:
            raise ValueError(f"{error.filename}: {error.strerror}") from None
        if sums != _render_sums(content):
            raise ValueError(f"it was modified: {_FILE} does not match {_SUMS}")
        try:
            record = _RECORD.validate_json(content)
            time = datetime.datetime.fromisoformat(record.finished)
        except ValueError:
            raise ValueError(f"{_FILE} is not the record of a complete erasure") from None
        if record.cluster != self.cluster:
            raise ValueError("it belongs to another cluster")
        if not self.signing.is_in_use:
            return record, ""
        if (folder / _SIGNATURE).exists():
            return record, self.signing.verify_folder(folder, time)
        if (start := self.signing.read_start_date()) and time.date() > start:
            raise ValueError(
                f"it has no signature, but reports are signed since {start}. If it is genuine, "
                f"sign it: {format_signing_command(folder)}"
            )
        return record, ""

    def _get_staging_folder(self, record: ErasureRecord) -> Path:
        disk = hashlib.sha256(f"{record.volume} {record.serial}".encode()).hexdigest()
        return self.folder / f"{_UNFINISHED}{disk[:16]}"

    def _refuse_links(self, path: Path) -> None:
        refuse_links(Path(self.evidence_dir), path)

    def _write(self, folder: Path, record: ErasureRecord, time: str) -> None:
        self.signing.require_files()
        folder.mkdir(mode=0o700, parents=True, exist_ok=True)
        for parent in (self.folder, self.folder.parent):
            atomic_write.sync_folder(parent)
        _delete_own_files(folder, _SIGNATURE)
        content = f"{json.dumps(asdict(record), indent=2)}\n".encode()
        atomic_write.write_atomically(folder / _FILE, content)
        atomic_write.write_atomically(folder / _SUMS, _render_sums(content))
        if self.signing.key:
            self.signing.sign_folder(folder, datetime.datetime.fromisoformat(time))

    @contextmanager
    def _explain_errors(self, outcome: str) -> Iterator[None]:
        try:
            yield
        except OSError as error:
            raise OperatorError(
                f"{outcome}: {self.folder}: {error.strerror}; correct that, or evidence_dir, and "
                "run again"
            ) from None
        except OperatorError as error:
            reason = str(error).removeprefix("the report was not stored, as ")
            raise OperatorError(f"{outcome}: {reason}; then run again") from None


def _delete_own_files(folder: Path, *names: str) -> None:
    """Delete these files of a record, and the temporary ones that a killed run has left."""
    partial = (path for name in (_FILE, _SUMS, _SIGNATURE) for path in folder.glob(f".{name}.*"))
    for path in (*partial, *(folder / name for name in names)):
        path.unlink(missing_ok=True)


def format_signing_command(folder: Path) -> str:
    """Return the command that signs a stored record with the signing key KEY."""
    return f"ssh-keygen -Y sign -n strongbox-report -f KEY {shlex.quote(str(folder / _SUMS))}"


def _render_sums(content: bytes) -> bytes:
    return f"{hashlib.sha256(content).hexdigest()}  {_FILE}\n".encode()
