"""Kafka's jars, strongbox's compiled classes and Java 25, prepared once per test process."""

from __future__ import annotations

import base64
import subprocess
from functools import cache
from pathlib import Path
from tempfile import TemporaryDirectory

from lab import java25
from lab.dist.__main__ import OUTPUT, Release, unpack
from strongbox.roles.redaction.redactor_sources import Redactor


@cache
def _folder() -> TemporaryDirectory[str]:
    """Return a temporary directory that is removed when the process ends."""
    return TemporaryDirectory(prefix="software-")


@cache
def jars(release: Release) -> Path:
    """Return the folder with the release's jars. Tests share it, and must not change it."""
    return unpack(Path(_folder().name), release)


@cache
def hybrid_java() -> str:
    """Return the launcher of a Java that has hybrid key exchange."""
    OUTPUT.mkdir(parents=True, exist_ok=True)
    return str(java25.unpack(OUTPUT, Path(_folder().name) / "java25"))


def compiled(redactor: Redactor, libs: Path) -> str:
    """Compile strongbox's classes as a host does, unless their directory exists; return the folder
    that stands in for ``/opt``.
    """
    opt = _folder().name
    if Path(opt, redactor.directory.removeprefix("/opt/")).exists():
        return opt
    subprocess.run(
        ["sh", "-c", redactor.build_install_command("java", str(libs)).replace("/opt/", f"{opt}/")],
        input=base64.b64encode(redactor.build_source_archive()), check=True,
    )  # fmt: skip
    return opt
