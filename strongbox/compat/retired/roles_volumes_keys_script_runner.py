"""Runs the volume and key scripts of earlier releases through a call to the host."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Any

from strongbox.compat.retired.roles_volumes_scripts import (
    HostScript,
    ScriptResult,
    encode_key_for_stdin,
    run_script_checked,
)
from strongbox.engine.host.shell_command import run_shell
from strongbox.engine.host_calls import HostCall, HostCallError, host_call
from strongbox.roles.volumes.keys.step_executor import KeyExecutor
from strongbox.roles.volumes.luks2_header import LuksHeader
from strongbox.roles.volumes.scripts import REENCRYPTION_LIMIT_S, Runner
from strongbox.roles.volumes.token import Token


def _run_script(runner: Runner, script: HostScript) -> ScriptResult:
    call = host_call(run_shell, script.command, script.stdin_text)
    try:
        done = runner(call.within(REENCRYPTION_LIMIT_S).labelled(script.name))
    except HostCallError as error:
        return ScriptResult(1, (), [str(error)])
    return ScriptResult(done.status, done.stdout.splitlines(), done.stderr.splitlines())


def make_host_script_runner(of: Any) -> Callable[[Any], Any]:
    """Return a function that runs scripts on a pyinfra host, and also serves a `KeyExecutor`."""

    def runner(asked: HostScript | HostCall[Any]) -> Any:
        return asked.run_on(of) if isinstance(asked, HostCall) else _run_script(runner, asked)

    return runner


def run_key_script(
    executor: KeyExecutor,
    name: str,
    found: LuksHeader,
    *rest: str,
    text: tuple[str, ...] = (),
    keys: tuple[Token, ...] = (),
) -> Sequence[str]:
    """Implement `KeyExecutor.run_host_script`."""
    lines = (encode_key_for_stdin(executor.unwrap_verified_key(found, token)) for token in keys)
    script = HostScript(name, (executor.volume.device, found.digest, *rest), (*text, *lines))
    with executor.explain_wrong_key(found, *keys):
        return run_script_checked(lambda it: _run_script(executor.runner, it), script)
