"""Volume and key steps as self-contained shell commands, with their keys on stdin."""

from __future__ import annotations

import base64
import shlex
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from pathlib import Path

from strongbox.engine.bundler import bundle_program
from strongbox.roles.volumes.scripts import ScriptError


def get_host_program_source_for_step(name: str) -> str:
    program = "luks_keyslots" if name.startswith("keys-") else "format_and_mount"
    return bundle_program(Path(__file__).with_name(f"roles_volumes_host_{program}.py"))


@dataclass(frozen=True)
class HostScript:
    name: str
    arguments: tuple[str, ...]
    stdin: tuple[str, ...] = field(default=(), repr=False)

    @property
    def command(self) -> str:
        program = get_host_program_source_for_step(self.name)
        return shlex.join(["python3", "-I", "-c", program, self.name, *self.arguments])

    @property
    def stdin_text(self) -> str:
        return "".join(f"{line}\n" for line in self.stdin)

    input = stdin_text


@dataclass(frozen=True)
class ScriptResult:
    status: int
    output: Sequence[str]
    errors: Sequence[str]


def encode_key_for_stdin(key: bytes) -> str:
    return base64.b64encode(key).decode()


def run_script_checked(
    runner: Callable[[HostScript], ScriptResult], script: HostScript
) -> Sequence[str]:
    result = runner(script)
    if result.status != 0:
        text = "; ".join(line.strip() for line in result.errors if line.strip())
        raise ScriptError(
            text or f"{script.name} exited with status {result.status}", result.status
        )
    return result.output
