"""Each property of an adopted cluster's brokers is copied, or named with the reason."""

import re

import pytest
from hypothesis import given
from hypothesis import strategies as st

from strongbox.protocol.kafka_api import BY_DEFAULT, ConfigEntry
from strongbox.roles.kafka.settings import KafkaSettings
from strongbox.services.kafka_config_validation import load_config_definitions
from strongbox.workflows.adopt.compatibility import (
    ExistingBroker,
    _describe_old_properties,
    derive_new_broker_settings,
)

OF_FILE = 4
BASE = {"listeners": "PLAINTEXT://:9092", "zookeeper.connect": "zk1:2181",
        "inter.broker.protocol.version": "2.8-IV1"}  # fmt: skip
DEFAULTS = {"offsets.retention.minutes": "10080", "log.retention.hours": "168",
            "socket.send.buffer.bytes": "102400", "num.io.threads": "8"}  # fmt: skip
NAMES = sorted(
    {*load_config_definitions("broker"), "ssl.key.password", "broker.id", "vendor.option",
     "listener.name.plaintext.max.connections", "default.replication.factor", "port"} - {*BASE}
)  # fmt: skip


def inspect(*files, defaults=DEFAULTS):
    """Return the kafka_config and the notes for brokers with these server.properties."""
    brokers = {}
    for id_, file in enumerate(files, 1):
        own = BASE | file
        settings = {
            name: ConfigEntry(
                name, value, OF_FILE if name in own else BY_DEFAULT, None, defaults.get(name)
            )
            for name, value in (defaults | own).items()
        }
        brokers[id_] = ExistingBroker(f"old{id_}:9092", settings)
    settings = derive_new_broker_settings(brokers)
    KafkaSettings.load(settings | {"kafka_broker_id": 101, "kafka_archive": "kafka.tgz"})
    return settings.get("kafka_config", {}), "\n".join(_describe_old_properties(brokers))


@st.composite
def files_of_brokers(draw):
    usual = st.sampled_from([*DEFAULTS, "log.retention.ms", "log.retention.bytes"])
    names = draw(st.lists(st.sampled_from(NAMES) | usual, min_size=1, max_size=6))
    values = st.sampled_from([None, "", "-1", "8", "168", "43200", "true", "false", "a.B"])
    file = st.dictionaries(st.sampled_from(names), values)
    shared = draw(file)
    return [shared | own for own in draw(st.lists(file, min_size=1, max_size=3))]


@given(files_of_brokers())
def test_every_property_is_copied_unchanged_or_named(files):
    config, notes = inspect(*files)
    named = {name for line in notes.splitlines() for name in line.partition(": ")[0].split(", ")}
    for name in {name for file in files for name in BASE | file}:
        values = {(DEFAULTS | BASE | file).get(name) for file in files}
        assert name in named or (name in config and values == {config[name]})


@pytest.mark.parametrize(
    ("name", "values", "copied"),
    [
        ("offsets.retention.minutes", ("43200", "43200", "44640"), "44640"),
        ("log.retention.bytes", ("5000", "5000", "-1"), "-1"),
        ("message.max.bytes", ("9000000", "9000000", "10000000"), "10000000"),
        ("num.partitions", ("3", "3", "6"), None),
    ],
)
def test_differing_property_is_named_and_a_limit_gets_its_largest_value(name, values, copied):
    config, notes = inspect(*({name: value} for value in values))
    assert config.get(name) == copied
    assert re.search(f"{name}: .*{values[0]} on broker 1, 2 and {values[2]} on broker 3", notes)


@pytest.mark.parametrize(
    ("files", "named"),
    [
        (
            ({"log.cleanup.policy": "compact"}, {"log.cleanup.policy": "delete"}),
            "log.cleanup.policy",
        ),
        (({"message.max.bytes": "9000"}, {"message.max.bytes": "8000"}), "message.max.bytes"),
        (({"log.retention.hours": "48"}, {}), "log.retention.ms"),
        (({"log.retention.hours": "48"}, {"log.retention.minutes": "2880"}), None),
        (({"offsets.retention.minutes": "43200"}, {}), None),
    ],
)
def test_differing_default_of_topics_is_named_before_a_reassignment_refuses_it(files, named):
    _, notes = inspect(*files)
    found = re.findall(r"(\S+): a topic without its own value", notes)
    assert found == ([named] if named else [])


def test_retention_in_different_units_is_copied_as_the_longest():
    config, notes = inspect({"log.retention.ms": "1000"}, {"log.retention.hours": "720"}, {})
    assert config == {"log.retention.ms": "2592000000"}
    assert "1000 ms on broker 1 and 2592000000 ms on broker 2 and 604800000 ms on broker 3" in notes


@pytest.mark.parametrize(
    ("name", "value", "reason"),
    [
        ("broker.rack", "a", "set kafka_rack"),
        ("unclean.leader.election.enable", "true", "loses acknowledged records"),
        ("replica.lag.max.messages", None, "only old releases"),
        ("socket.send.buffer.bytes", "102400", "Kafka's default"),
        ("listener.name.plaintext.max.connections", "9", "other listeners"),
        ("num.partitions", None, "do not reveal"),
    ],
)
def test_property_that_is_not_copied_has_its_reason(name, value, reason):
    config, notes = inspect({name: value})
    assert config == {}
    assert re.search(f"{name}: not copied: .*{reason}", notes)


def test_former_default_is_named_and_copied_only_if_it_was_set():
    former = {"message.max.bytes": "1000012"}
    config, notes = inspect({}, defaults=former)
    assert config == {}
    assert "message.max.bytes: Kafka's default changes from 1000012 to 1048588" in notes
    assert inspect(former, defaults=former)[0] == former


def test_harmful_property_is_copied_with_a_warning():
    config, notes = inspect({"log.cleaner.enable": "false"})
    assert config == {"log.cleaner.enable": "false"}
    assert "warning: kafka_config: log.cleaner.enable = false ends all compaction" in notes
