"""Passes a program as one argument. `engine.host_calls` has replaced this."""

from __future__ import annotations

import shlex
from pathlib import Path

from strongbox.engine.bundler import bundle_program
from strongbox.protocol.operator_attribution import RUN_VARIABLE, current_operator_deploy_tag


def bundled_program_command(path: Path, limit_s: int, *arguments: str) -> str:
    """Return the shell command that runs a module as a bundled script, for at most *limit_s*
    seconds.
    """
    run_env = (
        ["env", f"{RUN_VARIABLE}={current_operator_deploy_tag()}"]
        if current_operator_deploy_tag()
        else []
    )
    argv = [*run_env, "python3", "-I", "-c", bundle_program(path), *arguments]
    return f"timeout {limit_s} {shlex.join(argv)}"
