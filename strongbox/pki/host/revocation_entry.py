"""The format of an entry in the lists of revoked certificates, on hosts and in the trust anchor::

    serial SERIAL SUBJECT
    before TIME except SERIAL,... SUBJECT

``before`` revokes the subject's certificates that were issued earlier, so it needs no record of
them.
"""

from __future__ import annotations

import datetime
import re
from dataclasses import dataclass

_SERIAL = "(?:0|[1-9a-f][0-9a-f]{0,63})"
_TIME = "2[0-9]{3}-[0-9]{2}-[0-9]{2}T[0-9]{2}:[0-9]{2}:[0-9]{2}"
_MAX_ENTRY_LENGTH = 2000
_ENTRY = re.compile(
    rf"(?:serial ({_SERIAL})|before ({_TIME})Z except ({_SERIAL}(?:,{_SERIAL})*)) (\w+=.+)"
)


@dataclass(frozen=True)
class RevocationEntry:
    """A parsed entry: it has either ``serial``, or ``before`` (epoch seconds) and ``kept``."""

    subject: str
    serial: str = ""
    before: int = 0
    kept: tuple[str, ...] = ()

    def __str__(self) -> str:
        if self.serial:
            return f"serial {self.serial} {self.subject}"
        time = datetime.datetime.fromtimestamp(self.before, datetime.timezone.utc)
        return f"before {time:%Y-%m-%dT%H:%M:%S}Z except {','.join(self.kept)} {self.subject}"

    def revokes(self, subject: str, serial: str, issued_at: int) -> bool:
        is_earlier = issued_at < self.before and serial not in self.kept
        return subject == self.subject and (serial == self.serial or is_earlier)


def parse_revocation_entry(line: str) -> RevocationEntry | None:
    """Return the entry on a line, or None if it has none."""
    match = _ENTRY.fullmatch(line)
    if not match or not line.isprintable() or len(line) > _MAX_ENTRY_LENGTH:
        return None
    if match[1]:
        return RevocationEntry(match[4], match[1])
    try:
        time = datetime.datetime.fromisoformat(f"{match[2]}+00:00")
    except ValueError:
        return None
    return RevocationEntry(match[4], "", int(time.timestamp()), tuple(match[3].split(",")))
