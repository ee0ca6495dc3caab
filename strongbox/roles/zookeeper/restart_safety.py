"""Decides whether a ZooKeeper server may start or restart, and which ones start last.

Pure: works on the servers' responses to ``srvr`` and ``mntr``.
"""

from __future__ import annotations

import re
from collections.abc import Mapping, Set
from dataclasses import dataclass
from enum import Enum

from strongbox.engine.file_plan import NodeRefusal, StartAction, majority_size


class ServerMode(Enum):
    """A ZooKeeper server's role in the ensemble, or the way in which it is unavailable."""

    LEADER = "leader"
    FOLLOWER = "follower"
    STANDALONE = "standalone"
    NOT_SERVING = "not serving"
    SILENT = "running but not responding"
    DOWN = "down"


@dataclass(frozen=True)
class ServerState:
    """The quorum state that one ZooKeeper server reported.

    :param synced: whether it has all committed transactions.
    :param synced_followers: the leader's count of synced voting followers; None if not reported.
    :param quorum_size: the number of voters that the server knows; None if not reported.
    :param non_voting: the leader's count of synced followers without a vote.
    :param as_declared: whether the process was started with the declared configuration, and so
        knows the declared members and IDs.
    """

    role: ServerMode
    synced: bool = False
    synced_followers: int | None = None
    quorum_size: int | None = None
    non_voting: int = 0
    as_declared: bool = False


DOWN = ServerState(ServerMode.DOWN)
SERVING = frozenset({ServerMode.LEADER, ServerMode.FOLLOWER, ServerMode.STANDALONE})


def parse_server_state(answer: str) -> ServerState:
    """Parse a running server's responses to ``srvr`` and ``mntr``.

    A server that does not respond may be busy and still a voter, so it is silent rather than down.
    """
    if not answer.strip():
        return ServerState(ServerMode.SILENT)
    mode = re.search(r"^Mode: (\S+)$", answer, re.MULTILINE)
    role = next((role for role in SERVING if mode and role.value == mode[1]), None)
    if role is None:
        return ServerState(ServerMode.NOT_SERVING)
    values: dict[str, str] = dict(re.findall(r"^(zk_\w+)\t(.*)$", answer, re.MULTILINE))
    followers = _parse_counter(values.get("zk_synced_followers"))
    non_voting = _parse_counter(values.get("zk_synced_non_voting_followers")) or 0
    return ServerState(
        role=role,
        # A leader or follower passes discovery and synchronisation before it broadcasts.
        synced=role is ServerMode.STANDALONE
        or values.get("zk_peer_state", "").rstrip().endswith("- broadcast"),
        # zk_synced_followers includes the followers without a vote.
        synced_followers=None if followers is None else followers - non_voting,
        quorum_size=_parse_counter(values.get("zk_quorum_size")),
        non_voting=non_voting,
    )


def count_reported_members(answer: str) -> int:
    """Return how many servers a server knows of, by its ``srvr`` and ``mntr``; 0 if it is unknown.

    Only the leader also knows those that replicate the data without a vote.
    """
    state = parse_server_state(answer)
    if state.role is ServerMode.STANDALONE:
        return 1
    observers = re.search(r"^zk_synced_observers\t(.*)$", answer, re.MULTILINE)
    observing = _parse_counter(observers[1] if observers else None) or 0
    # A voter that is down and a server without a vote do not cancel each other out.
    return state.quorum_size + state.non_voting + observing if state.quorum_size else 0


def _parse_counter(text: str | None) -> int | None:
    return int(float(text)) if text and re.fullmatch(r"\d+(\.\d+)?", text.strip()) else None


class EnsembleRefusalReason(Enum):
    """Why a server may not be restarted or started now."""

    NO_LEADER = "the ensemble has no leader"
    LEADER_ELSEWHERE = "the ensemble's leader is not in the inventory"
    MORE_VOTERS = "the ensemble has more servers than the inventory"
    TWO_LEADERS = "two servers claim to be the leader"
    RUNS_ALONE = "a server of the ensemble runs in standalone mode"
    TOO_FEW_SYNCED = "without it, too few synced servers would be left for a majority"
    DATA_MISSING = "a majority of the servers has lost its data"
    SECOND_QUORUM = "they could elect a second leader"
    ENSEMBLE_EMPTY = "no ZooKeeper server has any data, but the brokers do"


def find_quorum_risk_of_stopping(
    states: Mapping[str, ServerState], target: str
) -> NodeRefusal | None:
    """Return why stopping the server *target* now would endanger the quorum; None if it is safe.

    :param states: the current state of every server of the ensemble.
    """
    state = states[target]
    if state.role in (ServerMode.DOWN, ServerMode.NOT_SERVING):
        return None
    if larger := find_undeclared_server_refusal(states, target):
        return larger
    if len(states) == 1:
        return None  # An ensemble of one has no quorum to protect; the operator chose that.
    if alone := _advise_on_standalone_server(states):
        return NodeRefusal(target, EnsembleRefusalReason.RUNS_ALONE, alone)
    leaders = [name for name, server in states.items() if server.role is ServerMode.LEADER]
    if not leaders:
        return NodeRefusal(target, EnsembleRefusalReason.NO_LEADER, _format_server_roles(states))
    if len(leaders) > 1:
        return NodeRefusal(
            target,
            EnsembleRefusalReason.TWO_LEADERS,
            f"{' and '.join(sorted(leaders))}; check for a network partition",
        )
    # First count: by each server's own report, against the declared ensemble.
    synced = {
        name
        for name, server in states.items()
        if server.synced and server.role in (ServerMode.LEADER, ServerMode.FOLLOWER)
    }
    checks = [(len(synced - {target}), len(states))]
    # Second count: by the leader's report, against the ensemble that it knows. That is smaller
    # while new members, which have no vote yet, are being added.
    leader = states[leaders[0]]
    is_counted = target == leaders[0] or _may_be_synced_voter(states, synced, target, leader)
    checks.append(
        (1 + (leader.synced_followers or 0) - is_counted, leader.quorum_size or len(states))
    )
    for remaining, voters in checks:
        if remaining < majority_size(voters):
            return NodeRefusal(
                target,
                EnsembleRefusalReason.TOO_FEW_SYNCED,
                f"{remaining} would be left, {majority_size(voters)} of {voters} are needed; "
                f"{_format_server_roles(states)}",
            )
    return None


def _may_be_synced_voter(
    states: Mapping[str, ServerState], synced: Set[str], target: str, leader: ServerState
) -> bool:
    """Return whether the follower *target* may be among the synced voters that the leader counts.

    The leader reports only a number. So a follower is ruled out only if the other followers' own
    reports account for the whole count.
    """
    voters, non_voting = leader.synced_followers or 0, leader.non_voting
    followers = {name for name in synced if states[name].role is ServerMode.FOLLOWER}
    if voters + non_voting != len(followers):
        return True
    if target not in followers:
        return False
    # A follower that was started with the same member list as the leader has a vote.
    known_voters = {name for name in followers - {target} if states[name].as_declared}
    without_vote = non_voting and leader.as_declared and not states[target].as_declared
    return not (without_vote and voters <= len(known_voters))


def find_undeclared_server_refusal(
    states: Mapping[str, ServerState], target: str, verb: str = "restarted"
) -> NodeRefusal | None:
    """Return a reason not to proceed if the ensemble has voters or a leader other than the declared
    servers in *states*; else None.

    Those servers would carry on without the changed ones, splitting the ensemble in two.
    """
    leaders = [state for state in states.values() if state.role is ServerMode.LEADER]
    followers = [state for state in states.values() if state.role is ServerMode.FOLLOWER]
    # The leader's list of voters is authoritative; a joining server may have a newer one.
    voters = max((state.quorum_size or 0 for state in leaders or followers), default=0)
    if voters > len(states):
        return NodeRefusal(
            target,
            EnsembleRefusalReason.MORE_VOTERS,
            f"{voters} servers are voters, but {len(states)} are declared; put the missing ones "
            "back into the inventory or, to shrink the ensemble, stop the brokers and then "
            "ZooKeeper on all servers (on those that leave: sudo systemctl disable --now "
            "zookeeper), and run again",
            verb,
        )
    unclear = any(
        state.role in (ServerMode.SILENT, ServerMode.NOT_SERVING) for state in states.values()
    )
    if not leaders and not unclear and any(state.synced for state in followers):
        return NodeRefusal(
            target,
            EnsembleRefusalReason.LEADER_ELSEWHERE,
            f"{_format_server_roles(states)}; put the leader back into the inventory or, to "
            "replace it, stop it permanently and give its zookeeper_id to a host with an empty "
            "data folder (if the leader has only just stopped, run again)",
            verb,
        )
    return None


def _advise_on_standalone_server(states: Mapping[str, ServerState]) -> str:
    """Return advice if a server runs standalone although more are declared; else an empty
    string.
    """
    alone = sorted(name for name, state in states.items() if state.role is ServerMode.STANDALONE)
    if not alone or len(states) == 1:
        return ""
    return (
        f"the other servers are empty and would outvote {alone[0]}, whose data would be lost; to "
        "grow an ensemble of one, first stop the brokers and that server, and copy its data folder "
        "(without myid) to the others"
    )


def _format_server_roles(states: Mapping[str, ServerState]) -> str:
    of_quorum = (ServerMode.LEADER, ServerMode.FOLLOWER)
    behind = [
        name for name, server in states.items() if server.role in of_quorum and not server.synced
    ]
    return ", ".join(
        f"{name} is {state.role.value}{' but not synced' if name in behind else ''}"
        for name, state in sorted(states.items())
    )


def choose_start_action(state: ServerState, enabled: bool) -> StartAction:
    """Return whether to start, restart, wait for or leave a server, before the rolling restart.

    An outdated server that does not respond may still be serving, so it is left to the rolling
    restart and its health check.
    """
    if state.role is ServerMode.DOWN:
        return StartAction.START
    if state.role is ServerMode.NOT_SERVING:
        return StartAction.WAIT if state.as_declared else StartAction.RESTART
    if state.role is ServerMode.SILENT and state.as_declared:
        return StartAction.WAIT
    return StartAction.NOTHING if enabled else StartAction.START


def _find_second_quorum_refusal(
    states: Mapping[str, ServerState], declared: int
) -> NodeRefusal | None:
    """Return a refusal if starting servers could split a growing ensemble in two; else None.

    The leader needs only a majority of the former members. The declared servers that are not known
    to follow it, including those outside this run, must therefore not be a majority themselves.
    """
    leaders = [state for state in states.values() if state.role is ServerMode.LEADER]
    followers = [state for state in states.values() if state.role is ServerMode.FOLLOWER]
    voters = min((item.quorum_size or declared for item in leaders or followers), default=declared)
    others = declared - len(leaders) - len(followers)
    to_start = [
        name
        for name, state in sorted(states.items())
        if choose_start_action(state, enabled=True) in (StartAction.START, StartAction.RESTART)
    ]
    if to_start and not leaders and not followers:
        return _find_silent_quorum_refusal(states, declared, to_start)
    if not to_start or voters >= declared or others < majority_size(declared):
        return None
    return NodeRefusal(
        ", ".join(to_start),
        EnsembleRefusalReason.SECOND_QUORUM,
        f"add two servers per run, without --limit, while all {voters} existing ones are serving. "
        f"{others} of the {declared} declared servers, a majority, are new, not serving or outside "
        "this run. If an existing server is down, do not start it by hand: see strongbox help "
        "scaling. Nothing was changed",
        "started",
    )


def _find_silent_quorum_refusal(
    states: Mapping[str, ServerState], declared: int, to_start: list[str]
) -> NodeRefusal | None:
    """Return a refusal if servers that do not respond could be the quorum of a smaller ensemble,
    and the other declared servers are a majority; else None.

    Such a quorum has at least two servers, and a leader that was started with a former member list.
    """
    silent = sorted(name for name, state in states.items() if state.role is ServerMode.SILENT)
    is_outdated = any(not states[name].as_declared for name in silent)
    if len(silent) < 2 or not is_outdated or declared - len(silent) < majority_size(declared):
        return None
    return NodeRefusal(
        ", ".join(to_start),
        EnsembleRefusalReason.SECOND_QUORUM,
        f"{', '.join(silent)} are running but not responding, and may be serving with a former "
        "member list. If you are adding servers, first run with the former inventory and settings; "
        "otherwise, run sudo systemctl stop zookeeper on those hosts and run again. Nothing was "
        "changed",
        "started",
    )


def select_zookeepers_to_start_last(
    states: Mapping[str, ServerState],
    has_data: Mapping[str, bool],
    brokers_have_data: bool = False,
    size: int | None = None,
) -> list[str] | NodeRefusal:
    """Return the servers without data that must wait until the others serve, or the reason why
    starting is unsafe.

    The others may already be running and still lack a majority. One server alone cannot serve, so
    servers are started together until there is a majority. While the ensemble serves, an empty
    server loads everything from the leader. But a majority of empty servers would elect one of
    themselves, and make the others discard their data.

    :param has_data: whether a server was ever in a quorum (``currentEpoch`` above 0) or has written
        transactions (a ``log.*`` file). One that only waited for others has not.
    :param brokers_have_data: whether any broker has partitions, which a new ensemble would not
        know.
    :param size: the total number of servers, if some are outside this run and so not in *states*.
    """
    declared = size or len(states)
    if refusal := _find_second_quorum_refusal(states, declared):
        return refusal
    stopped = sorted(name for name, state in states.items() if state.role is ServerMode.DOWN)
    if not stopped:
        return []
    if advice := _advise_on_standalone_server(states):
        return NodeRefusal(", ".join(stopped), EnsembleRefusalReason.RUNS_ALONE, advice, "started")
    if _has_leader_with_majority(states, declared):
        return []
    with_data = {name for name in states if has_data.get(name)}
    if not with_data and brokers_have_data:
        return _make_empty_ensemble_refusal(stopped)
    if refusal := _find_missing_data_refusal(states, with_data, declared):
        return refusal
    if not with_data:  # a new ensemble, whose servers all start together
        return []
    return [name for name in stopped if name not in with_data]


def _has_leader_with_majority(states: Mapping[str, ServerState], declared: int) -> bool:
    """Return whether there is a leader, and the servers that do not serve are no majority.

    A leader may have lost its majority, and not have noticed yet.
    """
    has_leader = any(state.role is ServerMode.LEADER for state in states.values())
    not_serving = sum(state.role not in SERVING for state in states.values())
    return has_leader and not_serving < majority_size(declared)


def _make_empty_ensemble_refusal(stopped: list[str]) -> NodeRefusal:
    """Return the refusal to start a new ensemble for brokers that have partitions."""
    return NodeRefusal(
        ", ".join(stopped),
        EnsembleRefusalReason.ENSEMBLE_EMPTY,
        "a new ensemble would know none of their topics; restore ZooKeeper's data folders from "
        "a backup or mount their volumes. To start from scratch, empty the brokers' data "
        "folders too",
        "started",
    )


def _find_missing_data_refusal(
    states: Mapping[str, ServerState], with_data: Set[str], declared: int
) -> NodeRefusal | None:
    """Return a refusal if empty servers could outvote servers that have, or may have, data."""
    empty = sorted(states.keys() - with_data)
    if not empty or len(with_data) >= majority_size(declared):
        return None
    if with_data:
        cause = f"only {', '.join(sorted(with_data))} still has data"
    elif declared > len(states):  # the servers outside this run may have data
        cause = "no server in this run has data"
    else:
        return None
    return NodeRefusal(
        ", ".join(empty),
        EnsembleRefusalReason.DATA_MISSING,
        f"{cause}, so starting them all would create an empty ensemble; restore the data "
        "folders from a backup or mount their volumes",
        "started",
    )
