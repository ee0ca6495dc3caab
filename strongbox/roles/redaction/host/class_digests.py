"""Computes the digests of classes in Kafka's jars, on a host or on the operator's machine."""

from __future__ import annotations

import hashlib
import re
import zipfile
from collections.abc import Iterable, Iterator, Sequence
from pathlib import Path

from strongbox.engine.host.probe_helpers import CallError

_CLASS = re.compile(r"(?:META-INF/versions/\d+/)?org/apache/kafka/([\w/]+)(\$.*)?\.class")


def digest_classes(jars: Iterable[zipfile.ZipFile], names: Sequence[str]) -> dict[str, str]:
    """Return a digest of each named class that the jars have.

    It covers the nested classes, and the copies in all jars, as Java may load any of them.

    :param names: relative to ``org/apache/kafka``.
    """
    lines: dict[str, set[str]] = {}
    for jar in jars:
        for entry in jar.namelist():
            match = _CLASS.fullmatch(entry)
            if match and match[1] in names:
                digest = hashlib.sha256(jar.read(entry)).hexdigest()
                lines.setdefault(match[1], set()).add(f"{digest}  {entry}\n")
    return {
        name: hashlib.sha256("".join(sorted(class_lines)).encode()).hexdigest()[:16]
        for name, class_lines in lines.items()
    }


def probe_class_digests(libs: str, names: Sequence[str]) -> dict[str, str]:
    """Return `digest_classes` for the jars in a folder."""
    return digest_classes(_open_jars(Path(libs)), names)


def _open_jars(folder: Path) -> Iterator[zipfile.ZipFile]:
    for path in folder.glob("*.[jJ][aA][rR]"):
        try:
            jar = zipfile.ZipFile(path)
        except zipfile.BadZipFile:  # Java skips it too, such as the ._NAME.jar that macOS adds
            continue
        except OSError as error:
            raise CallError(f"{path} cannot be read: {error.strerror}") from None
        with jar:
            yield jar
