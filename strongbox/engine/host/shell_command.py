"""Runs a shell command as a call, so that its input and output are encrypted like any call's."""

from __future__ import annotations

import subprocess
from dataclasses import dataclass


@dataclass(frozen=True)
class ShellResult:
    status: int
    stdout: str
    stderr: str


def run_shell(command: str, stdin: str) -> ShellResult:
    done = subprocess.run(
        ["sh", "-c", f"export LC_ALL=C.UTF-8 LANGUAGE=; {command}"],
        input=stdin.encode(), capture_output=True, check=False,
    )  # fmt: skip
    stdout, stderr = (data.decode(errors="replace") for data in (done.stdout, done.stderr))
    return ShellResult(done.returncode, stdout, stderr)
