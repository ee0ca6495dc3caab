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
from strongbox.engine.facts import END, complete, shell_words
from strongbox.system.archive import SOFTWARE

T = TypeVar("T")
_PROGRAM = Path(__file__).parent / "host/probe_dispatcher.py"
_NEW = "new"
# Debian may have no python3, or only python3-minimal, which lacks json. A host without strongbox's
# software is new; on any other, Python was removed.
_WITHOUT = f"""\
|| {{ cat >/dev/null; if python3 -c 'import json' 2>/dev/null; then false
elif [ ! -e {SOFTWARE} ]; then echo {_NEW}; else echo "$(uname -n): python3 is missing, so the \
host cannot be inspected: install it, then run again" >&2; false; fi; }}"""
_NO_PYTHON = "python3 is not installed on the host: run deploys/site.py to install it"


_SAID: TypeAdapter[dict[str, Any]] = TypeAdapter(dict[str, Any])


@cache
def _answer(function: Callable[..., T]) -> TypeAdapter[T]:
    return TypeAdapter(get_type_hints(function)["return"])


class Untold(OperationError):
    """A probe failed on its host; the message is the reason."""


@dataclass(frozen=True)
class Asked(Generic[T]):
    """A function to call on a host, with its arguments.

    :param blank: the result assumed for a new host, which has no Python yet. Used only for
        planning.
    """

    function: Callable[..., T]
    arguments: tuple[Any, ...]
    blank: T = field(repr=False)

    def __str__(self) -> str:
        return f"{self.function.__module__}.{self.function.__name__}"

    def read(self, line: str) -> T | Untold:
        """Parse the probe's line of output into its typed result. An error is returned,
        not raised.
        """
        if line == _NEW:
            return Untold(_NO_PYTHON) if state.is_executing else self.blank
        try:
            reply = _SAID.validate_json(line)
            if "problem" in reply:
                return Untold(reply["problem"])
            answer: T = _answer(self.function).validate_python(reply.get("answer", ...))
        except ValidationError as error:
            problem = error.errors()[0]
            where = ".".join(map(str, problem["loc"])) or line[:100]
            return Untold(f"unexpected output from the host: {where}: {problem['msg']}")
        return answer


@dataclass(frozen=True)
class Sent:
    """The code and arguments of probes, as the stdin of the command that runs them.

    On a large cluster this is too long for an argument. pyinfra prints arguments with ``-v``, so
    the repr is short.
    """

    asked: Sequence[Asked[Any]] = field(repr=False)

    def __iter__(self) -> Iterator[str]:
        modules = {item.function.__module__: Path(getfile(item.function)) for item in self.asked}
        texts = {name: bundler.program(path) for name, path in modules.items()}
        yield json.dumps({"arguments": [it.arguments for it in self.asked], "modules": texts})

    def readlines(self) -> list[str]:
        return [*self]


def command(asked: Sequence[Asked[Any]]) -> StringCommand:
    """Return the command that runs the probes and prints a line for each; a new host prints one in
    all.
    """
    names = shell_words([str(item) for item in asked])
    return StringCommand("python3 -I -c", QuoteString(bundler.program(_PROGRAM)), *names, _WITHOUT)


def answers(asked: Sequence[Asked[T]], lines: Sequence[str]) -> list[T | Untold] | None:
    """Parse the output of the probes' command into one result each; None if it is incomplete."""
    result_lines = [*lines] * len(asked) if [*lines] == [_NEW] else lines
    if len(result_lines) != len(asked):
        return None
    return [item.read(line) for item, line in zip(asked, result_lines, strict=True)]


class Answer(FactBase[Any]):
    """The pyinfra fact that runs one probe. Its ``_stdin`` must be the probe's `Sent`."""

    @override
    def command(self, asked: Asked[Any]) -> StringCommand:
        self.asked = asked
        return StringCommand(command([asked]), "&& echo", END)

    @override
    def process(self, output: list[str]) -> Any:
        lines = complete(output)
        return self.asked.read(lines[-1]) if lines else None
