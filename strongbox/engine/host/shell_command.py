"""Runs a shell command as a call, so that its input and output are encrypted like any call's."""

from __future__ import annotations

from dataclasses import dataclass

from strongbox.operator_io.child_process import run_until_exit


@dataclass(frozen=True)
class ShellResult:
    status: int
    stdout: str
    stderr: str


def run_shell(command: str, stdin: str) -> ShellResult:
    script = f"export LC_ALL=C.UTF-8 LANGUAGE=; {command}"
    done = run_until_exit(["sh", "-c", script], stdin=stdin.encode())
    stdout, stderr = (data.decode(errors="replace") for data in (done.stdout, done.stderr))
    return ShellResult(done.returncode, stdout, stderr)
