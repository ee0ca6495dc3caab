"""Reads and extends a host's list of revoked certificates, which RevokedCertificates.java enforces.

The file has these lines, and ``end`` as its last::

    serial SERIAL SUBJECT
    before TIME except SERIAL,... SUBJECT
    crl LISTENER CA_ID ISSUER THIS_UPDATE NUMBER NEXT_UPDATE WIDTH SERIALS

The first two are *entries*, which are never removed. ``before`` revokes the subject's certificates
that were issued earlier, so it needs no record of them. A ``crl`` line is replaced by a newer
one. Its ISSUER is DER in base64, and its SERIALS are padded to WIDTH, sorted and concatenated.
"""

from __future__ import annotations

import datetime
import fcntl
import hashlib
import os
import re
from collections.abc import Iterable
from dataclasses import dataclass, field
from pathlib import Path

from strongbox.protocol.polling import poll
from strongbox.services.host.service_state import read_runtime_file

FILE = "/etc/strongbox/revoked-certificates"
#: The services that accept clients' certificates.
UNITS = ("kafka", "kafka-controller", "kafka-connect")
_SERIAL = "(?:0|[1-9a-f][0-9a-f]{0,63})"
_TIME = "2[0-9]{3}-[0-9]{2}-[0-9]{2}T[0-9]{2}:[0-9]{2}:[0-9]{2}"
_MAX_ENTRY_LENGTH = 2000
_ENTRY = re.compile(
    rf"(?:serial ({_SERIAL})|before ({_TIME})Z except ({_SERIAL}(?:,{_SERIAL})*)) (\w+=.+)"
)
_CRL = re.compile(
    r"crl (\w+ [0-9a-f]+) [A-Za-z0-9+/=]+ ([0-9]+) ([0-9]+) ([0-9]+) ([1-9][0-9]?) ([0-9a-f-]*)"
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


@dataclass(frozen=True)
class CrlSummary:
    """A ``crl`` line without its serials. Times are epoch seconds."""

    this_update: int
    number: int
    next_update: int
    digest: str

    def is_older_than(self, other: CrlSummary) -> bool:
        # The time comes first, as a CA that is restored from a backup repeats its numbers.
        return (self.this_update, self.number) < (other.this_update, other.number)


@dataclass(frozen=True)
class HostRevocations:
    """A host's list, and whether its running services enforce it.

    :param crls: by ``LISTENER CA_ID``.
    :param lagging: the services that enforce another version of the list.
    :param silent: those that report none, as they are starting or are from an earlier release.
    """

    entries: tuple[str, ...] = ()
    crls: dict[str, CrlSummary] = field(default_factory=dict)
    is_damaged: bool = False
    lagging: tuple[str, ...] = ()
    silent: tuple[str, ...] = ()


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


def index_crl_lines(lines: Iterable[str]) -> dict[str, tuple[CrlSummary, str]]:
    """Return the summary and text of each ``crl`` line, by ``LISTENER CA_ID``."""
    return {
        match[1]: (
            CrlSummary(int(match[2]), int(match[3]), int(match[4]), _sha256(match[0].encode())),
            match[0],
        )
        for match in filter(None, map(_CRL.fullmatch, lines))
        if len(match[6]) % int(match[5]) == 0
    }


def read_host_revocations(file: str = FILE) -> HostRevocations:
    path = Path(file)
    content, entries, crls = _read(path)
    is_private = path.exists() and not path.stat().st_mode & 0o004
    running = (unit for unit in UNITS if Path(f"/run/strongbox-{unit}").is_dir())
    loaded = {unit: read_runtime_file(unit, "revocations") for unit in running}
    return HostRevocations(
        tuple(entries),
        {key: summary for key, (summary, _) in crls.items()},
        is_private or content != _render(entries, crls),
        tuple(unit for unit, digest in loaded.items() if digest not in ("", _sha256(content))),
        tuple(unit for unit, digest in loaded.items() if not digest),
    )


def extend_host_revocations(
    entries: list[str], crl_lines: list[str], dropped_crls: list[str], file: str = FILE
) -> HostRevocations:
    """Add entries and newer CRLs to the list, and wait up to 30 s for the services to load it.

    The merge happens here, under a lock, so that no concurrent or outdated run can undo another.
    """
    path = Path(file)
    if not path.parent.exists():
        path.parent.mkdir()
        path.parent.chmod(0o755)
    folder = os.open(path.parent, os.O_RDONLY)
    try:
        fcntl.flock(folder, fcntl.LOCK_EX)
        _, present, crls = _read(path)
        crls = {key: item for key, item in crls.items() if key not in dropped_crls}
        for key, item in index_crl_lines(crl_lines).items():
            if key not in crls or not item[0].is_older_than(crls[key][0]):
                crls[key] = item
        with path.with_suffix(".new").open("wb") as new:
            os.fchmod(new.fileno(), 0o644)
            new.write(_render([*present, *filter(parse_revocation_entry, entries)], crls))
            new.flush()
            os.fsync(new.fileno())
        path.with_suffix(".new").replace(path)
        os.fsync(folder)
    finally:
        os.close(folder)
    for _attempt in poll(30, 0.3):
        if not (state := read_host_revocations(file)).lagging:
            break
    return state


def _read(path: Path) -> tuple[bytes, list[str], dict[str, tuple[CrlSummary, str]]]:
    """Return the file's content, and the entries and CRLs on its complete, valid lines."""
    content = path.read_bytes() if path.exists() else _render((), {})
    lines = content.decode(errors="replace").split("\n")[:-1]
    return content, [*filter(parse_revocation_entry, lines)], index_crl_lines(lines)


def _render(entries: Iterable[str], crls: dict[str, tuple[CrlSummary, str]]) -> bytes:
    return "\n".join(
        [*sorted({*entries}), *(crls[key][1] for key in sorted(crls)), "end\n"]
    ).encode()


def _sha256(content: bytes) -> str:
    return hashlib.sha256(content).hexdigest()
