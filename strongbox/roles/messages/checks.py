"""The check that recent messages are encrypted."""

from __future__ import annotations

from collections.abc import Collection
from dataclasses import dataclass

from strongbox.compliance.check_types import (
    CheckResult,
    define_check,
)
from strongbox.protocol.any_server_query import ServerConnection
from strongbox.roles.messages.evidence import evaluate_message_encryption, sample_recent_records
from strongbox.roles.messages.settings import MessagesSettings


@dataclass(frozen=True)
class CheckInput:
    """:param name: the broker that samples records. One broker can read all topics.
    :param tmp: a folder on that broker's encrypted volume.
    :param declared_topics: the topics that the cluster declares.
    :param connection: how that broker reaches all brokers.
    """

    name: str
    settings: MessagesSettings
    tmp: str
    declared_topics: Collection[str]
    connection: ServerConnection | None = None


@define_check(
    "messages.encrypted",
    "Sampled recent messages in declared topics are encrypted, and name a declared writer and key",
    "PCI 3.5.1.2", "164.312(a)(2)(iv)", "SC-8(1)", "SC-28(1)",
    off=lambda it: "" if it.settings.topics else "messages_topics is not set",
    off_serves=("PCI 3.5.1.2",),  # TLS and encrypted volumes meet the others
)  # fmt: skip
def check_messages(it: CheckInput) -> CheckResult:
    records = sample_recent_records(it.name, it.settings, it.tmp, it.connection)
    return evaluate_message_encryption(it.settings, records, it.declared_topics)
