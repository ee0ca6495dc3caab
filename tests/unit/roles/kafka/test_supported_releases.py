"""Detection of an archive's Kafka release, and the CVEs, settings and tools of each."""

import pytest

from strongbox.roles.kafka.supported_releases import (
    KAFKA_3,
    KAFKA_4,
    detect_kafka_release,
    find_open_kafka_cves,
    find_version_too_old_for_kraft,
    is_release_identifiable,
)
from strongbox.services.cve_advisories import ADVISORIES, list_unmitigated_cves
from strongbox.system.archive_spec import Archive, ArchiveError, resolve_archive

URL = "https://mirror.example/kafka"
OPEN = (
    "kafka 3.9.0 has CVE-2025-27818, so anyone who may alter a broker can run code on it: upgrade "
    "to a later release, and run `strongbox run site`"
)

# The beginning of the SHA-512 that Apache publishes for each archive.
APACHE = {"3.9.0": "5324c1f44d4c84ea", "3.9.1": "1ea204ba73411737", "3.9.2": "01186a5086b5ae75"}


def apache(version, source=f"{URL}/kafka.tgz"):
    return resolve_archive(source, APACHE[version].ljust(128, "0"))


def archive(*jars, source="k.tgz", outdated=False):
    return Archive(source, "0" * 128, outdated, frozenset(f"any-name/libs/{jar}" for jar in jars))


@pytest.mark.parametrize(
    ("given", "release"),
    [
        (archive("kafka_2.13-4.4.1.jar"), KAFKA_4),
        (archive("kafka_2.13-3.9.2.jar", "zookeeper-3.8.6.jar"), KAFKA_3),
        # Archives that were accepted before several releases were supported.
        (archive("kafka_2.13-7.9.0-ccs.jar", "zookeeper-3.8.6.jar"), KAFKA_3),
        (archive(outdated=True), KAFKA_3),
        (archive("kafka_2.12-3.9.1.jar"), KAFKA_3),
        (archive(), KAFKA_3),
        (archive(source=f"{URL}/kafka_2.13-4.4.0.tgz"), KAFKA_4),
        (archive(source=f"{URL}/kafka_2.13-3.9.2.tgz"), KAFKA_3),
        (archive(source=f"{URL}/kafka-4.4.0.tgz"), KAFKA_4),
        (archive(source=f"{URL}/kafka-7.9.0-ccs.tgz"), KAFKA_3),
        (archive(source=f"{URL}/4.4.0.tgz"), KAFKA_3),
    ],
)
def test_kafka_release_is_detected_from_the_archive(given, release):
    assert detect_kafka_release(given) is release


@pytest.mark.parametrize(
    "given", [archive("kafka_2.13-4.0.2.jar"), archive(source=f"{URL}/kafka_2.13-5.0.0.tgz")]
)
def test_unsupported_release_is_refused_with_the_supported_versions(given):
    with pytest.raises(
        ArchiveError, match=r"has Kafka \d\.0, .* not support: use 4\.4, or 3\.9 with ZooKeeper$"
    ):
        detect_kafka_release(given)


@pytest.mark.parametrize(
    ("given", "version"),
    [
        (archive("kafka_2.13-3.8.1.jar", "zookeeper-3.8.4.jar", outdated=True), "3.8"),
        (archive("kafka_2.12-2.8.2.jar", "zookeeper-3.5.9.jar"), "2.8"),
        (archive(source=f"{URL}/kafka_2.13-3.8.1.tgz"), "3.8"),
    ],
)
def test_a_release_before_3_9_is_refused(given, version):
    with pytest.raises(ArchiveError, match=f"has Kafka {version}, which .* does not support"):
        detect_kafka_release(given)


@pytest.mark.parametrize(
    ("given", "too_old"),
    [
        (apache("3.9.0"), "3.9.0"),
        (apache("3.9.1"), "3.9.1"),
        (apache("3.9.2"), ""),
        (archive(source=f"{URL}/kafka_2.12-3.9.1.tgz"), "3.9.1"),
        (archive(source=f"{URL}/kafka_2.12-3.9.2.tgz"), ""),
        # The digest and the jars count for more than the file name.
        (apache("3.9.1", f"{URL}/kafka_2.13-3.9.2.tgz"), "3.9.1"),
        (archive("kafka-clients-3.9.2.jar", source="dist/kafka_2.13-3.9.1.tgz"), ""),
        (archive("kafka-clients-7.9.0-ccs.jar"), ""),
    ],
)
def test_versions_too_old_for_kraft_migration_are_found_in_archives_and_urls(given, too_old):
    assert find_version_too_old_for_kraft(given) == too_old


def test_apaches_archive_is_identified_under_any_name():
    """Otherwise a cluster that has just migrated to KRaft is refused."""
    assert is_release_identifiable(apache("3.9.2"))


@pytest.mark.parametrize(
    ("given", "expected"),
    [
        (apache("3.9.0"), [OPEN]),
        (archive("kafka_2.13-3.9.0.jar", source="dist/kafka_2.13-3.9.2.tgz"), [OPEN]),
        (archive("kafka_2.13-3.9.0.jar"), [OPEN]),
        (archive(source="dist/kafka_2.13-3.9.0.tgz"), [OPEN]),
        (archive("kafka_2.13-3.9.2.jar"), []),
        (archive("kafka_2.13-4.4.0.jar"), []),
        (archive(source=f"{URL}/kafka.tgz"), []),
    ],
)
def test_unmitigated_cves_of_an_archive_are_reported(given, expected):
    assert find_open_kafka_cves(given) == expected


@pytest.mark.parametrize(
    ("software", "version", "count"),
    [("kafka", "3.9.2", 2), ("kafka", "4.4.0", 0), ("zookeeper", "3.8.6", 0),
     ("zookeeper", "3.8.5", 2), ("zookeeper", "3.9.4", 2), ("zookeeper", "3.8.4", 3),
     ("zookeeper", "3.10.0", 0)],
)  # fmt: skip
def test_cves_count_as_unmitigated_without_the_strongbox_start_class(software, version, count):
    assert len(list_unmitigated_cves(software, version, ["java", "kafka.Kafka"])) == count


def test_supported_releases_have_no_unmitigated_cves():
    for name in ("3.9.1", "3.9.2", "4.4.0"):
        assert not list_unmitigated_cves("kafka", name)
    assert {item.software for item in ADVISORIES} == {"connect", "java", "kafka", "zookeeper"}


def test_broker_settings_are_validated_against_the_release():
    config = {"group.streams.max.size": "9", "log.message.timestamp.difference.max.ms": "5"}
    (unknown,) = KAFKA_3.config_problems(config)
    assert "'group.streams.max.size' is not a setting of a broker" in unknown
    (gone,) = KAFKA_4.config_problems(config)
    assert gone == (
        "log.message.timestamp.difference.max.ms was removed in Kafka 4: set "
        "log.message.timestamp.before.max.ms and log.message.timestamp.after.max.ms"
    )


def test_topic_settings_are_validated_against_the_release():
    (small,) = KAFKA_4.config_problems({"segment.bytes": "9999"}, "topic")
    assert small == "segment.bytes must be at least 1048576"
    assert KAFKA_3.config_problems({"segment.bytes": "9999"}, "topic") == []


def test_no_tool_of_kafka_4_needs_zookeeper():
    assert [tool.name for tool in KAFKA_3.tools if tool not in KAFKA_4.tools][-2:] == [
        "zookeeper-shell", "zookeeper-security-migration",
    ]  # fmt: skip
    assert not [tool for tool in KAFKA_4.tools if "zookeeper" in f"{tool}".lower()]
