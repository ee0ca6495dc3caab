"""The functions that query KRaft controllers, tested against fake controllers."""

import struct
from dataclasses import asdict, replace
from functools import partial

import pytest

from strongbox.engine.call_format import HostCallError
from strongbox.engine.host_calls import host_call
from strongbox.pki.keystores import StoreType
from strongbox.protocol import kafka_api
from strongbox.protocol.any_server_query import ServerConnection
from strongbox.protocol.codec import ProtocolError
from strongbox.protocol.kafka_api import QuorumReplica
from strongbox.services.broker_controller_common import QuorumAccess
from strongbox.services.host import quorum_admin
from strongbox.services.host.readiness import StartWait
from tests.support.hosts.call_replies import call_locally
from tests.support.protocol.kafka_api import (
    ACTIVE,
    CONTROLLERS,
    FOLLOWER,
    RECORDED,
    VERSIONS,
)
from tests.support.roles.kafka.partition_state import broker, stores
from tests.support.services.commands import tool
from tests.support.services.quorum_admin import (
    ALTER,
    APIS,
    CLUSTER,
    FORGET,
    KEPT,
    QUORUM,
)

__all__ = ["stores"]


@pytest.fixture(autouse=True)
def no_pauses(monkeypatch):
    monkeypatch.setattr(quorum_admin, "_PAUSE_S", 0)


def client(stores, *ports, node=1002, votes=True):
    """Return the quorum client that the host of the first of these controllers would use."""
    servers = [f"localhost:{port}" for port in ports]
    return QuorumAccess(servers, stores.internal, node, servers[0] if votes else "").client


def look(stores, *ports):
    return asdict(quorum_admin.observe_quorum(client(stores, *ports)))


def error_of(function, *arguments):
    """Return the reason why a host call fails, or an empty string if it succeeds."""
    try:
        call_locally(host_call(function, *arguments))
    except HostCallError as error:
        return error.reason
    return ""


@pytest.mark.parametrize("stores", StoreType, indirect=True)
def test_quorum_state_is_fetched_from_the_active_controller_when_a_follower_is_asked(stores):
    follower = {QUORUM: FOLLOWER, CLUSTER: CONTROLLERS}
    with broker(stores, follower) as own, broker(stores, KEPT | {QUORUM: ACTIVE}) as active:
        observed = asdict(
            call_locally(host_call(quorum_admin.observe_quorum, client(stores, own, active)))
        )
        alone = look(stores, own)
    assert observed["answers"] and observed["quorum"]["leader"] == 1001
    assert observed["quorum"]["min_isr"] == 2
    assert (observed["quorum"]["level"], observed["quorum"]["newest"]) == (19, 33)
    assert [item["id"] for item in observed["quorum"]["voters"]] == [1001, 1002]
    assert alone == {"answers": True, "quorum": None}


def test_metadata_version_is_reported_if_kafka_3_is_declared(stores):
    """A run must see that the cluster has been finalised beyond the declared archive."""
    with broker(stores, KEPT | {QUORUM: ACTIVE}) as active:
        asking = replace(client(stores, active), votes=False)
        assert call_locally(host_call(quorum_admin.observe_quorum, asking)).quorum.level == 19


def test_active_controller_is_found_even_if_it_is_no_longer_declared(stores):
    with broker(stores, KEPT | {QUORUM: ACTIVE}) as active:
        known = CONTROLLERS.replace(struct.pack(">i", 19091), struct.pack(">i", active))
        with broker(stores, {QUORUM: FOLLOWER, CLUSTER: known}) as own:
            observed = look(stores, own)
            assert quorum_admin.poll_node_caught_up(client(stores, own))
    assert observed["answers"] and observed["quorum"]["leader"] == 1001


def test_unresponsive_controller_is_reported_while_the_quorum_is_read_from_another(stores):
    with broker(stores, KEPT | {QUORUM: ACTIVE}) as active:
        observed = look(stores, 1, active)
    assert not observed["answers"] and observed["quorum"]["leader"] == 1001


def test_stopped_or_removed_broker_is_not_listed_as_an_observer(stores):
    """The active controller keeps listing such a broker for some minutes."""
    one = bytes.fromhex("00000001") + bytes(16 + 24) + b"\0"  # observer 1, not caught up
    # Split the response at its empty list of observers, which precedes the list of two nodes.
    before, after = ACTIVE.rsplit(b"\1\0\0\3", 1)
    known = before + b"\2" + one + b"\0\0\3" + after
    with broker(stores, KEPT | {QUORUM: known}) as active, broker(stores, {}) as runs:
        for brokers, observers in (
            ({1: f"localhost:{runs}"}, [1]), ({1: "localhost:1"}, []), (dict[int, str](), []),
        ):  # fmt: skip
            asking = QuorumAccess([f"localhost:{active}"], stores.internal, 9, "", brokers)
            observed = call_locally(host_call(quorum_admin.observe_quorum, asking.client))
            assert [item.id for item in observed.quorum.observers] == observers


@pytest.mark.parametrize("error", [0, 40])
def test_cluster_wide_config_is_changed_on_the_active_controller_and_errors_are_reported(
    stores, error
):
    text = b"too many" if error else b""
    answer = struct.pack(">iiihh", 1, 0, 1, error, len(text)) + text + b"\4\0\0"
    follower, other = {QUORUM: FOLLOWER}, {QUORUM: ACTIVE, ALTER: answer}
    with broker(stores, follower) as own, broker(stores, other) as active:
        lines = error_of(
            quorum_admin.apply_cluster_min_isr, client(stores, own, active), 1
        ).splitlines()
    assert not lines if not error else len(lines) == 1 and "too many" in lines[0]


def test_cluster_id_comes_from_any_controller_that_answers(stores):
    with broker(stores, {CLUSTER: CONTROLLERS}) as active:
        assert quorum_admin.fetch_cluster_id(client(stores, 1, active)) == "yT2dNSqMQQmIXjyEIiYfBA"
    assert "no controller reports" in error_of(quorum_admin.fetch_cluster_id, client(stores, 1))


@pytest.mark.parametrize(
    ("node", "votes", "succeeds"), [(1002, True, True), (1003, True, False), (1002, False, False)]
)
def test_wait_succeeds_only_once_the_node_has_caught_up(
    stores, node, votes, succeeds, tmp_path, monkeypatch
):
    tool(tmp_path, monkeypatch, "exit 1")
    with broker(stores, {QUORUM: ACTIVE}) as active:
        asking = client(stores, active, node=node, votes=votes)
        message = error_of(quorum_admin.wait_until_voter, StartWait("unit", 0, ""), active, asking)
    assert message == "" if succeeds else "unit did not come back" in message


def test_controller_is_added_as_a_voter_after_its_stale_directory_id_is_removed():
    """A controller that lost its disk has a new directory ID, and a node ID can vote only once."""
    new, old = QuorumReplica(1002, "02" * 16, 4990), QuorumReplica(1002, "01" * 16, 5)
    leader = QuorumReplica(1001, "aa" * 16, 5000)
    asked = []

    def ask(frame):
        asked.append(frame)
        return bytes(4 + 1 + 4 + 2 + 1 + 1)

    question = quorum_admin.QuorumClient(
        ServerConnection(()), 1002, "c2:9096", listeners=[("CONTROLLER", 9096)]
    )
    for voters in ([leader], [leader, old]):
        quorum_admin.add_local_controller_as_voter(
            question, kafka_api.ObservedQuorum(1001, voters, [new]), ask
        )
    quorum_admin.add_local_controller_as_voter(
        question, kafka_api.ObservedQuorum(1001, [leader], [old]), ask
    )  # the observer has not caught up, so nothing is sent
    give, take = (
        kafka_api.ADD_VOTER.encode_request(
            None, 20_000, 1002, new.directory, [("CONTROLLER", "c2", 9096)]
        ),
        kafka_api.REMOVE_VOTER.encode_request(None, 1002, old.directory),
    )
    assert asked == [give, take, give]


def test_adoption_enables_dynamic_voters_and_removes_the_old_controllers():
    leader, ours = QuorumReplica(9, "aa" * 16, 5000), QuorumReplica(1001, "bb" * 16, 4990)
    asked, found = [], {"voters": [leader, ours], "observers": []}

    def ask(frame):
        asked.append(frame)
        return bytes(4 + 1 + 4 + 2 + 1 + 1)

    def step(act):
        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(
                quorum_admin, "fetch_quorum", lambda _: kafka_api.ObservedQuorum(9, **found)
            )
            act(ask)

    for of in ([9, 1001], [9]):  # the active controller is removed last
        with pytest.raises(ProtocolError):
            step(partial(quorum_admin.remove_next_voter, of))
    assert asked == [
        kafka_api.REMOVE_VOTER.encode_request(None, it.id, it.directory) for it in (ours, leader)
    ]
    found["voters"] = [ours]
    step(partial(quorum_admin.remove_next_voter, [9]))
    step(quorum_admin.upgrade_kraft_version)
    assert len(asked) == 2
    found["voters"] = [QuorumReplica(9, "00" * 16, 5000)]
    step(quorum_admin.upgrade_kraft_version)
    (frame,) = asked[2:]
    assert b"kraft.version" in frame


@pytest.mark.parametrize(
    ("what", "why"),
    [("feature", "broker 1 is still registered as an older.*restart Kafka once"), ("", "error 95")],
)
def test_nodes_still_registered_with_an_older_release_are_named_in_the_upgrade_error(
    monkeypatch, what, why
):
    """The node is read from Kafka's error message. Other errors are passed on unchanged."""
    message = f"Invalid update version 1. Broker 1 does not support this {what}"
    answer = bytes(9) + struct.pack(">hB", 95, len(message) + 1) + message.encode() + b"\0"
    static = kafka_api.ObservedQuorum(9, [QuorumReplica(9, "00" * 16, 5000)], [])
    monkeypatch.setattr(quorum_admin, "fetch_quorum", lambda _: static)
    with pytest.raises(ProtocolError, match=why):
        quorum_admin.upgrade_kraft_version(lambda _: answer, only_tries=True)


@pytest.mark.parametrize("answer", [0, 1], ids=["forgotten", "was forgotten before"])
def test_departed_controllers_are_reported_and_unregistered(stores, answer):
    with_third = CONTROLLERS.replace(bytes.fromhex("000003ea0a"), bytes.fromhex("000000090a"))
    done = bytes.fromhex(RECORDED["4.4.0"]["UNREGISTER_CONTROLLER"][answer])
    with broker(stores, KEPT | {QUORUM: ACTIVE, CLUSTER: with_third, FORGET: done}) as active:
        assert look(stores, active)["quorum"]["gone"] == [9]
        assert not error_of(quorum_admin.unregister_departed, client(stores, active), [9])
    with broker(stores, KEPT | {QUORUM: ACTIVE}) as active:
        assert look(stores, active)["quorum"]["gone"] == []


@pytest.mark.parametrize(("level", "late"), [(29, True), (33, False)])
def test_controllers_older_than_4_4_must_be_upgraded_before_one_is_removed(stores, level, late):
    """The second controller is down."""
    newest = VERSIONS.replace(b"metadata.version\0\7\0\x21", b"metadata.version\0\7\0%c" % level)
    with broker(stores, {APIS: newest}) as old:
        known = CONTROLLERS.replace(struct.pack(">i", 19091), struct.pack(">i", old))
        with broker(stores, {CLUSTER: known}) as own:
            require = quorum_admin.require_kafka_4_4_controllers
            message = error_of(require, client(stores, own), [1001, 1002])
            assert not error_of(require, client(stores, own), [9])
    assert bool(message) is late
    assert ("controllers 1001 run a Kafka release before 4.4" in message) is late


def test_describe_cluster_gives_the_cluster_id_and_the_active_controller():
    identifier = "yT2dNSqMQQmIXjyEIiYfBA"
    assert quorum_admin.fetch_cluster_id_and_leader(lambda _: CONTROLLERS) == (
        identifier,
        "localhost:19091",
    )
    without = CONTROLLERS.replace(bytes.fromhex("000003e903"), bytes.fromhex("ffffffff03"))
    assert quorum_admin.fetch_cluster_id_and_leader(lambda _: without) == (identifier, "")
