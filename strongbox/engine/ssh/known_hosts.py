"""Reads ``known_hosts`` files as OpenSSH does.

pyinfra's own reader accepts revoked keys, and lines that paramiko cannot parse hide other lines
from it.
"""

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

from strongbox.operator_io.limited_read import read_file
from strongbox.operator_io.text import decode_text

_CERT_AUTHORITY, _REVOKED = "@cert-authority", "@revoked"


@dataclass(frozen=True)
class KnownHostsEntry:
    """One line of a ``known_hosts`` file: a public key and the host patterns that it applies to."""

    where: str
    marker: str
    names: str
    key: PKey

    def matches_host(self, name: str) -> bool:
        """Return whether this entry applies to the host `name`. A negated pattern overrides any
        other match.
        """
        name = name.lower()
        if self.names.startswith("|1|"):
            salt = self.names.split("|")[2]
            return str(HostKeys.hash_host(name, f"|1|{salt}|")) == self.names
        is_match = False
        for pattern in self.names.lower().split(","):
            if _compile_host_pattern(pattern.removeprefix("!")).fullmatch(name):
                if pattern.startswith("!"):
                    return False
                is_match = True
        return is_match


@cache
def _compile_host_pattern(text: str) -> re.Pattern[str]:
    # Brackets are literal, as in [host]:port.
    return re.compile(translate(text.replace("[", "[[]")))


class _HostKeyMatcher:
    """A stand-in for a host key that compares equal to each accepted key of one type.

    paramiko compares it with the key that the host presents. A revoked key raises `SSHException`.
    """

    def __init__(self, accepted: list[KnownHostsEntry], revoked: Sequence[KnownHostsEntry]) -> None:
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
        """Return the first accepted key, for paramiko's error message about a mismatched key."""
        return str(self._accepted[0].key.get_base64())


class _MatchersByKeyType(dict[str, _HostKeyMatcher]):
    def keys(self) -> list[str]:  # type: ignore[override]
        """Return the key types as a list, because paramiko requests the first one from the host."""
        return [*self]


class KnownHosts(HostKeys):
    """A replacement for paramiko's `HostKeys` that supports wildcards, negation and
    ``@revoked``.
    """

    def __init__(self, lines: Sequence[KnownHostsEntry], files: Sequence[str] = ()) -> None:
        super().__init__()
        self._lines, self.files = lines, files

    def lookup(self, hostname: str) -> Any:
        """Return the keys that a host may present, by key type, or None if the host is unknown.

        :raises SSHException: if the host has only a ``@cert-authority`` entry, as host certificates
            are not supported.
        """
        entries = [line for line in self._lines if line.matches_host(hostname)]
        port = re.fullmatch(r"\[(.*)\]:\d+", hostname)
        if port and not any(line.marker != _REVOKED for line in entries):
            entries += [line for line in self._lines if line.matches_host(port[1])]
        by_type: dict[str, list[KnownHostsEntry]] = defaultdict(list)
        for line in entries:
            if not line.marker:
                by_type[line.key.get_name()].append(line)
        if not by_type and (
            ca_entries := [line for line in entries if line.marker == _CERT_AUTHORITY]
        ):
            raise SSHException(
                f"{ca_entries[0].where} has only a @cert-authority entry for {hostname}, but SSH "
                "host certificates are not supported: add the host's own key, which ssh-keyscan "
                "prints"
            )
        revoked = [line for line in entries if line.marker == _REVOKED]
        matchers = {name: _HostKeyMatcher(accepted, revoked) for name, accepted in by_type.items()}
        return _MatchersByKeyType(matchers) if matchers else None

    def with_lines(self, text: str, source: str, hostname: str) -> KnownHosts:
        """Return these keys, and those that the lines in *text* have for a host."""
        added = [line for line in _parse_entries(text, source) if line.matches_host(hostname)]
        return KnownHosts([*self._lines, *added], [*self.files, source])

    def find_revocation(self, key: PKey) -> str:
        """Return the file and line that revoke a key for any host, or an empty string."""
        return next((it.where for it in self._lines if it.marker == _REVOKED and it.key == key), "")


@cache
def load_known_hosts(files: tuple[str, ...]) -> KnownHosts:
    """Parse the ``known_hosts`` files, skipping those that do not exist.

    :raises SSHException: if a file cannot be read, since it might revoke keys.
    """
    entries: list[KnownHostsEntry] = []
    for file in files:
        try:
            text = decode_text(read_file(Path(file)), "replace")
        except FileNotFoundError:
            continue
        except (OSError, ValueError) as error:
            raise SSHException(
                f"{file}: {getattr(error, 'strerror', None) or error}; check that this "
                "known_hosts file is a readable text file"
            ) from None
        entries += _parse_entries(text, file)
    return KnownHosts(entries, files)


def _parse_entries(text: str, file: str) -> Iterator[KnownHostsEntry]:
    for number, line in enumerate(text.split("\n"), 1):
        fields = line.split()
        if not fields or fields[0].startswith("#"):
            continue
        marker = fields.pop(0) if fields[0].startswith("@") else ""
        if marker not in ("", _CERT_AUTHORITY, _REVOKED) or len(fields) < 3:
            continue
        names, kind, key, *_ = fields
        with suppress(Exception):  # skip any line that cannot be parsed
            entry = HostKeyEntry.from_line(f"- {kind} {key}")
            if entry is not None:  # None if paramiko does not know the key type
                host_key = KnownHostsEntry(f"{file}:{number}", marker, names, entry.key)
                host_key.matches_host("")
                yield host_key
