"""What follows from a release line's record, with Kafka 4.3 as a further line."""

import re
from dataclasses import replace

import pytest

from strongbox.protocol.kafka_api import ObservedQuorum
from strongbox.roles.controller.restart_safety import finalise_upgrade_command
from strongbox.roles.kafka.supported_releases import detect_kafka_release
from strongbox.roles.redaction.redactor_sources import Redactor
from strongbox.services.cve_advisories import ADVISORIES, list_unmitigated_cves
from strongbox.services.release_lines import LINES
from strongbox.system.archive_spec import Archive, ArchiveError
from strongbox.wiring.shared_role_inputs import build_log_redactor, build_quorum_config
from tests.support.releases.kafka_4_3 import KAFKA_4_3
from tests.support.wiring.clusters import declare_cluster

ARCHIVE = Archive("dist/kafka_2.13-4.3.2.tgz", "0" * 128, False, frozenset())


@pytest.fixture
def with_4_3(monkeypatch):
    monkeypatch.setitem(LINES, "4.3", KAFKA_4_3)  # after 4.4, so that position is no guide


def list_cves(version, software="kafka"):
    return {*re.findall(r"CVE-[\d-]+", " ".join(list_unmitigated_cves(software, version)))}


def test_kafka_4_3_is_refused_for_users():
    with pytest.raises(ArchiveError, match=r"has Kafka 4\.3, which .* not support: use 4\.4, or"):
        detect_kafka_release(ARCHIVE)


def test_each_line_has_its_own_properties(with_4_3):
    config = {"max.decompressed.message.bytes": "1", "group.streams.assignors": "sticky"}
    (problem,) = detect_kafka_release(ARCHIVE).config_problems(config)
    assert problem.endswith("in Kafka 4.3: it needs Kafka 4.4")


def test_each_line_has_its_own_digests_and_imports(with_4_3):
    older, newer = Redactor((), 2, release="4.3"), Redactor((), 2, release="4.4")
    digests = KAFKA_4_3.originals["Compression"] | KAFKA_4_3.originals["ScramDelta"]
    assert older.describe_hidden_changes(digests) == ""
    assert "has a changed Compression" in newer.describe_hidden_changes(digests)
    assert b".utils.internals." in newer.build_source_archive()
    assert b".utils.internals." not in older.build_source_archive()


@pytest.mark.parametrize(("line", "can_remove"), [("3.9", False), ("4.3", False), ("4.4", True)])
def test_controller_gets_its_lines_classes_and_advice(with_4_3, tmp_path, line, can_remove):
    groups, settings = ("controllers", "brokers"), {"volumes_unencrypted": True}
    cluster = declare_cluster(tmp_path, f"{line}.2", groups, settings)
    node = cluster.nodes["controllers1"]
    assert build_log_redactor(node).release == line
    assert build_quorum_config(cluster, node, "/tls", 1).can_remove_controllers is can_remove


@pytest.mark.parametrize(
    ("level", "newest", "named"),
    [(19, 21, "3.9"), (21, 30, "4.3"), (21, 33, "4.4"), (30, 33, "4.4"), (30, 30, ""), (0, 33, "")],
)
def test_finalising_command_names_the_installed_line(with_4_3, level, newest, named):
    command = finalise_upgrade_command(ObservedQuorum(1, [], [], level=level, newest=newest))
    assert command.partition("--release-version ")[2] == named


@pytest.mark.parametrize(("level", "newest"), [(21, 27), (25, 27), (33, 36)])
def test_finalising_command_names_no_line_that_the_cluster_has_reached(level, newest):
    """The old controllers of a takeover can run a line that strongbox does not know."""
    assert finalise_upgrade_command(ObservedQuorum(1, [], [], level=level, newest=newest)) == ""


@pytest.mark.parametrize("software", ["kafka", "connect"])
@pytest.mark.parametrize("version", ["3.8.1", "4.3.0", "4.3.2", "4.5.0", "4.40.0", "7.9.0"])
def test_unsupported_line_never_counts_as_free_of_cves(software, version):
    assert f"CVEs of Kafka {version} are unknown" in list_unmitigated_cves(software, version)[-1]


def test_unsupported_line_is_credited_with_no_mitigation():
    assert list_cves("4.3.2") == {"CVE-2026-110952"}
    assert "CVE-2026-112375" in list_cves("4.3.0")


def test_mitigation_counts_only_for_the_lines_that_have_it(with_4_3, monkeypatch):
    assert list_unmitigated_cves("kafka", "4.3.2") == []
    assert {"CVE-2026-112375", "CVE-2026-111108", "CVE-2026-111073"} <= list_cves("4.3.0")
    assert "CVE-2026-116593" in list_cves("4.3.0", "connect")
    monkeypatch.setitem(LINES, "4.3", replace(KAFKA_4_3, mitigated_cves=()))
    assert list_cves("4.3.2") == {"CVE-2026-110952"}


@pytest.mark.parametrize("line", [*LINES.values(), KAFKA_4_3], ids=lambda line: line.name)
def test_line_lists_only_mitigations_that_exist_and_whose_classes_it_gets(line):
    usable = (it for it in ADVISORIES if it.closed and it.replaced in ("", *line.originals))
    assert {*line.mitigated_cves} <= {name for advisory in usable for name in advisory.ids}
