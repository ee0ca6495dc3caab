"""Volume and key steps as self-contained shell commands, with their keys on stdin."""

from __future__ import annotations

import ast
import base64
import shlex
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from functools import cache
from inspect import unwrap
from pathlib import Path
from typing import Any

from strongbox.engine.bundler import bundle_program
from strongbox.engine.call_codec import INCOMPLETE
from strongbox.engine.host_calls import CallCommand, HostCall, HostCallError, parse_reply
from strongbox.roles.volumes import scripts
from strongbox.roles.volumes.scripts import ScriptError


def get_host_program_source_for_step(name: str) -> str:
    program = "luks_keyslots" if name.startswith("keys-") else "volume_setup"
    return _drop_docstrings(
        bundle_program(Path(__file__).with_name(f"roles_volumes_host_{program}.py"))
    )


@cache
def _drop_docstrings(source: str) -> str:
    """Shorten a program that travels as one argument, which Linux limits to 128 KiB."""
    lines = source.splitlines(keepends=True)
    for node in ast.walk(ast.parse(source)):
        if (
            isinstance(node, ast.FunctionDef | ast.ClassDef)
            and ast.get_docstring(node)
            and node.body[1:]
        ):
            for index in range(node.body[0].lineno - 1, node.body[0].end_lineno or 0):
                lines[index] = ""
    return "".join(lines)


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


class _CallAsScript(HostCall[Any]):
    """A call that a runner of an earlier release can run as a `HostScript`."""

    @property
    def name(self) -> str:
        return self.function.__name__

    @property
    def command(self) -> str:
        return str(CallCommand(self).get_raw_value())

    @property
    def stdin_text(self) -> str:
        return "".join(CallCommand(self).payload)

    input = stdin_text

    @property
    def stdin(self) -> tuple[str, ...]:
        return tuple(self.stdin_text.splitlines())


def _run_as_call_or_script(runner: Callable[[Any], Any], call: HostCall[Any]) -> Any:
    result = runner(
        _CallAsScript(call.function, call.arguments, limit_s=call.limit_s, label=call.label)
    )
    if not isinstance(result, ScriptResult):
        return result
    if result.status:
        raise HostCallError("; ".join(result.errors) or f"exit status {result.status}")
    (answer,) = parse_reply([call], result.output) or [HostCallError(INCOMPLETE)]
    if isinstance(answer, HostCallError):
        raise answer
    return answer


def retired_run_key_call(runner: Callable[[Any], Any], call: HostCall[Any]) -> Any:
    """Make a call with an operator's own runner, which may expect a `HostScript`."""
    return unwrap(scripts.run_key_call)(lambda it: _run_as_call_or_script(runner, it), call)
