"""The ZooKeeper-specific steps of starts and restarts, and their health check."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import replace

from strongbox.roles.zookeeper import plan
from strongbox.roles.zookeeper.facts import SeenMember, member_question
from strongbox.roles.zookeeper.files import ZookeeperHost, ready_command, started_with, wanted
from strongbox.services.lifecycle import Lifecycle

Ensemble = Mapping[str, ZookeeperHost]


def states_of(seen: Mapping[str, SeenMember], ensemble: Ensemble) -> dict[str, plan.ServerState]:
    """Return each server's role and sync state, by host, from the probe results."""
    return {
        name: _state(item, ZOOKEEPER.outdated(item, ensemble[name])) for name, item in seen.items()
    }


def _state(seen: SeenMember, outdated: bool) -> plan.ServerState:
    if not seen.running:
        return plan.DOWN
    return replace(plan.parse(seen.answer), as_declared=not outdated)


def refused(names: Iterable[str], ensemble: Ensemble) -> list[str]:
    """Probe the ensemble now, and return a message for each named server that cannot stop
    safely.
    """
    observed = {member: ZOOKEEPER.observe(member, ensemble, now=True) for member in ensemble}
    # A server outside this run counts as down.
    present = {node.common.hostname for node in ensemble.values()}
    left_out = set(next(iter(ensemble.values())).members.values()) - present
    states = dict.fromkeys(left_out, plan.DOWN) | states_of(observed, ensemble)
    return [str(refusal) for name in names if (refusal := plan.gate(states, name))]


def _leader(ensemble: Ensemble) -> str | None:
    observed = {name: ZOOKEEPER.observe(name, ensemble) for name in ensemble}
    leads = (plan.Role.LEADER, plan.Role.STANDALONE)
    states = states_of(observed, ensemble)
    return next((name for name, item in states.items() if item.role in leads), None)


ZOOKEEPER: Lifecycle[ZookeeperHost, SeenMember] = Lifecycle(
    "ZooKeeper",
    wanted=wanted,
    started_with=started_with,
    question=member_question,
    ready=ready_command,
    refuses=lambda name, ensemble: "".join(refused([name], ensemble)),
    leader=_leader,
    to_start=lambda seen, outdated: plan.to_start(_state(seen, outdated), seen.enabled),
    renews=False,
    without_data="the remaining servers",
)
# Deploys import these from here.
gate, observe = ZOOKEEPER.gate, ZOOKEEPER.observe
