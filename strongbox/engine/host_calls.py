"""Calls a typed Python function on a host: the one way to run strongbox's code there.

The function is in a ``host/`` package, and uses Python 3.9's standard library. Its arguments may be
dataclasses, named tuples, enums, bytes and containers of these. Its result is validated against its
return annotation. It reports a failure by raising, preferably `host.probe_helpers.CallError`.

Code and arguments travel on stdin. Over SSH, `engine.ssh_channel` encrypts arguments and results.
`engine.probes` adds caching and batching for calls that only read.
"""

from __future__ import annotations

import json
import shlex
from collections.abc import Callable, Iterator, Sequence
from dataclasses import KW_ONLY, dataclass, field, replace
from functools import cached_property
from inspect import getfile, unwrap
from pathlib import Path
from typing import Any, Generic, ParamSpec, Self, TypeVar

from paramiko import SSHException
from pyinfra.api.command import StringCommand
from pyinfra.api.exceptions import OperationError
from pyinfra.connectors.fake import FakeConnector
from pyinfra.connectors.local import LocalConnector
from pyinfra.connectors.util import CommandOutput, OutputLine
from pyinfra.context import ctx_state
from typing_extensions import override

from strongbox.engine import bundler
from strongbox.engine.call_codec import INCOMPLETE, ReplyError, decode_reply, encode_argument
from strongbox.engine.host.probe_dispatcher import END
from strongbox.operator_io.text import escape_unprintable
from strongbox.system.archive_spec import SOFTWARE

T = TypeVar("T")
P = ParamSpec("P")
DEFAULT_LIMIT_S = 900
#: What a host without Python prints instead of a reply, if strongbox has never set it up.
NEW_HOST = "new"
_DISPATCHER = Path(__file__).parent / "host/probe_dispatcher.py"
# The first line of stdin is the program, from `encode_program`.
_LOADER = "import sys;exec(eval(sys.stdin.buffer.readline()))"
#: Runs the program on stdin, with no time limit and no special reply from a host without Python.
RUN_PROGRAM = shlex.join(["python3", "-I", "-c", _LOADER])
# Debian may have no python3, or only python3-minimal, which lacks json.
_ON_FAILURE = f"""\
|| {{ s=$?; if [ $s = 124 ]; then echo "no result within the time limit of $t s" >&2; exit $s
elif python3 -c 'import json' 2>/dev/null; then exit $s
elif [ ! -e {SOFTWARE} ]; then echo {NEW_HOST}; else echo "$(uname -n): python3 is missing, so \
the host cannot be inspected: install it, then run again" >&2; exit 1; fi; }}"""
_NO_PYTHON = "python3 is not installed on the host: run deploys/site.py to install it"
_MAX_REASON = 4000


class NoResponseError(OperationError):
    """A host could not be reached, or a command failed there. The message is the reason."""


class RefusedHostError(NoResponseError):
    """A host was reached but not trusted, as after a failed TPM proof. The message has the fix."""


def advise_making_reachable(error: NoResponseError) -> str:
    """Return the advice to append to the error, unless it has a fix of its own."""
    return "" if isinstance(error, RefusedHostError) else ": make it reachable"


class HostCallError(NoResponseError):
    """A call has no result. The message is the host's name, if known, and the reason.

    :param reason: may come from the host; it is shortened, and escaped except for line ends.
    :param kind: the class name of the exception that the function raised, if it did.
    """

    def __init__(self, reason: str, kind: str = "", host: str = "") -> None:
        self.reason = "\n".join(map(escape_unprintable, reason[:_MAX_REASON].split("\n")))
        self.kind = kind
        super().__init__(f"{host}: {self.reason}" if host else self.reason)


@dataclass(frozen=True)
class HostCall(Generic[T]):
    """A function to call on a host, with its arguments. Create it with `host_call`."""

    function: Callable[..., T]
    arguments: tuple[Any, ...] = field(repr=False)
    _: KW_ONLY
    limit_s: int = DEFAULT_LIMIT_S
    label: tuple[str, ...] = ()

    def __str__(self) -> str:
        return f"{self.function.__module__}.{self.function.__name__}"

    def within(self, seconds: int) -> Self:
        """Return this call with another time limit, at which the host ends it."""
        return replace(self, limit_s=seconds)

    def labelled(self, *words: str) -> Self:
        """Return this call with words for sudo's log, such as a device. They must not be secret."""
        return replace(self, label=words)

    def run_on(self, host: Any) -> T:
        """Make the call as root on a pyinfra host, and return its result. Nothing is printed.

        :raises HostCallError: if the function failed, or no valid reply arrived.
        """
        answer: T = run_calls(host, self)[0]
        return answer

    def parse_result(self, line: str) -> T | HostCallError:
        """Parse the call's line of the reply. An error is returned, not raised."""
        if line == NEW_HOST:
            return HostCallError(_NO_PYTHON)
        try:
            return decode_reply(self.function, line)
        except ReplyError as error:
            return HostCallError(str(error), error.kind)


def host_call(function: Callable[P, T], *arguments: P.args, **keywords: P.kwargs) -> HostCall[T]:
    """Return a call of *function* on a host, with positional arguments that mypy checks."""
    if keywords:
        raise TypeError("a call to a host takes positional arguments only")
    return HostCall(function, arguments)


def encode_program(module: Path) -> str:
    """Return the line of stdin with which `RUN_PROGRAM` runs a module."""
    # Imports and loading code create many objects, and no garbage.
    return f"__import__('gc').set_threshold(100_000) or {bundler.bundle_program(module)!a}"


def _use_ssh_channel(host: Any) -> None:
    """Make sure of encryption, also in a deploy that has not called ``begin_deploy()``."""
    from strongbox.engine.ssh_channel import use_ssh_channel  # it is built on calls

    use_ssh_channel(host)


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
    _use_ssh_channel(host)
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


@dataclass(frozen=True)
class CallPayload:
    """The code and arguments of calls, as the stdin of their command.

    pyinfra prints a command's options with ``-v``, so the repr is empty.
    """

    asked: Sequence[HostCall[Any]] = field(repr=False)

    @cached_property
    def sources_and_calls(self) -> tuple[str, str]:
        """Two lines of JSON: the source of each module, and the calls, which may hold secrets."""
        needed: dict[tuple[str, Path], set[str]] = {}
        calls = []
        for call in self.asked:
            path = Path(getfile(unwrap(call.function)))
            used = needed.setdefault((call.function.__module__, path), set())
            used.add(call.function.__name__)
            encoded = encode_argument([*call.arguments], bundler.list_available_names(path), used)
            calls.append([str(call), json.dumps(encoded)])
        sources = {
            name: bundler.bundle_definitions(path, frozenset(used))
            for (name, path), used in needed.items()
        }
        return json.dumps(sources), json.dumps(calls)

    def __iter__(self) -> Iterator[str]:
        for line in (encode_program(_DISPATCHER), *self.sources_and_calls):
            yield f"{line}\n"

    def readlines(self) -> list[str]:
        return [*self]


class CallCommand(StringCommand):
    """The pyinfra command that makes calls in one process. An operation yields it for a change.

    Its text, which sudo logs, has the functions' names and labels, but no code or arguments.
    """

    def __init__(self, *calls: HostCall[Any]) -> None:
        self.calls, self.payload = calls, CallPayload(calls)
        self.limit_s = max((call.limit_s for call in calls), default=DEFAULT_LIMIT_S)
        words = [word for call in calls for word in (str(call), *call.label)]
        super().__init__(
            f"t={self.limit_s}; timeout $t", shlex.join(["python3", "-I", "-c", _LOADER, *words]),
            _ON_FAILURE, _stdin=self.payload,
        )  # fmt: skip

    def parse_output(self, succeeded: bool, output: CommandOutput) -> list[Any]:
        """Return each call's result or `HostCallError`."""
        results = parse_reply(self.calls, output.stdout_lines) if succeeded else None
        if results is not None:
            return results
        last_error = output.stderr.strip().rpartition("\n")[2][-300:]
        return [HostCallError(last_error if last_error and not succeeded else INCOMPLETE)] * len(
            self.calls
        )

    @override
    def execute(self, state: Any, host: Any, connector_arguments: Any) -> Any:
        """Make the calls. The output has only their errors, as results may be secret."""
        _use_ssh_channel(host)
        succeeded, output = host.run_shell_command(
            self, print_output=False, print_input=state.print_input,
            **connector_arguments | self.connector_arguments,
        )  # fmt: skip
        if succeeded and not output.output and _has_connector(host, FakeConnector):
            return True, output
        errors = [
            it for it in self.parse_output(succeeded, output) if isinstance(it, HostCallError)
        ]
        lines = [OutputLine("stderr", line) for it in errors for line in it.reason.split("\n")]
        if state.print_output:  # pyinfra assumes that it was printed as it arrived
            for line in lines:
                host.log(line.line)
        return not errors, CommandOutput(lines)


def parse_reply(
    asked: Sequence[HostCall[T]], lines: Sequence[str]
) -> list[T | HostCallError] | None:
    """Parse the output of a `CallCommand` into one result each; None if it is incomplete."""
    if [*lines] == [NEW_HOST]:
        return [call.parse_result(NEW_HOST) for call in asked]
    *results, last = lines or [""]
    if last != END or len(results) != len(asked):
        return None
    return [call.parse_result(line) for call, line in zip(asked, results, strict=True)]
