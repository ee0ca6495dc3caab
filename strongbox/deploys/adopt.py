"""Take over an existing cluster, one phase per run.

The new brokers join the cluster, then lead its partitions, then hold all replicas. Once
applications have left the plaintext ports, the brokers switch to TLS between them and close those
ports. adopt_rollback rolls back one phase, and adopt_replace drains one old broker. See `strongbox
help adopt`.

Examples:
    pyinfra INVENTORY deploys/adopt.py
    pyinfra INVENTORY deploys/adopt.py --data adopt_rollback=True
    pyinfra INVENTORY deploys/adopt.py --data adopt_replace=1
"""

from pyinfra import host

from strongbox.deploys import site
from strongbox.engine.operations import in_run, once, refuse
from strongbox.inventory.cluster import Cluster, in_phase
from strongbox.roles.adoption.plan import Phase, goal
from strongbox.roles.controller import deploy as controller
from strongbox.roles.moves.deploy import forget, move, reach
from strongbox.runtime.session import begin
from strongbox.services.lifecycle import next_phase
from strongbox.wiring import site as declared
from strongbox.wiring.access import questions
from strongbox.wiring.adoption import (
    gone,
    joined,
    old_controllers,
    our_controllers,
    standing,
    wanted,
    without,
)


def adopt() -> None:
    cluster = begin()
    if cluster.left:  # finish a run that was killed
        site(cluster)  # type: ignore[operator]
        return
    joined(cluster)
    if not all(map(in_run, cluster.nodes)):
        raise refuse("a takeover works on all hosts, so --limit and --exclude cannot be used")
    is_rollback, broker_to_replace = cluster.shared.adopt.back, cluster.shared.adopt.replace
    if broker_to_replace is not None:
        move(
            once("wanted partitions", lambda: without(cluster, broker_to_replace)),
            questions(cluster),
        )
        return
    may_close = cluster.shared.adopt.finalise == cluster.name
    phase = next_phase(lambda: goal(standing(cluster, is_rollback), is_rollback, may_close))
    if phase >= Phase.SHARED or (is_rollback and phase is Phase.MOVED):
        _take_over(cluster, phase)
        return
    partitions = once("wanted partitions", lambda: wanted(cluster, phase))
    if phase is Phase.JOINED and not is_rollback:
        site(cluster)  # type: ignore[operator]
    if not is_rollback and phase < Phase.MOVED:
        reach(partitions, questions(cluster))
    if is_rollback or phase > Phase.JOINED:
        move(partitions, questions(cluster))


def _take_over(cluster: Cluster, phase: Phase) -> None:
    """Move into or out of a takeover phase that comes after all partitions are on the new brokers.

    These phases hand over the KRaft quorum and detach the cluster from the old servers.
    """
    broker, is_first_broker = (
        declared(cluster, host.name).broker,
        host.name == next(iter(cluster.brokers)),
    )
    controllers, shared = joined(cluster).controllers, joined(cluster).phase is Phase.SHARED
    quorum = broker.quorum if broker and is_first_broker and controllers else None
    vote_arguments = quorum, our_controllers(cluster), old_controllers(cluster)
    if phase is Phase.KEPT:
        controller.take_votes(*vote_arguments)
        return
    if phase is Phase.SHARED:
        ours, taken = our_controllers(cluster), joined(cluster).taken
        controller.let_vote(quorum, ours, taken, first=not shared)
    elif phase is Phase.MOVED and shared:
        controller.take_votes(*vote_arguments, of_ours=True)
    elif phase is Phase.ALONE and controllers:
        forget(once("brokers that left", lambda: gone(cluster)), questions(cluster))
    site(once("cluster after", lambda: in_phase(cluster, phase)))  # type: ignore[operator]
