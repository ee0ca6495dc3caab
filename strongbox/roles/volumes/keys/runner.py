"""Runs the scripts of `roles.volumes.host` through a host's pyinfra connection."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import Any

from pyinfra import logger
from pyinfra.api.command import FunctionCommand, StringCommand

from strongbox.roles.volumes.files import VolumeKeys, VolumesHost
from strongbox.roles.volumes.keys.life import ERRORS, Life
from strongbox.roles.volumes.scripts import Result, Runner, Script

_STATUS = "--status "
Act = Callable[[Life], Iterable[str]]


def on_host(of: Any) -> Runner:
    """Runs scripts on a host of pyinfra's, as root, and prints neither what goes in nor out."""

    def runner(script: Script) -> Result:
        # pyinfra tells only whether a command succeeded.
        command = StringCommand(f"{script.command}; echo {_STATUS}$?")
        _, output = of.run_shell_command(
            command, print_output=False, print_input=False, _sudo=True, _stdin=script.input or None
        )
        lines = output.stdout_lines
        if not lines or not lines[-1].startswith(_STATUS):
            said = "; ".join(output.stderr_lines) or "the connection was lost"
            return Result(1, (), [f"{of.name}: {script.name} did not finish: {said}"])
        return Result(int(lines[-1].removeprefix(_STATUS)), lines[:-1], output.stderr_lines)

    return runner


def with_volume(volume: VolumeKeys, error: Exception) -> str:
    """Returns the error's message, prefixed with the volume's name unless it begins with that."""
    return str(error) if str(error).startswith(volume.name) else f"{volume.name}: {error}"


def _carry_out(state: Any, host: Any, volume: VolumeKeys, keys: VolumesHost, act: Act) -> bool:
    """For FunctionCommand: pyinfra passes the first two to functions whose arguments have these
    names, and takes False for a failure."""

    def warn(line: str) -> None:
        host.log(f"{volume.name}: {line}", logger.warning)

    try:
        for line in act(Life(volume, on_host(host), keys.custody(), keys.records, warn)):
            host.log(f"{volume.name}: {line}")
    except ERRORS as error:
        host.log(with_volume(volume, error), logger.error)
        return False
    return True


def key_command(volume: VolumeKeys, keys: VolumesHost, act: Act) -> FunctionCommand:
    """Returns a command that runs *act* on the volume and logs the lines that it yields."""
    return FunctionCommand(_carry_out, (volume, keys, act), {})
