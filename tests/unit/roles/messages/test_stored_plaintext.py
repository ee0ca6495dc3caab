"""Which records a verification reads, and when it may pass without reading all."""

import json
from dataclasses import replace

import pytest

from strongbox.compliance.check_types import CheckOutcome, bind_checks
from strongbox.compliance.crypto_assets import AssetListing
from strongbox.compliance.stored_reports import CarriedState
from strongbox.roles.messages import checks
from strongbox.roles.messages.host.plaintext_search import (
    OffsetRange,
    SearchResult,
    TopicSurvey,
    is_encrypted,
)
from strongbox.roles.messages.host.refusal_probe import BrokerRefusals
from strongbox.roles.messages.refusal_evidence import evaluate_refusals
from strongbox.roles.messages.settings import MessagesSettings
from strongbox.roles.messages.stored_plaintext import evaluate_stored_records
from strongbox.workflows.verify.evaluate import evaluate_check
from strongbox.workflows.verify.model import CheckAnswer
from tests.support.roles.messages.settings import ORDERS, load
from tests.support.verification.crypto_assets import report

HOLDS, FINDING, UNKNOWN = CheckOutcome.HOLDS, CheckOutcome.FINDING, CheckOutcome.UNKNOWN
REFUSES, ACCEPTS = BrokerRefusals({}, ""), BrokerRefusals({"orders": 3}, "")
SILENT = BrokerRefusals({}, "timed out")


class Verifications:
    """Verifies two partitions of orders, with time for 100 records in each range."""

    def __init__(self):
        self.baseline, self.plaintext, self.read = (), set(), 0

    def _search(self, wanted):
        end = min(wanted.end, wanted.start + 100)
        found = [it for it in range(wanted.start, end) if (wanted.partition, it) in self.plaintext]
        self.read += min(found, default=end) - wanted.start
        return SearchResult(min(found, default=end), bool(found), "")

    def __call__(self, end, broker=REFUSES, start=0, topic_id="a", problem="", **declared):
        partitions = [OffsetRange("orders", topic_id, number, start, end) for number in (0, 1)]
        survey = TopicSurvey([REFUSES, broker], [] if problem else partitions, problem)
        self.read = 0
        result = evaluate_stored_records(
            load({"orders": ORDERS | declared}),
            survey,
            self.baseline,
            lambda rounds: [[*map(self._search, ranges)] for ranges, _ in rounds],
        )
        answer, *_ = evaluate_check(checks.check_stored_records.check, "kafka1", lambda: result)
        self.baseline, self.evidence = answer.baseline, answer.evidence[0]
        return answer.outcome


@pytest.fixture
def verify():
    return Verifications()


def test_history_is_read_once_over_several_verifications_however_busy_the_topic_is(verify):
    assert [verify(end) for end in (250, 10**6, 10**9)] == [UNKNOWN, UNKNOWN, HOLDS]
    assert "new records not read" in verify.evidence
    assert "unknown whether a clear_until was set and removed" in verify.evidence
    assert (verify(10**9), verify.read) == (HOLDS, 0)
    assert (verify(10**9 + 5), verify.read) == (HOLDS, 10)


def test_plaintext_is_reported_until_it_has_expired(verify):
    verify.plaintext = {(1, 40)}
    assert [verify(90), verify(90), verify.read] == [FINDING, FINDING, 0]
    assert "in partition 1 from offset 40" in verify.evidence
    assert verify(90, start=41) is HOLDS


@pytest.mark.parametrize(
    "gap",
    [
        {"broker": ACCEPTS},
        {"broker": ACCEPTS, "problem": "no leader"},
        {"clear_until": "9999-12-31"},
        {"clear_until": "9999-12-31", "problem": "no leader"},
        {"clear_until": "2020-01-01"},
        {"topic_id": "b"},
    ],
    ids=str,
)
def test_records_from_a_gap_in_the_refusal_must_all_be_read(verify, gap):
    assert verify(10) is HOLDS
    verify(10, **gap)
    assert verify(1000) is UNKNOWN


@pytest.mark.parametrize("is_newer", [False, True])
@pytest.mark.parametrize("gap", [{"broker": ACCEPTS}, {"clear_until": "9999-12-31"}], ids=str)
def test_gap_counts_if_one_of_two_merged_reports_saw_it(verify, gap, is_newer):
    verify(10)
    without_gap = verify.baseline
    verify(10, **gap)
    lines = [*without_gap, *verify.baseline]
    verify.baseline = lines if is_newer else lines[::-1]
    assert verify(1000) is UNKNOWN


def test_gap_counts_if_another_broker_saw_it(verify):
    verify(10)
    stale = CarriedState({"messages.stored": {"kafka1": tuple(verify.baseline)}})
    verify(10, ACCEPTS)
    check, lines = checks.check_stored_records.check, verify.baseline
    answers = [CheckAnswer(check, "kafka2", HOLDS, ("none",), baseline=lines)]
    verified = replace(report(AssetListing()), inherited=stale, answers=answers)
    carried = json.loads(verified.as_json())["carried"]["baselines"]
    assert carried["messages.stored"] == {"kafka2": [*lines]}


def test_topic_that_was_undeclared_in_an_incomplete_verification_must_all_be_read(verify):
    verify(10)
    survey = TopicSurvey([REFUSES], [], "no leader")
    result = evaluate_stored_records(load({"bills": ORDERS}), survey, verify.baseline, None)
    verify.baseline = result.baseline
    assert verify(1000) is UNKNOWN


def test_expired_clear_until_does_not_vouch_for_its_period(verify):
    assert [verify(10), verify(1000, clear_until="2020-01-01")] == [HOLDS, UNKNOWN]


def test_plaintext_despite_the_refusal_has_every_partition_read(verify):
    verify(10)
    verify.plaintext = {(0, 20)}
    survey = TopicSurvey([REFUSES], [OffsetRange("orders", "a", it, 0, 999) for it in (0, 1)], "")
    result = evaluate_stored_records(
        load(), survey, verify.baseline, lambda rounds: [[], [*map(verify._search, rounds[1][0])]]
    )
    assert result.findings and "889 unread records" in result.unknown[0]


def test_silent_broker_vouches_for_nothing_but_loses_no_progress(verify):
    assert [verify(10), verify(1000, SILENT), verify(2000)] == [HOLDS, UNKNOWN, HOLDS]


def test_truncated_partition_and_damaged_baseline_are_read_again(verify):
    verify(90)
    assert (verify(50), verify.read) == (HOLDS, 100)
    verify.baseline = ["orders a - 0:x", ""]
    assert (verify(50), verify.read) == (HOLDS, 100)


def test_baseline_is_forgotten_while_no_topic_is_declared():
    declared = checks.CheckInput(
        "kafka1", MessagesSettings(), "", (), None, lambda _: ["old"], None
    )
    (check,) = bind_checks([checks.check_stored_records], declared)
    assert check.evaluate().baseline == ()


def test_only_encrypted_messages_count_also_in_a_frame_of_kafka_streams():
    message = b"\xf8SB\x01" + bytes(20)
    assert is_encrypted("orders", message, is_named=True)
    assert not is_encrypted("orders", b"", is_named=False)
    for old, expected in ((message, True), (b"plaintext", False)):
        change = bytes([2 * len(message)]) + message + old
        assert is_encrypted("a-repartition", change, is_named=False) is expected
        assert not is_encrypted("a-repartition", change, is_named=True)


@pytest.mark.parametrize(
    ("answer", "outcome"),
    [(REFUSES, HOLDS), (ACCEPTS, FINDING), (SILENT, UNKNOWN),
     (BrokerRefusals({"orders": 29}, ""), UNKNOWN)],
)  # fmt: skip
def test_refusal_needs_every_broker(answer, outcome):
    result = evaluate_refusals(load(), ["a:1", "b:1"], [REFUSES, answer])
    (found,) = evaluate_check(checks.check_refusal.check, "kafka1", lambda: result)
    assert found.outcome is outcome


@pytest.mark.parametrize(("topic", "is_finding"), [("shop-cards", True), ("shop-old", False)])
def test_each_topic_of_a_pattern_must_be_refused_unless_it_allows_plaintext(topic, is_finding):
    settings = load({"shop-*": ORDERS, "shop-old": ORDERS | {"clear_until": "9999-12-31"}})
    result = evaluate_refusals(settings, ["a:1"], [BrokerRefusals({topic: 3}, "")])
    assert bool(result.findings) is is_finding
