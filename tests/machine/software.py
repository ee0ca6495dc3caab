"""Kafka's jars, and what hosts compile beside them: each made once for all tests of a process."""

from __future__ import annotations

import base64
import subprocess
from functools import cache
from pathlib import Path
from tempfile import TemporaryDirectory

from lab.dist.__main__ import Release, unpack
from strongbox.roles.redaction.redactor_sources import Redactor


@cache
def _folder() -> TemporaryDirectory[str]:
    """It goes when the process ends."""
    return TemporaryDirectory(prefix="software-")


@cache
def jars(release: Release) -> Path:
    """Their folder, in which no test changes anything."""
    return unpack(Path(_folder().name), release)


@cache
def compiled(redactor: Redactor, libs: Path) -> str:
    """Has our classes made as on a host; the folder that stands for its ``/opt``."""
    opt = _folder().name
    subprocess.run(
        ["sh", "-c", redactor.build_install_command("java", str(libs)).replace("/opt/", f"{opt}/")],
        input=base64.b64encode(redactor.build_source_archive()), check=True,
    )  # fmt: skip
    return opt
