"""The limit on decompressed records (CVE-2026-114349): its default, its files and its warnings."""

from dataclasses import replace

import pytest

from strongbox.roles.kafka.deploy import describe_lowered_record_limit
from strongbox.roles.kafka.host.broker_probe import ObservedBroker, parse_record_limit
from strongbox.services.kafka_config_validation import find_config_problem
from strongbox.services.record_size_limit import KAFKA_3_OPTION, PROPERTY, choose_default_limit
from strongbox.wiring import get_host_context
from strongbox.wiring.shared_role_inputs import archive_problems
from tests.support.roles.kafka.files import file, properties
from tests.support.wiring.migration import declare

MIB = 1 << 20
JARS = {"3.9": ("kafka-clients-3.9.2", "zookeeper-3.8.6"), "4.4": ("kafka_2.13-4.4.0",)}
each_release = pytest.mark.parametrize("release", JARS)


def cluster(folder, release, **settings):
    return declare(folder, ("controllers", "brokers"), *JARS[release], **settings)


def broker(folder, release, **settings):
    return get_host_context(cluster(folder, release, **settings), "brokers1").broker


@pytest.mark.parametrize(
    ("brokers", "topics", "limit"),
    [
        ([("256m", {})], [], 8 * MIB),
        ([("1g", {})], [], 32 * MIB),
        ([("900m", {})], [], 32 * MIB),
        ([("6g", {})], [], 256 * MIB),
        ([("6g", {}), ("1g", {})], [], 32 * MIB),
        ([("1g", {"num.io.threads": "16", "log.cleaner.threads": "4"})], [], 16 * MIB),
        ([("256m", {"num.io.threads": "500"})], [], 1_048_588),
        ([("1g", {"message.max.bytes": "50000000"})], [], 50_000_000),
        ([("1g", {})], [{"max.message.bytes": "50000000"}], 50_000_000),
        ([("1g", {})], [{"max.message.bytes": "50000000", PROPERTY: "50000000"}], 32 * MIB),
        ([("1g", {"message.max.bytes": "2147483647"})], [], 2_147_483_639),
    ],
)
def test_default_record_size_limit_follows_the_heap_and_the_declared_message_sizes(
    brokers, topics, limit
):
    assert choose_default_limit(brokers, topics) == limit


@each_release
@pytest.mark.parametrize(("config", "limit"), [({}, 32 * MIB), ({PROPERTY: 5000}, 5000)])
def test_kafka_3_and_4_get_the_same_record_size_limit(tmp_path, release, config, limit):
    declared = cluster(tmp_path, release, kafka_config=config)
    assert archive_problems(declared) == []
    node = get_host_context(declared, "brokers1").broker
    unit = file(node, "kafka.service").content.decode()
    if release == "3.9":
        assert f" {KAFKA_3_OPTION}{limit} " in unit
    else:
        assert properties(node)[PROPERTY] == str(limit)
        assert KAFKA_3_OPTION not in unit
    assert parse_record_limit(file(node, "server.properties").content.decode() + unit) == limit
    assert node.cluster_warnings == []


def test_per_topic_record_size_limit_is_refused_on_kafka_3(tmp_path):
    (problem,) = archive_problems(cluster(tmp_path, "3.9", access_topics={"a": {PROPERTY: 5000}}))
    assert f"access_topics: a: '{PROPERTY}' is not a setting of a topic" in problem


@pytest.mark.parametrize(
    ("settings", "owner"),
    [
        ({"kafka_config": {PROPERTY: 100 * MIB}}, "kafka_config"),
        ({"access_topics": {"a": {"max.message.bytes": 100 * MIB}}}, "kafka_config"),
        ({"access_topics": {"a": {PROPERTY: 100 * MIB}}}, "access_topics: a"),
    ],
)
def test_record_size_limit_too_large_for_the_heap_gives_a_cve_warning(tmp_path, settings, owner):
    (line,) = broker(tmp_path, "4.4", **settings).cluster_warnings
    assert line.startswith(f"{owner} has CVE-2026-114349")
    assert line.endswith("at most 59652323 (it is 104857600), or raise kafka_heap")
    assert broker(tmp_path, "4.4", kafka_heap="2g", **settings).cluster_warnings == []


@pytest.mark.parametrize(
    ("partitions", "before", "warns"),
    [
        ((), None, False),
        (("/data",), None, True),
        (("/data",), 64 * MIB, True),
        (("/data",), 32 * MIB, False),
        (("/data",), 16 * MIB, False),
    ],
)
def test_new_or_lowered_record_size_limit_gives_a_warning_if_the_broker_has_data(
    tmp_path, partitions, before, warns
):
    seen = replace(ObservedBroker(), with_partitions=partitions, record_limit=before)
    assert (
        "33554432 bytes" in describe_lowered_record_limit(seen, broker(tmp_path, "4.4"))
    ) is warns


@pytest.mark.parametrize("of", ["broker", "topic"])
@pytest.mark.parametrize("value", ["50MB", "0", "5000000000"])
def test_invalid_record_size_limit_is_reported_as_a_bad_value_not_an_unknown_property(of, value):
    assert find_config_problem(of, PROPERTY, value).startswith(f"{PROPERTY} ")
