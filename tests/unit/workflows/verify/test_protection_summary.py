"""The report's first screen: what was not checked never looks protected."""

import datetime
import html
import re
from dataclasses import replace

import pytest

from strongbox.compliance.check_types import Check, CheckOutcome
from strongbox.compliance.controls import map_checks_to_requirements
from strongbox.compliance.crypto_assets import (
    AES_256_XTS,
    AssetListing,
    KeyAsset,
    KeyKind,
    ProtocolAsset,
)
from strongbox.inventory.cluster import with_takeover_phase
from strongbox.roles.adoption.plan import Phase
from strongbox.roles.migration.plan import MigrationPhase
from strongbox.workflows.verify.evaluate import evaluate_all_checks
from strongbox.workflows.verify.model import CheckAnswer, HostInspection
from strongbox.workflows.verify.report import VerificationReport
from strongbox.workflows.verify.verification_inputs import build_expected_hosts, list_all_checks
from tests.support.verification.outcomes import EBS, declare, hosts
from tests.support.verification.report import NOW

FINDING, UNKNOWN, OFF, HOLDS = CheckOutcome
TITLES = TRANSIT, REST, DUMPS, END, ROTATION = (
    "In transit", "At rest", "Dumps and logs", "End to end", "Key rotation",
)  # fmt: skip
KEY = KeyAsset(
    id="k", name="volume key of main", purpose="", place="", algorithm=AES_256_XTS, protection="",
    kind=KeyKind.VOLUME, created=NOW.date() - datetime.timedelta(days=40),
)  # fmt: skip
PORT = ProtocolAsset(id="p", name="", purpose="", place="", family="tls", version="1.3")


def passing(declared, keys=(KEY,), port=PORT):
    """Return a report in which every check passed that the declaration does not switch off."""
    answers = [
        replace(it, outcome=HOLDS, evidence=("examined",)) if it.outcome is UNKNOWN else it
        for it in evaluate_all_checks(declared, {}, NOW)
    ]
    looked = {}
    for name, host in declared.items():
        ports = (replace(port, place=f"port {it.port}") for it in host.listeners)
        looked[name] = HostInspection(assets=AssetListing((*keys, *ports)))
    return VerificationReport.from_results("payments", declared, looked, answers, NOW)


def change(report, check, outcome, text="why", host="brokers1", remainder=""):
    """Replace one answer; an outcome of None removes it."""
    (old,) = (it for it in report.answers if (it.check.id, it.host) == (check, host))
    new = [CheckAnswer(old.check, host, outcome, (text,), remainder)] if outcome else []
    return replace(report, answers=(*(it for it in report.answers if it is not old), *new))


def screen(report):
    header = re.search(r"<header>(.*?)(<figcaption|</header>)", report.as_html(""), re.S)[1]
    return " ".join(re.sub(r"<[^>]*>", " ", header).split())


def unticked(report):
    text = screen(replace(report, frameworks=(), risks=()))  # their sections are slow to render
    return {title for title in TITLES if f"{title} ✓" not in text}


@pytest.fixture(scope="module")
def luks(tmp_path_factory):
    return passing(hosts(tmp_path_factory.mktemp("luks"), ("controllers", "brokers", "connect")))


def test_encrypted_cluster_has_five_ticks_with_facts_and_is_drawn(luks):
    text = screen(luks)
    assert not unticked(luks)
    for part in (
        "In transit ✓ Encrypted TLS 1.3 on 21 ports of 9 hosts",
        "LUKS2 AES-256-XTS for the data volumes on 9 of 9 hosts",
        "Oldest key seen: 40 days (volume key of main)",
        "CLIENT · TLS 1.3 ✓ Encrypted 3 brokers",
        "metadata, quorum · TLS 1.3 ✓ Encrypted 3 KRaft controllers",
        "records · TLS 1.3 ✓ Encrypted 3 Connect workers",
    ):
        assert part in text


@pytest.mark.parametrize("outcome", [FINDING, UNKNOWN, OFF, None])
@pytest.mark.parametrize(
    ("check", "lines"),
    [
        ("wire.cipher", {TRANSIT}), ("host.ports", {TRANSIT}), ("volumes.keys", {REST}),
        ("logs.redacted", {DUMPS}), ("host.swap", {REST, DUMPS}), ("messages.encrypted", {END}),
        ("keys.age", {ROTATION}), ("host.clock", set()), ("service.options", {DUMPS}),
        ("service.environment", {DUMPS}), ("service.unit", {TRANSIT, REST, DUMPS}),
        ("service.current", {TRANSIT, REST, DUMPS}), ("service.stores", {TRANSIT, ROTATION}),
    ],
)  # fmt: skip
def test_check_that_did_not_pass_on_one_host_unticks_its_lines_only(luks, check, lines, outcome):
    assert unticked(change(luks, check, outcome)) == lines


@pytest.mark.parametrize("outcome", [FINDING, UNKNOWN, None])
def test_server_outside_the_inventory_unticks_lines_links_and_requirements(luks, outcome):
    report = change(luks, "cluster.members", outcome, host="controllers1")
    assert unticked(report) == {*TITLES}
    text = screen(report)
    assert "✓ Encrypted" not in text and "volumes on 9 of 9 declared hosts" in text
    assert re.search("At rest . Unknown .* cluster.members (failed|unknown) on controllers1", text)
    if outcome:
        assert HOLDS in _list_requirement_outcomes(luks)
        assert HOLDS not in _list_requirement_outcomes(report)


def _list_requirement_outcomes(report):
    checks = [*{it.check for it in report.answers}]
    by_framework = map_checks_to_requirements(report.frameworks, checks)
    return report.worst_outcome_per_requirement(it for of in by_framework.values() for it in of)


def test_takeover_without_plaintext_is_still_partly_checked(luks):
    report = change(luks, "cluster.members", OFF, "kafka_joins")
    assert unticked(report) == {TRANSIT, REST, DUMPS}
    assert re.search("At rest . Partly checked .*Hosts of the old", screen(report))


@pytest.mark.parametrize("check", ["service.unit", "service.current", "service.writes"])
def test_fact_about_volumes_counts_no_host_whose_process_may_write_elsewhere(luks, check):
    assert "data volumes on 8 of 9 hosts" in screen(change(luks, check, FINDING))


def test_new_check_counts_through_the_requirement_that_it_cites(luks):
    new = CheckAnswer(Check("new.check", "x", ("SC-8",)), "brokers2", FINDING, ("bad",))
    text = screen(replace(luks, answers=(*luks.answers, new)))
    assert "In transit ✗ Failed new.check failed on brokers2" in text


def test_every_failed_leak_test_unticks_a_line(luks):
    checks = {it.id: it for it in list_all_checks()}
    for name, line in (("network", TRANSIT), ("disks", REST), ("dumps", DUMPS), ("files", DUMPS)):
        leak = CheckAnswer(checks[f"proof.{name}"], "brokers1", FINDING, ("a canary",))
        assert unticked(replace(luks, answers=(*luks.answers, leak))) == {line}


@pytest.mark.parametrize("gap", [{"left_out": ["brokers4"]}, {"answers": ()}, {"declared": {}}])
def test_incomplete_report_ticks_nothing(luks, gap):
    assert "✓" not in screen(replace(luks, **gap))


def test_failed_port_marks_only_its_own_link(luks):
    port = luks.declared["brokers1"].broker.port
    text = screen(change(luks, "wire.plaintext", FINDING, f"port {port} answers in plaintext"))
    assert "replication · TLS 1.3 ✗ Failed" in text
    assert "CLIENT · TLS 1.3 ✓" in text
    assert text.index("answers in plaintext") < text.index(TRANSIT)
    assert "CLIENT · TLS 1.3 ? Unknown" in screen(change(luks, "wire.plaintext", UNKNOWN))


def test_declared_protocol_and_undated_key_are_not_stated_as_facts(luks):
    found = passing(luks.declared, [replace(KEY, created=None)], replace(PORT, is_observed=False))
    text = screen(found)
    assert "TLS 1.3" not in text and "CLIENT ? Unknown" in text
    assert "Oldest" not in text and "9 keys of unknown age" in text


def test_plaintext_port_of_a_takeover_is_named_and_drawn(luks):
    setting = "kafka_joins (a port without TLS)"
    text = screen(change(luks, "wire.plaintext", OFF, setting, remainder="the rest"))
    port = "A port without TLS is open for the old cluster"
    assert re.search(rf"In transit . Not all encrypted {port} \(on brokers1\)", text)
    assert re.search(f"Takeover: {port} . Not encrypted", text)


def test_takeover_unticks_the_lines_that_depend_on_the_old_hosts(luks):
    joined = replace(luks.declared["brokers1"], weaker=["kafka_joins: port 9092 is open"])
    report = replace(luks, declared={**luks.declared, "brokers1": joined})
    assert unticked(report) == {TRANSIT, REST, DUMPS}
    assert re.search("At rest . Partly checked Hosts of the old", screen(report))
    assert "At rest ✗ Failed" in screen(change(report, "volumes.keys", FINDING))


@pytest.mark.parametrize("phase", [MigrationPhase.KRAFT, MigrationPhase.FINAL])
def test_takeover_is_not_encrypted_while_controllers_write_to_the_old_zookeeper(tmp_path, phase):
    joins = {"brokers": {1: "old1:9092"}, "listeners": {"PLAINTEXT": 9092}}
    joins |= {"zookeeper": "old1:2181/old", "protocol": "2.8"}
    cluster = declare(tmp_path, ("controllers", "brokers"), kafka_joins=joins)
    cluster = replace(with_takeover_phase(cluster, Phase.CLOSED), migration=phase)
    report, is_open = passing(build_expected_hosts(cluster)), phase is MigrationPhase.KRAFT
    assert unticked(report) == ({TRANSIT, REST, DUMPS} if is_open else set())
    assert bool(re.search("In transit . Not all encrypted", screen(report))) is is_open


def test_fact_about_dumps_claims_only_what_passed(luks):
    assert "swap is off or encrypted, and logs are redacted on 9 of 9" in screen(luks)
    assert "swap is" not in screen(change(luks, "host.swap", OFF))
    assert "redacted on 8 of 9" in screen(change(luks, "service.options", FINDING))


def test_accepted_unencrypted_disks_are_not_encrypted_whatever_else_is_unknown(tmp_path):
    accepted = {"volumes_unencrypted": {"reason": "the disks are late", "until": "2099-01-01"}}
    declared = hosts(
        tmp_path, volumes_unencrypted=True, volumes_layout={}, evidence_accepted=accepted,
        messages_topics={}, messages_age_recipients={}, evidence_cryptoperiod_days={},
    )  # fmt: skip
    text = screen(change(passing(declared, ()), "files.links", UNKNOWN))
    assert re.findall(r"(At rest|End to end|Data disks) . Not encrypted", text) == [
        REST, END, "Data disks", "Data disks",
    ]  # fmt: skip
    assert re.search("Key rotation . Not checked", text)
    assert "metadata · TLS 1.3 ✓ Encrypted 3 ZooKeeper servers" in text


def test_ebs_volume_counts_only_if_aws_confirms_it(tmp_path):
    found = passing(hosts(tmp_path, volumes_layout={"main": EBS}), ())
    assert "At rest ✓ Encrypted EBS encryption for the data volumes on 6 of 6" in screen(found)
    text = screen(change(found, "volumes.ebs", UNKNOWN))
    assert "At rest ? Unknown" in text and "data volumes on 5 of 6" in text


def test_many_findings_leave_room_for_the_five_lines(luks):
    for host in luks.hosts:
        luks = change(luks, "files.mode", FINDING, f"wrong mode on {host}", host)
    assert screen(luks).count("wrong mode") == 3
    assert "and 6 more, under Findings" in screen(luks)


@pytest.mark.parametrize(
    ("settings", "meaning"),
    [
        ({"hardening_kernel_unprotected": True}, "Memory that holds keys may be written to disk"),
        ({"hardening_kdump_allowed": True}, "A kernel crash may write all memory"),
        ({"volumes_extra_keyslots": ["main/5"]}, "a key that strongbox does not manage"),
        ({"volumes_unencrypted": True, "volumes_layout": {}}, "The disks are not encrypted"),
        ({"volumes_layout": {"main": EBS}}, "Encrypted"),
        ({"zookeeper_quorum_reverse_dns": True}, "trust reverse DNS"),
        ({"evidence_cryptoperiod_days": {}}, "No maximum age is set for keys"),
        ({"messages_topics": {}, "messages_age_recipients": {}}, "No topic has message encryption"),
    ],
)
def test_first_screen_says_what_a_setting_means_without_naming_it(tmp_path, settings, meaning):
    report = passing(hosts(tmp_path, **settings))
    text = screen(report)
    assert meaning in text
    assert not re.findall(r"\b[a-z]+_[a-z_]+", text) and "as listed below" not in text


@pytest.mark.parametrize(
    ("check", "line", "meaning"),
    [
        ("volumes.keys", "volumes_unlock_sealed_by = 'host'", "A copy of all of a host's disks"),
        ("keys.age", "evidence_cryptoperiod_days has no 'volume'", "Some kinds of keys have no"),
        ("messages.encrypted", "messages_topics: a: clear_until = '2031-01-01'", "Readers of some"),
        ("host.recordings", "hardening_sudo_recordings_reviewed is set: x", "Some session record"),
        ("wire.cipher", "future_setting = 1", "A setting switches off a check"),
        ("wire.cipher", "the cluster has one host", "The cluster has one host"),
    ],
)
def test_partly_checked_line_gives_the_consequence(luks, check, line, meaning):
    report = change(luks, check, OFF, line, remainder="the rest")
    text = html.unescape(screen(report))
    assert meaning in text and "_" not in text and check not in text
    assert line in html.unescape(report.as_html(""))
