"""pyinfra facts that tell a failed read from an empty result, and package and account facts.

Every fact ends its output with a sentinel. Without it the result is `None`, which means "unknown"
and never "absent": pyinfra returns a fact's default when the connection or sudo failed.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Collection, Iterable, Sequence
from typing import override

from pyinfra.api.command import QuoteString, StringCommand
from pyinfra.api.exceptions import FactProcessError
from pyinfra.api.facts import FactBase

from strongbox.engine.host.probe_dispatcher import END
from strongbox.engine.service_accounts import Account, Group, User
from strongbox.operator_io.text import escape_unprintable
from strongbox.system.package_managers import Manager

Missing = tuple[tuple[str, ...], tuple[str, ...]]  # packages and accounts
_MAX_TEXT = 300


def lines_before_sentinel(output: list[str]) -> list[str] | None:
    """Return a command's output lines before the end marker that it prints last; None if the marker
    is missing.
    """
    lines = [line.rstrip("\r") for line in output]
    return lines[:-1] if lines and lines[-1] == END else None


class SentinelFact[T](FactBase[T | None]):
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


def _names_with_prefix(
    lines: Iterable[str], mark: str, asked: Collection[str] | None
) -> tuple[str, ...]:
    """Return the names after *mark*, each once.

    :raises ValueError: if one was not asked for. A host must not choose what is installed on it.
    """
    names = tuple(dict.fromkeys(lines_with_prefix(lines, mark)))
    for name in names:
        if asked is not None and name not in asked:
            raise ValueError(f"it names {name[:80]!r}, which was not asked for")
    return names


def _printable(text: str) -> str:
    return escape_unprintable(text[:_MAX_TEXT])


# The facts below are shell commands, because they must work before Python is installed.


class MissingPrerequisites(SentinelFact[Missing]):
    """The fact that lists the packages that are not installed, and the accounts whose user or group
    does not exist.
    """

    _packages: Collection[str] | None = None
    _accounts: Collection[str] | None = None

    @override
    def command(
        self, packages: Sequence[str], accounts: Sequence[str], manager: Manager
    ) -> StringCommand:
        # A missing package is named without the path that may be its first alternative.
        self._packages = {re.sub(r"^/[^|]*\|", "", package) for package in packages}
        self._accounts = accounts
        return StringCommand(
            manager.list_missing_command(packages),
            "set --",
            *quote_shell_words(accounts),
            '; for a; do { getent passwd "$a" && getent group "$a"; } >/dev/null',
            '|| echo "absent $a"; done; echo',
            END,
        )

    def read(self, lines: list[str]) -> Missing:
        return (
            _names_with_prefix(lines, "missing", self._packages),
            _names_with_prefix(lines, "absent", self._accounts),
        )


class UnavailablePackages(SentinelFact[tuple[tuple[str, ...], tuple[str, ...]]]):
    """The fact that lists the packages that no repository has, and the errors of unreachable
    repositories.
    """

    _packages: Collection[str] | None = None

    @override
    def command(self, packages: Sequence[str], manager: Manager) -> StringCommand:
        self._packages = manager.to_own_notation(packages)
        return StringCommand(manager.list_unavailable_command(packages), "echo", END)

    def read(self, lines: list[str]) -> tuple[tuple[str, ...], tuple[str, ...]]:
        errors = tuple(map(_printable, lines_with_prefix(lines, "unfetched")))
        return _names_with_prefix(lines, "unknown", self._packages), errors


# Prints "NAME KEY [VALUE]" lines, without the password hashes that NIS may return. Every run does
# this, so it starts few processes.
_DESCRIBE_ACCOUNTS = """
for a; do
  IFS=: read -r _ _ uid primary _ _ shell <<ENTRY
$(getent passwd "$a")
ENTRY
  IFS=: read -r _ _ gid members <<ENTRY
$(getent group "$a")
ENTRY
  [ -z "$uid" ] || printf '%s\\n' "$a user $uid:$primary:$shell"
  [ -z "$gid" ] || printf '%s\\n' "$a group $gid:$members"
  while IFS=: read -r name _ u g _; do
    if [ "$name" = "$a" ]; then echo "$a local"; elif [ -n "$u" ] && [ -n "$g" ]; then
      [ "$u" != "$uid" ] || printf '%s\\n' "$a same-uid $name"
      [ "$g" != "$gid" ] || printf '%s\\n' "$a primary-of $name"
    fi
  done </etc/passwd
  unit=/etc/systemd/system/$a.service
  if [ -e "$unit" ] && grep -q strongbox "$unit" && grep -qx "User=$a" "$unit"; then
    echo "$a installed"
    if [ -z "$uid" ] || [ -z "$gid" ]; then
      ! systemctl is-active --quiet "$a" || echo "$a running"
    fi
  fi
done
"""


class ExistingAccounts(SentinelFact[tuple[Account, ...]]):
    """The fact that describes the user and group of each name, in the order of the names."""

    @override
    def command(self, names: Sequence[str]) -> StringCommand:
        self._names = names
        return StringCommand("set --", *quote_shell_words(names), _DESCRIBE_ACCOUNTS, "echo", END)

    def read(self, lines: list[str]) -> tuple[Account, ...]:
        return tuple(_parse_account(name, lines_with_prefix(lines, name)) for name in self._names)


def _parse_account(name: str, lines: Sequence[str]) -> Account:
    user = group = None
    for entry in lines_with_prefix(lines, "user")[:1]:
        uid, gid, shell = _printable(entry).split(":")
        user = User(int(uid), int(gid), shell, "local" in lines)
    for entry in lines_with_prefix(lines, "group")[:1]:
        gid, members = entry.split(":")
        group = Group(int(gid), tuple(_printable(it) for it in members.split(",") if it))
    same_uid, primary_of = (
        tuple(map(_printable, lines_with_prefix(lines, key))) for key in ("same-uid", "primary-of")
    )
    return Account(
        name, user, group, "installed" in lines, "running" in lines, same_uid, primary_of
    )
