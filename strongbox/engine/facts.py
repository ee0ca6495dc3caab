"""pyinfra facts that tell a failed read from an empty result, and package and account facts.

Every fact ends its output with a sentinel. Without it the result is `None`, which means "unknown"
and never "absent": pyinfra returns a fact's default when the connection or sudo failed.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from typing import Generic, TypeVar

from pyinfra.api.command import QuoteString, StringCommand
from pyinfra.api.exceptions import FactProcessError
from pyinfra.api.facts import FactBase
from typing_extensions import override

from strongbox.engine.host.probe_dispatcher import END as END
from strongbox.system.package_managers import Manager

T = TypeVar("T")
Missing = tuple[tuple[str, ...], tuple[str, ...]]  # packages and accounts


def lines_before_sentinel(output: list[str]) -> list[str] | None:
    """Return a command's output lines before the end marker that it prints last; None if the marker
    is missing.
    """
    lines = [line.rstrip("\r") for line in output]
    return lines[:-1] if lines and lines[-1] == END else None


class SentinelFact(FactBase[T | None], Generic[T]):
    """A pyinfra fact whose command prints an end marker last, so that truncated output is detected.

    A subclass's ``read`` parses the lines before the marker, or raises ValueError.
    """

    read: Callable[[list[str]], T | None]

    @override
    def process(self, output: list[str]) -> T | None:
        lines = lines_before_sentinel(output)
        try:
            return None if lines is None else self.read(lines)
        except ValueError as error:
            why = str(error).partition("\n")[0]
            raise FactProcessError(
                f"unexpected output from the host: {why}; run again, and report it as a bug in "
                "strongbox if it recurs"
            ) from None


def lines_with_prefix(lines: Iterable[str], mark: str) -> tuple[str, ...]:
    """Return the rest of each line whose first word is *mark*."""
    return tuple(line.removeprefix(f"{mark} ") for line in lines if line.startswith(f"{mark} "))


def quote_shell_words(words: Sequence[str]) -> list[QuoteString]:
    return [QuoteString(word) for word in words]


class MissingPrerequisites(SentinelFact[Missing]):
    """The fact that lists the packages that are not installed and the accounts that do
    not exist.
    """

    @override
    def command(
        self, packages: Sequence[str], accounts: Sequence[str], manager: Manager
    ) -> StringCommand:
        return StringCommand(
            manager.list_missing_command(packages),
            "set --", *quote_shell_words(accounts),
            '; for a; do getent passwd "$a" >/dev/null || echo "absent $a"; done; echo', END,
        )  # fmt: skip

    def read(self, lines: list[str]) -> Missing:
        return lines_with_prefix(lines, "missing"), lines_with_prefix(lines, "absent")


class UnavailablePackages(SentinelFact[tuple[tuple[str, ...], tuple[str, ...]]]):
    """The fact that lists the packages that no repository has, and the errors of unreachable
    repositories.
    """

    @override
    def command(self, packages: Sequence[str], manager: Manager) -> StringCommand:
        return StringCommand(manager.list_unavailable_command(packages), "echo", END)

    def read(self, lines: list[str]) -> tuple[tuple[str, ...], tuple[str, ...]]:
        return lines_with_prefix(lines, "unknown"), lines_with_prefix(lines, "unfetched")
