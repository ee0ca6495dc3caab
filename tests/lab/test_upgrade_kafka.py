"""Upgrades and rollbacks of a KRaft cluster, by docs/upgrade-kafka.md.

The tests run in this order, and each leaves a healthy cluster to the next.
"""

import json

import pytest

from lab import fetch
from lab.dist.__main__ import KAFKA_3, KAFKA_3_PREVIOUS, KAFKA_4
from tests.support.cluster.topologies import lab_beside
from tests.support.execution.thorough import takes_long
from tests.support.local.software import jars
from tests.support.releases import changed_kafka_archive as patched
from tests.support.scenarios.long.release import restart_under_load
from tests.support.scenarios.scenario import ACCESS, Scenario
from tests.support.scenarios.zookeeper import read_kafka_versions
from tests.support.verification.verify_runs import answers, verify

pytestmark = takes_long
HOST = "kafka2"


def use_archive(cluster, archive):
    cluster.declare(kafka_archive=str(archive))


def restart_and_check_ledger(cluster, *command):
    output = restart_under_load(cluster, *command)
    cluster.check_ledger("restarted")
    return output


def list_software(cluster):
    return cluster.everywhere("ls /opt/strongbox/dist /opt/strongbox/classes")


@pytest.fixture(scope="module")
def running(ready, request):
    cluster = Scenario(lab_beside("p"), ready=ready)
    request.addfinalizer(cluster.down)
    cluster.up("--driver", "nspawn", "--controllers", "1", "--brokers", "2", release=KAFKA_3)
    use_archive(cluster, fetch.kafka(cluster.lab.archives, print, KAFKA_3_PREVIOUS))
    cluster.install()
    cluster.check_ledger("installed")
    return cluster


def test_patch_upgrade_and_its_rollback_lose_nothing(running):
    for release in (KAFKA_3, KAFKA_3_PREVIOUS):
        assert read_kafka_versions(running) != {release.version}
        use_archive(running, running.lab.archives / release.archive)
        restart_and_check_ledger(running)
        assert read_kafka_versions(running) == {release.version}
        command = running.ssh(HOST, "systemctl show -p ExecStart kafka")
        assert f"-{release.pinned()[:16]} strongbox.Start" in command
    running.assert_in_step()


def test_changed_compression_is_refused_and_then_runs_as_apaches(running, tmp_path):
    classes = patched.compile_compression(jars(KAFKA_3), tmp_path / "classes")
    libs = patched.copy_jars(jars(KAFKA_3), tmp_path / "libs", classes, rename_properties=True)
    archive = patched.pack_archive(libs, running.lab.folder / "kafka_2.13-3.9.3.tgz")
    use_archive(running, archive)
    before = running.pids(), list_software(running)
    for options in (("--dry",), ()):
        assert 'kafka_apache_classes = ["Compression"]' in running.refused("site", *options)
    assert (running.pids(), list_software(running)) == before

    # A review cannot keep a class that lacks Apache's new method.
    refusal = running.refused("site", "--dry")
    reviewed = json.loads(refusal.partition("kafka_reviewed_classes = ")[2].split(" instead")[0])
    assert "lacks int windowSize()" in running.refused("site", kafka_reviewed_classes=reviewed)
    # The hosts have the archive now, and compare it themselves.
    assert "has a changed Compression" in running.refused("site")
    assert running.pids() == before[0]

    running.declare(kafka_apache_classes=["Compression"])
    assert "CVE-2026-114349" in restart_and_check_ledger(running)
    report, _ = verify(running)
    found = answers(report, "finding")
    assert {*found} == {("service.faults", host) for host in running.hosts}
    assert all("CVE-2026-114349" in line for lines in found.values() for line in lines)
    assert any(it.startswith("kafka_apache_classes") for it in report["weaker_by_setting"])


def test_properties_of_a_patch_release_are_set_and_misspelt_ones_refused(running):
    def declare(of_brokers, of_topics, **listed):
        running.declare(
            kafka_config={"log.cleaner.dedupe.buffer.size": 8 << 20, of_brokers: 77},
            access_topics=ACCESS["access_topics"] | {"new": {of_topics: 77}},
            **listed,
        )

    names, before = (patched.BROKER_PROPERTY, patched.TOPIC_PROPERTY), running.pids()
    declare(*names)
    refusal = running.refused("site")
    assert "kafka_new_properties" in refusal and "access_new_properties" in refusal
    wrong = [f"{name}s" for name in names]
    declare(*wrong, kafka_new_properties=wrong[:1], access_new_properties=wrong[1:])
    refusal = running.refused("site")
    assert "has no such property" in refusal and "Nothing was changed" in refusal
    assert wrong[1] in running.refused("access")
    assert running.pids() == before

    declare(*names, kafka_new_properties=[names[0]], access_new_properties=[names[1]])
    running.deploy("site")
    running.deploy("access")
    assert running.ssh(HOST, "ss -Hltn sport = :9094").split()[2] == "77"  # the backlog
    assert f"{names[1]}=77" in running.kafka("topics", "--describe", "--topic", "new")
    running.declare(kafka_config=None, kafka_new_properties=None, kafka_apache_classes=None)
    running.declare(access_new_properties=None, **ACCESS)
    running.deploy("access", access_delete_topics="new")


def test_kafka_4_is_rolled_back_before_the_upgrade_is_finalised(running):
    for release in (KAFKA_4, KAFKA_3):
        use_archive(running, fetch.kafka(running.lab.archives, print, release))
        restart_and_check_ledger(running)
        assert read_kafka_versions(running) == {release.version}
    running.assert_verified()
