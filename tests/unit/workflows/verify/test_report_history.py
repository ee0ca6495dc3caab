"""The history built from stored reports, including those of earlier releases."""

import datetime
import hashlib
import json
import re
import shutil
import subprocess
from dataclasses import replace
from types import SimpleNamespace

import pytest
from click.testing import CliRunner
from hypothesis import given
from hypothesis import strategies as st

from strongbox.cli import main
from strongbox.compliance.check_types import CheckOutcome
from strongbox.compliance.stored_reports import (
    StoredAnswer,
    StoredCheck,
    StoredReport,
    load_stored_reports,
)
from strongbox.engine.removed_settings import RENAMED_SETTINGS
from strongbox.inventory.evidence_settings import EvidenceSettings
from strongbox.workflows.verify.report_history import ReportHistory, format_failure_duration
from strongbox.workflows.verify.setting_history import GitHistoryError, find_setting_commits
from tests.fake.conftest import PROJECT

RELEASED = PROJECT / "tests/data/released/evidence/payments"
FIRST = datetime.date(2030, 1, 1)
HOLDS, FINDING, UNKNOWN = CheckOutcome.HOLDS, CheckOutcome.FINDING, CheckOutcome.UNKNOWN
OF = {"+": HOLDS, "x": FINDING, "?": UNKNOWN}


def kept(day, answers, left_out=(), weaker=(), accepted=None, check="files.mode"):
    """Return a report of that day.

    :param answers: the outcome by host, as a key of `OF`.
    """
    time = datetime.datetime.combine(FIRST, datetime.time(6), datetime.UTC)
    stored = tuple(
        StoredAnswer(host, OF[sign], (f"{sign} on {host}",)) for host, sign in answers.items()
    )
    claims = (StoredCheck(check, "Every mode is right", stored),) if stored else ()
    return StoredReport(
        "payments", time + datetime.timedelta(days=day), tuple(answers) or ("a",),
        {text: ("a",) for text in weaker}, claims, tuple(left_out), accepted or {}, f"day{day}",
    )  # fmt: skip


def history(*reports, days=10, begins=0):
    first = FIRST + datetime.timedelta(days=begins)
    return ReportHistory(reports, {}, first, FIRST + datetime.timedelta(days=days - 1))


def days(failures):
    """Return the days on which each failure was found and fixed."""
    first = datetime.datetime.combine(FIRST, datetime.time(6), datetime.UTC)
    return [((f.found - first).days, f.mended and (f.mended - first).days) for f in failures]


def test_failure_lasts_until_every_affected_host_passes():
    found = history(
        kept(0, {"a": "+", "b": "+"}), kept(1, {"a": "x", "b": "x"}), kept(2, {"a": "+", "b": "x"}),
        kept(3, {"a": "+", "b": "?"}), kept(4, {"a": "+"}, left_out=["b"]),
        kept(5, {"a": "+", "b": "+"}), kept(6, {"a": "+", "b": "?"}),
    )  # fmt: skip
    (failure,) = found.failures
    assert days([failure]) == [(1, 5)]
    assert failure.hosts == ["a", "b"]
    assert failure.held.date() == FIRST
    (course,) = found.check_histories
    assert (course.since.date() - FIRST).days == 5
    assert (course.latest_outcome, course.unknown_outcome_count) == (UNKNOWN, 1)
    assert not found.unresolved_failures


def test_failure_ends_when_its_host_leaves_the_cluster():
    found = history(kept(0, {"a": "+", "b": "x"}), kept(1, {"a": "+"}))
    assert days(found.failures) == [(0, 1)]


def test_failure_ends_when_the_check_disappears_with_its_hosts():
    found = history(kept(0, {"zk": "x"}), kept(1, {"a": "+"}, check="wire.open"))
    assert days(found.failures) == [(0, 1)]


def test_failure_stays_open_if_the_check_no_longer_runs_on_its_host():
    found = history(kept(0, {"a": "x"}), kept(1, {"a": "+"}, check="wire.open"))
    assert days(found.unresolved_failures) == [(0, None)]
    course = next(item for item in found.check_histories if item.id == "files.mode")
    assert course.last_checked_at.date() == FIRST


@given(st.text(alphabet="+x?", min_size=1, max_size=30))
def test_failure_spans_from_a_finding_to_the_next_pass(signs):
    found = history(*(kept(day, {"a": sign}) for day, sign in enumerate(signs)), days=30)
    expected = [
        (match.start(), match.end() - 1 if match[0].endswith("+") else None)
        for match in re.finditer(r"x[x?]*(\+|$)", signs)
    ]
    assert sorted(days(found.failures)) == expected
    (course,) = found.check_histories
    assert (course.since is None) == (not re.search(r"\+[+?]*$", signs))
    shares = [share for _, share in found.outcome_timeline_segments(course)]
    assert sum(shares) == pytest.approx(1)
    assert min(shares) > 0


def test_only_failures_that_overlap_the_period_are_shown():
    reports = [kept(day, {"a": sign}) for day, sign in enumerate("x++x+x")]
    assert days(history(*reports, days=6, begins=3).failures) == [(5, None), (3, 4)]
    assert [day.outcome for day in history(*reports, days=8, begins=4).day_summaries] == [
        HOLDS,
        FINDING,
        None,
        None,
    ]


@pytest.mark.parametrize(
    "report", [kept(0, {"a": "?"}), kept(0, {"a": "+"}, left_out=["b"]), kept(0, {})]
)
def test_day_with_unknown_partial_or_empty_results_is_not_a_pass(report):
    found = history(report, days=1)
    assert [day.outcome for day in found.day_summaries] == [UNKNOWN]
    assert found.headline == "no findings, latest result incomplete, 1 of 1 day not fully verified"
    assert (
        found.has_unknown_check_outcome,
        found.headline_css_class,
        found.count_checks_with_outcome(HOLDS),
    ) == (
        True,
        "open",
        0,
    )
    assert not any(course.since for course in found.check_histories)


def test_partial_report_does_not_override_a_complete_one_of_the_same_day():
    found = history(kept(0, {"a": "+", "b": "+"}), kept(0, {"a": "+"}, left_out=["b"]), days=1)
    assert (found.headline, found.headline_css_class) == ("no findings", "good")


def test_missing_days_count_as_gaps_only_after_the_first_report():
    found = history(kept(6, {"a": "+"}), kept(8, {"a": "+"}))
    assert (len(found.day_summaries), found.days_without_report) == (4, 2)
    assert (
        found.outcome_timeline_segments(found.check_histories[0])
        == [(HOLDS, 0.25), (None, 0.25)] * 2
    )
    assert "There is no report before 7 Jan 2030" in found.as_html()


def test_checks_of_removed_hosts_do_not_count_as_passing_now():
    found = history(kept(0, {"worker": "+"}, check="connect.rest"), kept(1, {"a": "+"}))
    assert [course.id for course in found.current_check_histories] == ["files.mode"]
    assert "no longer checked" in found.as_html()


@pytest.mark.parametrize(("remainder", "mended"), [("", None), ("port 9093", 2)])
def test_switching_a_check_off_is_neither_a_pass_nor_a_fix(remainder, mended):
    answer = StoredAnswer("a", CheckOutcome.OFF, ("x = True",), remainder)
    off = replace(kept(2, {}), switched_off=(StoredCheck("files.mode", "", (answer,)),))
    assert days(history(kept(1, {"a": "x"}), off).failures) == [(1, mended)]
    (course,) = history(kept(1, {"a": "+"}), off).check_histories
    assert (course.latest_outcome, course.since, course.settings) == (
        CheckOutcome.OFF,
        None,
        ["x = True"],
    )


def partly_off(day, *settings, finding=False):
    answers = [StoredAnswer("a", CheckOutcome.OFF, settings, "" if finding else "the rest")]
    answers += [StoredAnswer("a", FINDING, ("wrong",))] * finding
    return replace(kept(day, {}), claims=(StoredCheck("files.mode", "", tuple(answers)),))


@pytest.mark.parametrize("before", [kept(0, {"a": "x"}), partly_off(0, "y = 1", finding=True)])
def test_finding_that_a_new_setting_exempts_is_shown_as_exempted_not_fixed(before):
    found = history(before, partly_off(1, "y = 1", "x = True"), days=2)
    assert found.headline.startswith("1 failure, 0 fixed, 1 exempted by a setting")
    (failure,) = json.loads(found.as_json())["failures"]
    assert "x = True" in failure["exempted_by"]
    assert "fixed after" not in found.as_html()
    assert (found.unresolved_failures, found.headline_css_class) == ([], "open")


@pytest.mark.parametrize(
    "before",
    [partly_off(0, "x = True", finding=True), kept(0, {"a": "x"}, weaker=["x = True: permits"])],
    ids=["now", "an earlier release"],
)
def test_finding_counts_as_fixed_if_the_exempting_setting_was_already_set_before(before):
    found = history(before, partly_off(1, "x = True"), days=2)
    assert found.headline.startswith("1 failure, all fixed")


def test_the_headline_does_not_cover_days_before_the_first_report_or_invalid_reports():
    found = replace(history(kept(9, {"a": "+"})), unread={"day3": "modified"})
    assert found.headline == "no findings, no report before 2030-01-10, 1 invalid report"


def test_partial_report_of_an_early_release_counts_as_unknown_for_the_omitted_hosts(tmp_path):
    """Such a report of --limit is neither a green day nor a fix on the other hosts."""
    for day, signs in enumerate(({"a": "+", "b": "x"}, {"a": "+"}, {"a": "+", "b": "x"}), 1):
        answers = [
            {"host": it, "outcome": OF[sign], "evidence": ["."]} for it, sign in signs.items()
        ]
        text = json.dumps({
            "cluster": "payments", "time": f"2030-01-0{day}T06:00:00+00:00", "hosts": [*signs],
            "weaker_by_setting": {}, "claims": [{"id": "x", "claim": "x", "answers": answers}],
        })  # fmt: skip
        (folder := tmp_path / str(day)).mkdir()
        (folder / "report.json").write_text(text)
        digest = hashlib.sha256(text.encode()).hexdigest()
        (folder / "SHA256SUMS").write_text(f"{digest}  report.json\n")
    found = history(*load_stored_reports(tmp_path).reports, days=3)
    assert [day.outcome for day in found.day_summaries] == [FINDING, UNKNOWN, FINDING]
    assert days(found.failures) == [(0, None)]


def test_weaker_setting_is_one_period_even_if_its_value_changes():
    text = "kafka_x = {}: permits more"
    accepted = {"kafka_x": {"reason": "for a test", "until": "2030-02-01"}}
    found = history(
        kept(0, {"a": "+"}), kept(1, {"a": "+"}, weaker=[text.format(1)]),
        kept(2, {"b": "+"}, left_out=["a"]),
        kept(3, {"a": "+"}, weaker=[text.format(2)], accepted=accepted), kept(4, {"a": "+"}),
        kept(5, {"a": "+"}, weaker=["kafka_joins: port 9092 is open"]),
    )  # fmt: skip
    joins, choice = found.weaker_setting_periods
    assert (joins.setting, joins.ended) == ("kafka_joins", None)
    assert ((choice.since.date() - FIRST).days, (choice.ended.date() - FIRST).days) == (1, 4)
    assert (choice.text, choice.reason) == (text.format(2), "for a test")


@pytest.mark.parametrize(
    ("seconds", "words"),
    [(30, "a minute"), (600, "10 minutes"), (86400, "24 hours"), (3e5, "3 days")],
)
def test_failure_duration_is_formatted_in_the_largest_sensible_unit(seconds, words):
    assert format_failure_duration(datetime.timedelta(seconds=seconds)) == words


def test_history_is_built_from_reports_of_earlier_releases():
    found = load_stored_reports(RELEASED)
    assert (len(found.reports), found.unread) == (3, {})
    over = ReportHistory(found.reports, {}, datetime.date(2026, 12, 1), datetime.date(2026, 12, 31))
    (failure,) = over.failures
    assert (
        failure.id,
        failure.hosts,
        format_failure_duration(failure.duration(over.latest_report_time)),
    ) == (
        "service.runs",
        ["kafka2"],
        "36 hours",
    )
    assert [choice.setting for choice in over.weaker_setting_periods] == ["volumes_unencrypted"]


@pytest.fixture
def folder(tmp_path, monkeypatch):
    """A Git repository of a cluster with the reports of earlier releases."""
    shutil.copytree(PROJECT / "tests/data/released", tmp_path / "x", ignore=lambda *_: ["evidence"])
    place = tmp_path / "x"
    shutil.copytree(RELEASED, place / "evidence/payments")
    node = SimpleNamespace(evidence=EvidenceSettings())
    declared = SimpleNamespace(name="payments", evidence_dir="evidence", any_host=node)
    monkeypatch.setattr("strongbox.cli.evidence.read_cluster", lambda _: declared)
    monkeypatch.chdir(place)
    return place


def git(*words):
    who = ("-c", "user.name=Anna\x1b[2J", "-c", "user.email=anna@example.com")
    subprocess.run(["git", *who, *words], check=True, capture_output=True)


def test_git_authors_of_a_weaker_setting_are_listed_without_its_value(folder):
    settings = folder / "group_data/all.py"
    with pytest.raises(GitHistoryError, match="git"):
        find_setting_commits(folder / "inventories/onprem.py", ["volumes_unencrypted"])
    git("init", "-q")
    with pytest.raises(GitHistoryError, match="has no commits"):
        find_setting_commits(folder / "inventories/onprem.py", ["volumes_unencrypted"])
    before = settings.read_text()
    weaker = f"{before}\nvolumes_unencrypted = True  # s3cret\n"
    for text, subject in ((before, "Begin"), (weaker, "Try"), (before, "End")):
        settings.write_text(text)
        git("add", "group_data", "inventories")
        git("commit", "-qm", subject)
    found = find_setting_commits(folder / "inventories/onprem.py", ["volumes_unencrypted"])
    commits = found["volumes_unencrypted"]
    assert [(item.did, item.subject) for item in commits] == [
        ("withdrew", "End"),
        ("declared", "Try"),
    ]
    assert commits[0].author == r"Anna\x1b[2J"
    assert "s3cret" not in str(found)


def test_weaker_setting_period_continues_when_the_setting_is_renamed(folder):
    old, new = "kafka_allow_acks_from_one_copy", "kafka_allow_acks_from_one_replica"
    settings = folder / "group_data/all.py"
    before, reports = settings.read_text(), []
    git("init", "-q")
    for day, name in enumerate((old, new)):
        settings.write_text(f"{before}\n{name} = True\n")
        git("add", "group_data")
        git("commit", "-qm", name)
        reports.append(kept(day, {"a": "+"}, weaker=[f"{name} = True: in the words of {day}"]))
    (choice,) = ReportHistory(
        reports, {}, FIRST, reports[1].time.date(), renamed=RENAMED_SETTINGS
    ).weaker_setting_periods
    assert (choice.setting, choice.since, choice.ended) == (new, reports[0].time, None)
    commits = find_setting_commits(folder / "inventories/onprem.py", [new])[new]
    assert [(item.did, item.subject) for item in commits] == [("changed", new), ("declared", old)]


def evidence(*options):
    return CliRunner().invoke(main, ["evidence", "inventories/onprem.py", *options])


def test_command_writes_a_history_page_that_links_to_each_report(folder):
    result = evidence("--to", "2026-12-31")
    assert result.exit_code == 1, result.output  # wire.open is unknown in each of these reports
    assert "service.runs" in result.output
    page = (folder / "evidence/payments/history.html").read_text()
    assert 'href="2026-12-20T180000Z/report.html"' in page
    assert "<script" not in page
    data = json.loads(evidence("--to", "2026-12-31", "--json").stdout)
    assert (data["reports"], len(data["failures"])) == (3, 1)


@pytest.mark.parametrize(("left_out", "code"), [([], 0), (["kafka9"], 1)])
def test_the_exit_code_is_0_only_if_the_latest_report_is_complete(folder, left_out, code):
    newest = max((folder / "evidence/payments").iterdir())
    text = (newest / "report.json").read_text().replace('"could not tell"', '"holds"')
    text = json.dumps(json.loads(text) | {"left_out": left_out})
    (newest / "report.json").write_text(text)
    digest = hashlib.sha256(text.encode()).hexdigest()
    (newest / "SHA256SUMS").write_text(f"{digest}  report.json\n")
    result = evidence("--to", "2026-12-31")
    assert (result.exit_code, "latest result incomplete" in result.output) == (code, bool(code))
    assert digest in (newest.parent / "history.html").read_text()


def test_modified_or_invalid_report_is_excluded_and_reported(folder):
    place = folder / "evidence/payments"
    changed = next(place.glob("2026-12-20*")) / "report.json"
    changed.write_text(changed.read_text().replace('"finding"', '"holds"'))
    (place / "2026-12-23T060000Z").mkdir()
    other = place / "2026-12-24T060000Z"
    other.mkdir()
    (other / "report.json").write_text("{}")
    (other / "SHA256SUMS").write_text(f"{hashlib.sha256(b'{}').hexdigest()}  report.json\n")
    result = evidence("--to", "2026-12-31")
    assert result.exit_code == 1
    assert "2026-12-20T180000Z: report.json was modified" in result.output
    assert "2026-12-23T060000Z: No such file" in result.output
    assert "2026-12-24T060000Z: report.json is not a valid report: cluster" in result.output
    assert "2026-12-20T180000Z" in (place / "history.html").read_text()


@pytest.mark.parametrize(
    ("options", "refusal"),
    [
        (("--to", "2020-01-01"), "has no report from 2019-01-02 to 2020-01-01"),
        (("--from", "2026-12-31", "--to", "2026-12-01"), "swap them"),
        (("-o", "none/x.html", "--to", "2026-12-31"), "none/x.html: No such file"),
    ],
)
def test_empty_period_or_invalid_option_fails_with_a_message(folder, options, refusal):
    result = evidence(*options)
    assert result.exit_code == 1
    assert refusal in result.output


def test_a_day_with_an_accepted_cve_is_not_shown_as_passed():
    def with_switched_off(day, line, sign="+"):
        report = kept(day, {"a": sign})
        answer = StoredAnswer("a", CheckOutcome.OFF, (line,))
        return replace(report, claims=(*report.claims, StoredCheck("x.y", "No CVE", (answer,))))

    cve = "evidence_accepted: kafka 3.9.0 has CVE-2025-27818; accepted until 2031-01-31: ticket 7"
    reports = [
        with_switched_off(0, cve), with_switched_off(1, "hardening_firewall = False"),
        with_switched_off(2, cve, "x"),
    ]  # fmt: skip
    outcomes = [day.outcome for day in history(*reports, days=3).day_summaries]
    assert outcomes == [CheckOutcome.OFF, HOLDS, FINDING]
    found = history(*reports[:2], days=2)
    assert found.headline == "no findings, 1 day with an accepted CVE"
    assert found.headline_css_class == "open"
    assert '<a class="off" href="day0/report.html"' in found.as_html()
    assert json.loads(found.as_json())["days_with_accepted_cve"] == 1
