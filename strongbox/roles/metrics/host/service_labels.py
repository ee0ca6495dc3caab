"""Copies the metrics files of a shared host's services into node_exporter's one folder.

Runs on hosts, beside node_exporter: ``python3 -I THIS TARGET FOLDER SERVICE=FOLDER…``

Services report the same series, of which node_exporter would serve only one. So the series of each
further service get the label ``service``. Those of the main service, in the first folder, get it
from Prometheus, as on any host.
"""

from __future__ import annotations

import glob
import os
import re
import stat
import sys
import time
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path

_INTERVAL_S = 2
_MOST_BYTES = 1 << 24
_SAMPLE = re.compile(rb"^([a-zA-Z_:][\w:]*)(?:\{(.*)\})? (\S+)$", re.MULTILINE)


def label_samples(text: bytes, service: str) -> bytes:
    """Return a file's samples with the label ``service``, unless that is empty.

    Before version 1.5, node_exporter serves a metric from two files only if both give it the same
    help text.
    """
    lines, names = [], set()
    own = f'service="{service}"'.encode() if service else b""
    for name, labels, value in _SAMPLE.findall(text):
        if name not in names:
            names.add(name)
            lines.append(b"# HELP %s Reported by a service on this host\n" % name)
        lines.append(b"%s{%s} %s\n" % (name, b",".join(filter(None, (own, labels))), value))
    return b"".join(lines)


def copy_changed_files(target: Path, folders: Mapping[str, str]) -> None:
    """Make *target* hold a labelled copy of each file, with its modification time, and no other.

    :param folders: patterns, by service; the main service's has the key "".
    """
    current = set()
    for service, folder in folders.items():
        for source in map(Path, glob.glob(f"{folder}/*.prom")):  # noqa: PTH207
            copy = target / f"{service}.{source.name}".lstrip(".")
            with suppress(OSError):  # the service may remove it at any time
                _copy_if_changed(source, copy, service)
                current.add(copy)
    for copy in {*target.glob("*.prom")} - current:
        copy.unlink()


def _copy_if_changed(source: Path, copy: Path, service: str) -> None:
    # The service controls the folder, and could put a pipe there, or a link to the exporter's key.
    with os.fdopen(os.open(source, os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK), "rb") as file:
        status = os.fstat(file.fileno())
        if not stat.S_ISREG(status.st_mode) or status.st_size > _MOST_BYTES:
            raise OSError(f"{source} is not a metrics file")
        if copy.exists() and copy.stat().st_mtime_ns == status.st_mtime_ns:
            return
        new = copy.with_suffix(".new")
        new.write_bytes(label_samples(file.read(_MOST_BYTES), service))
    os.utime(new, ns=(status.st_mtime_ns, status.st_mtime_ns))
    new.replace(copy)


def main() -> None:
    target, own, *further = sys.argv[1:]
    folders = {"": own, **dict(item.split("=", 1) for item in further)}
    while True:
        copy_changed_files(Path(target), folders)
        time.sleep(_INTERVAL_S)


if __name__ == "__main__":
    main()
