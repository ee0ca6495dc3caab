"""Reads the stored reports of any strongbox release and verifies checksums and signatures."""

from __future__ import annotations

import datetime
import hashlib
import json
import re
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Annotated, NamedTuple

from pydantic import Field, TypeAdapter, ValidationError

from strongbox.roles.evidence.model import CheckOutcome
from strongbox.roles.evidence.report_signing import SIGNATURE, ReportSigning
from strongbox.roles.evidence.report_signing import SUMS as SUMS

CBOM, SBOM = "cbom.json", "sbom.json"
_FOLDER = "[0-9]{4}-[0-9]{2}-[0-9]{2}T[0-9]{6}Z"
_RESTORE = "restore the report's folder from your archive"


@dataclass(frozen=True)
class PreviousReport:
    """The report before a signed one: its folder's name, and the SHA-256 of its SHA256SUMS."""

    folder: Annotated[str, Field(pattern=rf"^{_FOLDER}$")]
    sha256: str


@dataclass(frozen=True)
class StoredAnswer:
    """A check's outcome on one host, as read from a stored report."""

    host: str
    outcome: CheckOutcome
    evidence: tuple[str, ...]
    remainder: str = ""


@dataclass(frozen=True)
class StoredCheck:
    """A check and its answers, as read from a stored report."""

    id: str
    claim: str
    answers: tuple[StoredAnswer, ...]


@dataclass(frozen=True)
class StoredReport:
    """The fields of a stored ``report.json`` that the history needs. Others are ignored.

    :param left_out: hosts of the cluster that the report does not cover. Early releases did not
        record them.
    :param accepted: the reason and expiry date of each accepted security-weakening setting, by its
        name.
    :param switched_off: checks that ran on no host because of a setting. Early releases omit them.
    :param names_left_out: False for the reports of releases that did not record ``left_out``.
    :param folder: the name of the report's folder.
    :param sha256: the digest of ``report.json``.
    :param signer: who signed it; empty if it is not signed, or signatures were not checked.
    """

    cluster: str
    time: datetime.datetime
    hosts: tuple[str, ...]
    weaker_by_setting: Mapping[str, tuple[str, ...]]
    claims: tuple[StoredCheck, ...]
    left_out: tuple[str, ...] = ()
    accepted: Mapping[str, Mapping[str, str]] = field(default_factory=dict)
    folder: str = ""
    sha256: str = ""
    switched_off: tuple[StoredCheck, ...] = ()
    names_left_out: bool = True
    previous: PreviousReport | None = None
    signer: str = ""

    @property
    def checks(self) -> tuple[StoredCheck, ...]:
        return (*self.claims, *self.switched_off)


class ReportArchive(NamedTuple):
    """The valid and invalid reports in a cluster's evidence folder.

    :param reports: the valid reports, the oldest first.
    :param unread: the reason why each invalid report was ignored, by folder name.
    """

    reports: Sequence[StoredReport]
    unread: Mapping[str, str]


_REPORT: TypeAdapter[StoredReport] = TypeAdapter(StoredReport)


def load_stored_reports(
    place: Path, signing: ReportSigning | None = None, since: datetime.date = datetime.date.min
) -> ReportArchive:
    """Load all reports in a cluster's evidence folder.

    A report that was modified after it was written is no evidence, so it is listed as invalid.

    :param signing: checks the signatures, if it is in use.
    :param since: reports before this day may have been deleted.
    :raises SigningError: if signatures cannot be checked at all.
    """
    signing = signing if signing and signing.is_in_use else None
    reports: list[StoredReport] = []
    unread: dict[str, str] = {}
    for folder in sorted(item for item in place.glob("[!.]*") if item.is_dir()):
        try:
            report = _load_report(folder)
            if signing and (folder / SIGNATURE).exists():
                report = replace(report, signer=signing.verify_folder(folder, report.time))
                if folder.name != f"{report.time:%Y-%m-%dT%H%M%SZ}" or report.cluster != place.name:
                    raise ValueError("it is a copy of another report: move it away")
            reports.append(report)
        except (OSError, ValueError) as error:
            reason = error.strerror if isinstance(error, OSError) else str(error)
            unread[folder.name] = reason or type(error).__name__
    reports.sort(key=lambda item: item.time)
    found = dict(_find_unsigned_reports(place, reports, signing)) if signing else {}
    linked = [item for item in reports if item.signer or not signing]
    found |= _find_broken_links(place, linked, since)
    unread = dict(sorted((found | unread).items()))
    valid = [item for item in reports if item.folder not in unread]
    return ReportArchive(_infer_hosts_omitted_by_reports(valid), unread)


def _find_unsigned_reports(
    place: Path, reports: Sequence[StoredReport], signing: ReportSigning
) -> Iterator[tuple[str, str]]:
    """Yield the folder of each report that should be signed and is not, with the reason.

    Those from before signing was set up still count.
    """
    first = min((path.parent.name for path in place.glob(f"[!.]*/{SIGNATURE}")), default=None)
    # The history goes by a report's time, which its folder's name need not match.
    start = min((item.time for item in reports if item.signer), default=None)
    stated = signing.read_start_date() or datetime.date.max
    for item in reports:
        is_later = (first and item.folder > first) or (start and item.time >= start)
        if not item.signer and (item.previous or is_later or item.time.date() > stated):
            yield item.folder, f"its signature is missing: {_RESTORE}, or move it away"


def _find_broken_links(
    place: Path, reports: Sequence[StoredReport], since: datetime.date
) -> Iterator[tuple[str, str]]:
    """Yield the folder of each report that is not as its successor names it, with the reason."""
    for item in reports:
        if not (named := item.previous):
            continue
        if not (place / named.folder).exists():
            if named.folder >= since.isoformat():
                yield named.folder, f"it is missing, though {item.folder} names it: {_RESTORE}"
        elif _digest_sums(place / named.folder) != named.sha256:
            yield named.folder, f"it was modified after {item.folder} named it: {_RESTORE}"


def _digest_sums(folder: Path) -> str:
    try:
        return hashlib.sha256((folder / SUMS).read_bytes()).hexdigest()
    except OSError:
        return ""


def find_previous_report(place: Path, name: str) -> PreviousReport | None:
    """Return the newest report in a cluster's evidence folder that is older than folder *name*."""
    for folder in sorted(place.glob("[!.]*/"), reverse=True):
        if re.fullmatch(_FOLDER, folder.name) and folder.name < name:
            return PreviousReport(folder.name, _digest_sums(folder))
    return None


def _infer_hosts_omitted_by_reports(reports: Sequence[StoredReport]) -> list[StoredReport]:
    """Fill in ``left_out`` for the reports of early releases, which did not record it.

    A missing host was left out if both an earlier and a later report have it.
    """
    first: dict[str, int] = {}
    last: dict[str, int] = {}
    for index, report in enumerate(reports):
        for host in report.hosts:
            first.setdefault(host, index)
            last[host] = index
    completed = [*reports]
    for index, report in enumerate(reports):
        if not report.names_left_out:
            hosts = {host for host in first if first[host] < index < last[host]}
            completed[index] = replace(report, left_out=tuple(sorted(hosts - {*report.hosts})))
    return completed


def _load_report(folder: Path) -> StoredReport:
    """Load the report in a folder and verify its checksums.

    :raises ValueError: with the reason why the report cannot be trusted.
    """
    data = (folder / "report.json").read_bytes()
    digest = hashlib.sha256(data).hexdigest()
    sums = (folder / SUMS).read_text().splitlines()
    if f"{digest}  report.json" not in sums:
        raise _modified_file_error("report.json", SUMS)
    try:
        report = _REPORT.validate_json(data)
    except ValidationError as error:
        problem = error.errors()[0]
        where = ".".join(map(str, problem["loc"]))
        raise ValueError(
            f"report.json is not a valid report: {where}: {problem['msg']}; restore the report's "
            "folder from your archive, or move it away"
        ) from None
    if report.time.tzinfo is None:
        raise ValueError(
            "report.json is not a valid report: its time has no time zone; restore the report's "
            "folder from your archive, or move it away"
        )
    raw = json.loads(data)
    _verify_other_checksums(
        folder, sums, {CBOM: raw.get("cbom_sha256"), SBOM: raw.get("sbom_sha256")}
    )
    return replace(
        report, folder=folder.name, sha256=digest, names_left_out="left_out" in raw, signer=""
    )


def _verify_other_checksums(
    folder: Path, sums: Sequence[str], stated: Mapping[str, object]
) -> None:
    """Raise ValueError if report.html, the CBOM or the SBOM does not match its recorded checksum.

    report.html may be missing, as it only presents the content of report.json.

    :param stated: the digests in report.json, by file name.
    """
    listed = {name: digest for digest, _, name in (line.partition("  ") for line in sums)}
    for name in ("report.html", *stated):
        path = folder / name
        actual = hashlib.sha256(path.read_bytes()).hexdigest() if path.exists() else None
        if name in listed and actual != listed[name] and (actual or name in stated):
            raise _modified_file_error(name, SUMS)
        if actual and stated.get(name) not in (None, actual):
            raise _modified_file_error(name, "report.json")


def _modified_file_error(name: str, source: str) -> ValueError:
    return ValueError(
        f"{name} was modified: it does not match {source}; restore the report's folder from your "
        "archive"
    )


def find_latest_check_evidence(place: Path, host: str, claim: str) -> Sequence[str]:
    """Return a check's evidence for a host from the newest report in which it passed or failed.

    The result is empty if there is no such report.
    """
    for folder in sorted(place.glob("[!.]*/"), reverse=True):
        with suppress(OSError, ValueError):
            # Skip the parsing: early releases' reports lack the check, and there may be years of
            # them.
            if f'"{claim}"'.encode() not in (folder / "report.json").read_bytes():
                continue
            for item in _load_report(folder).claims:
                for answer in item.answers if item.id == claim else ():
                    if answer.host == host and answer.outcome in (
                        CheckOutcome.HOLDS,
                        CheckOutcome.FINDING,
                    ):
                        return answer.evidence
    return ()


def load_key_first_seen_dates(place: Path) -> dict[str, datetime.date]:
    """Return the day on which a report first listed each key, by key ID.

    Every report carries these dates forward, so only the newest valid one is used.
    """
    for folder in sorted(place.glob("[!.]*/"), reverse=True):
        with suppress(OSError, ValueError, KeyError, TypeError, AttributeError):
            data = (folder / "report.json").read_bytes()
            if b'"first_listed"' in data and _load_report(folder):
                days = json.loads(data)["inventory"]["first_listed"]
                return {key: datetime.date.fromisoformat(day) for key, day in days.items()}
    return {}
