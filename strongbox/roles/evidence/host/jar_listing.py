"""Lists the jars in a host's software folders, with the Maven coordinates that they state."""

from __future__ import annotations

import hashlib
import re
import zipfile
from collections.abc import Iterable
from pathlib import Path

from strongbox.roles.evidence.host.host_state import Jar

_POM = re.compile(r"META-INF/maven/[^/]+/[^/]+/pom\.properties")
_POM_NAME = b"/pom.properties"
_MAX_POM_BYTES = 1 << 16


def list_jars(folders: Iterable[str]) -> list[Jar]:
    """Return the jars below the folders. A folder that is not installed has none."""
    paths = {path for folder in folders for path in Path(folder).rglob("*.jar") if path.is_file()}
    return [_read_jar(path) for path in sorted(paths)]


def _read_jar(path: Path) -> Jar:
    digest, has_pom, tail = hashlib.sha256(), False, b""
    with path.open("rb") as file:
        while block := file.read(1 << 20):
            digest.update(block)
            has_pom = has_pom or _POM_NAME in block or _POM_NAME in tail + block[: len(_POM_NAME)]
            tail = block[-len(_POM_NAME) :]
    if not has_pom:  # names are not compressed, and parsing those of thousands of classes is slow
        return Jar(str(path), digest.hexdigest(), [])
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
    return Jar(str(path), digest.hexdigest(), sorted(artifacts))
