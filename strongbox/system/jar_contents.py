"""Lists the classes in the jars of an archive on the operator's machine."""

from __future__ import annotations

import io
import tarfile
import zipfile
from collections.abc import Iterable, Iterator
from functools import cache
from pathlib import PurePosixPath


@cache
def list_kafka_classes(archive: str) -> frozenset[str]:
    """Return the classes in a Kafka archive, in the form ``org/apache/kafka/…``."""
    jars = open_jars(read_jars_in_tar(archive))
    return frozenset(name.removesuffix(".class") for jar in jars for name in list_class_files(jar))


def list_class_files(jar: zipfile.ZipFile) -> list[str]:
    return [name for name in jar.namelist() if name.endswith(".class")]


def open_jars(contents: Iterable[bytes]) -> Iterator[zipfile.ZipFile]:
    for content in contents:
        try:
            jar = zipfile.ZipFile(io.BytesIO(content))
        except zipfile.BadZipFile:  # such as the ._NAME.jar that macOS adds
            continue
        with jar:
            yield jar


def read_jars_in_tar(archive: str, pattern: str = "*.jar") -> Iterator[bytes]:
    with tarfile.open(archive, "r|*") as tar:
        for entry in tar:
            if entry.isfile() and PurePosixPath(entry.name).match(pattern):
                file = tar.extractfile(entry)
                assert file is not None
                yield file.read()
