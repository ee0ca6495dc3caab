"""Reads the stored reports of any strongbox release and verifies checksums and signatures."""

from __future__ import annotations

import datetime
import hashlib
import json
import re
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Annotated, NamedTuple

from pydantic import Field, TypeAdapter, ValidationError

from strongbox.compliance.check_types import CheckOutcome
from strongbox.compliance.report_signing import SIGNATURE, SUMS, ReportSigning, SigningError
from strongbox.operator_io.limited_read import REPORT_LIMIT, FileTooLargeError, read_file

CBOM, SBOM = "cbom.json", "sbom.json"
_FOLDER = "[0-9]{4}-[0-9]{2}-[0-9]{2}T[0-9]{6}Z"
_RESTORE = "restore the report's folder from your archive"
_UNSIGNED = f"its signature is missing: {_RESTORE}, or move it away"
#: Earlier releases kept a check's baseline in the evidence of these outcomes.
_BASELINE_IN_EVIDENCE = {
    "audit.chain": (CheckOutcome.HOLDS,),
    "host.updates": (CheckOutcome.HOLDS, CheckOutcome.FINDING),
}
_CLOCK_SKEW = datetime.timedelta(minutes=5)

#: `CheckResult.baseline`, by check ID and host.
Baselines = dict[str, dict[str, tuple[str, ...]]]


@dataclass(frozen=True)
class CarriedState:
    """What a report hands on to the next verification, also for hosts and checks that it omits.

    :param source: the folder of the newest report that it inherited from; empty for none.
    :param invalid: why it could not inherit from other reports, by folder name.
    """

    baselines: Baselines = field(default_factory=dict)
    source: str = ""
    invalid: Mapping[str, str] = field(default_factory=dict)


@dataclass(frozen=True)
class Inheritance:
    """All that a verification takes from earlier reports.

    :param first_listed: the day on which a report first listed each key, by key ID.
    :param signer: who signed ``state.source``; empty if that was not verified.
    """

    state: CarriedState
    first_listed: Mapping[str, datetime.date]
    signer: str


@dataclass(frozen=True)
class _StoredInventory:
    first_listed: Mapping[str, datetime.date] | None = None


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
    """The fields of a stored ``report.json`` that are read again. Others are ignored.

    :param left_out: hosts of the cluster that the report does not cover. Early releases did not
        record them.
    :param accepted: the reason and expiry date of each accepted security-weakening setting, by its
        name.
    :param switched_off: checks that ran on no host because of a setting. Early releases omit them.
    :param names_left_out: False for the reports of releases that did not record ``left_out``.
    :param folder: the name of the report's folder.
    :param sha256: the digest of ``report.json``.
    :param signer: who signed it; empty if it is not signed, or signatures were not checked.
    :param carried: None in the reports of earlier releases.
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
    carried: CarriedState | None = None
    inventory: _StoredInventory = _StoredInventory()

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
            reports.append(_load_verified_report(folder, signing))
        except (OSError, ValueError) as error:
            unread[folder.name] = _describe_error(error)
    reports.sort(key=lambda item: item.time)
    found = dict(_find_unsigned_reports(place, reports, signing)) if signing else {}
    linked = [item for item in reports if item.signer or not signing]
    found |= _find_broken_links(place, linked, since)
    unread = dict(sorted((found | unread).items()))
    valid = [item for item in reports if item.folder not in unread]
    return ReportArchive(_infer_hosts_omitted_by_reports(valid), unread)


def _load_verified_report(folder: Path, signing: ReportSigning | None) -> StoredReport:
    """Load a report, and verify its signature if it has one."""
    report = _load_report(folder)
    if signing and (folder / SIGNATURE).exists():
        report = replace(report, signer=signing.verify_folder(folder, report.time))
        if folder.name != f"{report.time:%Y-%m-%dT%H%M%SZ}" or report.cluster != folder.parent.name:
            raise ValueError("it is a copy of another report: move it away")
    return report


def _describe_error(error: Exception) -> str:
    if isinstance(error, FileTooLargeError):
        return str(error)  # which of the report's files it is
    return (error.strerror if isinstance(error, OSError) else str(error)) or type(error).__name__


def _find_unsigned_reports(
    cluster_dir: Path, reports: Sequence[StoredReport], signing: ReportSigning
) -> Iterator[tuple[str, str]]:
    """Yield the folder of each report that should be signed and is not, with the reason.

    Those from before signing was set up still count.
    """
    first = min((path.parent.name for path in cluster_dir.glob(f"[!.]*/{SIGNATURE}")), default=None)
    # The history goes by a report's time, which its folder's name need not match.
    start = min((item.time for item in reports if item.signer), default=None)
    stated = signing.read_start_date() or datetime.date.max
    for item in reports:
        is_later = (first and item.folder > first) or (start and item.time >= start)
        if not item.signer and (item.previous or is_later or item.time.date() > stated):
            yield item.folder, _UNSIGNED


def _find_broken_links(
    cluster_dir: Path, reports: Sequence[StoredReport], since: datetime.date
) -> Iterator[tuple[str, str]]:
    """Yield the folder of each report that is not as its successor names it, with the reason."""
    for item in reports:
        if not (named := item.previous):
            continue
        if not (cluster_dir / named.folder).exists():
            if named.folder >= since.isoformat():
                yield named.folder, f"it is missing, though {item.folder} names it: {_RESTORE}"
        elif _digest_sums(cluster_dir / named.folder) != named.sha256:
            yield named.folder, f"it was modified after {item.folder} named it: {_RESTORE}"


def _digest_sums(folder: Path) -> str:
    try:
        return hashlib.sha256(read_file(folder / SUMS)).hexdigest()
    except OSError:
        return ""


def find_previous_report(
    place: Path, name: str, invalid: Collection[str] = ()
) -> PreviousReport | None:
    """Return the newest report in a cluster's evidence folder that is older than folder *name*.

    :param invalid: folders to pass over, as a signed report must not vouch for them.
    """
    for folder in sorted(place.glob("[!.]*/"), reverse=True):
        if re.fullmatch(_FOLDER, folder.name) and folder.name < name and folder.name not in invalid:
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
    data = read_file(folder / "report.json", REPORT_LIMIT)
    digest = hashlib.sha256(data).hexdigest()
    sums = read_file(folder / SUMS).decode().splitlines()
    if f"{digest}  report.json" not in sums:
        with_lf = hashlib.sha256(data.replace(b"\r\n", b"\n")).hexdigest()
        if f"{with_lf}  report.json" in sums:
            raise ValueError(
                "its line endings were converted to CRLF: copy it again unchanged, as with "
                "`git clone --config core.autocrlf=false`"
            )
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
        actual = None
        if path.exists():
            actual = hashlib.sha256(read_file(path, REPORT_LIMIT)).hexdigest()
        if name in listed and actual != listed[name] and (actual or name in stated):
            raise _modified_file_error(name, SUMS)
        if actual and stated.get(name) not in (None, actual):
            raise _modified_file_error(name, "report.json")


def _modified_file_error(name: str, source: str) -> ValueError:
    return ValueError(
        f"{name} was modified: it does not match {source}; restore the report's folder from your "
        "archive"
    )


def load_inheritance(
    place: Path, signing: ReportSigning | None = None, now: datetime.datetime | None = None
) -> Inheritance:
    """Return what the next verification inherits from the reports in a cluster's evidence folder.

    If several reports have a baseline that no later one has seen, it is the lines of all of them,
    the oldest first.

    :param now: a report from after this time is invalid, as it would hide all that follow it.
    """
    baselines: Baselines = {}
    invalid: dict[str, str] = {}
    first_listed: dict[str, datetime.date] = {}
    # Of the reports of earlier releases, only the newest with each kind of data counts.
    taken: set[tuple[str, str]] = set()
    has_former_dates, source, signer = False, "", ""
    for report in _read_unsuperseded_reports(place, signing, invalid, now):
        if not source:
            source, signer = report.folder, report.signer
        own = report.carried.baselines if report.carried else _take_former_baselines(report, taken)
        for check, by_host in own.items():
            merged = baselines.setdefault(check, {})
            for host, lines in by_host.items():
                later = merged.get(host, ())
                merged[host] = (*(line for line in lines if line not in later), *later)
        days = report.inventory.first_listed
        if days is not None and (report.carried or not has_former_dates):
            has_former_dates |= not report.carried
            first_listed |= {key: min(day, first_listed.get(key, day)) for key, day in days.items()}
    return Inheritance(CarriedState(baselines, source, invalid), first_listed, signer)


def _take_former_baselines(report: StoredReport, taken: set[tuple[str, str]]) -> Baselines:
    """Return the baselines in an earlier release's report that *taken* lacks, and note them."""
    baselines: Baselines = {}
    for check in report.claims:
        for answer in check.answers:
            has_baseline = answer.outcome in _BASELINE_IN_EVIDENCE.get(check.id, ())
            if has_baseline and (check.id, answer.host) not in taken:
                taken.add((check.id, answer.host))
                baselines.setdefault(check.id, {})[answer.host] = answer.evidence
    return baselines


def _read_unsuperseded_reports(
    cluster_dir: Path,
    signing: ReportSigning | None,
    invalid: dict[str, str],
    now: datetime.datetime | None = None,
) -> Iterator[StoredReport]:
    """Yield the valid reports whose state no later report has taken over, the newest first.

    Usually that is only the newest. Others are those of earlier releases, and those that a later
    report did not see: they were invalid or absent then, or written at the same time.

    :param invalid: gets the reason for each such report that cannot be trusted, by folder name.
    """
    if signing and not _are_signatures_expected(cluster_dir, signing):
        signing = None
    superseded_up_to = ""
    retried: set[str] = set()  # folders that were invalid when a later report was written
    has_newer_signature = False
    successor: StoredReport | None = None  # the last report yielded
    for folder in sorted(cluster_dir.glob("[!.]*/"), reverse=True):
        if folder.name <= superseded_up_to and folder.name not in retried:
            continue
        try:
            report = _load_inheritable_report(folder, signing, now)
            if report is None:
                continue
            # Anyone can backdate an unsigned report. Only a signed one's link vouches for it.
            needs_link = has_newer_signature and not report.signer
            if needs_link and successor and not _check_link_to_unsigned(successor, folder):
                continue
        except OSError as error:
            invalid[folder.name] = f"{_describe_error(error)}: {_RESTORE}, or move it away"
            continue
        except (ValueError, SigningError) as error:
            invalid[folder.name] = _describe_error(error)
            continue
        yield report
        successor = report
        if report.signer:
            has_newer_signature = True
        if report.carried:
            superseded_up_to = max(superseded_up_to, report.carried.source)
            retried.update(report.carried.invalid)


def _are_signatures_expected(cluster_dir: Path, signing: ReportSigning) -> bool:
    """Return whether the reports in this folder must be signed.

    An operator without a key has only unsigned reports, while a pipeline signs its own.
    """
    if signing.key:
        return True
    return signing.is_in_use and any(cluster_dir.glob(f"[!.]*/{SIGNATURE}"))


def _load_inheritable_report(
    folder: Path, signing: ReportSigning | None, now: datetime.datetime | None
) -> StoredReport | None:
    """Return the verified report in a folder, or None if the folder is not a report's.

    :raises ValueError: if the report is misnamed, dated in the future, modified or wrongly
        unsigned.
    """
    if not re.fullmatch(_FOLDER, folder.name):
        if (folder / "report.json").exists():
            raise ValueError("its folder is not named after its time: move it away")
        return None
    if now and folder.name > f"{now + _CLOCK_SKEW:%Y-%m-%dT%H%M%SZ}":
        raise ValueError("it is dated in the future: correct the clock, or move it away")
    report = _load_verified_report(folder, signing)
    if signing and any(_find_unsigned_reports(folder.parent, [report], signing)):
        raise ValueError(_UNSIGNED)
    return report


def _check_link_to_unsigned(successor: StoredReport, folder: Path) -> bool:
    """Return True if *successor* links to the unsigned report in *folder*, and False if that report
    is from before signing began.

    :raises ValueError: if *successor* should link to it, but does not, or has another digest.
    """
    link = successor.previous
    if link == PreviousReport(folder.name, _digest_sums(folder)):
        return True
    if successor.signer and successor.carried:
        raise ValueError(_UNSIGNED)
    if link and link.folder == folder.name:
        raise ValueError(_UNSIGNED)
    return False


def load_key_first_seen_dates(
    place: Path, signing: ReportSigning | None = None, invalid: dict[str, str] | None = None
) -> dict[str, datetime.date]:
    """Return the day on which a report first listed each key, by key ID.

    Every report carries these dates forward, so only the newest valid one is used.

    :param invalid: gets the reason why each newer report was not used, by folder name.
    """
    for report in _read_unsuperseded_reports(place, signing, {} if invalid is None else invalid):
        if report.inventory.first_listed is not None:
            return {**report.inventory.first_listed}
    return {}
