"""Reads and extends a host's list of revoked certificates, which RevokedCertificates.java enforces.

The file has these lines, and ``end`` as its last::

    serial SERIAL SUBJECT
    before TIME except SERIAL,... SUBJECT
    crl LISTENER CA_ID ISSUER THIS_UPDATE NUMBER NEXT_UPDATE WIDTH SERIALS
    restored DEPLOY

The first two are *entries* (`pki.host.revocation_entry`), which are never removed. A ``crl`` line
is replaced by a newer one. Its ISSUER is DER in base64, and its SERIALS are padded to WIDTH, sorted
and concatenated. While there is a ``restored`` line, the cluster admits no application: see
`restore_gate`.
"""

from __future__ import annotations

import fcntl
import hashlib
import os
import re
from collections.abc import Collection, Iterable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path

from strongbox.pki.host.revocation_entry import (
    parse_revocation_entry,
)
from strongbox.protocol.polling import poll
from strongbox.services.host.service_state import read_runtime_file

FILE = "/etc/strongbox/revoked-certificates"
#: The services that accept clients' certificates.
UNITS = ("kafka", "kafka-controller", "kafka-connect")
#: The deploys that replace the passwords and the ACLs of a snapshot.
RESTORE_DEPLOYS = ("site", "access")
# Each service keeps the list that it has loaded last (RevocationFile.java).
_COPY = "/var/lib/strongbox-{unit}/revoked-certificates"
_CRL = re.compile(
    r"crl (\w+ [0-9a-f]+) [A-Za-z0-9+/=]+ ([0-9]+) ([0-9]+) ([0-9]+) ([1-9][0-9]?) ([0-9a-f-]*)"
)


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
    :param is_damaged: also if it was deleted.
    :param lagging: the services that enforce another version of the list.
    :param silent: those that report none, as they are starting or are from an earlier release.
    :param restore_awaits: those of `RESTORE_DEPLOYS` that have not finished since a restore.
    """

    entries: tuple[str, ...] = ()
    crls: dict[str, CrlSummary] = field(default_factory=dict)
    is_damaged: bool = False
    lagging: tuple[str, ...] = ()
    silent: tuple[str, ...] = ()
    restore_awaits: tuple[str, ...] = ()


@dataclass
class _Lines:
    """The complete, valid lines of a list."""

    entries: list[str]
    crls: dict[str, tuple[CrlSummary, str]]
    restore_awaits: Collection[str]

    @classmethod
    def parse(cls, content: bytes) -> _Lines:
        lines = content.decode(errors="replace").split("\n")[:-1]
        awaited = [name for name in RESTORE_DEPLOYS if f"restored {name}" in lines]
        return cls([*filter(parse_revocation_entry, lines)], index_crl_lines(lines), awaited)

    def render(self) -> bytes:
        crls = [self.crls[key][1] for key in sorted(self.crls)]
        awaited = [f"restored {name}" for name in RESTORE_DEPLOYS if name in self.restore_awaits]
        return "\n".join([*sorted({*self.entries}), *crls, *awaited, "end\n"]).encode()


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
    content = _read(path)
    lines = _Lines.parse(content)
    is_private = path.exists() and not path.stat().st_mode & 0o004
    is_deleted = not path.exists() and bool(_list_copies())
    loaded = {unit: read_runtime_file(unit, "revocations") for unit in _list_running_units()}
    lagging = [unit for unit, digest in loaded.items() if digest not in ("", _sha256(content))]
    return HostRevocations(
        entries=tuple(lines.entries),
        crls={key: summary for key, (summary, _) in lines.crls.items()},
        is_damaged=is_private or is_deleted or content != lines.render(),
        lagging=() if is_deleted else tuple(lagging),
        silent=tuple(unit for unit, digest in loaded.items() if not digest),
        restore_awaits=_read_restore_state(path, lines),
    )


def extend_host_revocations(
    entries: list[str], crl_lines: list[str], dropped_crls: list[str], file: str = FILE
) -> HostRevocations:
    """Add entries and newer CRLs to the list, and wait for the services to load it."""
    with _edit(Path(file)) as lines:
        lines.entries += filter(parse_revocation_entry, entries)
        lines.crls = {key: item for key, item in lines.crls.items() if key not in dropped_crls}
        for key, item in index_crl_lines(crl_lines).items():
            if key not in lines.crls or not item[0].is_older_than(lines.crls[key][0]):
                lines.crls[key] = item
    return _wait_until_loaded(file)


def begin_restore(file: str = FILE) -> None:
    """Have the list await `RESTORE_DEPLOYS`, unless a service runs: its disks were not restored."""
    if not _list_running_units():
        with _edit(Path(file)) as lines:
            lines.restore_awaits = RESTORE_DEPLOYS


def finish_restore_deploy(deploy: str, file: str = FILE) -> HostRevocations:
    """Record that one of `RESTORE_DEPLOYS` has finished, and wait for the services to load that."""
    with _edit(Path(file)) as lines:
        lines.restore_awaits = {*lines.restore_awaits} - {deploy}
    return _wait_until_loaded(file)


@contextmanager
def _edit(path: Path) -> Iterator[_Lines]:
    """Read and replace the list under a lock, so that no concurrent run can undo another."""
    if not path.parent.exists():
        path.parent.mkdir()
        path.parent.chmod(0o755)
    folder = os.open(path.parent, os.O_RDONLY)
    try:
        fcntl.flock(folder, fcntl.LOCK_EX)
        lines = _Lines.parse(_read(path))
        lines.restore_awaits = _read_restore_state(path, lines)
        yield lines
        with path.with_suffix(".new").open("wb") as new:
            os.fchmod(new.fileno(), 0o644)
            new.write(lines.render())
            new.flush()
            os.fsync(new.fileno())
        path.with_suffix(".new").replace(path)
        os.fsync(folder)
    finally:
        os.close(folder)


def _wait_until_loaded(file: str) -> HostRevocations:
    for _attempt in poll(30, 0.3):
        if not (state := read_host_revocations(file)).lagging:
            break
    return state


def _read(path: Path) -> bytes:
    return path.read_bytes() if path.exists() else b"end\n"


def _read_restore_state(path: Path, lines: _Lines) -> tuple[str, ...]:
    """Return the deploys that a list awaits. No other host could restore those of a lost one."""
    awaited = {*lines.restore_awaits}
    if not (path.exists() and path.read_bytes().endswith(b"end\n")):
        for copy in _list_copies():
            awaited.update(_Lines.parse(copy.read_bytes()).restore_awaits)
    return tuple(name for name in RESTORE_DEPLOYS if name in awaited)


def _list_copies() -> list[Path]:
    copies = (Path(_COPY.format(unit=unit)) for unit in UNITS)
    return [copy for copy in copies if copy.is_file()]


def _list_running_units() -> list[str]:
    return [unit for unit in UNITS if Path(f"/run/strongbox-{unit}").is_dir()]


def _sha256(content: bytes) -> str:
    return hashlib.sha256(content).hexdigest()
