"""The format of calls to hosts: their command, its stdin, and the results or errors in its reply.

Nothing is sent from here. `ssh_channel` carries calls in this format, and `host_calls`, the module
to import, makes them.
"""

from __future__ import annotations

import json
import shlex
from collections.abc import Callable, Iterator, Sequence
from dataclasses import KW_ONLY, dataclass, field, replace
from functools import cached_property
from inspect import getfile, unwrap
from pathlib import Path
from typing import Any, Self

from pyinfra.api.command import StringCommand
from pyinfra.api.exceptions import OperationError
from pyinfra.connectors.util import CommandOutput

from strongbox.engine import bundler
from strongbox.engine.call_codec import INCOMPLETE, ReplyError, decode_reply, encode_argument
from strongbox.engine.host.probe_dispatcher import END
from strongbox.operator_io.text import escape_unprintable
from strongbox.system.archive_spec import SOFTWARE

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
_NO_PYTHON = "python3 is not installed on the host: run `strongbox run site` to install it"
_MAX_REASON = 4000


class NoResponseError(OperationError):
    """A host could not be reached, or a command failed there. The message is the reason."""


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
class Call[T]:
    """A function to call on a host, with its arguments. `host_calls.HostCall` can make it."""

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

    def parse_result(self, line: str) -> T | HostCallError:
        """Parse the call's line of the reply. An error is returned, not raised."""
        if line == NEW_HOST:
            return HostCallError(_NO_PYTHON)
        try:
            return decode_reply(self.function, line)
        except ReplyError as error:
            return HostCallError(str(error), error.kind)


def encode_program(module: Path) -> str:
    """Return the line of stdin with which `RUN_PROGRAM` runs a module."""
    # Imports and loading code create many objects, and no garbage.
    return f"__import__('gc').set_threshold(100_000) or {bundler.bundle_program(module)!a}"


@dataclass(frozen=True)
class CallPayload:
    """The code and arguments of calls, as the stdin of their command.

    pyinfra prints a command's options with ``-v``, so the repr is empty.
    """

    asked: Sequence[Call[Any]] = field(repr=False)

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


class BaseCallCommand(StringCommand):
    """The shell command that makes calls in one process. `host_calls.CallCommand` can execute it.

    Its text, which sudo logs, has the functions' names and labels, but no code or arguments.
    """

    def __init__(self, *calls: Call[Any]) -> None:
        self.calls, self.payload = calls, CallPayload(calls)
        self.limit_s = max((call.limit_s for call in calls), default=DEFAULT_LIMIT_S)
        words = [word for call in calls for word in (str(call), *call.label)]
        super().__init__(
            f"t={self.limit_s}; timeout $t",
            shlex.join(["python3", "-I", "-c", _LOADER, *words]),
            _ON_FAILURE,
            _stdin=self.payload,
        )

    def parse_output(self, succeeded: bool, output: CommandOutput) -> list[Any]:
        """Return each call's result or `HostCallError`."""
        results = parse_reply(self.calls, output.stdout_lines) if succeeded else None
        if results is not None:
            return results
        last_error = output.stderr.strip().rpartition("\n")[2][-300:]
        reason = last_error if last_error and not succeeded else INCOMPLETE
        return [HostCallError(reason)] * len(self.calls)


def parse_reply[T](
    asked: Sequence[Call[T]], lines: Sequence[str]
) -> list[T | HostCallError] | None:
    """Parse the output of a `BaseCallCommand` into one result each; None if it is incomplete."""
    if [*lines] == [NEW_HOST]:
        return [call.parse_result(NEW_HOST) for call in asked]
    *results, last = lines or [""]
    if last != END or len(results) != len(asked):
        return None
    return [call.parse_result(line) for call, line in zip(asked, results, strict=True)]
