"""Programs and a shell script that hosts run. What is secret is given on stdin only."""

from __future__ import annotations

import base64
import shlex
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from pathlib import Path

from strongbox.roles.common import programs
from strongbox.roles.common.errors import OperatorError
from strongbox.roles.volumes.host.disk import BUSY, CHANGED, WRONG_KEY

__all__ = ["BUSY", "CHANGED", "WRONG_KEY"]
_HOST = Path(__file__).parents[1] / "host"


def text(name: str) -> str:
    """The program that has a step of that name."""
    return programs.program(_HOST / ("keys.py" if name.startswith("keys-") else "volumes.py"))


def guard() -> bytes:
    """The start guard, which is a file on the host and runs without Python."""
    return Path(__file__).with_name("guard.sh").read_bytes()


@dataclass(frozen=True)
class Script:
    """
    :param name: of a step in ``roles/volumes/host``.
    :param stdin: lines; keys among them, so they are never shown.
    """

    name: str
    arguments: tuple[str, ...]
    stdin: tuple[str, ...] = field(default=(), repr=False)

    @property
    def command(self) -> str:
        """For a POSIX shell."""
        return shlex.join(["python3", "-I", "-c", text(self.name), self.name, *self.arguments])

    @property
    def input(self) -> str:
        return "".join(f"{line}\n" for line in self.stdin)


def key_line(key: bytes) -> str:
    return base64.b64encode(key).decode()


@dataclass(frozen=True)
class Result:
    """How a script ended: its exit status, and its output in lines without their ends."""

    status: int
    output: Sequence[str]
    errors: Sequence[str]


#: Runs scripts as root on the host that has the volume, and shows nothing of them.
Runner = Callable[[Script], Result]


class ScriptError(OperatorError):
    def __init__(self, message: str, status: int) -> None:
        super().__init__(message)
        self.status = status


def run(runner: Runner, script: Script) -> Sequence[str]:
    result = runner(script)
    if result.status != 0:
        said = "; ".join(line.strip() for line in result.errors if line.strip())
        raise ScriptError(
            said
            or f"{script.name} exited with status {result.status} on the host without an error "
            "message: check dmesg and the journal there, then run again",
            result.status,
        )
    return result.output
