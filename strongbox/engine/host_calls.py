"""Calls a typed Python function on a host: the one way to run strongbox's code there.

The function is in a ``host/`` package, and uses Python 3.9's standard library. Its arguments may be
dataclasses, named tuples, enums, bytes and containers of these. Its result is validated against its
return annotation. It reports a failure by raising, preferably `host.probe_helpers.CallError`.

Code and arguments travel on stdin. Over SSH, `engine.ssh_channel` encrypts arguments and results.
`engine.probes` adds caching and batching for calls that only read.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from typing import Any, TypeVar, override

from paramiko import SSHException
from pyinfra.connectors.fake import FakeConnector
from pyinfra.connectors.local import LocalConnector
from pyinfra.connectors.util import CommandOutput, OutputLine
from pyinfra.context import ctx_state

from strongbox.engine.call_format import (
    BaseCallCommand,
    Call,
    HostCallError,
    NoResponseError,
)
from strongbox.engine.ssh.connector import use_ssh_channel

T = TypeVar("T")


class RefusedHostError(NoResponseError):
    """A host was reached but not trusted, as after a failed TPM proof. The message has the fix."""


def advise_making_reachable(error: NoResponseError) -> str:
    """Return the advice to append to the error, unless it has a fix of its own."""
    return "" if isinstance(error, RefusedHostError) else ": make it reachable"


@dataclass(frozen=True)
class HostCall(Call[T]):
    """A function to call on a host, with its arguments. Create it with `host_call`."""

    def run_on(self, host: Any) -> T:
        """Make the call as root on a pyinfra host, and return its result. Nothing is printed.

        :raises HostCallError: if the function failed, or no valid reply arrived.
        """
        answer: T = run_calls(host, self)[0]
        return answer


def host_call[**P, T](
    function: Callable[P, T], *arguments: P.args, **keywords: P.kwargs
) -> HostCall[T]:
    """Return a call of *function* on a host, with positional arguments that mypy checks."""
    if keywords:
        raise TypeError("a call to a host takes positional arguments only")
    return HostCall(function, arguments)


def _has_connector(host: Any, kind: type) -> bool:
    return isinstance(getattr(host, "connector", None), kind)


def run_calls(host: Any, *calls: HostCall[Any]) -> list[Any]:
    """Make calls in one process, as `HostCall.run_on` makes one, and return their results."""
    results = try_calls(host, *calls)
    for result in results:
        if isinstance(result, HostCallError):
            raise HostCallError(result.reason, result.kind, host.name)
    return results


def try_calls(host: Any, *calls: HostCall[Any]) -> list[Any]:
    """Make calls in one process, and return each one's result or `HostCallError`."""
    use_ssh_channel(host)  # also in a deploy that has not called begin_deploy()
    command = CallCommand(*calls)
    sudo = not _has_connector(host, LocalConnector) or host.data.get("_sudo", True)
    is_verbose = ctx_state.isset() and ctx_state.get().print_input  # type: ignore[no-untyped-call]
    try:
        succeeded, output = host.run_shell_command(
            command, print_output=False, print_input=is_verbose, _sudo=sudo, _stdin=command.payload
        )
    except (OSError, EOFError, SSHException) as error:
        why = str(error) or "closed by the host or the network"
        return [HostCallError(f"the host is no longer reachable: {why}")] * len(calls)
    return command.parse_output(succeeded, output)


class CallCommand(BaseCallCommand):
    """The pyinfra command that makes calls in one process. An operation yields it for a change."""

    @override
    def execute(self, state: Any, host: Any, connector_arguments: Any) -> Any:
        """Make the calls. The output has only their errors, as results may be secret."""
        use_ssh_channel(host)  # also in a deploy that has not called begin_deploy()
        succeeded, output = host.run_shell_command(
            self,
            print_output=False,
            print_input=state.print_input,
            **connector_arguments | self.connector_arguments,
        )
        if succeeded and not output.output and _has_connector(host, FakeConnector):
            return True, output
        errors = [
            result
            for result in self.parse_output(succeeded, output)
            if isinstance(result, HostCallError)
        ]
        lines = [
            OutputLine("stderr", line) for result in errors for line in result.reason.split("\n")
        ]
        if state.print_output:  # pyinfra assumes that it was printed as it arrived
            for line in lines:
                host.log(line.line)
        return not errors, CommandOutput(lines)
