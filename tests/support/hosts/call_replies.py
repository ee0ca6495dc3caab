"""Builds the output with which recorded hosts reply to calls."""

import json
import subprocess
from dataclasses import fields
from types import SimpleNamespace

from pyinfra.connectors.util import CommandOutput, OutputLine

from strongbox.engine.host.probe_dispatcher import END, to_json_value
from strongbox.workflows.verify.host.collect_state import HostState, Unreadable


def answer(value):
    """Return the lines that a host prints when the called function returns *value*."""
    return [json.dumps({"answer": value}, default=to_json_value), END]


def problem(message, kind="CallError"):
    """Return the lines that a host prints when the called function raises an exception."""
    return [json.dumps({"problem": message, "kind": kind}), END]


def call_locally(call, *wrapper, **options):
    """Run a `HostCall` on this machine in a separate process, as a host would.

    :param wrapper: a command to run it under, such as ``unshare --mount``.
    :param options: passed to `subprocess.run`.
    """

    def run_shell_command(command, _stdin, **_):
        done = subprocess.run(
            [*wrapper, "sh", "-c", command.get_raw_value()], input="".join(_stdin),
            capture_output=True, text=True, check=False, **options,
        )  # fmt: skip
        streams = {"stdout": done.stdout, "stderr": done.stderr}
        lines = [OutputLine(name, it) for name, text in streams.items() for it in text.splitlines()]
        return done.returncode == 0, CommandOutput(lines)

    return call.run_on(SimpleNamespace(name="local", run_shell_command=run_shell_command))


def unreadable_host_state():
    """Return the reply to verify.py of a reachable host on which nothing could be read."""
    return answer(HostState(*[Unreadable("not recorded")] * len(fields(HostState))))
