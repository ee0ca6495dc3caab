"""Phase transitions of a cluster adoption, and replica placement in each phase."""

from __future__ import annotations

import re
import struct
from dataclasses import replace
from types import SimpleNamespace

import pytest
from hypothesis import given
from hypothesis import strategies as st
from pyinfra.api.exceptions import OperationError

from strongbox.inventory.cluster import Cluster, with_takeover_phase
from strongbox.protocol.any_server_query import REACH_TOPIC_PREFIX
from strongbox.protocol.codec import ProtocolError
from strongbox.protocol.kafka_api import (
    OF_TOPIC,
    ClusterMetadata,
    ConfigEntry,
    LogDir,
    PartitionState,
)
from strongbox.roles.adoption.plan import (
    AdoptionStatus,
    Phase,
    broker_adoption_phase,
    current_adoption_phase,
    describe_untrusted_scram_users,
    find_durability_warnings,
    next_adoption_phase,
)
from strongbox.roles.migration.plan import MigrationPhase
from strongbox.roles.moves import admin_client, replication_precheck
from strongbox.roles.moves.admin_client import ObservedAssignment
from strongbox.roles.moves.plan import ReplicaSet, TopicPartition
from strongbox.roles.moves.reassignment_assessment import DesiredPlacement
from strongbox.wiring import get_host_context
from strongbox.wiring.phases import takeover_status
from tests.support.protocol.kafka_api import answered, cluster_answer, min_isr_answer
from tests.support.roles.adoption.plan import rendered_properties
from tests.support.wiring.migration import declare

OLD, OURS = (1, 2), (101, 102, 103)
METADATA, CREATE, DELETE = 3, 19, 20


@pytest.mark.parametrize(
    ("lead", "have", "now", "forward", "back"),
    [
        ([1, 2], [1, 2], Phase.JOINED, Phase.LEAD, None),
        ([1, 2], [1, 2, 101], Phase.FOLLOW, Phase.LEAD, Phase.JOINED),
        ([1, 101], [1, 2, 101], Phase.FOLLOW, Phase.LEAD, Phase.FOLLOW),  # a run was killed
        ([101, 102], [1, 101, 102], Phase.LEAD, Phase.MOVED, Phase.FOLLOW),
        ([101, 102], [101, 102], Phase.MOVED, Phase.ALONE, Phase.FOLLOW),
        ([], [], Phase.MOVED, Phase.ALONE, None),  # a cluster without topics
    ],
)
def test_current_next_and_rollback_phases_follow_from_replica_placement(
    lead: list[int], have: list[int], now: Phase, forward: Phase, back: Phase | None
) -> None:
    found = AdoptionStatus(True, OURS, lead, have)
    assert (current_adoption_phase(found), next_adoption_phase(found, False)) == (now, forward)
    way_back = next_adoption_phase(found, True)
    assert way_back is back if back else "stop them" in str(way_back)


def test_next_phase_is_joined_while_the_new_brokers_are_not_running() -> None:
    assert next_adoption_phase(AdoptionStatus(False, OURS), False) is Phase.JOINED


@pytest.mark.parametrize(
    ("lead", "have", "now"),
    [([1], [1], Phase.LEAD), ([1], [1, 101], Phase.LEAD), ([101], [1, 101], Phase.LEAD)],
)
def test_unfinished_phase_is_repeated(lead: list[int], have: list[int], now: Phase) -> None:
    assert (
        next_adoption_phase(AdoptionStatus(True, OURS, lead, have, unfinished=True), False) is now
    )
    tried = Phase.JOINED if 1 in lead else Phase.MOVED
    assert next_adoption_phase(AdoptionStatus(True, OURS, lead, have, tried=True), False) is tried


ALONE = AdoptionStatus(True, OURS, OURS, OURS, configured=Phase.ALONE)
SHARED = replace(ALONE, configured=Phase.SHARED, quorum=(True, True), old_votes=[9, 8])


@pytest.mark.parametrize(
    ("of", "next_"),
    [
        (
            AdoptionStatus(True, OURS, OURS, OURS, plaintext=["shop"]),
            "stop using the plaintext ports first:\n    shop",
        ),
        (
            AdoptionStatus(True, OURS, OURS, OURS, old={1: "old1:9092"}),
            "disable Kafka .* 1 .old1:9092",
        ),
        (replace(ALONE, old={1: ""}), "disable Kafka .* 1 are still running$"),  # it came back
        (replace(ALONE, old={1: ""}, quorum=(True, True)), "only when systemd kills them"),
        (AdoptionStatus(True, OURS, OURS, OURS, quorum=(True, False)), "as the group controllers"),
        (AdoptionStatus(True, OURS, OURS, OURS, quorum=(True, True)), Phase.SHARED),
        (SHARED, "the next run removes the old controllers 8, 9 from the voters, .*adopt_finalise"),
        (replace(SHARED, serves=False), Phase.SHARED),
        (replace(SHARED, old_votes=()), Phase.ALONE),
        (replace(SHARED, have=(1, *OURS)), Phase.MOVED),  # a topic was created meanwhile
        (ALONE, "the next run closes the plaintext ports, .*adopt_finalise"),
        (replace(ALONE, plaintext=["shop"]), "shop"),
        (replace(ALONE, refused=["shop: Write topic a"]), "access_acls(.|\n)*shop: Write"),
        (
            replace(ALONE, undeclared_access=["old: All topic *"]),
            ("strongbox run access(.|\\n)*old: All topic"),
        ),
        (replace(ALONE, serves=False), Phase.ALONE),  # a run was killed
        (replace(ALONE, configured=Phase.CLOSED, serves=False), Phase.CLOSED),
        (replace(ALONE, configured=Phase.CLOSED), "metadata"),
    ],
)
def test_plaintext_ports_are_not_closed_while_still_in_use(
    of: AdoptionStatus, next_: Phase | str
) -> None:
    found = next_adoption_phase(of, False)
    if isinstance(next_, Phase):
        assert found is next_
    else:
        assert re.search(next_, str(found))


def test_rollback_is_possible_until_old_ports_close_or_old_voters_are_removed() -> None:
    assert next_adoption_phase(ALONE, False, may_close=True) is Phase.CLOSED
    assert next_adoption_phase(ALONE, True) is Phase.MOVED
    assert next_adoption_phase(SHARED, False, may_close=True) is Phase.KEPT
    assert next_adoption_phase(replace(SHARED, serves=False, have=(1, *OURS)), True) is Phase.MOVED
    assert "no longer possible" in str(next_adoption_phase(replace(SHARED, old_votes=()), True))
    assert "no longer possible" in str(
        next_adoption_phase(replace(ALONE, configured=Phase.CLOSED), True)
    )


@pytest.fixture(scope="module")
def joined(tmp_path_factory: pytest.TempPathFactory) -> Cluster:
    return declare(
        tmp_path_factory.mktemp("dist"), ("controllers", "brokers"),
        kafka_joins={
            "brokers": {1: "old1:9092"}, "listeners": {"PLAINTEXT": 9092},
            "zookeeper": "old1:2181/old", "protocol": "2.8",
        },
    )  # fmt: skip


@pytest.mark.parametrize("phase", [Phase.JOINED, Phase.ALONE, Phase.CLOSED, Phase.OWN])
def test_phase_is_inferred_from_the_server_properties_on_the_hosts(
    joined: Cluster, phase: Phase, monkeypatch: pytest.MonkeyPatch
) -> None:
    given_ = with_takeover_phase(joined, phase)
    monkeypatch.setattr(
        takeover_status,
        "fetch_server_properties",
        lambda *_: {"brokers1": rendered_properties(given_, "brokers1")},
    )
    found = takeover_status.with_adoption_phase(joined)
    # The other hosts' properties are unknown.
    assert found.kafka and found.kafka.joins
    assert found.kafka.joins.takeover_phase is min(phase, Phase.CLOSED)
    early = {
        "brokers1": rendered_properties(given_, "brokers1"),
        "controllers1": {"zookeeper.connect": "old1"},
    }
    assert takeover_status.infer_adoption_phase(joined, early) is min(phase, Phase.CLOSED)


@pytest.fixture(scope="module")
def with_quorum(tmp_path_factory: pytest.TempPathFactory) -> Cluster:
    joins = {"brokers": {1: "old1:9092"}, "listeners": {"PLAINTEXT": 9092},
             "controllers": "9@old1:9093"}  # fmt: skip
    return declare(
        tmp_path_factory.mktemp("dist"), ("controllers", "brokers"), "kafka-clients-4.4.0",
        kafka_joins=joins, controller_listener="SECURED",
    )  # fmt: skip


@pytest.mark.parametrize(
    ("phase", "broker", "controller"),
    [
        (Phase.JOINED, ("CONTROLLER", ""), None),
        (
            Phase.SHARED,
            ("CONTROLLER", "old1:9093,controllers1:9093,controllers2:9093,controllers3:9093"),
            ("CONTROLLER,SECURED", "SECURED://:9096,CONTROLLER://:9093"),
        ),
        (
            Phase.ALONE,
            ("SECURED", "controllers1:9096,controllers2:9096,controllers3:9096"),
            ("SECURED,CONTROLLER", "SECURED://:9096,CONTROLLER://:9093"),
        ),
        (
            Phase.CLOSED,
            ("SECURED", "controllers1:9096,controllers2:9096,controllers3:9096"),
            ("SECURED", "SECURED://:9096"),
        ),
    ],
)
def test_controller_listener_and_quorum_settings_follow_the_phase(
    with_quorum: Cluster, phase: Phase, broker: tuple[str, str], controller: tuple[str, str] | None,
    monkeypatch: pytest.MonkeyPatch,
) -> None:  # fmt: skip
    given_ = with_takeover_phase(with_quorum, phase)
    here = get_host_context(given_, "brokers1")
    assert bool(here.controllers) is bool(controller) is not bool(here.idle_controllers)
    names, servers = "controller.listener.names", "controller.quorum.bootstrap.servers"
    seen = {
        name: rendered_properties(given_, name)
        for name in given_.nodes
        if name in here.brokers or controller
    }
    assert (seen["brokers1"][names], seen["brokers1"].get(servers, "")) == broker
    if controller:
        assert (seen["controllers1"][names], seen["controllers1"]["listeners"]) == controller
    monkeypatch.setattr(takeover_status, "fetch_server_properties", lambda *_: seen)
    found = takeover_status.with_adoption_phase(with_quorum)
    assert found.kafka and found.left is (phase is Phase.CLOSED)
    if found.kafka.joins:
        assert found.kafka.joins.takeover_phase is phase
        assert found.are_controllers_idle is (phase is Phase.JOINED)
    else:  # the same as in a cluster that was never adopted
        assert rendered_properties(found, "brokers1") == seen["brokers1"]
        assert {
            *get_host_context(found, "brokers1")
            .controllers["controllers1"]
            .settings.old_controller_ids
        } == {9}


def test_removing_controllers_that_brokers_use_from_the_inventory_is_refused(
    with_quorum: Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    shared = with_takeover_phase(with_quorum, Phase.SHARED)
    seen = {name: rendered_properties(shared, name) for name in shared.brokers}
    monkeypatch.setattr(takeover_status, "fetch_server_properties", lambda *_: seen)
    without = replace(with_quorum, nodes=with_quorum.brokers)
    with pytest.raises(
        OperationError, match=r"controllers1:9093.* add them to the inventory again"
    ):
        takeover_status.with_adoption_phase(without)


def test_hosts_in_two_different_phases_are_inferred_to_be_in_the_later_one(
    with_quorum: Cluster,
) -> None:
    joined_, shared, alone, closed = (
        with_takeover_phase(with_quorum, item)
        for item in (Phase.JOINED, Phase.SHARED, Phase.ALONE, Phase.CLOSED)
    )
    # Controllers may be voters before any broker is configured with them.
    seen = {
        "brokers1": rendered_properties(joined_, "brokers1"),
        "controllers1": rendered_properties(shared, "controllers1"),
    }
    assert takeover_status.infer_adoption_phase(with_quorum, seen) is Phase.SHARED
    seen = {
        "brokers1": rendered_properties(closed, "brokers1"),
        "brokers2": rendered_properties(alone, "brokers2"),
    }
    assert takeover_status.infer_adoption_phase(with_quorum, seen) is Phase.CLOSED


def test_closed_phase_removes_the_plaintext_listener_and_enforces_acls(joined: Cluster) -> None:
    alone, closed = (
        rendered_properties(with_takeover_phase(joined, it), "brokers1")
        for it in (Phase.ALONE, Phase.CLOSED)
    )
    assert "PLAINTEXT://:9092" in alone["listeners"]
    assert alone["strongbox.refuses"] == "false"
    assert "inter.broker.protocol.version" not in alone
    assert "PLAINTEXT" not in closed["listeners"] + closed["listener.security.protocol.map"]
    assert "strongbox.refuses" not in closed
    assert closed["zookeeper.connect"] == "old1:2181/old"


def test_adopted_zookeeper_cluster_migrates_to_kraft_after_the_closed_phase(
    joined: Cluster,
) -> None:
    closed = with_takeover_phase(joined, Phase.CLOSED)
    assert closed.is_migrating_to_kraft
    for phase in (MigrationPhase.CONTROLLERS, MigrationPhase.KRAFT):
        now = replace(closed, migration=phase)
        seen = {name: rendered_properties(now, name) for name in now.nodes}
        assert seen["controllers1"]["zookeeper.connect"] == "old1:2181/old"
        assert takeover_status.infer_adoption_phase(joined, seen) is Phase.CLOSED
    last = rendered_properties(replace(closed, migration=MigrationPhase.FINAL), "brokers1")
    assert broker_adoption_phase(last) is Phase.OWN
    assert last == rendered_properties(with_takeover_phase(joined, Phase.OWN), "brokers1")


def test_replicas_on_an_abandoned_old_broker_are_dropped_from_the_target() -> None:
    name = TopicPartition("orders", 0)
    names = {id_: f"b{id_}" for id_ in (1, *OURS)}  # 2 is dead, and was removed
    wanted = DesiredPlacement(names, extra_replica_brokers=[1], min_replicas=3)
    there = {name: ReplicaSet((101, 102, 103, 1, 2))}
    assert wanted.target_replication_factors(seen(there, {name: 101})) == {name: 3}
    assert wanted.compute_target_replicas(seen(there, {name: 101})) == {name: (101, 102, 103, 1)}


replicas = st.lists(st.sampled_from(OLD), min_size=1, max_size=2, unique=True)


def seen(
    partitions: dict[TopicPartition, ReplicaSet], leaders: dict[TopicPartition, int]
) -> ObservedAssignment:
    addresses = {id_: f"b{id_}:9092" for id_ in (*OLD, *OURS)}
    disks = {id_: [LogDir("/data", 0 if id_ in OLD else 1 << 40, 0, {})] for id_ in addresses}
    return ObservedAssignment(
        addresses, "b1:9092", folders=disks, partitions=partitions, leaders=leaders
    )


def after(before: ObservedAssignment, wanted: DesiredPlacement) -> ObservedAssignment:
    there = {
        name: ReplicaSet(wanted.compute_target_replicas(before).get(name, item.replicas), item.size)
        for name, item in before.partitions.items()
    }
    return seen(there, {name: item.replicas[0] for name, item in there.items()})


@given(st.lists(replicas, min_size=1, max_size=20))
def test_old_brokers_keep_replicas_until_the_last_phase_and_can_lead_after_rollback(
    some: list[list[int]],
) -> None:
    names = {id_: f"b{id_}" for id_ in (*OLD, *OURS)}
    first = {
        TopicPartition("orders", at): ReplicaSet(tuple(item), 10 * at)
        for at, item in enumerate(some)
    }
    old = seen(first, {name: item.replicas[0] for name, item in first.items()})
    ahead = DesiredPlacement(names, extra_replica_brokers=OLD, min_replicas=3)
    lead = after(old, ahead)
    for name, item in lead.partitions.items():
        assert {*item.replicas[:3]} == {*OURS}
        assert {*item.replicas[3:]} == {*first[name].replicas}
    assert not ahead.compute_target_replicas(lead)  # a second run has nothing to do
    follow = after(
        lead, DesiredPlacement(names, extra_replica_brokers=OURS, max_replicas=2, balance=False)
    )
    for name, item in follow.partitions.items():
        count = len(first[name].replicas)
        assert {*item.replicas[:count]} == {*first[name].replicas}  # without copying
        assert {*item.replicas[count:]} == {*OURS}
    moved = after(
        lead, DesiredPlacement(names, extra_replica_brokers=OLD, draining=OLD, min_replicas=3)
    )
    assert all({*item.replicas} == {*OURS} for item in moved.partitions.values())
    back = after(
        moved, DesiredPlacement(names, extra_replica_brokers=OURS, max_replicas=2, balance=False)
    )
    assert all({*item.replicas} == {*OLD, *OURS} for item in back.partitions.values())


def test_partition_led_by_an_old_broker_is_planned_although_its_replicas_match() -> None:
    name = TopicPartition("orders", 0)
    there = {name: ReplicaSet((101, 102, 103, 1))}
    names = {id_: f"b{id_}" for id_ in (*OLD, *OURS)}
    assert DesiredPlacement(
        names, extra_replica_brokers=OLD, min_replicas=3
    ).compute_target_replicas(seen(there, {name: 1})) == {name: (101, 102, 103, 1)}


@pytest.mark.parametrize("left", [{}, {"strongbox-reach-1": True}])
def test_probe_topic_is_not_created_if_old_brokers_have_topic_deletion_disabled(
    left: dict[str, bool], monkeypatch: pytest.MonkeyPatch
) -> None:
    asked = []

    def answer(frame: bytes) -> bytes:
        asked.append(struct.unpack_from(">h", frame)[0])
        if asked[-1] == DELETE:
            return answered(replication_precheck.DELETE_TOPICS_4, [(REACH_TOPIC_PREFIX, 73)])
        if asked[-1] == METADATA:
            states = [PartitionState(topic, 0, 1, [1], [1]) for topic in left]
            return cluster_answer(ClusterMetadata({1: "old1:9092"}, 1, states))
        return answered(admin_client.ALTER_REASSIGNMENTS, 0, None, [])

    relay = SimpleNamespace(transport_to=lambda _: answer)
    monkeypatch.setattr(
        replication_precheck, "fetch_assignment", lambda _: replace(seen({}, {}), tries=left)
    )
    with pytest.raises(ProtocolError, match=r"set delete.topic.enable=true on the old brokers"):
        [*replication_precheck.replicate_test_topic(relay, DesiredPlacement({}))]  # type: ignore[arg-type]
    assert asked[-1] == DELETE and CREATE not in asked


def test_topics_on_disk_that_brokers_do_not_list_raise_an_error_or_warn_on_rollback(
    monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    """Old brokers list only the topics that ANONYMOUS may see, and ours connect as that."""
    orders = TopicPartition("orders", 0)
    found = seen({orders: ReplicaSet((1,))}, {orders: 1})
    disks = [LogDir("/data", 0, 0, {("orders", 0): 1, (f"{REACH_TOPIC_PREFIX}1", 0): 0})]
    known = replace(found, tries={f"{REACH_TOPIC_PREFIX}1": True}, folders={1: disks})
    monkeypatch.setattr(takeover_status, "fetch_assignment", lambda _: known)
    relay = admin_client.BrokerRelay(str, [])
    assert takeover_status._observe_partitions(relay, False) is known
    disks.append(LogDir("/more", 0, 0, {("salaries", 3): 1}))
    what = (
        r"^salaries: these topics .*allow User:ANONYMOUS .*stop Kafka .*remove the topics' folders"
    )
    with pytest.raises(ProtocolError, match=what):
        takeover_status._observe_partitions(relay, False)
    assert takeover_status._observe_partitions(relay, True) is known  # only a warning
    assert re.search(what, caplog.messages[-1])


def test_topic_configs_skip_deleted_topics_and_low_min_isr_overrides_are_warned_about() -> None:
    own = ConfigEntry("min.insync.replicas", "1", OF_TOPIC)
    answer = min_isr_answer({"clicks": ("1", OF_TOPIC), "deleted": (None, 3)})
    found = takeover_status._fetch_topic_configs(
        lambda _: answer, [TopicPartition("clicks", 0), TopicPartition("deleted", 0)]
    )
    assert found == {"clicks": [own]}
    (line,) = find_durability_warnings(
        found | {"orders": [replace(own, value="2")], "bills": [replace(own, source=4)]}
    )
    assert line.startswith("clicks: the topic-level min.insync.replicas=1 is kept")


def test_a_declared_scram_user_is_trusted_only_if_the_closing_run_sets_its_password():
    existing = ["stranger", "billing", "billing"]
    assert describe_untrusted_scram_users(existing, {"billing"}, False) == ["user stranger"]
    declared, undeclared = describe_untrusted_scram_users(existing, {"billing", "new"}, True)
    assert declared.startswith("user billing (declared, but its password cannot be set")
    assert undeclared == "user stranger"
