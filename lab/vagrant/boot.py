"""Runs a Vagrant command that boots a machine, and reports why the machine does not answer."""

from __future__ import annotations

import re
import subprocess
import sys
import tempfile
from collections.abc import Mapping, Sequence
from pathlib import Path

from lab.progress import relay_output
from lab.state import PROJECT, LabError, console_lines

# Console lines after which waiting is pointless. Vagrant would retry for ten minutes.
_FATAL = re.compile(
    r"Unable to negotiate with|Kernel panic|You are in emergency mode|"
    r"Gave up waiting for root|Failed to start .*ssh\.service"
)
# How Vagrant's general advice begins: no SSH login, no DHCP lease, or the machine has stopped.
_NO_ANSWER = re.compile(
    r"Timed out while waiting for the machine to boot|Fog::Errors::TimeoutError|"
    r"The guest machine entered an invalid state"
)
_POLL_S = 1.0
_SHOWN_LINES = 20


def run(command: Sequence[str], environment: Mapping[str, str], name: str, console: Path) -> None:
    """Run the command until it ends, or until the console shows that the boot has failed.

    :param console: the file that the machine's serial console is written to.
    :raises LabError: when the machine does not come up, with the end of its console.
    """
    earlier = set(console_lines(console))
    with (
        tempfile.TemporaryFile("w+", errors="replace") as stderr,
        relay_output() as output,
        subprocess.Popen(
            command, cwd=PROJECT, env=environment, stdout=output.get("stdout"), stderr=stderr
        ) as process,
    ):
        try:
            fatal = _wait(process, console, earlier)
        finally:
            process.terminate()
        stderr.seek(0)
        errors = stderr.read()
    if fatal:
        raise LabError(f"{name} does not come up: {fatal}\n{_describe(console)}")
    if process.returncode != 0 and _NO_ANSWER.search(errors) and console.exists():
        raise LabError(f"{name} does not answer on SSH\n{_describe(console)}")
    sys.stderr.write(errors)
    if process.returncode != 0:
        raise LabError(f"vagrant failed for {name} with exit code {process.returncode}, see above")


def _wait(process: subprocess.Popen[bytes], console: Path, earlier: set[str]) -> str:
    """Return the first new fatal console line, or an empty string once the process has ended."""
    while True:
        try:
            process.wait(_POLL_S)
            return ""
        except subprocess.TimeoutExpired:
            for line in console_lines(console):
                if line not in earlier and _FATAL.search(line):
                    return line


def _describe(console: Path) -> str:
    lines = console_lines(console)[-_SHOWN_LINES:]
    if not lines:
        return "its console is empty: neither the kernel nor sshd has logged anything"
    return "\n".join(["the end of its console, with sshd's log:", *lines])
