"""Reads `known_hosts` as ssh does: pyinfra believes revoked keys, and lines that paramiko does not
understand hide others from it."""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass
from fnmatch import translate
from functools import cache
from pathlib import Path
from typing import Any

from paramiko import HostKeys, PKey, SSHException
from paramiko.hostkeys import HostKeyEntry

from strongbox.roles.common.text import decode

_AUTHORITY, _REVOKED = "@cert-authority", "@revoked"


@dataclass(frozen=True)
class HostKey:
    """One key, and the hosts that it is said of."""

    where: str
    marker: str
    names: str
    key: PKey

    def names_host(self, name: str) -> bool:
        """Whether it is about that host; one that is excluded is not, whatever else matches."""
        name = name.lower()
        if self.names.startswith("|1|"):
            salt = self.names.split("|")[2]
            return str(HostKeys.hash_host(name, f"|1|{salt}|")) == self.names
        found = False
        for pattern in self.names.lower().split(","):
            if _pattern(pattern.removeprefix("!")).fullmatch(name):
                if pattern.startswith("!"):
                    return False
                found = True
        return found


@cache
def _pattern(text: str) -> re.Pattern[str]:
    # Brackets are those of [host]:port.
    return re.compile(translate(text.replace("[", "[[]")))


class _Known:
    """The keys of one type that a host may show; paramiko compares this with the one it shows."""

    def __init__(self, accepted: list[HostKey], revoked: Sequence[HostKey]) -> None:
        self._accepted, self._revoked = accepted, revoked

    def __eq__(self, shown: object) -> bool:
        for line in self._revoked:
            if line.key == shown:
                raise SSHException(
                    f"{line.where} revokes the key that the host presents: give the host a new "
                    "SSH host key, and put that into known_hosts"
                )
        return any(line.key == shown for line in self._accepted)

    __hash__ = None  # type: ignore[assignment]

    def get_base64(self) -> str:
        """For the message about another key."""
        return str(self._accepted[0].key.get_base64())


class _ByType(dict[str, _Known]):
    def keys(self) -> list[str]:  # type: ignore[override]
        """paramiko asks the host for the first."""
        return [*self]


class KnownHosts(HostKeys):
    """What paramiko asks for a host's keys."""

    def __init__(self, lines: Sequence[HostKey], files: Sequence[str] = ()) -> None:
        super().__init__()
        self._lines, self.files = lines, files

    def lookup(self, hostname: str) -> Any:
        """
        The keys that a host may show, by type; none when it is unknown.

        :raises SSHException: when only an authority is known, as its certificates are not read.
        """
        about = [line for line in self._lines if line.names_host(hostname)]
        port = re.fullmatch(r"\[(.*)\]:\d+", hostname)
        if port and not any(line.marker != _REVOKED for line in about):
            about += [line for line in self._lines if line.names_host(port[1])]
        by_type: dict[str, list[HostKey]] = defaultdict(list)
        for line in about:
            if not line.marker:
                by_type[line.key.get_name()].append(line)
        if not by_type and (authority := [line for line in about if line.marker == _AUTHORITY]):
            raise SSHException(
                f"{authority[0].where} has only a @cert-authority entry for {hostname}, but SSH "
                "host certificates are not supported: add the host's own key, which ssh-keyscan "
                "prints"
            )
        revoked = [line for line in about if line.marker == _REVOKED]
        known = {name: _Known(accepted, revoked) for name, accepted in by_type.items()}
        return _ByType(known) if known else None


@cache
def read(files: tuple[str, ...]) -> KnownHosts:
    """
    What these files say; one that does not exist says nothing.

    :raises SSHException: when one cannot be read, as it may revoke keys.
    """
    found: list[HostKey] = []
    for file in files:
        try:
            text = decode(Path(file).read_bytes(), "replace")
        except FileNotFoundError:
            continue
        except (OSError, ValueError) as error:
            raise SSHException(
                f"{file}: {getattr(error, 'strerror', None) or error}; check that this "
                "known_hosts file is a readable text file"
            ) from None
        found += _lines(text, file)
    return KnownHosts(found, files)


def _lines(text: str, file: str) -> Iterator[HostKey]:
    for number, line in enumerate(text.split("\n"), 1):
        words = line.split()
        if not words or words[0].startswith("#"):
            continue
        marker = words.pop(0) if words[0].startswith("@") else ""
        if marker not in ("", _AUTHORITY, _REVOKED) or len(words) < 3:
            continue
        names, kind, key, *_ = words
        with suppress(Exception):  # one that cannot be read is passed over, whatever ails it
            entry = HostKeyEntry.from_line(f"- {kind} {key}")
            if entry is not None:  # of a type that paramiko knows
                found = HostKey(f"{file}:{number}", marker, names, entry.key)
                found.names_host("")
                yield found
