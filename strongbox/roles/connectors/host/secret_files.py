"""Stores connectors' secrets as versioned files on a Connect worker.

The worker and `roles.connectors.host.reconcile` read them.

Runs on each worker, as root: ``python3 -I -c THIS look|held|write|old|clean FOLDER GROUP``, see
`engine.bundler`. Secrets come on stdin, as ``{CONNECTOR: {FILE: TEXT}}``; bytes that are not UTF-8
are lone surrogates in TEXT.

They are stored in ``FOLDER/CONNECTOR/NUMBER/FILE`` and never modified. Changed secrets get a new
version number, which changes the connector's configuration and so restarts it.
"""

from __future__ import annotations

import grp
import json
import os
import shutil
import sys
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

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
        if item.name.isdecimal()
    }


def find_matching_secret_versions(folder: Path, wanted: Mapping[str, Files]) -> dict[str, Any]:
    """Return each connector's stored version numbers (``all``), and those with the desired files
    (``same``).
    """
    result = {}
    for name, files in wanted.items():
        versions = read_secret_versions(folder / name)
        result[name] = {
            "all": sorted(versions),
            "same": sorted(number for number, item in versions.items() if item == files),
        }
    return result


def write_secret_versions(
    folder: Path, group: int, numbers: Mapping[str, int], wanted: Mapping[str, Files]
) -> None:
    """Write each connector's secrets under its version number, atomically and with the final
    permissions.
    """
    for name, files in wanted.items():
        parent, number = folder / name, numbers[name]
        versions = read_secret_versions(parent)
        if versions.get(number) == files:
            continue
        if number in versions:
            sys.exit(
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


def find_unused_secrets(
    folder: Path, numbers: Mapping[str, int], stay: Sequence[str]
) -> list[Path]:
    """Return the secrets folders that no connector refers to any more.

    :param numbers: the version in use, by declared connector.
    :param stay: existing connectors that are not declared; their secrets are kept.
    """
    unused = []
    for connector_folder in sorted(folder.iterdir()) if folder.exists() else ():
        if connector_folder.name in numbers:
            unused += [
                item
                for item in connector_folder.iterdir()
                if item.name != str(numbers[connector_folder.name])
            ]
        elif connector_folder.name not in stay:
            unused.append(connector_folder)
    return unused


def read_newest_secret(folder: Path, names: Sequence[str], file: str) -> dict[str, str]:
    """Return the content of *file* in the newest secrets version of each named connector that has
    it.
    """
    versions = {name: read_secret_versions(folder / name) for name in names}
    newest = {name: item[max(item)] for name, item in versions.items() if item}
    return {name: files[file] for name, files in newest.items() if file in files}


def main(step: str, folder: str, group: str) -> None:
    request = json.loads(sys.stdin.read())
    root = Path(folder)
    if not root.is_dir():
        sys.exit(
            f"{root} does not exist: run deploys/unlock.py if the volumes are locked, or "
            "deploys/site.py to create it"
        )
    if step == "look":
        print(json.dumps(find_matching_secret_versions(root, request["files"])))
    elif step == "write":
        write_secret_versions(
            root, grp.getgrnam(group).gr_gid, request["numbers"], request["files"]
        )
    elif step == "held":
        print(json.dumps(read_newest_secret(root, request["names"], request["file"])))
    elif step == "old":
        print(
            json.dumps(
                {
                    "old": [
                        str(item)
                        for item in find_unused_secrets(root, request["numbers"], request["stay"])
                    ]
                }
            )
        )
    else:
        for item in find_unused_secrets(root, request["numbers"], request["stay"]):
            shutil.rmtree(item)


if __name__ == "__main__":
    main(*sys.argv[1:])
