"""Combines stored reports into a history: since when each check passes, and its failures. Pure."""

from __future__ import annotations

import datetime
import json
import re
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from functools import cached_property
from itertools import groupby
from typing import NamedTuple

from strongbox.compliance.check_types import CheckOutcome
from strongbox.compliance.stored_reports import StoredAnswer, StoredCheck, StoredReport
from strongbox.operator_io.text import count_with_noun
from strongbox.workflows.verify.model import parse_setting_name, worst_outcome
from strongbox.workflows.verify.open_cves import ACCEPTED_PREFIX
from strongbox.workflows.verify.report import AuditReset, list_audit_resets, render_html_page

_DAY = datetime.timedelta(days=1)


@dataclass
class FailurePeriod:
    """A period during which a check failed.

    :param found: the time of the first report with the failure.
    :param held: when the check last passed before that; None if it never did.
    :param mended: when the check had passed again on all failing hosts, or they had left the
        cluster; None while the failure is open.
    :param words: the text of each finding, with its hosts.
    :param off: by host, the settings that weakened security or disabled the check when it last
        failed there.
    :param exempted_by: newer settings that switch off a part of the check. The rest passed, so the
        failure has ended, but nothing shows that it was fixed.
    """

    id: str
    claim: str
    found: datetime.datetime
    held: datetime.datetime | None
    words: dict[str, list[str]] = field(default_factory=dict)
    mended: datetime.datetime | None = None
    off: dict[str, set[str]] = field(default_factory=dict)
    exempted_by: list[str] = field(default_factory=list)

    @property
    def is_exempted(self) -> bool:
        return bool(self.mended and self.exempted_by)

    @property
    def status_label(self) -> str:
        """The label that precedes the failure's duration, such as "fixed after"."""
        ended = "exempted after" if self.exempted_by else "fixed after"
        return ended if self.mended else "not fixed for"

    @property
    def hosts(self) -> list[str]:
        return sorted({host for hosts in self.words.values() for host in hosts})

    def duration(self, until: datetime.datetime) -> datetime.timedelta:
        """Return the failure's duration, counted up to `until` if it is still open."""
        return (self.mended or until) - self.found


@dataclass
class CheckHistory:
    """The outcomes and failures of one check across all reports.

    :param seen: the time and outcome from each report that has the check.
    :param since: since when the check has passed, ignoring unknown outcomes; None while it fails or
        is switched off.
    :param settings: the settings that switched the check off in the last report that has it.
    """

    id: str
    claim: str
    seen: list[tuple[datetime.datetime, CheckOutcome]] = field(default_factory=list)
    failures: list[FailurePeriod] = field(default_factory=list)
    since: datetime.datetime | None = None
    settings: Sequence[str] = ()

    @property
    def latest_outcome(self) -> CheckOutcome:
        return self.seen[-1][1]

    @property
    def last_checked_at(self) -> datetime.datetime:
        """The time of the last report that has this check. Not every report has every check."""
        return self.seen[-1][0]

    @property
    def unknown_outcome_count(self) -> int:
        """The number of reports with an unknown outcome since the check began to pass."""
        return sum(
            outcome is CheckOutcome.UNKNOWN
            for at, outcome in self.seen
            if self.since and at > self.since
        )


@dataclass(frozen=True)
class SettingCommit:
    """A Git commit that changed a setting's line. The line is omitted: it may hold other settings.

    :param did: what the commit did to the setting: ``declared``, ``changed`` or ``withdrew``.
    """

    id: str
    author: str
    time: datetime.datetime
    subject: str
    did: str


@dataclass
class WeakerSettingPeriod:
    """A security-weakening setting and the period of consecutive reports that list it.

    :param text: the setting with its value and meaning.
    :param ended: the time of the first report without the setting.
    """

    setting: str
    text: str
    hosts: Sequence[str]
    since: datetime.datetime
    ended: datetime.datetime | None = None
    reason: str = ""
    until: str = ""


def _weaker_setting_key(choice: str) -> str:
    """Return the name by which a security-weakening setting is matched across reports, so that a
    new value does not make it another setting.
    """
    path, equals, _ = choice.partition(" = ")
    return path if equals else re.sub(r"\d+", "", choice)


class DaySummary(NamedTuple):
    """The result of one calendar day's reports.

    :param outcome: the worst outcome in the day's reports; None if there are none. A check that is
        switched off counts only if the reason is an accepted CVE.
    :param folder: the folder of the day's last report.
    """

    date: datetime.date
    outcome: CheckOutcome | None
    folder: str

    @staticmethod
    def from_reports(date: datetime.date, reports: Sequence[StoredReport]) -> DaySummary:
        outcomes = [
            answer.outcome
            for report in reports
            for claim in report.claims
            for answer in claim.answers
            if answer.outcome is not CheckOutcome.OFF
            or any(line.startswith(ACCEPTED_PREFIX) for line in answer.evidence)
        ]
        # Reports without answers, or of some hosts only, do not show that the cluster passed.
        if not any(report.claims and not report.left_out for report in reports) or not outcomes:
            outcomes.append(CheckOutcome.UNKNOWN)
        outcome = worst_outcome(outcomes) if reports else None
        return DaySummary(date, outcome, reports[-1].folder if reports else "")


@dataclass(frozen=True)
class ReportHistory:
    """A cluster's stored reports, summarised over a range of days.

    :param reports: at least one report, the oldest first.
    :param unread: the reason why each invalid report was ignored, by folder name.
    :param begins: the first day of the range; the last is ``ends``.
    :param commits: the commits that changed each security-weakening setting, by its name, the
        latest first.
    :param uncommitted: the reason, if the commits could not be read.
    :param renamed: former setting name -> current name, so that a renamed setting keeps its period.
    """

    reports: Sequence[StoredReport]
    unread: Mapping[str, str]
    begins: datetime.date
    ends: datetime.date
    commits: Mapping[str, Sequence[SettingCommit]] = field(default_factory=dict)
    uncommitted: str = ""
    renamed: Mapping[str, str] = field(default_factory=dict)

    @property
    def cluster_name(self) -> str:
        return self.reports[-1].cluster

    @property
    def latest_report_time(self) -> datetime.datetime:
        """The time of the latest report."""
        return self.reports[-1].time

    def commits_changing_setting(self, choice: WeakerSettingPeriod) -> list[SettingCommit]:
        """Return the Git commits that changed a security-weakening setting, up to the time when
        reports stopped listing it.
        """
        commits = self.commits.get(choice.setting, ())
        return [item for item in commits if choice.ended is None or item.time <= choice.ended]

    @cached_property
    def reports_in_date_range(self) -> list[StoredReport]:
        """The verification reports from the days that the history covers."""
        return [item for item in self.reports if self.begins <= item.time.date() <= self.ends]

    @cached_property
    def audit_resets(self) -> list[tuple[datetime.datetime, AuditReset]]:
        """The resets of audit checkpoints within the range of days, each with its time."""
        return [
            (report.time, reset)
            for report in self.reports_in_date_range
            for check in report.checks
            for reset in list_audit_resets(check.answers)
        ]

    @cached_property
    def check_histories(self) -> list[CheckHistory]:
        """The history of each check, the worst outcome first."""
        found = _build_check_histories(self.reports)
        order = list(CheckOutcome)
        return sorted(found, key=lambda item: (order.index(item.latest_outcome), item.id))

    @cached_property
    def current_check_histories(self) -> list[CheckHistory]:
        """The checks that the cluster has now: those in the last complete report or a later one."""
        complete = [report for report in self.reports if not report.left_out]
        since = (complete[-1] if complete else self.reports[0]).time
        return [history for history in self.check_histories if history.last_checked_at >= since]

    def count_checks_with_outcome(self, outcome: CheckOutcome) -> int:
        """Return how many current checks have this outcome."""
        return sum(history.latest_outcome is outcome for history in self.current_check_histories)

    @property
    def has_unknown_check_outcome(self) -> bool:
        """Whether any current check has an unknown outcome, or there is no current check."""
        return (
            bool(self.count_checks_with_outcome(CheckOutcome.UNKNOWN))
            or not self.current_check_histories
        )

    @property
    def first_day(self) -> datetime.date:
        """The first day of the range, but not before the first report: the cluster may be newer."""
        return max(self.begins, self.reports[0].time.date())

    @property
    def failures(self) -> list[FailurePeriod]:
        """The failures within the range of days: open ones first, then the most recent."""
        in_range = [
            failure
            for history in self.check_histories
            for failure in history.failures
            if failure.mended is None or failure.mended.date() >= self.begins
        ]
        in_range.sort(key=lambda item: item.found, reverse=True)
        return sorted(in_range, key=lambda item: item.mended is not None)

    @property
    def unresolved_failures(self) -> list[FailurePeriod]:
        """The failures that have not ended."""
        return [item for item in self.failures if item.mended is None]

    @property
    def exempted_failure_count(self) -> int:
        """The number of check failures that ended because a setting switched off the failing part,
        not because of a fix.
        """
        return sum(item.is_exempted for item in self.failures)

    @cached_property
    def weaker_setting_periods(self) -> list[WeakerSettingPeriod]:
        """The security-weakening settings in use during the range of days, those still in use
        first.
        """
        in_range = [
            item
            for item in _build_weaker_setting_periods(self.reports, self.renamed)
            if item.ended is None or item.ended.date() >= self.begins
        ]
        return sorted(in_range, key=lambda item: (item.ended is not None, item.setting))

    @cached_property
    def day_summaries(self) -> list[DaySummary]:
        """The worst verification outcome and last report of each day that the history covers."""
        reports: dict[datetime.date, list[StoredReport]] = {}
        for report in self.reports_in_date_range:
            reports.setdefault(report.time.date(), []).append(report)
        count = (self.ends - self.first_day).days + 1
        return [
            DaySummary.from_reports(day, reports.get(day, ()))
            for day in (self.first_day + _DAY * at for at in range(count))
        ]

    @property
    def day_summaries_by_month(self) -> list[list[DaySummary]]:
        return [
            [*days] for _, days in groupby(self.day_summaries, lambda day: day.date.replace(day=1))
        ]

    def outcome_timeline_segments(
        self, course: CheckHistory
    ) -> list[tuple[CheckOutcome | None, float]]:
        """Return the segments of a check's timeline bar: consecutive days with the same worst
        outcome, and their fraction of all days.

        None stands for days on which the check was not run.
        """
        by_day: dict[datetime.date, list[CheckOutcome]] = {}
        for time, outcome in course.seen:
            by_day.setdefault(time.date(), []).append(outcome)
        daily = [
            worst_outcome(by_day[day.date]) if day.date in by_day else None
            for day in self.day_summaries
        ]
        return [(outcome, len([*run]) / len(daily)) for outcome, run in groupby(daily)]

    @property
    def days_without_report(self) -> int:
        """The number of days without a report."""
        return sum(day.outcome is None for day in self.day_summaries)

    @property
    def inconclusive_day_count(self) -> int:
        """The number of days without findings that have unknown checks or only partial reports."""
        return sum(day.outcome is CheckOutcome.UNKNOWN for day in self.day_summaries)

    @property
    def accepted_cve_day_count(self) -> int:
        """The number of days that would have passed, but for an accepted CVE."""
        return sum(day.outcome is CheckOutcome.OFF for day in self.day_summaries)

    def as_json(self) -> str:
        return json.dumps(
            {
                "cluster": self.cluster_name,
                "from": self.begins.isoformat(),
                "to": self.ends.isoformat(),
                "reports": len(self.reports_in_date_range),
                "days_without_report": self.days_without_report,
                "days_unknown": self.inconclusive_day_count,
                "days_with_accepted_cve": self.accepted_cve_day_count,
                "first_report": _format_timestamp(self.reports[0].time),
                "report_sha256": {item.folder: item.sha256 for item in self.reports_in_date_range},
                "signed_by": {
                    report.folder: report.signer
                    for report in self.reports_in_date_range
                    if report.signer
                },
                "not_counted": self.unread,
                "audit_resets": [
                    {"time": _format_timestamp(at), **vars(item)} for at, item in self.audit_resets
                ],
                "claims": [
                    {
                        "id": item.id,
                        "claim": item.claim,
                        "outcome": item.latest_outcome,
                        "last_checked": _format_timestamp(item.last_checked_at),
                        "holds_since": _format_timestamp(item.since),
                        "could_not_tell": item.unknown_outcome_count,
                        "current": item in self.current_check_histories,
                        "switched_off_by": item.settings,
                    }
                    for item in self.check_histories
                ],
                "failures": [
                    {
                        "id": item.id,
                        "hosts": item.hosts,
                        "held_before": _format_timestamp(item.held),
                        "found": _format_timestamp(item.found),
                        "mended": _format_timestamp(item.mended),
                        "exempted_by": item.exempted_by,
                        "seconds": int(item.duration(self.latest_report_time).total_seconds()),
                        "evidence": list(item.words),
                    }
                    for item in self.failures
                ],
                "weaker_by_setting": [
                    {
                        **vars(item),
                        "since": _format_timestamp(item.since),
                        "ended": _format_timestamp(item.ended),
                        "commits": [
                            {**vars(commit), "time": _format_timestamp(commit.time)}
                            for commit in self.commits_changing_setting(item)
                        ],
                    }
                    for item in self.weaker_setting_periods
                ],
            },
            indent=1,
        )

    @property
    def headline(self) -> str:
        count = len(self.failures)
        fixed = count - len(self.unresolved_failures) - self.exempted_failure_count
        fixed_text = "all fixed" if fixed == count else f"{fixed} fixed"
        parts = [count_with_noun(count, "failure"), fixed_text] if count else ["no findings"]
        if self.exempted_failure_count:
            parts.append(f"{self.exempted_failure_count} exempted by a setting")
        if self.has_unknown_check_outcome:
            parts.append("latest result incomplete")
        if unverified := self.days_without_report + self.inconclusive_day_count:
            parts.append(
                f"{unverified} of {count_with_noun(len(self.day_summaries), 'day')} not fully "
                "verified"
            )
        if accepted := self.accepted_cve_day_count:
            parts.append(f"{count_with_noun(accepted, 'day')} with an accepted CVE")
        if self.first_day > self.begins:
            parts.append(f"no report before {self.first_day}")
        if signed := [item for item in self.reports if item.signer]:
            parts.append(f"signed since {signed[0].time.date()}")
        if self.audit_resets:
            parts.append(count_with_noun(len(self.audit_resets), "audit checkpoint reset"))
        if self.unread:
            parts.append(count_with_noun(len(self.unread), "invalid report"))
        if self.weaker_setting_periods:
            parts.append(count_with_noun(len(self.weaker_setting_periods), "weaker setting"))
        return ", ".join(parts)

    @property
    def headline_css_class(self) -> str:
        """The CSS class of the history page's headline: ``bad`` with open failures, ``open`` with
        gaps in the evidence, accepted CVEs or weakened security, else ``good``.
        """
        has_gaps = (
            self.has_unknown_check_outcome
            or self.days_without_report
            or self.inconclusive_day_count
            or self.accepted_cve_day_count
            or self.unread
            or self.audit_resets
            or self.weaker_setting_periods
        )
        if self.unresolved_failures:
            return "bad"
        return "open" if has_gaps or self.exempted_failure_count else "good"

    def as_html(self) -> str:
        """Render the history as one HTML page. Stored beside the reports, it links to
        each day's.
        """
        return render_html_page("history.html.j2", history=self, lasted=format_failure_duration)


def format_failure_duration(time: datetime.timedelta) -> str:
    """Format a duration in days, hours or minutes, using the largest unit of which it has at least
    two, such as "36 hours".
    """
    for name, seconds in (("day", 86400), ("hour", 3600), ("minute", 60)):
        if (count := time.total_seconds() / seconds) >= 2:
            return f"{count:.0f} {name}s"
    return "a minute"


def _format_timestamp(at: datetime.datetime | None) -> str | None:
    return at.isoformat(timespec="seconds") if at else None


def _build_check_histories(reports: Sequence[StoredReport]) -> Iterable[CheckHistory]:
    histories: dict[str, CheckHistory] = {}
    failing: dict[str, set[str]] = {}  # by check ID: hosts on which it has not passed again
    for report in reports:
        for check in report.checks:
            history = histories.setdefault(check.id, CheckHistory(check.id, check.claim))
            history.claim = check.claim  # use the latest wording
            _extend_check_history(history, report, check, failing.setdefault(check.id, set()))
        for id in failing.keys() - {check.id for check in report.checks}:
            # A check can disappear with its last host, as the ZooKeeper checks do.
            if failing[id] and failing[id].isdisjoint((*report.hosts, *report.left_out)):
                without_answers = StoredCheck(id, histories[id].claim, ())
                _extend_check_history(histories[id], report, without_answers, failing[id])
    return histories.values()


def _extend_check_history(
    history: CheckHistory, report: StoredReport, check: StoredCheck, failing: set[str]
) -> None:
    """Add one report's results for a check to the check's history.

    An unknown outcome, or a host that the report left out, does not end a failure.

    :param failing: the hosts with an open finding. Updated in place.
    """
    answers_by_host = _group_answers_by_host(check)
    outcomes = {
        host: worst_outcome(answer.outcome for answer in answers)
        for host, answers in answers_by_host.items()
    }
    failing &= {*report.hosts, *report.left_out}
    failing -= {host for host, outcome in outcomes.items() if outcome is CheckOutcome.HOLDS}
    _exempt_failing_hosts(history, check, failing)
    failing |= {host for host, outcome in outcomes.items() if outcome is CheckOutcome.FINDING}

    history.settings = _list_disabling_settings(check)
    if failing:
        outcome = CheckOutcome.FINDING
        failure = _get_open_failure(history) or _begin_failure(history, report)
        _add_findings_to_failure(failure, report, check, answers_by_host)
        history.since = None
    else:
        best_possible = _outcome_cap_for_partial_report(history, report)
        outcome = worst_outcome([*outcomes.values(), best_possible])
        _record_outcome_without_failure(history, report, outcome)
    history.seen.append((report.time, outcome))


def _group_answers_by_host(check: StoredCheck) -> dict[str, list[StoredAnswer]]:
    by_host: dict[str, list[StoredAnswer]] = {}
    for answer in check.answers:
        by_host.setdefault(answer.host, []).append(answer)
    return by_host


def _exempt_failing_hosts(history: CheckHistory, check: StoredCheck, failing: set[str]) -> None:
    """Remove the hosts from *failing* on which a part of the check is switched off and the rest
    passed, and record in the failure which settings are new since the finding.
    """
    for answer in check.answers:
        if answer.remainder and answer.host in failing:
            failing.remove(answer.host)
            failure = history.failures[-1]
            known_settings = {*failure.off[answer.host], *failure.exempted_by}
            failure.exempted_by += [line for line in answer.evidence if line not in known_settings]


def _list_disabling_settings(check: StoredCheck) -> list[str]:
    """Return the settings that switched a check off on any host, each once."""
    switched_off = [answer for answer in check.answers if answer.outcome is CheckOutcome.OFF]
    return [*dict.fromkeys(line for answer in switched_off for line in answer.evidence)]


def _get_open_failure(history: CheckHistory) -> FailurePeriod | None:
    if history.failures and history.failures[-1].mended is None:
        return history.failures[-1]
    return None


def _begin_failure(history: CheckHistory, report: StoredReport) -> FailurePeriod:
    """Add a failure that begins with this report to the history, and return it."""
    passed_at = [time for time, outcome in history.seen if outcome is CheckOutcome.HOLDS]
    last_passed = passed_at[-1] if passed_at else None
    failure = FailurePeriod(history.id, history.claim, found=report.time, held=last_passed)
    history.failures.append(failure)
    return failure


def _add_findings_to_failure(
    failure: FailurePeriod,
    report: StoredReport,
    check: StoredCheck,
    answers_by_host: Mapping[str, Sequence[StoredAnswer]],
) -> None:
    """Add each finding's text and host, and the settings that weakened that host at the time."""
    for answer in check.answers:
        if answer.outcome is not CheckOutcome.FINDING:
            continue
        for text in answer.evidence:
            hosts = failure.words.setdefault(text, [])
            if answer.host not in hosts:
                hosts.append(answer.host)
        failure.off[answer.host] = _weakening_settings_of_host(
            report, answer.host, answers_by_host[answer.host]
        )


def _record_outcome_without_failure(
    history: CheckHistory, report: StoredReport, outcome: CheckOutcome
) -> None:
    """End an open failure, and update since when the check has passed."""
    if failure := _get_open_failure(history):
        failure.mended = report.time
    if outcome is CheckOutcome.HOLDS and history.since is None:
        history.since = report.time
    if outcome is CheckOutcome.OFF:
        history.since = None


def _weakening_settings_of_host(
    report: StoredReport, host: str, answers: Sequence[StoredAnswer]
) -> set[str]:
    """Return, as ``name = value``, the settings in a report that weaken a host's security or switch
    off the given check there.

    Reports of early releases list only the first kind.
    """
    weaker = report.weaker_by_setting.items()
    return {text.partition(": ")[0] for text, hosts in weaker if host in hosts} | {
        line for answer in answers if answer.outcome is CheckOutcome.OFF for line in answer.evidence
    }


def _outcome_cap_for_partial_report(history: CheckHistory, report: StoredReport) -> CheckOutcome:
    """Return the best cluster-wide outcome that the history may record for a check from this
    report.

    If the report omits hosts, that is "unknown", unless the check's latest outcome is from the same
    day and is "passed" or "switched off".
    """
    if not report.left_out:
        return CheckOutcome.HOLDS
    is_same_day = bool(history.seen) and history.last_checked_at.date() == report.time.date()
    is_settled = is_same_day and history.latest_outcome in (CheckOutcome.HOLDS, CheckOutcome.OFF)
    return history.latest_outcome if is_settled else CheckOutcome.UNKNOWN


def _rename_setting(text: str, renamed: Mapping[str, str]) -> str:
    """Return a text that begins with a setting's name, with today's name of that setting."""
    name = parse_setting_name(text)
    return text.replace(name, renamed.get(name, name), 1)


def _build_weaker_setting_periods(
    reports: Sequence[StoredReport], renamed: Mapping[str, str]
) -> list[WeakerSettingPeriod]:
    """Return the period during which each security-weakening setting was listed in the reports."""
    periods: list[WeakerSettingPeriod] = []
    active: dict[str, WeakerSettingPeriod] = {}
    for report in reports:
        listed = {
            _rename_setting(_weaker_setting_key(text), renamed): (text, hosts)
            for text, hosts in report.weaker_by_setting.items()
        }
        for name, (text, hosts) in listed.items():
            setting = parse_setting_name(text)
            if name not in active:
                active[name] = WeakerSettingPeriod(setting, text, hosts, report.time)
                periods.append(active[name])
            choice, acceptance = active[name], report.accepted.get(setting, {})
            choice.setting, choice.text, choice.hosts = setting, text, hosts
            choice.reason, choice.until = acceptance.get("reason", ""), acceptance.get("until", "")
        for name in active.keys() - listed.keys():
            if not {*active[name].hosts} & {*report.left_out}:
                active.pop(name).ended = report.time
    return periods
