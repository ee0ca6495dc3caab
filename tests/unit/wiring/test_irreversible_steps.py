"""One host's configuration cannot take a cluster past a step that cannot be rolled back."""

from dataclasses import replace
from types import SimpleNamespace

import pytest
from pyinfra.api.exceptions import OperationError

from strongbox.inventory.cluster import with_takeover_phase
from strongbox.roles.adoption.plan import Phase
from strongbox.roles.migration.plan import MigrationPhase
from strongbox.services import unfinished_step
from strongbox.wiring.phases import migration_status, takeover_status
from tests.support.roles.adoption.plan import rendered_properties
from tests.support.wiring.migration import declare

ZOOKEEPER, CONTROLLERS, HYBRID, KRAFT, FINAL = MigrationPhase
ALL_GROUPS = ("zookeepers", "controllers", "brokers")
OLD = {"brokers": {1: "old1:9092"}, "listeners": {"PLAINTEXT": 9092}}
OLD_ZOOKEEPER = OLD | {"zookeeper": "old1:2181/old", "protocol": "2.8"}


@pytest.fixture
def hosts(monkeypatch):
    """The properties on each host, by name. ``hosts["asked"]`` lists those that were read."""
    found = {"asked": []}

    def get_host(name):
        def get_fact(*_, **__):
            found["asked"].append(name)
            return found.get(name, {})

        return SimpleNamespace(connected=True, get_fact=get_fact)

    for module in (migration_status, unfinished_step):
        monkeypatch.setattr(module, "inventory", SimpleNamespace(get_host=get_host))
    return found


def in_migration(cluster, phase):
    phased = replace(cluster, migration=phase)
    names = [*cluster.brokers, *(cluster.controllers if phase else ())]
    return {name: rendered_properties(phased, name) for name in names}


def in_takeover(cluster, phase):
    phased = with_takeover_phase(cluster, phase)
    return {name: rendered_properties(phased, name) for name in cluster.brokers}


@pytest.mark.parametrize("phase", MigrationPhase)
def test_migration_phase_that_all_hosts_agree_on_is_accepted_without_confirmation(
    tmp_path, hosts, phase
):
    cluster = declare(tmp_path, ALL_GROUPS)
    hosts |= in_migration(cluster, phase)
    assert migration_status.with_migration_phase(cluster).migration_phase is phase


@pytest.mark.parametrize("phase", [CONTROLLERS, HYBRID, KRAFT])
def test_an_interrupted_reversible_phase_needs_no_confirmation(tmp_path, hosts, phase):
    cluster = declare(tmp_path, ALL_GROUPS)
    ahead = in_migration(cluster, phase)
    hosts |= in_migration(cluster, MigrationPhase(phase - 1))
    hosts |= {name: ahead[name] for name in ("brokers1", "controllers1")}
    hosts["brokers2"]["migration.forward"] = phase.name
    assert migration_status.with_migration_phase(cluster).migration_phase is phase


@pytest.mark.parametrize(
    ("phase", "name"), [(CONTROLLERS, "controllers1"), (HYBRID, "brokers1"), (KRAFT, "brokers1")]
)
def test_one_host_cannot_move_a_migration_to_its_next_phase(tmp_path, hosts, phase, name):
    cluster = declare(tmp_path, ALL_GROUPS)
    hosts |= in_migration(cluster, MigrationPhase(phase - 1))
    hosts[name] = in_migration(cluster, phase)[name] | {"migration.forward": phase.name}
    hosts["brokers2"]["migration.forward"] = MigrationPhase(phase - 1).name
    with pytest.raises(OperationError, match=f"of {name} is for a later phase.*Nothing was"):
        migration_status.with_migration_phase(cluster)
    hosts["brokers2"]["migration.rollback"] = MigrationPhase(phase - 1).name
    assert migration_status.with_migration_phase(cluster).migration_phase is phase


def test_one_broker_that_lags_behind_a_migration_needs_no_record(tmp_path, hosts):
    cluster = declare(tmp_path, ALL_GROUPS)
    hosts |= in_migration(cluster, KRAFT)
    hosts["brokers1"] = in_migration(cluster, HYBRID)["brokers1"]
    assert migration_status.with_migration_phase(cluster).migration_phase is KRAFT


@pytest.mark.parametrize("confirmation", ["", "payments"])
@pytest.mark.parametrize(
    ("phase", "name", "role"),
    [
        *((phase, "brokers2", "controller") for phase in (ZOOKEEPER, HYBRID, KRAFT)),
        *((phase, "controllers2", "controller") for phase in (ZOOKEEPER, CONTROLLERS, HYBRID)),
        (ZOOKEEPER, "brokers2", "broker"),
        (CONTROLLERS, "controllers2", "broker"),
    ],
)
def test_one_host_configured_for_the_final_migration_phase_is_refused(
    tmp_path, hosts, confirmation, phase, name, role
):
    cluster = declare(tmp_path, ALL_GROUPS, migrate_finalise=confirmation)
    hosts |= in_migration(cluster, phase) | {name: {"process.roles": role}}
    with pytest.raises(OperationError, match=f"{name}.*Nothing was changed") as raised:
        migration_status.with_migration_phase(cluster)
    assert "migrate_finalise" not in str(raised.value), "that advice would destroy the cluster"


@pytest.mark.parametrize("confirmation", ["", "another", "payments"])
def test_interrupted_migration_finalisation_needs_migrate_finalise_again(
    tmp_path, hosts, confirmation
):
    cluster = declare(tmp_path, ALL_GROUPS, migrate_finalise=confirmation)
    hosts |= in_migration(cluster, KRAFT)
    hosts["controllers2"] = in_migration(cluster, FINAL)["controllers2"]
    if confirmation == "payments":
        assert migration_status.with_migration_phase(cluster).migration_phase is FINAL
        return
    with pytest.raises(OperationError, match=r"controllers2.*--data migrate_finalise=payments"):
        migration_status.with_migration_phase(cluster)


def test_zookeeper_removal_is_refused_if_only_one_broker_is_in_kraft_mode(tmp_path, hosts):
    hosts |= in_migration(declare(tmp_path, ALL_GROUPS), HYBRID)
    hosts["brokers1"] = {"process.roles": "broker"}
    cluster = declare(tmp_path, ALL_GROUPS[1:], migrate_finalise="payments")
    with pytest.raises(OperationError, match="still depends on ZooKeeper"):
        migration_status.refuse_zookeeper_removal(cluster)


def test_zookeeper_removal_check_asks_only_one_broker_of_a_kraft_cluster(tmp_path, hosts):
    hosts |= in_migration(declare(tmp_path, ALL_GROUPS), FINAL)
    migration_status.refuse_zookeeper_removal(declare(tmp_path, ALL_GROUPS[1:]))
    assert [name for name in hosts["asked"] if "brokers" in name] == ["brokers1"]


@pytest.fixture(params=["zookeeper", "kraft"])
def adopting(request, tmp_path):
    if request.param == "zookeeper":
        jars, joins = (), OLD_ZOOKEEPER
    else:
        jars, joins = ("kafka-clients-4.4.0",), OLD | {"controllers": "9@old1:9093"}
    return lambda **more: declare(
        tmp_path, ALL_GROUPS[1:], *jars, kafka_joins=joins, controller_listener="SECURED", **more
    )


@pytest.mark.parametrize("confirmation", ["", "payments"])
def test_adoption_is_refused_if_only_one_broker_has_closed_its_plaintext_ports(
    adopting, hosts, confirmation
):
    cluster = adopting(adopt_finalise=confirmation)
    hosts |= in_takeover(cluster, Phase.JOINED)
    hosts["brokers2"] = in_takeover(cluster, Phase.CLOSED)["brokers2"]
    with pytest.raises(OperationError, match=r"brokers2.*Nothing was changed") as raised:
        takeover_status.with_adoption_phase(cluster)
    assert "adopt_finalise" not in str(raised.value)


def test_one_broker_cannot_move_a_takeover_to_its_next_phase(adopting, hosts):
    cluster = adopting()
    for phase in (Phase.SHARED, Phase.ALONE) if cluster.joins.controllers else (Phase.ALONE,):
        hosts |= in_takeover(cluster, Phase.JOINED)
        hosts["brokers2"] = in_takeover(cluster, phase)["brokers2"]
        with pytest.raises(OperationError, match="of brokers2 is for a later phase"):
            takeover_status.with_adoption_phase(cluster)
        hosts["brokers1"]["takeover.forward"] = phase.name
        assert takeover_status.with_adoption_phase(cluster).joins.takeover_phase is phase


def test_interrupted_closing_of_plaintext_ports_needs_its_confirmation(adopting, hosts):
    cluster = adopting()
    hosts |= in_takeover(cluster, Phase.ALONE)
    hosts["brokers2"] = in_takeover(cluster, Phase.CLOSED)["brokers2"]
    with pytest.raises(OperationError, match=r"brokers2.*--data adopt_finalise=payments"):
        takeover_status.with_adoption_phase(cluster)
    found = takeover_status.with_adoption_phase(adopting(adopt_finalise="payments"))
    assert found.joins.takeover_phase is Phase.CLOSED


def test_old_zookeeper_counts_as_in_use_if_only_one_broker_has_left_it(tmp_path, hosts):
    cluster = declare(tmp_path, ALL_GROUPS[1:], kafka_joins=OLD_ZOOKEEPER)
    hosts |= in_takeover(cluster, Phase.CLOSED)
    hosts["brokers2"] = in_takeover(cluster, Phase.OWN)["brokers2"]
    assert not takeover_status.with_adoption_phase(cluster).left
