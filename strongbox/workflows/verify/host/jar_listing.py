"""Lists the jars in a host's software folders, with the Maven coordinates that they state."""

from __future__ import annotations

import os
import re
import zipfile
from collections.abc import Iterable, Mapping
from pathlib import Path

from strongbox.engine.host.path_probes import sha256_of_file
from strongbox.workflows.verify.host.host_state import Jar

_POM = re.compile(r"META-INF/maven/[^/]+/[^/]+/pom\.properties")
_POM_NAME = b"/pom.properties"
_MAX_POM_BYTES = 1 << 16
# The end of central directory record, which may follow ZIP64 records and precede a comment.
_END_RECORD, _MAX_END_BYTES = b"PK\x05\x06", 66_000
_MAX_SEARCHED_BYTES = 16 << 20


def list_jars(folders: Iterable[str], digests: Mapping[str, str] | None = None) -> list[Jar]:
    """Return the jars below the folders. A folder that is not installed has none.

    :param digests: the SHA-256 of files that need not be read for it, by path.
    """
    paths = {path for folder in folders for path in Path(folder).rglob("*.jar") if path.is_file()}
    return [
        Jar(str(path), (digests or {}).get(str(path)) or _hash_file(path), _list_artifacts(path))
        for path in sorted(paths)
    ]


def _hash_file(path: Path) -> str:
    return sha256_of_file(str(path.resolve()))  # a jar may be a link


def _may_have_pom(path: Path) -> bool:
    """Search the ZIP file's central directory as bytes: parsing thousands of names is slow."""
    with path.open("rb") as file:
        size = file.seek(0, os.SEEK_END)
        file.seek(max(0, size - _MAX_END_BYTES))
        end = file.read().rpartition(_END_RECORD)[2]
        directory_bytes = int.from_bytes(end[8:12], "little")
        if directory_bytes > _MAX_SEARCHED_BYTES:
            return True
        file.seek(max(0, size - _MAX_END_BYTES - directory_bytes))
        return _POM_NAME in file.read()


def _list_artifacts(path: Path) -> list[tuple[str, str, str]]:
    if not _may_have_pom(path):
        return []
    artifacts = set()
    try:
        with zipfile.ZipFile(path) as jar:
            for name in filter(_POM.fullmatch, jar.namelist()):
                with jar.open(name) as pom:
                    text = pom.read(_MAX_POM_BYTES).decode(errors="replace")
                found = dict(re.findall(r"(?m)^(\w+)[ \t]*=[ \t]*(\S+)", text))
                if found.keys() >= {"groupId", "artifactId", "version"}:
                    artifacts.add((found["groupId"], found["artifactId"], found["version"]))
    except zipfile.BadZipFile:
        pass  # it is listed by its name and digest
    return sorted(artifacts)
