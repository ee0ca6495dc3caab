"""Deploy steps for ZooKeeper: configure all servers, start stopped ones, then restart in turn."""

from __future__ import annotations

from collections.abc import Callable, Mapping

from pyinfra.api.exceptions import OperationError

from strongbox.engine.operations import in_run, once
from strongbox.engine.plan import Refusal
from strongbox.roles.zookeeper import membership, plan
from strongbox.roles.zookeeper.facts import SeenMember
from strongbox.roles.zookeeper.operations import (
    ZOOKEEPER,
    Ensemble,
    refused,
    states_of,
)
from strongbox.services.lifecycle import Differs, OfHost, patiently

configure, restart_all = ZOOKEEPER.configure, ZOOKEEPER.restart_all
take_over, use_stores = ZOOKEEPER.take_over, ZOOKEEPER.use_stores


def roll(
    ensemble: Ensemble, brokers_have_data: Callable[[], bool], stores_due: OfHost, differs: Differs
) -> None:
    """Start stopped servers, then restart outdated ones, the leader last. Call on every host."""
    observed, states = _look(ensemble)
    _refuse_what_it_would_not_survive(observed, states, ensemble)
    start_down(ensemble, brokers_have_data, lambda _: False)
    ZOOKEEPER.roll(ensemble, stores_due, differs)


def has_leader(ensemble: Ensemble) -> bool:
    """Return whether the ZooKeeper ensemble has a leader."""
    return ZOOKEEPER.leader(ensemble) is not None


def start_down(ensemble: Ensemble, brokers_have_data: Callable[[], bool], closed: OfHost) -> None:
    """Start the stopped ZooKeeper servers, those with data first. Call on every host.

    :param brokers_have_data: called only if no server has data.
    """
    observed, states = _look(ensemble, closed)
    has_data = {name: item.has_data for name, item in observed.items()}
    start_last = plan.later(
        states,
        has_data,
        not any(has_data.values()) and brokers_have_data(),
        size=len(next(iter(ensemble.values())).members),
    )
    if isinstance(start_last, Refusal):
        raise OperationError(str(start_last))
    ZOOKEEPER.start_down(ensemble, start_last, closed)


def _look(
    ensemble: Ensemble, closed: OfHost = lambda _: False
) -> tuple[Mapping[str, SeenMember], Mapping[str, plan.ServerState]]:
    """Return each server's probe result and its state in the quorum, as of planning."""
    seen = ZOOKEEPER.look(ensemble, closed)
    return seen, once("ensemble's states", lambda: states_of(seen, ensemble))


def _refuse_what_it_would_not_survive(
    seen: Mapping[str, SeenMember], states: Mapping[str, plan.ServerState], ensemble: Ensemble
) -> None:
    """Raise OperationError if the declared changes or the restarts would break the ensemble.

    Runs during planning, before anything is changed.
    """
    declared = {name: node.settings for name, node in ensemble.items()}
    problems = membership.problems(seen, declared, states)
    larger = plan.larger_ensemble(states, ", ".join(sorted(states)), "changed")
    if larger and not problems:
        problems = [str(larger)]
    # A server that is not serving may be started first; the health check before each restart then
    # applies.
    elif not problems and all(item.role in plan.SERVING for item in states.values()):
        outdated = [
            name for name in seen if in_run(name) and ZOOKEEPER.outdated(seen[name], ensemble[name])
        ]
        if any(plan.gate(states, name) for name in outdated):
            problems = patiently(lambda: refused(outdated, ensemble))
    if problems:
        raise OperationError("\n    ".join([*problems, "Nothing was changed."]))
