"""Who is next, beside the same said plainly for each kind of turns, in what begins with `by`."""

from itertools import combinations, product

import pytest

from strongbox.roles.ebs import deploy as ebs
from strongbox.roles.ebs.reencryption_plan import Step
from strongbox.roles.evidence import crash_test
from strongbox.roles.evidence.crash_test import Crashing
from strongbox.services.restart_order import Server, foretold, next_turn
from tests.unit.roles.evidence.test_checks import declared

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
    """Those that do not serve, the others, and the leader, by name."""
    silent = sorted(due - serving)
    others = sorted((due & serving) - {leader})
    return [*silent, *others, *sorted(due & serving & {leader})]


def by_start(names, empty):
    """Those that have data, all at once, then the others."""
    return [turn for turn in (sorted({*names} - empty), sorted(empty)) if turn]


@pytest.mark.parametrize(("names", "leader"), STATES)
def test_who_does_not_serve_restarts_first_and_who_leads_last(names, leader):
    for due, serving in product(subsets(names), subsets(names)):
        servers = [
            Server(it, due=it in due, serves=it in serving, leads=it == leader) for it in names
        ]
        assert foretold(servers) == [[it] for it in by_restart(due, serving, leader)]


@pytest.mark.parametrize(("names", "leader"), [it for it in STATES if len(it[0]) < 5])
def test_all_start_before_any_restarts(names, leader):
    """Also who serves while the run is planned, as it may be down by then."""
    for empty, serving in product(subsets(names), subsets(names)):
        servers = [
            Server(it, starts=True, waits=it in empty, serves=it in serving, leads=it == leader)
            for it in names
        ]
        turns, starts = foretold(servers), by_start(names, empty)
        assert [sorted(turn) for turn in turns[: len(starts)]] == starts
        assert turns[len(starts) :] == [[it] for it in by_restart({*names}, serving, leader)]


def test_who_leads_by_then_is_last():
    """The second comes to lead while the first has its turn."""
    left, had = {"a", "b", "c"}, []
    for leader in "abb":
        had += next_turn(Server(it, due=it in left, leads=it == leader) for it in "abc")
        left -= {*had}
    assert had == ["b", "a", "c"]


def test_what_was_begun_is_finished_before_anything_else():
    leads, down = Server(("a", "main"), leads=True), Server(("b", "main"), serves=False)
    begun, other = Server(("c", "main"), begun=True), Server(("d", "main"))
    turns = foretold([leads, down, begun, other])
    assert turns == [[it.name] for it in (begun, down, other, leads)]


def by_disk(steps, leader):
    """What a killed run has begun, what is down, and the rest, where the leader is the last."""
    begun = [name for name in steps if steps[name] not in (Step.STOP, Step.UNMOUNT)]
    down = [name for name in steps if steps[name] is Step.UNMOUNT]
    serving = [name for name in steps if steps[name] is Step.STOP]
    return [*begun, *down, *sorted(serving, key=lambda name: name == leader)]


@pytest.mark.parametrize("leader", [None, "a", "b", "c"])
def test_disks_are_exchanged_in_their_turns(monkeypatch, leader):
    monkeypatch.setattr(ebs, "client", lambda _: None)
    monkeypatch.setattr(ebs, "key_of", lambda *_: "")
    monkeypatch.setattr(ebs, "_volumes", lambda hosts: [(name, "main") for name in hosts])
    monkeypatch.setattr(ebs, "swap_of", lambda _aws, name, *_: name)
    for kinds in product((Step.STOP, Step.UNMOUNT, Step.DETACH, Step.FINISH), repeat=3):
        steps = dict(zip("abc", kinds, strict=True))
        monkeypatch.setattr(ebs, "next_step", steps.get)
        turns = ebs._order(steps, steps, lambda: leader)
        assert [name for name, _volume in turns] == by_disk(steps, leader)


def test_the_leader_is_the_last_to_crash_for_a_proof(monkeypatch):
    crashed = []
    monkeypatch.setattr(crash_test, "_listen", lambda hosts, *_: hosts)
    monkeypatch.setattr(crash_test, "_crashed", lambda name, _: crashed.append(name))
    monkeypatch.setattr(crash_test.evaluate, "answered", lambda *_: [])
    brokers = {
        name: Crashing(lambda: None, "", 1, (), leads=lambda name=name: name == "a")
        for name in ("b", "a", "c")
    }
    hosts = {name: declared(name) for name in brokers}
    crash_test._prove(hosts, brokers, "topic")
    assert crashed == ["b", "c", "a"]
