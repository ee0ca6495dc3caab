"""Finds the classes that kafka_config names and Kafka's archive lacks, without asking a host."""

from __future__ import annotations

import re
import tarfile
import zlib
from collections.abc import Mapping

from strongbox.system.archive_spec import Archive
from strongbox.system.jar_contents import list_kafka_classes

_NAMES_CLASSES = re.compile(r".*\.(class|class\.name|reporters)")
# Reading all jars takes a second or two, so Kafka's own classes are left to the trial on the hosts.
_OF_KAFKA = ("org.apache.kafka.", "kafka.", "strongbox.")


def find_missing_classes(config: Mapping[str, str], archive: Archive) -> list[str]:
    """Return a message for each class in the broker properties that a local archive lacks."""
    named = [
        (name, item.strip())
        for name, value in config.items()
        if _NAMES_CLASSES.fullmatch(name)
        for item in value.split(",")
        if item.strip() and not item.strip().startswith(_OF_KAFKA)
    ]
    if not named or archive.is_url or archive.is_absent:
        return []
    try:
        present = list_kafka_classes(archive.source)
    except OSError, EOFError, tarfile.TarError, zlib.error:
        return []  # the check of the archive's digest reports that
    return [
        f"{name}: {archive.source} has no class {item}, so brokers would not start: remove it, or "
        "add its jar to the archive's libs/"
        for name, item in named
        if item.replace(".", "/") not in present
    ]
