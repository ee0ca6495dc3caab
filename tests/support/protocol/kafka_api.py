"""Kafka protocol responses, for several test files."""

import json
from pathlib import Path

from strongbox.protocol import kafka_api
from strongbox.protocol.codec import encode_value, parse_schema

NOT_ASKED = -(2**31)


def answered(api, *fields, delay_ms=0):
    """Encode a Kafka response with these fields.

    :param delay_ms: the first field, which is the throttle time or, in some APIs, an error code.
    """
    return bytes(4 + api.flexible) + encode_value(
        parse_schema(api.response_schema), (delay_ms, *fields), api.flexible
    )


def settings_answer(settings, error=0):
    entries = [
        (item.name, item.value, False, item.source, False, [("synonym", None, 5)])
        for item in settings
    ]
    return answered(kafka_api._DESCRIBE_CONFIGS, [(error, None, kafka_api.BROKER, "1", entries)])


def cluster_answer(of, error=0):
    """Encode a Metadata response that describes the cluster `of`.

    :param error: the error code of every topic.
    """
    brokers = (
        (number, address.rpartition(":")[0], int(address.rpartition(":")[2]), None)
        for number, address in of.brokers.items()
    )
    topics = {
        topic: [
            (0 if item.leader >= 0 else 5, item.number, item.leader, 7, item.replicas, item.isr, [])
            for item in of.partitions
            if item.topic == topic
        ]
        for topic in dict.fromkeys(item.topic for item in of.partitions)
    }
    entries = [
        (error, name, False, partitions, of.operations.get(name, NOT_ASKED))
        for name, partitions in topics.items()
    ]
    return answered(
        kafka_api._METADATA, [*brokers], "the cluster's id", of.controller, entries, NOT_ASKED
    )


def min_isr_answer(of):
    """Encode a DescribeConfigs response with each topic's ``min.insync.replicas``.

    :param of: (value, config source) by topic, or (None, error code) for a topic with an error.
    """
    return answered(
        kafka_api._DESCRIBE_CONFIGS,
        [
            (source, "gone", kafka_api.TOPIC, topic, [])
            if value is None
            else (
                0,
                None,
                kafka_api.TOPIC,
                topic,
                [(kafka_api.MIN_ISR, value, False, source, False, [])],
            )
            for topic, (value, source) in of.items()
        ],
    )


def log_dirs_answer(*topics, old=False):
    """Encode a DescribeLogDirs response: one log directory, with one partition of each topic."""
    entries = [(topic, [(0, 2**40, 0, False)]) for topic in topics]
    if old:
        return answered(kafka_api._DESCRIBE_LOG_DIRS_1, [(0, "/srv/data", entries)])
    folder = (0, "/srv/data", entries, 2**40, 2**39)
    return answered(kafka_api._DESCRIBE_LOG_DIRS, 0, [folder])


# Recorded responses of real Kafka and ZooKeeper servers, by release and request name.
RECORDED = json.loads((Path(__file__).parents[2] / "data/answers.json").read_text())
VERSIONS = bytes.fromhex(RECORDED["4.4.0"]["VERSIONS"][0])

# Recorded responses of two Kafka 4.4.0 controllers: 1001, which is the active one, and 1002.
ACTIVE = bytes.fromhex(
    "000000010000000102135f5f636c75737465725f6d657461646174610200000000000001000003e9000000010000"
    "00000000002c03000003e9d9946e03bd8e490abf819d0f07c1442c000000000000002c000001a29265dd4d000001"
    "a29265dd4d00000003ea72712feee77e16abf4764d2c11b27b04000000000000002c000001a29265dc00000001a2"
    "9265dc000001000003000003e9020b434f4e54524f4c4c45520a6c6f63616c686f73744a930000000003ea020b43"
    "4f4e54524f4c4c45520a6c6f63616c686f73744a94000000"
)
FOLLOWER = bytes.fromhex(
    "000000010000000102135f5f636c75737465725f6d6574616461746102000000000006046e6f740000000000000000"
    "00000000000000000101000001 00"
)
CONTROLLERS = bytes.fromhex(
    "0000000100000000000000000217795432644e53714d51516d49586a7945496959664241000003e903000003e90a"
    "6c6f63616c686f737400004a930000000003ea0a6c6f63616c686f737400004a9400008000000000"
)
