"""The last lines of `make lab`: what it has shown. Claims about the hosts come from the report."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from lab.state import READER, WRITER, Lab
from strongbox.compliance.check_types import CheckOutcome
from strongbox.operator_io.text import count_with_noun


def summarize(lab: Lab, report: Mapping[str, Any], messages: int, stored_bytes: int) -> list[str]:
    """Return one line for each subject.

    :param report: the content of report.json.
    :param messages: how many were sent and received.
    :param stored_bytes: the size of the encrypted message on the broker.
    """
    checks = [*report["claims"], *report["switched_off"]]
    outcomes = {check["id"]: check["outcome"] for check in checks}

    def if_passed(check: str, text: str) -> str:
        if (outcome := outcomes.get(check, CheckOutcome.OFF)) == CheckOutcome.HOLDS:
            return text
        result = {CheckOutcome.FINDING: "has a finding", CheckOutcome.OFF: "is switched off"}
        return f"not shown: the check {check} {result.get(outcome, 'is unknown')}"

    hosts = lab.hosts()
    quorum = "ZooKeeper" if lab.has_zookeeper else "KRaft"
    redundancy = ", without redundancy" if lab.replicas == 1 else ""
    counts = {"passed": CheckOutcome.HOLDS, "failed": CheckOutcome.FINDING,
              "unknown": CheckOutcome.UNKNOWN, "switched off": CheckOutcome.OFF}  # fmt: skip
    totals = ((word, [*outcomes.values()].count(outcome)) for word, outcome in counts.items())
    rows = {
        "Cluster": f"Kafka {lab.release} with {quorum} on {count_with_noun(len(hosts), 'host')}"
        f"{redundancy}",
        "In transit": f"{messages} messages sent and received over mutual TLS, none lost",
        "At rest": if_passed("volumes.keys", "data, keys and logs are on LUKS2 volumes"),
        "End to end": f"{WRITER} encrypted a message for {READER}; the broker has "
        f"{stored_bytes} bytes that it cannot decrypt",
        "Key age": if_passed("keys.age", "no key is older than its cryptoperiod"),
        "Checks": ", ".join(f"{count} {word}" for word, count in totals if count),
    }
    return [f"{subject:11} {text}" for subject, text in rows.items()]
