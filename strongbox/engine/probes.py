"""Sends probes to hosts: typed Python functions that run there and report state.

A probe's function is in its role's ``host/``, uses Python 3.9's standard library, and changes
nothing. `question` turns it into a query that deploys and checks can both run.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, field
from functools import cache
from inspect import getfile
from pathlib import Path
from typing import Any, Generic, TypeVar, get_type_hints

from pydantic import TypeAdapter, ValidationError
from pyinfra import state
from pyinfra.api.command import QuoteString, StringCommand
from pyinfra.api.exceptions import OperationError
from pyinfra.api.facts import FactBase
from typing_extensions import override

from strongbox.engine import bundler
from strongbox.engine.facts import END, lines_before_sentinel, quote_shell_words
from strongbox.system.archive_spec import SOFTWARE

T = TypeVar("T")
_PROGRAM = Path(__file__).parent / "host/probe_dispatcher.py"
_NEW = "new"
# Debian may have no python3, or only python3-minimal, which lacks json. A host without strongbox's
# software is new; on any other, Python was removed.
_NO_PYTHON_FALLBACK = f"""\
|| {{ cat >/dev/null; if python3 -c 'import json' 2>/dev/null; then false
elif [ ! -e {SOFTWARE} ]; then echo {_NEW}; else echo "$(uname -n): python3 is missing, so the \
host cannot be inspected: install it, then run again" >&2; false; fi; }}"""
_NO_PYTHON = "python3 is not installed on the host: run deploys/site.py to install it"


_REPLY_ADAPTER: TypeAdapter[dict[str, Any]] = TypeAdapter(dict[str, Any])


@cache
def _result_adapter(function: Callable[..., T]) -> TypeAdapter[T]:
    return TypeAdapter(get_type_hints(function)["return"])


class ProbeError(OperationError):
    """A probe failed on its host; the message is the reason."""


@dataclass(frozen=True)
class Probe(Generic[T]):
    """A function to call on a host, with its arguments.

    :param blank: the result assumed for a new host, which has no Python yet. Used only for
        planning.
    """

    function: Callable[..., T]
    arguments: tuple[Any, ...]
    blank: T = field(repr=False)

    def __str__(self) -> str:
        return f"{self.function.__module__}.{self.function.__name__}"

    def parse_result(self, line: str) -> T | ProbeError:
        """Parse the probe's line of output into its typed result. An error is returned,
        not raised.
        """
        if line == _NEW:
            return ProbeError(_NO_PYTHON) if state.is_executing else self.blank
        try:
            reply = _REPLY_ADAPTER.validate_json(line)
            if "problem" in reply:
                return ProbeError(reply["problem"])
            answer: T = _result_adapter(self.function).validate_python(reply.get("answer", ...))
        except ValidationError as error:
            problem = error.errors()[0]
            where = ".".join(map(str, problem["loc"])) or line[:100]
            return ProbeError(f"unexpected output from the host: {where}: {problem['msg']}")
        return answer


@dataclass(frozen=True)
class ProbePayload:
    """The code and arguments of probes, as the stdin of the command that runs them.

    On a large cluster this is too long for an argument. pyinfra prints arguments with ``-v``, so
    the repr is short.
    """

    asked: Sequence[Probe[Any]] = field(repr=False)

    def __iter__(self) -> Iterator[str]:
        modules = {item.function.__module__: Path(getfile(item.function)) for item in self.asked}
        texts = {name: bundler.bundle_program(path) for name, path in modules.items()}
        yield json.dumps({"arguments": [it.arguments for it in self.asked], "modules": texts})

    def readlines(self) -> list[str]:
        return [*self]


def build_probe_command(asked: Sequence[Probe[Any]]) -> StringCommand:
    """Return the command that runs the probes and prints a line for each.

    A new host, which has no Python yet, prints a single line instead.
    """
    names = quote_shell_words([str(item) for item in asked])
    return StringCommand(
        "python3 -I -c", QuoteString(bundler.bundle_program(_PROGRAM)), *names, _NO_PYTHON_FALLBACK
    )


def parse_probe_results(
    asked: Sequence[Probe[T]], lines: Sequence[str]
) -> list[T | ProbeError] | None:
    """Parse the output of the probes' command into one result each; None if it is incomplete."""
    result_lines = [*lines] * len(asked) if [*lines] == [_NEW] else lines
    if len(result_lines) != len(asked):
        return None
    return [item.parse_result(line) for item, line in zip(asked, result_lines, strict=True)]


class ProbeFact(FactBase[Any]):
    """The pyinfra fact that runs one probe. Its ``_stdin`` must be the probe's `ProbePayload`."""

    @override
    def command(self, asked: Probe[Any]) -> StringCommand:
        self.asked = asked
        return StringCommand(build_probe_command([asked]), "&& echo", END)

    @override
    def process(self, output: list[str]) -> Any:
        lines = lines_before_sentinel(output)
        return self.asked.parse_result(lines[-1]) if lines else None
