"""Runs a `KeyExecutor` as a pyinfra command, over the host's connection."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import Any

from pyinfra import logger
from pyinfra.api.command import FunctionCommand

from strongbox.roles.volumes.files import LuksVolume, VolumesHost
from strongbox.roles.volumes.keys.step_executor import KEY_STEP_ERRORS, KeyExecutor

KeyAction = Callable[[KeyExecutor], Iterable[str]]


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
                volume, lambda call: call.run_on(host), keys.custody(), keys.key_backup_store, warn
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
