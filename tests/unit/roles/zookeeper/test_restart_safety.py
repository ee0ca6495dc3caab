from dataclasses import replace

import pytest
from hypothesis import given
from hypothesis import strategies as st

from strongbox.roles.zookeeper.restart_safety import (
    DOWN,
    SERVING,
    EnsembleRefusalReason,
    NodeRefusal,
    ServerMode,
    ServerState,
    StartAction,
    choose_start_action,
    find_quorum_risk_of_stopping,
    find_undeclared_server_refusal,
    majority_size,
    parse_server_state,
    select_zookeepers_to_start_last,
)
from tests.support.roles.zookeeper.restart_safety import FOLLOWER_ANSWER, LEADER_ANSWER

LEADER = ServerState(ServerMode.LEADER, synced=True, synced_followers=2, quorum_size=3)
FOLLOWER = ServerState(ServerMode.FOLLOWER, synced=True)
LAGGING = ServerState(ServerMode.FOLLOWER, synced=False)
LOOKING = ServerState(ServerMode.NOT_SERVING)
SILENT = ServerState(ServerMode.SILENT)


def test_leader_status_is_parsed_with_its_synced_follower_count() -> None:
    assert parse_server_state(LEADER_ANSWER) == ServerState(
        ServerMode.LEADER, synced=True, synced_followers=2, quorum_size=3
    )


def test_non_voting_followers_are_not_counted_as_synced_followers() -> None:
    growing = LEADER_ANSWER.replace("followers\t2", "followers\t4")
    growing += "zk_synced_non_voting_followers\t2\n"
    assert (
        parse_server_state(growing).synced_followers,
        parse_server_state(growing).non_voting,
    ) == (2, 2)


def test_follower_counts_as_synced_only_in_the_broadcast_phase() -> None:
    assert parse_server_state(FOLLOWER_ANSWER) == ServerState(
        ServerMode.FOLLOWER, synced=True, quorum_size=3
    )
    assert not parse_server_state(FOLLOWER_ANSWER.replace("broadcast", "synchronization")).synced
    assert not parse_server_state("Mode: follower\n").synced  # mntr was not answered


def test_empty_reply_is_silent_and_other_replies_are_not_serving() -> None:
    assert parse_server_state("") == parse_server_state(" \n") == SILENT
    refused = "This ZooKeeper instance is not currently serving requests\n"
    assert parse_server_state(refused).role is ServerMode.NOT_SERVING
    assert parse_server_state("Mode: read-only\n").role is ServerMode.NOT_SERVING


def test_standalone_mode_is_parsed() -> None:
    assert parse_server_state("Zxid: 0x5\nMode: standalone\n").role is ServerMode.STANDALONE


def test_any_one_server_of_a_healthy_ensemble_may_restart() -> None:
    states = {"zk1": FOLLOWER, "zk2": LEADER, "zk3": FOLLOWER}
    assert [find_quorum_risk_of_stopping(states, name) for name in states] == [None] * 3


def reason(states: dict[str, ServerState], target: str) -> EnsembleRefusalReason | None:
    refusal = find_quorum_risk_of_stopping(states, target)
    return refusal.reason if refusal else None


def test_one_of_three_down_blocks_restarting_the_others() -> None:
    states = {"zk1": FOLLOWER, "zk2": ServerState(ServerMode.LEADER, True, 1, 3), "zk3": DOWN}
    assert reason(states, "zk1") is EnsembleRefusalReason.TOO_FEW_SYNCED
    assert reason(states, "zk2") is EnsembleRefusalReason.TOO_FEW_SYNCED
    assert reason(states, "zk3") is None
    assert str(find_quorum_risk_of_stopping(states, "zk1")) == (
        "zk1: not restarted, as without it, too few synced servers would be left for a majority: "
        "1 would be left, 2 of 3 are needed; zk1 is follower, zk2 is leader, zk3 is down"
    )


def test_lagging_follower_does_not_count_towards_the_quorum() -> None:
    states = {"zk1": FOLLOWER, "zk2": ServerState(ServerMode.LEADER, True, 1, 3), "zk3": LAGGING}
    assert reason(states, "zk1") is EnsembleRefusalReason.TOO_FEW_SYNCED
    assert reason(states, "zk3") is None
    assert "zk3 is follower but not synced" in str(find_quorum_risk_of_stopping(states, "zk2"))


def test_low_follower_count_from_the_leader_blocks_a_restart() -> None:
    states = {"zk1": FOLLOWER, "zk2": ServerState(ServerMode.LEADER, True, 1, 3), "zk3": FOLLOWER}
    assert reason(states, "zk1") is EnsembleRefusalReason.TOO_FEW_SYNCED
    silent = {**states, "zk2": ServerState(ServerMode.LEADER, True)}
    assert reason(silent, "zk1") is EnsembleRefusalReason.TOO_FEW_SYNCED


def test_lagging_follower_blocks_a_restart_despite_the_leaders_count() -> None:
    states = {"zk1": FOLLOWER, "zk2": LEADER, "zk3": LAGGING}
    assert reason(states, "zk1") is EnsembleRefusalReason.TOO_FEW_SYNCED
    assert reason(states, "zk3") is None


def test_restart_is_refused_with_no_leader_or_two_leaders() -> None:
    assert (
        reason({"a": FOLLOWER, "b": FOLLOWER, "c": LOOKING}, "a") is EnsembleRefusalReason.NO_LEADER
    )
    assert (
        reason({"a": LEADER, "b": LEADER, "c": FOLLOWER}, "c") is EnsembleRefusalReason.TWO_LEADERS
    )


def test_quorum_check_during_growth_uses_the_leaders_ensemble_size() -> None:
    """New members follow without a vote until all have been restarted with the new list."""
    states = {f"zk{n}": FOLLOWER for n in (1, 3, 4, 5)} | {"zk2": LEADER}
    assert [find_quorum_risk_of_stopping(states, name) for name in states] == [None] * 5
    late = {**states, "zk1": DOWN, "zk2": ServerState(ServerMode.LEADER, True, 1, 3)}
    assert reason(late, "zk3") is EnsembleRefusalReason.TOO_FEW_SYNCED


def test_standalone_server_is_not_joined_by_empty_servers() -> None:
    alone = ServerState(ServerMode.STANDALONE, True)
    states = {"zk1": alone, "zk2": DOWN, "zk3": DOWN}
    assert reason(states, "zk1") is EnsembleRefusalReason.RUNS_ALONE
    refusal = select_zookeepers_to_start_last(states, {})
    assert isinstance(refusal, NodeRefusal)
    assert str(refusal).startswith(
        "zk2, zk3: not started, as a server of the ensemble runs in standalone mode"
    )
    assert select_zookeepers_to_start_last({"zk1": alone}, {}) == []


def test_an_ensemble_of_one_may_restart() -> None:
    assert (
        find_quorum_risk_of_stopping({"zk1": ServerState(ServerMode.STANDALONE, True)}, "zk1")
        is None
    )
    assert (
        find_quorum_risk_of_stopping(
            {"zk1": ServerState(ServerMode.LEADER, True, quorum_size=1)}, "zk1"
        )
        is None
    )


def test_silent_server_is_not_restarted_if_the_quorum_may_need_it() -> None:
    states = {"zk1": FOLLOWER, "zk2": SILENT, "zk3": DOWN}
    assert reason(states, "zk2") is EnsembleRefusalReason.NO_LEADER
    assert "zk2 is running but not responding, zk3 is down" in str(
        find_quorum_risk_of_stopping(states, "zk2")
    )
    five = {
        "zk1": FOLLOWER,
        "zk2": ServerState(ServerMode.LEADER, True, 2, 5),
        "zk3": SILENT,
        "zk4": DOWN,
        "zk5": DOWN,
    }
    assert reason(five, "zk3") is EnsembleRefusalReason.TOO_FEW_SYNCED
    assert reason(five, "zk1") is EnsembleRefusalReason.TOO_FEW_SYNCED


def test_a_silent_server_is_restarted_when_the_others_are_a_majority_without_it() -> None:
    for counted in (1, 2):
        leader = ServerState(ServerMode.LEADER, True, counted, 3)
        assert reason({"zk1": FOLLOWER, "zk2": leader, "zk3": SILENT}, "zk3") is None
    assert (
        reason({"zk1": FOLLOWER, "zk2": leader, "zk3": SILENT}, "zk1")
        is EnsembleRefusalReason.TOO_FEW_SYNCED
    )


def test_silent_server_is_not_restarted_while_the_responding_followers_lack_votes() -> None:
    """Three voters and two newcomers: zk1 is down, so zk2 and the silent zk3 are the quorum."""
    leader = ServerState(ServerMode.LEADER, True, 1, 3, non_voting=2)
    states = {"zk1": DOWN, "zk2": leader, "zk3": SILENT, "zk4": FOLLOWER, "zk5": FOLLOWER}
    assert reason(states, "zk3") is EnsembleRefusalReason.TOO_FEW_SYNCED


def known_by(leader: ServerState) -> dict[str, ServerState]:
    """zk1 was restarted under an id that the others, which run as declared, do not know."""
    return {"zk1": FOLLOWER, "zk2": leader, "zk3": replace(FOLLOWER, as_declared=True)}


def test_non_voting_follower_may_restart() -> None:
    leader = ServerState(ServerMode.LEADER, True, 1, 3, non_voting=1, as_declared=True)
    states = known_by(leader)
    assert reason(states, "zk1") is None
    assert reason(states, "zk3") is EnsembleRefusalReason.TOO_FEW_SYNCED


def test_follower_that_may_be_a_voter_is_not_restarted() -> None:
    counts = ServerState(ServerMode.LEADER, True, 1, 3, non_voting=1, as_declared=True)
    for leader in (
        replace(counts, as_declared=False),  # it may know other members than the declared ones
        replace(counts, non_voting=0),
        replace(counts, non_voting=2),  # someone follows that was not asked
    ):
        assert reason(known_by(leader), "zk1") is EnsembleRefusalReason.TOO_FEW_SYNCED
    unsure = {**known_by(counts), "zk3": FOLLOWER}
    assert reason(unsure, "zk1") is EnsembleRefusalReason.TOO_FEW_SYNCED


def test_restart_is_refused_if_only_one_of_three_voters_is_in_the_inventory() -> None:
    """It would serve on its own while the other two go on as a quorum."""
    for state in (
        ServerState(ServerMode.LEADER, True, 2, 3),
        ServerState(ServerMode.FOLLOWER, True, quorum_size=3),
    ):
        assert reason({"zk1": state}, "zk1") is EnsembleRefusalReason.MORE_VOTERS
    assert reason({"zk1": FOLLOWER}, "zk1") is EnsembleRefusalReason.LEADER_ELSEWHERE


def test_undeclared_voters_are_refused_with_advice_on_shrinking() -> None:
    five = ServerState(ServerMode.LEADER, True, 4, 5)
    states = {"zk1": FOLLOWER, "zk2": five, "zk3": FOLLOWER}
    assert [reason(states, name) for name in states] == [EnsembleRefusalReason.MORE_VOTERS] * 3
    refusal = find_undeclared_server_refusal(states, "zk1, zk2, zk3", "changed")
    assert str(refusal) == (
        "zk1, zk2, zk3: not changed, as the ensemble has more servers than the inventory: "
        "5 servers are voters, but 3 are declared; put the missing ones back into the inventory "
        "or, to shrink the ensemble, stop the brokers and then ZooKeeper on all servers (on those "
        "that leave: sudo systemctl disable --now zookeeper), and run again"
    )
    # A new server's own quorum size is ignored while the leader has the declared one.
    ahead = ServerState(ServerMode.FOLLOWER, True, quorum_size=5)
    assert (
        find_undeclared_server_refusal({"zk1": ahead, "zk2": LEADER, "zk3": FOLLOWER}, "zk1")
        is None
    )


def test_leader_outside_the_inventory_is_reported() -> None:
    states = {"zk1": FOLLOWER, "zk2": FOLLOWER, "zk4": DOWN}
    assert reason(states, "zk1") is EnsembleRefusalReason.LEADER_ELSEWHERE
    assert "give its zookeeper_id to a host with an empty data folder" in str(
        find_quorum_risk_of_stopping(states, "zk1")
    )
    # A server that has not reported its mode may be the leader.
    for other in (SILENT, LOOKING):
        assert reason({**states, "zk4": other}, "zk1") is EnsembleRefusalReason.NO_LEADER
    assert find_undeclared_server_refusal(dict.fromkeys("abc", DOWN), "a") is None
    assert find_undeclared_server_refusal({"a": LAGGING, "b": LAGGING, "c": DOWN}, "a") is None


@pytest.mark.parametrize(
    ("state", "as_declared", "step"),
    [
        (DOWN, False, StartAction.START),
        (SILENT, True, StartAction.WAIT),
        (LOOKING, True, StartAction.WAIT),
        (LOOKING, False, StartAction.RESTART),
        (SILENT, False, StartAction.NOTHING),  # it may serve: the quorum check decides
        (LEADER, True, StartAction.NOTHING),
        (FOLLOWER, False, StartAction.NOTHING),
        (ServerState(ServerMode.STANDALONE), True, StartAction.NOTHING),
    ],
)
def test_start_action_depends_on_the_server_mode_and_its_config(
    state: ServerState, as_declared: bool, step: StartAction
) -> None:
    assert choose_start_action(replace(state, as_declared=as_declared), enabled=True) is step


def test_a_server_that_would_not_start_at_boot_is_enabled() -> None:
    assert choose_start_action(FOLLOWER, enabled=False) is StartAction.START


STATES = st.builds(
    ServerState,
    role=st.sampled_from(ServerMode),
    synced=st.booleans(),
    synced_followers=st.none() | st.integers(0, 8),
    quorum_size=st.none() | st.integers(1, 7),
    non_voting=st.integers(0, 2),
    as_declared=st.booleans(),
)
ENSEMBLES = (
    st.integers(1, 3)
    .flatmap(lambda half: st.lists(STATES, min_size=2 * half + 1, max_size=2 * half + 1))
    .map(lambda states: {f"zk{n}": state for n, state in enumerate(states, 1)})
)


@given(ENSEMBLES, st.data())
def test_allowed_restart_always_leaves_a_synced_majority(
    states: dict[str, ServerState], data: st.DataObject
) -> None:
    target = data.draw(st.sampled_from(sorted(states)))
    if find_quorum_risk_of_stopping(states, target) is not None or states[target].role in (
        ServerMode.DOWN,
        ServerMode.NOT_SERVING,
    ):
        return
    left = [name for name, state in states.items() if state.synced and name != target]
    voters = [
        name for name in left if states[name].role in (ServerMode.LEADER, ServerMode.FOLLOWER)
    ]
    assert len(voters) >= majority_size(len(states))
    (leader,) = (state for state in states.values() if state.role is ServerMode.LEADER)
    counted = 1 + (leader.synced_followers or 0)
    lost = states[target].role is ServerMode.LEADER or (
        states[target].synced and not leader.non_voting
    )
    assert counted - lost >= majority_size(leader.quorum_size or len(states))
    assert (leader.quorum_size or 0) <= len(states)


@given(ENSEMBLES, st.data())
def test_silent_server_may_restart_only_if_the_others_form_a_majority(
    states: dict[str, ServerState], data: st.DataObject
) -> None:
    """Whatever state the silent server is in, the remaining synced ones must be a majority."""
    target = data.draw(st.sampled_from(sorted(states)))
    states = {**states, target: SILENT}
    if find_quorum_risk_of_stopping(states, target) is None and len(states) > 1:
        voters = [n for n, s in states.items() if s.synced and s.role in SERVING]
        assert len(voters) >= majority_size(len(states))
        assert target not in voters


@given(st.integers(0, 2**10), st.sampled_from([1, 3, 5, 7, 9]))
def test_rolling_a_healthy_ensemble_is_never_refused(seed: int, size: int) -> None:
    names = [f"zk{n}" for n in range(size)]
    leader = names[seed % size]
    states = {
        name: ServerState(ServerMode.LEADER, True, size - 1) if name == leader else FOLLOWER
        for name in names
    }
    if size == 1:
        states = {leader: ServerState(ServerMode.STANDALONE, True)}
    assert [find_quorum_risk_of_stopping(states, name) for name in states] == [None] * size


def test_a_new_ensemble_starts_together() -> None:
    states = dict.fromkeys(("a", "b", "c"), DOWN)
    assert select_zookeepers_to_start_last(states, {}) == []


def test_healthy_ensemble_has_no_server_to_start_last() -> None:
    assert select_zookeepers_to_start_last({"a": LEADER, "b": FOLLOWER, "c": FOLLOWER}, {}) == []


def test_an_empty_ensemble_is_not_started_under_brokers_that_have_data() -> None:
    states = dict.fromkeys(("a", "b", "c"), DOWN)
    refusal = select_zookeepers_to_start_last(states, {}, brokers_have_data=True)
    assert isinstance(refusal, NodeRefusal)
    assert refusal.reason is EnsembleRefusalReason.ENSEMBLE_EMPTY
    assert str(refusal) == (
        "a, b, c: not started, as no ZooKeeper server has any data, but the brokers do: a new "
        "ensemble would know none of their topics; restore ZooKeeper's data folders from a backup "
        "or mount their volumes. To start from scratch, empty the brokers' data folders too"
    )
    kept = {"a": True, "b": True}
    assert select_zookeepers_to_start_last(states, kept, brokers_have_data=True) == ["c"]
    serving = {"a": DOWN, "b": LEADER, "c": FOLLOWER}
    assert select_zookeepers_to_start_last(serving, {}, brokers_have_data=True) == []
    assert select_zookeepers_to_start_last({"a": LEADER}, {}, brokers_have_data=True) == []


def test_servers_with_data_start_before_an_empty_one() -> None:
    states = dict.fromkeys(("a", "b", "c"), DOWN)
    assert select_zookeepers_to_start_last(states, {"a": False, "b": True, "c": True}) == ["a"]


def test_an_empty_server_joins_a_serving_ensemble() -> None:
    states = {"a": DOWN, "b": LEADER, "c": FOLLOWER}
    assert select_zookeepers_to_start_last(states, {"b": True, "c": True}) == []


def test_a_majority_of_empty_servers_is_not_started() -> None:
    """They would elect one of themselves, and the third would throw its data away."""
    states = dict.fromkeys(("a", "b", "c"), DOWN)
    refusal = select_zookeepers_to_start_last(states, {"c": True})
    assert isinstance(refusal, NodeRefusal)
    assert refusal.reason is EnsembleRefusalReason.DATA_MISSING
    assert str(refusal).startswith("a, b: not started, as a majority of the servers has lost")
    assert "only c still has data" in str(refusal)


def test_start_is_refused_if_most_servers_lost_their_data_even_while_a_leader_remains() -> None:
    states = {"a": DOWN, "b": DOWN, "c": LEADER}
    refusal = select_zookeepers_to_start_last(states, {"c": True})
    assert isinstance(refusal, NodeRefusal)
    assert refusal.reason is EnsembleRefusalReason.DATA_MISSING
    assert select_zookeepers_to_start_last(states, {"b": True, "c": True}) == ["a"]


@pytest.mark.parametrize(
    ("third", "new", "is_refused"),
    [
        (FOLLOWER, [DOWN] * 2, False),
        (FOLLOWER, [DOWN] * 4, True),
        (FOLLOWER, [LOOKING, LOOKING, LOOKING, DOWN], True),
        (DOWN, [DOWN] * 2, True),
        (LOOKING, [DOWN] * 2, True),
        (SILENT, [DOWN] * 2, True),
        (DOWN, [FOLLOWER] * 2, False),  # a run was killed during the rolling restart
    ],
)
def test_new_servers_are_not_started_if_they_could_elect_a_second_leader(
    third, new, is_refused
) -> None:
    present = {"zk1": LEADER, "zk2": FOLLOWER, "zk3": third}
    states = present | {f"zk{number}": state for number, state in enumerate(new, 4)}
    found = select_zookeepers_to_start_last(states, dict.fromkeys(present, True))
    if is_refused:
        assert "not started, as they could elect a second leader" in str(found)
    else:
        assert found == []


FOLLOWER_OF_THREE = ServerState(ServerMode.FOLLOWER, synced=True, quorum_size=3)
WAITING = ServerState(ServerMode.NOT_SERVING, as_declared=True)
SILENT_AS_DECLARED = ServerState(ServerMode.SILENT, as_declared=True)


@pytest.mark.parametrize(
    "servers",
    [
        pytest.param([DOWN, FOLLOWER_OF_THREE, DOWN, DOWN], id="the leader is left out"),
        pytest.param([DOWN, FOLLOWER_OF_THREE, SILENT, DOWN, DOWN], id="the leader is silent"),
        pytest.param([FOLLOWER_OF_THREE, LEADER, DOWN, DOWN], id="a follower is left out"),
        pytest.param([LOOKING, FOLLOWER_OF_THREE, LEADER, WAITING, WAITING], id="a restart"),
        pytest.param([SILENT, SILENT, DOWN, DOWN, DOWN], id="no server responds"),
        pytest.param([SILENT, SILENT_AS_DECLARED, DOWN, DOWN], id="one silent server is outdated"),
    ],
)
def test_interrupted_ensemble_growth_is_refused_if_it_could_elect_a_second_leader(servers) -> None:
    states = {f"zk{number}": state for number, state in enumerate(servers, 1)}
    refusal = select_zookeepers_to_start_last(states, dict.fromkeys(states, True), size=5)
    assert isinstance(refusal, NodeRefusal)
    assert refusal.reason is EnsembleRefusalReason.SECOND_QUORUM


@pytest.mark.parametrize(
    "servers",
    [
        pytest.param([SILENT, DOWN, DOWN, DOWN, DOWN], id="one is no quorum"),
        pytest.param([SILENT, SILENT, SILENT, DOWN, DOWN], id="the others are no majority"),
        pytest.param([SILENT, SILENT, DOWN], id="an ensemble of three"),
        pytest.param([SILENT_AS_DECLARED] * 2 + [DOWN] * 3, id="they know all members"),
    ],
)
def test_silent_servers_that_cannot_be_a_second_quorum_do_not_block_a_start(servers) -> None:
    states = {f"zk{number}": state for number, state in enumerate(servers, 1)}
    assert select_zookeepers_to_start_last(states, dict.fromkeys(states, True)) == []


def test_servers_left_out_of_the_run_count_toward_the_ensemble_size() -> None:
    """Two of five are lost and a third has lost its data: transactions that only those three had
    would be gone.
    """
    states = dict.fromkeys(("a", "b", "c"), DOWN)
    refusal = select_zookeepers_to_start_last(states, {"a": True, "b": True}, size=5)
    assert isinstance(refusal, NodeRefusal)
    assert refusal.reason is EnsembleRefusalReason.DATA_MISSING
    assert isinstance(select_zookeepers_to_start_last(states, {}, size=5), NodeRefusal)
    assert select_zookeepers_to_start_last(states, dict.fromkeys(states, True), size=5) == []
    # Too few to serve, but none has lost anything.
    assert select_zookeepers_to_start_last({"a": DOWN}, {"a": True}, size=3) == []


def test_empty_server_starts_after_running_servers_that_do_not_serve_yet() -> None:
    silent = ServerState(ServerMode.SILENT)
    assert select_zookeepers_to_start_last(
        {"a": DOWN, "b": silent, "c": silent}, {"b": True, "c": True}
    ) == ["a"]


@given(ENSEMBLES, st.data())
def test_only_stopped_servers_without_data_are_selected_to_start_last(
    states: dict[str, ServerState], data: st.DataObject
) -> None:
    has_data = {name: data.draw(st.booleans()) for name in states}
    found = select_zookeepers_to_start_last(states, has_data)
    if isinstance(found, NodeRefusal):
        if found.reason is EnsembleRefusalReason.RUNS_ALONE:
            assert any(state.role is ServerMode.STANDALONE for state in states.values())
            return
        if found.reason is EnsembleRefusalReason.SECOND_QUORUM:
            # A standalone server follows no leader. Silent ones count only if none reports one.
            roles = [state.role for state in states.values()]
            in_quorum = roles.count(ServerMode.LEADER) + roles.count(ServerMode.FOLLOWER)
            silent = roles.count(ServerMode.SILENT)
            assert in_quorum or silent >= 2
            assert len(roles) - (in_quorum or silent) >= majority_size(len(roles))
            return
        assert 0 < sum(has_data.values()) < majority_size(len(states))
        return
    assert all(states[name].role is ServerMode.DOWN and not has_data[name] for name in found)


@pytest.mark.parametrize("state", [DOWN, LOOKING])
def test_server_that_does_not_serve_may_stop_even_without_a_quorum(state):
    assert find_quorum_risk_of_stopping({"a": state, "b": DOWN, "c": DOWN}, "a") is None


def test_leader_may_not_stop_while_only_followers_without_a_vote_could_replace_it():
    leader = replace(LEADER, synced_followers=1, non_voting=2)
    states = {"a": leader, "b": DOWN, **dict.fromkeys("cde", FOLLOWER)}
    assert find_quorum_risk_of_stopping(states, "a").reason is EnsembleRefusalReason.TOO_FEW_SYNCED


def test_follower_with_the_leaders_member_list_counts_as_a_voter():
    leader = replace(LEADER, synced_followers=2, non_voting=1, quorum_size=5, as_declared=True)
    states = {"a": leader, "b": DOWN, **dict.fromkeys("cde", replace(FOLLOWER, as_declared=True))}
    assert find_quorum_risk_of_stopping(states, "c").reason is EnsembleRefusalReason.TOO_FEW_SYNCED


def test_new_majority_is_not_started_beside_a_leader_without_followers():
    states = {"a": LEADER, **dict.fromkeys("bcde", DOWN)}
    refusal = select_zookeepers_to_start_last(states, dict.fromkeys("abc", True))
    assert refusal.reason is EnsembleRefusalReason.SECOND_QUORUM


@pytest.mark.parametrize("states", [{"a": LEADER, "b": FOLLOWER}, {"a": SILENT, "b": SILENT}])
def test_run_that_starts_no_server_is_not_refused(states):
    assert select_zookeepers_to_start_last(states, {}, True, size=5) == []


def test_empty_server_waits_while_the_followers_have_no_leader():
    states = {"a": FOLLOWER, "b": FOLLOWER, "c": DOWN}
    assert select_zookeepers_to_start_last(states, {"a": True, "b": True}) == ["c"]


def test_standalone_server_is_synced():
    assert parse_server_state("Mode: standalone\n") == ServerState(ServerMode.STANDALONE, True)
