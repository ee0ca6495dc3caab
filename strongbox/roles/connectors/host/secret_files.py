"""Stores connectors' secrets as versioned files on a Connect worker.

Runs on each worker. The worker and `roles.connectors.host.reconcile` read the files. In their
texts, bytes that are not UTF-8 are lone surrogates.

Secrets are stored in ``FOLDER/CONNECTOR/NUMBER/FILE`` and never modified. Changed secrets get a new
version number, which changes the connector's configuration and so restarts it.
"""

from __future__ import annotations

import grp
import os
import re
import shutil
from collections.abc import Mapping, Sequence
from pathlib import Path

from strongbox.engine.host.probe_helpers import CallError
from strongbox.roles.connectors.plan import SecretVersions, check_secret_version

Files = Mapping[str, str]


def read_secret_versions(folder: Path) -> dict[int, dict[str, str]]:
    """Return the files in a connector's secrets folder, by version number. Incomplete versions are
    skipped.
    """
    if not folder.exists():
        return {}
    return {
        int(item.name): {
            file.name: file.read_bytes().decode(errors="surrogateescape") for file in item.iterdir()
        }
        for item in folder.iterdir()
        if re.fullmatch("[1-9][0-9]*", item.name)
    }


def write_secret_versions(
    folder: Path, group: int, numbers: Mapping[str, int], wanted: Mapping[str, Files]
) -> None:
    """Write each connector's secrets under its version number, atomically and with the final
    permissions.
    """
    for name, files in wanted.items():
        check_secret_version(numbers[name])
        for part in (name, *files):
            if part in ("", ".", "..") or "/" in part:
                raise CallError(f"{part!r} cannot be the name of a connector's folder or secret")
    for name, files in wanted.items():
        parent, number = folder / name, numbers[name]
        versions = read_secret_versions(parent)
        if versions.get(number) == files:
            continue
        if number in versions:
            raise CallError(
                f"{parent}/{number} was written with different secrets in the meantime: run again"
            )
        new = parent / f".{number}"
        shutil.rmtree(new, ignore_errors=True)
        for directory in (parent, new):
            directory.mkdir(mode=0o700, exist_ok=True)
            os.chown(directory, 0, group)
        for file, text in files.items():
            descriptor = os.open(new / file, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600)
            with os.fdopen(descriptor, "wb") as stream:
                os.fchown(descriptor, 0, group)
                os.fchmod(descriptor, 0o640)
                stream.write(text.encode(errors="surrogateescape"))
                stream.flush()
                os.fsync(descriptor)
        for directory in (new, parent):
            directory.chmod(0o750)
        new.rename(parent / str(number))


def find_unused_secrets(folder: Path, numbers: Mapping[str, int]) -> list[Path]:
    """Return the secrets folders that no connector refers to any more.

    :param numbers: the version in use, by declared connector.
    """
    for number in numbers.values():
        check_secret_version(number)
    if not folder.exists():
        return []
    unused = []
    for connector_folder in sorted(folder.iterdir()):
        if connector_folder.name in numbers:
            unused += [
                item
                for item in connector_folder.iterdir()
                if item.name != str(numbers[connector_folder.name])
            ]
        else:
            unused.append(connector_folder)
    return unused


def read_newest_secret(folder: Path, names: Sequence[str], file: str) -> dict[str, str]:
    """Return the content of *file* in the newest secrets version of each named connector that has
    it.
    """
    versions = {name: read_secret_versions(folder / name) for name in names}
    newest = {name: item[max(item)] for name, item in versions.items() if item}
    return {name: files[file] for name, files in newest.items() if file in files}


def _require_secrets_folder(folder: str) -> Path:
    if not Path(folder).is_dir():
        raise CallError(
            f"{folder} does not exist: run `strongbox run unlock` if the volumes are locked, or "
            "`strongbox run site` to create it"
        )
    return Path(folder)


def compare_secret_versions(folder: Path, files: Files) -> SecretVersions:
    """Return the versions in a connector's secrets folder, and which of them have *files*."""
    versions = read_secret_versions(folder)
    same = [number for number, item in versions.items() if item == files]
    return SecretVersions(sorted(versions), sorted(same))


def probe_secret_versions(folder: str, wanted: Mapping[str, Files]) -> dict[str, SecretVersions]:
    """Return the stored versions of each connector's secrets."""
    root = _require_secrets_folder(folder)
    return {name: compare_secret_versions(root / name, files) for name, files in wanted.items()}


def probe_newest_secret(folder: str, names: Sequence[str], file: str) -> dict[str, bytes]:
    """Return the secret *file* of the named connectors; see `read_newest_secret`."""
    found = read_newest_secret(_require_secrets_folder(folder), names, file)
    return {name: text.encode(errors="surrogateescape") for name, text in found.items()}


def probe_unused_secrets(folder: str, numbers: Mapping[str, int]) -> list[str]:
    """Return the paths that `delete_unused_secrets` would delete."""
    return [*map(str, find_unused_secrets(_require_secrets_folder(folder), numbers))]


def store_secrets(
    folder: str, group: str, numbers: Mapping[str, int], wanted: Mapping[str, Files]
) -> None:
    """Write the connectors' secrets, readable by *group*; see `write_secret_versions`."""
    root = _require_secrets_folder(folder)
    write_secret_versions(root, grp.getgrnam(group).gr_gid, numbers, wanted)


def delete_unused_secrets(folder: str, numbers: Mapping[str, int]) -> None:
    """Delete the secrets that no connector refers to; see `find_unused_secrets`."""
    for path in probe_unused_secrets(folder, numbers):
        shutil.rmtree(path)
