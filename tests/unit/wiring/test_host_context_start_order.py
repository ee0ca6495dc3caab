"""Brokers and controllers start with strongbox's classes in each migration and adoption phase."""

from dataclasses import replace

import pytest

from strongbox.inventory.cluster import with_takeover_phase
from strongbox.roles.adoption.plan import Phase as Adoption
from strongbox.roles.migration.plan import MigrationPhase
from strongbox.wiring import get_host_context
from strongbox.workflows.verify.verification_inputs import parse_unit_java_command
from tests.support.hosts.host_files import written
from tests.support.wiring.migration import declare

JOINS = {"brokers": {1: "old1:9092"}, "listeners": {"PLAINTEXT": 9092}}
WITH_ZOOKEEPER = {"zookeeper": "old1:2181/old", "protocol": "2.8"}


def assert_started(cluster):
    for name in (*cluster.brokers, *cluster.controllers):
        here = get_host_context(cluster, name)
        unit = written(here.managed_files_and_dirs, f"{here.service.unit}.service").content.decode()
        words = parse_unit_java_command(unit, "/usr/bin/java")
        assert words[-3:-1] == ["strongbox.Start", "kafka.Kafka"]
        libs = f"{here.archive.libs_directory}/*"
        assert words[words.index("-cp") + 1] == f"{libs}:{here.redactor.directory}"


@pytest.mark.parametrize("phase", MigrationPhase)
def test_servers_start_with_strongbox_classes_in_every_migration_phase(tmp_path, phase):
    cluster = declare(tmp_path, ("zookeepers", "controllers", "brokers"))
    assert_started(replace(cluster, migration=phase))


@pytest.mark.parametrize("phase", Adoption)
def test_servers_start_with_strongbox_classes_while_adopting_a_zookeeper_cluster(tmp_path, phase):
    joins = JOINS | WITH_ZOOKEEPER
    cluster = declare(tmp_path, ("controllers", "brokers"), kafka_joins=joins)
    assert_started(with_takeover_phase(cluster, phase))


@pytest.mark.parametrize("phase", Adoption)
def test_servers_start_with_strongbox_classes_while_adopting_a_kraft_cluster(tmp_path, phase):
    joins = JOINS | {"controllers": "9@old1:9093"}
    cluster = declare(
        tmp_path, ("controllers", "brokers"), "kafka-clients-4.4.0",
        kafka_joins=joins, controller_listener="SECURED",
    )  # fmt: skip
    assert_started(with_takeover_phase(cluster, phase))
