"""Finds the Kafka classes that a plugin refers to, and that a Kafka release does not have.

A JVM finds out only when it first runs such code, so a task would fail after the workers' restart.
Reads archives on the operator's machine. Methods that a class has lost are not found.
"""

from __future__ import annotations

import struct
import tarfile
import zipfile
import zlib
from collections.abc import Iterator
from contextlib import suppress
from functools import cache
from pathlib import Path

from strongbox.operator_io.limited_read import MIB, read_file
from strongbox.roles.connectors.host.unpack_plugin import JAR, ZIP, detect_archive_layout
from strongbox.system.jar_contents import (
    list_class_files,
    list_kafka_classes,
    open_jars,
    read_jars_in_tar,
)

# What plugins are compiled against. Other packages occur in code that a worker never runs.
_KAFKA = tuple(f"org/apache/kafka/{name}/" for name in ("common", "clients", "connect"))
_UTF8, _LONG, _DOUBLE, _CLASS = 1, 5, 6, 7
# Sizes of the other entries of a constant pool, by tag: JVM specification, section 4.4.
_SIZES = {3: 4, 4: 4, 5: 8, 6: 8, 7: 2, 8: 2, 9: 4, 10: 4, 11: 4, 12: 4, 15: 3, 16: 2, 17: 4,
          18: 4, 19: 2, 20: 2}  # fmt: skip


@cache
def find_missing_kafka_classes(plugin: str, is_jar: bool, kafka: str) -> list[str]:
    """Return the Kafka classes that a plugin refers to, but that neither its archive nor the Kafka
    release contains.

    The names have the form ``org/apache/kafka/…``.

    :raises ValueError: if an archive cannot be read.
    """
    referenced: set[str] = set()
    bundled: set[str] = set()
    try:
        for jar in open_jars(_read_jars_in_archive(plugin, detect_archive_layout(plugin, is_jar))):
            names = list_class_files(jar)
            bundled.update(name.removesuffix(".class") for name in names)
            # A copy of Kafka's own jars is not what the worker loads.
            for name in (name for name in names if not name.startswith("org/apache/kafka/")):
                referenced.update(_referenced_kafka_classes(jar.read(name)))
        return sorted(referenced - bundled - list_kafka_classes(kafka))
    except (OSError, EOFError, tarfile.TarError, zipfile.BadZipFile, zlib.error) as error:
        raise ValueError(
            f"cannot be read ({error}): download the plugin's archive and Kafka's again, as one "
            "may be damaged"
        ) from None


def _read_jars_in_archive(archive: str, kind: str) -> Iterator[bytes]:
    if kind == JAR:
        yield read_file(Path(archive), 512 * MIB)
    elif kind == ZIP:
        with zipfile.ZipFile(archive) as zipped:
            yield from (zipped.read(name) for name in zipped.namelist() if name.endswith(".jar"))
    else:
        yield from read_jars_in_tar(archive)


def _referenced_kafka_classes(code: bytes) -> list[str]:
    """Return Kafka's classes in the constant pool of a class file."""
    if b"org/apache/kafka/" not in code:
        return []
    texts, classes, offset, index = {}, [], 10, 1
    # A malformed class file is ignored: the JVM would reject it, but that is not what this checks.
    with suppress(struct.error, IndexError, KeyError):
        (count,) = struct.unpack_from(">H", code, 8)
        while index < count:
            tag, (value,) = code[offset], struct.unpack_from(">H", code, offset + 1)
            if tag == _UTF8:
                texts[index] = code[offset + 3 : offset + 3 + value].decode(errors="replace")
            elif tag == _CLASS:
                classes.append(value)
            offset += 3 + value if tag == _UTF8 else 1 + _SIZES[tag]
            index += 2 if tag in (_LONG, _DOUBLE) else 1
    return [name for index in classes if (name := texts.get(index, "")).startswith(_KAFKA)]
