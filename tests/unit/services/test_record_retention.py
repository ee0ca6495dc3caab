"""A change that lets Kafka delete stored records is recognised, for topics and for brokers."""

import pytest

from strongbox.protocol.kafka_api import OF_TOPIC, ConfigEntry
from strongbox.roles.access.host.reconcile import describe_topic_loss
from strongbox.services.record_retention import list_broker_losses

HOURS, POLICY = "log.retention.hours", "log.cleanup.policy"


@pytest.mark.parametrize(
    ("before", "after", "deleted"),
    [
        ({}, {HOURS: "24"}, "records older than 1 day (so far: 7 days)"),
        ({HOURS: "720"}, {}, "records older than 7 days (so far: 30 days)"),
        ({HOURS: "-1"}, {HOURS: "36"}, "records older than 1.5 days (so far: no limit)"),
        ({HOURS: "720"}, {HOURS: "720", "log.retention.ms": "30"}, "older than 30 milliseconds"),
        ({}, {"log.retention.bytes": "1073741824"}, "each partition above 1 GiB"),
        ({POLICY: "compact"}, {}, "which get the policy delete (so far: compact)"),
        ({POLICY: "compact"}, {HOURS: "-1"}, "records beyond a limit of their topic"),
        ({POLICY: "compact"}, {POLICY: "compact,delete"}, "records older than 7 days"),
        ({}, {POLICY: "compact"}, "whose key has a newer record"),
        ({}, {HOURS: "169"}, ""),
        ({}, {"log.retention.ms": "-1", HOURS: "1"}, ""),
        ({HOURS: "1"}, {"log.retention.minutes": "60"}, ""),
        ({POLICY: "compact", HOURS: "720"}, {POLICY: "compact"}, "7 days (so far: 30 days)"),
        ({"log.cleaner.min.compaction.lag.ms": "2592000000"}, {}, "record (so far: 30 days)"),
        ({"log.cleaner.delete.retention.ms": "2592000000"}, {}, "tombstones older than 1 day"),
        ({"offsets.retention.minutes": "129600"}, {}, "idle for 7 days (so far: 90 days)"),
        ({}, {"offsets.retention.minutes": "129600"}, ""),
        ({"log.cleaner.enable": "False"}, {}, "so far: no cleaner"),
        ({}, {"log.cleaner.enable": "false"}, ""),
        ({POLICY: "compact,delete"}, {POLICY: "delete"}, ""),
    ],
)
def test_broker_retention_change_is_reported_only_if_it_deletes_records(before, after, deleted):
    found = "\n".join(list_broker_losses(before, after))
    assert deleted in found if deleted else found == ""


@pytest.mark.parametrize(
    ("value", "hours", "deleted"),
    [
        ("3600000", "48", "records older than 1 hour (so far: 30 days)"),
        (None, "48", "records older than 2 days (so far: 30 days)"),
        (None, "-1", ""),
        ("-1", "48", ""),
    ],
)
def test_changed_or_removed_topic_retention_is_reported_if_it_deletes_records(
    value, hours, deleted
):
    entries = [ConfigEntry("retention.ms", "2592000000", OF_TOPIC, (HOURS, hours))]
    assert describe_topic_loss(entries, {"retention.ms": value}) == deleted
