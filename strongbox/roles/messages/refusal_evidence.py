"""Judges whether every broker refuses plaintext in the encrypted topics. Pure."""

from __future__ import annotations

from collections.abc import Sequence

from strongbox.compliance.check_types import CheckResult, PassEvidence
from strongbox.compliance.cryptoperiods import today_utc
from strongbox.operator_io.text import abbreviate, count_with_noun
from strongbox.protocol.kafka_api import UNKNOWN_TOPIC, format_kafka_error
from strongbox.roles.messages.evidence import describe_allowed_plaintext, topics_allowing_plaintext
from strongbox.roles.messages.host.refusal_probe import BrokerRefusals
from strongbox.roles.messages.settings import MessagesSettings

_LONGEST_TOPIC = 249


def list_probe_topics(settings: MessagesSettings) -> dict[str, str]:
    """Return each name or pattern in which brokers must refuse plaintext, by a topic that it
    governs.
    """
    allowed = topics_allowing_plaintext(settings)
    probes: dict[str, str] = {}
    for name, declared in settings.topics.items():
        if name not in allowed:
            topic = name.replace("*", "strongbox-probe")[:_LONGEST_TOPIC]
            probes |= {topic: name} | {mirror: mirror for mirror in declared.mirrors}
    return probes


def list_failed_probes(settings: MessagesSettings, answer: BrokerRefusals) -> dict[str, int]:
    """Return a broker's error code for each name or pattern in which it had to refuse plaintext,
    and did not.
    """
    probes, today = list_probe_topics(settings), str(today_utc())
    errors = answer.other_errors
    failed = {name: errors[topic] for topic, name in probes.items() if topic in errors}
    for topic, code in errors.items():
        declared = settings.find_topic_settings(topic)
        if topic not in probes and declared and declared.clear_until < today:
            failed[topic] = code
    return failed


def evaluate_refusals(
    settings: MessagesSettings, servers: Sequence[str], answers: Sequence[BrokerRefusals]
) -> CheckResult:
    """Return the result of the check, given the answers of the brokers in *servers*."""
    probes = list_probe_topics(settings)
    findings, unknown = [], []
    for server, answer in zip(servers, answers, strict=True):
        names_by_error: dict[int, list[str]] = {}
        for name, code in list_failed_probes(settings, answer).items():
            names_by_error.setdefault(code, []).append(name)
        # Only a broker that has let the record pass looks for its partition.
        if accepting := names_by_error.pop(UNKNOWN_TOPIC, None):
            findings.append(
                f"{server} accepts plaintext in {abbreviate(accepting)}: run `strongbox run "
                "site`, then `strongbox run access`"
            )
        unknown += [
            f"{server} could not be tested for {abbreviate(names)}: {format_kafka_error(code)}"
            for code, names in names_by_error.items()
        ]
        if answer.problem and probes:
            unknown.append(f"{server} could not be tested: {answer.problem}; check that it runs")
    evidence = (
        f"{count_with_noun(len(answers), 'broker')} refused a plaintext record for "
        f"{abbreviate([*probes.values()])}"
    )
    seen = PassEvidence(len(answers) * len(probes), evidence)
    return CheckResult(findings, seen, unknown, describe_allowed_plaintext(settings))
