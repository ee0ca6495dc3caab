"""Broker properties whose values do harm get a warning."""

import pytest

from strongbox.roles.kafka.harmful_properties import describe_harmful_properties
from strongbox.services.broker_defaults import load_broker_defaults
from strongbox.services.kafka_config_validation import find_config_problem


@pytest.mark.parametrize(
    ("name", "harmful", "harmless"),
    [
        ("log.cleaner.enable", "False", "true"),
        ("log.cleaner.threads", "0", "1"),
        ("log.cleanup.policy", "compact", "compact,delete"),
        ("log.retention.bytes", "0", "-1"),
        ("log.segment.bytes", "1048576", "10485760"),
        ("log.roll.ms", "60000", "600000"),
        ("log.message.format.version", "0.10.2", "0.11.0"),
        ("socket.send.buffer.bytes", "1048576", "-1"),
        ("socket.receive.buffer.bytes", "1048576", "-1"),
        ("replica.socket.receive.buffer.bytes", "65536", "-1"),
        ("offsets.retention.minutes", "1440", "10080"),
        ("offsets.commit.required.acks", "1", "-1"),
        ("auto.leader.rebalance.enable", "false", "true"),
        ("replica.lag.time.max.ms", "2000", "10000"),
        ("zookeeper.session.timeout.ms", "6000", "18000"),
        ("group.max.session.timeout.ms", "30000", "45000"),
        ("group.min.session.timeout.ms", "60000", "45000"),
        ("transaction.max.timeout.ms", "30000", "60000"),
        ("transaction.partition.verification.enable", "false", "true"),
        ("unstable.api.versions.enable", "true", "false"),
        ("unstable.feature.versions.enable", "true", "false"),
        ("message.max.bytes", "104857601", "104857600"),
    ],
)
def test_only_the_harmful_value_gets_a_warning(name, harmful, harmless):
    assert not find_config_problem("broker", name, harmful)
    (warning,) = describe_harmful_properties({name: harmful})
    assert warning.startswith(f"kafka_config: {name} ")
    assert describe_harmful_properties({name: harmless}) == []


@pytest.mark.parametrize("line", ["3.9", "4.4"])
def test_of_kafkas_defaults_only_the_fixed_buffers_get_a_warning(line):
    warnings = describe_harmful_properties(load_broker_defaults(line))
    assert len(warnings) == 3
    assert all("mem_max" in warning for warning in warnings)
