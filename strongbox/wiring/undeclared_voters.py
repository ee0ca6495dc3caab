"""Finds the voters and Connect workers that run in a cluster, but are not in its inventory."""

from __future__ import annotations

from contextlib import suppress

from pyinfra.api.exceptions import PyinfraError

from strongbox.engine.call_format import HostCallError
from strongbox.engine.current_host import require_fact
from strongbox.engine.fact_cache import HostQuery, get_cached_or_query, make_probe_query
from strongbox.roles.connect.host.group_members import WorkerMembers, probe_worker_members
from strongbox.roles.connect.worker_access import worker_group_id
from strongbox.roles.controller.operations import CONTROLLER
from strongbox.roles.kafka.shell_commands import build_broker_connection
from strongbox.roles.zookeeper.operations import ZOOKEEPER
from strongbox.roles.zookeeper.restart_safety import count_reported_members
from strongbox.wiring.host_context import HostContext

_WORKERS_LIMIT_S = 60


def make_workers_probe(context: HostContext) -> HostQuery[WorkerMembers]:
    connection = build_broker_connection(context.brokers[context.name])
    group = worker_group_id(context.cluster.name)
    return make_probe_query(
        probe_worker_members,
        connection,
        group,
        on_new_host=WorkerMembers(),
        limit_s=_WORKERS_LIMIT_S,
    )


def read_workers(context: HostContext) -> WorkerMembers:
    probe = make_workers_probe(context)
    return require_fact(get_cached_or_query(probe, context.name), "the Connect workers")


def list_undeclared_voters(here: HostContext) -> list[str]:
    """Return the voters and Connect workers that a host knows of, and the inventory lacks.

    Unlike the check, this waits for no election, and a voter that does not respond reports none.
    """
    if here.cluster.joins:  # the old cluster's servers are in no inventory
        return []
    problems = []
    if here.name in here.controllers:
        declared = here.controllers[here.name].declared
        quorum = CONTROLLER.observe_host_state(here.name, here.controllers).quorum
        voters = {voter.id for voter in quorum.voters} if quorum else set()
        problems += [f"the KRaft voter {node}" for node in sorted(voters - {*declared})]
    if here.name in here.ensemble:
        answer = ZOOKEEPER.observe_host_state(here.name, here.ensemble).answer
        if count_reported_members(answer) > len(here.cluster.zookeepers):
            problems.append("a server of the ZooKeeper ensemble")
    if here.is_first_broker:
        with suppress(HostCallError, PyinfraError):
            if len(read_workers(here).clients) > len(here.workers):
                problems.append("a Connect worker")
    return problems
