"""Logs recovery drills: when each key holder (an age recipient or a key service) last unwrapped the
keys of each volume.

The files are ``tried/<digest>.json`` in the trust anchor. They hold no secret. There is one per
holder, so that operators' Git commits do not conflict.
"""

from __future__ import annotations

import datetime
import hashlib
import json
from collections.abc import Iterable, Mapping
from pathlib import Path

from pydantic import TypeAdapter, ValidationError
from pydantic_core import from_json

from strongbox.custody.key_backup_file import KeyBackupError, translate_backup_os_errors
from strongbox.operator_io import atomic_write
from strongbox.operator_io.limited_read import read_file
from strongbox.operator_io.links import refuse_links

_DAYS: TypeAdapter[dict[str, datetime.date]] = TypeAdapter(dict[str, datetime.date])
_KEYS: TypeAdapter[dict[str, str]] = TypeAdapter(dict[str, str])


def _drill_log_path(folder: str | Path, holder: str) -> Path:
    path = Path(folder) / "tried" / f"{hashlib.sha256(holder.encode()).hexdigest()[:16]}.json"
    refuse_links(Path(folder), path, KeyBackupError)
    return path


def read_drill_dates(folder: str | Path, holder: str) -> Mapping[str, datetime.date]:
    """Return the date on which a key holder (an age recipient or a key service) last unwrapped each
    volume's keys, by ``HOST/VOLUME``.

    :param folder: the cluster's trust anchor, or `custody_records_dir`.
    :raises KeyBackupError: if the holder's file cannot be read.
    """
    return _read_section(folder, holder, "volumes", _DAYS)


def compute_keys_digest(volume_key: str, machine_epoch: int, recovery_epoch: int) -> str:
    """Return what identifies a volume's three keys in the log.

    :param volume_key: its digest, as in the header's pin.
    """
    keys = f"{volume_key} {machine_epoch} {recovery_epoch}"
    return hashlib.sha256(keys.encode()).hexdigest()[:32]


def read_tested_keys(folder: str | Path, holder: str) -> Mapping[str, str]:
    """Return what identifies the keys that a holder last tested, by ``HOST/VOLUME``. Earlier
    releases did not record it.

    :raises KeyBackupError: if the holder's file cannot be read.
    """
    return _read_section(folder, holder, "keys", _KEYS)


def _read_section[T](
    folder: str | Path, holder: str, section: str, adapter: TypeAdapter[dict[str, T]]
) -> dict[str, T]:
    path = _drill_log_path(folder, holder)
    with translate_backup_os_errors(path):
        if not path.exists():
            return {}
        data = read_file(path)
    try:
        return adapter.validate_python({"keys": {}, **from_json(data)}[section])
    except ValueError, KeyError, TypeError, ValidationError:
        raise KeyBackupError(
            f"{path} is damaged: restore it (the record of an operator's key tests) from version "
            "control, or remove it and run `strongbox run try-keys` again"
        ) from None


def record_drill_date(
    folder: str | Path, holders: Iterable[str], volume: str, day: datetime.date, keys: str = ""
) -> None:
    """Record a recovery drill: the key holders (age recipients or a key service) unwrapped a
    volume's keys on the given day.

    :param volume: ``HOST/VOLUME``
    :param keys: identifies the tested keys.
    :raises KeyBackupError: if a file cannot be written.
    """
    for holder in holders:
        path = _drill_log_path(folder, holder)
        with translate_backup_os_errors(path):
            path.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
            with atomic_write.lock_folder(path.parent):
                dates = {**read_drill_dates(folder, holder), volume: day}
                volumes = {name: str(dates[name]) for name in sorted(dates)}
                tested = dict(sorted({**read_tested_keys(folder, holder), volume: keys}.items()))
                text = json.dumps({"holder": holder, "volumes": volumes, "keys": tested}, indent=1)
                atomic_write.write_atomically(path, f"{text}\n".encode())
