"""The check that the running cluster has no server that the inventory lacks.

Such a server is not inspected, so the other checks say nothing about its ports and disks.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping
from typing import Any

from pyinfra.api.exceptions import PyinfraError

from strongbox.compliance.check_types import (
    CheckResult,
    InspectionError,
    PassEvidence,
    define_check,
)
from strongbox.engine.call_format import HostCallError
from strongbox.engine.current_host import is_host_in_limit, require_fact
from strongbox.engine.fact_cache import HostQuery, get_cached_or_query
from strongbox.operator_io.text import abbreviate, count_with_noun
from strongbox.protocol.kafka_api import ObservedQuorum
from strongbox.roles.adoption.plan import Phase
from strongbox.roles.controller.operations import CONTROLLER, fetch_quorum_status
from strongbox.roles.kafka.host.partition_state import BrokerMembers
from strongbox.roles.kafka.shell_commands import make_members_probe
from strongbox.roles.migration.plan import MigrationPhase
from strongbox.roles.zookeeper.operations import ZOOKEEPER
from strongbox.roles.zookeeper.restart_safety import count_reported_members
from strongbox.services.lifecycle import poll_until_no_problem
from strongbox.wiring.host_context import HostContext
from strongbox.wiring.undeclared_voters import (
    make_workers_probe,
    read_workers,
)
from strongbox.workflows.verify.model import MEMBERS_CHECK

_FIX = (
    "is not in the inventory, so it was not checked: run `git pull` if this folder is out of date, "
    "or else add it to the inventory"
)


def _compare_brokers(members: BrokerMembers, declared: Mapping[int, str]) -> CheckResult:
    """:param declared: each broker's host name, by ID."""
    findings = [
        f"broker {node} at {address} {_FIX}"
        for node, address in sorted(members.addresses.items())
        if address.rpartition(":")[0] != declared.get(node)
    ]
    findings += [
        f"broker {node} is down or fenced, holds replicas, and {_FIX}"
        for node in members.with_replicas
        if node not in declared and node not in members.addresses
    ]
    count = len({*members.addresses, *members.with_replicas})
    return CheckResult(findings, PassEvidence(count, count_with_noun(count, "broker")))


def _compare_quorum(
    quorum: ObservedQuorum, controllers: Collection[int], brokers: Collection[int]
) -> CheckResult:
    voters = {item.id for item in quorum.voters}
    # A node that has stopped stays listed as an observer for minutes.
    observers = {item.id for item in quorum.observers if quorum.is_caught_up(item)}
    findings = [f"the KRaft voter {node} {_FIX}" for node in sorted(voters - {*controllers})]
    findings += [
        f"node {node} replicates the metadata log, and {_FIX}"
        for node in sorted(observers - {*voters, *controllers, *brokers})
    ]
    text = f"{count_with_noun(len(voters), 'KRaft voter')} and the observers"
    return CheckResult(findings, PassEvidence(len(voters), text))


def _compare_ensemble(members: int, declared: int) -> CheckResult:
    findings = []
    if members > declared:
        findings.append(f"ZooKeeper has {members} servers, not {declared}. At least one {_FIX}")
    return CheckResult(
        findings, PassEvidence(members, count_with_noun(members, "ZooKeeper server"))
    )


def _check_workers(context: HostContext) -> CheckResult:
    running = _read_patiently(lambda: read_workers(context), "the Connect workers").clients
    declared, findings = len(context.workers), []
    if len(running) > declared:
        workers = abbreviate(running)
        findings.append(f"Connect has more workers than {declared}: {workers}. At least one {_FIX}")
    return CheckResult(findings, count_with_noun(len(running), "running Connect worker"))


def _read_patiently[T](read: Callable[[], T | None], what: str) -> T:
    """Return the first result of *read*. There is none for a moment during an election."""
    results: list[T] = []

    def find_problem() -> str:
        try:
            result = read()
        except HostCallError as error:
            return f"{what} could not be listed: {error}"
        if not result:
            return f"{what} could not be listed: check that a majority of them is running"
        results.append(result)
        return ""

    if problem := poll_until_no_problem(find_problem, condition=f"the list of {what}"):
        raise InspectionError(problem)
    return results[0]


def _check_brokers(context: HostContext) -> CheckResult:
    probe = make_members_probe(context.brokers[context.name])
    members = _read_patiently(
        lambda: require_fact(get_cached_or_query(probe, context.name), "the cluster's brokers"),
        "the brokers",
    )
    nodes, names = context.cluster.nodes, context.cluster.broker_hosts_by_id
    return _compare_brokers(
        members, {node_id: nodes[name].common.hostname for node_id, name in names.items()}
    )


def _check_quorum(context: HostContext) -> CheckResult:
    node = context.controllers[context.name]
    quorum = CONTROLLER.observe_host_state(
        context.name, context.controllers
    ).quorum or _read_patiently(
        lambda: fetch_quorum_status(context.name, node.quorum), "the controllers"
    )
    return _compare_quorum(quorum, node.declared, context.cluster.broker_hosts_by_id)


def _check_ensemble(context: HostContext) -> CheckResult:
    # Only the leader knows the servers without a vote, so all are asked.
    available = context.ensemble.keys() - {*context.cluster_context.unavailable}
    names = sorted(name for name in available if name == context.name or is_host_in_limit(name))

    def count_members(now: bool) -> int:
        states = (ZOOKEEPER.observe_host_state(name, context.ensemble, now) for name in names)
        return max((count_reported_members(state.answer) for state in states), default=0)

    members = count_members(now=False)
    if not members and ZOOKEEPER.observe_host_state(context.name, context.ensemble).running:
        members = _read_patiently(lambda: count_members(now=True), "the ZooKeeper servers")
    return _compare_ensemble(members, len(context.cluster.zookeepers))


def _list_parts(context: HostContext) -> list[Callable[[HostContext], CheckResult]]:
    """Return the parts of the check that run on a host. One host of each service runs its part."""
    parts = (
        (_check_brokers, context.brokers),
        (_check_workers, context.brokers),
        (_check_quorum, context.controllers),
        (_check_ensemble, context.ensemble),
    )
    return [part for part, hosts in parts if context.name == context.choose_available_host(hosts)]


def _is_takeover(context: HostContext) -> bool:
    joins = context.cluster.joins
    if joins is None:
        return False
    uses_old_zookeeper = joins.zookeeper and context.cluster.migration_phase < MigrationPhase.FINAL
    return bool(uses_old_zookeeper) or joins.takeover_phase < Phase.OWN


def list_member_probes(here: HostContext) -> list[HostQuery[Any]]:
    """Return the probes of `check_members` on a host that a run does not prefetch anyway."""
    if not here.is_first_broker or _is_takeover(here):
        return []
    return [make_members_probe(here.brokers[here.name]), make_workers_probe(here)]


@define_check(
    MEMBERS_CHECK,
    "Every broker that runs or holds replicas, every running Connect worker, every controller and "
    "every ZooKeeper server is in the inventory",
    "CM-6",
    where=_list_parts,
)
def check_members(here: HostContext) -> CheckResult:
    if _is_takeover(here):
        return CheckResult((), "", exemptions=("kafka_joins",))
    findings: list[str] = []
    unknown, summaries = [], []
    for part in _list_parts(here):
        try:
            result = part(here)
        except (InspectionError, PyinfraError) as error:  # must not hide the other findings
            unknown.append(str(error))
            continue
        findings += result.findings
        summaries.append(str(result.evidence))
        if not result.evidence:
            unknown.append(f"the cluster reports {result.evidence}: check that they are running")
    return CheckResult(findings, f"{', '.join(summaries)}, as reported by the cluster", unknown)
