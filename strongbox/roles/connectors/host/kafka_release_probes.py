"""Probes for the Kafka release that a worker is configured to run."""

from __future__ import annotations

import re
import zipfile
from pathlib import Path


def probe_kafka_libs_folder(unit: str) -> str:
    """Return the folder of Kafka's jars that the unit file names; empty without one."""
    try:
        found = re.search(r"(/\S+/libs)/\*\.jar", Path(unit).read_text())
    except FileNotFoundError:
        return ""
    return found[1] if found else ""


def find_classes_in_jars(libs: str, classes: list[str]) -> list[str]:
    """Return which of the given Java classes (named like ``org/apache/kafka/…``) the jars in a
    folder contain.
    """
    names: set[str] = set()
    for jar in Path(libs).glob("*.jar"):
        with zipfile.ZipFile(jar) as zipped:
            names.update(zipped.namelist())
    return [name for name in classes if f"{name}.class" in names]
