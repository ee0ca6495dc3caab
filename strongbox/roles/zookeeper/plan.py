"""Decides whether a ZooKeeper server may start or restart, and which ones start last.

Pure: works on the servers' responses to ``srvr`` and ``mntr``.
"""

from __future__ import annotations

import re
from collections.abc import Mapping, Set
from dataclasses import dataclass
from enum import Enum

from strongbox.engine.plan import Refusal, Start, majority


class Role(Enum):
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

    role: Role
    synced: bool = False
    synced_followers: int | None = None
    quorum_size: int | None = None
    non_voting: int = 0
    as_declared: bool = False


DOWN = ServerState(Role.DOWN)
SERVING = frozenset({Role.LEADER, Role.FOLLOWER, Role.STANDALONE})


def parse(answer: str) -> ServerState:
    """Parse a running server's responses to ``srvr`` and ``mntr``.

    A server that does not respond may be busy and still a voter, so it is silent rather than down.
    """
    if not answer.strip():
        return ServerState(Role.SILENT)
    mode = re.search(r"^Mode: (\S+)$", answer, re.MULTILINE)
    role = next((role for role in SERVING if mode and role.value == mode[1]), None)
    if role is None:
        return ServerState(Role.NOT_SERVING)
    values: dict[str, str] = dict(re.findall(r"^(zk_\w+)\t(.*)$", answer, re.MULTILINE))
    followers = _number(values.get("zk_synced_followers"))
    non_voting = _number(values.get("zk_synced_non_voting_followers")) or 0
    return ServerState(
        role=role,
        # A leader or follower passes discovery and synchronisation before it broadcasts.
        synced=role is Role.STANDALONE
        or values.get("zk_peer_state", "").rstrip().endswith("- broadcast"),
        # zk_synced_followers includes the followers without a vote.
        synced_followers=None if followers is None else followers - non_voting,
        quorum_size=_number(values.get("zk_quorum_size")),
        non_voting=non_voting,
    )


def _number(text: str | None) -> int | None:
    return int(float(text)) if text and re.fullmatch(r"\d+(\.\d+)?", text.strip()) else None


class Reason(Enum):
    """Why a server may not be restarted or started now."""

    NO_LEADER = "the ensemble has no leader"
    LEADER_ELSEWHERE = "the ensemble's leader is not in the inventory"
    MORE_VOTERS = "the ensemble has more servers than the inventory"
    TWO_LEADERS = "two servers claim to be the leader"
    RUNS_ALONE = "a server of the ensemble runs in standalone mode"
    TOO_FEW_SYNCED = "without it, too few synced servers would be left for a majority"
    DATA_MISSING = "a majority of the servers has lost its data"
    ENSEMBLE_EMPTY = "no ZooKeeper server has any data, but the brokers do"


def gate(states: Mapping[str, ServerState], target: str) -> Refusal | None:
    """Return why stopping the server *target* now would endanger the quorum; None if it is safe.

    :param states: the current state of every server of the ensemble.
    """
    state = states[target]
    if state.role in (Role.DOWN, Role.NOT_SERVING):
        return None
    if larger := larger_ensemble(states, target):
        return larger
    if len(states) == 1:
        return None  # An ensemble of one has no quorum to protect; the operator chose that.
    if alone := _runs_alone(states):
        return Refusal(target, Reason.RUNS_ALONE, alone)
    leaders = [name for name, server in states.items() if server.role is Role.LEADER]
    if not leaders:
        return Refusal(target, Reason.NO_LEADER, _summary(states))
    if len(leaders) > 1:
        return Refusal(
            target,
            Reason.TWO_LEADERS,
            f"{' and '.join(sorted(leaders))}; check for a network partition",
        )
    # First count: by each server's own report, against the declared ensemble.
    synced = {
        name
        for name, server in states.items()
        if server.synced and server.role in (Role.LEADER, Role.FOLLOWER)
    }
    checks = [(len(synced - {target}), len(states))]
    # Second count: by the leader's report, against the ensemble that it knows. That is smaller
    # while new members, which have no vote yet, are being added.
    leader = states[leaders[0]]
    is_counted = target == leaders[0] or _may_be_counted(states, synced, target, leader)
    checks.append(
        (1 + (leader.synced_followers or 0) - is_counted, leader.quorum_size or len(states))
    )
    for remaining, voters in checks:
        if remaining < majority(voters):
            return Refusal(
                target,
                Reason.TOO_FEW_SYNCED,
                f"{remaining} would be left, {majority(voters)} of {voters} are needed; "
                f"{_summary(states)}",
            )
    return None


def _may_be_counted(
    states: Mapping[str, ServerState], synced: Set[str], target: str, leader: ServerState
) -> bool:
    """Return whether the follower *target* may be among the synced voters that the leader counts.

    The leader reports only a number. So a follower is ruled out only if the other followers' own
    reports account for the whole count.
    """
    voters, non_voting = leader.synced_followers or 0, leader.non_voting
    followers = {name for name in synced if states[name].role is Role.FOLLOWER}
    if voters + non_voting != len(followers):
        return True
    if target not in followers:
        return False
    # A follower that was started with the same member list as the leader has a vote.
    known_voters = {name for name in followers - {target} if states[name].as_declared}
    without_vote = non_voting and leader.as_declared and not states[target].as_declared
    return not (without_vote and voters <= len(known_voters))


def larger_ensemble(
    states: Mapping[str, ServerState], target: str, verb: str = "restarted"
) -> Refusal | None:
    """Return a refusal if the ensemble has voters or a leader outside *states*; else None.

    Those servers would carry on without the changed ones, splitting the ensemble in two.
    """
    leaders = [state for state in states.values() if state.role is Role.LEADER]
    followers = [state for state in states.values() if state.role is Role.FOLLOWER]
    # The leader's list of voters is authoritative; a joining server may have a newer one.
    voters = max((state.quorum_size or 0 for state in leaders or followers), default=0)
    if voters > len(states):
        return Refusal(
            target,
            Reason.MORE_VOTERS,
            f"{voters} servers are voters, but {len(states)} are declared; put the missing ones "
            "back into the inventory or, to shrink the ensemble, stop the brokers and then "
            "ZooKeeper on all servers (on those that leave: sudo systemctl disable --now "
            "zookeeper), and run again",
            verb,
        )
    unclear = any(state.role in (Role.SILENT, Role.NOT_SERVING) for state in states.values())
    if not leaders and not unclear and any(state.synced for state in followers):
        return Refusal(
            target,
            Reason.LEADER_ELSEWHERE,
            f"{_summary(states)}; put the leader back into the inventory or, to replace it, stop "
            "it permanently and give its zookeeper_id to a host with an empty data folder (if the "
            "leader has only just stopped, run again)",
            verb,
        )
    return None


def _runs_alone(states: Mapping[str, ServerState]) -> str:
    """Return advice if a server runs standalone although more are declared; else an empty
    string.
    """
    alone = sorted(name for name, state in states.items() if state.role is Role.STANDALONE)
    if not alone or len(states) == 1:
        return ""
    return (
        f"the other servers are empty and would outvote {alone[0]}, whose data would be lost; to "
        "grow an ensemble of one, first stop the brokers and that server, and copy its data folder "
        "(without myid) to the others"
    )


def _summary(states: Mapping[str, ServerState]) -> str:
    of_quorum = (Role.LEADER, Role.FOLLOWER)
    behind = [name for name, it in states.items() if it.role in of_quorum and not it.synced]
    return ", ".join(
        f"{name} is {state.role.value}{' but not synced' if name in behind else ''}"
        for name, state in sorted(states.items())
    )


def to_start(state: ServerState, enabled: bool) -> Start:
    """Return whether to start, restart, wait for or leave a server, before the rolling restart.

    An outdated server that does not respond may still be serving, so it is left to the rolling
    restart and its health check.
    """
    if state.role is Role.DOWN:
        return Start.START
    if state.role is Role.NOT_SERVING:
        return Start.WAIT if state.as_declared else Start.RESTART
    if state.role is Role.SILENT and state.as_declared:
        return Start.WAIT
    return Start.NOTHING if enabled else Start.START


def later(
    states: Mapping[str, ServerState],
    has_data: Mapping[str, bool],
    brokers_have_data: bool = False,
    size: int | None = None,
) -> list[str] | Refusal:
    """Return the empty servers that start only once the others serve, or a refusal to start.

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
    stopped = sorted(name for name, state in states.items() if state.role is Role.DOWN)
    if not stopped:
        return []
    if alone := _runs_alone(states):
        return Refusal(", ".join(stopped), Reason.RUNS_ALONE, alone, "started")
    if any(state.role is Role.LEADER for state in states.values()):
        return []
    with_data = [name for name in states if has_data.get(name)]
    empty = sorted(name for name in states if not has_data.get(name))
    if not with_data and brokers_have_data:
        return Refusal(
            ", ".join(stopped),
            Reason.ENSEMBLE_EMPTY,
            "a new ensemble would know none of their topics; restore ZooKeeper's data folders from "
            "a backup or mount their volumes. To start from scratch, empty the brokers' data "
            "folders too",
            "started",
        )
    left_out = size is not None and size > len(states)
    if empty and (with_data or left_out) and len(with_data) < majority(size or len(states)):
        have = (
            f"only {', '.join(sorted(with_data))} still has data"
            if with_data
            else "no server in this run has data"
        )
        return Refusal(
            ", ".join(empty),
            Reason.DATA_MISSING,
            f"{have}, so starting them all would create an empty ensemble; restore the data "
            "folders from a backup or mount their volumes",
            "started",
        )
    return [name for name in stopped if with_data and not has_data.get(name)]
