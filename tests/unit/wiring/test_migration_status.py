"""The configuration of brokers and controllers in each phase of the migration to KRaft."""

from dataclasses import replace
from types import SimpleNamespace

import pytest

from strongbox.protocol.java_properties import parse_java_properties
from strongbox.roles.migration import plan
from strongbox.roles.migration.plan import MigrationPhase
from strongbox.roles.tls import checks
from strongbox.roles.tls.expiry_report import find_unresponsive_ports
from strongbox.wiring import get_host_context
from strongbox.wiring.phases import migration_status
from strongbox.workflows.verify.verification_inputs import build_expected_hosts
from tests.support.wiring.migration import declare

# The minimal broker properties from which each migration phase is recognised.
PROPERTIES_BY_PHASE = {
    MigrationPhase.ZOOKEEPER: {"broker.id": "1"},
    MigrationPhase.HYBRID: {"broker.id": "1", "zookeeper.metadata.migration.enable": "true"},
}


@pytest.fixture(scope="module")
def declared(tmp_path_factory):
    return declare(tmp_path_factory.mktemp("dist"), ("zookeepers", "controllers", "brokers"))


@pytest.mark.parametrize(("name", "warnings"), [("kafka", 1), ("kafka_2.12-3.9.2", 0)])
def test_a_migration_with_an_unknown_kafka_version_is_warned_of(tmp_path, name, warnings):
    cluster = declare(
        tmp_path,
        ("zookeepers", "controllers", "brokers"),
        kafka_archive=f"https://mirror.example/{name}.tgz",
    )
    lines = get_host_context(cluster, "brokers1").broker.cluster_warnings
    assert sum("may lose metadata" in line for line in lines) == warnings


def configured(cluster, name):
    """Return the migration phase that is read from the host's rendered properties file."""
    here = get_host_context(cluster, name)
    files = {
        item.path: item for item in here.service.lifecycle.render_files(here.service_role_input)
    }
    text = files[here.service_role_input.properties].content.decode()
    return plan.node_migration_phase(parse_java_properties(text))


def test_migration_phase_is_inferred_without_an_unreachable_host(declared, monkeypatch):
    def get_host(name):
        properties = None if name == "brokers2" else PROPERTIES_BY_PHASE[MigrationPhase.HYBRID]
        return SimpleNamespace(connected=True, get_fact=lambda *_, **__: properties)

    monkeypatch.setattr(migration_status, "inventory", SimpleNamespace(get_host=get_host))
    assert (
        migration_status.with_migration_phase(declared, {"brokers2"}).migration_phase
        is MigrationPhase.HYBRID
    )


@pytest.mark.parametrize("phase", [MigrationPhase.ZOOKEEPER, MigrationPhase.HYBRID])
def test_unreachable_controllers_are_not_taken_for_a_rollback(declared, phase, monkeypatch):
    """The same applies to controllers that --limit excludes."""

    def get_host(name):
        connected = name not in declared.controllers
        return SimpleNamespace(
            connected=connected, get_fact=lambda *_, **__: PROPERTIES_BY_PHASE[phase]
        )

    monkeypatch.setattr(migration_status, "inventory", SimpleNamespace(get_host=get_host))
    found = migration_status.with_migration_phase(declared)
    assert found.migration_phase is max(phase, MigrationPhase.CONTROLLERS)
    assert declared.controllers.keys() <= build_expected_hosts(found).keys()


@pytest.mark.parametrize("phase", MigrationPhase)
def test_migration_phase_is_inferred_from_the_hosts_configuration(declared, phase):
    cluster = replace(declared, migration=phase)
    here = get_host_context(cluster, "brokers1")
    assert bool(here.controllers) != bool(here.idle_controllers) and bool(
        here.idle_controllers
    ) == (phase == 0)
    controllers = [configured(cluster, name) for name in here.controllers]
    assert plan.cluster_migration_phase(controllers, [configured(cluster, "brokers1")]) is phase


@pytest.mark.parametrize("phase", [MigrationPhase.ZOOKEEPER, MigrationPhase.CONTROLLERS])
def test_controllers_are_verified_only_from_the_controllers_phase_on(declared, phase):
    found = build_expected_hosts(replace(declared, migration=phase))
    missing = declared.nodes.keys() - found.keys()
    assert missing == ({*declared.controllers} if phase is MigrationPhase.ZOOKEEPER else set())


@pytest.mark.parametrize("phase", [MigrationPhase.ZOOKEEPER, MigrationPhase.CONTROLLERS])
def test_controller_ports_must_answer_only_from_the_controllers_phase_on(declared, phase):
    """Controllers do not run before that phase, so `strongbox certs` must not report them."""
    here = get_host_context(replace(declared, migration=phase), "controllers1")
    assert find_unresponsive_ports(here.certificates.listeners, {}) == ([9096] if phase else [])


def test_undeclared_keystore_on_a_host_is_a_finding(declared, monkeypatch):
    """This happens while an external CA has not yet signed the certificate that replaces it."""
    seen = SimpleNamespace(
        observed=SimpleNamespace(unused=["tls/partners"], stores={}), decisions={}
    )
    monkeypatch.setattr(checks, "find_unauthenticated_ca_files", lambda *_: [])
    monkeypatch.setattr(checks, "_find_chain_problems", lambda *_: [])
    monkeypatch.setattr(checks, "get_cached_keystore_plan", lambda *_: seen)
    (asked,) = (
        item
        for item in build_expected_hosts(declared)["brokers1"].role_checks
        if item.check is checks.check_certificates.check
    )
    assert asked.evaluate().findings == ["tls/partners: no declared service uses it"]
