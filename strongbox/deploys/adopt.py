"""Take over an existing cluster, one phase per run.

The new brokers join the cluster, then lead its partitions, then hold all replicas. Once
applications have left the plaintext ports, the brokers switch to TLS between them and close those
ports. --adopt-rollback rolls back one phase, and --adopt-replace drains one old broker. See
`strongbox help adopt`.

Examples:
    strongbox run adopt
    strongbox run adopt --adopt-rollback
    strongbox run adopt --adopt-replace 1
"""

from pyinfra import host

from strongbox.deploys import site
from strongbox.engine.changes import warn_of_destructive_change
from strongbox.engine.current_host import host_error, is_host_in_limit
from strongbox.engine.deploy_needs import DeployNeeds
from strongbox.engine.operations import once_per_run
from strongbox.inventory.cluster import Cluster, with_takeover_phase
from strongbox.roles.adoption.plan import Phase
from strongbox.roles.controller import deploy as controller
from strongbox.roles.moves.deploy import (
    check_broker_connectivity,
    move_partitions_and_drain,
    unregister_removed_brokers,
)
from strongbox.runtime.deploy_startup import begin_deploy
from strongbox.services.lifecycle import decide_next_migration_phase
from strongbox.services.unfinished_step import ProcedureStep
from strongbox.system.archive_spec import ArchiveNeed
from strongbox.wiring import get_host_context
from strongbox.wiring.access import build_broker_connections
from strongbox.wiring.phases.takeover_status import (
    adopted_controller_ids,
    choose_adoption_phase,
    declared_controller_ids,
    observe_adoption_status,
    placement_after_takeover,
    placement_without_broker,
    replica_placement_for_phase,
    require_adopted_cluster,
)

NEEDS = DeployNeeds(
    archive=ArchiveNeed.FILE,
    all_hosts="a host that misses a phase of the takeover may be unable to rejoin",
)


def adopt() -> None:
    cluster = begin_deploy()
    if cluster.left:  # finish a run that was killed
        site(cluster)  # type: ignore[operator]
        return
    require_adopted_cluster(cluster)
    if not all(map(is_host_in_limit, cluster.nodes)):
        raise host_error("a takeover works on all hosts, so --limit and --exclude cannot be used")
    is_rollback, broker_to_replace = cluster.any_host.adopt.rollback, cluster.any_host.adopt.replace
    if broker_to_replace is not None:
        move_partitions_and_drain(
            once_per_run(
                "wanted partitions", lambda: placement_without_broker(cluster, broker_to_replace)
            ),
            build_broker_connections(cluster),
        )
        return
    may_close = cluster.any_host.adopt.finalise == cluster.name
    step = once_per_run("step", lambda: ProcedureStep("takeover", is_rollback, cluster.brokers))
    phase = decide_next_migration_phase(
        lambda: choose_adoption_phase(
            observe_adoption_status(cluster, is_rollback), step, may_close
        )
    )
    if may_close and phase in (Phase.KEPT, Phase.CLOSED) and step.before is not phase:
        warn_of_destructive_change(f"after this run, {phase.meaning}", ("adopt_finalise",))
    with step.recorded(phase):
        _run_phase(cluster, phase, is_rollback)


def _run_phase(cluster: Cluster, phase: Phase, is_rollback: bool) -> None:
    if phase >= Phase.SHARED or (is_rollback and phase is Phase.MOVED):
        _run_phase_after_partition_move(cluster, phase)
        return
    partitions = once_per_run(
        "wanted partitions", lambda: replica_placement_for_phase(cluster, phase)
    )
    if phase is Phase.JOINED and not is_rollback:
        site(cluster)  # type: ignore[operator]
    if not is_rollback and phase < Phase.MOVED:
        check_broker_connectivity(partitions, build_broker_connections(cluster))
    if is_rollback or phase > Phase.JOINED:
        move_partitions_and_drain(partitions, build_broker_connections(cluster))


def _run_phase_after_partition_move(cluster: Cluster, phase: Phase) -> None:
    """Move into or out of a takeover phase that comes after all partitions are on the new brokers.

    These phases hand over the KRaft quorum and detach the cluster from the old servers.
    """
    broker, is_first_broker = (
        get_host_context(cluster, host.name).broker,
        host.name == next(iter(cluster.brokers)),
    )
    controllers, shared = (
        require_adopted_cluster(cluster).controllers,
        require_adopted_cluster(cluster).takeover_phase is Phase.SHARED,
    )
    quorum = broker.quorum if broker and is_first_broker and controllers else None
    vote_arguments = quorum, declared_controller_ids(cluster), adopted_controller_ids(cluster)
    if phase is Phase.KEPT:
        controller.remove_quorum_voters(*vote_arguments)
        return
    if phase is Phase.SHARED:
        new_ids, taken = (
            declared_controller_ids(cluster),
            require_adopted_cluster(cluster).used_node_ids,
        )
        controller.prepare_quorum_for_new_voters(quorum, new_ids, taken, first=not shared)
    elif phase is Phase.MOVED and shared:
        controller.remove_quorum_voters(*vote_arguments, remove_new=True)
    elif phase is Phase.ALONE and controllers:
        unregister_removed_brokers(
            once_per_run("brokers that left", lambda: placement_after_takeover(cluster)),
            build_broker_connections(cluster),
        )
    site(once_per_run("cluster after", lambda: with_takeover_phase(cluster, phase)))  # type: ignore[operator]
