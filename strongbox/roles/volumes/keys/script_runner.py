"""Runs the scripts of `roles.volumes.host` through a host's pyinfra connection."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import Any

from pyinfra import logger
from pyinfra.api.command import FunctionCommand, StringCommand

from strongbox.roles.volumes.files import LuksVolume, VolumesHost
from strongbox.roles.volumes.keys.step_executor import KEY_STEP_ERRORS, KeyExecutor
from strongbox.roles.volumes.scripts import HostScript, Runner, ScriptResult

_STATUS = "--status "
KeyAction = Callable[[KeyExecutor], Iterable[str]]


def make_host_script_runner(of: Any) -> Runner:
    """Return a function that runs scripts as root on a pyinfra host, without printing their input
    or output.
    """

    def runner(script: HostScript) -> ScriptResult:
        # pyinfra reports only success or failure, so the exit status is echoed.
        command = StringCommand(f"{script.command}; echo {_STATUS}$?")
        _, output = of.run_shell_command(
            command,
            print_output=False,
            print_input=False,
            _sudo=True,
            _stdin=script.stdin_text or None,
        )
        lines = output.stdout_lines
        if not lines or not lines[-1].startswith(_STATUS):
            error_text = "; ".join(output.stderr_lines) or "the connection was lost"
            return ScriptResult(1, (), [f"{of.name}: {script.name} did not finish: {error_text}"])
        return ScriptResult(int(lines[-1].removeprefix(_STATUS)), lines[:-1], output.stderr_lines)

    return runner


def format_volume_error(volume: LuksVolume, error: Exception) -> str:
    """Return the error's message, prefixed with the volume's name unless it begins with that."""
    return str(error) if str(error).startswith(volume.name) else f"{volume.name}: {error}"


def _run_key_action(
    state: Any, host: Any, volume: LuksVolume, keys: VolumesHost, act: KeyAction
) -> bool:
    """Run *act* on the volume, log the lines that it yields, and return whether it succeeded.

    This is the callback of a FunctionCommand: pyinfra passes ``state`` and ``host`` to arguments of
    those names, and treats False as a failure.
    """

    def warn(line: str) -> None:
        host.log(f"{volume.name}: {line}", logger.warning)

    try:
        for line in act(
            KeyExecutor(
                volume, make_host_script_runner(host), keys.custody(), keys.key_backup_store, warn
            )
        ):
            host.log(f"{volume.name}: {line}")
    except KEY_STEP_ERRORS as error:
        host.log(format_volume_error(volume, error), logger.error)
        return False
    return True


def make_key_action_command(
    volume: LuksVolume, keys: VolumesHost, act: KeyAction
) -> FunctionCommand:
    """Return a pyinfra command that runs *act* on the volume and logs the lines that it yields."""
    return FunctionCommand(_run_key_action, (volume, keys, act), {})
