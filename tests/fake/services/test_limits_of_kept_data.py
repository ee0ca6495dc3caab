"""Each setting that limits what is kept has a destructive mark, or a reason for having none.

`test_destructive_changes.py` starts from the marks, so it cannot find a missing one. These tests
start from the settings, and from the properties of the supported Kafka releases.
"""

import re
from fnmatch import fnmatchcase

import pytest

from strongbox.cli.setting_rows import list_setting_rows
from strongbox.services.kafka_config_validation import load_config_definitions
from strongbox.services.record_retention import (
    BROKER_LIMITS,
    RETENTION_DEFAULTS,
    describe_deleted_records,
    list_broker_losses,
)
from tests.support.recorded.destructive import DestructiveSite

LIMIT_IN_NAME = re.compile(r"keep(?!er)|retain|retention|purge|prune|expir|evict|history|snapshots")
LIMIT_IN_MEANING = re.compile(r"(?i)\b(keep|kept|retention|purge|delete|discard|prune|rotated)")
LIMIT_IN_PROPERTY = re.compile(r"retention|retain|\bclean|delet|expir|compact|purge|snapshot|evict")

#: The kind of destructive change that tests each mark. No setting deletes reports or checkpoints.
MARKED_SETTINGS = {
    "audit_keep_days": DestructiveSite.shorter_audit_retention,
    "audit_keep_gib": DestructiveSite.smaller_audit_log,
    "redaction_log_files": DestructiveSite.fewer_service_logs,
    "redaction_log_file_mib": DestructiveSite.smaller_service_logs,
}
UNMARKED_SETTINGS = {
    "redaction_log_days": "verification compares the logs with it, and nothing deletes by it",
    "hardening_heap_dump_minutes": "it applies only to the dump that the same run makes",
    "hardening_max_map_count": "it limits memory mappings",
    "zookeeper_snap_retain_count": "the newest snapshots have all of ZooKeeper's data",
    "zookeeper_purge_interval_hours": "it only times the purge of those snapshots",
}

#: A value of each property that keeps more, and one that keeps less.
MARKED_TOPIC_PROPERTIES = {
    "cleanup.policy": ("compact", "delete"),
    "retention.ms": ("-1", "5"),
    "retention.bytes": ("9", "5"),
    "delete.retention.ms": ("9", "5"),
    "min.compaction.lag.ms": ("9", "5"),
}
MARKED_BROKER_PROPERTIES = {
    "log.cleanup.policy": ("delete", "compact,delete"),
    "log.retention.ms": ("-1", "5"),
    "log.retention.minutes": ("9", "5"),
    "log.retention.hours": ("9", "5"),
    "log.retention.bytes": ("-1", "5"),
    "log.cleaner.delete.retention.ms": ("9", "5"),
    "log.cleaner.min.compaction.lag.ms": ("9", "5"),
    "log.cleaner.enable": ("false", "true"),
    "log.cleaner.threads": ("0", "1"),
    "offsets.retention.minutes": ("9", "5"),
    "transactional.id.expiration.ms": ("9", "5"),
    "producer.id.expiration.ms": ("9", "5"),
}
TIMING = "it only times the removal of what a marked limit has released"
UNMARKED_PROPERTIES = {
    TIMING: (
        "file.delete.delay.ms", "max.compaction.lag.ms", "min.cleanable.dirty.ratio",
        "log.segment.delete.delay.ms", "log.cleaner.max.compaction.lag.ms",
        "log.cleaner.min.cleanable.ratio", "log.cleaner.backoff.ms",
        "log.retention.check.interval.ms", "offsets.retention.check.interval.ms",
        "producer.id.expiration.check.interval.ms",
        "transaction.remove.expired.transaction.cleanup.interval.ms",
    ),
    "it times the abort of transactions that their producer has let expire": (
        "transaction.abort.timed.out.transaction.cleanup.interval.ms",
    ),
    "it sizes a buffer or a request": (
        "log.cleaner.dedupe.buffer.size", "log.cleaner.io.*", "*.purgatory.purge.interval.requests",
        "controller.quorum.fetch.snapshot.max.bytes",
    ),
    "it needs tiered storage, which is refused": (
        "log.local.retention.bytes", "log.local.retention.ms",
    ),
    "a snapshot has all the state of the log that it replaces": (
        "metadata.max.retention.bytes", "metadata.max.retention.ms",
        "metadata.log.max.record.bytes.between.snapshots", "metadata.log.max.snapshot.interval.ms",
        "share.coordinator.cold.partition.snapshot.interval.ms",
        "share.coordinator.snapshot.update.records.per.snapshot",
    ),
    "it deletes nothing, and each deletion of a topic is marked": ("delete.topic.enable",),
}  # fmt: skip


def test_every_setting_that_limits_what_is_kept_is_listed():
    rows = [it for row in list_setting_rows() for it in row.flatten()]
    limits = {
        row.key
        for row in rows
        if LIMIT_IN_NAME.search(row.key)
        or (row.kind in ("integer", "number") and LIMIT_IN_MEANING.search(row.meaning))
    }
    assert limits == MARKED_SETTINGS.keys() | UNMARKED_SETTINGS.keys()


@pytest.mark.parametrize(
    ("of", "marked"),
    [("broker", MARKED_BROKER_PROPERTIES), ("topic", MARKED_TOPIC_PROPERTIES), ("worker", {})],
)
def test_every_property_that_limits_what_is_kept_is_listed(of, marked):
    patterns = [it for names in UNMARKED_PROPERTIES.values() for it in names]
    limits = {name for name in load_config_definitions(of) if LIMIT_IN_PROPERTY.search(name)}
    unexplained = {name for name in limits if not any(fnmatchcase(name, it) for it in patterns)}
    assert unexplained == marked.keys()


@pytest.mark.parametrize("policy", ["delete", "compact"])
@pytest.mark.parametrize("name", MARKED_BROKER_PROPERTIES)
def test_lower_broker_limit_is_a_loss_under_each_default_policy(name, policy):
    more, less = ({"log.cleanup.policy": policy, name: it} for it in MARKED_BROKER_PROPERTIES[name])
    assert name in BROKER_LIMITS  # or a run would not read it from the host
    assert list_broker_losses(more, less)
    assert not list_broker_losses(less, more)


@pytest.mark.parametrize("name", MARKED_TOPIC_PROPERTIES)
def test_lower_topic_limit_is_a_loss(name):
    both = {"cleanup.policy": "compact,delete"}
    more, less = (both | {name: it} for it in MARKED_TOPIC_PROPERTIES[name])
    assert name in RETENTION_DEFAULTS
    assert describe_deleted_records(more, less)
