"""The check service.faults: record size limits of running brokers, and accepted CVEs."""

import datetime
import json

import pytest

from strongbox.compliance.check_types import CheckOutcome
from strongbox.inventory.cluster import _evidence_accepted_problems
from strongbox.inventory.evidence_settings import EvidenceSettings
from strongbox.services.cve_advisories import START, find_open_cves
from strongbox.services.record_size_limit import KAFKA_3_OPTION, PROPERTY
from strongbox.workflows.verify import evaluate
from strongbox.workflows.verify.model import ExpectedBroker
from strongbox.workflows.verify.open_cves import find_unsafe_record_limits, split_off_accepted_cves
from strongbox.workflows.verify.process_checks import check_known_cves
from tests.support.verification.checks import declared, host_state, seen
from tests.support.verification.report import report, shown

SAFE, UNSAFE = "59652323", "59652324"  # with a heap of 1g and Kafka's 9 threads
CVE = "CVE-2025-27818"  # open in Kafka 3.9.0


@pytest.mark.parametrize(
    ("arguments", "config", "topics", "owners"),
    [
        ([], {PROPERTY: SAFE}, {"a": SAFE}, []),
        ([], {PROPERTY: UNSAFE}, {}, ["the broker"]),
        ([], {PROPERTY: SAFE, "num.io.threads": "9"}, {}, ["the broker"]),
        (["-Xmx512m"], {PROPERTY: SAFE}, {}, ["the broker"]),
        ([], {PROPERTY: SAFE}, {"a": SAFE, "b": UNSAFE}, ["topic b"]),
        ([KAFKA_3_OPTION + SAFE, START], {}, {}, []),
        ([KAFKA_3_OPTION + UNSAFE, START], {}, {}, ["the broker"]),
        ([KAFKA_3_OPTION + SAFE], {}, {}, ["the broker"]),
        ([START], {}, {}, ["the broker"]),  # started by an earlier release of strongbox
    ],
)
def test_absent_or_too_large_record_size_limit_leaves_the_cve_open(
    arguments, config, topics, owners
):
    found = find_unsafe_record_limits(["-Xmx1g", *arguments], config, topics)
    assert [cve.problem.partition(" has CVE-2026-114349")[0] for cve in found] == owners


def answers(host, version="3.9.0"):
    state = seen() | {"kafka": {"error": "timed out"}}
    state["versions"]["kafka"] = version
    return evaluate.evaluate_check(
        check_known_cves.check, host.name, lambda: check_known_cves.judge(host, host_state(state))
    )


def test_a_broker_that_does_not_answer_is_unknown_and_keeps_its_findings():
    broker = ExpectedBroker(1, "kafka1.test", 9093, None, "", "", {}, {})
    outcomes = [item.outcome for item in answers(declared(broker=broker))]
    assert outcomes == [CheckOutcome.FINDING, CheckOutcome.UNKNOWN]


def test_a_running_kafka_of_an_unsupported_line_is_unknown():
    (answer,) = answers(declared(), "4.5.0")
    assert answer.outcome is CheckOutcome.UNKNOWN
    assert "the CVEs of Kafka 4.5.0 are unknown" in answer.evidence[0]


def test_an_accepted_cve_is_shown_and_never_passes():
    (answer,) = answers(declared(accepted={CVE: {"reason": "ticket 7", "until": "2999-01-31"}}))
    assert answer.outcome is CheckOutcome.OFF
    other = evaluate.evaluate_check(
        evaluate.ALL[0], "kafka1", lambda: evaluate.CheckResult([], "x")
    )
    result = report(answer, *other)
    assert (result.exit_code, result.count_checks_with_outcome(CheckOutcome.HOLDS)) == (0, 1)
    assert result.headline == "all enabled checks passed, with 1 accepted CVE"
    assert result.headline_colour == "yellow"
    for text in (" ".join(shown(result).split()), result.as_html(""), result.as_json()):
        assert CVE in text
        assert "accepted until 2999-01-31: ticket 7" in text
    requirements = json.loads(result.as_json())["requirements"]
    assert {it["outcome"] for it in requirements if "service.faults" in it["claims"]} == {
        "switched off"
    }


def test_an_expired_acceptance_is_a_finding_again():
    accepted = {CVE: {"reason": "ticket 7", "until": "2020-01-31"}}
    (answer,) = answers(declared(accepted=accepted))
    assert answer.outcome is CheckOutcome.FINDING
    assert answer.evidence[0].endswith(f"; {CVE} was accepted only until 2020-01-31")
    open_cves = find_open_cves("kafka", "3.9.0", [START])
    assert split_off_accepted_cves(open_cves, accepted, datetime.date(2020, 1, 31))[0] == []


def test_accepting_one_cve_accepts_no_other():
    accepted = {"CVE-2026-111108": {"reason": "x", "until": "2999-01-31"}}
    open_cves = find_open_cves("kafka", "3.9.2", [])
    findings, exempt = split_off_accepted_cves(open_cves, accepted, datetime.date(2030, 1, 1))
    assert (len(findings), exempt) == (2, [])


@pytest.mark.parametrize(
    ("name", "until", "problems"),
    [
        (CVE, {"until": "2027-03-31"}, []),
        (CVE, {}, ["set 'until' to the last day"]),
        ("CVE-2025-1", {"until": "2027-03-31"}, ["use one ID as `strongbox run verify` prints it"]),
    ],
)
def test_only_a_known_cve_with_an_end_date_can_be_accepted(name, until, problems):
    settings = EvidenceSettings.load({"evidence_accepted": {name: {"reason": "x", **until}}})
    assert [line.rpartition(": ")[2] for line in _evidence_accepted_problems(settings)] == problems


@pytest.mark.parametrize("flags", [["-"], [], ["-", "+"]])
@pytest.mark.parametrize(
    ("java", "is_affected"),
    {
        "17.0.15": True, "17.0.21": True, "17.0.21.1": False, "17.0.22": False, "21.0.13.1": False,
        "22.0.2": True, "25": True, "25.0.4.1": True, "25.0.5.1": False, "26-ea": True, "28": False,
        "": True,
    }.items(),
)  # fmt: skip
def test_unpatched_java_is_a_cve_finding_unless_the_base64_intrinsic_is_off(
    java, is_affected, flags
):
    state = seen()
    state["process"]["arguments"] = [*(f"-XX:{sign}UseBASE64Intrinsics" for sign in flags), START]
    state["versions"] |= {"java": java} if java else {}
    findings = check_known_cves.judge(declared(), host_state(state)).findings
    is_open = is_affected and flags != ["-"]
    assert ["CVE-2026-114938" in line for line in findings] == [True] * is_open
