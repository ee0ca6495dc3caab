"""The checks that the encrypted topics hold only ciphertext, and new records only for readers."""

from __future__ import annotations

from collections.abc import Callable, Collection, Sequence
from dataclasses import dataclass, replace

from strongbox.compliance.check_types import (
    CheckResult,
    define_check,
)
from strongbox.engine.current_host import require_fact
from strongbox.engine.fact_cache import get_cached_or_query
from strongbox.engine.operations import once_per_run
from strongbox.protocol.any_server_query import ServerConnection
from strongbox.roles.messages.evidence import (
    evaluate_message_encryption,
    make_topic_pattern,
    sample_recent_records,
)
from strongbox.roles.messages.facts import make_key_probe, make_search_probe, make_survey_probe
from strongbox.roles.messages.host.key_survey import PartitionKeys
from strongbox.roles.messages.host.plaintext_search import OffsetRange, SearchResult, TopicSurvey
from strongbox.roles.messages.outdated_writers import find_outdated_writers
from strongbox.roles.messages.recipients_without_reader import KnownReaders, evaluate_recipients
from strongbox.roles.messages.refusal_evidence import evaluate_refusals, list_probe_topics
from strongbox.roles.messages.settings import MessagesSettings
from strongbox.roles.messages.stored_keys import SURVEY_LIMIT_S, StoredKeys, survey_stored_keys
from strongbox.roles.messages.stored_plaintext import evaluate_stored_records

_STORED_ID = "messages.stored"
_RECIPIENTS_ID = "messages.recipients"


@dataclass(frozen=True)
class CheckInput:
    """:param name: the broker that samples records. One broker can read all topics.
    :param tmp: a folder on that broker's encrypted volume.
    :param declared_topics: the topics that the cluster declares.
    :param connection: how that broker reaches all brokers.
    :param find_baseline: returns a check's baseline from earlier reports.
    :param load_readers: returns what the cluster folder knows about the readers.
    """

    name: str
    settings: MessagesSettings
    tmp: str
    declared_topics: Collection[str]
    connection: ServerConnection
    find_baseline: Callable[[str], Sequence[str]]
    load_readers: Callable[[], KnownReaders]


def _explain_if_off(it: CheckInput) -> str:
    return "" if it.settings.topics else "messages_topics is not set"


@define_check(
    "messages.encrypted",
    "Sampled recent messages in declared topics are encrypted, and name a declared writer and key",
    "PCI 3.5.1.2", "164.312(a)(2)(iv)", "SC-8(1)", "SC-28(1)",
    disabled_by=_explain_if_off,
    serves_when_disabled=("PCI 3.5.1.2",),  # TLS and encrypted volumes meet the others
)  # fmt: skip
def check_messages(it: CheckInput) -> CheckResult:
    records = sample_recent_records(it.name, it.settings, it.tmp, it.connection)
    return evaluate_message_encryption(it.settings, records, it.declared_topics)


@define_check(
    "messages.refused",
    "Every broker refuses a plaintext record for each encrypted topic",
    "PCI 3.5.1.2", "164.312(a)(2)(iv)", "SC-8(1)", "SC-28(1)",
    disabled_by=_explain_if_off, serves_when_disabled=("PCI 3.5.1.2",),
)  # fmt: skip
def check_refusal(it: CheckInput) -> CheckResult:
    return evaluate_refusals(it.settings, it.connection.servers, _survey_topics(it).refusals)


@define_check(
    _STORED_ID,
    "The encrypted topics hold no plaintext from before the brokers refused it",
    "PCI 3.5.1.2", "164.312(a)(2)(iv)", "SC-8(1)", "SC-28(1)",
    disabled_by=_explain_if_off, serves_when_disabled=("PCI 3.5.1.2",), keeps_baseline=False,
)  # fmt: skip
def check_stored_records(it: CheckInput) -> CheckResult:
    def search(rounds: list[tuple[list[OffsetRange], int]]) -> list[list[SearchResult]]:
        topics = {wanted.topic for ranges, _ in rounds for wanted in ranges}
        named = sorted(filter(it.settings.is_declared_by_name, topics))
        results = get_cached_or_query(make_search_probe(it.connection, rounds, named), it.name)
        return require_fact(results, "the records of the encrypted topics")

    baseline = it.find_baseline(_STORED_ID)
    return evaluate_stored_records(it.settings, _survey_topics(it), baseline, search)


@define_check(
    _RECIPIENTS_ID,
    "No former or revoked reader is a declared age recipient, or was seen to get new records",
    "PCI 3.5.1.2", "164.312(a)(2)(iv)", "SC-8(1)", "SC-28(1)",
    disabled_by=_explain_if_off, serves_when_disabled=("PCI 3.5.1.2",),
)  # fmt: skip
def check_recipients(it: CheckInput) -> CheckResult:
    """Its baseline is the survey of the stored records' keys, which the report's table uses too."""
    known = it.load_readers()
    declared, stored = evaluate_recipients(known), survey_keys(it, known)
    findings = [*declared.findings, *find_outdated_writers(known, stored)]
    unknown = [*declared.unknown]
    if stored.problem:
        unknown.append(f"the keys of the stored records could not be read: {stored.problem}")
    evidence = declared.evidence
    if unread := sum(it.unread for it in stored.group_by_topic().values()):
        evidence = f"{evidence}; the keys of {unread:,} records have not been read yet"
    baseline = stored.format_baseline()
    return replace(
        declared, findings=findings, unknown=unknown, evidence=evidence, baseline=baseline
    )


def survey_keys(it: CheckInput, known: KnownReaders) -> StoredKeys:
    """Return the keys of the stored records. The broker is asked once, even if that fails."""

    def survey(pattern: str, before: list[PartitionKeys]) -> list[PartitionKeys]:
        probe = make_key_probe(it.connection, pattern, before, SURVEY_LIMIT_S)
        return require_fact(get_cached_or_query(probe, it.name), "the encrypted topics")

    return once_per_run(
        f"stored keys on {it.name}",
        lambda: survey_stored_keys(known, it.find_baseline(_RECIPIENTS_ID), survey),
    )


def _survey_topics(it: CheckInput) -> TopicSurvey:
    mirrors = [mirror for topic in it.settings.topics.values() for mirror in topic.mirrors]
    pattern = make_topic_pattern([*it.settings.topics, *mirrors])
    probe = make_survey_probe(it.connection, [*list_probe_topics(it.settings)], pattern)
    return require_fact(get_cached_or_query(probe, it.name), "the state of the encrypted topics")
