"""Migrate from ZooKeeper to KRaft, one phase per run.

Does what `strongbox run site` does, with the cluster in its next phase, and waits until that phase
is complete. --migrate-rollback rolls back one phase. See `strongbox help kraft-migration`.

Examples:
    strongbox run migrate-to-kraft
    strongbox run migrate-to-kraft --migrate-rollback
"""

from dataclasses import replace
from functools import partial

from pyinfra import host

from strongbox.deploys import site
from strongbox.engine.changes import warn_of_destructive_change
from strongbox.engine.current_host import host_error, is_host_in_limit
from strongbox.engine.deploy_needs import DeployNeeds
from strongbox.engine.operations import once_per_run
from strongbox.inventory.cluster import Cluster
from strongbox.roles.adoption.plan import Phase as Adoption
from strongbox.roles.controller import deploy as controller
from strongbox.roles.kafka import deploy as kafka
from strongbox.roles.migration import deploy as migration
from strongbox.roles.migration.plan import MigrationPhase
from strongbox.runtime.deploy_startup import begin_deploy
from strongbox.services.unfinished_step import ProcedureStep
from strongbox.system.archive_spec import ArchiveNeed
from strongbox.wiring import get_host_context
from strongbox.wiring.phases.migration_status import observe_migration_status


def _find_missing_groups(cluster: Cluster) -> list[str]:
    problem = (
        "`strongbox run migrate-to-kraft` needs hosts in both groups, zookeepers and controllers "
        "(or kafka_joins in place of the first): see `strongbox help kraft-migration`"
    )
    return [] if cluster.is_migrating_to_kraft else [problem]


NEEDS = DeployNeeds(
    archive=ArchiveNeed.FILE,
    all_hosts="a host that misses a phase of the migration may be unable to rejoin",
    find_problems=_find_missing_groups,
)


def migrate_to_kraft() -> None:
    cluster = begin_deploy()
    if not all(map(is_host_in_limit, cluster.nodes)):
        raise host_error("a migration works on all hosts, so --limit and --exclude cannot be used")
    if cluster.left:  # finish a run that was killed
        site(cluster)  # type: ignore[operator]
        return
    joins = cluster.kafka and cluster.kafka.joins
    if joins and joins.takeover_phase < Adoption.CLOSED:
        raise host_error(
            "the old cluster's plaintext ports are still open: first finish the takeover with "
            "`strongbox run adopt`"
        )
    context = get_host_context(cluster, host.name)
    brokers_serve = partial(kafka.is_cluster_serving, context.brokers, context.has_usable_keystores)
    settings = cluster.any_host.migrate
    step = once_per_run(
        "step", lambda: ProcedureStep("migration", settings.rollback, cluster.brokers)
    )
    phase = migration.choose_migration_phase(
        partial(observe_migration_status, cluster, brokers_serve), settings, step
    )
    timeout_s = max(node.settings.start_timeout_s for node in context.brokers.values())
    if phase is MigrationPhase.FINAL and step.before is not phase:
        warn_of_destructive_change(
            "this run finalises the migration to KRaft", ("migrate_finalise",)
        )
    with step.recorded(phase):
        if phase < cluster.migration_phase and cluster.migration_phase >= MigrationPhase.HYBRID:
            restart = controller.make_leader_restart_step(context.controllers)
            ensemble = context.controller.ensemble if context.controller else None
            migration.resync_zookeeper_metadata(restart, ensemble, timeout_s)
        next_cluster = once_per_run("cluster after", lambda: replace(cluster, migration=phase))
        site(next_cluster)  # type: ignore[operator]
        migration.wait_for_migration_phase(
            bool(context.migration_zookeeper_access),
            partial(observe_migration_status, next_cluster),
            timeout_s,
        )
