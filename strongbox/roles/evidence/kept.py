"""Reports as they were filed, by whichever release: what `history` needs of them."""

from __future__ import annotations

import datetime
import hashlib
import json
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import NamedTuple

from pydantic import TypeAdapter, ValidationError

from strongbox.roles.evidence.model import Outcome

SUMS, CBOM = "SHA256SUMS", "cbom.json"


@dataclass(frozen=True)
class KeptAnswer:
    host: str
    outcome: Outcome
    evidence: tuple[str, ...]
    remainder: str = ""


@dataclass(frozen=True)
class KeptClaim:
    id: str
    claim: str
    answers: tuple[KeptAnswer, ...]


@dataclass(frozen=True)
class Kept:
    """What a ``report.json`` says; what it has beside that is passed over.

    :param left_out: hosts of the cluster that it says nothing of. Early releases did not tell.
    :param accepted: reason and last day of weaker choices, by the setting, where they had any.
    :param switched_off: checks that ran on no host because of a setting. Early releases omit them.
    :param names_left_out: False for reports of those early releases.
    :param folder: the name of its own.
    :param sha256: of the file.
    """

    cluster: str
    time: datetime.datetime
    hosts: tuple[str, ...]
    weaker_by_setting: Mapping[str, tuple[str, ...]]
    claims: tuple[KeptClaim, ...]
    left_out: tuple[str, ...] = ()
    accepted: Mapping[str, Mapping[str, str]] = field(default_factory=dict)
    folder: str = ""
    sha256: str = ""
    switched_off: tuple[KeptClaim, ...] = ()
    names_left_out: bool = True

    @property
    def checks(self) -> tuple[KeptClaim, ...]:
        return (*self.claims, *self.switched_off)


class Filed(NamedTuple):
    """
    :param reports: the oldest first.
    :param unread: why others do not count, by the name of their folder.
    """

    reports: Sequence[Kept]
    unread: Mapping[str, str]


_REPORT: TypeAdapter[Kept] = TypeAdapter(Kept)


def filed(place: Path) -> Filed:
    """All reports in a cluster's folder.

    One that was changed since it was written says nothing of what was seen, so it does not count.
    """
    reports: list[Kept] = []
    unread: dict[str, str] = {}
    for folder in sorted(item for item in place.glob("[!.]*") if item.is_dir()):
        try:
            reports.append(_read(folder))
        except (OSError, ValueError) as error:
            why = error.strerror if isinstance(error, OSError) else str(error)
            unread[folder.name] = why or type(error).__name__
    return Filed(_with_left_out(sorted(reports, key=lambda item: item.time)), unread)


def _with_left_out(reports: Sequence[Kept]) -> list[Kept]:
    """Add what early releases did not record: a host in reports before and after was left out."""
    first: dict[str, int] = {}
    last: dict[str, int] = {}
    for at, report in enumerate(reports):
        for host in report.hosts:
            first.setdefault(host, at)
            last[host] = at
    found = [*reports]
    for at, report in enumerate(reports):
        if not report.names_left_out:
            hosts = {host for host in first if first[host] < at < last[host]}
            found[at] = replace(report, left_out=tuple(sorted(hosts - {*report.hosts})))
    return found


def _read(folder: Path) -> Kept:
    """:raises ValueError: with the reason why it cannot be relied on."""
    data = (folder / "report.json").read_bytes()
    digest = hashlib.sha256(data).hexdigest()
    sums = (folder / SUMS).read_text().splitlines()
    if f"{digest}  report.json" not in sums:
        raise _modified("report.json", SUMS)
    try:
        found = _REPORT.validate_json(data)
    except ValidationError as error:
        problem = error.errors()[0]
        where = ".".join(map(str, problem["loc"]))
        raise ValueError(
            f"report.json is not a valid report: {where}: {problem['msg']}; restore the report's "
            "folder from your archive, or move it away"
        ) from None
    if found.time.tzinfo is None:
        raise ValueError(
            "report.json is not a valid report: its time has no time zone; restore the report's "
            "folder from your archive, or move it away"
        )
    raw = json.loads(data)
    _check_other_files(folder, sums, raw.get("cbom_sha256"))
    return replace(found, folder=folder.name, sha256=digest, names_left_out="left_out" in raw)


def _check_other_files(folder: Path, sums: Sequence[str], cbom_sha256: object) -> None:
    """The page may be missing: it only shows what report.json has."""
    listed = {name: digest for digest, _, name in (line.partition("  ") for line in sums)}
    for name in ("report.html", CBOM):
        path = folder / name
        actual = hashlib.sha256(path.read_bytes()).hexdigest() if path.exists() else None
        if name in listed and actual != listed[name] and (actual or name == CBOM):
            raise _modified(name, SUMS)
        if name == CBOM and actual and cbom_sha256 not in (None, actual):
            raise _modified(name, "report.json")


def _modified(name: str, source: str) -> ValueError:
    return ValueError(
        f"{name} was modified: it does not match {source}; restore the report's folder from your "
        "archive"
    )


def latest(place: Path, host: str, claim: str) -> Sequence[str]:
    """What the newest report that could tell says of a claim on a host; nothing without one."""
    for folder in sorted(place.glob("[!.]*/"), reverse=True):
        with suppress(OSError, ValueError):
            # Those of early releases do not have it, and there may be years of them.
            if f'"{claim}"'.encode() not in (folder / "report.json").read_bytes():
                continue
            for item in _read(folder).claims:
                for answer in item.answers if item.id == claim else ():
                    if answer.host == host and answer.outcome in (Outcome.HOLDS, Outcome.FINDING):
                        return answer.evidence
    return ()


def first_listed(place: Path) -> dict[str, datetime.date]:
    """Return `key_age.FirstListed` of the newest valid report. Each one carries it forward."""
    for folder in sorted(place.glob("[!.]*/"), reverse=True):
        with suppress(OSError, ValueError, KeyError, TypeError, AttributeError):
            data = (folder / "report.json").read_bytes()
            if b'"first_listed"' in data and _read(folder):
                days = json.loads(data)["inventory"]["first_listed"]
                return {key: datetime.date.fromisoformat(day) for key, day in days.items()}
    return {}
