"""Has Kafka parse a broker's configuration. Runs on the host."""

from __future__ import annotations

import os
import re
import shutil
import subprocess
from dataclasses import dataclass, field
from pathlib import Path

_PARSE_S = 120
_NOISE = re.compile(r"\[|log4j:|SLF4J|\s+at |\s*\.\.\. \d+ more|$")
_EXCEPTION = re.compile(r'^(Exception in thread "main" |Caused by: )?([\w.$]+(Exception|Error): )?')


@dataclass(frozen=True)
class ConfigCheck:
    """A broker's declared configuration, and how to run Kafka on it.

    :param java: the program and its options.
    :param software: Kafka's folder.
    :param folder: the service's folder for temporary files.
    """

    java: tuple[str, ...]
    software: str
    folder: str
    user: str
    properties: bytes = field(repr=False)


def find_config_error(check: ConfigCheck) -> str:
    """Return the error with which Kafka rejects the configuration or the JVM options.

    It is empty if they are accepted, or if Kafka or Java is not installed yet.
    """
    # The run may install either. wiring/java_change_precheck.py refuses a Java that it does not
    # install.
    is_installed = Path(check.software, "libs").is_dir() and shutil.which(check.java[0])
    if not is_installed or not Path(check.folder).is_dir():
        return ""
    as_service = [
        "setpriv", f"--reuid={check.user}", f"--regid={check.user}", "--init-groups",
        "--no-new-privs", "--bounding-set=-all", "--inh-caps=-all",
    ]  # fmt: skip
    # `info` parses the configuration as a broker does, and then inspects the log directories.
    tool = ["kafka.tools.StorageTool", "info", "--config", "/dev/stdin"]
    command = [*as_service, *check.java, "-cp", f"{check.software}/libs/*", *tool]
    # In memory, so that the check also works on a full disk.
    with os.fdopen(os.memfd_create("properties"), "wb") as file:
        file.write(check.properties)
        file.flush()
        try:
            output = subprocess.run(
                command, stdin=file, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, check=False,
                cwd=check.folder, env=os.environ | {"TMPDIR": check.folder}, umask=0o077,
                timeout=_PARSE_S,
            ).stdout  # fmt: skip
        except subprocess.TimeoutExpired as late:
            output = late.stdout or b""
    return summarize_config_error(output.decode(errors="replace"))


def summarize_config_error(output: str) -> str:
    """Return the error in StorageTool's output as one line; empty if there is none."""
    if "Found log director" in output:
        return ""
    messages = [line for line in output.splitlines() if not _NOISE.match(line)]
    return " ".join(_EXCEPTION.sub("", line) for line in messages[:2])
