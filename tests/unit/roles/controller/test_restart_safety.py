"""When a controller may start or restart."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from strongbox.protocol.kafka_api import MAX_QUORUM_LAG_MS, ObservedQuorum, QuorumReplica
from strongbox.roles.controller.restart_safety import (
    NodeRefusal,
    QuorumRefusalReason,
    advise_on_undeclared_voters,
    find_departed_controllers,
    find_lagging_broker_refusal,
    find_quorum_loss_refusal,
    has_running_majority,
    majority_size,
    select_controllers_to_start_last,
)
from strongbox.services.host.service_state import ServiceState
from tests.support.execution.thorough import examples

NOW = 1_000_000
IDS = (1001, 1002, 1003)


def replica(node, lag=0, directory="ab" * 16):
    return QuorumReplica(node, directory, NOW - lag)


def quorum(*voters, observers=()):
    return ObservedQuorum(1001, [replica(1001), *voters], list(observers))


WELL = quorum(replica(1002, 400), replica(1003, 100))


def reason(found):
    return found.reason if isinstance(found, NodeRefusal) else None


def test_any_one_of_three_healthy_controllers_may_restart():
    assert [find_quorum_loss_refusal(WELL, "c", node, IDS) for node in IDS] == [None] * 3


@pytest.mark.parametrize(
    ("known", "expected"),
    [
        (None, QuorumRefusalReason.NO_LEADER),
        (
            quorum(replica(1002, MAX_QUORUM_LAG_MS), replica(1003)),
            QuorumRefusalReason.TOO_FEW_IN_STEP,
        ),
        # Kafka does not know when it was last caught up.
        (quorum(QuorumReplica(1002, "a", -1), replica(1003)), QuorumRefusalReason.TOO_FEW_IN_STEP),
        # Until the lost disk is removed from the voters, three of four are needed.
        (
            quorum(replica(1002), replica(1002, 90_000, "lost"), replica(1003)),
            QuorumRefusalReason.TOO_FEW_IN_STEP,
        ),
        (quorum(replica(1002), replica(1004)), QuorumRefusalReason.STRANGER),
    ],
)
def test_restart_that_would_lose_the_quorum_is_refused(known, expected):
    assert reason(find_quorum_loss_refusal(known, "c3", 1003, IDS)) is expected


def test_undeclared_voters_get_advice_to_remove_them_one_at_a_time():
    five = quorum(*(replica(1001 + number) for number in range(1, 5)))
    advice = advise_on_undeclared_voters(five, IDS)
    assert advice.startswith(
        "put 1004, 1005 back into the inventory or, to remove it, stop controller 1004 "
    )
    assert "--controller-id 1004 --controller-directory-id q6urq6urq6urq6urq6urqw" in advice
    assert "--unregister" not in advice  # it fails halfway in a cluster from before 4.4
    assert "--controller-id 1005 " in advise_on_undeclared_voters(
        ObservedQuorum(1001, [*WELL.voters, replica(1005)], []), IDS
    )
    assert advise_on_undeclared_voters(WELL, IDS) == ""
    assert advise_on_undeclared_voters(five, IDS, forgets=False).startswith(
        "put 1004, 1005 back into the inventory, on"
    )
    # When one of two is down, the other has no majority to remove it from the voters.
    assert advise_on_undeclared_voters(WELL, IDS[:1]).startswith(
        "put 1002, 1003 back into the inventory, as"
    )
    assert "three controllers is the fewest" in advise_on_undeclared_voters(WELL, IDS[:1])


def test_non_voter_may_always_restart_and_does_not_count_for_the_majority():
    growing = quorum(replica(1002, 90_000))
    assert (
        reason(find_quorum_loss_refusal(growing, "c1", 1001, IDS))
        is QuorumRefusalReason.TOO_FEW_IN_STEP
    )
    assert find_quorum_loss_refusal(growing, "c3", 1003, IDS) is None
    assert (
        find_quorum_loss_refusal(ObservedQuorum(1001, [replica(1001)], []), "c1", 1001, IDS) is None
    )


@examples(300)
@given(st.lists(st.integers(-1, 2 * MAX_QUORUM_LAG_MS), min_size=1, max_size=6))
def test_allowed_restart_always_leaves_a_caught_up_majority(lags):
    voters = [QuorumReplica(n, "a", -1 if lag < 0 else NOW - lag) for n, lag in enumerate(lags, 1)]
    known = ObservedQuorum(0, [QuorumReplica(0, "a", NOW), *voters], [])
    for target in range(len(lags) + 1):
        if find_quorum_loss_refusal(known, "c", target, range(7)) is None:
            left = [
                n for n, lag in enumerate(lags, 1) if 0 <= lag < MAX_QUORUM_LAG_MS and n != target
            ]
            assert len(left) + (target != 0) >= majority_size(len(lags) + 1)


def test_lagging_broker_blocks_a_controller_restart():
    followers = (replica(1), replica(2, 90_000), replica(1003, 90_000))
    found = find_lagging_broker_refusal(quorum(observers=followers), "c1", IDS)
    assert reason(found) is QuorumRefusalReason.BROKERS_BEHIND
    assert "restart broker 2, one at a time" in str(found)
    # Its new disk is caught up, and the old one is still listed.
    again = (replica(1), replica(2, 90_000, "old"), replica(2))
    assert find_lagging_broker_refusal(quorum(observers=again), "c1", IDS) is None


def states(*of):
    """Build states: ``full`` and ``serves`` have data, ``lost`` had some, ``new`` never had."""
    return {
        f"c{number}": ServiceState(
            running=what == "serves", has_data=what in ("full", "serves"), enabled=what != "new",
            started_with={}, stores="",
        )
        for number, what in enumerate(of, 1)
    }  # fmt: skip


@pytest.mark.parametrize(
    ("has", "first"),
    [
        (("new", "new", "new"), ["c1"]),
        (("full", "full", "full"), ["c1", "c2", "c3"]),
        (("full", "lost", "full"), ["c1", "c3"]),
        # A first run was killed after one or two had started.
        (("serves", "new", "new"), ["c1"]),
        (("full", "new", "new"), ["c1"]),
        (("full", "full", "new"), ["c1", "c2"]),
    ],
)
def test_controllers_with_data_start_first(has, first):
    of = states(*has)
    assert select_controllers_to_start_last(of, has_leader=False) == [
        name for name in of if name not in first
    ]


def test_start_is_refused_if_a_majority_lost_its_data_and_there_is_no_leader():
    one_left = states("full", "lost", "lost")
    found = select_controllers_to_start_last(one_left, has_leader=False)
    assert reason(found) is QuorumRefusalReason.DATA_MISSING
    assert str(found).startswith("c2, c3: not started, as a majority of the controllers has lost")
    assert select_controllers_to_start_last(one_left, has_leader=True) == ["c2", "c3"]


def test_only_stopped_voters_count_against_the_majority():
    assert has_running_majority(WELL, [1002])
    assert not has_running_majority(WELL, [1002, 1003])
    assert has_running_majority(WELL, [1002, 1004, 1005])
    assert has_running_majority(quorum(), [1002, 1003])


def test_rebuilt_controllers_count_as_data_loss_when_brokers_have_data():
    rebuilt = states("full", "new", "new")
    assert (
        reason(select_controllers_to_start_last(rebuilt, False, brokers_have_data=True))
        is QuorumRefusalReason.DATA_MISSING
    )
    assert select_controllers_to_start_last(
        states("full", "full", "new"), False, brokers_have_data=True
    ) == ["c3"]


def test_new_quorum_is_not_bootstrapped_beside_existing_brokers_or_omitted_controllers():
    empty = states("new", "new", "new")
    refused = select_controllers_to_start_last(empty, False, brokers_have_data=True)
    assert reason(refused) is QuorumRefusalReason.ALL_EMPTY
    # If the inventory has only lost a group, wiping data must not be the first advice.
    assert "put the group zookeepers back" in str(refused).partition("empty the")[0]
    assert (
        reason(select_controllers_to_start_last(empty, False, size=5))
        is QuorumRefusalReason.LEFT_OUT
    )


def test_one_omitted_controller_is_enough_to_prevent_a_new_quorum():
    refused = select_controllers_to_start_last(states("new", "new"), False, size=3)
    assert reason(refused) is QuorumRefusalReason.LEFT_OUT


def test_only_one_controller_starts_first_and_a_running_one_counts_as_having_data():
    empty = dict.fromkeys("abc", ServiceState(running=False, enabled=False))
    assert select_controllers_to_start_last(empty, False, size=3) == ["b", "c"]
    one_runs = empty | {"c": ServiceState(running=True, enabled=True)}
    assert select_controllers_to_start_last(one_runs, False, size=5) == ["a", "b"]
    emptied = dict.fromkeys("abc", ServiceState(running=False, enabled=True))
    assert select_controllers_to_start_last(emptied, False) == ["b", "c"]
    assert select_controllers_to_start_last({}, False, True) == []


def test_no_controller_is_unregistered_without_a_leader():
    assert find_departed_controllers(None, IDS, old=[9]) == []
