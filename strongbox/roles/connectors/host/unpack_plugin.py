"""Unpacks a Connect plugin's jar, zip or tar file. Runs on workers.

The operator's machine calls `detect_archive_layout` too, to refuse an archive before any host
is changed.
"""

from __future__ import annotations

import os
import shutil
import subprocess
import tarfile
import zipfile
import zlib
from pathlib import Path

from strongbox.engine.host.probe_helpers import CallError

JAR, ZIP, TAR, TAR_OF_FOLDER = "jar", "zip", "tar", "tar of one folder"
_USE = "use a jar, or a .zip, .tar or .tar.gz of jars"


def detect_archive_layout(archive: str, is_jar: bool = False) -> str:
    """Return a plugin archive's layout, by its content: `JAR`, `ZIP`, `TAR` or `TAR_OF_FOLDER`.

    :param is_jar: the file is named like a jar, which may have other jars in it.
    :raises ValueError: if it is of no known kind, or has no Java code.
    """
    try:
        with Path(archive).open("rb") as file:
            start = file.read(2)
        is_zip = start == b"PK"
        if is_zip:
            with zipfile.ZipFile(archive) as zipped:
                names = zipped.namelist()
        else:
            with tarfile.open(archive, "r:gz" if start == b"\x1f\x8b" else "r:") as tar:
                names = [item.name for item in tar if not item.isdir()]
    except (OSError, EOFError, tarfile.TarError, zipfile.BadZipFile, zlib.error):
        raise ValueError(f"is damaged, or is not an archive of a supported kind: {_USE}") from None
    code = [name for name in names if name.endswith((".jar", ".class"))]
    if not code:
        raise ValueError(f"contains no jar or class file: {_USE}")
    if is_zip:
        return ZIP if not is_jar and any(name.endswith(".jar") for name in code) else JAR
    return TAR_OF_FOLDER if all("/" in name for name in code) else TAR


def unpack_plugin(archive: str, folder: str, is_jar: bool = False) -> None:
    kind = detect_archive_layout(archive, is_jar)
    if kind == JAR:
        shutil.copyfile(archive, Path(folder, "plugin.jar"))
    elif kind == ZIP:
        # zipfile keeps every entry below the folder, and creates no links.
        with zipfile.ZipFile(archive) as zipped:
            zipped.extractall(folder)
    else:
        _run_or_raise(
            "tar",
            "--extract",
            "--no-same-owner",
            "--no-same-permissions",
            f"--strip-components={int(kind == TAR_OF_FOLDER)}",
            "--directory",
            folder,
            "--file",
            archive,
        )


def _run_or_raise(*command: str) -> None:
    done = subprocess.run(command, capture_output=True, text=True, errors="replace", check=False)
    if done.returncode:
        raise CallError(f"{done.stderr.strip()}; nothing was installed")


def install_staged_plugin(staging: str, target: str, is_jar: bool) -> None:
    """Unpack the file ``archive`` in the folder *staging*, and delete that folder.

    *target* appears by one rename, so it is complete if it exists.
    """
    os.umask(0o022)
    unpacked = Path(staging, "unpacked")
    try:
        unpacked.mkdir()
        unpack_plugin(f"{staging}/archive", str(unpacked), is_jar)
        unpacked.chmod(0o755)
        _run_or_raise("sync", "-f", str(unpacked))
        unpacked.rename(target)
    except ValueError as error:
        raise CallError(f"the plugin's archive {error}; nothing was installed") from None
    finally:
        shutil.rmtree(staging)
