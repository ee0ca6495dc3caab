"""The restart order, compared with simple reference implementations (the `by_*` functions)."""

from itertools import combinations, product

import pytest

from strongbox.roles.ebs import deploy as ebs
from strongbox.roles.ebs.reencryption_plan import ReencryptionStep
from strongbox.services.restart_order import (
    TurnCandidate,
    choose_next_servers_to_restart,
    predict_restart_sequence,
)
from strongbox.workflows.verify import canary_crash_proof
from strongbox.workflows.verify.canary_crash_proof import CrashTestBroker
from tests.support.verification.checks import declared

NAMES = "abcde"
STATES = [
    (names, leader)
    for count in range(1, 6)
    for names in [NAMES[:count]]
    for leader in (None, *names)
]


def subsets(names):
    return [set(some) for count in range(len(names) + 1) for some in combinations(names, count)]


def by_restart(due, serving, leader):
    """Return the expected restart order: servers that are not serving, followers, the leader."""
    silent = sorted(due - serving)
    others = sorted((due & serving) - {leader})
    return [*silent, *others, *sorted(due & serving & {leader})]


def by_start(names, empty):
    """Return the expected start batches: all servers that have data, then the empty ones."""
    return [turn for turn in (sorted({*names} - empty), sorted(empty)) if turn]


@pytest.mark.parametrize(("names", "leader"), STATES)
def test_servers_that_are_not_serving_restart_first_and_the_leader_last(names, leader):
    for due, serving in product(subsets(names), subsets(names)):
        servers = [
            TurnCandidate(it, due=it in due, serves=it in serving, leads=it == leader)
            for it in names
        ]
        assert predict_restart_sequence(servers) == [
            [it] for it in by_restart(due, serving, leader)
        ]


@pytest.mark.parametrize(("names", "leader"), [it for it in STATES if len(it[0]) < 5])
def test_stopped_servers_start_before_any_server_restarts(names, leader):
    """Servers that are serving at planning time also get a start step, as they may stop later."""
    for empty, serving in product(subsets(names), subsets(names)):
        servers = [
            TurnCandidate(
                it, starts=True, waits=it in empty, serves=it in serving, leads=it == leader
            )
            for it in names
        ]
        turns, starts = predict_restart_sequence(servers), by_start(names, empty)
        assert [sorted(turn) for turn in turns[: len(starts)]] == starts
        assert turns[len(starts) :] == [[it] for it in by_restart({*names}, serving, leader)]


def test_server_that_becomes_the_leader_during_the_run_restarts_last():
    """Leadership moves from a to b while b restarts, so a is no longer the last."""
    left, had = {"a", "b", "c"}, []
    for leader in "abb":
        had += choose_next_servers_to_restart(
            TurnCandidate(it, due=it in left, leads=it == leader) for it in "abc"
        )
        left -= {*had}
    assert had == ["b", "a", "c"]


def test_interrupted_step_is_finished_before_other_servers_restart():
    leads, down = (
        TurnCandidate(("a", "main"), leads=True),
        TurnCandidate(("b", "main"), serves=False),
    )
    begun, other = TurnCandidate(("c", "main"), begun=True), TurnCandidate(("d", "main"))
    turns = predict_restart_sequence([leads, down, begun, other])
    assert turns == [[it.name] for it in (begun, down, other, leads)]


def by_disk(steps, leader):
    """Return the expected swap order: interrupted swaps, stopped hosts, followers, the leader."""
    begun = [
        name
        for name in steps
        if steps[name] not in (ReencryptionStep.STOP, ReencryptionStep.UNMOUNT)
    ]
    down = [name for name in steps if steps[name] is ReencryptionStep.UNMOUNT]
    serving = [name for name in steps if steps[name] is ReencryptionStep.STOP]
    return [*begun, *down, *sorted(serving, key=lambda name: name == leader)]


@pytest.mark.parametrize("leader", [None, "a", "b", "c"])
def test_ebs_volumes_are_swapped_in_rolling_restart_order(monkeypatch, leader):
    monkeypatch.setattr(ebs, "get_shared_aws_client", lambda _: None)
    monkeypatch.setattr(ebs, "get_ebs_key_arn", lambda *_: "")
    monkeypatch.setattr(ebs, "_volumes_in_run", lambda hosts: [(name, "main") for name in hosts])
    monkeypatch.setattr(ebs, "fetch_reencryption_state", lambda _aws, name, *_: name)
    for kinds in product(
        (
            ReencryptionStep.STOP,
            ReencryptionStep.UNMOUNT,
            ReencryptionStep.DETACH,
            ReencryptionStep.FINISH,
        ),
        repeat=3,
    ):
        steps = dict(zip("abc", kinds, strict=True))
        monkeypatch.setattr(ebs, "next_reencryption_step", steps.get)
        turns = ebs._plan_reencryption_order(steps, steps, lambda: leader)
        assert [name for name, _volume in turns] == by_disk(steps, leader)


def test_crash_test_crashes_the_leader_last(monkeypatch):
    crashed = []
    monkeypatch.setattr(canary_crash_proof, "_capture_canary_traffic", lambda hosts, *_: hosts)
    monkeypatch.setattr(
        canary_crash_proof, "_crash_and_recover_broker", lambda name, _: crashed.append(name)
    )
    monkeypatch.setattr(canary_crash_proof.evaluate, "evaluate_check", lambda *_: [])
    brokers = {
        name: CrashTestBroker(lambda: None, "", 1, (), leads=lambda name=name: name == "a")
        for name in ("b", "a", "c")
    }
    hosts = {name: declared(name) for name in brokers}
    canary_crash_proof._run_canary_and_crash_steps(hosts, brokers, "topic")
    assert crashed == ["b", "c", "a"]
