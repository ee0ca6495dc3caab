"""Probes whether the declared Java exists, and has what a host's services need."""

from __future__ import annotations

import re
import shutil
import subprocess
from dataclasses import dataclass
from pathlib import Path

from strongbox.services.host.hybrid_support_probe import probe_process_key_exchange

_OLDEST = 17
_EC_IN_BASE = 22  # from this version, java.base has the elliptic curves


@dataclass(frozen=True)
class JavaState:
    """Whether a Java runs and, if so, what makes it unsuitable, each with its fix."""

    runs: bool = False
    defects: tuple[str, ...] = ()


def is_running_but_java_missing(unit: str, java: str, runtime: str = "/run") -> bool:
    """Return whether the service is running while the declared Java launcher does not exist."""
    return probe_process_key_exchange(unit, runtime).running and not shutil.which(java)


def inspect_java(java: str, modules: list[str], needs_keytool: bool) -> JavaState:
    """Compare a Java with the version, modules and tools that the host needs."""
    try:
        done = subprocess.run(
            [
                java,
                "-Xint",  # compiling would only add a third to this short run
                "-Xmx32m",
                "-XX:+UseSerialGC",
                "-XX:-UsePerfData",
                "-XX:-UseBASE64Intrinsics",
                "--list-modules",
            ],
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            errors="replace",
            check=False,
        )
    except OSError:
        return JavaState()
    versions = dict(re.findall(r"(?m)^([\w.]+)@(\d+)", done.stdout))
    if "java.base" not in versions and "Unrecognized" not in done.stderr:  # as Java 8 says
        return JavaState()
    fix = "set common_java to a full JDK, or to the distribution's headless OpenJDK"
    version = int(versions.get("java.base", 8))
    if version < _OLDEST:
        return JavaState(True, (f"is older than Java {_OLDEST}: {fix}, {_OLDEST} or later",))
    defects = []
    needed = {*modules, "jdk.crypto.ec"} if version < _EC_IN_BASE else {*modules}
    if missing := sorted(needed - versions.keys()):
        defects.append(f"lacks the module{'s' if missing[1:] else ''} {', '.join(missing)}: {fix}")
    keytool = str(Path(java).with_name("keytool"))
    if needs_keytool and not shutil.which(keytool):
        defects.append(
            f"has no {keytool} beside it, which writes PKCS#12 truststores: set common_java to "
            "the launcher in Java's own bin folder, and not to a link"
        )
    return JavaState(True, tuple(defects))
