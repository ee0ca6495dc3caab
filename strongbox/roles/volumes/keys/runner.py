"""Runs the scripts of `roles.volumes.host` through a host's pyinfra connection."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import Any

from pyinfra import logger
from pyinfra.api.command import FunctionCommand, StringCommand

from strongbox.roles.volumes.files import VolumeKeys, VolumesHost
from strongbox.roles.volumes.keys.executor import ERRORS, Life
from strongbox.roles.volumes.scripts import Result, Runner, Script

_STATUS = "--status "
Act = Callable[[Life], Iterable[str]]


def on_host(of: Any) -> Runner:
    """Return a function that runs scripts as root on a pyinfra host, without printing their input
    or output.
    """

    def runner(script: Script) -> Result:
        # pyinfra reports only success or failure, so the exit status is echoed.
        command = StringCommand(f"{script.command}; echo {_STATUS}$?")
        _, output = of.run_shell_command(
            command, print_output=False, print_input=False, _sudo=True, _stdin=script.input or None
        )
        lines = output.stdout_lines
        if not lines or not lines[-1].startswith(_STATUS):
            error_text = "; ".join(output.stderr_lines) or "the connection was lost"
            return Result(1, (), [f"{of.name}: {script.name} did not finish: {error_text}"])
        return Result(int(lines[-1].removeprefix(_STATUS)), lines[:-1], output.stderr_lines)

    return runner


def with_volume(volume: VolumeKeys, error: Exception) -> str:
    """Return the error's message, prefixed with the volume's name unless it begins with that."""
    return str(error) if str(error).startswith(volume.name) else f"{volume.name}: {error}"


def _carry_out(state: Any, host: Any, volume: VolumeKeys, keys: VolumesHost, act: Act) -> bool:
    """Run *act* on the volume, log the lines that it yields, and return whether it succeeded.

    This is the callback of a FunctionCommand: pyinfra passes ``state`` and ``host`` to arguments of
    those names, and treats False as a failure.
    """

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
    """Return a pyinfra command that runs *act* on the volume and logs the lines that it yields."""
    return FunctionCommand(_carry_out, (volume, keys, act), {})
