"""A report lists the known gaps that apply to its cluster."""

import json
import re
from dataclasses import replace

import pytest

from strongbox.compliance.stored_reports import load_stored_reports
from strongbox.workflows.verify.evaluate import evaluate_all_checks
from strongbox.workflows.verify.model import HostInspection
from strongbox.workflows.verify.report import VerificationReport, store_report
from tests.support.verification.outcomes import hosts
from tests.support.verification.report import NOW, shown


def verify(folder, **settings):
    declared = hosts(folder, volumes_unlock_on_ssh_key=True, **settings)
    looked = dict.fromkeys(declared, HostInspection())
    answers = evaluate_all_checks(declared, {}, NOW)
    return VerificationReport.from_results("payments", declared, looked, answers, NOW)


@pytest.fixture(scope="module")
def report(tmp_path_factory):
    return verify(tmp_path_factory.mktemp("risks"), evidence_signing_key="~/.ssh/id_ed25519")


def test_each_format_lists_the_risks_that_apply_and_no_others(report):
    for text in (report.as_html(""), report.as_json(), shown(report, every=True)):
        assert text.index("stolen-root-disk") < text.index("former-ca-passphrase")
        assert "unsigned-reports" not in text and "plugins-not-sandboxed" not in text


def test_general_limit_is_only_in_the_json_unless_it_is_accepted(report):
    name = "redaction-misses-secrets"
    assert name in report.as_json()
    for text in (report.as_html(""), shown(report, every=True)):
        assert name not in text and "strongbox help known-gaps" in text
    assert name in replace(report, accepted={name: {"reason": "reviewed"}}).as_html("")


#: A general limit and a feature's, a high and a low question, and two risks to act on.
FEW = (
    "redaction-misses-secrets", "former-ca-passphrase", "keys-in-sudo-recordings",
    "weak-ssh-algorithms", "unsigned-reports", "stolen-root-disk",
)  # fmt: skip


@pytest.fixture(scope="module")
def few(tmp_path_factory):
    report = verify(tmp_path_factory.mktemp("few"))
    return replace(report, risks=[it for it in report.risks if it.gap.id in FEW])


def test_high_risks_and_no_others_are_on_the_first_screen(few):
    header, _, rest = few.as_html("").partition("</header>")
    assert header.startswith("<!doctype html>")
    assert re.findall(r'>(High risk[^<]*)</b> <a href="#([\w-]+)">\w', header) == [
        ("High risk:", "stolen-root-disk"),
        ("High risk, not ruled out:", "keys-in-sudo-recordings"),
    ]
    assert '<b class="bad">2</b>risks to act on' in rest


@pytest.mark.parametrize("name", ["keys-in-sudo-recordings", "skipped-upgrade-steps"])
@pytest.mark.parametrize(("reason", "is_answered"), [("built in 2027", True), ("WHY", False)])
def test_question_that_readiness_accepts_leaves_the_first_screen(few, name, reason, is_answered):
    accepted = {key: {"reason": reason} for key in (name, "stolen-root-disk")}
    header, _, rest = replace(few, accepted=accepted).as_html("").partition("</header>")
    assert ("keys-in-sudo-recordings" in header) is not is_answered
    assert ("High risk, accepted:" in header) is is_answered and "stolen-root-disk" in header
    assert rest.count(f": {reason}</div>") == 2


def test_questions_and_limits_are_collapsed_after_the_risks_to_act_on(few):
    parts = few.as_html("").split('<details class="more-risks">')
    assert [re.findall(r'<li id="([\w-]+)"', it) for it in parts] == [
        ["stolen-root-disk", "unsigned-reports"],
        ["keys-in-sudo-recordings", "weak-ssh-algorithms"],
        ["former-ca-passphrase"],
    ]
    assert "<code>strongbox run site</code>" in parts[0]
    groups = [it["group"] for it in json.loads(few.as_json())["risks"]]
    assert groups == ["action", "question", "action", "limit", "limit", "question"]


def test_short_output_only_counts_each_group(few):
    totals = "known risks: 2 to act on (1 high, 1 medium), 2 questions (1 high), 1 limit;"
    assert totals in shown(few) and "stolen-root-disk" not in shown(few)


def test_command_in_a_weaker_setting_is_code_and_stays_escaped(report):
    weaker = {"evidence_allow_crashes = True: lets `strongbox <prove>` crash": ["brokers1"]}
    page = replace(report, weaker=weaker).as_html("")
    assert "lets <code>strongbox &lt;prove&gt;</code> crash" in page


def test_suspected_impostor_is_a_finding_in_the_headline(report):
    refused = HostInspection(problem="refused", outage="look at it", has_failed_proof=True)
    looked = dict.fromkeys(report.declared, HostInspection()) | {"brokers2": refused}
    answers = evaluate_all_checks(report.declared, looked, NOW)
    made = VerificationReport.from_results("payments", report.declared, looked, answers, NOW)
    assert made.headline.startswith("brokers2 did not prove its identity, 1 finding")
    assert made.headline_colour == "red"


def test_risk_with_an_unknown_condition_is_listed_as_assumed(report):
    risks = {it["id"]: it for it in json.loads(report.as_json())["risks"]}
    assert risks["stolen-root-disk"]["certain"] is True
    assumed = risks["keys-in-sudo-recordings"]
    assert (assumed["severity"], assumed["kind"], assumed["certain"]) == ("high", "closable", False)
    assert f"Applies if:</b> {assumed['condition']}" in report.as_html("")


@pytest.mark.parametrize(
    ("until", "text"),
    [
        ("", "Accepted: &lt;no TPMs&gt;"),
        ("2030-05-01", "Accepted until 2030-05-01: &lt;no TPMs&gt;"),
        ("2030-04-30", "Acceptance expired on 2030-04-30: &lt;no TPMs&gt;"),
    ],
)
@pytest.mark.parametrize("name", ["stolen-root-disk", "volumes_unlock_on_ssh_key"])
def test_accepted_risk_stays_listed_with_its_reason(report, name, until, text):
    accepted = {name: {"reason": "<no TPMs>", "until": until}}
    assert text in replace(report, accepted=accepted).as_html("")


def test_risks_change_no_verdict_and_the_stored_report_is_valid(report, tmp_path):
    without = replace(report, risks=())
    assert (report.headline, report.exit_code) == (without.headline, without.exit_code)
    archive = load_stored_reports(store_report(report, str(tmp_path)).parent)
    assert (len(archive.reports), archive.unread) == (1, {})
