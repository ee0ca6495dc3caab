"""The check that samples recent records from a broker and verifies their encryption."""

from types import SimpleNamespace

import pytest
from pyrage import x25519

from strongbox.compliance.check_types import CheckOutcome, InspectionError
from strongbox.engine.call_format import HostCallError
from strongbox.roles.messages import evidence
from strongbox.roles.messages.checks import check_messages
from strongbox.roles.messages.evidence import (
    evaluate_message_encryption,
    find_wrongly_encrypted_records,
)
from strongbox.roles.messages.host.record_sampler import NULL, RecordSample
from strongbox.workflows.verify.evaluate import evaluate_check
from tests.support.roles.messages.bundles import ORDERS, site
from tests.support.roles.messages.evidence import newest

__all__ = ["site"]

OTHER = [
    "topic orders has a message with an undeclared writer or key: find its producer, or declare "
    "both in messages_topics"
]
CLEAR = (
    "has an unencrypted message: make its producers encrypt, or set clear_until in messages_topics "
    "during a migration"
)


@pytest.fixture
def writer(site):
    site.declare(**{"orders": ORDERS, "shop-*": ORDERS})
    site.client("payments")
    return site.writer("payments")


def test_records_encrypted_by_a_declared_writer_pass(site, writer):
    messages = [(topic, writer.encrypt(b"", topic) or b"") for topic in ("orders", "shop-1")]
    settings = site.cluster("cluster.py").message_encryption_settings
    assert (
        find_wrongly_encrypted_records(
            settings, [*messages, ("orders", NULL.encode()), ("other", b"clear")]
        )
        == []
    )
    assert find_wrongly_encrypted_records(settings, [("shop-1", messages[0][1])]) == [
        OTHER[0].replace("orders", "shop-1")
    ]


def test_mirror_topic_is_checked_as_its_source_even_if_a_pattern_matches(site, writer):
    value = writer.encrypt(b"", "orders") or b""
    shop = ORDERS | {"clear_until": "9999-12-31"}
    site.declare(**{"orders": ORDERS | {"mirrors": ["shop-orders"]}, "shop-*": shop})
    settings = site.cluster("cluster.py").message_encryption_settings
    assert find_wrongly_encrypted_records(settings, [("shop-orders", value)]) == []
    assert find_wrongly_encrypted_records(settings, [("shop-orders", b"{}")]) == [
        f"topic shop-orders {CLEAR}"
    ]


@pytest.mark.parametrize(
    "change",
    [{"writers": "billing"}, {"keys": "age:new"}, {"domain": "staging"}],
)
def test_record_with_another_writer_key_or_domain_is_found(site, writer, change):
    value = writer.encrypt(b"12 EUR", "orders") or b""
    recipients = {"new": site.settings["custody_recipients"]}
    domain = {"messages_domain": change.pop("domain")} if "domain" in change else {}
    site.settings["messages_age_recipients"] |= recipients
    site.write(messages_topics={"orders": ORDERS | change}, **domain)
    assert (
        find_wrongly_encrypted_records(
            site.cluster("cluster.py").message_encryption_settings, [("orders", value)]
        )
        == OTHER
    )


def test_damaged_envelopes_and_plaintext_records_are_found(site, writer):
    value = writer.encrypt(b"12 EUR", "orders") or b""
    settings = site.cluster("cluster.py").message_encryption_settings
    for at in (3, 6, 23):
        damaged = value[:at] + b"\xff" + value[at + 1 :]
        assert find_wrongly_encrypted_records(settings, [("orders", damaged)]) == OTHER
    clear = [("orders", b"{}"), ("orders", b"[]")]
    assert find_wrongly_encrypted_records(settings, clear) == [f"topic orders {CLEAR}"]
    site.declare(orders=ORDERS | {"clear_until": "9999-12-31"})
    assert (
        find_wrongly_encrypted_records(
            site.cluster("cluster.py").message_encryption_settings, clear
        )
        == []
    )


def result(site, messages, others=()):
    settings = site.cluster("cluster.py").message_encryption_settings
    (answer,) = evaluate_check(
        check_messages.check,
        "kafka1",
        lambda: evaluate_message_encryption(settings, messages, others),
    )
    return answer.outcome, answer.evidence[0]


def test_passing_check_lists_the_sampled_topics_and_the_unencrypted_ones(site, writer):
    sample = [("orders", writer.encrypt(b"", "orders"))]
    assert result(site, sample, ["orders", "cards"]) == (
        CheckOutcome.HOLDS,
        "1 encrypted record from orders, one per sampled partition; declared topics without "
        "message encryption: cards",
    )


@pytest.mark.parametrize("messages", [[], [("orders", NULL.encode())]])
def test_check_is_unknown_with_no_samples_or_only_tombstones(site, writer, messages):
    outcome, why = result(site, messages)
    assert outcome is CheckOutcome.UNKNOWN
    assert "no record with a value could be sampled from orders" in why


def test_check_is_switched_off_if_messages_topics_matches_no_topic_with_records(site):
    site.declare(**{"shop-*": ORDERS})
    off = "messages_topics matches no topic with records (shop-*)"
    assert result(site, []) == (CheckOutcome.OFF, off)


def test_plaintext_allowed_by_clear_until_switches_the_check_off_instead_of_passing(site):
    site.declare(orders=ORDERS | {"clear_until": "9999-12-31"})
    off = "messages_topics: orders: clear_until = '9999-12-31'"
    assert result(site, [("orders", b"{}")]) == (CheckOutcome.OFF, off)


def test_a_writer_that_still_encrypts_for_a_removed_reader_is_found(site, writer):
    value = writer.encrypt(b"12 EUR", "orders")
    other = str(x25519.Identity.generate().to_public())
    recipients = dict.fromkeys(site.settings["messages_age_recipients"], (other,))
    site.write(messages_topics={"orders": ORDERS}, messages_age_recipients=recipients)
    outcome, why = result(site, [("orders", value)])
    assert outcome is CheckOutcome.FINDING
    assert "from payments for other recipients" in why
    assert "restart payments with `strongbox messages settings -i INVENTORY payments >" in why


CLI = """#!/bin/sh
case "$*" in
  "get-offsets --time earliest") printf '%s\\n' a:0:0 a.b:0:5 a.b:1:5 a.c:0:8 shop-1:0:0 ;;
  get-offsets) printf '%s\\n' a:0:9 a.b:0:9 a.b:1:5 a.c:0:9 shop-1:0:10 ;;
  *--partition*) [ ! -e broken ] && printf '\\370%s\\n\\n' "$3 $5 $7" ;;
esac
"""


def test_sample_from_an_undeclared_topic_raises_an_error(monkeypatch):
    samples = [RecordSample("other", b"\xf8SB")]
    monkeypatch.setattr(evidence, "get_cached_or_query", lambda *_: samples)
    with pytest.raises(InspectionError, match="kafka1 sent records of a topic that is not in"):
        evidence.sample_recent_records("kafka1", SimpleNamespace(topics=["orders"]), "/x")


def test_newest_record_is_sampled_from_each_non_empty_partition(tmp_path):
    assert sorted(newest(tmp_path, CLI, "a[.]b|a[.]c|shop-.*") or ()) == [
        ("a.b", b"\xf8a.b 0 7\n\n"),
        ("a.c", b"\xf8a.c 0 8\n\n"),
        ("shop-1", b"\xf8shop-1 0 8\n\n"),
    ]
    assert len(newest(tmp_path, CLI, "a.*", 2) or ()) == 2
    assert newest(tmp_path, CLI, "none") == []
    (tmp_path / "broken").touch()
    with pytest.raises(HostCallError, match="no record could be read from a-0"):
        newest(tmp_path, CLI, "a")
    with pytest.raises(HostCallError, match="get-offsets failed: refused"):
        newest(tmp_path, "#!/bin/sh\necho refused >&2; exit 1\n", "a")
    no_topic = "Error occurred: Could not match any topic-partitions with the specified filters"
    assert newest(tmp_path, f"#!/bin/sh\necho '{no_topic}' >&2; exit 1\n", "a") == []
